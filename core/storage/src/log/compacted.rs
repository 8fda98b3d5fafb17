//! What a log knows of its own compaction; [`crate::compaction`] does it.

use std::ops::Range;

use chronik_model::{Mono, Offset};

use super::SegmentId;

/// The settings of a compacted topic that compaction obeys.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms` (KIP-354); `i64::MAX` for none.
    pub max_lag_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
}

/// How far one log is compacted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactionState {
    /// What lies below was compacted.
    pub clean_end: Offset,
    /// The clean end before it was last set back, to learn a large batch.
    pub relearned_end: Offset,
    /// Why the log is compacted no more, if so.
    pub uncleanable: Option<String>,
    /// Largest generation of a segment file.
    pub newest_generation: u32,
    /// Base of the segment that took appends when there was nothing to do.
    pub idle_at: Option<Offset>,
    /// Compactions in a row that were given up for want of space.
    pub starved: u32,
    /// When the wait after the last of them began.
    pub starved_since: Option<Mono>,
}

impl Default for CompactionState {
    fn default() -> Self {
        Self {
            clean_end: Offset(i64::MIN),
            relearned_end: Offset(i64::MIN),
            uncleanable: None,
            newest_generation: 0,
            idle_at: None,
            starved: 0,
            starved_since: None,
        }
    }
}

impl CompactionState {
    /// The log ends at `end` now.
    pub(crate) fn taken_back(&mut self, end: Offset) {
        self.clean_end = self.clean_end.min(end);
        self.idle_at = None;
    }

    /// A compaction has learned the keys of `dirty`. If it has passed a batch as `unlearned`, the next one learns from there
    /// on, unless this one was still doing so.
    pub(crate) fn cleaned(&mut self, dirty: Range<Offset>, unlearned: Option<Offset>) {
        self.clean_end = self.clean_end.max(dirty.end);
        if let Some(offset) = unlearned.filter(|_| dirty.start >= self.relearned_end) {
            self.relearned_end = self.clean_end;
            self.taken_back(offset);
        }
    }

    /// The file of this segment exists.
    pub(crate) fn note_generation(&mut self, id: SegmentId) {
        self.newest_generation = self.newest_generation.max(id.compaction());
    }

    /// A generation that no file of the log ever had.
    pub(crate) const fn next_generation(&mut self) -> u32 {
        self.newest_generation += 1;
        self.newest_generation
    }

    /// There is nothing to do as long as `active` takes the appends.
    pub(crate) const fn rest_at(&mut self, active: Offset) {
        self.idle_at = Some(active);
    }

    /// Look again: something has changed that may call for a compaction.
    pub(crate) const fn reconsider(&mut self) {
        self.idle_at = None;
    }

    /// The disk was full: the next attempt may fill it again, so it comes later each time.
    pub(crate) const fn starve(&mut self) {
        self.starved = self.starved.saturating_add(1);
        self.starved_since = None;
    }

    /// How long the log still has to wait for another attempt, in ms.
    pub(crate) fn starves_for_ms(&mut self, now: Mono, backoff_ms: i64) -> Option<i64> {
        const MOST_DOUBLINGS: u32 = 7;
        let doublings = self.starved.checked_sub(1)?.min(MOST_DOUBLINGS);
        let since = *self.starved_since.get_or_insert(now);
        let waited = i64::try_from(now.since(since).as_millis()).unwrap_or(i64::MAX);
        Some((backoff_ms << doublings) - waited).filter(|left| *left > 0)
    }

    pub(crate) fn rests_at(&self, active: Offset) -> bool {
        self.idle_at == Some(active)
    }
}
