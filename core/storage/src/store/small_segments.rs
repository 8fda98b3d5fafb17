//! Logs that close small segments wait for those themselves (rule J29).
//!
//! A segment costs the disk two files and their syncs, however few bytes it has. `segment.bytes`, `segment.ms` or the
//! timestamps of a producer can make one of each batch, in any number of partitions. So that work stays out of the two
//! places where other logs would wait for it: the journal, whose trim has to make those segments, and the disk's queues
//! for acknowledgements and trims.

use chronik_model::{LogId, mutant};

use super::{LogStore, Pending};
use crate::log::bulk::Bulk;
use crate::log::placement::Placement;
use crate::log::{LogSlot, PartitionLog};
use crate::request::{DiskOp, Priority};

/// So many small segments may be closed by batches in the journal from one trim to the next, in all logs of a store.
const JOURNALED_ROLLS: usize = 32;

impl LogStore {
    /// Whether a batch that was placed for the journal goes past it after all, because it has closed one small segment too many.
    #[inline]
    pub(super) fn rolls_past_journal(&mut self, slot: LogSlot, placement: Placement) -> bool {
        if placement.position > 0 {
            return false;
        }
        let log = self.held(slot);
        if !self.begins_after_small(log) || !log.is_steady() || mutant!(SegmentsPileUp) {
            return false;
        }
        if self.journaled_rolls < JOURNALED_ROLLS {
            self.journaled_rolls += 1;
            return false;
        }
        self.held_mut(slot).bulk = Some(Bulk::default());
        true
    }

    /// Whether the log has closed a small segment, and has acknowledged nothing in the next one yet.
    pub(super) fn begins_after_small(&self, log: &PartitionLog) -> bool {
        let mut newest = log.segments.iter().rev();
        let (Some(active), Some(closed)) = (newest.next(), newest.next()) else {
            return false;
        };
        closed.bytes < self.limits.small_segment_bytes
            && log.stable_end() <= active.base_offset
            && log.log_id != LogId::METADATA
    }

    /// The priority of an operation that syncs a small segment, or the one after it. `None` for any other.
    pub(super) fn small_segment_priority(
        &self,
        op: &DiskOp,
        pending: &Pending,
    ) -> Option<Priority> {
        let is_small = |bytes| bytes < self.limits.small_segment_bytes;
        if let (DiskOp::WriteIndex { segment_bytes, .. }, Pending::Chore) = (op, pending) {
            return is_small(*segment_bytes).then_some(Priority::SmallSegments);
        }
        let Pending::Sync { slot, extent, .. } = pending else {
            return None;
        };
        let log = self.log(*slot).filter(|log| log.is_steady())?;
        let is_of_small = match log.segments.back()?.base_offset == extent.segment {
            true => self.begins_after_small(log),
            false => is_small(extent.bytes),
        };
        // A trim needs the batches that are in the journal.
        is_of_small.then(|| match log.progress.oldest_unsynced() {
            Some(_) => Priority::Background,
            None => Priority::SmallSegments,
        })
    }
}
