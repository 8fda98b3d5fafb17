//! What is stored of one transactional id.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::{PartitionIndex, ProducerEpoch, ProducerId};

/// One life of a producer id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// The id.
    pub id: ProducerId,
    /// The life.
    pub epoch: ProducerEpoch,
}

/// A partition by the name of its topic, as Kafka's records and requests have it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TxnPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub index: PartitionIndex,
}

/// Where the last transaction of an id stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnState {
    /// The producer has had no transaction since InitProducerId.
    Empty,
    /// Open.
    Ongoing,
    /// Committed; some partitions may lack their marker.
    PrepareCommit,
    /// Aborted; some partitions may lack their marker.
    PrepareAbort,
    /// Committed, and all markers are written.
    CompleteCommit,
    /// Aborted, and all markers are written.
    CompleteAbort,
}

/// The value of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) state: TxnState,
    /// In a Prepare state, what the markers carry.
    pub(super) producer: Producer,
    /// The epoch before, if the producer that had it may still ask for the present one.
    pub(super) last_epoch: Option<ProducerEpoch>,
    /// The id of `last_epoch`, if its epochs were used up.
    pub(super) previous_id: Option<ProducerId>,
    /// In a Prepare state whose markers use up the epochs: the id that follows.
    pub(super) next_id: Option<ProducerId>,
    pub(super) timeout_ms: i32,
    pub(super) partitions: BTreeSet<TxnPartition>,
    /// In ms since the Unix epoch; -1 in state Empty.
    pub(super) started_ms: i64,
    pub(super) updated_ms: i64,
    /// Level of `transaction.version` of the last change.
    pub(super) version: i8,
    /// Whether a mirror has written it, and no producer has changed it since.
    pub(super) is_imported: bool,
}

/// The last epoch that a producer gets. The one behind it is kept for the markers that fence that producer.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
/// The level of `transaction.version` from which each end raises the epoch.
pub(super) const RAISING: i8 = 2;

impl TxnState {
    /// In the order of their numbers in a record.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Decided, with markers on their way.
    pub(super) const fn is_finishing(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Some partition may wait for a marker.
    pub(super) const fn is_open(self) -> bool {
        self.is_finishing() || matches!(self, Self::Ongoing)
    }

    /// Whether the transaction was committed, if it is decided.
    pub(super) const fn decision(self) -> Option<bool> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
        }
    }
}

impl Producer {
    /// The next life. Only a damaged record has an open transaction at the largest epoch, which then stays.
    pub(super) const fn raised(self) -> Self {
        Self {
            id: self.id,
            epoch: ProducerEpoch(self.epoch.0.saturating_add(1)),
        }
    }

    /// The first life of an id.
    pub(super) const fn first(id: ProducerId) -> Self {
        Self {
            id,
            epoch: ProducerEpoch(0),
        }
    }
}

impl Transaction {
    /// Checks what holds for every value, whether it was decided here or read from a record.
    pub(super) fn invariants(&self) {
        assert!(self.producer.epoch.0 >= 0, "an epoch has overflowed");
        let may_rotate = self.state.is_finishing();
        assert!(may_rotate || self.next_id.is_none(), "{self:?}");
    }

    /// Who has the transactional id once the markers are written.
    pub(super) fn owner(&self) -> Producer {
        self.next_id.map_or(self.producer, Producer::first)
    }

    /// Whether `producer` is the owner, and has missed the answer that raised its epoch.
    pub(super) fn is_before(&self, producer: Producer) -> bool {
        self.last_epoch == Some(producer.epoch)
            && self.previous_id.unwrap_or(self.producer.id) == producer.id
    }

    /// What follows a Prepare state.
    pub(super) fn completed(&self, now_ms: i64) -> Self {
        assert!(self.state.is_finishing(), "only a decision is completed");
        let rotated = self.next_id.map(|_| self.producer.id);
        Self {
            state: if self.state == TxnState::PrepareCommit {
                TxnState::CompleteCommit
            } else {
                TxnState::CompleteAbort
            },
            producer: self.owner(),
            previous_id: rotated.or(self.previous_id),
            next_id: None,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            ..*self
        }
    }
}
