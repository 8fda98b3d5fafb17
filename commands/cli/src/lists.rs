//! `topic list` and `group list`.

use std::cmp::Reverse;

use chronik_admin::{groups, topics};
use chronik_client::{Client, ClientResult, IfMissing, parse_topic};
use chronik_model::TopicName;
use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::output::{Output, warn};
use crate::table::Table;
use crate::topic::{is_internal, replicas};

/// The options of `topic list`.
#[derive(Debug, Clone, Args)]
pub struct TopicListArgs {
    /// Include the topics that the cluster keeps for itself.
    #[arg(long)]
    internal: bool,
    /// The order. The largest number comes first.
    #[arg(long, value_name = "COLUMN", default_value = "topic")]
    sort: TopicOrder,
    /// Leave out the sizes, which need every leader and Describe on the cluster.
    #[arg(long, conflicts_with = "sort")]
    brief: bool,
}

/// The options of `group list`.
#[derive(Debug, Clone, Args)]
pub struct GroupListArgs {
    /// Only groups in this state (Stable, Empty, ...), repeatable.
    #[arg(long, value_name = "STATE")]
    state: Vec<String>,
    /// Only groups that read this topic, with their lag in it.
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    topic: Option<TopicName>,
    /// The order. The largest lag comes first.
    #[arg(long, value_name = "COLUMN", default_value = "group")]
    sort: GroupOrder,
    /// Leave out the lag, which needs the offsets of every group.
    #[arg(long, conflicts_with_all = ["sort", "topic"])]
    brief: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum TopicOrder {
    #[value(alias = "name")]
    Topic,
    Partitions,
    #[value(alias = "size")]
    Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum GroupOrder {
    #[value(alias = "name")]
    Group,
    Lag,
}

#[derive(Serialize)]
struct ListedTopic<'a> {
    topic: &'a str,
    partitions: usize,
    replicas: usize,
    /// `None` unless the size of every partition is known.
    bytes: Option<u64>,
}

impl TopicListArgs {
    pub(crate) fn run(&self, client: &mut Client) -> ClientResult<Output> {
        let all = client.all_topics()?;
        let shown = Vec::from_iter(all.iter().filter(|it| self.internal || !is_internal(it)));
        let mut rows = Vec::from_iter(shown.iter().map(|it| ListedTopic {
            topic: it.name.as_str(),
            partitions: it.partitions.len(),
            replicas: replicas(it),
            bytes: None,
        }));
        let mut columns = vec!["topic", "partitions", "replicas"];
        if !self.brief {
            columns.push("bytes");
            for (row, sizes) in rows.iter_mut().zip(topics::sizes(client, &shown)) {
                row.bytes = (sizes.into_iter()).try_fold(0_u64, |sum, it| sum.checked_add(it?));
            }
        }
        match self.sort {
            TopicOrder::Topic => {}
            TopicOrder::Partitions => rows.sort_by_key(|it| Reverse(it.partitions)),
            TopicOrder::Bytes => rows.sort_by_key(|it| Reverse(it.bytes)),
        }
        let unknown = rows.iter().filter(|it| it.bytes.is_none()).count();
        if unknown > 0 && self.sort == TopicOrder::Bytes {
            warn(&format!(
                "the size is unknown for {unknown} of the topics: you need Describe on the cluster, and every leader has to answer"
            ));
        }
        Ok(Table::new(&rows).fields(&columns).into())
    }
}

impl GroupListArgs {
    pub(crate) fn run(&self, client: &mut Client) -> ClientResult<Output> {
        let topic = (self.topic.as_ref()).map(|it| client.topic(it, IfMissing::Fail));
        let (topic, listed) = (topic.transpose()?, groups::list(client, &self.state)?);
        if self.brief {
            return Ok(Table::of(&listed).into());
        }
        let mut found = groups::lags(client, listed, topic.as_ref())?;
        if self.sort == GroupOrder::Group {
            found
                .groups
                .sort_unstable_by(|a, b| a.listed.cmp(&b.listed));
        }
        if found.not_checked > 0 {
            warn(&format!(
                "{} of the groups could not be checked: you need Describe on them, and their coordinators and leaders have to answer",
                found.not_checked
            ));
        }
        Ok(Table::of(&found.groups).into())
    }
}
