//! Transaction coordinators: those of the partitions of `__transaction_state`. Beside what every coordinator has, they need
//! producer ids, and their markers wait for the high watermark as their replies do.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use chronik_controller::{AllocateProducerIds, ControllerRequest};
use chronik_coordinator::{
    Coordinator, Markers, TransactionConfig, TransactionCoordinator, TransactionCounts,
    TxnPartition,
};
use chronik_messages::{Asker, ClusterView, Message, QuorumInput, TRANSACTIONS_TOPIC};
use chronik_model::{ErrorCode, Now, Offset, ProducerEpoch, mutant};
use chronik_storage::LogSlot;

use super::{Coordinators, Kind, State};
use crate::{Shard, ShardOutputs, TransactionGauges};

/// Producer ids that a shard takes at once.
const ID_BLOCK: i32 = 1000;
/// With fewer ids than this it asks for the next block, so that no request has to wait for the controller.
const FEW_IDS: i64 = 100;
/// How long a reply waits for followers. Clients then ask again, well before their own 30 s have passed.
/// Another node that has asked gives up its connection after 10 s, and with it the other questions.
const REPLY_TIMEOUT_MS: i64 = 8_000;

/// The transaction coordinators of one shard, and what they share.
#[derive(Debug, Default)]
pub(crate) struct TxnCoordinators {
    pub(crate) hosted: Coordinators<TransactionCoordinator>,
    /// Producer ids that nobody has had.
    ids: Range<i64>,
    ids_asked: bool,
    first_epoch: i16,
    /// Decisions by their partition, the high watermark that commits them, and their job.
    uncommitted: BTreeMap<(LogSlot, Offset, u64), Markers>,
    /// Decisions whose markers are on their way: of which coordinator, and of which transactional id.
    jobs: BTreeMap<u64, (LogSlot, Arc<str>)>,
    next_job: u64,
    /// Decisions since the start, also of coordinators that have resigned. `open` stays 0.
    decided: TransactionCounts,
    is_stopping: bool,
}

impl Kind for TransactionCoordinator {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    fn start(view: &ClusterView, _seed: u64) -> Self {
        Self::new(config(view))
    }

    fn timeout_ms(_view: &ClusterView) -> i64 {
        REPLY_TIMEOUT_MS
    }

    fn home(shard: &mut Shard) -> &mut Coordinators<Self> {
        &mut shard.txn_coordinators.hosted
    }

    fn step(shard: &mut Shard, slot: LogSlot, step: impl FnOnce(&mut Self)) {
        let shared = &mut shard.txn_coordinators;
        let machine = &mut shared.hosted.get_mut(slot).machine;
        machine.start_epochs_at(ProducerEpoch(shared.first_epoch));
        machine.swap_producer_ids(std::mem::take(&mut shared.ids));
        let before = machine.counts();
        step(machine);
        let after = machine.counts();
        shared.decided.committed += after.committed - before.committed;
        shared.decided.aborted += after.aborted - before.aborted;
        shared.decided.timed_out += after.timed_out - before.timed_out;
        shared.ids = machine.swap_producer_ids(0..0);
    }

    fn stepped(shard: &mut Shard, slot: LogSlot, out: &mut ShardOutputs) {
        shard.hold_markers(slot);
        shard.ask_producer_ids(out);
    }

    fn put_off(shard: &mut Shard, slot: LogSlot, out: &mut ShardOutputs) {
        let home = Self::home(shard);
        home.get_mut(slot).machine.forget_waiting();
        home.refuse_waiting(Some(slot), ErrorCode::CoordinatorNotAvailable, out);
        // A load may just have found decisions.
        shard.hold_markers(slot);
    }

    fn dropped(shard: &mut Shard, slot: LogSlot) {
        let shared = &mut shard.txn_coordinators;
        shared.uncommitted.retain(|(of, ..), _| *of != slot);
        let ended = shared.jobs.extract_if(.., |_, (of, _)| *of == slot);
        for job in ended.map(|(job, _)| job).collect::<Vec<_>>() {
            shard.cancel_markers(job);
        }
    }
}

impl Shard {
    /// Transactional ids that are new begin with this epoch, so that a simulation soon reaches the end of the epochs.
    pub const fn start_epochs_at(&mut self, epoch: i16) {
        self.txn_coordinators.first_epoch = epoch;
    }

    /// Adds what the coordinators have open, and what they have decided.
    pub(crate) fn add_coordinated(&self, gauges: &mut TransactionGauges) {
        let TxnCoordinators {
            hosted, decided, ..
        } = &self.txn_coordinators;
        let ready = hosted.hosted.values().filter(|it| it.state == State::Ready);
        gauges.open += ready.map(|it| it.machine.counts().open).sum::<u64>();
        gauges.committed += decided.committed;
        gauges.aborted += decided.aborted;
        gauges.timed_out += decided.timed_out;
    }

    /// Tells the coordinators of new settings, and of the level of `transaction.version`.
    pub(crate) fn transactions_see(&mut self, view: &ClusterView) {
        for hosted in self.txn_coordinators.hosted.hosted.values_mut() {
            hosted.machine.configure(config(view));
        }
    }

    /// The process stops. A marker that comes behind the last flush of its shard is lost, so from now on none may count as
    /// written. The next coordinator sends them again.
    pub(crate) fn stop_transactions(&mut self) {
        self.txn_coordinators.is_stopping = true;
        for slot in self.txn_coordinators.hosted.slots_where(|_| true) {
            TransactionCoordinator::dropped(self, slot);
        }
    }

    /// The controller's answer. An empty block is a refusal: the next step of a coordinator asks again.
    pub(crate) fn take_producer_ids(&mut self, now: Now, ids: Range<i64>) {
        let shared = &mut self.txn_coordinators;
        assert!(shared.ids_asked, "nobody asked for producer ids");
        shared.ids_asked = false;
        if ids.is_empty() {
            return;
        }
        shared.ids = ids;
        for hosted in shared.hosted.hosted.values_mut() {
            hosted.machine.producer_ids_arrived(now.mono);
        }
    }

    /// The high watermark of a partition has moved: the decisions below it can no longer be lost.
    #[inline]
    pub(crate) fn release_markers(&mut self, slot: LogSlot, high_watermark: Offset) {
        if !self.txn_coordinators.uncommitted.is_empty() {
            self.send_markers(slot, high_watermark);
        }
    }

    /// A partition has the marker of `job`, needs none, or knows a newer coordinator.
    pub(crate) fn marker_done(
        &mut self,
        now: Now,
        job: u64,
        partition: &TxnPartition,
        result: ErrorCode,
        out: &mut ShardOutputs,
    ) {
        let shared = &mut self.txn_coordinators;
        let Some((slot, id)) = shared.jobs.get(&job).cloned() else {
            return;
        };
        if result == ErrorCode::TransactionCoordinatorFenced {
            // This node is about to hear that it does not lead any more.
            shared.jobs.remove(&job);
            let (topic, index) = (&partition.topic, partition.index.0);
            out.notes.push(format!(
                "{topic}-{index} knows a newer coordinator of transactional id {id:?}, which is left to end its transaction"
            ));
            return self.cancel_markers(job);
        }
        let machine = &mut shared.hosted.get_mut(slot).machine;
        if machine.marker_written(now.mono, &id, partition) {
            shared.jobs.remove(&job);
            self.run_timers::<TransactionCoordinator>(now, slot, out);
        }
    }

    /// Takes the new decisions of a coordinator, whose records are appended.
    fn hold_markers(&mut self, slot: LogSlot) {
        let shared = &mut self.txn_coordinators;
        let hosted = shared.hosted.get_mut(slot);
        let decided = hosted.machine.take_markers();
        if shared.is_stopping {
            return;
        }
        for markers in decided {
            let mut until = hosted.written.end_of(&markers.transactional_id);
            if mutant!(MarkersBeforeCommit) {
                until = Offset::ZERO;
            }
            let place = (slot, until, shared.next_job);
            shared.uncommitted.insert(place, markers);
            shared.next_job += 1;
        }
        self.release_markers(slot, self.led(slot).replica.high_watermark());
    }

    fn send_markers(&mut self, slot: LogSlot, high_watermark: Offset) {
        let committed = (slot, Offset::ZERO, 0)..=(slot, high_watermark, u64::MAX);
        let uncommitted = &mut self.txn_coordinators.uncommitted;
        let committed: Vec<_> = uncommitted.extract_if(committed, |_, _| true).collect();
        for ((.., job), markers) in committed {
            let shared = &mut self.txn_coordinators;
            let id = Arc::clone(&markers.transactional_id);
            shared.jobs.insert(job, (slot, id));
            let coordinator_epoch = shared.hosted.get_mut(slot).leader_epoch;
            self.deliver_markers(job, coordinator_epoch, markers);
        }
    }

    fn ask_producer_ids(&mut self, out: &mut ShardOutputs) {
        let shared = &mut self.txn_coordinators;
        if shared.ids_asked || shared.ids.end - shared.ids.start >= FEW_IDS {
            return;
        }
        shared.ids_asked = true;
        let view = self.view.as_ref().expect("coordinators come with a view");
        let block = AllocateProducerIds {
            node_id: view.node_id,
            count: ID_BLOCK,
        };
        out.messages.push(Message::Quorum(QuorumInput::Request {
            asker: Asker::Shard(self.config.id),
            request: ControllerRequest::AllocateProducerIds(block),
        }));
    }
}

fn config(view: &ClusterView) -> TransactionConfig {
    let settings = &view.broker.transactions;
    TransactionConfig {
        id_expiration_ms: settings.id_expiration_ms,
        wait_ms: settings.question_wait_ms,
        transaction_version: view.transaction_version().level().try_into().unwrap_or(0),
        max_batch_bytes: TransactionCoordinator::max_batch_bytes(view),
    }
}

#[cfg(test)]
mod tests;
