//! The offsets of a share-partition that are in flight, as a list in which equal neighbours merge.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_model::{Mono, Offset};

use super::DeadCause;

/// Offsets from a first one to an exclusive end.
pub type Span = std::ops::Range<Offset>;

/// Ranges that follow each other without holes. The first one is unfinished, except between a change and [`Self::trim`].
#[derive(Debug)]
pub(super) struct Ranges {
    list: VecDeque<Range>,
    end: Offset,
}

/// Offsets that are alike. Never empty.
#[derive(Debug, Clone)]
pub(super) struct Range {
    pub(super) span: Span,
    pub(super) state: State,
    /// Deliveries so far, a running one included.
    pub(super) attempts: i16,
    /// How many records the last delivery had.
    pub(super) peers: u32,
    /// No later change of the share-partition has touched what is stored of these offsets.
    pub(super) changed: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Delayed { until: Mono },
    Held { member: Arc<str>, until: Mono },
    Archiving(DeadCause),
    Finished,
}

impl Ranges {
    pub(super) const fn at(start: Offset) -> Self {
        Self {
            list: VecDeque::new(),
            end: start,
        }
    }

    pub(super) fn start(&self) -> Offset {
        self.list.front().map_or(self.end, |it| it.span.start)
    }

    pub(super) const fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Range> {
        self.list.iter()
    }

    /// Those that have an offset from this one on.
    pub(super) fn from(&self, offset: Offset) -> impl Iterator<Item = &Range> {
        self.list.range(self.place_of(offset)..)
    }

    /// How many offsets are in a state of which this holds.
    pub(super) fn count(&self, holds: impl Fn(&State) -> bool) -> i64 {
        let chosen = self.list.iter().filter(|it| holds(&it.state));
        chosen.map(Range::len).sum()
    }

    /// Adds the offsets up to `end` as available, and never delivered.
    pub(super) fn extend_to(&mut self, end: Offset) {
        if end <= self.end {
            return;
        }
        let range = Range {
            span: std::mem::replace(&mut self.end, end)..end,
            state: State::Available,
            attempts: 0,
            peers: 0,
            changed: 0,
        };
        match self.list.back_mut() {
            Some(last) if last.is_like(&range) => last.span.end = end,
            Some(_) | None => self.list.push_back(range),
        }
    }

    /// Changes the offsets of `span` that are in the list. `change` must leave the span of a range alone.
    pub(super) fn change(&mut self, span: Span, change: impl FnMut(&mut Range)) {
        if span.is_empty() {
            return;
        }
        let (first, end) = (self.split(span.start), self.split(span.end));
        self.list.range_mut(first..end).for_each(change);
        self.merge(first.saturating_sub(1), self.list.len().min(end + 1));
    }

    pub(super) fn change_all(&mut self, change: impl FnMut(&mut Range)) {
        self.change(self.start()..self.end, change);
    }

    /// Moves the start over finished offsets.
    pub(super) fn trim(&mut self) {
        if self.list.front().is_some_and(|it| it.state.is_finished()) {
            self.list.pop_front();
        }
    }

    /// Forgets all offsets from `end` on. The start moves back if it is among them.
    pub(super) fn cut(&mut self, end: Offset) {
        let kept = self.split(end);
        self.list.truncate(kept);
        self.end = self.end.min(end);
    }

    /// What holds after [`Self::trim`].
    pub(super) fn invariants(&self) {
        let Some((first, last)) = self.list.front().zip(self.list.back()) else {
            return;
        };
        assert!(!first.state.is_finished(), "the start offset is unfinished");
        assert_eq!(last.span.end, self.end, "the last range has the end");
        debug_assert!(
            self.iter()
                .is_sorted_by(|a, b| a.span.end == b.span.start && !a.is_like(b)),
            "neighbours touch, and differ"
        );
    }

    /// The place of the first range that ends behind `offset`.
    fn place_of(&self, offset: Offset) -> usize {
        self.list.partition_point(|it| it.span.end <= offset)
    }

    /// Makes a range begin at `offset`, if the list has it. Returns the number of ranges before it.
    fn split(&mut self, offset: Offset) -> usize {
        let place = self.place_of(offset);
        let found = self.list.get_mut(place);
        let Some(head) = found.filter(|it| it.span.start < offset) else {
            return place;
        };
        let mut tail = head.clone();
        (head.span.end, tail.span.start) = (offset, offset);
        self.list.insert(place + 1, tail);
        place + 1
    }

    /// Merges equal neighbours among the places from `first` to `end`.
    fn merge(&mut self, first: usize, end: usize) {
        let mut kept = first;
        for place in first + 1..end {
            let pair = self.list.get(kept).zip(self.list.get(place));
            let equal = pair.filter(|(before, next)| before.is_like(next));
            let equal = equal.map(|(_, next)| (next.span.end, next.changed));
            if let Some(((end, changed), before)) = equal.zip(self.list.get_mut(kept)) {
                (before.span.end, before.changed) = (end, before.changed.max(changed));
            } else {
                kept += 1;
                self.list.swap(kept, place);
            }
        }
        if kept + 1 < end {
            self.list.drain(kept + 1..end);
        }
    }
}

impl Range {
    pub(super) const fn len(&self) -> i64 {
        self.span.end.since(self.span.start)
    }

    /// Its length, for counters.
    pub(super) const fn records(&self) -> u64 {
        self.len().unsigned_abs()
    }

    /// Finished offsets keep no history, so that all of them merge.
    pub(super) fn finish(&mut self, change: u64) {
        (self.state, self.attempts, self.peers) = (State::Finished, 0, 0);
        self.changed = change;
    }

    fn is_like(&self, other: &Self) -> bool {
        (self.attempts, self.peers) == (other.attempts, other.peers) && self.state == other.state
    }
}

impl State {
    pub(super) const fn is_finished(&self) -> bool {
        matches!(self, Self::Finished)
    }

    pub(super) const fn is_held(&self) -> bool {
        matches!(self, Self::Held { .. })
    }

    pub(super) fn is_held_by(&self, holder: &str) -> bool {
        matches!(self, Self::Held { member, .. } if **member == *holder)
    }

    /// When the lock or the back-off ends.
    pub(super) const fn until(&self) -> Option<Mono> {
        match self {
            Self::Delayed { until } | Self::Held { until, .. } => Some(*until),
            Self::Available | Self::Archiving(_) | Self::Finished => None,
        }
    }
}
