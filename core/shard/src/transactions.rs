//! A shard's traffic for transactions. Its partitions ask coordinators before a transaction begins (`verify`), and its
//! coordinators have markers written (`delivery`, `marker`).
//!
//! Both are [calls](crate::calls). Calls for the shard itself are run at the end of the step that sends them.

mod delivery;
mod marker;
mod questions;
#[cfg(test)]
mod tests;
mod verify;

use bytes::Bytes;
use chronik_messages::{
    ClusterView, Message, PartitionAnswer, ShardCall, ShardInput, ShardRequest,
};
use chronik_model::{ErrorCode, Mono, Now};

use super::calls::{CallAnswer, Flight};
use super::replicas::Replicas;
use super::shares::append_letters;
use super::{Shard, ShardOutputs, state_calls};
pub(crate) use delivery::{Deliveries, Parcel};
use marker::Replicating;
pub(crate) use verify::Asked;
use verify::Waits;

/// The writes of a shard that wait for a coordinator, and the markers that it sends and appends.
#[derive(Debug, Default)]
pub(super) struct TxnTraffic {
    pub(super) waits: Waits,
    pub(super) deliveries: Deliveries,
    replicating: Replicating,
    /// The topic of transactions is not asked for again before this.
    want_topic_at: Mono,
    /// The node stops. No shard call appends any more: the last checkpoint would lack it.
    is_stopping: bool,
}

impl TxnTraffic {
    /// When a tick is wanted.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let (waits, retries) = (self.waits.expire_at, self.deliveries.tries.deadline());
        let markers = self.replicating.expire_at;
        waits.into_iter().chain(retries).chain(markers).min()
    }

    /// Leaders may have changed: nothing waits for a former one.
    pub(super) fn redirect(&mut self, view: &ClusterView) {
        self.deliveries.redirect(view);
        self.waits.redirect(view);
    }
}

impl Shard {
    /// Whether a call is due or under way. If not, [`Self::run_own_calls`] has nothing to do.
    #[inline]
    pub(super) fn has_calls(&self) -> bool {
        self.txn.waits.tries.are_due()
            || self.txn.deliveries.tries.are_due()
            || self.state_calls.tries.are_due()
            || self.coordinators.wants_ends()
            || self.coordinators.starts().are_due()
            || self.calls.are_under_way()
    }

    /// Sends what this step has gathered, and runs the shard calls for this shard. Returns whether there was anything to do.
    /// If so, logs may have advanced, and more may have gathered.
    #[inline(never)]
    pub(super) fn run_own_calls(&mut self, now: Now, out: &mut ShardOutputs) -> bool {
        let mut has_acted = self.send_questions(now, out);
        has_acted |= self.send_due_markers(now, out);
        if self.coordinators.starts().are_due() {
            let calls = (&mut self.calls, &mut self.state_calls);
            (self.coordinators.starts_mut()).send(now, self.replicas.view(), calls, out);
            has_acted = true;
        }
        if self.state_calls.tries.are_due() {
            let view = self.replicas.view();
            let unsent = self.state_calls.send(now.mono, view, &mut self.calls, out);
            self.end_state_tries(now, unsent, out);
            has_acted = true;
        }
        has_acted |= self
            .coordinators
            .ask_for_ends(now, &self.replicas, &mut self.calls, out);
        let id = self.config.id;
        let is_own =
            |it: &Message| matches!(it, Message::Shard(to, ShardInput::ShardCalls(_)) if *to == id);
        let own = out.messages.iter().position(is_own);
        if let Some(Message::Shard(_, ShardInput::ShardCalls(shard_calls))) =
            own.map(|place| out.messages.remove(place))
        {
            self.run_shard_calls(now, shard_calls, out);
            return true;
        }
        if has_acted {
            self.replicas.end_shard_calls();
        }
        has_acted
    }

    pub(super) fn run_shard_calls(
        &mut self,
        now: Now,
        shard_calls: Vec<ShardCall>,
        out: &mut ShardOutputs,
    ) {
        for shard_call in shard_calls {
            match shard_call {
                ShardCall::Marker(asker, ..)
                | ShardCall::Question(asker, ..)
                | ShardCall::DeadLetters(asker, ..)
                | ShardCall::ShareState(asker, ..)
                    if self.txn.is_stopping =>
                {
                    out.answer(asker, PartitionAnswer::Failed(STOPPING));
                }
                ShardCall::Marker(asker, partition, sent) => {
                    self.write_marker(now, asker, partition, &sent, out);
                }
                ShardCall::Question(asker, partition, request) => {
                    let request = ShardRequest::Transaction {
                        asker,
                        partition,
                        request,
                        permissions: chronik_messages::Permissions::default(),
                    };
                    self.request(now, request, out);
                }
                ShardCall::ShareState(asker, partition, request) => {
                    let request = ShardRequest::ShareState(asker, partition, request);
                    self.request(now, request, out);
                }
                ShardCall::Offset(asker, partition, timestamp) => {
                    let lookup = chronik_messages::PartitionOp::ListOffset {
                        timestamp,
                        is_committed: false,
                        current_leader_epoch: chronik_model::LeaderEpoch::NONE,
                        timeout_ms: 0,
                    };
                    self.operate(now, asker, partition, lookup, out);
                }
                ShardCall::DeadLetters(asker, partition, batch) => {
                    append_letters(now, &mut self.replicas, asker, partition, batch, out);
                }
                ShardCall::Answer(number, answer) => {
                    self.answered(now, number, CallAnswer::ShardCall(answer), out);
                }
            }
        }
        self.replicas.end_shard_calls();
    }

    /// Another node has answered the call with this number, or can not be reached.
    pub(super) fn called(
        &mut self,
        now: Now,
        number: i32,
        frame: Option<&Bytes>,
        out: &mut ShardOutputs,
    ) {
        self.answered(now, number, CallAnswer::Frame(frame), out);
        self.replicas.end_shard_calls();
    }

    /// Ends the waits that have timed out, and repeats the markers that are due.
    pub(super) fn tick_transactions(&mut self, now: Now, out: &mut ShardOutputs) {
        let replicas = &mut self.replicas;
        self.txn.waits.expire(now.mono, replicas, out);
        self.txn.replicating.expire(now.mono, replicas, out);
        self.txn.deliveries.tries.wake(now.mono);
    }

    /// The node stops. Markers that are still to be written are left to the next coordinator.
    pub(super) fn stop_transactions(&mut self, out: &mut ShardOutputs) {
        self.txn.is_stopping = true;
        self.coordinate(out).stop_markers();
        self.txn.waits.refuse_all(&mut self.replicas, STOPPING, out);
    }

    fn answered(&mut self, now: Now, number: i32, answer: CallAnswer<'_>, out: &mut ShardOutputs) {
        match self.calls.land(number) {
            Flight::Markers(parcels) => {
                let results = delivery::results(answer, parcels.len());
                self.markers_answered(now, parcels.into_iter().zip(results), out);
            }
            Flight::ShareState(api, tries) => {
                self.end_state_tries(now, state_calls::results(api, tries, answer), out);
            }
            Flight::Ends(looks) => {
                self.coordinators
                    .ends_answered(now, &self.replicas, &looks, answer);
            }
            Flight::Starts(tries) => {
                let (found, starts) = (answer.ends(tries.len()), self.coordinators.starts_mut());
                for each in tries.into_iter().zip(found) {
                    starts.answered(now.mono, each, &mut self.state_calls, out);
                }
            }
            Flight::SchemasEnd(tokens) => {
                self.with_tiering(now, out, |it, cx| {
                    it.schemas_end_answered(&tokens, answer, cx)
                });
            }
            Flight::DeadLetters(posted) => {
                self.with_shares(now, out, |it, cx| it.letters_answered(&posted, answer, cx));
            }
            Flight::Questions(asked) => {
                let results = questions::results(answer, asked.len());
                self.questions_answered(now, asked.into_iter().zip(results), out);
            }
        }
    }
}

impl Replicas {
    /// No request may follow whose turn could end: records that go past the journal would wait for one.
    fn end_shard_calls(&mut self) {
        self.store.end_run();
        self.store.end_turn();
    }
}

/// What a node that stops says to shard calls and to batches that would wait. Whoever gets it tries again.
const STOPPING: ErrorCode = ErrorCode::CoordinatorNotAvailable;
