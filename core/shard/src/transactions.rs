//! A shard's traffic for transactions. Its partitions ask coordinators before a transaction begins (`verify`), and its
//! coordinators have markers written (`delivery`, `marker`).
//!
//! Both gather during a step, and leave at its end: as errands for the shards of this node, and as one call for each other
//! node. Errands for the shard itself are run at once. Each errand and each call is answered exactly once, if need be with
//! a failure.

mod delivery;
mod marker;
mod questions;
#[cfg(test)]
mod tests;
mod verify;

use bytes::Bytes;
use chronik_messages::{
    Asker, CallKind, Errand, Message, PartitionAnswer, PeersInput, ShardId, ShardInput,
    ShardRequest,
};
use chronik_model::{ErrorCode, Mono, NodeId, Now, TopicPartition};
use chronik_protocol::calls;
use rustc_hash::FxHashMap;

use super::{Shard, ShardOutputs};
use delivery::{Deliveries, Parcel};
pub(super) use marker::Dispatches;
use marker::Replicating;
use verify::{Asked, Waits};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct TxnTraffic {
    waits: Waits,
    deliveries: Deliveries,
    replicating: Replicating,
    /// Errands and calls without an answer, by their numbers.
    flights: FxHashMap<i32, Flight>,
    /// How many there were so far.
    sent: u64,
    /// The topic of transactions is not asked for again before this.
    want_topic_at: Mono,
    /// Something is to be sent at the end of this step, or is under way.
    is_busy: bool,
    /// The node stops. No errand appends any more: the last checkpoint would lack it.
    is_stopping: bool,
}

/// What an errand or a call is about, in the order of its answer.
#[derive(Debug)]
enum Flight {
    Markers(Vec<Parcel>),
    Questions(Vec<Asked>),
}

impl TxnTraffic {
    /// When a tick is wanted.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let (waits, retries) = (self.waits.expire_at, self.deliveries.retry_at);
        let markers = self.replicating.expire_at;
        waits.into_iter().chain(retries).chain(markers).min()
    }

    /// Whether [`Shard::run_own_errands`] may have anything to do.
    pub(super) const fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// The count and the number of the next flight. A number is a correlation id, too.
    fn next_flight(&mut self) -> (u64, i32) {
        self.sent += 1;
        let number = i32::try_from(self.sent % (1 << 31)).expect("31 bits fit");
        (self.sent, number)
    }
}

impl ShardOutputs {
    /// All errands of a step for one shard leave as one message.
    pub(super) fn send_errand(&mut self, to: ShardId, errand: Errand) {
        for message in self.messages.iter_mut().rev() {
            if let Message::Shard(shard, ShardInput::Errands(errands)) = message
                && *shard == to
            {
                return errands.push(errand);
            }
        }
        let errands = ShardInput::Errands(vec![errand]);
        self.messages.push(Message::Shard(to, errands));
    }
}

impl Shard {
    /// Sends what this step has gathered, and runs the errands for this shard. Returns whether there was anything to do.
    /// If so, logs may have advanced, and more may have gathered.
    #[inline(never)]
    pub(super) fn run_own_errands(&mut self, now: Now, out: &mut ShardOutputs) -> bool {
        let mut has_acted = self.send_questions(now, out);
        has_acted |= self.send_due_markers(now, out);
        let id = self.config.id;
        let is_own =
            |it: &Message| matches!(it, Message::Shard(to, ShardInput::Errands(_)) if *to == id);
        let own = out.messages.iter().position(is_own);
        if let Some(Message::Shard(_, ShardInput::Errands(errands))) =
            own.map(|place| out.messages.remove(place))
        {
            self.run_errands(now, errands, out);
            return true;
        }
        if has_acted {
            self.end_errands();
        } else {
            self.txn.is_busy = !self.txn.flights.is_empty();
        }
        has_acted
    }

    pub(super) fn run_errands(&mut self, now: Now, errands: Vec<Errand>, out: &mut ShardOutputs) {
        for errand in errands {
            match errand {
                Errand::Marker(asker, ..) | Errand::Question(asker, ..) if self.txn.is_stopping => {
                    out.answer(asker, PartitionAnswer::Failed(STOPPING));
                }
                Errand::Marker(asker, partition, sent) => {
                    self.write_marker(now, (asker, partition), &sent, out);
                }
                Errand::Question(asker, partition, request) => {
                    let request = ShardRequest::Transaction {
                        asker,
                        partition,
                        request,
                    };
                    self.request(now, request, out);
                }
                Errand::Answer(number, answer) => self.errand_answered(now, number, answer, out),
            }
        }
        self.end_errands();
    }

    /// Another node has answered the call with this number, or can not be reached.
    pub(super) fn called(
        &mut self,
        now: Now,
        number: i32,
        frame: Option<&Bytes>,
        out: &mut ShardOutputs,
    ) {
        match self.land(number) {
            Flight::Markers(parcels) => {
                let results = calls::marker_results(frame, parcels.len());
                self.markers_answered(now, number, parcels.into_iter().zip(results), out);
            }
            Flight::Questions(asked) => {
                let results = calls::question_results(frame, asked.len());
                self.questions_answered(now, asked.into_iter().zip(results), out);
            }
        }
        self.end_errands();
    }

    /// Ends the waits that have timed out, and repeats the markers that are due.
    pub(super) fn tick_transactions(&mut self, now: Now, out: &mut ShardOutputs) {
        self.expire_waits(now.mono, out);
        self.expire_markers(now.mono, out);
        self.txn.is_busy |= self.txn.deliveries.wake(now.mono);
    }

    /// Leaders may have changed: nothing waits for a former one.
    pub(super) fn redirect_transactions(&mut self) {
        let view = self.view.as_ref().expect("a view was just applied");
        self.txn.is_busy |= self.txn.deliveries.redirect(view) | self.txn.waits.redirect(view);
    }

    /// The node stops. Markers that are still to be written are left to the next coordinator.
    pub(super) fn stop_errands(&mut self, out: &mut ShardOutputs) {
        self.txn.is_stopping = true;
        self.txn.deliveries = Deliveries::default();
        self.refuse_all_waits(STOPPING, out);
    }

    fn errand_answered(
        &mut self,
        now: Now,
        number: i32,
        answer: PartitionAnswer,
        out: &mut ShardOutputs,
    ) {
        match self.land(number) {
            Flight::Markers(parcels) => {
                let result = answer.marker_result();
                let results = parcels.into_iter().map(|parcel| (parcel, result));
                self.markers_answered(now, number, results, out);
            }
            Flight::Questions(asked) => {
                let results = questions::results(answer, asked.len());
                self.questions_answered(now, asked.into_iter().zip(results), out);
            }
        }
    }

    fn land(&mut self, number: i32) -> Flight {
        let flight = self.txn.flights.remove(&number);
        flight.expect("each errand and each call is answered once")
    }

    /// Sends an errand to the shard of a partition that this node leads.
    fn send_errand(
        &mut self,
        (number, flight): (i32, Flight),
        partition: TopicPartition,
        errand: impl FnOnce(Asker) -> Errand,
        out: &mut ShardOutputs,
    ) {
        self.txn.flights.insert(number, flight);
        let errand = errand(Asker::Errand(self.config.id, number));
        out.send_errand(ShardId::of(partition, self.config.count), errand);
    }

    fn call(
        &mut self,
        (number, flight): (i32, Flight),
        to: NodeId,
        frame: Bytes,
        out: &mut ShardOutputs,
    ) {
        let kind = match flight {
            Flight::Markers(_) => CallKind::Markers,
            Flight::Questions(_) => CallKind::Questions,
        };
        self.txn.flights.insert(number, flight);
        out.messages.push(Message::Peers(PeersInput::Call {
            to,
            shard: self.config.id,
            kind,
            number,
            frame,
        }));
    }

    /// No request may follow whose turn could end: records that go past the journal would wait for one.
    fn end_errands(&mut self) {
        self.store.end_run();
        self.store.end_turn();
    }
}

/// Most markers or questions of one call. So it is seldom one of the large requests, which wait for memory behind batches
/// that may be waiting for it.
const MAX_PER_CALL: usize = 64;
/// What a node that stops says to errands and to batches that would wait. Whoever gets it tries again.
const STOPPING: ErrorCode = ErrorCode::CoordinatorNotAvailable;
