//! Log compaction: of all records with one key the newest survives, tombstones for a while longer
//! (KIP-534).
//!
//! ```text
//!  local_start        clean_end                 active segment
//!     |---- compacted ----|------ dirty ------|-- appends --|
//!     |                   1. learn the newest offset of each key, as many as fit the map
//!     |-- 2. copy, in groups of small segments, what is the newest of its key --|
//! ```
//!
//! Offsets never change: a batch keeps its first and last offset when records leave it, and batches
//! without records leave gaps. What a group of segments became is written beside them under a name
//! of its own and synced; SEGMENTS_REPLACED in the journal puts it in their place, and their files
//! go once that is durable. Everything here is decided in steps: each [`Step`] is one operation of
//! the disk pool, which reads a bounded part of one segment.

pub mod filter;
pub mod offset_map;
mod pass;
mod plan;
mod step;
mod transactions;

use std::fmt;

use chronik_model::{Mono, Offset};

pub use offset_map::OffsetMap;
pub use pass::Pass;
pub(crate) use plan::group;
pub use plan::{Dirt, MAX_REPLACED_SEGMENTS, Source};
pub use step::{Kept, Step, Work};
pub use transactions::SeenTransactions;

/// Bounds of the compactions of one store.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionSettings {
    /// Bytes that the map of keys may take. What does not fit is left to the next run.
    pub map_bytes: usize,
    /// Bytes per second that are read and written together, if that is limited.
    pub bytes_per_second: Option<f64>,
    /// Time in ms between two looks at a log that can not be compacted yet.
    pub backoff_ms: i64,
}

impl Default for CompactionSettings {
    fn default() -> Self {
        Self {
            map_bytes: 8 << 20,
            bytes_per_second: None,
            backoff_ms: 15_000,
        }
    }
}

/// What replication has made safe of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    /// The high watermark. Compaction touches nothing behind it.
    pub end: Offset,
    /// Every replica is in sync, so none can miss a tombstone or a marker below `end` (rule J23).
    pub is_on_all_replicas: bool,
    /// The log grows while producers are refused, so it is compacted then too (rule J9).
    pub takes_reserve: bool,
}

impl Committed {
    /// All of a log that has no other replica.
    pub const ALL: Self = Self {
        end: Offset(i64::MAX),
        is_on_all_replicas: true,
        takes_reserve: false,
    };
}

/// What the compactions of a store have done since it was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionStats {
    /// Compactions that reached their end.
    pub runs: u64,
    /// Compactions that were given up, because their log changed or the disk was full.
    pub aborted: u64,
    /// Bytes read, once to learn keys and once to copy.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// Logs that are compacted no more because they are damaged.
    pub uncleanable: u64,
    /// When the last compaction ended.
    pub last_end: Option<Mono>,
    /// Duration of the longest compaction in ms.
    pub longest_ms: u64,
}

impl CompactionStats {
    /// Both stores together.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            runs: self.runs + other.runs,
            aborted: self.aborted + other.aborted,
            bytes_read: self.bytes_read + other.bytes_read,
            bytes_written: self.bytes_written + other.bytes_written,
            uncleanable: self.uncleanable + other.uncleanable,
            last_end: self.last_end.max(other.last_end),
            longest_ms: self.longest_ms.max(other.longest_ms),
        }
    }
}

/// One compaction that reached its end, for one line in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactionReport {
    /// The log's directory.
    pub directory: String,
    /// Keys were learned from here on.
    pub first_dirty: Offset,
    /// What lies below is compacted now.
    pub clean_end: Offset,
    /// Bytes of the segments before.
    pub bytes_before: u64,
    /// Bytes of those in their place.
    pub bytes_after: u64,
    /// Different keys that were learned.
    pub keys: usize,
    /// Time from the start to the end in ms.
    pub duration_ms: u64,
}

impl fmt::Display for CompactionReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: compacted up to offset {} ({} keys from offset {}), {} bytes became {} in {} ms",
            self.directory,
            self.clean_end,
            self.keys,
            self.first_dirty,
            self.bytes_before,
            self.bytes_after,
            self.duration_ms
        )
    }
}
