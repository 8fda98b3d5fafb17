//! What a transaction coordinator is asked.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::{Pattern, ProducerId};

use super::import::ImportProducer;
use super::state::{Producer, TxnPartition, TxnState};

/// The timeout of a producer whose transactions another system decides (KIP-939). They never time out.
pub const NO_TIMEOUT: i32 = i32::MAX;

/// One request. Transactional ids are not empty, and at most 32,767 bytes long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnRequest {
    /// InitProducerId.
    Init(InitProducer),
    /// AddPartitionsToTxn, AddOffsetsToTxn, or the question of a partition.
    AddPartitions(AddPartitions),
    /// EndTxn.
    End(EndTxn),
    /// DescribeTransactions, for one transactional id.
    Describe(Arc<str>),
    /// ListTransactions.
    List(Arc<ListTransactions>),
    /// A mirror brings a transactional id.
    Import(ImportProducer),
    /// Producers wait for so many ms from now, while a backup reads the ends of the logs. 0 ends a pause.
    Pause(i32),
}

/// A producer begins, or begins anew.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitProducer {
    /// Whose.
    pub transactional_id: Arc<str>,
    /// How long each of its transactions may be open, or [`NO_TIMEOUT`].
    pub timeout_ms: i32,
    /// What a producer has that goes on after an error (KIP-360).
    pub expected: Option<Producer>,
}

/// Partitions join a transaction, or ask whether they have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddPartitions {
    /// Whose.
    pub transactional_id: Arc<str>,
    /// Who writes.
    pub producer: Producer,
    /// Partitions that exist.
    pub partitions: Vec<TxnPartition>,
    /// Who asks, and for what.
    pub joining: Joining,
}

/// See [`AddPartitions`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Joining {
    /// The producer adds them (protocol 1).
    ByClient,
    /// A partition asks whether the producer has added it (protocol 1). This changes nothing.
    Verify,
    /// A partition adds itself (protocol 2).
    ByPartition,
}

/// A producer ends its transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndTxn {
    /// Whose.
    pub transactional_id: Arc<str>,
    /// Who ends it.
    pub producer: Producer,
    /// Commit, or else abort.
    pub commit: bool,
    /// Protocol 2: the producer gets a new epoch.
    pub raises_epoch: bool,
}

/// Filters of a list. An id is listed if it passes all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListTransactions {
    /// `None` for any state.
    pub states: Option<BTreeSet<TxnState>>,
    /// Empty for any producer.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Only ids whose last transaction began more than this many ms ago (KIP-994).
    pub older_than_ms: Option<i64>,
}

/// A regular expression for whole transactional ids (KIP-1152).
#[derive(Debug)]
pub struct IdPattern(Pattern);

impl TxnRequest {
    /// The transactional id that it is about; `None` for all.
    #[must_use]
    pub const fn transactional_id(&self) -> Option<&Arc<str>> {
        match self {
            Self::Init(InitProducer {
                transactional_id, ..
            })
            | Self::AddPartitions(AddPartitions {
                transactional_id, ..
            })
            | Self::End(EndTxn {
                transactional_id, ..
            })
            | Self::Import(ImportProducer {
                transactional_id, ..
            })
            | Self::Describe(transactional_id) => Some(transactional_id),
            Self::List(_) | Self::Pause(_) => None,
        }
    }
}

impl IdPattern {
    /// `None` if `pattern` is no regular expression, or too large.
    #[must_use]
    pub fn new(pattern: &str) -> Option<Self> {
        Pattern::new(pattern).ok().map(Self)
    }

    /// Whether it matches the whole id.
    #[must_use]
    pub fn matches(&self, transactional_id: &str) -> bool {
        self.0.matches(transactional_id)
    }
}
