//! Offsets that come back into flight together. The log does not tell which records have failed, so that takes a few bits for
//! each run of neighbours.

use bytes::Bytes;
use chronik_model::Offset;

use crate::partition::Span;

/// Most records of a chunk.
pub const MAX_CHUNK: u16 = 1_000;

/// Records that have had as many attempts, and wait until the same time.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::partial_pub_fields, reason = "the others follow from the runs")]
pub struct Chunk {
    /// How many attempts to deliver them have ended.
    pub attempts: i16,
    /// When their back-off ends, in ms since 1970; 0 if they only wait for other records of their keys.
    pub until_ms: i64,
    /// The lengths of the runs and of the gaps between them, in Elias's gamma code.
    runs: Bytes,
    span: Span,
    records: u64,
}

impl Chunk {
    /// One with these offsets, which are in order.
    #[must_use]
    pub fn new(offsets: impl IntoIterator<Item = Offset>, attempts: i16, until_ms: i64) -> Self {
        let mut spans: Vec<Span> = Vec::new();
        for offset in offsets {
            match spans.last_mut() {
                Some(last) if last.end == offset => last.end = offset.next(),
                Some(_) | None => spans.push(offset..offset.next()),
            }
        }
        let bounds = Vec::from_iter(spans.iter().flat_map(|it| [it.start, it.end]));
        let pairs = bounds.iter().zip(bounds.iter().skip(1));
        let ends = bounds.first().zip(bounds.last());
        Self {
            attempts,
            until_ms,
            runs: encode(pairs.map(|(from, to)| to.0.abs_diff(from.0))),
            span: ends.map_or_else(Span::default, |(first, end)| *first..*end),
            records: spans.iter().map(|it| it.end.0.abs_diff(it.start.0)).sum(),
        }
    }

    /// Reads what [`Self::runs`] gave. `None` if no chunk can be like that.
    pub(super) fn of_runs(
        first: Offset,
        runs: &[u8],
        attempts: i16,
        until_ms: i64,
    ) -> Option<Self> {
        let offsets = Vec::from_iter(offsets_of(first, runs).take(usize::from(MAX_CHUNK) + 1));
        let is_valid = (1..=usize::from(MAX_CHUNK)).contains(&offsets.len()) && attempts >= 0;
        is_valid.then(|| Self::new(offsets, attempts, until_ms))
    }

    /// From its first offset to the end of its last.
    #[must_use]
    pub const fn span(&self) -> &Span {
        &self.span
    }

    /// How many offsets it has.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.records
    }

    /// About what it takes when it is stored.
    #[must_use]
    pub fn bytes(&self) -> usize {
        18 + self.runs.len()
    }

    /// Its offsets in `span`, in order.
    pub fn within(&self, span: &Span) -> impl Iterator<Item = Offset> + use<'_> {
        let (start, end) = (span.start, span.end);
        let has_any = start < self.span.end && self.span.start < end;
        let runs: &[u8] = if has_any { &self.runs } else { &[] };
        let rest = offsets_of(self.span.start, runs).skip_while(move |it| *it < start);
        rest.take_while(move |it| *it < end)
    }

    /// Takes out the offsets of `span`, and returns them.
    pub fn remove(&mut self, span: &Span) -> Vec<Offset> {
        let gone = Vec::from_iter(self.within(span));
        if !gone.is_empty() {
            let kept = Vec::from_iter(self.within(&self.span).filter(|it| !span.contains(it)));
            *self = Self::new(kept, self.attempts, self.until_ms);
        }
        gone
    }

    pub(super) fn runs(&self) -> &[u8] {
        &self.runs
    }
}

/// A number of n bits is n - 1 zeros and then those bits. Zeros fill the last byte.
fn encode(numbers: impl Iterator<Item = u64>) -> Bytes {
    let mut bits = Vec::new();
    for number in numbers {
        let top = number.ilog2();
        bits.extend((0..top).map(|_| false));
        bits.extend((0..=top).rev().map(|place| (number >> place) & 1 == 1));
    }
    let byte_of = |bits: &[bool]| {
        let weighted = bits.iter().zip([128_u8, 64, 32, 16, 8, 4, 2, 1]);
        weighted.filter(|it| *it.0).map(|it| it.1).sum::<u8>()
    };
    Vec::from_iter(bits.chunks(8).map(byte_of)).into()
}

/// It ends where the bits do, or where an offset would be too large.
fn offsets_of(first: Offset, runs: &[u8]) -> impl Iterator<Item = Offset> {
    let mut bits = (runs.iter()).flat_map(|byte| (0..8).rev().map(move |it| (*byte >> it) & 1));
    let mut next = first.0;
    let ends = std::iter::from_fn(move || {
        let (top, mut number) = (bits.position(|it| it == 1).filter(|it| *it < 63)?, 1_i64);
        for _ in 0..top {
            number = (number << 1) | i64::from(bits.next()?);
        }
        let start = next;
        next = next.checked_add(number)?;
        Some(start..next)
    });
    ends.step_by(2).flatten().map(Offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_has_its_offsets_in_a_few_bits_each() {
        let offsets = [5, 6, 7, 9, 1 << 40, (1 << 40) + 1].map(Offset);
        let mut chunk = Chunk::new(offsets, 2, 7);
        assert_eq!(
            Chunk::of_runs(Offset(5), chunk.runs(), 2, 7),
            Some(chunk.clone())
        );
        assert_eq!(chunk.remove(&(Offset(0)..Offset(7))), offsets[..2]);
        assert_eq!(Vec::from_iter(chunk.within(chunk.span())), offsets[2..]);
        let every_other = Chunk::new((0..2_000).step_by(2).map(Offset), 1, 0);
        assert_eq!(
            (every_other.records(), every_other.runs().len()),
            (1_000, 250)
        );
        assert_eq!(Chunk::of_runs(Offset(0), &[0; 20], 1, 0), None);
    }
}
