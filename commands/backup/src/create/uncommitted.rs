//! The batches behind the last stable offset that do not count. A Fetch names aborted transactions only below that offset, and
//! says nothing of those that were committed after the cut.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_model::ProducerId;
use chronik_model::batch::{BatchView, ControlKind, EndTxnMarker};

/// The transactional batches that have no commit marker among those that it has seen.
#[derive(Debug, Default)]
pub(super) struct Uncommitted {
    /// The offsets of each batch of a transaction that has no marker yet.
    open: BTreeMap<ProducerId, Vec<Range<i64>>>,
    /// Base offsets.
    aborted: BTreeSet<i64>,
}

impl Uncommitted {
    /// Batches must come in their order.
    pub(super) fn see(&mut self, batch: &BatchView<'_>) {
        let header = batch.header();
        if header.is_control() {
            let ended = self.open.remove(&header.producer_id()).unwrap_or_default();
            if EndTxnMarker::of_batch(batch).is_some_and(|it| it.kind == ControlKind::Abort) {
                self.aborted.extend(ended.iter().map(|it| it.start));
            }
        } else if header.is_transactional() {
            let offsets = header.base_offset().0..header.next_offset().0;
            let open = self.open.entry(header.producer_id()).or_default();
            open.push(offsets);
        }
    }

    /// How many offsets the open transactions have.
    pub(super) fn open_offsets(&self) -> i64 {
        let batches = self.open.values().flatten();
        batches.map(|it| it.end - it.start).sum()
    }

    /// Of the batches of open and of aborted transactions.
    pub(super) fn into_base_offsets(mut self) -> BTreeSet<i64> {
        let open = self.open.values().flatten();
        self.aborted.extend(open.map(|it| it.start));
        self.aborted
    }
}
