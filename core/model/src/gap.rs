//! Offsets that stay unused after a loss, so that the offset of a lost record names no new one.
//!
//! ```text
//!  what was saved --|-- one batch without records --|-- new records
//!                 start                            end
//! ```
//!
//! The leader writes that batch right before the first new record. Until then the log ends where it did, and a consumer
//! within the gap waits.

use crate::batch::{BatchHeader, BatchSpec};
use crate::codec::own;
use crate::{Form, Offset, fields};

/// The default length of a gap. A partition takes a day for so many offsets, at 10,000 records a second.
pub const OFFSET_GAP: i32 = 1_000_000_000;
/// Of a partition in the answer to ListOffsets: its written gaps, if it has any.
pub const GAPS_TAG: i32 = 10_000;

/// Offsets of one partition that no record gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// The first offset.
    pub start: Offset,
    /// The offset behind the last.
    pub end: Offset,
    /// Whether the log has passed it.
    pub is_written: bool,
}

impl Gap {
    /// The metadata has gaps from the level of this form on.
    pub const FORM: Form<'static> = Form::Field("offset gap");

    /// One that the leader has still to write.
    #[must_use]
    pub const fn planned(start: Offset, end: Offset) -> Self {
        Self {
            start,
            end,
            is_written: false,
        }
    }
}

/// That of a gap's batch. Its delete horizon lies in 1970, which tells it from the empty batches that compaction leaves.
#[must_use]
pub fn batch_spec() -> BatchSpec {
    BatchSpec {
        delete_horizon_ms: Some(0),
        ..BatchSpec::default()
    }
}

/// Whether no record has ever had the offsets of this batch.
#[must_use]
pub fn is_gap(header: &BatchHeader) -> bool {
    header.record_count() == 0 && header.delete_horizon_ms() == Some(0)
}

/// What is left of `count` offsets from `from` on without these gaps. A gap that is longer than the rest is not among them.
#[must_use]
pub fn without_gaps(gaps: &[Gap], from: Offset, count: i64) -> i64 {
    gaps.iter().fold(count, |left, gap| {
        let length = gap.end.0.saturating_sub(gap.start.max(from).0).max(0);
        if length <= left { left - length } else { left }
    })
}

fields! { own:
    struct Gap { start, end, is_written }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_gaps_ahead_are_left_out() {
        let gaps = [(3, 103), (110, 210)].map(|it| Gap::planned(Offset(it.0), Offset(it.1)));
        for (from, end, left) in [
            (1, 212, 11),
            (50, 212, 9),
            (105, 212, 7),
            (211, 212, 1),
            (1, 3, 2),
        ] {
            assert_eq!(without_gaps(&gaps, Offset(from), end - from), left);
        }
    }
}
