//! Where the aborted transactions of a segment are: in its list if it has one, else in the ledger. That holds for a compacted
//! segment too: an unclean election may take the marker of its committed records away, and an abort may follow.

use std::ops::Range;

use chronik_model::batch::{BatchView, EndTxnMarker};
use chronik_model::{Offset, mutant};

use super::Transactions;
use super::aborted::{AbortedList, AbortedTransaction, overlapping};
use super::ledger::Event;
use crate::log::{PartitionLog, SegmentId};

/// Finds the list of a segment again, from the batches in it and behind it.
#[derive(Debug)]
pub(crate) struct Repair {
    segment: Range<Offset>,
    found: Transactions,
}

impl PartitionLog {
    /// Adds the aborted transactions that overlap `part` to `found`, segment by segment, and moves the start of `part` along.
    /// One that overlaps several segments comes several times. `part` ends at or below the last stable offset.
    ///
    /// # Errors
    /// The list of this segment has to be loaded first.
    pub(crate) fn find_aborted(
        &self,
        part: &mut Range<Offset>,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<(), SegmentId> {
        let ledger = &self.transactions.ledger;
        // No transaction has ever ended here.
        if ledger.longest == 0 {
            return Ok(());
        }
        while part.start < part.end {
            let segment = self.segment_of(part.start).expect("a log has a segment");
            let end = self.next_base(segment.base_offset).unwrap_or(part.end);
            let end = end.min(part.end);
            if segment.aborted_count > 0 && !mutant!(AbortedOfAnotherView) {
                let list = segment.aborted.as_ref().ok_or_else(|| segment.id())?;
                found.extend(overlapping(
                    list.as_slice(),
                    part.start..end,
                    ledger.longest,
                ));
            } else {
                found.extend(ledger.aborted_in(part.start, end));
            }
            part.start = end;
        }
        Ok(())
    }

    /// The oldest closed segment that is due for a list, with that list. All its transactions have ended for good.
    pub(crate) fn next_list(&mut self) -> Option<(SegmentId, AbortedList)> {
        self.settle_transactions();
        let final_end = self.final_end().min(self.synced_end());
        while self.transactions.ledger.has_aborted() {
            let segment = self.segment_of(self.transactions.filed_end)?;
            let (id, base) = (segment.id(), segment.base_offset);
            let end = self.next_base(base).filter(|end| *end <= final_end)?;
            let ledger = &self.transactions.ledger;
            if segment.synced_bytes < segment.bytes || ledger.open_at(end).next().is_some() {
                return None;
            }
            if segment.aborted_count == 0 {
                let list: AbortedList = ledger.aborted_in(base, end).collect();
                if !list.as_slice().is_empty() {
                    return Some((id, list));
                }
            }
            self.transactions.filed_end = end;
            self.transactions.ledger.forget_before(end);
        }
        None
    }

    /// The list of a segment is durable. The next look for a list lets go of the transactions in memory.
    pub(crate) fn note_list(&mut self, id: SegmentId, count: u32) {
        if let Some(segment) = self.segment_mut(id.base_offset).filter(|it| it.id() == id) {
            segment.aborted_count = count;
        }
    }

    /// The lists of the segments from `base` on do not count any more. Their files are written over, or go with the segments.
    pub(super) fn drop_lists_from(&mut self, base: Offset) {
        let segments = self.segments.iter_mut().rev();
        for segment in segments.take_while(|it| it.base_offset >= base) {
            (segment.aborted_count, segment.aborted) = (0, None);
        }
        self.transactions.filed_end = self.transactions.filed_end.min(base);
    }

    /// Base of the segment behind the one that holds `offset`.
    pub(crate) fn next_base(&self, offset: Offset) -> Option<Offset> {
        let behind = self.segments.partition_point(|it| it.base_offset <= offset);
        self.segments.get(behind).map(|it| it.base_offset)
    }
}

impl Repair {
    /// For a closed segment of `log`. Its batches are wanted from its base on.
    pub(crate) fn new(log: &PartitionLog, base: Offset) -> Self {
        Self {
            segment: base..log.next_base(base).unwrap_or(log.log_end),
            found: Transactions {
                restored_epoch: log.transactions.restored_epoch,
                ..Transactions::default()
            },
        }
    }

    /// Takes in the next batch.
    pub(crate) fn take(&mut self, batch: &BatchView<'_>) {
        let event = Event::of(batch.header(), EndTxnMarker::of_batch(batch));
        let event = event.filter(|_| !self.found.is_restored(batch.header().leader_epoch()));
        let matters = |offset: Offset| offset < self.segment.end;
        if let Some(event) = event.filter(|it| it.marker.is_some() || matters(it.base_offset)) {
            let ledger = &mut self.found.ledger;
            ledger.apply(&event);
            ledger.settle(Offset(i64::MAX), Offset(i64::MAX));
        }
    }

    /// Whether the batches below `at` are enough: each transaction with records in the segment has its marker there.
    pub(crate) fn is_done(&self, at: Offset) -> bool {
        at >= self.segment.end && self.found.ledger.open().next().is_none()
    }

    pub(crate) fn list(&self) -> AbortedList {
        let Range { start, end } = self.segment;
        self.found.ledger.aborted_in(start, end).collect()
    }
}
