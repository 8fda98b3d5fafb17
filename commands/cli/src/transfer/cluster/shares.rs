//! Where share groups stand in their partitions.

use std::collections::BTreeMap;

use chronik_client::{ClientResult, OrRefused, Target, call_coordinator, calls, check};
use chronik_model::{ErrorCode, LeaderEpoch, NodeId, TopicId};
use chronik_share::state::encode_ranges;

use super::Cluster;
use crate::transfer::state::{SharePartition, ShareRange};

/// Most partitions and ranges of one request together, unless a single partition has more.
const PARTS_AT_ONCE: usize = 2_000;

/// Partitions of a share group by topic id and index.
pub(crate) type Positions = BTreeMap<(TopicId, i32), SharePartition>;

impl Cluster {
    /// The start offsets of a share group. That of a partition from which it has never fetched is negative.
    pub fn share_starts(&mut self, group: &str) -> ClientResult<Positions> {
        let what = &format!("read the offsets of share group {group}");
        let request = calls::describe_share_offsets(group);
        self.with_retries(None, |it| {
            let answer = call_coordinator(&mut it.client, group, &request, |_| Vec::new())?;
            let mut found = Positions::new();
            for described in &answer.groups {
                let message = described.error_message.as_deref();
                check(described.error_code, message, what)?;
            }
            for topic in answer.groups.iter().flat_map(|it| &it.topics) {
                for partition in &topic.partitions {
                    // With a start offset, an error is about the lag only.
                    if partition.start_offset < 0 {
                        check(partition.error_code, None, what)?;
                    }
                    let position = SharePartition {
                        topic: topic.topic_name.clone(),
                        partition: partition.partition_index,
                        start: partition.start_offset,
                        ranges: Vec::new(),
                    };
                    found.insert((topic.topic_id, position.partition), position);
                }
            }
            Ok(found)
        })
    }

    /// Adds what is known of the records behind the start offsets. It fences no leader. The error says why some partitions
    /// still have their start offsets only.
    pub fn add_share_ranges(
        &mut self,
        group: &str,
        positions: &mut Positions,
    ) -> Result<(), &'static str> {
        let started = positions.iter().filter(|(_, it)| it.start >= 0);
        let mut unread: Vec<(TopicId, i32)> = started.map(|(key, _)| *key).collect();
        let mut why = "a coordinator of its state did not answer";
        // Each node answers for the partitions whose state it keeps.
        for node in self.client.nodes().unwrap_or_default() {
            if unread.is_empty() {
                break;
            }
            let request = calls::read_share_state(group, &unread, LeaderEpoch::NONE);
            let answer = self.client.call(Target::Broker(node), &request);
            for (key, mut state) in answer.unwrap_or_default() {
                if state.error_code == ErrorCode::InvalidRequest.code() {
                    state = self.read_in_stored_epoch(node, group, key).unwrap_or(state);
                }
                if state.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                    why = "this user lacks ClusterAction on the cluster";
                }
                let is_read = state.error_code == 0 && state.start_offset >= 0;
                let Some(position) = positions.get_mut(&key).filter(|_| is_read) else {
                    continue;
                };
                let ranges = state.state_batches.iter().map(|it| ShareRange {
                    first: it.first_offset,
                    end: it.last_offset.saturating_add(1),
                    state: it.delivery_state,
                    deliveries: it.delivery_count,
                });
                (position.start, position.ranges) = (state.start_offset, ranges.collect());
                unread.retain(|it| *it != key);
            }
        }
        unread.is_empty().then_some(()).ok_or(why)
    }

    /// Kafka 4.4 refuses a read without a leader epoch. The stored one fences nobody either.
    fn read_in_stored_epoch(
        &mut self,
        node: NodeId,
        group: &str,
        key: (TopicId, i32),
    ) -> Option<calls::SharePartitionState> {
        let (client, node) = (&mut self.client, Target::Broker(node));
        let epoch = client.call(node.clone(), &calls::share_leader_epoch(group, key));
        let read = calls::read_share_state(group, &[key], epoch.ok()??.max(LeaderEpoch(0)));
        client.call(node, &read).ok()?.remove(&key)
    }

    /// Sets the state of a share group without members, and makes the group if it is missing.
    pub fn set_share_state(
        &mut self,
        group: &str,
        mut partitions: &[SharePartition],
    ) -> ClientResult<()> {
        let what = &format!("restore share group {group}");
        while !partitions.is_empty() {
            let mut parts = 0;
            let fitting = partitions.iter().take_while(|it| {
                parts += 1 + it.ranges.len();
                parts <= PARTS_AT_ONCE
            });
            let (some, rest) = partitions.split_at(fitting.count().max(1));
            partitions = rest;
            let call = calls::alter_share_offsets(group, &Vec::from_iter(some.iter().map(start)));
            self.with_retries(None, |it| {
                let errors = call_coordinator(&mut it.client, group, &call, |_| Vec::new())?;
                errors.into_iter().try_for_each(Err).or_refused(what)
            })?;
        }
        Ok(())
    }
}

fn start(it: &SharePartition) -> calls::ShareStart<'_> {
    let ranges: Vec<_> = it.ranges.iter().filter_map(ShareRange::stored).collect();
    calls::ShareStart {
        topic: &it.topic,
        partition: it.partition,
        offset: it.start,
        ranges: (!ranges.is_empty()).then(|| encode_ranges(&ranges)),
    }
}
