//! What is remembered of one batch, and its bytes in checkpoints and in the journal.

use bytes::{BufMut, BytesMut};
use chronik_model::{Offset, ProducerEpoch};

use crate::codec::{Reader, Truncated};

/// Something that a producer has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// A batch with sequences.
    Batch(RememberedBatch),
    /// A batch without.
    Unsequenced(Unsequenced),
}

/// A batch as remembered for answering its duplicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RememberedBatch {
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// Whether it belongs to a transaction.
    pub is_transactional: bool,
    /// Sequence of the first record.
    pub first_sequence: i32,
    /// Sequence of the last record.
    pub last_sequence: i32,
    /// Offset of the first record, as the producer was told.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Largest timestamp in ms.
    pub timestamp_ms: i64,
}

/// A batch that a broker has written for a producer: a marker, or offsets that are committed in a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unsequenced {
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// Whether it is a marker.
    pub is_marker: bool,
    /// Highest coordinator epoch of this entry and of the producer's forgotten ones; -1 for none.
    pub coordinator_epoch: i32,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Largest timestamp in ms.
    pub timestamp_ms: i64,
}

impl Entry {
    /// Offset of its last record.
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        match self {
            Self::Batch(batch) => batch.last_offset,
            Self::Unsequenced(entry) => entry.last_offset,
        }
    }

    pub(super) const fn epoch(&self) -> ProducerEpoch {
        match self {
            Self::Batch(batch) => batch.epoch,
            Self::Unsequenced(entry) => entry.epoch,
        }
    }

    pub(super) const fn timestamp_ms(&self) -> i64 {
        match self {
            Self::Batch(batch) => batch.timestamp_ms,
            Self::Unsequenced(entry) => entry.timestamp_ms,
        }
    }

    /// Whether its producer has an open transaction right behind it.
    pub(super) const fn is_in_transaction(&self) -> bool {
        match self {
            Self::Batch(batch) => batch.is_transactional,
            Self::Unsequenced(entry) => !entry.is_marker,
        }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Batch(batch) => {
                out.put_u8(if batch.is_transactional {
                    TRANSACTIONAL_DATA
                } else {
                    DATA
                });
                out.put_i16_le(batch.epoch.0);
                out.put_i32_le(batch.first_sequence);
                out.put_i32_le(batch.last_sequence);
                out.put_i64_le(batch.base_offset.0);
            }
            Self::Unsequenced(entry) => {
                out.put_u8(if entry.is_marker { MARKER } else { OFFSETS });
                out.put_i16_le(entry.epoch.0);
                out.put_i32_le(entry.coordinator_epoch);
            }
        }
        out.put_i64_le(self.last_offset().0);
        out.put_i64_le(self.timestamp_ms());
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        match reader.u8()? {
            DATA => Self::decode_batch(reader, false),
            TRANSACTIONAL_DATA => Self::decode_batch(reader, true),
            kind @ (MARKER | OFFSETS) => Ok(Self::Unsequenced(Unsequenced {
                epoch: ProducerEpoch(reader.i16()?),
                is_marker: kind == MARKER,
                coordinator_epoch: reader.i32()?,
                last_offset: Offset(reader.i64()?),
                timestamp_ms: reader.i64()?,
            })),
            _ => Err(Truncated),
        }
    }

    /// Reads what follows the kind. Earlier formats have no kind, and only batches outside of transactions.
    pub(crate) fn decode_batch(
        reader: &mut Reader<'_>,
        is_transactional: bool,
    ) -> Result<Self, Truncated> {
        Ok(Self::Batch(RememberedBatch {
            epoch: ProducerEpoch(reader.i16()?),
            is_transactional,
            first_sequence: reader.i32()?,
            last_sequence: reader.i32()?,
            base_offset: Offset(reader.i64()?),
            last_offset: Offset(reader.i64()?),
            timestamp_ms: reader.i64()?,
        }))
    }
}

/// Bytes of the shortest entry.
pub(super) const MIN_ENTRY_BYTES: usize = 23;

const DATA: u8 = 0;
const TRANSACTIONAL_DATA: u8 = 1;
const MARKER: u8 = 2;
const OFFSETS: u8 = 3;
