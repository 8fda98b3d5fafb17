//! Gaps in sequences that this broker has caused itself.
//!
//! A producer has several batches in flight. The broker may refuse one for a reason that passes before the next one arrives,
//! which then has a gap before it. Kafka answers `OUT_OF_ORDER_SEQUENCE_NUMBER`. librdkafka then raises its epoch and sends
//! the unanswered batches of all partitions again under new sequences, which doubles those that were stored. So the later
//! batch gets the error of the earlier one, and the client repeats both as they are.

use std::slice::SliceIndex;

use chronik_model::{ErrorCode, TopicPartition};
use rustc_hash::FxHashMap;

use super::slot::{Part, PartResult};
use crate::frontend::{Connection, Frontend, Slot};
use crate::messages::Ticket;

/// How many requests may have left a client before it has read a refusal: five in flight, and room for those that it has queued.
const REQUESTS_BEHIND: u64 = 10;

/// The latest refusals on one connection that a client repeats.
#[derive(Debug, Default)]
pub(crate) struct Setbacks {
    /// The number of the refused request, and its error.
    latest: FxHashMap<TopicPartition, (u64, ErrorCode)>,
    /// The highest of those numbers.
    newest: u64,
}

impl Frontend {
    /// Takes note of the refusals among these batches of a request, and corrects those that are due to an earlier one.
    #[cold]
    pub(super) fn note_refusals(
        &mut self,
        ticket: Ticket,
        which: impl SliceIndex<[Part], Output = [Part]>,
    ) {
        let connection = Connection::find(&mut self.connections, ticket.connection);
        let connection = connection.expect("a request in flight has a connection");
        let mut setbacks = connection.setbacks.take().unwrap_or_default();
        let Some(Slot::Produce(slot)) = connection.slot(ticket.request) else {
            panic!("{ticket:?} is no Produce request in flight");
        };
        let parts = slot.parts.as_mut_slice().get_mut(which);
        for part in parts.expect("the request has these batches") {
            if let (Some(partition), PartResult::Failed(error)) =
                (part.partition(), &mut part.result)
            {
                *error = setbacks.refused(ticket.request, partition, *error);
            }
        }
        connection.setbacks = Some(setbacks);
    }
}

impl Setbacks {
    /// Takes note that a batch of the request with this number was refused, and returns the error to tell.
    fn refused(&mut self, request: u64, partition: TopicPartition, error: ErrorCode) -> ErrorCode {
        if error == ErrorCode::OutOfOrderSequenceNumber {
            let is_cause = |earlier: u64| earlier < request && request - earlier <= REQUESTS_BEHIND;
            let cause = self.latest.get(&partition).filter(|it| is_cause(it.0));
            return cause.map_or(error, |it| it.1);
        }
        if matches!(
            error,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::KafkaStorageError
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::ConcurrentTransactions
        ) {
            if request > self.newest + REQUESTS_BEHIND {
                self.latest.clear();
            }
            self.newest = self.newest.max(request);
            self.latest.insert(partition, (request, error));
        }
        error
    }
}
