//! What a leader checks before it appends a batch or a marker.

use chronik_model::batch::Marker;
use chronik_model::{ProducerEpoch, ProducerId, mutant};

use super::producer::Producer;
use super::{
    BATCHES_REMEMBERED, MAX_DISTANCE, ProducerTable, RememberedBatch, Sequenced, distance,
    following,
};

/// Why a batch of an idempotent producer is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// A gap, or a duplicate older than the window.
    #[error("sequence {found} does not follow {expected}")]
    OutOfOrder {
        /// Sequence expected next.
        expected: i32,
        /// Sequence in the batch.
        found: i32,
    },
    /// A later life of this producer has written already.
    #[error("producer epoch {found} is older than {current}")]
    FencedEpoch {
        /// Newest epoch seen.
        current: i16,
        /// Epoch in the batch.
        found: i16,
    },
    /// The batch is outside of transactions, but its producer has one open.
    #[error("the producer has an open transaction, and the batch is not a part of it")]
    OpenTransaction,
    /// The batch has a sequence of a transaction that has ended, so it repeats nothing that its own transaction could commit.
    #[error("sequence {0} belongs to a transaction that has ended")]
    Reused(i32),
}

/// Why a marker is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MarkerError {
    /// A later coordinator has written a marker for this producer already.
    #[error("coordinator epoch {found} is older than {current}")]
    FencedCoordinator {
        /// Newest epoch seen.
        current: i32,
        /// Epoch in the marker.
        found: i32,
    },
    /// The marker is for an earlier transaction of the producer.
    #[error("producer epoch {found} is fenced by {current}")]
    FencedEpoch {
        /// Newest epoch seen.
        current: i16,
        /// Epoch in the marker.
        found: i16,
    },
}

/// What to do with a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// Append it.
    New,
    /// It is in the log already: answer with these offsets once they are durable.
    Duplicate(RememberedBatch),
}

impl ProducerTable {
    /// Decides about a batch that a leader is about to append.
    ///
    /// # Errors
    /// The sequence does not follow or is reused, the epoch is fenced, or the batch leaves an open transaction.
    pub fn check(&self, batch: &Sequenced) -> Result<SequenceCheck, SequenceError> {
        match self.active.get(&batch.producer_id.0) {
            Some(producer) => producer.check(batch),
            None => self.check_idle(batch),
        }
    }

    #[cold]
    fn check_idle(&self, batch: &Sequenced) -> Result<SequenceCheck, SequenceError> {
        let producer = self.idle.get(batch.producer_id.0);
        producer.map_or(Ok(SequenceCheck::New), |it| it.check(batch))
    }

    /// Whether the producer's newest entry belongs to a transaction of this epoch.
    pub(crate) fn continues_transaction(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<bool, SequenceError> {
        let Some(producer) = self.get(producer_id) else {
            return Ok(false);
        };
        let (current, found) = (producer.epoch().0, epoch.0);
        if found < current && !mutant!(OldProducerEpochAccepted) {
            return Err(SequenceError::FencedEpoch { current, found });
        }
        Ok(found == current && producer.is_in_transaction())
    }

    /// Decides about a marker that a leader is about to append (rule X4).
    pub(crate) fn check_marker(&self, marker: &Marker) -> Result<(), MarkerError> {
        let Some(producer) = self.get(marker.producer_id) else {
            return Ok(());
        };
        let (current, found) = (producer.epoch().0, marker.producer_epoch.0);
        // Under protocol 2 a transaction with the marker's epoch began behind the marker. The last epoch can not be raised.
        let is_late = marker.transaction_version >= 2
            && found == current
            && found != i16::MAX
            && producer.is_in_transaction();
        if found < current || is_late {
            return Err(MarkerError::FencedEpoch { current, found });
        }
        let current = producer.coordinator_epoch(self.foreign_end);
        let found = marker.coordinator_epoch;
        if found < current {
            return Err(MarkerError::FencedCoordinator { current, found });
        }
        Ok(())
    }
}

impl Producer {
    #[inline]
    fn check(&self, batch: &Sequenced) -> Result<SequenceCheck, SequenceError> {
        let current = self.epoch();
        if batch.epoch < current {
            if mutant!(OldProducerEpochAccepted) {
                return Ok(SequenceCheck::New);
            }
            let (current, found) = (current.0, batch.epoch.0);
            return Err(SequenceError::FencedEpoch { current, found });
        }
        if batch.is_transactional && self.is_reused(batch) && !mutant!(AbortedBatchRepeated) {
            return Err(SequenceError::Reused(batch.first_sequence));
        }
        if let Some(known) = self.original_of(batch) {
            return Ok(SequenceCheck::Duplicate(*known));
        }
        let last = self.batches.back().filter(|it| it.epoch == batch.epoch);
        let expected = last.map_or(0, |last| following(last.last_sequence));
        let found = batch.first_sequence;
        if found != expected && !(found > expected && mutant!(SequenceGapAccepted)) {
            return Err(SequenceError::OutOfOrder { expected, found });
        }
        if !batch.is_transactional && self.is_in_transaction() {
            return Err(SequenceError::OpenTransaction);
        }
        Ok(SequenceCheck::New)
    }

    /// Whether the batch begins with a sequence that was written before the last marker (rule X8).
    ///
    /// At an abort, librdkafka takes back the sequences of its unanswered batches, although they may be stored.
    fn is_reused(&self, batch: &Sequenced) -> bool {
        let ended = self.batches.iter().rfind(|it| self.is_before_marker(it));
        ended.is_some_and(|ended| {
            ended.epoch == batch.epoch
                && distance(batch.first_sequence, ended.last_sequence) < MAX_DISTANCE
        })
    }

    /// The batch in the window that `batch` repeats.
    #[inline]
    fn original_of(&self, batch: &Sequenced) -> Option<&RememberedBatch> {
        let window = if mutant!(WindowOfOne) {
            1
        } else {
            BATCHES_REMEMBERED
        };
        self.batches.iter().rev().take(window).find(|known| {
            (known.first_sequence, known.last_sequence)
                == (batch.first_sequence, batch.last_sequence)
                && (known.epoch == batch.epoch || mutant!(OldEpochDeduplicated))
        })
    }
}
