//! The gaps among a log's newest offsets, so that a truncation finds the batch before one without reading (rule J18).
//!
//! A mirror or a restore appends gaps that are not committed yet. Each is kept until the high watermark has passed it.

use std::collections::VecDeque;
use std::ops::Range;

use chronik_model::Offset;

/// Bounds the memory of one log to 4 MiB. So many of the smallest batches are 15 MiB that wait to be committed.
const MAX_GAPS: usize = 1 << 18;

/// All gaps that were appended from some offset on.
#[derive(Debug)]
pub(crate) struct Gaps {
    known_from: Offset,
    /// Each gap together with the batch behind it, oldest first.
    ranges: VecDeque<Range<Offset>>,
}

impl Gaps {
    /// Knows nothing about the offsets before `known_from`.
    pub(crate) const fn new(known_from: Offset) -> Self {
        Self {
            known_from,
            ranges: VecDeque::new(),
        }
    }

    /// Whether no gap is kept.
    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Adds the offsets of a gap and of the batch behind it.
    pub(crate) fn push(&mut self, range: Range<Offset>) {
        if self.ranges.len() == MAX_GAPS
            && let Some(oldest) = self.ranges.front()
        {
            self.forget_before(oldest.end);
        }
        self.ranges.push_back(range);
    }

    /// Forgets the gaps that no truncation to `offset` or later can meet.
    #[inline]
    pub(crate) fn forget_before(&mut self, offset: Offset) {
        while let Some(range) = self.ranges.pop_front_if(|it| it.end <= offset) {
            self.known_from = range.end;
            if self.ranges.is_empty() {
                self.ranges.shrink_to_fit();
            }
        }
    }

    /// The log ends at `end` now.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.ranges.retain(|it| it.end <= end);
        self.known_from = self.known_from.min(end);
    }

    /// `end`, or the start of the gap that a log would end with there. `None` if that is forgotten.
    pub(super) fn lower(&self, end: Offset) -> Option<Offset> {
        let found = self.ranges.iter().find(|it| it.contains(&end));
        (end >= self.known_from).then(|| found.map_or(end, |it| it.start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_gap_makes_room_and_is_then_unknown() {
        let mut gaps = Gaps::new(Offset::ZERO);
        for start in (0..).step_by(10).take(MAX_GAPS + 1) {
            gaps.push(Offset(start)..Offset(start + 5));
        }
        let lowered = [4, 5, 14, 15].map(|end| gaps.lower(Offset(end)).map(|it| it.0));
        assert_eq!(lowered, [None, Some(5), Some(10), Some(15)]);
        gaps.forget_before(Offset(i64::MAX));
        assert_eq!(gaps.ranges.capacity(), 0);
    }
}
