//! What the store has asked of the disk and of the journal, until it is done.

use chronik_model::{LogId, Offset};

use super::ReadRequest;
use super::read::{IndexLookup, WantedRange};
use super::transactions::Job;
use crate::log::{LogSlot, SegmentId};
use crate::select::{TimestampHit, TimestampQuery};

/// A part of a segment that is written or synced.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) segment: Offset,
    /// Bytes from the front of the segment.
    pub(super) bytes: u64,
    /// Offset behind them.
    pub(super) end: Offset,
    /// Generation of the log when it was asked for.
    pub(super) generation: u32,
}

/// What an operation on the disk was for.
#[derive(Debug)]
pub(super) enum Pending {
    Write {
        slot: LogSlot,
        log_id: LogId,
        extent: Extent,
    },
    Sync {
        slot: LogSlot,
        log_id: LogId,
        extent: Extent,
    },
    Read {
        slot: LogSlot,
        log_id: LogId,
        segment: SegmentId,
        request: ReadRequest,
        ticket: u64,
        range: Option<WantedRange>,
    },
    Timestamp {
        slot: LogSlot,
        log_id: LogId,
        segment: SegmentId,
        query: TimestampQuery,
        /// Some of what the query asks for was not written yet.
        rest_in_memory: bool,
        /// The newest record of those, if the newest one is asked for: the file may have one that is as new.
        newest_in_memory: Option<TimestampHit>,
        ticket: u64,
    },
    /// Finds the byte where a segment is cut.
    Locate {
        slot: LogSlot,
        log_id: LogId,
        segment: SegmentId,
        end_position: u64,
    },
    /// Takes back a part of a log's files.
    Cut { slot: LogSlot, log_id: LogId },
    /// Replaces a file beside the segments.
    Replace { ticket: u64 },
    /// Removes a deleted log.
    Removal { log_id: LogId },
    /// Reads a segment's index, for a question that it helps to answer.
    Index {
        slot: LogSlot,
        log_id: LogId,
        segment: SegmentId,
        question: IndexLookup,
        ticket: u64,
    },
    /// A read or lookup whose log was truncated meanwhile. Its result is dropped, and the question is asked again.
    Outdated {
        slot: LogSlot,
        log_id: LogId,
        question: IndexLookup,
        ticket: u64,
    },
    /// Reads or writes for the transactions of a log.
    Transactions(Box<Job>),
    /// A step of a compaction.
    Compact { run: u64 },
    /// A step of the return with this number.
    Return { log_id: LogId, number: u64 },
    /// Removes a segment that compaction has replaced.
    Superseded,
    /// Creates a file without records, whose name tells where its log ends.
    Name { log_id: LogId },
    /// Syncs that file.
    SyncName,
    /// Nobody waits for it.
    Chore,
}

impl Pending {
    /// The log `truncated` ends at `end` now. No read that is under way may return records behind that.
    pub(super) fn truncate(&mut self, truncated: LogId, end: Offset) {
        let (slot, log_id, mut question, ticket) = match *self {
            Self::Read {
                slot,
                log_id,
                request,
                ticket,
                ..
            } => (slot, log_id, IndexLookup::Read(request), ticket),
            Self::Timestamp {
                slot,
                log_id,
                query,
                ticket,
                ..
            } => (
                slot,
                log_id,
                IndexLookup::Timestamp { after: None, query },
                ticket,
            ),
            Self::Index {
                slot,
                log_id,
                question,
                ticket,
                ..
            }
            | Self::Outdated {
                slot,
                log_id,
                question,
                ticket,
            } => (slot, log_id, question, ticket),
            Self::Write { .. }
            | Self::Sync { .. }
            | Self::Locate { .. }
            | Self::Cut { .. }
            | Self::Replace { .. }
            | Self::Removal { .. }
            | Self::Transactions(_)
            | Self::Compact { .. }
            | Self::Return { .. }
            | Self::Superseded
            | Self::Name { .. }
            | Self::SyncName
            | Self::Chore => return,
        };
        if log_id == truncated {
            let bound = match &mut question {
                IndexLookup::Read(request) => &mut request.bound,
                IndexLookup::Timestamp { query, .. } => &mut query.bound,
            };
            *bound = end.min(*bound);
            *self = Self::Outdated {
                slot,
                log_id,
                question,
                ticket,
            };
        }
    }
}

/// What a control operation in the journal is for. The upper bits of a token say so; those of the
/// store's callers have none of them set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token {
    Callers,
    Switch(LogId),
    Delete(LogId),
    Start(LogId),
    Cut(LogId),
    Bulk(LogId),
    Return(LogId),
}

impl Token {
    const SHIFT: u32 = 60;

    pub(super) const fn encode(self) -> u64 {
        let (kind, log_id) = match self {
            Self::Callers => (0, LogId(0)),
            Self::Switch(log_id) => (1, log_id),
            Self::Delete(log_id) => (2, log_id),
            Self::Start(log_id) => (3, log_id),
            Self::Cut(log_id) => (4, log_id),
            Self::Bulk(log_id) => (5, log_id),
            Self::Return(log_id) => (6, log_id),
        };

        kind << Self::SHIFT | log_id.0
    }

    pub(super) const fn decode(token: u64) -> Self {
        let log_id = LogId(token & ((1 << Self::SHIFT) - 1));
        match token >> Self::SHIFT {
            1 => Self::Switch(log_id),
            2 => Self::Delete(log_id),
            3 => Self::Start(log_id),
            4 => Self::Cut(log_id),
            5 => Self::Bulk(log_id),
            6 => Self::Return(log_id),
            _ => Self::Callers,
        }
    }
}
