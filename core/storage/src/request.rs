//! What a running store asks of the disk. The shell carries [`DiskRequest`]s out, each log's in order ([`OpClass`]), and brings
//! back a [`DiskDone`].

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::LogId;

use crate::compaction::Step;
use crate::disk::DiskError;
use crate::log::{FileKey, IndexKind};
use crate::select::{Selected, Selection, TimestampHit, TimestampQuery};

/// Ties a completion to its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DiskToken(pub u64);

/// An operation for the shell, with the token its completion carries.
#[derive(Debug, Clone)]
pub struct DiskRequest {
    /// Echoed in the completion.
    pub token: DiskToken,
    /// What to do.
    pub op: DiskOp,
    /// Who waits for it.
    pub priority: Priority,
}

/// Who waits for an operation. Each priority has its own disk threads, so none waits behind the queue of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// An acknowledgement, a follower, or a coordinator that loads.
    Urgent,
    /// A consumer, or an upload.
    Reader,
    /// Nobody in particular: write-back, trims, compaction and removals.
    Background,
    /// Only the producers of a log that closes small segments.
    SmallSegments,
}

/// What an operation waits for among those of its log that were given before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpClass {
    /// A read of bytes that are written already: only for exclusive ones.
    Reading,
    /// A write of a segment: for writes and exclusive ones.
    Writing,
    /// Something that the disk has to settle, or an index file: for all but reads. Writes that come later may
    /// overtake it, so that the sync of a full segment does not hold up the appends to the next.
    Settling,
    /// A change of what is there: for all, and all that come later wait for it.
    Exclusive,
}

impl OpClass {
    /// Whether an operation may begin only when an `earlier` one of its log is done.
    #[must_use]
    pub const fn waits_for(self, earlier: Self) -> bool {
        match (self, earlier) {
            (Self::Exclusive, _) | (_, Self::Exclusive) => true,
            (Self::Reading, _) | (_, Self::Reading) | (Self::Writing, Self::Settling) => false,
            (Self::Writing | Self::Settling, Self::Writing) | (Self::Settling, Self::Settling) => {
                true
            }
        }
    }
}

/// Operations on segment files. Those of one log are carried out in the order given, as far as their
/// [classes](OpClass) ask for it.
#[derive(Debug, Clone)]
pub enum DiskOp {
    /// Write buffers back to back at `position`, creating directory and file where absent.
    Write {
        /// The segment.
        file: FileKey,
        /// Byte position of the first buffer.
        position: u64,
        /// Whole record batches.
        buffers: Vec<Bytes>,
        /// Who waits for it, or for its bytes.
        way: WriteWay,
    },
    /// Make content and name of the segment durable.
    Sync {
        /// The segment.
        file: FileKey,
    },
    /// Read and check record batches of one segment.
    Read {
        /// The segment.
        file: FileKey,
        /// Which batches.
        selection: Selection,
        /// Instead, bring the file back open if all bytes from the selection's start to its end are
        /// in memory and no disk has to be waited for: they are whole batches, all of them are
        /// wanted, and they were checked since the start. A shell may always read.
        may_pin: bool,
    },
    /// Find the first record at or after a timestamp.
    FindTimestamp {
        /// The segment.
        file: FileKey,
        /// Where to look, and for what.
        query: TimestampQuery,
    },
    /// Take one step of a compaction, which reads a part of one segment.
    Compact {
        /// The segment.
        file: FileKey,
        /// What to do with its batches.
        step: Box<Step>,
    },
    /// Write an index file of a closed segment and make it durable.
    WriteIndex {
        /// The segment.
        file: FileKey,
        /// Which index.
        kind: IndexKind,
        /// Its size, which is final: space that is reserved behind it is free.
        segment_bytes: u64,
        /// Content of the index file.
        bytes: Bytes,
    },
    /// Read an index file of a closed segment.
    ReadIndex {
        /// The segment.
        file: FileKey,
        /// Which index.
        kind: IndexKind,
    },
    /// Cut the segment to `length` bytes, drop its index file, and make that durable. An absent file
    /// is fine.
    Truncate {
        /// The segment.
        file: FileKey,
        /// Bytes that stay.
        length: u64,
    },
    /// Remove a segment and its side files, and make that durable. Absent files are fine.
    RemoveSegment {
        /// The segment.
        file: FileKey,
    },
    /// Write a whole file beside a log's segments under a temporary name, make it durable, and put it
    /// in the place of `path`, as [`replace_file`](crate::disk::replace_file) does.
    ReplaceFile {
        /// The log.
        log_id: LogId,
        /// The file.
        path: Arc<str>,
        /// Its new content.
        bytes: Bytes,
    },
    /// Remove a file beside a log's segments. An absent one is fine.
    RemoveFile {
        /// The log.
        log_id: LogId,
        /// The file.
        path: Arc<str>,
    },
    /// Remove a log's whole directory, and make that durable. An absent one is fine.
    RemoveLog {
        /// The log.
        log_id: LogId,
        /// Its directory.
        directory: Arc<str>,
    },
}

/// Who waits for a [`DiskOp::Write`], or for its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteWay {
    /// An acknowledgement waits for it, so an event loop may carry it out itself (rule J25).
    Urgent,
    /// Somebody may read it, so it stays in the page cache.
    Cached,
    /// Nobody is expected to read it, so it leaves the page cache once the disk has it (rule J34).
    Uncached,
}

impl DiskOp {
    /// The log whose order this operation keeps.
    #[must_use]
    pub const fn log_id(&self) -> LogId {
        match self {
            Self::Write { file, .. }
            | Self::Sync { file }
            | Self::Read { file, .. }
            | Self::FindTimestamp { file, .. }
            | Self::Compact { file, .. }
            | Self::WriteIndex { file, .. }
            | Self::ReadIndex { file, .. }
            | Self::Truncate { file, .. }
            | Self::RemoveSegment { file } => file.log_id,
            Self::ReplaceFile { log_id, .. }
            | Self::RemoveFile { log_id, .. }
            | Self::RemoveLog { log_id, .. } => *log_id,
        }
    }

    /// How this operation keeps the order of its log.
    #[must_use]
    pub const fn class(&self) -> OpClass {
        match self {
            Self::Read { .. } | Self::FindTimestamp { .. } | Self::Compact { .. } => {
                OpClass::Reading
            }
            Self::Write { .. } => OpClass::Writing,
            Self::Sync { .. } | Self::WriteIndex { .. } | Self::ReadIndex { .. } => {
                OpClass::Settling
            }
            Self::Truncate { .. }
            | Self::RemoveSegment { .. }
            | Self::ReplaceFile { .. }
            | Self::RemoveFile { .. }
            | Self::RemoveLog { .. } => OpClass::Exclusive,
        }
    }
}

/// The outcome of a [`DiskRequest`].
#[derive(Debug, Clone)]
pub struct DiskDone {
    /// Token of the request.
    pub token: DiskToken,
    /// What came of it.
    pub result: Result<DiskData, DiskError>,
}

/// A file that the shell keeps open while somebody has this, whatever becomes of its name. What it is
/// only the shell knows.
pub type PinnedFile = Arc<dyn Any + Send + Sync>;

/// Whole batches of a segment that are sent as they lie in its file.
#[derive(Debug, Clone)]
pub struct FileRange {
    /// The file.
    pub file: PinnedFile,
    /// First byte.
    pub position: u64,
    /// Bytes.
    pub length: usize,
}

/// What an operation brings back.
#[derive(Debug, Clone)]
pub enum DiskData {
    /// Nothing but success.
    Done,
    /// Batches of a [`DiskOp::Read`].
    Batches(Selected),
    /// The open file of a [`DiskOp::Read`] of which nothing had to be read.
    Pinned(PinnedFile),
    /// Answer to a [`DiskOp::FindTimestamp`]; `None` when the segment has no such record.
    Timestamp(Option<TimestampHit>),
    /// Content of a [`DiskOp::ReadIndex`].
    File(Bytes),
    /// A [`DiskOp::Compact`] that was carried out.
    Compacted(Box<Step>),
}
