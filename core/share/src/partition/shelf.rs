//! Many records in a back-off leave the flight, and wait on the *shelf* in [lots](Lot). So do the records behind them in their
//! keys. Order by key goes on knowing all of them. A lot comes back when its time has come and there is room.

use std::collections::VecDeque;

use chronik_model::share_change::Standing;
use chronik_model::{Mono, Now, Offset, mutant};

use super::durable::wall_ms_of;
use super::ranges::State;
use super::verdict::longest_backoff_ms;
use super::{RangeState, SharePartition, Span};
use crate::state::Lot;

/// The back-offs of a lot end within this part of their length.
const LOT_PARTS: i64 = 4;

/// The lots of one share-partition.
#[derive(Debug, Default)]
pub(super) struct Shelf {
    /// By their ends.
    lots: VecDeque<(Mono, Lot)>,
    /// The lots up to this time wait only for room.
    pub(super) now: Mono,
    /// No later change has touched the lots.
    pub(super) changed: u64,
    /// Of all lots.
    pub(super) first: Option<Offset>,
    pub(super) records: u64,
    pub(super) bytes: usize,
}

/// A record on its way to the shelf: its attempts, the end of its wait, and its offset.
type Resting = (i16, Mono, Offset);

impl Shelf {
    pub(super) fn is_empty(&self) -> bool {
        self.lots.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        let due = self.lots.partition_point(|it| it.0 <= self.now);
        self.lots.get(due).map(|it| it.0)
    }

    pub(super) fn stored(&self, now: Now) -> Vec<Lot> {
        let lots = self.lots.iter().map(|(until, lot)| {
            let mut lot = lot.clone();
            if lot.until_ms != 0 {
                lot.until_ms = wall_ms_of(now, *until);
            }
            lot
        });
        lots.collect()
    }

    /// Its offsets in `span`, in order.
    pub(super) fn within(&self, span: &Span) -> Vec<Offset> {
        let mut found = Vec::from_iter(self.lots.iter().flat_map(|it| it.1.within(span)));
        found.sort_unstable();
        found
    }

    /// Its offsets among sorted spans, in order.
    pub(super) fn standings(&self, spans: &[Span]) -> Vec<(Span, Standing)> {
        let is_asked = |span: &Span| {
            let next = spans.get(spans.partition_point(|it| it.end <= span.start));
            next.is_some_and(|it| it.start < span.end)
        };
        let mut found: Vec<(Span, Standing)> = Vec::new();
        for (until, lot) in &self.lots {
            let is_waiting = lot.until_ms != 0 && self.now < *until;
            let standing = if is_waiting {
                Standing::Waiting
            } else {
                Standing::Due
            };
            if is_asked(lot.span()) {
                let offsets = lot.within(lot.span()).map(|it| it..it.next());
                found.extend(offsets.filter(is_asked).map(|it| (it, standing)));
            }
        }
        found.sort_unstable_by_key(|it| it.0.start);
        found.dedup_by(|next, last| {
            let joins = (next.0.start, next.1) == (last.0.end, last.1);
            if joins {
                last.0.end = next.0.end;
            }
            joins
        });
        found
    }

    /// It has no offset from `offset` on that comes before this one.
    pub(super) fn first_from(&self, offset: Offset) -> Option<Offset> {
        let later = self.lots.iter().filter(|it| offset < it.1.span().end);
        later.map(|it| it.1.span().start.max(offset)).min()
    }

    /// How many of its records are in a back-off, and how many only wait for their keys.
    pub(super) fn counts(&self) -> (u64, u64) {
        let behind = self.lots.iter().filter(|it| it.1.until_ms == 0);
        let behind: u64 = behind.map(|it| it.1.records()).sum();
        (self.records - behind, behind)
    }

    /// The record at this offset is back by then.
    fn end_around(&self, offset: Offset) -> Option<Mono> {
        let around = self.lots.iter().rfind(|it| it.1.span().contains(&offset));
        around.map(|it| it.0)
    }

    fn add(&mut self, until: Mono, lot: Lot) {
        let place = self.lots.partition_point(|it| it.0 <= until);
        self.lots.insert(place, (until, lot));
    }

    /// Ends each change of the lots.
    fn sum_up(&mut self, change: u64) {
        let lots = self.lots.iter().map(|it| &it.1);
        self.first = lots.clone().map(|it| it.span().start).min();
        self.records = lots.clone().map(Lot::records).sum();
        (self.bytes, self.changed) = (lots.map(Lot::bytes).sum(), change);
    }
}

impl SharePartition {
    /// After so many records have begun to wait in flight, those that can are shelved. It is also the space that new records
    /// leave to those that come back.
    pub(super) fn two_lots(&self) -> i64 {
        2 * i64::from(self.sizes.1)
    }

    /// As for a range, the end of a back-off is brought forward if the last leader's clock was far ahead.
    pub(super) fn load_shelf(&mut self, now: Now, lots: Vec<Lot>) {
        let mut is_changed = false;
        for lot in lots.into_iter().filter(|_| !mutant!(ShelfNotLoaded)) {
            let left_ms = lot.until_ms.saturating_sub(now.wall_ms);
            let longest_ms = longest_backoff_ms(&self.config, lot.attempts);
            is_changed |= left_ms > longest_ms;
            (self.shelf).add(now.mono.plus_ms(left_ms.min(longest_ms)), lot);
        }
        let change = if is_changed { self.next_change() } else { 0 };
        self.shelf.now = now.mono;
        self.shelf.sum_up(change);
    }

    /// Finishes the shelved offsets of `span`. Returns their number.
    pub(super) fn finish_shelved(&mut self, span: &Span, change: u64) -> u64 {
        let lots = self.shelf.lots.iter_mut();
        let gone = Vec::from_iter(lots.flat_map(|it| it.1.remove(span)));
        if !gone.is_empty() {
            self.shelf.lots.retain(|it| it.1.records() > 0);
            self.shelf.sum_up(change);
        }
        if let Some(moved) = &mut self.ranges.moved {
            moved.extend(gone.iter().map(|it| *it..it.next()));
        }
        gone.len() as u64
    }

    /// Ends the back-offs of the shelved offsets of `span`.
    pub(super) fn hasten_shelved(&mut self, span: &Span, change: u64) {
        let mut due = Vec::new();
        for (_, lot) in &mut self.shelf.lots {
            let offsets = lot.remove(span);
            due.extend((!offsets.is_empty()).then(|| Lot::new(offsets, lot.attempts, 0)));
        }
        if !due.is_empty() {
            self.shelf.lots.retain(|it| it.1.records() > 0);
            for lot in due {
                self.shelf.add(self.shelf.now, lot);
            }
            self.shelf.sum_up(change);
        }
    }

    /// Shelves what has waited in flight. Order must have reviewed all changes, and does not hear of these.
    pub(super) fn shelve(&mut self) {
        if !self.is_extended || self.ranges.rested < self.two_lots() {
            return;
        }
        self.ranges.rested = 0;
        let (moved, mut delayed) = (self.ranges.moved.take(), Vec::new());
        for range in self.ranges.of(RangeState::Delayed, Offset::ZERO) {
            if let State::Delayed { until } = range.state {
                let offsets = (range.span.start.0..range.span.end.0).map(Offset);
                delayed.extend(offsets.map(|it| (range.attempts, until, it)));
            }
        }
        if delayed.len() >= usize::from(self.sizes.1) {
            self.backoffs.clear();
            self.put_away(delayed, i64::MAX);
        }
        let behind = self.behind_shelved();
        if behind.len() > usize::from(self.sizes.1) / 4 {
            self.put_away(behind, 0);
        }
        self.ranges.moved = moved;
    }

    /// Brings the next lot back into flight, if it can. When nothing in flight can make room, it may take more than there is.
    pub(super) fn unshelve(&mut self) -> bool {
        let next = self.shelf.lots.front().filter(|it| it.0 <= self.shelf.now);
        let Some(count) = next.map(|it| it.1.records().cast_signed()) else {
            return false;
        };
        let is_stuck = self.ranges.unfinished() == self.ranges.count(RangeState::Blocked);
        let space = self.space() + if is_stuck { self.two_lots() } else { 0 };
        if self.free_locks() <= 0 || space < count {
            return false;
        }
        let (_, lot) = self.shelf.lots.pop_front().expect("there is a next");
        let (change, peers) = (self.next_change(), u32::try_from(count).unwrap_or(0));
        for offset in lot.within(lot.span()) {
            self.ranges.change(offset..offset.next(), |range| {
                if range.state.is_finished() {
                    (range.state, range.changed) = (State::Available, change);
                    (range.attempts, range.peers) =
                        (lot.attempts, peers * u32::from(lot.attempts > 0));
                }
            });
        }
        self.shelf.sum_up(change);
        true
    }

    /// The blocked records whose keys begin with a shelved one. They come back after that.
    fn behind_shelved(&self) -> Vec<Resting> {
        let Some(order) = self.order.as_ref().filter(|_| !self.shelf.is_empty()) else {
            return Vec::new();
        };
        let blocked = self.ranges.of(RangeState::Blocked, Offset::ZERO);
        let resting = blocked.flat_map(|range| {
            (range.span.start.0..range.span.end.0).filter_map(move |offset| {
                let first = order.first_with(Offset(offset));
                let first = first.filter(|it| self.ranges.kind_at(*it).is_none())?;
                Some((
                    range.attempts,
                    self.shelf.end_around(first)?,
                    Offset(offset),
                ))
            })
        });
        resting.collect()
    }

    /// A lot waits for the last of its records. A write fills in an `until_ms` that is not 0.
    fn put_away(&mut self, mut records: Vec<Resting>, until_ms: i64) {
        let change = self.next_change();
        for (_, _, offset) in &records {
            (self.ranges).change(*offset..offset.next(), |range| range.finish(change));
        }
        records.sort_unstable();
        let mut rest = records.as_mut_slice();
        while let Some((attempts, from, _)) = rest.first().copied() {
            let last = from.plus_ms(longest_backoff_ms(&self.config, attempts) / LOT_PARTS);
            let count = rest.partition_point(|it| (it.0, it.1) <= (attempts, last));
            let (alike, others) = std::mem::take(&mut rest).split_at_mut(count);
            alike.sort_unstable_by_key(|it| it.2);
            for lot in alike.chunks(self.sizes.1.into()) {
                let until = lot.iter().map(|it| it.1).fold(from, Mono::max);
                let lot = Lot::new(lot.iter().map(|it| it.2), attempts, until_ms);
                self.shelf.add(until, lot);
            }
            rest = others;
        }
        self.shelf.sum_up(change);
    }
}
