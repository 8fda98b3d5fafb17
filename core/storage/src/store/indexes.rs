//! The indexes of closed segments that were loaded for reads. They are evicted oldest first.
//!
//! **Invariant:** the newest index stays, however large it is: a read waits for it.

use std::collections::VecDeque;

use chronik_model::LogId;

use crate::log::{IndexKind, LogSlot, SegmentId};

/// The index of a closed segment, in memory.
#[derive(Debug)]
pub(super) struct LoadedIndex {
    pub(super) slot: LogSlot,
    pub(super) log_id: LogId,
    pub(super) segment: SegmentId,
    pub(super) kind: IndexKind,
    pub(super) bytes: usize,
}

/// The cache of the indexes of closed segments.
#[derive(Debug, Default)]
pub(super) struct Indexes {
    loaded: VecDeque<LoadedIndex>,
    bytes: usize,
}

impl Indexes {
    pub(super) fn push(&mut self, index: LoadedIndex) {
        self.bytes += index.bytes;
        self.loaded.push_back(index);
    }

    /// The index to evict, if all together are larger than `max_bytes`.
    pub(super) fn pop_above(&mut self, max_bytes: usize) -> Option<LoadedIndex> {
        let is_over = self.bytes > max_bytes && self.loaded.len() > 1;
        let oldest = self.loaded.pop_front_if(|_| is_over)?;
        self.bytes -= oldest.bytes;
        Some(oldest)
    }
}
