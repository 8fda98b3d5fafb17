//! Lists of stored ranges: how changes are laid over them, and their bytes.

use bytes::{Bytes, BytesMut};
use chronik_model::Offset;
use chronik_model::codec::wire::{Reader, WireError, Writer};

use super::stored::{DeliveryState, StoredRange};

/// A list up to this length is kept exactly as it was written, and is always stored as a whole.
pub(super) const FEW_RANGES: usize = 32;
/// Most ranges of one share-partition. A group has at most 10,000 unfinished records, with one finished range between any
/// two. So many fit into one batch of the default size.
pub(super) const MAX_RANGES: usize = 32_768;
/// Of one range on the wire, with its empty tagged fields.
const RANGE_BYTES: usize = 20;

/// Lays `changes` over `below`, and leaves out the offsets before `start`. A later change wins over an earlier one.
/// `below` and the result are sorted and without overlaps.
pub(super) fn overlay(
    below: &[StoredRange],
    changes: &[StoredRange],
    start: Offset,
) -> Vec<StoredRange> {
    if !changes.is_sorted_by(|left, right| left.end <= right.first) {
        let (earlier, later) = changes.split_at(changes.len() / 2);
        let sorted = overlay(
            &overlay(&[], earlier, start),
            &overlay(&[], later, start),
            start,
        );
        return overlay(below, &sorted, start);
    }
    let mut result: Vec<StoredRange> = Vec::with_capacity(below.len() + changes.len());
    let mut push = |range: &StoredRange, end: Offset| {
        let done = result.last().map_or(start, |last| last.end);
        let (first, end) = (range.first.max(done), range.end.min(end));
        let continues = |last: &StoredRange| {
            (last.end, last.state, last.delivery_count)
                == (first, range.state, range.delivery_count)
        };
        match result.last_mut() {
            _ if first >= end => {}
            Some(last) if continues(last) => last.end = end,
            Some(_) | None => result.push(StoredRange {
                first,
                end,
                ..*range
            }),
        }
    };
    let mut below = below.iter().peekable();
    for change in changes {
        while let Some(range) = below.next_if(|range| range.end <= change.first) {
            push(range, range.end);
        }
        if let Some(range) = below.peek() {
            push(range, change.first);
        }
        push(change, change.end);
    }
    below.for_each(|range| push(range, range.end));
    result
}

/// Makes one range of finished neighbours in a long list. Behind one stuck record, accepted and rejected ones could
/// otherwise alternate without end.
pub(super) fn merge_finished(ranges: &mut Vec<StoredRange>) {
    if ranges.len() <= FEW_RANGES {
        return;
    }
    ranges.dedup_by(|next, last| {
        let merges = last.end == next.first && last.state.is_finished() && next.state.is_finished();
        if merges {
            (last.end, last.state) = (next.end, last.state.max(next.state));
            last.delivery_count = last.delivery_count.max(next.delivery_count);
        }
        merges
    });
}

/// How many of the offsets are finished.
pub(super) fn count_finished(ranges: &[StoredRange]) -> i32 {
    let finished = ranges.iter().filter(|range| range.state.is_finished());
    let count: i64 = finished.map(|range| range.end.since(range.first)).sum();
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// Writes Kafka's array of state batches.
pub(super) fn write_ranges(out: &mut Writer<'_>, ranges: &[StoredRange]) {
    out.long_length(ranges.len());
    for range in ranges {
        out.i64(range.first.0);
        out.i64((range.end - 1).0);
        out.i8(range.state.code());
        out.i16(range.delivery_count);
        out.tag_count(0);
    }
}

/// Reads Kafka's array of state batches. It gives `None` if one of them is empty, negative or in an unknown state.
pub(super) fn read_ranges(it: &mut Reader<'_>) -> Result<Option<Vec<StoredRange>>, WireError> {
    let count = it.array_len(RANGE_BYTES)?;
    let mut ranges = Vec::with_capacity(count);
    for _ in 0..count {
        let (first, end) = (Offset(it.i64()?), Offset(it.i64()?).next());
        let (state, delivery_count) = (DeliveryState::from_code(it.i8()?), it.i16()?);
        it.skip_tags()?;
        let is_valid = Offset::ZERO <= first && first < end && delivery_count >= 0;
        ranges.extend(state.filter(|_| is_valid).map(|state| StoredRange {
            first,
            end,
            state,
            delivery_count,
        }));
    }
    Ok((ranges.len() == count).then_some(ranges))
}

/// Ranges as the value of a tagged field.
#[must_use]
pub fn encode_ranges(ranges: &[StoredRange]) -> Bytes {
    let mut bytes = BytesMut::new();
    write_ranges(&mut Writer::new(&mut bytes, true), ranges);
    bytes.freeze()
}

/// Reads what [`encode_ranges`] wrote. It gives `None` for malformed bytes, and for more ranges than a state may have.
#[must_use]
pub fn decode_ranges(bytes: &Bytes) -> Option<Vec<StoredRange>> {
    let ranges = read_ranges(&mut Reader::new(bytes, true)).ok()??;
    (ranges.len() <= MAX_RANGES).then_some(ranges)
}
