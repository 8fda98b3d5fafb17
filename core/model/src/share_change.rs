//! What an operator does to records of a share group, and what the leader says of them.

use std::num::NonZeroU64;

use twox_hash::XxHash3_64;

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
    /// It is due if a [`ParkedSpan`] has it, and else finished. A leader does not keep the keys that tell.
    Parked,
}

/// Records of one key that wait in the log for earlier ones, unless they wait for their time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParkedSpan {
    /// The [hash](key_hash) of the key.
    pub hash: u64,
    /// The first offset.
    pub start: Offset,
    /// The offset behind the last.
    pub end: Offset,
    /// Only records with a later timestamp are meant. In ms since 1970.
    pub after_ms: i64,
}

/// How some offsets stood, and which records among them were parked.
pub type Stood = (Vec<StandingSpan>, Vec<ParkedSpan>);

/// By which a share group knows a key. It is stored, so it must never change.
#[must_use]
pub fn key_hash(key: &[u8]) -> NonZeroU64 {
    NonZeroU64::new(XxHash3_64::oneshot(key)).unwrap_or(NonZeroU64::MIN)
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
    /// The standing of a record among its offsets. `parked` is sorted by hash.
    #[must_use]
    pub fn of(
        &self,
        (offset, timestamp_ms): (Offset, i64),
        key: Option<&[u8]>,
        parked: &[ParkedSpan],
    ) -> Standing {
        let timestamp_ms = timestamp_ms.max(-1);
        if self.cursor_ms.is_some_and(|it| it < timestamp_ms) {
            return Standing::Waiting;
        }
        if self.standing != Standing::Parked {
            return self.standing;
        }
        let hash = key.map_or(0, |it| key_hash(it).get());
        let rest = (parked.iter()).skip(parked.partition_point(|it| it.hash < hash));
        let mut own = rest.take_while(|it| it.hash == hash);
        match own.any(|it| (it.start..it.end).contains(&offset) && it.after_ms < timestamp_ms) {
            true => Standing::Due,
            false => Standing::Finished,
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
    enum Standing { 0 => Waiting, 1 => Due, 2 => Held, 3 => GivenUp, 4 => Finished, 5 => Parked }
    struct ParkedSpan { hash, start, end, after_ms }
    struct StandingSpan { start, end, standing, cursor_ms }
}
