//! The lag of many groups at once, and the groups that read a topic.
//!
//! A coordinator is asked about many groups in one request, and a leader about each partition once. Nothing is retried.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use chronik_client::{Client, ClientResult, described};
use chronik_client_core::calls::{self, PartitionName, Topic};
use chronik_model::{IntoBTree, PartitionIndex};
use chronik_protocol::share::DescribeShareGroupOffsetsRequest;
use serde::Serialize;

use super::batches::Batch;
use super::progress::{Behind, Progress};
use super::{ListedGroup, batches, shared};
use crate::brokers::{Brokers, Leaders, Logs};

described! {
    /// A group in a list, with its lag.
    #[derive(Debug, Serialize)]
    pub struct GroupLag {
        /// The group.
        #[serde(flatten)]
        pub listed: ListedGroup,
        /// Stored records that it has still to read. Null if that is not known of every partition.
        pub lag: Option<i64>,
        /// Records that were deleted before it had read them, as far as that is known.
        pub deleted_unread: Option<i64>,
    }
}

/// What [`lags`] has found.
#[derive(Debug, Default)]
pub struct Lags {
    /// The largest lag first, and then by id.
    pub groups: Vec<GroupLag>,
    /// Groups whose offsets or lag a broker has refused or not told. They may be missing among the readers of a topic.
    pub not_checked: usize,
}

/// The lag of these groups in all topics that the caller may describe. With a `topic`, the result has only the groups that have an
/// offset or an assignment in it, and their lag there.
///
/// # Errors
/// Those of [`Client::all_topics`].
pub fn lags(
    client: &mut Client,
    mut groups: Vec<ListedGroup>,
    topic: Option<&Topic>,
) -> ClientResult<Lags> {
    let topics = match topic {
        Some(topic) => vec![topic.clone()],
        None => client.all_topics()?,
    };
    let mut lookup = Lookup {
        client,
        topics: topics.iter().map(|it| (it.name.as_str(), it)).into_btree(),
        asked: Leaders::new(),
        logs: Logs::new(),
        brokers: Brokers::default(),
    };
    let mut found = Lags::default();
    for batch in batches::of(&mut groups) {
        let told = lookup.progress(batch);
        lookup.learn_logs(&told);
        for listed in batch {
            let partitions = told.get(&listed.group);
            let all = partitions.into_iter().flatten();
            let has_logs = all.clone().all(|(name, _)| lookup.logs.contains_key(name));
            found.not_checked += usize::from(partitions.is_none() || !has_logs);
            if topic.is_none() || partitions.is_some_and(|it| !it.is_empty()) {
                let sum =
                    Behind::sum(all.map(|(name, it)| {
                        it.behind(lookup.logs.get(name), lookup.brokers.gaps(name))
                    }));
                found.groups.push(GroupLag {
                    listed: listed.clone(),
                    lag: sum.lag,
                    deleted_unread: sum.deleted_unread,
                });
            }
        }
    }
    (found.groups)
        .sort_unstable_by(|a, b| (Reverse(a.lag), &a.listed).cmp(&(Reverse(b.lag), &b.listed)));
    Ok(found)
}

/// For each group whose offsets and members were told, the partitions in which it has an offset or an assignment.
type Told = BTreeMap<String, BTreeMap<PartitionName, Progress>>;

struct Lookup<'a> {
    client: &'a mut Client,
    /// Offsets in other topics are ignored.
    topics: BTreeMap<&'a str, &'a Topic>,
    /// The partitions whose logs were asked for.
    asked: Leaders,
    logs: Logs,
    brokers: Brokers,
}

impl Lookup<'_> {
    fn progress(&mut self, batch: &[ListedGroup]) -> Told {
        if batch[0].is_share() {
            return self.of_share_groups(batch);
        }
        let mut told = self.of_consumers(batch);
        let active = (batch.iter()).filter(|it| it.state.as_deref() != Some("Empty"));
        let active = Batch(
            batch[0].coordinator,
            active.map(|it| it.group.clone()).collect(),
        );
        let r#type = batch[0].r#type.as_deref();
        let Some(groups) = batches::members(self.client, &mut self.brokers, r#type, &active) else {
            told.retain(|id, _| !active.1.contains(id));
            return told;
        };
        for group in groups {
            let Some(partitions) = told.get_mut(&group.group) else {
                continue;
            };
            let assigned = group.members.iter().flat_map(|it| &it.partitions);
            for name in assigned.filter_map(|(topic, index)| self.name_of(topic, *index)) {
                partitions.entry(name).or_default();
            }
        }
        told
    }

    fn of_consumers(&mut self, batch: &[ListedGroup]) -> Told {
        let mut told = Told::new();
        for (group, offsets) in batches::offsets(self.client, &mut self.brokers, &Batch::of(batch))
        {
            let offsets = offsets.iter().filter_map(|it| {
                Some((
                    self.name_of(&it.topic, it.partition)?,
                    Progress::at(it.offset),
                ))
            });
            told.insert(group, offsets.into_btree());
        }
        told
    }

    fn of_share_groups(&mut self, batch: &[ListedGroup]) -> Told {
        let groups = (batch.iter()).flat_map(|it| calls::describe_share_offsets(&it.group).groups);
        let groups = groups.collect();
        let answer = self.brokers.call(
            self.client,
            batch[0].coordinator,
            &DescribeShareGroupOffsetsRequest { groups },
        );
        let groups = answer.into_iter().flat_map(|it| it.groups);
        let mut told = Told::new();
        for group in groups.filter(|it| it.error_code == 0) {
            let partitions = told.entry(group.group_id).or_default();
            for topic in &group.topics {
                partitions.extend(topic.partitions.iter().filter_map(|it| {
                    let name = self.name_of(&topic.topic_name, it.partition_index)?;
                    Some((name, Progress::of_share(it.lag, &shared::stored(it))))
                }));
            }
        }
        told
    }

    fn learn_logs(&mut self, told: &Told) {
        let mut wanted = Leaders::new();
        for name in told.values().flat_map(BTreeMap::keys) {
            if !self.asked.contains_key(name) {
                let partition = self.topics[name.0.as_str()].partition(name.1);
                wanted.insert(name.clone(), partition.and_then(|it| it.leader));
            }
        }
        self.logs.extend(self.brokers.logs(self.client, &wanted));
        self.asked.extend(wanted);
    }

    /// `None` for a partition that is not there, or is ignored.
    fn name_of(&self, topic: &str, index: i32) -> Option<PartitionName> {
        let topic = self.topics.get(topic)?;
        let partition = topic.partition(PartitionIndex(index))?;
        Some((topic.name.clone(), partition.index))
    }
}
