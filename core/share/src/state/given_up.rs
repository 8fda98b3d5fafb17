//! The records that a group without dead letters has given up. They are kept until they are redriven, cancelled or deleted.

use chronik_model::codec::own::{Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Decode, Encode};
use chronik_model::{GivenUpSpans, Offset};

use crate::partition::Span;

/// Most spans of one share-partition. Each write has all of them, in about three bytes each.
pub const MAX_GIVEN_UP: usize = 2_048;

/// Offsets of records that have used up their attempts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GivenUp {
    /// Sorted, and none touches the next.
    spans: Vec<Span>,
    exact_from: Offset,
}

impl GivenUp {
    /// In order.
    #[must_use]
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// Below this offset the spans have other records too, since the oldest are joined when there are too many.
    #[must_use]
    pub const fn exact_from(&self) -> Offset {
        self.exact_from
    }

    /// What a client is told.
    #[must_use]
    pub fn told(&self) -> GivenUpSpans {
        GivenUpSpans {
            spans: Vec::from_iter(self.spans.iter().map(|it| (it.start, it.end))),
            exact_from: self.exact_from,
        }
    }

    /// Whether it is sure that all of these offsets were given up.
    #[must_use]
    pub fn has_all(&self, span: &Span) -> bool {
        let place = self.spans.partition_point(|it| it.end < span.end);
        let around = self.spans.get(place);
        self.exact_from <= span.start && around.is_some_and(|it| it.start <= span.start)
    }

    /// Adds offsets.
    pub fn add(&mut self, span: Span) {
        let from = self.spans.partition_point(|it| it.end < span.start);
        let to = self.spans.partition_point(|it| it.start <= span.end);
        let touched = self.spans.drain(from..to);
        let joined = touched.fold(span, |all, it| all.start.min(it.start)..all.end.max(it.end));
        self.spans.insert(from, joined);
        self.fit();
    }

    /// Takes offsets out. Returns how many of them it had.
    pub fn remove(&mut self, span: &Span) -> u64 {
        let from = self.spans.partition_point(|it| it.end <= span.start);
        let to = self.spans.partition_point(|it| it.start < span.end);
        if span.is_empty() || to <= from {
            return 0;
        }
        let (mut count, mut left) = (0, Vec::new());
        for it in self.spans.drain(from..to) {
            count += it.end.min(span.end).0.abs_diff(it.start.max(span.start).0);
            left.extend([it.start..span.start, span.end..it.end]);
        }
        left.retain(|it| !it.is_empty());
        self.spans.splice(from..from, left);
        self.fit();
        count
    }

    fn fit(&mut self) {
        if self.spans.len() > MAX_GIVEN_UP {
            let oldest = self.spans.remove(0);
            let next = self.spans.first_mut().expect("there are many");
            next.start = oldest.start;
            self.exact_from = self.exact_from.max(next.end);
        }
        if (self.spans.first()).is_none_or(|it| self.exact_from <= it.start) {
            self.exact_from = Offset::ZERO;
        }
    }
}

impl Encode<Writer<'_>> for GivenUp {
    fn write(&self, out: &mut Writer<'_>) {
        out.i64(self.exact_from.0);
        out.long_length(self.spans.len());
        let mut last = Offset::ZERO;
        for bound in self.spans.iter().flat_map(|it| [it.start, it.end]) {
            let step = bound.0.saturating_sub(last.0);
            let small = u32::try_from(step).unwrap_or(u32::MAX);
            out.unsigned_varint(small);
            if small == u32::MAX {
                out.i64(step);
            }
            last = bound;
        }
    }
}

impl Decode<Reader<'_>> for GivenUp {
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let exact_from = Offset(input.i64()?);
        let (count, limit) = (input.array_len(2)?, MAX_GIVEN_UP);
        if count > limit {
            return Err(WireError::TooManyElements { count, limit });
        }
        let (mut found, mut last) = (Self::default(), Offset::ZERO);
        for _ in 0..count {
            let start = read_bound(input, last)?;
            last = read_bound(input, start)?;
            if start < last {
                found.add(start..last);
            }
        }
        found.exact_from = exact_from;
        Ok(found)
    }
}

fn read_bound(input: &mut Reader<'_>, last: Offset) -> Result<Offset, WireError> {
    let step = match input.unsigned_varint()? {
        u32::MAX => input.i64()?.max(0),
        small => small.into(),
    };
    Ok(Offset(last.0.saturating_add(step)))
}

#[cfg(test)]
mod tests {
    use chronik_model::codec::field::Field;

    use super::*;

    fn span(start: i64, end: i64) -> Span {
        Offset(start)..Offset(end)
    }

    #[test]
    fn spans_join_and_split() {
        let mut all = GivenUp::default();
        for it in [span(7, 9), span(1, 2), span(2, 7), span(1 << 40, 1 << 41)] {
            all.add(it);
        }
        assert_eq!((all.remove(&span(3, 5)), all.remove(&span(3, 5))), (2, 0));
        assert_eq!(
            all.spans(),
            [span(1, 3), span(5, 9), span(1 << 40, 1 << 41)]
        );
        assert_eq!(GivenUp::decode(&all.encode()).unwrap(), all);
    }

    #[test]
    fn too_many_spans_lose_no_offset_and_say_where_they_are_exact() {
        let mut all = GivenUp::default();
        for first in (0..).step_by(2).take(MAX_GIVEN_UP + 2) {
            all.add(span(first, first + 1));
        }
        assert_eq!(
            (&all.spans()[0], all.exact_from()),
            (&span(0, 5), Offset(5))
        );
        assert_eq!(GivenUp::decode(&all.encode()).unwrap(), all);
        all.remove(&span(0, 5));
        assert_eq!(all.exact_from(), Offset::ZERO);
    }
}
