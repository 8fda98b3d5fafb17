//! Where share groups stand in their partitions.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::calls::PartitionName;
use chronik_client::{ClientResult, InFlight, OrRefused, Target, call_coordinator, calls, check};
use chronik_mirror::share_state::{ShareState, set_calls, written_epoch};
use chronik_model::{
    ErrorCode, Form, IntoBTree, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicName,
};
use chronik_protocol::share::DescribeShareGroupOffsetsResponse;

use super::Cluster;
use crate::error::CommandError;
use crate::transfer::state::SharePartition;

/// Partitions of a share group by topic id and index.
pub type Positions = BTreeMap<(TopicId, i32), SharePartition>;

/// A partition, and the leader epoch in which a state was written.
type Written = (PartitionName, LeaderEpoch);

/// The stored state of one share group, as far as it was read.
#[derive(Debug)]
pub struct ShareReading {
    unread: BTreeSet<(TopicId, i32)>,
    /// Why they are unread.
    why: &'static str,
    states: Vec<((TopicId, i32), ShareState, Option<Written>)>,
}

impl ShareReading {
    /// Whether all partitions were read.
    ///
    /// # Errors
    /// Why some have only their start offsets.
    pub fn outcome(&self) -> Result<(), &'static str> {
        self.unread.is_empty().then_some(()).ok_or(self.why)
    }
}

impl Cluster {
    /// An error of [`ShareReading::outcome`].
    pub const LACKS_CLUSTER_ACTION: &str = "this user lacks ClusterAction on the cluster";

    /// The start offsets of a share group. That of a partition from which it has never fetched is negative.
    pub fn share_starts(&mut self, group: &str) -> ClientResult<Positions> {
        let request = calls::describe_share_offsets(group);
        self.with_retries(None, |it| {
            let answer = call_coordinator(&mut it.client, group, &request, |_| Vec::new())?;
            positions_in(&answer, group)
        })
    }

    /// What is stored of the records behind the start offsets of each group, in one round trip. It fences no leader.
    pub fn read_share_states(&mut self, groups: &[(String, Positions)]) -> Vec<ShareReading> {
        let (mut readings, mut asked, mut requests) = (Vec::new(), Vec::new(), Vec::new());
        let nodes = Vec::from_iter(self.client.known_brokers().into_keys());
        for (at, (group, positions)) in groups.iter().enumerate() {
            let started = positions.iter().filter(|it| it.1.start >= 0);
            let keys = Vec::from_iter(started.map(|it| *it.0));
            // Each node answers for the partitions whose state it keeps.
            for node in nodes.iter().filter(|_| !keys.is_empty()) {
                let request = calls::read_share_state(group, &keys, LeaderEpoch::NONE);
                let request = request.map(|mut states| {
                    states.retain(|_, it| it.error_code != ErrorCode::NotCoordinator.code());
                    states
                });
                requests.push((Target::Broker(*node), request));
                asked.push((at, *node));
            }
            readings.push(ShareReading {
                unread: keys.into_btree(),
                why: "a coordinator of its state did not answer",
                states: Vec::new(),
            });
        }
        let answers = self.client.call_all(&requests, InFlight::READS);
        for ((at, node), answer) in asked.into_iter().zip(answers) {
            let ((group, positions), reading) = (&groups[at], &mut readings[at]);
            for (key, mut state) in answer.unwrap_or_default() {
                let Some(position) = positions
                    .get(&key)
                    .filter(|_| reading.unread.contains(&key))
                else {
                    continue;
                };
                if state.error_code == ErrorCode::InvalidRequest.code() {
                    state = self.read_in_stored_epoch(node, group, key).unwrap_or(state);
                }
                if state.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                    reading.why = Self::LACKS_CLUSTER_ACTION;
                }
                let written = written_epoch(&state);
                if let Some(state) = ShareState::of_answer(&state) {
                    let topic = TopicName::new(&position.topic).ok();
                    let name = topic.map(|it| (it, PartitionIndex(position.partition)));
                    reading.states.push((key, state, name.zip(written)));
                    reading.unread.remove(&key);
                }
            }
        }
        readings
    }

    /// Adds to each group what was read of it, and is of records that the logs still have.
    pub fn add_share_ranges(
        &mut self,
        groups: &mut [(String, Positions)],
        readings: Vec<ShareReading>,
    ) {
        let states = readings.iter().flat_map(|it| &it.states);
        let ends = self.epoch_ends(states.filter_map(|it| it.2.clone()).into_btree());
        for ((_, positions), reading) in groups.iter_mut().zip(readings) {
            for (key, mut state, written) in reading.states {
                let end = written.and_then(|it| ends.get(&it).copied());
                // Its leader cuts a state after a loss of records only when a member fetches.
                if let Some(end) = end.filter(|it| *it >= Offset::ZERO) {
                    state.cut(end);
                }
                let position = positions.get_mut(&key).expect("it was looked up before");
                position.set_state(&state);
            }
        }
    }

    /// [`Self::epoch_end`] of each. A round trip takes one epoch of every partition.
    fn epoch_ends(&mut self, mut open: BTreeSet<Written>) -> BTreeMap<Written, Offset> {
        let mut ends = BTreeMap::new();
        while !open.is_empty() {
            let mut some = BTreeMap::new();
            some.extend(open.iter().cloned());
            let known = self.known_epoch_ends(&some);
            for written in some {
                open.remove(&written);
                let end = known.get(&written.0).map(|it| it.1);
                let end = end.or_else(|| self.epoch_end(&written.0, written.1));
                ends.extend(end.map(|end| (written, end)));
            }
        }
        ends
    }

    /// Where a leader epoch ends in the log. `None` if its leader does not tell, and then no records are read either.
    fn epoch_end(&mut self, name: &PartitionName, epoch: LeaderEpoch) -> Option<Offset> {
        let call = calls::epoch_ends(&[(name.clone(), LeaderEpoch::NONE, epoch)]);
        let found = self.with_retries(Some(&name.0), |it| {
            it.call_leader(
                (&name.0, name.1.0),
                &call,
                "compare a share group with its log",
            )
        });
        Some(found.ok()?.1)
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
        partitions: &[SharePartition],
    ) -> ClientResult<()> {
        let what = &format!("restore share group {group}");
        let states = (partitions.iter()).map(|it| (it.topic.as_str(), it.partition, it.state()));
        for call in set_calls(group, states.collect()) {
            self.with_retries(None, |it| {
                let errors = call_coordinator(&mut it.client, group, &call, |_| Vec::new())?;
                errors.into_iter().try_for_each(Err).or_refused(what)
            })?;
        }
        Ok(())
    }

    /// Refuses a share group that needs these [forms](ShareState::form), if the cluster's feature version lacks one.
    pub fn check_share_forms(
        &mut self,
        group: &str,
        forms: impl Iterator<Item = Form<'static>>,
    ) -> Result<(), CommandError> {
        match forms.max_by_key(|it| it.level()) {
            Some(form) if !self.has_form(form)? => Err(CommandError::Usage(format!(
                "share group {group} needs feature version {}, or else jobs would run early, run although they are cancelled, or be forgotten. Upgrade all nodes, and run `chronik cluster upgrade --finalize` first",
                form.level()
            ))),
            Some(_) | None => Ok(()),
        }
    }
}

/// The start offsets in an answer about one share group.
pub(super) fn positions_in(
    answer: &DescribeShareGroupOffsetsResponse,
    group: &str,
) -> ClientResult<Positions> {
    let what = &format!("read the offsets of share group {group}");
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
            let (name, index) = (topic.topic_name.clone(), partition.partition_index);
            let position = SharePartition::at(name, index, partition.start_offset);
            found.insert((topic.topic_id, position.partition), position);
        }
    }
    Ok(found)
}
