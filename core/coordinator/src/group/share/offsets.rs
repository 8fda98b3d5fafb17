//! Describing, altering and deleting the offsets of a share group, and deleting the group.
//!
//! Each waits for state coordinators, for `share.coordinator.write.timeout.ms` at most. After that the answer is
//! COORDINATOR_NOT_AVAILABLE, which clients retry. A change that was written down still happens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::{ErrorCode, IntoBTree, Mono, TopicId, TopicPartition};

use super::api::{ShareGroupResponse, SharePosition, ShareStart, StateAction, StateOrder};
use super::orders::{Wish, wake};
use super::{Refusal, ShareGroup};
use crate::group::coordinator::GroupCoordinator;
use crate::group::epochs::heartbeat::check_id;
use crate::group::response::GroupResponse;
use crate::group::sweep::Sweep;
use crate::group::timers::TimerKey;
use crate::group::{Group, Groups, Step};
use crate::outcome::Waiter;

/// A request that waits for state coordinators.
#[derive(Debug)]
pub(super) struct Waiting {
    waiter: Waiter,
    deadline: Mono,
    wait: Wait,
}

#[derive(Debug)]
enum Wait {
    /// Until no change of these topics is open. Then the codes are the answer.
    Change(BTreeSet<TopicId>, Vec<ErrorCode>),
    /// Until no change at all is open. Then the group is removed.
    Removal,
    /// Until no position is missing.
    Positions {
        missing: BTreeSet<TopicPartition>,
        found: BTreeMap<TopicPartition, SharePosition>,
    },
}

impl GroupCoordinator {
    /// The replies to all requests that wait for state coordinators, for a host that can not tick. None tells of a record.
    pub fn stop_waiting_for_state(&mut self) -> Vec<(Waiter, GroupResponse)> {
        let all = std::mem::take(&mut self.groups.orders.waiting).into_values();
        let replies = all.flatten().map(|waiting| match waiting.wait {
            Wait::Positions { missing, found } if missing.is_empty() => {
                let found = ShareGroupResponse::Offsets(found);
                (waiting.waiter, GroupResponse::Share(found))
            }
            Wait::Positions { .. } | Wait::Change(..) | Wait::Removal => {
                let error = ErrorCode::CoordinatorNotAvailable;
                (waiting.waiter, GroupResponse::Unavailable(error))
            }
        });
        replies.collect()
    }

    /// The [`StateAction::Look`] with that number has found a position. It also answers those with lower numbers.
    pub fn state_seen(
        &mut self,
        now: Mono,
        (group_id, partition): (&Arc<str>, TopicPartition),
        number: u64,
        position: SharePosition,
    ) {
        let all = self.groups.orders.waiting.get_mut(group_id);
        for waiting in all.into_iter().flatten() {
            if let Wait::Positions { missing, found } = &mut waiting.wait
                && waiting.waiter.0 <= number
                && missing.remove(&partition)
            {
                found.insert(partition, position.clone());
                if missing.is_empty() {
                    wake(&mut self.timers, group_id, now);
                }
            }
        }
    }
}

impl Groups {
    /// DescribeShareGroupOffsets. What is no share group has no offsets, and that is no error.
    pub(super) fn describe_share_offsets(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        group_id: &str,
        wanted: Option<&[TopicPartition]>,
    ) {
        let (group_id, mut missing): (Arc<str>, _) = (group_id.into(), BTreeSet::new());
        if let Some(ShareGroup { ledger, .. }) = self.of::<ShareGroup>(&group_id) {
            match wanted {
                Some(wanted) => missing.extend(wanted.iter().copied()),
                None => missing.extend(ledger.topics.keys().flat_map(|id| ledger.partitions(*id))),
            }
            missing.retain(|it| ledger.keeps(*it) && step.topics.by_id(it.topic_id).is_some());
        }
        let orders = missing.iter().map(|partition| StateOrder {
            group_id: Arc::clone(&group_id),
            partition: *partition,
            action: StateAction::Look(waiter.0),
        });
        self.orders.fresh.extend(orders);
        let found = BTreeMap::new();
        self.wait(step, waiter, &group_id, Wait::Positions { missing, found });
    }

    /// AlterShareGroupOffsets. It makes a missing group.
    pub(super) fn alter_share_offsets(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        group_id: &str,
        starts: &[(TopicPartition, ShareStart)],
    ) -> Result<(), Refusal> {
        check_id("GroupId", group_id)?;
        let topics = step.topics;
        let exists = |it: &TopicPartition| {
            let topic = topics.by_id(it.topic_id);
            topic.is_some_and(|topic| (0..topic.partitions).contains(&it.partition.0))
        };
        let codes = starts.iter().map(|(it, _)| code(exists(it))).collect();
        let known = starts.iter().filter(|(it, _)| exists(it));
        let wishes: Vec<Wish> = known.map(|(it, at)| (*it, Some(at.clone()))).collect();
        let changed = wishes.iter().map(|(it, _)| it.topic_id).into_btree();
        self.change_idle(step, group_id, wishes)?;
        self.wait(step, waiter, &group_id.into(), Wait::Change(changed, codes));
        Ok(())
    }

    /// DeleteShareGroupOffsets.
    pub(super) fn delete_share_offsets(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        group_id: &str,
        topics: &[TopicId],
    ) -> Result<(), Refusal> {
        let group = self.share_group(group_id)?;
        let is_known = |topic_id| group.ledger.topics.contains_key(topic_id);
        let codes = topics.iter().map(|it| code(is_known(it))).collect();
        let changed: BTreeSet<TopicId> = topics.iter().copied().into_btree();
        let wishes = group.deletions(changed.iter());
        self.change_idle(step, group_id, wishes)?;
        self.wait(step, waiter, &group_id.into(), Wait::Change(changed, codes));
        Ok(())
    }

    /// DeleteGroups of an empty group. If it is a share group with state, this takes `waiter` and says so. The state is
    /// deleted first, and then the group.
    pub(crate) fn delete_state_first(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        group_id: &Arc<str>,
    ) -> bool {
        let group = self.of::<ShareGroup>(group_id);
        let Some(group) = group.filter(|it| it.is_empty() && !it.ledger.topics.is_empty()) else {
            return false;
        };
        let wishes = group.deletions(group.ledger.topics.keys());
        match self.change_idle(step, group_id, wishes) {
            Ok(()) => {
                self.park(step, waiter, group_id, Wait::Removal);
                wake(step.timers, group_id, step.now.mono);
            }
            Err(refusal) => step.reply(waiter, GroupResponse::Delete(refusal.code)),
        }
        true
    }

    /// Answers the requests about a group that need not wait any more, or must not.
    pub(super) fn answer_waiting(&mut self, step: &mut Step<'_>, group_id: &Arc<str>) {
        for waiting in self.orders.waiting.remove(group_id).unwrap_or_default() {
            if self.is_over(group_id, &waiting.wait) {
                self.finish(step, waiting.waiter, group_id, waiting.wait);
            } else if waiting.deadline <= step.now.mono {
                let error = ErrorCode::CoordinatorNotAvailable;
                step.reply(waiting.waiter, GroupResponse::Unavailable(error));
            } else {
                self.keep(step, group_id, waiting);
            }
        }
    }

    fn change_idle(
        &mut self,
        step: &mut Step<'_>,
        group_id: &str,
        wishes: Vec<Wish>,
    ) -> Result<(), Refusal> {
        self.change_share_group(step, group_id, |group, step, orders| {
            // A topic that nobody reads yet can get its start beside the members.
            let is_new = |(partition, start): &Wish| {
                let topic = step.topics.by_id(partition.topic_id);
                let mut subscribed = group.members.values().map(|it| &it.metadata.topic_names);
                start.is_some()
                    && !group.ledger.topics.contains_key(&partition.topic_id)
                    && topic.is_some_and(|topic| subscribed.all(|it| !it.contains(topic.name)))
            };
            if !group.is_empty() && (wishes.is_empty() || !wishes.iter().all(is_new)) {
                let message = "The group is not empty.";
                return Err(Refusal::new(ErrorCode::NonEmptyGroup, message));
            }
            group.intend(step, orders, wishes)
        })
    }

    fn wait(&mut self, step: &mut Step<'_>, waiter: Waiter, group_id: &Arc<str>, wait: Wait) {
        if self.is_over(group_id, &wait) {
            self.finish(step, waiter, group_id, wait);
        } else {
            self.park(step, waiter, group_id, wait);
        }
    }

    fn park(&mut self, step: &mut Step<'_>, waiter: Waiter, group_id: &Arc<str>, wait: Wait) {
        let waiting = Waiting {
            waiter,
            deadline: step.now.mono.plus_ms(step.config.share_wait_ms),
            wait,
        };
        self.keep(step, group_id, waiting);
    }

    fn keep(&mut self, step: &mut Step<'_>, group_id: &Arc<str>, waiting: Waiting) {
        wake(step.timers, group_id, waiting.deadline);
        let all = self.orders.waiting.entry(Arc::clone(group_id));
        all.or_default().push(waiting);
    }

    fn is_over(&self, group_id: &str, wait: &Wait) -> bool {
        let ledger = self.of::<ShareGroup>(group_id).map(|group| &group.ledger);
        match wait {
            Wait::Change(topics, _) => {
                ledger.is_none_or(|ledger| !topics.iter().any(|it| ledger.is_changing(*it)))
            }
            Wait::Removal => ledger.is_none_or(|ledger| ledger.intentions.is_empty()),
            Wait::Positions { missing, .. } => missing.is_empty(),
        }
    }

    fn finish(&mut self, step: &mut Step<'_>, waiter: Waiter, group_id: &Arc<str>, wait: Wait) {
        let response = match wait {
            Wait::Change(_, codes) => ShareGroupResponse::Changed(Ok(codes)),
            Wait::Positions { found, .. } => ShareGroupResponse::Offsets(found),
            Wait::Removal => {
                let group_id = Arc::clone(group_id);
                self.sweeps
                    .push_back(Sweep::FinishDelete { group_id, waiter });
                return step.timers.set(TimerKey::Sweep, step.now.mono);
            }
        };
        step.reply(waiter, GroupResponse::Share(response));
    }
}

impl ShareGroup {
    fn deletions<'a>(&self, topics: impl Iterator<Item = &'a TopicId>) -> Vec<Wish> {
        let all = topics.flat_map(|topic_id| self.ledger.partitions(*topic_id));
        let kept = all.filter(|partition| self.ledger.keeps(*partition));
        kept.map(|partition| (partition, None)).collect()
    }
}

const fn code(is_known: bool) -> ErrorCode {
    if is_known {
        ErrorCode::None
    } else {
        ErrorCode::UnknownTopicOrPartition
    }
}
