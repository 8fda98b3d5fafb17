//! The one place that turns what goes wrong inside into the error codes of Kafka.
//!
//! Refused batches know their own code ([`chronik_model::batch::BatchError::error_code`]), and so
//! do requests that the controller refuses ([`RequestError::code`]).

use chronik_controller::{ControllerReply, RequestError};
use chronik_model::ErrorCode;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::log::producers::{MarkerError, SequenceError};
use chronik_storage::store::StoreError;

use crate::JOINING_VERSION;

/// The store takes no appends. Clients refresh their metadata and try again, which is right in all
/// three cases: space may be freed, and another broker may take over.
pub const fn of_store(error: &StoreError) -> ErrorCode {
    match error {
        StoreError::Offline(_)
        | StoreError::LogFailed(_)
        | StoreError::Full
        | StoreError::Hanging => ErrorCode::KafkaStorageError,
    }
}

/// A batch does not continue what its producer wrote before (KIP-98, KIP-360).
pub const fn of_sequence(error: &SequenceError) -> ErrorCode {
    match error {
        SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
        SequenceError::FencedEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        SequenceError::OpenTransaction => ErrorCode::InvalidTxnState,
        // After this code clients abort and raise their epoch. OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal for librdkafka.
        SequenceError::Reused(_) => ErrorCode::UnknownProducerId,
    }
}

/// A marker comes from a coordinator or a producer that has a successor.
pub const fn of_marker(error: &MarkerError) -> ErrorCode {
    match error {
        MarkerError::FencedCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
        MarkerError::FencedEpoch { .. } => ErrorCode::InvalidProducerEpoch,
    }
}

/// What a write is told of the answer that its partition has from the transaction coordinator. Whatever says nothing about
/// the producer means that the coordinator could not be asked.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "another node may send any code"
)]
pub const fn of_question(answer: ErrorCode) -> ErrorCode {
    match answer {
        ErrorCode::None
        | ErrorCode::ConcurrentTransactions
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::InvalidProducerIdMapping
        | ErrorCode::InvalidRequest
        | ErrorCode::InvalidTxnState
        | ErrorCode::TransactionAbortable => answer,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // It is this node that lacks the right, and not the client.
        ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
        _ => ErrorCode::CoordinatorNotAvailable,
    }
}

/// The code and the words for a refused batch in a version of Produce. Producers do not know the codes of coordinators and
/// quotas. They repeat a batch after NOT_ENOUGH_REPLICAS, without asking for metadata first.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "every version has the other codes"
)]
#[inline]
pub const fn for_producer(error: ErrorCode, version: i16) -> (ErrorCode, Option<&'static str>) {
    const ABORTABLE_VERSION: i16 = 11;
    const NOT_ADDED: &str =
        "the partition is not in a transaction of this producer: abort the transaction";
    match error {
        ErrorCode::CoordinatorNotAvailable => (
            ErrorCode::NotEnoughReplicas,
            Some("the transaction coordinator could not be asked: try again"),
        ),
        ErrorCode::ConcurrentTransactions if version < JOINING_VERSION => (
            ErrorCode::NotEnoughReplicas,
            Some("the producer's last transaction is still ending: try again"),
        ),
        ErrorCode::ThrottlingQuotaExceeded => (
            ErrorCode::NotEnoughReplicas,
            Some("no memory for more producers: raise chronik.memory.state.bytes"),
        ),
        ErrorCode::PolicyViolation => (
            error,
            Some(
                "the topic's team is at its limit of bytes: delete records or topics, or raise the limit",
            ),
        ),
        ErrorCode::TransactionAbortable if version < ABORTABLE_VERSION => {
            (ErrorCode::InvalidTxnState, Some(NOT_ADDED))
        }
        _ => (error, None),
    }
}

/// A read failed.
pub const fn of_disk(error: &DiskError) -> ErrorCode {
    match error.kind {
        DiskErrorKind::Corrupt => ErrorCode::CorruptMessage,
        DiskErrorKind::NotFound | DiskErrorKind::Full | DiskErrorKind::Failed => {
            ErrorCode::KafkaStorageError
        }
    }
}

/// The partition of a group's coordinator refused. Clients of groups know the codes of coordinators
/// only: they look for another one, or ask again.
pub const fn of_coordinator(error: ErrorCode) -> ErrorCode {
    let is_elsewhere = matches!(
        error,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::KafkaStorageError
    );
    let is_unsafe = matches!(
        error,
        ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::RequestTimedOut
    );
    let is_our_fault = matches!(
        error,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize
    );
    if is_elsewhere {
        ErrorCode::NotCoordinator
    } else if is_unsafe {
        ErrorCode::CoordinatorNotAvailable
    } else if is_our_fault {
        ErrorCode::UnknownServerError
    } else {
        error
    }
}

/// The controller did not decide the request at all; `None` when it did. Nothing but a new attempt
/// tells whether a change that was under way has happened.
pub fn of_undecided(reply: &ControllerReply) -> Option<RequestError> {
    match reply {
        ControllerReply::NotController { leader } => {
            let message = leader.map_or_else(
                || "there is no active controller at the moment".to_owned(),
                |leader| format!("the active controller is node {}", leader.0),
            );
            Some(refusal(ErrorCode::NotController, message))
        }
        ControllerReply::Overloaded => {
            let message = "nothing was tried: too many requests wait for the controller";
            Some(refusal(ErrorCode::RequestTimedOut, message))
        }
        ControllerReply::TooLarge => {
            let message = "nothing was tried: the request changes too much at once";
            Some(refusal(ErrorCode::PolicyViolation, message))
        }
        ControllerReply::RegisterBroker(_)
        | ControllerReply::Acls(_)
        | ControllerReply::CreateTopics(_)
        | ControllerReply::DeleteTopics(_)
        | ControllerReply::CreatePartitions(_)
        | ControllerReply::Partitions(_)
        | ControllerReply::AlterConfigs(_)
        | ControllerReply::UnregisterBroker(_)
        | ControllerReply::DescribeQuorum(_)
        | ControllerReply::Rates(_)
        | ControllerReply::AllocateProducerIds(_) => None,
    }
}

/// A refusal by a handler, in the form of those by the controller.
pub fn refusal(code: ErrorCode, message: impl Into<String>) -> RequestError {
    let message = message.into();
    RequestError { code, message }
}
