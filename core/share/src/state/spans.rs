//! Sets of offsets, which are stored in about three bytes for each span.

use chronik_model::Offset;
use chronik_model::codec::own::{Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Decode, Encode};

use super::MAX_CANCELLED;
use crate::partition::Span;

/// Offsets as sorted spans, of which none touches the next.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spans(Vec<Span>);

impl Spans {
    /// In order.
    #[must_use]
    pub fn as_slice(&self) -> &[Span] {
        &self.0
    }

    /// Whether it has this offset.
    #[must_use]
    pub fn contains(&self, offset: Offset) -> bool {
        let behind = self.0.get(self.0.partition_point(|it| it.end <= offset));
        behind.is_some_and(|it| it.start <= offset)
    }

    /// How many offsets it has.
    #[must_use]
    pub fn offsets(&self) -> u64 {
        self.0.iter().map(|it| it.end.0.abs_diff(it.start.0)).sum()
    }

    /// Adds offsets.
    pub fn add(&mut self, span: Span) {
        if span.is_empty() {
            return;
        }
        let from = self.0.partition_point(|it| it.end < span.start);
        let to = self.0.partition_point(|it| it.start <= span.end);
        let touched = self.0.drain(from..to);
        let joined = touched.fold(span, |all, it| all.start.min(it.start)..all.end.max(it.end));
        self.0.insert(from, joined);
    }

    /// Takes offsets out. Returns how many of them it had.
    pub fn remove(&mut self, span: &Span) -> u64 {
        let from = self.0.partition_point(|it| it.end <= span.start);
        let to = self.0.partition_point(|it| it.start < span.end);
        if span.is_empty() || to <= from {
            return 0;
        }
        let (mut count, mut left) = (0, Vec::new());
        for it in self.0.drain(from..to) {
            count += it.end.min(span.end).0.abs_diff(it.start.max(span.start).0);
            left.extend([it.start..span.start, span.end..it.end]);
        }
        left.retain(|it| !it.is_empty());
        self.0.splice(from..from, left);
        count
    }
}

impl FromIterator<Span> for Spans {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut all = Self::default();
        spans.into_iter().for_each(|it| all.add(it));
        all
    }
}

impl Encode<Writer<'_>> for Spans {
    fn write(&self, out: &mut Writer<'_>) {
        out.long_length(self.0.len());
        let mut last = Offset::ZERO;
        for bound in self.0.iter().flat_map(|it| [it.start, it.end]) {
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

impl Decode<Reader<'_>> for Spans {
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        // No list is longer than that of the cancelled spans.
        let (count, limit) = (input.array_len(2)?, MAX_CANCELLED);
        if count > limit {
            return Err(WireError::TooManyElements { count, limit });
        }
        let (mut found, mut last) = (Self::default(), Offset::ZERO);
        for _ in 0..count {
            let start = read_bound(input, last)?;
            last = read_bound(input, start)?;
            found.add(start..last);
        }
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
