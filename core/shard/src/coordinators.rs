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
mod hosted_map;
mod kinds;
mod load;
mod share_state;
#[cfg(test)]
mod tests;
mod transactions;
mod unreadable;
mod written;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use chronik_controller::MetadataDelta;
use chronik_coordinator::{Coordinator, GroupCoordinator, TransactionCoordinator, Waiter};
use chronik_messages::{Asker, ClusterView, PartitionAnswer, Permissions};
use chronik_model::usage::{Full, StateKind};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicId, TopicPartition};
use chronik_share::state::StateCoordinator;
use chronik_storage::LogSlot;

use self::hosted_map::HostedMap;
use super::replicas::Replicas;
use super::state_calls::StateCalls;
use super::transactions::Deliveries;
use super::wall_clock::WallClock;
use super::{Shard, ShardConfig, ShardOutputs};
pub(crate) use groups::Look;
pub use groups::{GroupCursor, ShareCursor, ShareStatus};
use load::Reading;
use unreadable::Unreadable;
use written::Written;

/// The coordinators of one shard, with one host for each kind.
#[derive(Debug, Default)]
pub(crate) struct Coordinators {
    groups: Host<GroupCoordinator>,
    transactions: Host<TransactionCoordinator>,
    share_state: Host<StateCoordinator>,
}

/// The coordinators, with what they borrow from the shard for one call.
pub(crate) struct Coordinating<'a> {
    all: &'a mut Coordinators,
    cx: Context<'a>,
}

/// All that a coordinator may touch beside its host.
struct Context<'a> {
    config: &'a ShardConfig,
    replicas: &'a mut Replicas,
    clock: &'a mut WallClock,
    deliveries: &'a mut Deliveries,
    state_calls: &'a mut StateCalls,
    out: &'a mut ShardOutputs,
}

/// A request on its way to the coordinator of a partition.
#[derive(Debug)]
pub(crate) struct CoordinatorRequest<R> {
    pub(crate) asker: Asker,
    pub(crate) permissions: Permissions,
    pub(crate) partition: TopicPartition,
    pub(crate) request: Box<R>,
}

impl Shard {
    /// Lends the coordinators what they need.
    pub(crate) const fn coordinate<'a>(
        &'a mut self,
        out: &'a mut ShardOutputs,
    ) -> Coordinating<'a> {
        Coordinating {
            all: &mut self.coordinators,
            cx: Context {
                config: &self.config,
                replicas: &mut self.replicas,
                clock: &mut self.maintenance.clock,
                deliveries: &mut self.txn.deliveries,
                state_calls: &mut self.state_calls,
                out,
            },
        }
    }
}

/// What is special about one kind of coordinator.
trait Kind: Coordinator<Response: Into<PartitionAnswer>> + Sized {
    /// Each partition of this topic has one.
    const TOPIC: &'static str;

    /// What the coordinators of this kind on one shard have in common.
    type Shared: Debug + Default;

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

    /// New metadata, on which the partitions have acted. Loads that wait for nothing have to go on.
    fn see_view(host: &mut Host<Self>, now: Now, delta: &MetadataDelta, cx: &mut Context<'_>);

    /// Lets a coordinator decide, with what it borrows of the shared state.
    fn step(&mut self, _shared: &mut Self::Shared, step: impl FnOnce(&mut Self)) {
        step(self);
    }

    /// Whether it has a group of this id.
    fn has_group(&self, _id: &str) -> bool {
        false
    }

    /// The records of a step are appended, and its replies sent or parked.
    fn stepped(_host: &mut Host<Self>, _slot: LogSlot, _cx: &mut Context<'_>) {}

    /// Its timers are put off, because its partition takes no records.
    fn put_off(_host: &mut Host<Self>, _slot: LogSlot, _cx: &mut Context<'_>) {}

    /// The coordinator of `slot` decides nothing any more: it has resigned or failed, or is loaded anew.
    fn dropped(_host: &mut Host<Self>, _slot: LogSlot, _cx: &mut Context<'_>) {}
}

/// The coordinators of one kind on one shard.
#[derive(Debug)]
struct Host<C: Kind> {
    hosted: HostedMap<C>,
    /// Who asked and was not answered yet, by the number that the coordinator knows.
    waiters: BTreeMap<Waiter, Asked>,
    next_waiter: u64,
    /// How many there were so far.
    started: u64,
    /// The kinds of state that are at their limits on this node.
    full: Vec<Full>,
    /// What each [`Full::payer`] has added since, times the shards of the node.
    paid_bytes: BTreeMap<(StateKind, String), usize>,
    shared: C::Shared,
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
    unreadable: Unreadable,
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

impl<C: Kind> Default for Host<C> {
    fn default() -> Self {
        Self {
            hosted: HostedMap::new(),
            waiters: BTreeMap::new(),
            next_waiter: 0,
            started: 0,
            full: Vec::new(),
            paid_bytes: BTreeMap::new(),
            shared: C::Shared::default(),
        }
    }
}

impl<C: Kind> Host<C> {
    const fn topic(&self) -> &'static str {
        C::TOPIC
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
