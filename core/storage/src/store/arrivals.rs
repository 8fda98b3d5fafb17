//! A batch that has expired when it arrives counts from its arrival. Otherwise retention would take it before anybody reads it.

use chronik_model::{Now, Offset, mutant};

use super::LogStore;
use crate::journal::Operation;
use crate::log::segment::Arrival;
use crate::log::{Doubt, LogSlot};

impl LogStore {
    /// The batches that follow arrive at this time, which is the one that [`LogStore::retain`] would get.
    #[inline]
    pub const fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// The level lets journal and checkpoint have the dates of segments. Until then, a start forgets them.
    pub fn store_arrivals(&mut self) {
        if !std::mem::replace(&mut self.stores_arrivals, true) {
            for slot in Vec::from_iter(self.slots()) {
                self.held_mut(slot).stores_arrivals = true;
            }
        }
    }

    /// If a log has lost its dates with the checkpoints, each segment that begins with an expired batch counts from now.
    /// Call it once, when the log has its settings.
    pub fn guess_lost_arrivals(&mut self, slot: LogSlot) {
        let now = self.now;
        let log = self.held_mut(slot);
        if log.doubt != Some(Doubt::Rebuilt) || log.failed.is_some() {
            return;
        }
        for segment in &mut log.segments {
            let is_late = |first_ms| log.config.is_late(first_ms, now.wall_ms);
            if segment.first_timestamp_ms.is_some_and(is_late) {
                segment.seen_ms = segment.seen_ms.max(Some(now.latest_ms()));
            }
        }
        self.journal_arrivals(slot);
    }

    /// Dates the segment that has just taken the batch at `offset`. The journal gets the date before the batch.
    #[inline(always)]
    pub(super) fn note_arrival(
        &mut self,
        slot: LogSlot,
        (offset, timestamp_ms): (Offset, i64),
        is_of_past: bool,
    ) {
        let now = self.now;
        let arrival = Arrival { now, is_of_past };
        let log = self.held_mut(slot);
        let active = log.segments.back_mut();
        if active.is_some_and(|it| it.note_arrival(timestamp_ms, &log.config, arrival)) {
            self.journal_arrival(slot, offset, now.latest_ms());
        }
    }

    /// Journals the dates of all segments of a log.
    pub(super) fn journal_arrivals(&mut self, slot: LogSlot) {
        for (offsets, seen_ms) in Vec::from_iter(self.held(slot).arrivals()) {
            self.journal_arrival(slot, offsets.start, seen_ms);
        }
    }

    #[cold]
    fn journal_arrival(&mut self, slot: LogSlot, offset: Offset, seen_ms: i64) {
        if self.stores_arrivals && !mutant!(ArrivalNotJournaled) {
            self.held_mut(slot).stores_arrivals = true;
            self.journal_control(slot, &Operation::Arrived { offset, seen_ms }, None);
        }
    }
}
