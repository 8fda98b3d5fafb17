//! Questions to many brokers, and to the leaders of many partitions.
//!
//! A broker that has not answered is not asked again, so that one bad node costs one timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_client::{Client, ClientError, ClientResult, list_offset};
use chronik_client_core::calls::{self, EARLIEST, LATEST, PartitionName, ReadLimit, Topic};
use chronik_client_core::{Call, Target};
use chronik_model::codec::field::Field;
use chronik_model::gap::{GAPS_TAG, Gap};
use chronik_model::{IntoBTree, LeaderEpoch, NodeId, PartitionIndex, TopicName};

const PARTITIONS_PER_REQUEST: usize = 10_000;
/// ListOffsets for the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;

/// Partitions, each with its leader if it has one.
pub(crate) type Leaders = BTreeMap<PartitionName, Option<NodeId>>;
/// From the log start offset to the high watermark. A partition whose leader has not told them is left out.
pub(crate) type Logs = BTreeMap<PartitionName, Range<i64>>;

/// Remembers which brokers have not answered.
#[derive(Debug, Default)]
pub(crate) struct Brokers {
    silent: BTreeSet<NodeId>,
    /// What leaders have told with their offsets.
    gaps: BTreeMap<PartitionName, Vec<Gap>>,
}

/// Where the last gap ends that a loss has left in each partition, also one that waits for the first new record.
pub fn gap_ends(client: &mut Client, topics: &[Topic]) -> BTreeMap<PartitionName, i64> {
    let mut brokers = Brokers::default();
    brokers.offsets(client, &leaders_of(topics), EARLIEST);
    let all = brokers.gaps.into_iter();
    (all.filter_map(|(name, gaps)| Some((name, gaps.last()?.end.0)))).into_btree()
}

/// All partitions of these topics.
pub(crate) fn leaders_of<'a>(topics: impl IntoIterator<Item = &'a Topic>) -> Leaders {
    let mut leaders = Leaders::new();
    for topic in topics {
        for partition in &topic.partitions {
            leaders.insert((topic.name.clone(), partition.index), partition.leader);
        }
    }
    leaders
}

impl Brokers {
    /// Nothing is retried.
    pub(crate) fn logs(&mut self, client: &mut Client, leaders: &Leaders) -> Logs {
        // The start comes first, or it could pass the end.
        let starts = self.offsets(client, leaders, EARLIEST);
        let ends = self.offsets(client, leaders, LATEST);
        let logs = starts.into_iter().filter_map(|(name, (start, _))| {
            let end = ends.get(&name)?.0;
            Some((name, start..end))
        });
        logs.into_btree()
    }

    /// It follows leaders that have moved, until the first does not answer. It does not wait for a partition without a leader.
    pub(crate) fn logs_with_retries(&mut self, client: &mut Client, leaders: &Leaders) -> Logs {
        let mut logs = self.logs(client, leaders);
        for (name, leader) in leaders {
            if leader.is_none() || logs.contains_key(name) {
                continue;
            }
            let mut offset = |time| list_offset(client, &name.0, name.1, time).map(|it| it.0);
            let Ok(log) = offset(EARLIEST).and_then(|start| Ok(start..offset(LATEST)?)) else {
                break;
            };
            logs.insert(name.clone(), log);
        }
        logs
    }

    /// The gaps that a loss has left in a partition whose log was asked for.
    pub(crate) fn gaps(&self, name: &PartitionName) -> &[Gap] {
        let all: &[Gap] = self.gaps.get(name).map_or(&[], Vec::as_slice);
        all.split_at(all.partition_point(|it| it.is_written)).0
    }

    /// The largest timestamp of each partition that tells one, in ms since 1970.
    pub(crate) fn newest_ms(
        &mut self,
        client: &mut Client,
        leaders: &Leaders,
    ) -> BTreeMap<PartitionName, i64> {
        let told = self.offsets(client, leaders, MAX_TIMESTAMP).into_iter();
        (told.filter_map(|(name, (_, ms))| (ms >= 0).then_some((name, ms)))).into_btree()
    }

    pub(crate) fn call<C: Call>(
        &mut self,
        client: &mut Client,
        node: NodeId,
        call: &C,
    ) -> Option<C::Answer> {
        self.ask(node, |broker| client.call(broker, call))
    }

    pub(crate) fn ask<T>(
        &mut self,
        node: NodeId,
        ask: impl FnOnce(Target) -> ClientResult<T>,
    ) -> Option<T> {
        if self.silent.contains(&node) {
            return None;
        }
        let answer = ask(Target::Broker(node));
        if !matches!(
            answer,
            Ok(_) | Err(ClientError::Unsupported { .. } | ClientError::Refused { .. })
        ) {
            self.silent.insert(node);
        }
        answer.ok()
    }

    /// The offsets for `time`, each with its timestamp.
    pub(crate) fn offsets(
        &mut self,
        client: &mut Client,
        leaders: &Leaders,
        time: i64,
    ) -> BTreeMap<PartitionName, (i64, i64)> {
        let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        for (name, leader) in leaders {
            if let Some(leader) = leader {
                let asked = (name.clone(), LeaderEpoch::NONE);
                by_leader.entry(*leader).or_default().push(asked);
            }
        }
        let mut topics = Vec::new();
        for (leader, partitions) in by_leader {
            for part in partitions.chunks(PARTITIONS_PER_REQUEST) {
                let call = calls::list_offsets(part, time, ReadLimit::HighWatermark);
                let answer = self.call(client, leader, call.request());
                topics.extend(answer.into_iter().flat_map(|it| it.topics));
            }
        }
        let mut found = BTreeMap::new();
        for topic in topics {
            let Ok(name) = TopicName::new(topic.name.as_str()) else {
                continue;
            };
            for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let partition = (name.clone(), PartitionIndex(it.partition_index));
                let tagged = it.unknown_tagged_fields.get(&GAPS_TAG);
                if let Some(gaps) = tagged.and_then(|it| <Vec<Gap> as Field>::decode(it).ok()) {
                    self.gaps.insert(partition.clone(), gaps);
                }
                found.insert(partition, (it.offset, it.timestamp));
            }
        }
        found
    }
}
