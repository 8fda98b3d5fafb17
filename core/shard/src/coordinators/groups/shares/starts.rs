//! Where a share group begins, unless that is the log start. A group gets all that is written after it has joined.
//!
//! So the leaders are asked when its first member comes, and their answers are stored as its first state. None of these partitions
//! is assigned before all have that state. One without a leader stores its leader epoch, and begins where that ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_coordinator::Intention;
use chronik_messages::{Asker, CallKind, ClusterView, ShardCall};
use chronik_model::config::ShareOffsetReset;
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicPartition, mutant};
use chronik_protocol::calls;
use chronik_share::state::ShareKey;

use super::{change_state, leader_epoch};
use crate::ShardOutputs;
use crate::calls::{Call, Calls, Flight, Leader, Tries, Try};
use crate::operations::LATEST;
use crate::state_calls::StateCalls;

/// The operator hears of a search that has failed so often: about 15 s of trying.
const FAILURES_TO_TELL: u32 = 20;

/// A change of state that has ended: its partition, its state epoch, and whether it was fenced.
pub(super) type Ended = (TopicPartition, i32, bool);

/// The first states that the group coordinators of one shard have ordered.
#[derive(Debug, Default)]
pub(crate) struct Starts {
    searches: BTreeMap<ShareKey, Search>,
    tries: Tries<ShareKey>,
    joining: BTreeMap<Arc<str>, Joining>,
}

#[derive(Debug)]
struct Search {
    intention: Intention,
    /// Of `by_duration`.
    duration_ms: Option<i64>,
    /// The leader epoch in which the end was asked for.
    epoch: LeaderEpoch,
    /// Once that is known, a duration is searched.
    end: Option<Offset>,
}

#[derive(Debug, Default)]
struct Joining {
    /// Their states are not stored yet.
    open: BTreeSet<TopicPartition>,
    ended: Vec<Ended>,
}

struct StartCall {
    tried: Try<ShareKey>,
    topic: String,
    timestamp: i64,
}

impl Call for StartCall {
    const KIND: CallKind = CallKind::Ends;

    fn shard_call(self, leader: Leader, asker: Asker, _serial: u64) -> (ShardCall, Flight) {
        let shard_call = ShardCall::Offset(asker, leader.partition, self.timestamp);
        (shard_call, Flight::Starts(vec![self.tried]))
    }

    fn frame(calls: Vec<(Leader, Self)>, number: i32, _serial: u64) -> (Bytes, Flight) {
        let wanted = (calls.iter())
            .map(|(leader, it)| (&*it.topic, leader.partition.partition.0, it.timestamp));
        let frame = calls::offsets_frame(number, wanted);
        let tries = calls.into_iter().map(|(_, it)| it.tried);
        (frame, Flight::Starts(tries.collect()))
    }
}

impl Starts {
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.tries.deadline()
    }

    pub(crate) const fn are_due(&self) -> bool {
        self.tries.are_due()
    }

    pub(crate) fn wake(&mut self, now: Mono) {
        self.tries.wake(now);
    }

    /// Leaders may have changed: nothing waits for a former one.
    pub(crate) fn redirect(&mut self, view: &ClusterView) {
        (self.tries).redirect(|key| view.image.partition(key.partition)?.leader);
    }

    /// Takes an order in place of any earlier one. Gives it back if it needs no search.
    pub(super) fn begin(
        &mut self,
        view: &ClusterView,
        key: &ShareKey,
        intention: Intention,
    ) -> Option<Intention> {
        self.end_search(key);
        if let Some(joining) = self.joining.get_mut(&key.group) {
            joining.open.remove(&key.partition);
        }
        let is_open = (intention.start.as_ref()).is_some_and(|it| it.offset.is_none());
        if !is_open || mutant!(StartChosenAtFirstFetch) {
            return Some(intention);
        }
        let duration_ms = match view.share_config(&key.group).offset_reset {
            ShareOffsetReset::Earliest => return Some(intention),
            ShareOffsetReset::Latest => None,
            ShareOffsetReset::ByDuration(ms) => Some(ms),
        };
        let search = Search {
            intention,
            duration_ms,
            epoch: LeaderEpoch::NONE,
            end: None,
        };
        self.searches.insert(key.clone(), search);
        self.tries.begin(key.clone());
        let joining = self.joining.entry(Arc::clone(&key.group)).or_default();
        joining.open.insert(key.partition);
        None
    }

    /// This shard coordinates the group no more.
    pub(super) fn cancel(&mut self, key: &ShareKey) {
        self.end_search(key);
        self.joining.remove(&key.group);
    }

    /// Takes a change that has ended. Returns those that the group may hear of now.
    pub(super) fn release(&mut self, group: &Arc<str>, ended: Ended) -> Vec<Ended> {
        let Some(joining) = self.joining.get_mut(group) else {
            return vec![ended];
        };
        let mut released = Vec::new();
        match joining.open.remove(&ended.0) {
            true => joining.ended.push(ended),
            false => released.push(ended),
        }
        if joining.open.is_empty() {
            released.append(&mut joining.ended);
            self.joining.remove(group);
        }
        released
    }

    /// Asks the leaders for the searches that are due.
    pub(crate) fn send(
        &mut self,
        now: Now,
        view: &ClusterView,
        (calls, state_calls): (&mut Calls, &mut StateCalls),
        out: &mut ShardOutputs,
    ) {
        // ListOffsets refuses a partition that is named twice, so each group has its own requests.
        let mut by_group: BTreeMap<Arc<str>, Vec<_>> = BTreeMap::new();
        for tried in self.tries.take_due() {
            let partition = tried.key.partition;
            let search = self.searches.get_mut(&tried.key).expect("its try counts");
            if search.end.is_none() {
                search.epoch = leader_epoch(view, partition);
            }
            let Some(topic) = view.image.topic(partition.topic_id) else {
                self.finish(&tried.key, None, state_calls);
                continue;
            };
            let Ok(leader) = Leader::of(topic, partition.partition) else {
                // Batches from a mirror's source or a bucket bring their own epochs.
                let is_own = !topic.is_mirrored() && view.image.attached_head(partition).is_none();
                if is_own && search.epoch != LeaderEpoch::NONE {
                    self.finish(&tried.key, None, state_calls);
                } else {
                    self.pause(now.mono, &tried, ErrorCode::LeaderNotAvailable, out);
                }
                continue;
            };
            let duration_ms = search.end.and(search.duration_ms);
            let timestamp = duration_ms.map_or(LATEST, |ms| now.wall_ms.saturating_sub(ms).max(0));
            self.tries.note_sent(&tried, leader.node_id);
            let of_group = by_group.entry(Arc::clone(&tried.key.group)).or_default();
            let call = StartCall {
                tried,
                topic: topic.name.to_string(),
                timestamp,
            };
            of_group.push((leader, call));
        }
        for of_group in by_group.into_values() {
            calls.send(view.node_id, of_group, out);
        }
    }

    /// A leader has named an offset, or can not be reached.
    pub(crate) fn answered(
        &mut self,
        now: Mono,
        (tried, found): (Try<ShareKey>, Result<Offset, ErrorCode>),
        state_calls: &mut StateCalls,
        out: &mut ShardOutputs,
    ) {
        if !self.tries.counts(&tried) {
            return;
        }
        let search = self.searches.get_mut(&tried.key).expect("its try counts");
        match (found, search.end) {
            (Err(error), _) => self.pause(now, &tried, error, out),
            (Ok(end), None) if search.duration_ms.is_some() => {
                search.end = Some(end);
                self.tries.begin(tried.key);
            }
            (Ok(end), None) => self.finish(&tried.key, Some(end), state_calls),
            (Ok(first), Some(end)) => {
                let start = if first.0 < 0 { end } else { first.min(end) };
                self.finish(&tried.key, Some(start), state_calls);
            }
        }
    }

    fn pause(
        &mut self,
        now: Mono,
        tried: &Try<ShareKey>,
        error: ErrorCode,
        out: &mut ShardOutputs,
    ) {
        if self.tries.pause(now, tried) == FAILURES_TO_TELL {
            out.warnings.push(format!(
                "share group {:?} gets no records until the leader of {} names its end ({error})",
                tried.key.group, tried.key
            ));
        }
    }

    fn finish(&mut self, key: &ShareKey, offset: Option<Offset>, state_calls: &mut StateCalls) {
        let mut search = self.end_search(key).expect("it has searched");
        if let Some(start) = &mut search.intention.start {
            start.offset = offset;
        }
        change_state(key.clone(), search.intention, search.epoch, state_calls);
    }

    fn end_search(&mut self, key: &ShareKey) -> Option<Search> {
        self.tries.end(key);
        self.searches.remove(key)
    }
}
