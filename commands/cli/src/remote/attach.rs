//! `remote attach`: makes a topic that reads what another cluster has in its bucket.
//!
//! The command only finds the topic. The cluster reads the heads by itself, with the keys of its nodes.

use std::time::Duration;

use chronik_client::Retry;
use chronik_model::IntoBTree;
use chronik_model::config::TopicTiering;
use chronik_model::table::TableState;
use chronik_model::tier::{Attach, AttachedTopic, CatalogTopic, Source};
use clap::Args;
use serde_json::{Value, json};

use super::bucket::Bucket;
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Failed, Usage};
use crate::error::CommandResult;
use crate::report::{Report, count, size};
use crate::transfer::cluster::Cluster;

/// Partitions that the request creates. The cluster adds the others.
const FIRST_PARTITIONS: usize = 1000;
/// Settings of the source that say how its cluster keeps it.
const OF_THE_SOURCE: [&str; 7] = [
    "chronik.remote.",
    "follower.replication.",
    "leader.replication.",
    "local.retention.",
    "min.insync.replicas",
    "remote.",
    "unclean.leader.",
];

/// Arguments of `remote attach`.
#[derive(Debug, Clone, Args)]
pub struct AttachArgs {
    /// The bucket of the other cluster, as the nodes at --brokers have it in chronik.remote.attach.urls.
    url: String,
    /// The tiered topic to read.
    #[arg(long, value_name = "NAME")]
    topic: String,
    /// Its name in this cluster [default: the same].
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Nodes that can serve each partition. They store no records [default: default.replication.factor].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..), value_name = "N")]
    replicas: Option<i16>,
}

pub(super) fn run(args: &AttachArgs, globals: &GlobalArgs) -> CommandResult {
    let (bucket, mut cluster) = (Bucket::at(&args.url)?, crate::transfer::connect(globals)?);
    cluster.introduce()?;
    let (topics, wanted) = (bucket.catalog()?.0.contents.topics.0, &args.topic);
    let Some(topic) = topics.iter().find(|it| it.name == *wanted && is_tiered(it)) else {
        let url = &bucket.url;
        return Err(Usage(format!(
            "{url} has no tiered topic called {wanted}. See them with remote status, at the cluster that writes there"
        )));
    };
    let source = Source {
        url: bucket.url,
        topic_id: topic.id,
        name: topic.name.clone(),
    };
    let name = args.name.as_ref().unwrap_or(wanted);
    let own = cluster.topics()?;
    let is_it = |it: &AttachedTopic| it.name == *name && it.attachment.source == source;
    if own.iter().any(|it| it.name.as_str() == name) && !cluster.tiers()?.attached.iter().any(is_it)
    {
        return Err(Usage(format!(
            "the cluster has another topic called {name}. Delete it, or give another name with --as"
        )));
    }
    cluster.attach(request(name, source, topic, args.replicas.unwrap_or(-1)))?;
    let patience = 3 * globals.request_timeout();
    let attached = await_heads(&mut cluster, name, topic.partitions.len(), patience)?;
    let report = Report {
        summary: line(&attached),
        figures: figures(&attached),
        notes: Vec::new(),
        fault: None,
    };
    Ok(report.into())
}

pub(super) fn is_tiered(topic: &CatalogTopic) -> bool {
    TopicTiering::is_on(&topic.configs.iter().cloned().into_btree())
}

fn is_taken(key: &str) -> bool {
    !TableState::KEYS.contains(&key) && !OF_THE_SOURCE.iter().any(|it| key.starts_with(it))
}

/// Asks for a topic with the partitions and settings of `like`.
pub(super) fn request(name: &str, source: Source, like: &CatalogTopic, replicas: i16) -> Attach {
    let configs = like.configs.iter().filter(|it| is_taken(&it.0));
    Attach {
        name: name.to_owned(),
        source,
        partitions: i32::try_from(like.partitions.len().min(FIRST_PARTITIONS)).unwrap_or(1),
        replication_factor: replicas,
        configs: configs.cloned().collect(),
    }
}

fn await_heads(
    cluster: &mut Cluster,
    name: &str,
    partitions: usize,
    patience: Duration,
) -> Result<AttachedTopic, CommandError> {
    let mut retry = Retry::within(patience);
    loop {
        let is_ready = |it: &AttachedTopic| {
            let has_all = it.heads.len() >= partitions || it.attachment.is_gone;
            it.name == name && has_all && it.heads.iter().all(Option::is_some)
        };
        if let Some(topic) = cluster.tiers()?.attached.into_iter().find(is_ready) {
            return Ok(topic);
        }
        if !retry.again() {
            return Err(Failed(format!(
                "topic {name} is attached, but the cluster has not read the bucket within {patience:?}. It goes on trying: see why with doctor, or delete the topic"
            )));
        }
    }
}

/// An attached topic for people.
pub(super) fn line(topic: &AttachedTopic) -> String {
    let Source { url, name, .. } = &topic.attachment.source;
    let state = if topic.attachment.is_gone {
        "that topic is deleted or tiered no more, so this one is empty".to_owned()
    } else if topic.heads.iter().any(Option::is_none) {
        "the cluster has not read the bucket yet".to_owned()
    } else {
        let partitions = count(topic.heads.len(), "partition");
        format!("{partitions} with {}", size(bytes(topic)))
    };
    format!(
        "Topic {} is attached to {name} in {url}: {state}",
        topic.name
    )
}

/// The same for programs.
pub(super) fn figures(topic: &AttachedTopic) -> Value {
    let partitions = topic.heads.iter().enumerate().map(|(index, head)| {
        json!({"partition": index, "start": head.map(|it| it.start.0), "end": head.map(|it| it.end().0)})
    });
    json!({
        "topic": topic.name,
        "url": topic.attachment.source.url,
        "source": topic.attachment.source.name,
        "source_gone": topic.attachment.is_gone,
        "bucket_bytes": bytes(topic),
        "partitions": Vec::from_iter(partitions),
    })
}

fn bytes(topic: &AttachedTopic) -> u64 {
    let sizes = topic.heads.iter().flatten().map(|it| it.all.bytes);
    sizes.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_and_the_hold_of_the_source_are_not_taken() {
        assert!(!is_taken("chronik.table.id") && !is_taken("chronik.retention.hold.offsets"));
        assert!(is_taken("cleanup.policy"));
    }
}
