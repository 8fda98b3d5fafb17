//! What a checkpoint, and the journal when segments are replaced, say of one segment.

use bytes::BufMut;
use chronik_model::Offset;

use super::{Segment, SegmentId};
use crate::codec::{Reader, Truncated};

/// A segment that is durable, at least in part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentCheckpoint {
    /// Which segment.
    pub id: SegmentId,
    /// Bytes that are durable.
    pub bytes: u64,
    /// Largest timestamp, in ms.
    pub max_timestamp_ms: i64,
    /// First offset of the batch that has it.
    pub max_timestamp_offset: Offset,
    /// Timestamp of the first batch, in ms.
    pub first_timestamp_ms: Option<i64>,
    /// See [`Segment::dense_from`].
    pub dense_from: Offset,
    /// See [`Segment::aborted_count`].
    pub aborted_count: u32,
}

impl SegmentCheckpoint {
    /// Its bytes in a checkpoint.
    pub(crate) const BYTES: usize = 56;

    /// The durable part of a segment.
    #[must_use]
    pub const fn of(segment: &Segment) -> Self {
        Self {
            id: segment.id(),
            bytes: segment.synced_bytes,
            max_timestamp_ms: segment.max_timestamp_ms,
            max_timestamp_offset: segment.max_timestamp_offset,
            first_timestamp_ms: segment.first_timestamp_ms,
            dense_from: segment.dense_from,
            aborted_count: segment.aborted_count,
        }
    }

    pub(crate) fn encode(&self, out: &mut impl BufMut, version: u16) {
        out.put_i64_le(self.id.base_offset.0);
        out.put_u32_le(self.id.generation);
        out.put_u64_le(self.bytes);
        out.put_i64_le(self.max_timestamp_ms);
        out.put_i64_le(self.max_timestamp_offset.0);
        out.put_i64_le(self.first_timestamp_ms.unwrap_or(i64::MIN));
        if version >= 3 {
            out.put_i64_le(self.dense_from.0);
            out.put_u32_le(self.aborted_count);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>, version: u16) -> Result<Self, Truncated> {
        let base_offset = Offset(reader.i64()?);
        let mut segment = Self {
            dense_from: base_offset,
            aborted_count: 0,
            id: SegmentId {
                base_offset,
                generation: if version < 2 { 0 } else { reader.u32()? },
            },
            bytes: reader.u64()?,
            max_timestamp_ms: reader.i64()?,
            max_timestamp_offset: Offset(reader.i64()?),
            first_timestamp_ms: Some(reader.i64()?).filter(|first| *first != i64::MIN),
        };
        if version >= 3 {
            segment.dense_from = Offset(reader.i64()?);
            segment.aborted_count = reader.u32()?;
        }
        Ok(segment)
    }
}
