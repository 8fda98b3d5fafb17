//! The host of coordinators. Each lives on a partition of an internal topic that this broker leads:
//! it is loaded from there, asked, and its records are appended there. Its replies leave when the
//! records of whom they speak of are below the high watermark, so that none tells of what a crash
//! could take back. A reply that times out is refused; its records and the state stay.
//!
//! ```text
//!  new leader epoch                 all is replayed
//! ------------------> Loading ------------------------> Ready
//!                        ^                                |
//!                        '---- an append was refused -----'
//! ```

mod append;
mod groups;
mod host;
mod kinds;
mod load;
#[cfg(test)]
mod tests;
mod transactions;
mod written;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_coordinator::{Coordinator, Waiter};
use chronik_messages::{Asker, ClusterView, PartitionAnswer};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Offset, TopicId};
use chronik_storage::LogSlot;

use super::{Shard, ShardOutputs};
pub use groups::{Ahead, GroupCursor};
pub(super) use kinds::has_coordinators;
use load::Reading;
pub(super) use transactions::TxnCoordinators;
use written::Written;

/// What is special about one kind of coordinator.
pub(super) trait Kind: Coordinator<Response: Into<PartitionAnswer>> + Sized {
    /// Each partition of this topic has one.
    const TOPIC: &'static str;

    /// One without state. `seed` makes the ids that it gives, and is never the same twice.
    fn start(view: &ClusterView, seed: u64) -> Self;

    /// Largest batch that its partition takes: the topic's `max.message.bytes`, as in Kafka. Who has larger groups or
    /// transactions raises that.
    fn max_batch_bytes(view: &ClusterView) -> usize {
        /// Without room for a few records nobody could do anything.
        const LEAST: usize = 16 << 10;
        let topic = view.image.topic_by_name(Self::TOPIC);
        let topic_id = topic.map_or(TopicId::ZERO, |topic| topic.id);
        view.topic_config(topic_id).max_message_bytes.max(LEAST)
    }

    /// How long a reply may wait for followers.
    fn timeout_ms(view: &ClusterView) -> i64;

    /// Those of a shard.
    fn home(shard: &mut Shard) -> &mut Coordinators<Self>;

    /// Lets the coordinator of `slot` decide, with whatever it borrows from the shard.
    fn step(shard: &mut Shard, slot: LogSlot, step: impl FnOnce(&mut Self)) {
        step(&mut Self::home(shard).get_mut(slot).machine);
    }

    /// The records of a step are appended, and its replies sent or parked.
    fn stepped(_shard: &mut Shard, _slot: LogSlot, _out: &mut ShardOutputs) {}

    /// Its timers are put off, because its partition takes no records.
    fn put_off(_shard: &mut Shard, _slot: LogSlot, _out: &mut ShardOutputs) {}

    /// The coordinator of `slot` decides nothing any more: it has resigned or failed, or is loaded anew.
    fn dropped(_shard: &mut Shard, _slot: LogSlot) {}
}

/// The coordinators of one kind on one shard.
#[derive(Debug)]
pub(super) struct Coordinators<C> {
    hosted: BTreeMap<LogSlot, Hosted<C>>,
    /// Who asked and was not answered yet, by the number that the coordinator knows.
    waiters: BTreeMap<Waiter, Asked>,
    next_waiter: u64,
    /// How many there were so far.
    started: u64,
}

/// The coordinator of one partition.
#[derive(Debug)]
struct Hosted<C> {
    machine: C,
    state: State,
    /// With the next one it is loaded anew.
    leader_epoch: LeaderEpoch,
    /// The read that its load waits for.
    reading: Option<Reading>,
    /// Its partition took no appends, or gave no records: nothing is tried before.
    resume_at: Option<Mono>,
    /// No parked reply times out before this.
    expire_at: Option<Mono>,
    written: Written,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Records before `next` are replayed; those before `end` will be.
    Loading { next: Offset, end: Offset },
    /// It answers.
    Ready,
    /// Its partition can not be read, or the directory is offline.
    Failed,
}

/// A question to a coordinator.
#[derive(Debug)]
struct Asked {
    slot: LogSlot,
    asker: Asker,
    /// See [`Coordinator::subject`].
    subject: Option<Arc<str>>,
}

impl<C> Default for Coordinators<C> {
    fn default() -> Self {
        Self {
            hosted: BTreeMap::new(),
            waiters: BTreeMap::new(),
            next_waiter: 0,
            started: 0,
        }
    }
}

impl<C: Coordinator> Coordinators<C> {
    /// When one of them wants a tick.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        if self.hosted.is_empty() {
            return None;
        }
        let deadlines = |hosted: &Hosted<C>| hosted.deadline().into_iter().chain(hosted.expire_at);
        self.hosted.values().flat_map(deadlines).min()
    }

    #[cfg(test)]
    pub(super) fn hosts(&self, slot: LogSlot) -> bool {
        self.hosted.contains_key(&slot)
    }

    fn get_mut(&mut self, slot: LogSlot) -> &mut Hosted<C> {
        let hosted = self.hosted.get_mut(&slot);
        hosted.expect("only coordinators that are hosted do anything")
    }

    fn slots_where(&self, chosen: impl Fn(&Hosted<C>) -> bool) -> Vec<LogSlot> {
        let found = self.hosted.iter().filter(|(_, hosted)| chosen(hosted));
        found.map(|(slot, _)| *slot).collect()
    }

    fn wait(&mut self, asked: Asked) -> Waiter {
        assert!(
            self.hosted.contains_key(&asked.slot),
            "nobody would answer this request"
        );
        let waiter = Waiter(self.next_waiter);
        self.next_waiter += 1;
        self.waiters.insert(waiter, asked);
        waiter
    }

    /// Answers everybody whom the coordinator of `slot`, or any one, has yet to answer.
    fn refuse_waiting(&mut self, slot: Option<LogSlot>, error: ErrorCode, out: &mut ShardOutputs) {
        let refused = self
            .waiters
            .extract_if(.., |_, asked| slot.is_none_or(|slot| slot == asked.slot));
        for (_, asked) in refused {
            out.answer(asked.asker, PartitionAnswer::Failed(error));
        }
    }
}

impl<C: Coordinator> Hosted<C> {
    fn deadline(&self) -> Option<Mono> {
        match self.state {
            State::Loading { .. } | State::Failed => self.resume_at,
            State::Ready => {
                let due = self.machine.deadline()?;
                Some(self.resume_at.map_or(due, |at| at.max(due)))
            }
        }
    }
}
