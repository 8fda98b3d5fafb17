//! What a compaction knows of transactions (rule J23). It goes no further than the last stable offset, so each transaction
//! that it meets has ended.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::batch::BatchHeader;
use chronik_model::{ProducerId, mutant};

use crate::log::transactions::AbortedTransaction;

/// The transactions that a compaction has met, by producer.
#[derive(Debug, Clone, Default)]
pub struct SeenTransactions {
    /// Of the segment that is read, by producer and marker.
    aborted: Arc<Vec<AbortedTransaction>>,
    /// By producer, of the transactions whose markers have not come yet. A compaction begins with the first segment, and
    /// keeps this from one group to the next.
    batches: BTreeMap<ProducerId, Batches>,
}

/// What a compaction has done with the batches of one transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Batches {
    /// It has met none.
    GoneBefore,
    Dropped,
    /// At least one stays, with or without records.
    Kept,
}

impl SeenTransactions {
    /// The next batches are of a segment that these transactions overlap.
    pub(crate) fn enter_segment(&mut self, mut aborted: Vec<AbortedTransaction>) {
        aborted.sort_unstable_by_key(|it| (it.producer_id, it.marker_offset));
        self.aborted = Arc::new(aborted);
    }

    /// Whether the batch has records of an aborted transaction.
    pub(super) fn is_aborted(&self, header: &BatchHeader) -> bool {
        if !header.is_transactional() || header.is_control() {
            return false;
        }
        let (producer_id, offset) = (header.producer_id(), header.last_offset());
        let is_earlier =
            |it: &AbortedTransaction| (it.producer_id, it.marker_offset) < (producer_id, offset);
        let next = self.aborted.get(self.aborted.partition_point(is_earlier));
        next.is_some_and(|it| it.producer_id == producer_id && it.first_offset <= offset)
    }

    /// Notes what became of a batch.
    pub(super) fn note(&mut self, header: &BatchHeader, is_kept: bool) {
        if header.is_transactional() && !header.is_control() {
            let found = if is_kept {
                Batches::Kept
            } else {
                Batches::Dropped
            };
            let known = self.batches.entry(header.producer_id()).or_insert(found);
            *known = found.max(*known);
        }
    }

    /// A marker ends the transaction of its producer.
    pub(super) fn end(&mut self, marker: &BatchHeader) -> Batches {
        let known = self.batches.remove(&marker.producer_id());
        known
            .filter(|_| !mutant!(MarkerCompactedEarly))
            .unwrap_or(Batches::GoneBefore)
    }
}
