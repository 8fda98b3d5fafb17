//! The sizes by which a store chooses between memory, the journal and the segments.

use crate::journal::format::FRAME_ALIGNMENT;
use crate::journal::frame::CHUNK_BYTES;
use crate::journal::threshold::MAX_BULK_BYTES;

/// Bounds of one store.
#[derive(Debug, Clone, Copy)]
pub struct StoreLimits {
    /// Most bytes of frames kept in memory for reads and write-back, however many the node's budget allows.
    pub tail_bytes: usize,
    /// A partition with this many bytes waiting is written back. Commits wait while the disk takes larger pieces.
    pub write_back_bytes: u64,
    /// A frame of the journal is at most this large, or as a batch in it is: less than a file of its ring.
    pub frame_bytes: usize,
    /// Largest batch that the journal gets: a frame with it, and what else waits, has to fit a file of its ring. A larger
    /// one goes past it.
    pub journaled_batch_bytes: usize,
    /// A log with this many bytes on their way to the journal goes past it. See [`LogStore::set_journal_load`](super::LogStore::set_journal_load).
    pub bulk_bytes: u64,
    /// If its batches are smaller than that, it takes at least this many. They gather whenever commits are late, and a
    /// light producer would then wait behind the syncs of those who make them late.
    pub small_bulk_bytes: u64,
    /// A log with so many closed segments that are not synced goes past it too, so that its producers wait for them.
    pub unsynced_segments: usize,
    /// A closed segment with fewer bytes costs the disk more for its files than for its bytes.
    pub small_segment_bytes: u64,
    /// Batches that are larger leave as they lie in their file, where that can be: in memory they would be held until the
    /// slowest reader has them.
    pub lent_batch_bytes: usize,
    /// Most bytes in memory of the indexes of closed segments. The newest one is always kept.
    pub index_bytes: usize,
}

impl Default for StoreLimits {
    fn default() -> Self {
        Self {
            tail_bytes: usize::MAX,
            write_back_bytes: 256 << 10,
            frame_bytes: CHUNK_BYTES,
            journaled_batch_bytes: 16 << 20,
            bulk_bytes: MAX_BULK_BYTES,
            small_bulk_bytes: 64 << 10,
            unsynced_segments: 4,
            small_segment_bytes: 256 << 10,
            lent_batch_bytes: 4 << 20,
            index_bytes: usize::MAX,
        }
    }
}

impl StoreLimits {
    /// From how many bytes of small batches on a log goes past the journal.
    pub(crate) fn many_small_bytes(&self) -> u64 {
        self.bulk_bytes.max(self.small_bulk_bytes)
    }

    /// A log in bulk with this many bytes waiting writes them during its last commit. Fewer go in one write after it.
    pub(super) fn write_ahead_bytes(&self) -> u64 {
        self.bulk_bytes.max(self.write_back_bytes)
    }

    /// Most bytes of an operation that carries the state of a log.
    pub(super) fn operation_bytes(&self) -> usize {
        let in_frame = self.frame_bytes.saturating_sub(3 * FRAME_ALIGNMENT);
        let most = in_frame.max(self.journaled_batch_bytes);
        most.max(FRAME_ALIGNMENT / 2)
    }
}
