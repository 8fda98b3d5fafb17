//! What retention and compaction leave to share groups with a delay: each job, until it has been due for the whole retention.
//!
//! The metadata names the groups with a delay, and the state coordinators know how far each has come in a partition. So this
//! needs no member, and no share-partition in memory. They are asked when there is something to delete, and all stays until
//! they have answered.

use std::collections::{BTreeMap, BTreeSet};

use chronik_messages::{ClusterView, SHARE_STATE_TOPIC};
use chronik_model::{Mono, Offset, TopicPartition, mutant};
use chronik_share::state::{ShareKey, StateOp, StateResponse, StoredState};
use chronik_storage::log::PartitionLog;
use chronik_tier::round::JobHold;

use crate::state_calls::{StateAnswer, StateCaller, StateCalls};

/// An answer counts for so long, and is renewed by a use in the second half of that time.
const ANSWER_COUNTS_MS: i64 = 10_000;

/// What the state coordinators have told one shard.
#[derive(Debug, Default)]
pub(crate) struct JobHolds {
    /// When each answer came, and the first offset that the group needs, if it reads the partition.
    answers: BTreeMap<ShareKey, (Mono, Option<Offset>)>,
    /// The open questions, and whether anything stays for lack of their answers.
    open: BTreeMap<ShareKey, bool>,
    unsent: BTreeSet<ShareKey>,
    send_at: Option<Mono>,
    forget_at: Mono,
}

impl JobHolds {
    /// When [`Self::send`] is wanted.
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.send_at
    }

    /// Where retention and compaction end on the disk, if jobs wait there.
    pub(crate) fn end(
        &mut self,
        (now, wall_ms): (Mono, i64),
        view: &ClusterView,
        log: &PartitionLog,
    ) -> Option<Offset> {
        let hold = self.of((now, wall_ms), view, log)?;
        let ends = log.segments.iter().skip(1).map(|it| it.base_offset);
        let mut segments = log.segments.iter().zip(ends.chain([log.log_end]));
        let (first, _) = segments.find(|(it, end)| {
            (it.newest_ms(wall_ms)).is_some_and(|newest_ms| hold.covers(*end, newest_ms))
        })?;
        Some(first.base_offset)
    }

    /// What all groups together need of a log. It asks for what it does not know.
    pub(crate) fn of(
        &mut self,
        (now, wall_ms): (Mono, i64),
        view: &ClusterView,
        log: &PartitionLog,
    ) -> Option<JobHold> {
        let topic = view.image.topic(log.partition.topic_id)?;
        let has_state = view.image.topic_by_name(SHARE_STATE_TOPIC).is_some();
        if !has_state || topic.name.is_internal() || mutant!(RetentionIgnoresDelay) {
            return None;
        }
        let config = view.topic_config(topic.id);
        let retention_ms = config.retention_ms.filter(|_| config.cleanup_delete);
        let due_since_ms = retention_ms.map_or(i64::MIN, |it| wall_ms.saturating_sub(it));
        let holds = view.delayed_groups().filter_map(|(group, delay_ms)| {
            let from = self.first_needed(now, group, log.partition)?;
            let since_ms = due_since_ms.saturating_sub(delay_ms);
            (from < log.log_end).then_some(JobHold { from, since_ms })
        });
        holds.reduce(JobHold::join)
    }

    /// Asks the state coordinators.
    pub(crate) fn send(&mut self, now: Mono, calls: &mut StateCalls) {
        if self.send_at.take().is_none() {
            return;
        }
        for key in std::mem::take(&mut self.unsent) {
            calls.call(StateCaller::Retention, key, StateOp::Summary, 0);
        }
        if self.forget_at <= now {
            self.forget_at = now.plus_ms(ANSWER_COUNTS_MS);
            (self.answers).retain(|_, (at, _)| now < at.plus_ms(ANSWER_COUNTS_MS));
        }
    }

    /// Returns whether anything has stayed for lack of this answer.
    pub(crate) fn answered(&mut self, now: Mono, answer: StateAnswer) -> bool {
        let was_awaited = self.open.remove(&answer.key) == Some(true);
        let Ok(StateResponse::State(state)) = answer.result else {
            return false;
        };
        self.answers.insert(answer.key, (now, needed_from(&state)));
        was_awaited
    }

    fn first_needed(
        &mut self,
        now: Mono,
        group: &str,
        partition: TopicPartition,
    ) -> Option<Offset> {
        let group = group.into();
        let key = ShareKey { group, partition };
        let known = self.answers.get(&key).copied();
        let known = known.filter(|(at, _)| now < at.plus_ms(ANSWER_COUNTS_MS));
        if known.is_none_or(|(at, _)| at.plus_ms(ANSWER_COUNTS_MS / 2) <= now) {
            if !self.open.contains_key(&key) {
                self.unsent.insert(key.clone());
                self.send_at = Some(now);
            }
            *self.open.entry(key).or_default() |= known.is_none();
        }
        known.map_or(Some(Offset::ZERO), |(_, from)| from)
    }
}

/// A group that has a state and no start offset yet may begin anywhere.
fn needed_from(state: &StoredState) -> Option<Offset> {
    let exists = state.state_epoch != StoredState::absent().state_epoch;
    let start = (state.start_offset).or_else(|| exists.then_some(Offset::ZERO))?;
    let given_up = state.supplement.extension.given_up.spans().first();
    Some(given_up.map_or(start, |it| it.start.min(start)))
}
