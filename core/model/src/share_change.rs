//! What an operator does to records of a share group, and what the leader says of them.

use crate::codec::own;
use crate::{Offset, fields};

/// What is done to some offsets of a share-partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordAction {
    /// Nothing.
    Look,
    /// They are finished without a delivery. If a member holds one, none is.
    CancelAll,
    /// The same for those that no member holds.
    CancelFree,
    /// Those that wait for their time, or for the end of a back-off, are due now.
    RunNow,
}

/// How far a share group is with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It waits for its time, or for the end of a back-off.
    Waiting,
    /// It waits for a member, or for another record of its key.
    Due,
    /// A member holds it.
    Held,
    /// It is delivered no more, and has no dead letter so far.
    GivenUp,
    /// It was accepted, rejected or cancelled.
    Finished,
}

/// Neighbouring offsets that are alike. A leader does not keep the timestamps that tell which of them wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StandingSpan {
    /// The first offset.
    pub start: Offset,
    /// The offset behind the last.
    pub end: Offset,
    /// That of the records up to the cursor.
    pub standing: Standing,
    /// Records with a later timestamp are waiting. In ms since 1970.
    pub cursor_ms: Option<i64>,
}

impl StandingSpan {
    /// The standing of a record among its offsets.
    #[must_use]
    pub fn of(&self, timestamp_ms: i64) -> Standing {
        match self.cursor_ms.is_some_and(|it| it < timestamp_ms.max(-1)) {
            true => Standing::Waiting,
            false => self.standing,
        }
    }

    /// Whether all its records are finished.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        (self.standing, self.cursor_ms) == (Standing::Finished, None)
    }
}

fields! { own:
    enum RecordAction { 0 => Look, 1 => CancelAll, 2 => CancelFree, 3 => RunNow }
    enum Standing { 0 => Waiting, 1 => Due, 2 => Held, 3 => GivenUp, 4 => Finished }
    struct StandingSpan { start, end, standing, cursor_ms }
}
