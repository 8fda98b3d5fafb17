//! The indexes of closed segments that were loaded for reads. They are evicted oldest first.
//!
//! **Invariant:** the newest index stays, however large it is: a read waits for it.

use std::collections::VecDeque;

use chronik_memory::{Cache, ShardMemory};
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
    /// Each with its place in the node's cache.
    loaded: VecDeque<(u64, LoadedIndex)>,
    bytes: usize,
}

impl Indexes {
    pub(super) fn push(&mut self, memory: &ShardMemory, index: LoadedIndex) {
        self.bytes += index.bytes;
        let stamp = memory.enter(Cache::Indexes, index.bytes);
        self.loaded.push_back((stamp, index));
    }

    /// The stamp of the next index that can be evicted.
    #[inline]
    pub(super) fn oldest_stamp(&self) -> Option<u64> {
        let first = self.loaded.front().filter(|_| self.loaded.len() > 1);
        first.map(|it| it.0)
    }

    /// The index to evict, if the node has no room for it, or if all together are larger than `max_bytes`.
    pub(super) fn pop_evicted(
        &mut self,
        memory: &ShardMemory,
        max_bytes: usize,
    ) -> Option<LoadedIndex> {
        let stamp = self.oldest_stamp()?;
        let is_over = self.bytes > max_bytes || memory.is_evicted(Cache::Indexes, stamp);
        let (_, oldest) = self.loaded.pop_front_if(|_| is_over)?;
        self.bytes -= oldest.bytes;
        Some(oldest)
    }
}
