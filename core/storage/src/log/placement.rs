//! A batch before and after it has its place in a log.

use bytes::Bytes;
use chronik_model::batch::{BatchHeader, TimestampType};
use chronik_model::{LeaderEpoch, Offset};

use super::segment::{AppendedBatch, TailRun};

/// A batch that is about to stand in the log.
#[derive(Debug, Clone, Copy)]
pub struct NewBatch<'a> {
    /// Its header, as the producer or the leader sent it.
    pub header: &'a BatchHeader,
    /// First offset it gets.
    pub base_offset: Offset,
    /// Epoch of the leader that appends it.
    pub leader_epoch: LeaderEpoch,
    /// Its largest timestamp once stored, in ms.
    pub max_timestamp_ms: i64,
    /// Whose clock that is of, once stored.
    pub timestamp_type: TimestampType,
}

impl<'a> NewBatch<'a> {
    /// A batch that is taken as it is: a leader's, a follower's copy, or replay's.
    #[must_use]
    pub const fn stored(header: &'a BatchHeader) -> Self {
        Self {
            header,
            base_offset: header.base_offset(),
            leader_epoch: header.leader_epoch(),
            max_timestamp_ms: stored_timestamp_ms(header),
            timestamp_type: header.timestamp_type(),
        }
    }

    /// What a segment needs to know of it.
    pub(crate) fn appended(&self) -> AppendedBatch {
        AppendedBatch {
            base_offset: self.base_offset,
            last_offset: self.base_offset + i64::from(self.header.last_offset_delta()),
            bytes: self.header.size_bytes() as u64,
            max_timestamp_ms: self.max_timestamp_ms,
        }
    }
}

/// Where an appended batch stands, or several that follow each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placement {
    /// End of the log before it: its first offset, unless it is a copy behind a gap.
    pub base_offset: Offset,
    /// Its last offset.
    pub last_offset: Offset,
    /// Segment that takes it.
    pub segment: Offset,
    /// Byte in that segment.
    pub position: u64,
    /// Generation of the log that it was appended to.
    pub generation: u32,
}

impl Placement {
    /// Whether `next` stands right behind so many bytes that begin here, in the log and in the segment.
    #[must_use]
    pub fn is_followed_by(&self, bytes: usize, next: &Self) -> bool {
        let end = self.position + bytes as u64;
        (self.generation, self.segment, end) == (next.generation, next.segment, next.position)
            && self.last_offset.next() == next.base_offset
    }

    /// What stands there, in memory.
    #[must_use]
    pub const fn holding(self, bytes: Bytes) -> TailRun {
        let Self {
            base_offset,
            last_offset,
            segment,
            position,
            generation: _,
        } = self;
        TailRun {
            base_offset,
            last_offset,
            segment,
            position,
            bytes,
        }
    }
}

/// Largest timestamp of a stored batch's records; `i64::MIN` where compaction has left none.
pub(crate) const fn stored_timestamp_ms(header: &BatchHeader) -> i64 {
    if header.record_count() == 0 {
        i64::MIN
    } else {
        header.max_timestamp()
    }
}
