//! Transaction coordinators: those of the partitions of `__transaction_state`. Beside what every coordinator has, they need
//! producer ids, and their markers wait for the high watermark as their replies do.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use chronik_controller::{AllocateProducerIds, ControllerRequest, MetadataDelta};
use chronik_coordinator::{
    Coordinator, Markers, TransactionConfig, TransactionCoordinator, TransactionCounts,
    TxnPartition, TxnRequest,
};
use chronik_messages::{Asker, ClusterView, Message, Permissions, QuorumInput, TRANSACTIONS_TOPIC};
use chronik_model::{ErrorCode, Now, Offset, ProducerEpoch, TopicPartition, mutant};
use chronik_storage::LogSlot;

use super::{Context, Coordinating, CoordinatorRequest, Coordinators, Host, Kind, State};
use crate::transactions::Deliveries;
use crate::{Shard, TransactionGauges};

/// Producer ids that a shard takes at once.
const ID_BLOCK: i32 = 1000;
/// With fewer ids than this it asks for the next block, so that no request has to wait for the controller.
const FEW_IDS: i64 = 100;
/// How long a reply waits for followers. Clients then ask again, well before their own 30 s have passed.
/// Another node that has asked gives up its connection after 10 s, and with it the other questions.
const REPLY_TIMEOUT_MS: i64 = 8_000;

/// What the transaction coordinators of one shard have in common.
#[derive(Debug, Default)]
pub(super) struct Shared {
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
}

impl Kind for TransactionCoordinator {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    type Shared = Shared;

    fn start(view: &ClusterView, _seed: u64) -> Self {
        Self::new(config(view))
    }

    fn timeout_ms(_view: &ClusterView) -> i64 {
        REPLY_TIMEOUT_MS
    }

    /// Tells the coordinators of new settings, and of the level of `transaction.version`.
    fn see_view(host: &mut Host<Self>, now: Now, _delta: &MetadataDelta, cx: &mut Context<'_>) {
        for hosted in host.hosted.values_mut() {
            hosted.machine.configure(config(cx.replicas.view()));
        }
        host.load(now, cx);
    }

    fn step(&mut self, shared: &mut Shared, step: impl FnOnce(&mut Self)) {
        self.start_epochs_at(ProducerEpoch(shared.first_epoch));
        self.swap_producer_ids(std::mem::take(&mut shared.ids));
        let before = self.counts();
        step(self);
        let after = self.counts();
        shared.decided.committed += after.committed - before.committed;
        shared.decided.aborted += after.aborted - before.aborted;
        shared.decided.timed_out += after.timed_out - before.timed_out;
        shared.ids = self.swap_producer_ids(0..0);
    }

    fn stepped(host: &mut Host<Self>, slot: LogSlot, cx: &mut Context<'_>) {
        host.hold_markers(slot, cx);
        host.shared.ask_producer_ids(cx);
    }

    fn put_off(host: &mut Host<Self>, slot: LogSlot, cx: &mut Context<'_>) {
        host.get_mut(slot).machine.forget_waiting();
        host.refuse_waiting(Some(slot), ErrorCode::CoordinatorNotAvailable, cx.out);
        // A load may just have found decisions.
        host.hold_markers(slot, cx);
    }

    fn dropped(host: &mut Host<Self>, slot: LogSlot, cx: &mut Context<'_>) {
        host.shared.uncommitted.retain(|(of, ..), _| *of != slot);
        for (job, _) in host.shared.jobs.extract_if(.., |_, (of, _)| *of == slot) {
            cx.deliveries.cancel(job);
        }
    }
}

impl Shard {
    /// Transactional ids that are new begin with this epoch, so that a simulation soon reaches the end of the epochs.
    pub const fn start_epochs_at(&mut self, epoch: i16) {
        self.coordinators.transactions.shared.first_epoch = epoch;
    }
}

impl Coordinators {
    /// Adds what the coordinators have open, and what they have decided.
    pub(crate) fn add_transactions(&self, gauges: &mut TransactionGauges) {
        let Host { hosted, shared, .. } = &self.transactions;
        let ready = hosted.values().filter(|it| it.state == State::Ready);
        gauges.open += ready.map(|it| it.machine.counts().open).sum::<u64>();
        gauges.committed += shared.decided.committed;
        gauges.aborted += shared.decided.aborted;
        gauges.timed_out += shared.decided.timed_out;
    }

    /// The controller's answer. An empty block is a refusal: the next step of a coordinator asks again.
    pub(crate) fn take_producer_ids(&mut self, now: Now, ids: Range<i64>) {
        let Host { hosted, shared, .. } = &mut self.transactions;
        assert!(shared.ids_asked, "nobody asked for producer ids");
        shared.ids_asked = false;
        if ids.is_empty() {
            return;
        }
        shared.ids = ids;
        for hosted in hosted.values_mut() {
            hosted.machine.producer_ids_arrived(now.mono);
        }
    }

    /// The high watermark of a partition has moved to `end`: the decisions below it can no longer be lost.
    #[inline]
    pub(crate) fn release_markers(&mut self, slot: LogSlot, end: Offset, to: &mut Deliveries) {
        if !self.transactions.shared.uncommitted.is_empty() {
            self.transactions.send_markers(slot, end, to);
        }
    }
}

impl Coordinating<'_> {
    /// Takes a request to a transaction coordinator.
    pub(crate) fn ask_transaction(
        mut self,
        now: Now,
        asker: Asker,
        partition: TopicPartition,
        request: Box<TxnRequest>,
        permissions: Permissions,
    ) {
        let request = CoordinatorRequest {
            asker,
            permissions,
            partition,
            request,
        };
        self.all.transactions.ask(now, request, &mut self.cx);
    }

    /// The process stops. A marker that comes behind the last flush of its shard is lost, so from now on none may count as
    /// written. The next coordinator sends them again.
    pub(crate) fn stop_markers(self) {
        let shared = &mut self.all.transactions.shared;
        shared.uncommitted.clear();
        shared.jobs.clear();
        self.cx.deliveries.stop();
    }

    /// A partition has the marker of `job`, needs none, or knows a newer coordinator.
    pub(crate) fn marker_done(
        mut self,
        now: Now,
        job: u64,
        partition: &TxnPartition,
        result: ErrorCode,
    ) {
        let host = &mut self.all.transactions;
        let Some((slot, id)) = host.shared.jobs.get(&job).cloned() else {
            return;
        };
        if result == ErrorCode::TransactionCoordinatorFenced {
            // This node is about to hear that it does not lead any more.
            host.shared.jobs.remove(&job);
            let (topic, index) = (&partition.topic, partition.index.0);
            self.cx.out.notes.push(format!(
                "{topic}-{index} knows a newer coordinator of transactional id {id:?}, which is left to end its transaction"
            ));
            return self.cx.deliveries.cancel(job);
        }
        let machine = &mut host.get_mut(slot).machine;
        if machine.marker_written(now.mono, &id, partition) {
            host.shared.jobs.remove(&job);
            host.run_timers(now, slot, &mut self.cx);
        }
    }
}

impl Host<TransactionCoordinator> {
    /// Takes the new decisions of a coordinator, whose records are appended.
    fn hold_markers(&mut self, slot: LogSlot, cx: &mut Context<'_>) {
        let decided = self.get_mut(slot).machine.take_markers();
        if cx.deliveries.is_stopped() {
            return;
        }
        for markers in decided {
            let mut until = self.get_mut(slot).written.end_of(&markers.transactional_id);
            if mutant!(MarkersBeforeCommit) {
                until = Offset::ZERO;
            }
            let place = (slot, until, self.shared.next_job);
            self.shared.uncommitted.insert(place, markers);
            self.shared.next_job += 1;
        }
        self.send_markers(slot, cx.replicas.committed_end(slot), cx.deliveries);
    }

    fn send_markers(&mut self, slot: LogSlot, high_watermark: Offset, to: &mut Deliveries) {
        let committed = (slot, Offset::ZERO, 0)..=(slot, high_watermark, u64::MAX);
        for ((.., job), markers) in self.shared.uncommitted.extract_if(committed, |_, _| true) {
            let id = Arc::clone(&markers.transactional_id);
            self.shared.jobs.insert(job, (slot, id));
            let hosted = self.hosted.get(&slot).expect("decisions go with it");
            to.deliver(job, hosted.leader_epoch, markers);
        }
    }
}

impl Shared {
    fn ask_producer_ids(&mut self, cx: &mut Context<'_>) {
        if self.ids_asked || self.ids.end - self.ids.start >= FEW_IDS {
            return;
        }
        self.ids_asked = true;
        let block = AllocateProducerIds {
            node_id: cx.replicas.view().node_id,
            count: ID_BLOCK,
        };
        cx.out.messages.push(Message::Quorum(QuorumInput::Request {
            asker: Asker::Shard(cx.config.id),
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
