//! What brokers answer when they refuse, and what that means for another attempt.

use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicName};

/// What an error code says about sending the same request again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// The request was not carried out, and time or new metadata may help.
    Transient,
    /// The request may have been carried out. Repeat it only if twice does no harm.
    OutcomeUnknown,
    /// A repetition would end in the same way. Success is final too.
    Final,
}

/// Every code that is not [`ErrorClass::Final`].
const CLASSES: [(ErrorCode, ErrorClass); 19] = [
    (ErrorCode::UnknownTopicOrPartition, ErrorClass::Transient),
    (ErrorCode::UnknownTopicId, ErrorClass::Transient),
    (ErrorCode::LeaderNotAvailable, ErrorClass::Transient),
    (ErrorCode::NotLeaderOrFollower, ErrorClass::Transient),
    (ErrorCode::ReplicaNotAvailable, ErrorClass::Transient),
    (ErrorCode::BrokerNotAvailable, ErrorClass::Transient),
    (ErrorCode::NotEnoughReplicas, ErrorClass::Transient),
    (ErrorCode::NotController, ErrorClass::Transient),
    (ErrorCode::KafkaStorageError, ErrorClass::Transient),
    (ErrorCode::FencedLeaderEpoch, ErrorClass::Transient),
    (ErrorCode::UnknownLeaderEpoch, ErrorClass::Transient),
    (ErrorCode::OffsetNotAvailable, ErrorClass::Transient),
    (ErrorCode::ThrottlingQuotaExceeded, ErrorClass::Transient),
    (ErrorCode::CoordinatorLoadInProgress, ErrorClass::Transient),
    (ErrorCode::CoordinatorNotAvailable, ErrorClass::Transient),
    (ErrorCode::NotCoordinator, ErrorClass::Transient),
    (ErrorCode::RequestTimedOut, ErrorClass::OutcomeUnknown),
    (ErrorCode::NetworkException, ErrorClass::OutcomeUnknown),
    (
        ErrorCode::NotEnoughReplicasAfterAppend,
        ErrorClass::OutcomeUnknown,
    ),
];

/// What a broker has told, or why it has not.
pub type Answer<T = ()> = Result<T, BrokerError>;

/// An error in a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerError {
    /// Kafka's number, which may be newer than [`ErrorCode`].
    pub code: i16,
    /// The broker's own words.
    pub message: Option<String>,
}

/// Why no broker can take a request. Nothing was sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteError {
    /// The local metadata names no controller.
    NoController,
    /// The partition is between two leaders, or does not exist.
    NoLeader(TopicName, PartitionIndex),
    /// The cluster names no coordinator for this group or transactional id.
    NoCoordinator(String, BrokerError),
    /// This broker is not among those live ones.
    UnknownBroker(NodeId, Vec<NodeId>),
}

impl ErrorClass {
    /// The class of Kafka's number.
    #[must_use]
    pub fn of(code: i16) -> Self {
        let row = CLASSES.iter().find(|(known, _)| known.code() == code);
        row.map_or(Self::Final, |(_, class)| *class)
    }
}

impl BrokerError {
    /// Stands for a part of a request that the response says nothing of.
    pub const LEFT_OUT: Self = Self {
        code: ErrorCode::UnknownServerError.code(),
        message: None,
    };

    /// Whether it has this code.
    #[must_use]
    pub const fn is(&self, code: ErrorCode) -> bool {
        self.code == code.code()
    }
}

/// Whether a code is [`ErrorClass::Transient`].
#[must_use]
pub fn is_transient(code: i16) -> bool {
    ErrorClass::of(code) == ErrorClass::Transient
}

/// Whether `code` says that the topic or partition is not there (yet).
#[must_use]
pub const fn is_unknown_topic(code: i16) -> bool {
    code == ErrorCode::UnknownTopicOrPartition.code() || code == ErrorCode::UnknownTopicId.code()
}

/// An error for any code but 0.
pub fn check(code: i16, message: Option<&str>) -> Answer {
    if code == ErrorCode::None.code() {
        return Ok(());
    }
    let message = message.map(str::to_owned);
    Err(BrokerError { code, message })
}
