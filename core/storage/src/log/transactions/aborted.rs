//! Aborted transactions, and the file that lists those of one closed segment. `docs/internals/formats/aborted.md` draws the bytes.
//!
//! A list has every aborted transaction that overlaps its segment, so a read needs only one list.
//! Kafka notes a transaction beside its marker, and has to search later segments. The price: while
//! a transaction hangs, the aborted ones after it stay in memory and in each checkpoint.

use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_model::{Offset, ProducerId};

use crate::codec::{Reader, Truncated, put_count};
use crate::log::SegmentId;

/// Version of a segment's file of aborted transactions.
pub const ABORTED_FORMAT_VERSION: u16 = 1;
/// First bytes of the file: "CTXN".
const ABORTED_MAGIC: u32 = 0x4E58_5443;
/// Bytes of one transaction in a file or a checkpoint.
pub(crate) const ABORTED_BYTES: usize = 24;

/// A transaction whose records `read_committed` consumers skip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// None of its batches that a reader of this list gets begins below this offset.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub marker_offset: Offset,
}

/// The aborted transactions that overlap one segment, in the order of their markers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbortedList(Arc<[AbortedTransaction]>);

impl AbortedTransaction {
    pub(super) fn encode(&self, out: &mut BytesMut) {
        out.put_i64_le(self.producer_id.0);
        out.put_i64_le(self.first_offset.0);
        out.put_i64_le(self.marker_offset.0);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        Ok(Self {
            producer_id: ProducerId(reader.i64()?),
            first_offset: Offset(reader.i64()?),
            marker_offset: Offset(reader.i64()?),
        })
    }
}

impl FromIterator<AbortedTransaction> for AbortedList {
    fn from_iter<T: IntoIterator<Item = AbortedTransaction>>(transactions: T) -> Self {
        Self(transactions.into_iter().collect())
    }
}

impl AbortedList {
    /// The transactions.
    #[must_use]
    pub fn as_slice(&self) -> &[AbortedTransaction] {
        &self.0
    }

    /// The file for a segment of `segment_bytes`.
    #[must_use]
    pub fn encode(&self, segment: SegmentId, segment_bytes: u64) -> Bytes {
        let mut out = header(segment, segment_bytes);
        put_count(&mut out, self.0.len());
        self.0.iter().for_each(|it| it.encode(&mut out));
        let checksum = crc32c::crc32c(&out);
        out.put_u32_le(checksum);
        out.freeze()
    }

    /// Reads a file back; `None` for anything that is not whole, of this version, and made for this segment.
    #[must_use]
    pub fn decode(bytes: &[u8], segment: SegmentId, segment_bytes: u64) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk::<4>()?;
        if crc32c::crc32c(content) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let mut reader = Reader::new(content.strip_prefix(&header(segment, segment_bytes)[..])?);
        let count = reader.count(ABORTED_BYTES).ok()?;
        let list = (0..count).map(|_| AbortedTransaction::decode(&mut reader).ok());
        let list: Self = list.collect::<Option<_>>()?;
        let is_possible = reader.is_empty()
            && list.0.is_sorted_by_key(|it| it.marker_offset)
            && list.0.iter().all(|it| it.first_offset < it.marker_offset);
        is_possible.then_some(list)
    }
}

fn header(segment: SegmentId, segment_bytes: u64) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_u32_le(ABORTED_MAGIC);
    out.put_u16_le(ABORTED_FORMAT_VERSION);
    out.put_u16_le(0);
    out.put_i64_le(segment.base_offset.0);
    out.put_u32_le(segment.generation);
    out.put_u64_le(segment_bytes);
    out
}

/// The transactions of a list in the order of markers that overlap `part`. None of them spans more than `longest` offsets.
pub(super) fn overlapping(
    list: &[AbortedTransaction],
    part: Range<Offset>,
    longest: i64,
) -> impl Iterator<Item = AbortedTransaction> {
    let Range { start, end } = part;
    let before = list.partition_point(|it| it.marker_offset < start);
    let later = list.iter().skip(before).copied();
    later
        .take_while(move |it| it.marker_offset < end + longest)
        .filter(move |it| it.first_offset < end)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: SegmentId = SegmentId::appended(Offset(10));

    fn list() -> AbortedList {
        let transaction = |(id, first, marker)| AbortedTransaction {
            producer_id: ProducerId(id),
            first_offset: Offset(first),
            marker_offset: Offset(marker),
        };
        let spans = [(1, 12, 14), (2, 20, 21), (3, 5, 30)];
        spans.into_iter().map(transaction).collect()
    }

    #[test]
    fn a_file_is_believed_whole_and_for_its_own_segment_only() {
        let bytes = list().encode(SEGMENT, 700);
        assert_eq!(AbortedList::decode(&bytes, SEGMENT, 700), Some(list()));
        assert_eq!(AbortedList::decode(&bytes, SEGMENT, 701), None);
        let other = SegmentId::appended(Offset(11));
        assert_eq!(AbortedList::decode(&bytes, other, 700), None);
        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1;
            assert_eq!(AbortedList::decode(&damaged, SEGMENT, 700), None);
            assert_eq!(AbortedList::decode(&bytes[..at], SEGMENT, 700), None);
        }
    }

    #[test]
    fn a_transaction_overlaps_from_its_first_record_to_its_marker() {
        let check = |from, end, expected: &[i64]| {
            let list = list();
            let found = overlapping(list.as_slice(), Offset(from)..Offset(end), 25);
            let found: Vec<i64> = found.map(|it| it.producer_id.0).collect();
            assert_eq!(found, expected, "{from}..{end}");
        };
        check(0, 5, &[]);
        check(0, 6, &[3]);
        check(14, 20, &[1, 3]);
        check(15, 21, &[2, 3]);
        check(30, 99, &[3]);
        check(31, 99, &[]);
    }
}
