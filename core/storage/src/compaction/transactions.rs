//! What a compaction knows of transactions (rule X8). It goes no further than the last stable offset, so each transaction
//! that it meets has ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::batch::BatchHeader;
use chronik_model::{ProducerId, mutant};

use crate::log::transactions::AbortedTransaction;

/// See the module.
#[derive(Debug, Clone, Default)]
pub struct SeenTransactions {
    /// Of the segment that is read, by producer and marker.
    aborted: Arc<Vec<AbortedTransaction>>,
    /// Producers with a batch that stays, and whose marker has not come yet. A compaction begins with the first segment, and
    /// keeps this from one group to the next.
    with_batches: BTreeSet<ProducerId>,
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

    /// A batch of data stays, with or without records.
    pub(super) fn keep(&mut self, header: &BatchHeader) {
        if header.is_transactional() && !header.is_control() {
            self.with_batches.insert(header.producer_id());
        }
    }

    /// A marker ends the transaction of its producer. Returns whether a batch of that transaction stays.
    pub(super) fn end(&mut self, marker: &BatchHeader) -> bool {
        self.with_batches.remove(&marker.producer_id()) && !mutant!(MarkerCompactedEarly)
    }
}
