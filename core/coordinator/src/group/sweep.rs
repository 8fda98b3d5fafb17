//! Work that may emit more records than one batch holds: it goes on in later ticks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::{ErrorCode, IntoBTree, TopicId};

use crate::group::offsets::record::OffsetValue;
use crate::group::record::CoordinatorRecord;
use crate::group::response::GroupResponse;
use crate::group::step::{Step, batch_bytes, record_bytes};
use crate::group::timers::TimerKey;
use crate::group::{Group, Groups};
use crate::outcome::Waiter;

/// Work on its way. Groups are visited in the order of their ids, those up to `done` were.
#[derive(Debug)]
pub(crate) enum Sweep {
    /// Removes expired offsets, and empty groups that have none left.
    Retention {
        /// Last group that is done.
        done: Option<Arc<str>>,
    },
    /// Removes offsets of topics that are gone.
    Topics {
        /// Names of topics that were deleted, for offsets that do not know the id of theirs.
        deleted: BTreeSet<String>,
        /// Last group that is done.
        done: Option<Arc<str>>,
    },
    /// Removes the marks of mirrors that follow no topic any more.
    Marks,
    /// DeleteGroups of one group.
    Delete {
        /// The group.
        group_id: Arc<str>,
        /// Who asked.
        waiter: Waiter,
    },
    /// The rest of it, once the state of a share group is deleted.
    FinishDelete {
        /// The group.
        group_id: Arc<str>,
        /// Who asked.
        waiter: Waiter,
    },
}

/// Whether work is done, or goes on when there is room for more records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Done,
    Full,
}

/// Sets the time of the next look for expired offsets.
pub(super) fn schedule_retention(step: &mut Step<'_>) {
    let interval_ms = step.config.offsets_retention_check_interval_ms.max(1);
    step.set_timer(TimerKey::Retention, interval_ms);
}

impl Groups {
    /// [`TimerKey::Retention`] is due.
    pub(crate) fn retention_due(&mut self, step: &mut Step<'_>) {
        schedule_retention(step);
        let runs = |sweep: &Sweep| matches!(sweep, Sweep::Retention { .. });
        if !self.sweeps.iter().any(runs) {
            self.start_sweep(step, Sweep::Retention { done: None });
        }
    }

    /// Starts work behind that which is on its way.
    pub(crate) fn start_sweep(&mut self, step: &mut Step<'_>, sweep: Sweep) {
        self.sweeps.push_back(sweep);
        self.sweep(step);
    }

    /// Goes on with the work that there is.
    pub(crate) fn sweep(&mut self, step: &mut Step<'_>) {
        while let Some(mut sweep) = self.sweeps.pop_front() {
            let progress = match &mut sweep {
                Sweep::Retention { done } => self.sweep_retention(step, done),
                Sweep::Topics { deleted, done } => self.sweep_topics(step, deleted, done),
                Sweep::Marks => self.emit_until_full(step, self.lapsed_marks(step)),
                Sweep::Delete { group_id, waiter } => self.sweep_delete(step, group_id, *waiter),
                Sweep::FinishDelete { group_id, waiter } => {
                    self.finish_delete(step, group_id, *waiter)
                }
            };
            if progress == Progress::Full {
                self.sweeps.push_front(sweep);
                assert!(!step.out.records.is_empty(), "a sweep stands still");
                step.timers.set(TimerKey::Sweep, step.now.mono);
                return;
            }
        }
    }

    fn sweep_retention(&mut self, step: &mut Step<'_>, done: &mut Option<Arc<str>>) -> Progress {
        while let Some(group_id) = self.next_group(done.as_ref()) {
            let expired = self.expired(step, &group_id);
            if self.emit_until_full(step, expired) == Progress::Full {
                return Progress::Full;
            }
            let is_over = (self.get(&group_id)).is_some_and(Group::is_disposable)
                && self.offsets.of_group(&group_id).is_none()
                && self.pending.of_group(&group_id).is_none();
            if is_over && self.remove_group(step, &group_id) == Progress::Full {
                return Progress::Full;
            }
            *done = Some(group_id);
        }
        Progress::Done
    }

    fn sweep_topics(
        &mut self,
        step: &mut Step<'_>,
        deleted: &BTreeSet<String>,
        done: &mut Option<Arc<str>>,
    ) -> Progress {
        while let Some(group_id) = self.next_group(done.as_ref()) {
            self.check_share_topics(step, &group_id);
            let topics = step.topics;
            let gone = self.tombstones_where(&group_id, |topic, _, value| match value.topic_id {
                TopicId::ZERO => deleted.contains(topic),
                id => topics.by_id(id).is_none(),
            });
            if self.emit_until_full(step, gone) == Progress::Full {
                return Progress::Full;
            }
            *done = Some(group_id);
        }
        Progress::Done
    }

    fn sweep_delete(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Arc<str>,
        waiter: Waiter,
    ) -> Progress {
        if self.delete_state_first(step, waiter, group_id) {
            return Progress::Done;
        }
        let error = match self.get(group_id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if !group.is_empty() => ErrorCode::NonEmptyGroup,
            Some(_) => {
                let offsets = self.tombstones_where(group_id, |_, _, _| true);
                if self.emit_until_full(step, offsets) == Progress::Full
                    || self.remove_group(step, group_id) == Progress::Full
                {
                    return Progress::Full;
                }
                ErrorCode::None
            }
        };
        step.reply(waiter, GroupResponse::Delete(error));
        Progress::Done
    }

    /// Members that have joined meanwhile form a new group. A refusal would claim that the old offsets are still there.
    fn finish_delete(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Arc<str>,
        waiter: Waiter,
    ) -> Progress {
        if self.get(group_id).is_some_and(Group::is_empty) {
            return self.sweep_delete(step, group_id, waiter);
        }
        step.reply(waiter, GroupResponse::Delete(ErrorCode::None));
        Progress::Done
    }

    /// Removes what there is of a group besides offsets.
    fn remove_group(&mut self, step: &mut Step<'_>, group_id: &Arc<str>) -> Progress {
        let group = self.get(group_id).expect("the caller has found it");
        assert!(group.is_empty(), "a group with members stays");
        let tombstones = group.tombstones();
        self.emit_until_full(step, tombstones)
    }

    /// Emits records up to the size of a batch. The rest is made anew by the next round, from what
    /// is still there.
    fn emit_until_full(
        &mut self,
        step: &mut Step<'_>,
        records: Vec<CoordinatorRecord>,
    ) -> Progress {
        let mut bytes = batch_bytes(&step.out.records);
        for record in records {
            let encoded = record.encode();
            bytes = bytes.saturating_add(record_bytes(&encoded));
            if bytes > step.config.max_batch_bytes && !step.out.records.is_empty() {
                return Progress::Full;
            }
            self.emit_encoded(step, record, encoded);
        }
        Progress::Done
    }

    fn next_group(&self, done: Option<&Arc<str>>) -> Option<Arc<str>> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = done.map_or(Unbounded, Excluded);
        let mut groups = self.by_id.range::<Arc<str>, _>((from, Unbounded));
        groups.next().map(|(group_id, _)| Arc::clone(group_id))
    }

    /// Tombstones of the offsets of a group whose retention is over.
    fn expired(&self, step: &Step<'_>, group_id: &Arc<str>) -> Vec<CoordinatorRecord> {
        let Some(group) = self.get(group_id) else {
            return Vec::new();
        };
        let now_ms = step.now.wall_ms.min(self.expiry_ms);
        let is_over = |value: &OffsetValue| {
            let base_ms = group.retention_base_ms(value.commit_ms);
            base_ms.is_some_and(|base_ms| match value.expire_ms {
                Some(expire_ms) => now_ms >= expire_ms,
                None => now_ms.saturating_sub(base_ms) >= step.config.offsets_retention_ms,
            })
        };
        let topics = self.offsets.of_group(group_id);
        let unread: BTreeMap<&str, bool> = (topics.iter().flat_map(|topics| topics.keys()))
            .map(|topic| (&**topic, !group.is_subscribed_to(topic)))
            .into_btree();
        self.tombstones_where(group_id, |topic, partition, value| {
            unread.get(topic).copied().unwrap_or_default()
                && is_over(value)
                && !self.pending.has(group_id, topic, partition)
        })
    }

    /// Tombstones of the partitions whose offsets are all chosen. A tombstone takes the valid offset and the pending ones.
    fn tombstones_where(
        &self,
        group_id: &Arc<str>,
        chosen: impl Fn(&str, i32, &OffsetValue) -> bool,
    ) -> Vec<CoordinatorRecord> {
        let valid_of = |topic: &str, partition| self.offsets.get(group_id, topic, partition);
        let only_pending = partitions(self.pending.of_group(group_id))
            .filter(|(topic, partition)| valid_of(topic, *partition).is_none());
        let all = partitions(self.offsets.of_group(group_id)).chain(only_pending);
        let gone = all.filter(|(topic, partition)| {
            let pending = self.pending.values(group_id, topic, *partition);
            let mut values = valid_of(topic, *partition).into_iter().chain(pending);
            values.all(|value| chosen(topic, *partition, value))
        });
        let tombstones = gone.map(|(topic, partition)| CoordinatorRecord::OffsetCommit {
            group_id: Arc::clone(group_id),
            topic: Arc::clone(topic),
            partition,
            value: None,
        });
        tombstones.collect()
    }
}

/// Topic and index of each partition.
fn partitions<T>(
    topics: Option<&BTreeMap<Arc<str>, BTreeMap<i32, T>>>,
) -> impl Iterator<Item = (&Arc<str>, i32)> {
    let topics = topics.into_iter().flatten();
    topics.flat_map(|(topic, partitions)| partitions.keys().map(move |index| (topic, *index)))
}
