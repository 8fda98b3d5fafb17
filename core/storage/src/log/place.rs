//! Where a log is: its place in a store, and its files in the data directory.

use std::sync::Arc;

use chronik_model::{LogId, Offset};

use super::SegmentId;

/// A log's place in its store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogSlot(pub u32);

impl LogSlot {
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

/// A segment file by identity, so that an operation that is late can not hit its successor.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileKey {
    /// The log.
    pub log_id: LogId,
    /// The log's directory below the data directory.
    pub directory: Arc<str>,
    /// Which segment of the log; names the file.
    pub segment: SegmentId,
}

/// The indexes that a closed segment may have beside it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexKind {
    /// Where its offsets and timestamps lie.
    Offsets,
    /// The aborted transactions that overlap it.
    Aborted,
}

impl FileKey {
    /// Path of the record batches, named as Kafka names them; compaction's have a generation more.
    #[must_use]
    pub fn log_path(&self) -> String {
        self.path("log")
    }

    /// Path of one of our indexes beside it.
    #[must_use]
    pub fn index_path(&self, kind: IndexKind) -> String {
        self.path(match kind {
            IndexKind::Offsets => "cidx",
            IndexKind::Aborted => "ctxn",
        })
    }

    fn path(&self, suffix: &str) -> String {
        let SegmentId {
            base_offset: Offset(base),
            generation,
        } = self.segment;
        match generation {
            0 => format!("{}/{base:020}.{suffix}", self.directory),
            _ => format!("{}/{base:020}.{generation}.{suffix}", self.directory),
        }
    }
}
