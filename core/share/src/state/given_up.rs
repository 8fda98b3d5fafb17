//! The records that a group without dead letters has given up. They are kept until they are redriven, cancelled or deleted.

use chronik_model::codec::own;
use chronik_model::{GivenUpSpans, Offset, fields};

use super::Spans;
use crate::partition::Span;

/// Most spans of one share-partition. Each write has all of them, in about three bytes each.
pub const MAX_GIVEN_UP: usize = 2_048;

/// Offsets of records that have used up their attempts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GivenUp {
    spans: Spans,
    exact_from: Offset,
}

impl GivenUp {
    /// In order.
    #[must_use]
    pub fn spans(&self) -> &[Span] {
        self.spans.as_slice()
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
            spans: Vec::from_iter(self.spans().iter().map(|it| (it.start, it.end))),
            exact_from: self.exact_from,
        }
    }

    /// Whether it is sure that all of these offsets were given up.
    #[must_use]
    pub fn has_all(&self, span: &Span) -> bool {
        let place = self.spans().partition_point(|it| it.end < span.end);
        let around = self.spans().get(place);
        self.exact_from <= span.start && around.is_some_and(|it| it.start <= span.start)
    }

    /// Adds offsets.
    pub fn add(&mut self, span: Span) {
        self.spans.add(span);
        self.fit();
    }

    /// Takes offsets out. Returns how many of them it had.
    pub fn remove(&mut self, span: &Span) -> u64 {
        let count = self.spans.remove(span);
        self.fit();
        count
    }

    fn fit(&mut self) {
        let excess = self.spans().len().saturating_sub(MAX_GIVEN_UP);
        let oldest = self.spans().first().zip(self.spans().get(excess));
        if let Some(joined) = oldest.filter(|_| excess > 0).map(|(a, b)| a.start..b.end) {
            self.exact_from = self.exact_from.max(joined.end);
            self.spans.add(joined);
        }
        if (self.spans().first()).is_none_or(|it| self.exact_from <= it.start) {
            self.exact_from = Offset::ZERO;
        }
    }
}

fields! { own: struct GivenUp { exact_from, spans } }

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
