//! How far the records of a log are committed to the journal, written to the segments, and synced there.
//!
//! **Invariants:** only a truncation lowers an end. A frame is listed until its records are synced.
//! [`PartitionLog::invariants`] compares the ends with each other.

use std::collections::VecDeque;

use chronik_model::Offset;

use super::PartitionLog;

/// The offsets up to which one log is journaled, written and synced.
#[derive(Debug)]
pub(crate) struct Progress {
    committed: Offset,
    written: Offset,
    synced: Offset,
    /// Journal frames with records that are not synced in the segments: sequence, and end of those records.
    unsynced: VecDeque<(u64, Offset)>,
}

impl PartitionLog {
    /// End of the records that the journal has made durable.
    #[must_use]
    pub const fn committed_end(&self) -> Offset {
        self.progress.committed
    }

    /// End of the records that are in the segment files.
    #[must_use]
    pub const fn written_end(&self) -> Offset {
        self.progress.written
    }

    /// End of the records that are durable in the segment files.
    #[must_use]
    pub const fn synced_end(&self) -> Offset {
        self.progress.synced
    }
}

impl Progress {
    /// Everything below `end` is durable in the segments.
    pub(crate) const fn at(end: Offset) -> Self {
        Self {
            committed: end,
            written: end,
            synced: end,
            unsynced: VecDeque::new(),
        }
    }

    /// The journal vouches for the records below `end`.
    pub(crate) fn commit(&mut self, end: Offset) {
        self.committed = self.committed.max(end);
    }

    /// The durable frame `sequence` holds the records up to `end`.
    pub(super) fn commit_frame(&mut self, sequence: u64, end: Offset) {
        self.commit(end);
        match self.unsynced.back_mut() {
            Some((last, last_end)) if *last >= sequence => {
                assert_eq!(*last, sequence, "frames are committed in order");
                *last_end = end;
            }
            Some(_) | None => self.unsynced.push_back((sequence, end)),
        }
    }

    /// The segment files have the records below `end`.
    pub(crate) fn write(&mut self, end: Offset) {
        self.written = self.written.max(end);
    }

    /// The records below `end` are durable in the segment files.
    pub(crate) fn sync(&mut self, end: Offset) {
        self.synced = self.synced.max(end);
        let synced = self
            .unsynced
            .partition_point(|(_, end)| *end <= self.synced);
        self.unsynced.drain(..synced);
    }

    /// The log ends at `end` now.
    pub(super) fn truncate(&mut self, end: Offset) {
        let frames = self.unsynced.iter_mut().map(|(_, end)| end);
        for bound in frames.chain([&mut self.committed, &mut self.written, &mut self.synced]) {
            *bound = end.min(*bound);
        }
        self.sync(self.synced);
    }

    /// Sequence of the oldest frame that the journal must keep for this log.
    pub(crate) fn oldest_unsynced(&self) -> Option<u64> {
        self.unsynced.front().map(|(sequence, _)| *sequence)
    }
}
