//! What is known of one partition: which record stands at which offset, and what power cuts may have
//! taken.
//!
//! ```text
//!            certain to stay     |  the cut may have taken it
//!   0 ---------------------- firm[cut] --------------------- end
//! ```
//!
//! Only partitions that are flushed now and then have a right-hand side. What a cut takes is a suffix:
//! a record from before it that is read after it shows that all before that record stayed. A record
//! that stands where another stood shows that the other was cut off, with all behind it.

use std::collections::BTreeMap;
use std::ops::{Range, RangeBounds};

use chronik_model::Mono;

use super::excuse::Excuse;
use super::stairs::Stairs;
use crate::history::Value;

/// How many cuts of a partition there were before something.
pub(super) type Era = usize;

/// A record at its offset.
#[derive(Debug, Clone, Copy)]
pub(super) struct Known {
    pub(super) value: Value,
    /// When it was last known to be there.
    pub(super) era: Era,
}

/// What looking at an offset told.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// It was known to stand there.
    Before,
    /// It is new.
    New,
    /// It is new, and shows that a cut has taken these.
    Replaces(Vec<(i64, Value)>, Excuse),
    /// The look is older than what is known: it tells nothing.
    Stale,
    /// Another stands there.
    Other(Value),
}

/// A moment at which a partition may have lost a suffix.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cut {
    pub(super) at: Mono,
    /// The end of what it certainly left.
    pub(super) firm: i64,
    pub(super) excuse: Excuse,
}

/// One partition.
#[derive(Debug)]
pub(super) struct Log {
    known: BTreeMap<i64, Known>,
    /// Whether a power cut may take what was acknowledged.
    pub(super) lazy: bool,
    cuts: Vec<Cut>,
    /// What its end is at least.
    pub(super) ends: Stairs,
    /// What its start is at least.
    pub(super) starts: Stairs,
    /// Up to where somebody asked to delete.
    pub(super) deletable: i64,
    /// Up to where a deletion was acknowledged.
    pub(super) deleted: i64,
    /// When the last one was.
    pub(super) deleted_at: Mono,
    /// Offsets that damage to its only copy may have made unreadable.
    pub(super) damaged: Vec<Range<i64>>,
    /// Whether a start has met that damage, and left the partition offline.
    pub(super) is_offline: bool,
    /// Whether it was read from its start to its end when all was over.
    pub(super) scanned: bool,
}

impl Log {
    /// A partition of which nothing is known.
    pub(super) fn new(lazy: bool) -> Self {
        Self {
            known: BTreeMap::new(),
            lazy,
            cuts: Vec::new(),
            ends: Stairs::default(),
            starts: Stairs::default(),
            deletable: 0,
            deleted: 0,
            deleted_at: Mono(0),
            damaged: Vec::new(),
            is_offline: false,
            scanned: false,
        }
    }

    /// A record was seen, or acknowledged, at an offset by somebody who asked in `era`.
    pub(super) fn see(&mut self, offset: i64, value: Value, era: Era) -> Seen {
        let Some(known) = self.known.get_mut(&offset) else {
            self.known.insert(offset, Known { value, era });
            return Seen::New;
        };
        if known.value == value {
            if known.era < era {
                let before = std::mem::replace(&mut known.era, era);
                self.survived(offset, before, era);
            }
            return Seen::Before;
        }
        if known.era > era {
            return Seen::Stale;
        }
        let old = *known;
        let Some(excuse) = self.risk(offset, old, era) else {
            return Seen::Other(old.value);
        };
        let gone = self.forget(offset, era);
        self.known.insert(offset, Known { value, era });
        Seen::Replaces(gone, excuse)
    }

    /// How many cuts there were before `time`.
    pub(super) fn era(&self, time: Mono) -> Era {
        self.cuts.partition_point(|cut| cut.at < time)
    }

    /// Whether there was no cut since `time`.
    pub(super) fn is_uncut_since(&self, time: Mono) -> bool {
        self.era(time) == self.cuts.len()
    }

    /// Why what was known at an offset may be gone by `era`, if it may.
    pub(super) fn risk(&self, offset: i64, known: Known, era: Era) -> Option<Excuse> {
        let mut cuts = self.cuts.iter().take(era).skip(known.era);
        cuts.find(|cut| offset >= cut.firm).map(|cut| cut.excuse)
    }

    /// Whether any copy of a batch at that offset may be gone by `era`.
    pub(super) fn may_be_gone(&self, offset: i64, era: Era) -> bool {
        let known = self.known.get(&offset);
        known.is_none_or(|known| self.risk(offset, *known, era).is_some())
    }

    /// A record that was there in era `before` is there in `era`: the cuts between left all in front
    /// of it.
    pub(super) fn survived(&mut self, offset: i64, before: Era, era: Era) {
        for cut in self.cuts.iter_mut().take(era).skip(before) {
            cut.firm = offset.saturating_add(1).max(cut.firm);
        }
    }

    /// A partition that is flushed now and then may have lost a suffix. Others never do.
    pub(super) fn cut(&mut self, cut: Cut) {
        if self.lazy {
            self.ends.restart(cut.at, cut.firm);
            self.cuts.push(cut);
        }
    }

    /// The first offset that damage may have cost.
    pub(super) fn first_damaged(&self) -> Option<i64> {
        self.damaged.iter().map(|offsets| offsets.start).min()
    }

    /// Whether damage may have cost this offset.
    pub(super) fn is_damaged(&self, offset: i64) -> bool {
        self.damaged.iter().any(|it| it.contains(&offset))
    }

    /// What is known in a range, by offset.
    pub(super) fn range(
        &self,
        range: impl RangeBounds<i64>,
    ) -> impl Iterator<Item = (i64, Known)> + '_ {
        self.known
            .range(range)
            .map(|(offset, known)| (*offset, *known))
    }

    /// Whether nothing was ever seen here.
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Forgets what stood at `offset` and behind before `era`.
    fn forget(&mut self, offset: i64, era: Era) -> Vec<(i64, Value)> {
        let old = self.known.range(offset..).filter(|(_, it)| it.era < era);
        let gone: Vec<_> = old.map(|(offset, it)| (*offset, it.value)).collect();
        for (offset, _) in &gone {
            self.known.remove(offset);
        }
        gone
    }
}
