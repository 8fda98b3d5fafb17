//! The cursors of a share-partition. They say which of its records are waiting, and are all that is stored of those.

use chronik_model::{Offset, mutant};

use crate::partition::Span;
use crate::partition::ranges::overlap;
use crate::state::{MAX_STRETCHES, Stretch};

/// Stretches that touch. Neighbours have different cursors.
#[derive(Debug, Default)]
pub(super) struct Cursors(pub(super) Vec<Stretch>);

impl Cursors {
    /// All their offsets.
    pub(super) fn span(&self) -> Option<Span> {
        Some(self.0.first()?.span.start..self.0.last()?.span.end)
    }

    /// The stretches that have an offset of `span`.
    pub(super) fn within(&self, span: Span) -> impl Iterator<Item = &Stretch> {
        self.0.iter().filter(move |it| overlap(&it.span, &span))
    }

    /// The cursor for new records. It is not ahead of the horizon, or they would come early. Nor is it ahead of the cursors
    /// before it, or they would pass older records of their keys. If that takes a stretch too many, it is the last cursor
    /// provided that records can wait in flight, and else `None`.
    pub(super) fn for_new(&self, horizon_ms: i64, may_be_ahead: bool) -> Option<i64> {
        let cursors = self.0.iter().map(|it| it.cursor_ms);
        match cursors.clone().next_back() {
            Some(last_ms) if last_ms <= horizon_ms || mutant!(CursorAheadAdmits) => Some(last_ms),
            // The other half is for passes.
            last_ms if self.0.len() >= MAX_STRETCHES / 2 => last_ms.filter(|_| may_be_ahead),
            _ => Some(cursors.fold(horizon_ms, i64::min)),
        }
    }

    /// Adds the offsets behind the last stretch.
    pub(super) fn push(&mut self, span: Span, cursor_ms: i64) {
        assert!(
            self.span().is_none_or(|it| it.end == span.start),
            "stretches touch"
        );
        self.0.push(Stretch { span, cursor_ms });
        self.join_equal();
    }

    /// Where a pass was broken off, from this offset on, and up to which timestamp it admitted. Going on with it adds no stretch.
    pub(super) fn broken_pass(&self, from: Offset, horizon_ms: i64) -> Option<(Offset, i64)> {
        let mut pairs = self.0.iter().zip(self.0.iter().skip(1));
        let (before, next) = pairs.find(|(before, next)| {
            next.span.start >= from
                && next.cursor_ms < before.cursor_ms
                && before.cursor_ms <= horizon_ms
        })?;
        Some((next.span.start, before.cursor_ms))
    }

    /// A pass splits a stretch where it has come to. One that leaves out the front also does so where it begins, and must leave room
    /// for the whole pass that joins them again.
    pub(super) const fn have_room_for_pass(&self, is_whole: bool) -> bool {
        self.0.len() + if is_whole { 1 } else { 3 } <= MAX_STRETCHES
    }

    /// No record of `span` up to this timestamp waits any more.
    pub(super) fn raise(&mut self, span: Span, to_ms: i64) {
        if span.is_empty() {
            return;
        }
        self.split(span.start);
        self.split(span.end);
        for it in self.0.iter_mut().filter(|it| overlap(&it.span, &span)) {
            it.cursor_ms = it.cursor_ms.max(to_ms);
        }
        self.join_equal();
    }

    pub(super) fn drop_before(&mut self, start: Offset) {
        self.0.retain_mut(|it| {
            it.span.start = it.span.start.max(start);
            !it.span.is_empty()
        });
    }

    fn split(&mut self, offset: Offset) {
        let place = self.0.partition_point(|it| it.span.end <= offset);
        if let Some(head) = self.0.get_mut(place).filter(|it| it.span.start < offset) {
            let span = offset..std::mem::replace(&mut head.span.end, offset);
            let cursor_ms = head.cursor_ms;
            self.0.insert(place + 1, Stretch { span, cursor_ms });
        }
    }

    fn join_equal(&mut self) {
        self.0.dedup_by(|next, before| {
            let joins = next.cursor_ms == before.cursor_ms || mutant!(UnequalCursorsJoin);
            if joins {
                before.span.end = next.span.end;
            }
            joins
        });
    }
}
