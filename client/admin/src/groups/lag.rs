//! The lag of many groups at once, and the groups that read a topic.
//!
//! A coordinator is asked about many groups in one request, and a leader about each partition once. Nothing is retried, and a broker
//! that has not answered is not asked again, so that one bad node delays a list by one timeout.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{Client, ClientError, ClientResult, described};
use chronik_client_core::calls::{self, LATEST, PartitionName, ReadLimit, Topic, wire_group};
use chronik_client_core::{Call, Target};
use chronik_model::{IntoBTree, LeaderEpoch, NodeId, PartitionIndex, TopicName};
use chronik_protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};
use chronik_protocol::share::DescribeShareGroupOffsetsRequest;
use serde::Serialize;

use super::describe::{of_classic, of_consumer};
use super::{Group, ListedGroup};

/// Only the offsets of so many groups are in memory at once.
const GROUPS_PER_REQUEST: usize = 100;
const PARTITIONS_PER_REQUEST: usize = 10_000;

described! {
    /// A group in a list, with its lag.
    #[derive(Debug, Serialize)]
    pub struct GroupLag {
        /// The group.
        #[serde(flatten)]
        pub listed: ListedGroup,
        /// Records behind its committed offsets. Null if it has committed none, or a broker has not told.
        pub lag: Option<i64>,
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
        ends: BTreeMap::new(),
        silent: BTreeSet::new(),
    };
    groups.sort_by(|a, b| batch_key(a).cmp(&batch_key(b)));
    let alike = groups.chunk_by(|a, b| batch_key(a) == batch_key(b));
    let mut found = Lags::default();
    for batch in alike.flat_map(|it| it.chunks(GROUPS_PER_REQUEST)) {
        let told = lookup.lags(batch);
        let assigned = topic.map(|it| lookup.assigned(batch, &it.name));
        for listed in batch {
            let partitions = told.get(&listed.group);
            let lag = partitions.and_then(|it| sum(it));
            let has_offsets = partitions.is_some_and(|it| !it.is_empty());
            found.not_checked += usize::from(lag.is_none());
            if has_offsets
                || assigned
                    .as_ref()
                    .is_none_or(|it| it.contains(&listed.group))
            {
                let (listed, lag) = (listed.clone(), lag.filter(|_| has_offsets));
                found.groups.push(GroupLag { listed, lag });
            }
        }
    }
    (found.groups)
        .sort_unstable_by(|a, b| (Reverse(a.lag), &a.listed).cmp(&(Reverse(b.lag), &b.listed)));
    Ok(found)
}

/// Groups with the same key can share a request.
fn batch_key(group: &ListedGroup) -> (NodeId, Option<&str>) {
    (group.coordinator, group.r#type.as_deref())
}

/// `None` if any lag is unknown, because the rest would look like a small lag.
fn sum(lags: &[Option<i64>]) -> Option<i64> {
    (lags.iter()).try_fold(0_i64, |sum, it| Some(sum.saturating_add((*it)?)))
}

/// For each group whose offsets were told, the lag at each of them.
type PartitionLags = BTreeMap<String, Vec<Option<i64>>>;

struct Lookup<'a> {
    client: &'a mut Client,
    /// Offsets in other topics are ignored.
    topics: BTreeMap<&'a str, &'a Topic>,
    /// The high watermarks that were asked for. `None` where no leader has told it.
    ends: BTreeMap<PartitionName, Option<i64>>,
    /// The brokers that have not answered.
    silent: BTreeSet<NodeId>,
}

impl Lookup<'_> {
    fn lags(&mut self, batch: &[ListedGroup]) -> PartitionLags {
        let ids = Vec::from_iter(batch.iter().map(|it| it.group.clone()));
        match batch_key(&batch[0]) {
            (node, Some(Group::SHARE)) => self.of_share_groups(node, &ids),
            (node, _) => self.of_consumers(node, &ids),
        }
    }

    fn of_consumers(&mut self, node: NodeId, ids: &[String]) -> PartitionLags {
        let calls = self.ask(node, |client, broker| {
            client.by_versions(&broker, |it| calls::fetch_offsets_of_groups(it, ids, false))
        });
        let answers = calls.iter().flatten().filter_map(|it| self.call(node, it));
        let (mut committed, mut wanted) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (group, offsets) in Vec::from_iter(answers.flatten()) {
            let Ok(offsets) = offsets.committed() else {
                continue;
            };
            let offsets = offsets.iter().filter_map(|it| {
                let topic = self.topics.get(it.topic.as_str())?;
                let partition = topic.partition(PartitionIndex(it.partition))?;
                let name = (topic.name.clone(), partition.index);
                if !self.ends.contains_key(&name) {
                    self.ends.insert(name.clone(), None);
                    let of_leader = wanted.entry(partition.leader).or_default();
                    of_leader.push((name.clone(), LeaderEpoch::NONE));
                }
                Some((name, it.offset))
            });
            committed.push((group, Vec::from_iter(offsets)));
        }
        for (leader, partitions) in wanted {
            if let Some(leader) = leader {
                self.learn_ends(leader, partitions);
            }
        }
        let lag = |(name, offset)| Some(self.ends[&name]?.saturating_sub(offset).max(0));
        (committed.into_iter())
            .map(|(group, offsets)| (group, offsets.into_iter().map(lag).collect()))
            .into_btree()
    }

    fn learn_ends(&mut self, leader: NodeId, mut partitions: Vec<(PartitionName, LeaderEpoch)>) {
        // A request names each topic once.
        partitions.sort_unstable();
        for part in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let call = calls::list_offsets(part, LATEST, ReadLimit::HighWatermark);
            for (name, end) in self.call(leader, &call).unwrap_or_default() {
                self.ends.insert(name, end.ok().map(|it| it.0));
            }
        }
    }

    /// Their coordinator computes the lag itself.
    fn of_share_groups(&mut self, node: NodeId, ids: &[String]) -> PartitionLags {
        let groups = (ids.iter()).flat_map(|it| calls::describe_share_offsets(it).groups);
        let groups = groups.collect();
        let answer = self.call(node, &DescribeShareGroupOffsetsRequest { groups });
        let groups = answer.into_iter().flat_map(|it| it.groups);
        let lags = groups.filter(|it| it.error_code == 0).map(|group| {
            let lags = (group.topics.iter())
                .filter(|it| self.topics.contains_key(it.topic_name.as_str()))
                .flat_map(|it| &it.partitions)
                // The group has not begun in a partition without a start offset.
                .map(|it| (it.error_code, if it.start_offset < 0 { 0 } else { it.lag }))
                .map(|(code, lag)| (code == 0 && lag >= 0).then_some(lag));
            (group.group_id, lags.collect())
        });
        lags.into_btree()
    }

    /// The groups with a member that reads the topic. A consumer need not commit, while share groups and streams groups always do.
    fn assigned(&mut self, batch: &[ListedGroup], topic: &TopicName) -> BTreeSet<String> {
        let active = (batch.iter()).filter(|it| it.state.as_deref() != Some("Empty"));
        let ids = Vec::from_iter(active.map(|it| wire_group(&it.group)));
        let groups: Vec<Group> = match batch_key(&batch[0]) {
            _ if ids.is_empty() => Vec::new(),
            (node, Some("classic") | None) => {
                let answer = self.call(node, &DescribeGroupsRequest::default().with_groups(ids));
                let groups = answer.iter().flat_map(|it| &it.groups);
                groups.map(|it| of_classic(&it.group_id, it)).collect()
            }
            (node, Some("consumer")) => {
                let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
                let answer = self.call(node, &request);
                let groups = answer.iter().flat_map(|it| &it.groups);
                groups.map(|it| of_consumer(&it.group_id, it)).collect()
            }
            (_, Some(_)) => Vec::new(),
        };
        let reads = |group: &Group| {
            let mut partitions = group.members.iter().flat_map(|it| &it.partitions);
            partitions.any(|it| it.0 == topic.as_str())
        };
        groups
            .into_iter()
            .filter(reads)
            .map(|it| it.group)
            .into_btree()
    }

    fn call<C: Call>(&mut self, node: NodeId, call: &C) -> Option<C::Answer> {
        self.ask(node, |client, broker| client.call(broker, call))
    }

    fn ask<T>(
        &mut self,
        node: NodeId,
        ask: impl FnOnce(&mut Client, Target) -> ClientResult<T>,
    ) -> Option<T> {
        if self.silent.contains(&node) {
            return None;
        }
        let answer = ask(self.client, Target::Broker(node));
        if !matches!(answer, Ok(_) | Err(ClientError::Unsupported { .. })) {
            self.silent.insert(node);
        }
        answer.ok()
    }
}
