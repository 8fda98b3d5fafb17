//! What a transaction coordinator answers, and what it has to tell partitions.

use std::sync::Arc;

use chronik_model::{ErrorCode, ProducerId};

use super::state::{Producer, TxnPartition, TxnState};

/// The answer to one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnResponse {
    /// To InitProducerId and EndTxn: what the producer goes on with.
    Producer(Producer),
    /// A code for each partition, in the order of the request.
    Added(Vec<ErrorCode>),
    /// To DescribeTransactions.
    Described(TxnDescription),
    /// To ListTransactions.
    Listed(Vec<ListedTransaction>),
    /// To a mirror: whether the id was imported, or else left alone.
    Imported(bool),
    /// To a pause.
    Paused,
    /// The whole request is refused, with the code of its newest version.
    Refused(ErrorCode),
}

/// One transactional id in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnDescription {
    /// Of its last transaction.
    pub state: TxnState,
    /// Who has it.
    pub producer: Producer,
    /// How long a transaction may be open.
    pub timeout_ms: i32,
    /// When its last transaction began, in ms since the Unix epoch; -1 without one.
    pub started_ms: i64,
    /// In order. In a Prepare state, those that still lack their marker.
    pub partitions: Vec<TxnPartition>,
}

/// One transactional id in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The id.
    pub transactional_id: Arc<str>,
    /// Who has it.
    pub producer_id: ProducerId,
    /// Of its last transaction.
    pub state: TxnState,
}

/// A decision on its way to the partitions. It may leave once all records of its transactional id are committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Markers {
    /// Whose.
    pub transactional_id: Arc<str>,
    /// As the markers carry it.
    pub producer: Producer,
    /// Commit, or else abort.
    pub commit: bool,
    /// Level of `transaction.version` under which it was decided. With 2 the decision has raised the epoch.
    pub transaction_version: i8,
    /// At least one, each once.
    pub partitions: Vec<TxnPartition>,
}
