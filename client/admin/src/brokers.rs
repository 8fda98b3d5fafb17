//! Questions to many brokers, and to the leaders of many partitions.
//!
//! A broker that has not answered is not asked again, so that one bad node costs one timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_client::{Client, ClientError, ClientResult, LogMark, Unanswered, list_offsets};
use chronik_client_core::calls::{self, EARLIEST, LATEST, PartitionName, ReadLimit, Topic};
use chronik_client_core::{Call, Target};
use chronik_model::gap::Gap;
use chronik_model::{IntoBTree, LeaderEpoch, NodeId};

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

    /// It follows leaders that have moved, unless one of them does not answer. It does not wait for a partition without a leader.
    pub(crate) fn logs_with_retries(&mut self, client: &mut Client, leaders: &Leaders) -> Logs {
        let mut logs = self.logs(client, leaders);
        let lacking = leaders
            .iter()
            .filter(|it| it.1.is_some() && !logs.contains_key(it.0));
        let lacking = Vec::from_iter(lacking.map(|it| it.0.clone()));
        let mut offsets = |time| list_offsets(client, &lacking, LogMark::uncommitted(time));
        if let Ok(starts) = offsets(EARLIEST)
            && let Ok(ends) = offsets(LATEST)
        {
            let both = starts.into_iter().zip(ends.into_values());
            logs.extend(both.map(|((name, start), end)| (name, start.0..end.0)));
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
        if let Err(error) = &answer {
            self.note(node, error);
        }
        answer.ok()
    }

    fn note(&mut self, node: NodeId, error: &ClientError) {
        if !matches!(
            error,
            ClientError::Unsupported { .. } | ClientError::Refused { .. }
        ) {
            self.silent.insert(node);
        }
    }

    /// The offsets for `time`, each with its timestamp.
    fn offsets(
        &mut self,
        client: &mut Client,
        leaders: &Leaders,
        time: i64,
    ) -> BTreeMap<PartitionName, (i64, i64)> {
        let routed = leaders.iter().filter_map(|(name, leader)| {
            let leader = leader.filter(|it| !self.silent.contains(it))?;
            Some((name.clone(), Target::Broker(leader)))
        });
        let routed = Vec::from_iter(routed);
        let answers = client.call_leaders(&routed, |_, names| {
            let asked = Vec::from_iter(names.iter().map(|it| (it.clone(), LeaderEpoch::NONE)));
            vec![calls::describe_offsets(
                &asked,
                time,
                ReadLimit::HighWatermark,
            )]
        });
        let mut found = BTreeMap::new();
        for ((name, leader), answer) in routed.into_iter().zip(answers) {
            match (answer.map(|mut it| it.pop()), leader) {
                (Ok(Some(told)), _) => {
                    found.insert(name.clone(), (told.offset.0, told.timestamp_ms));
                    if !told.gaps.is_empty() {
                        self.gaps.insert(name, told.gaps);
                    }
                }
                (Err(Unanswered::Failed(error)), Target::Broker(node)) => self.note(node, &error),
                _ => {}
            }
        }
        found
    }
}
