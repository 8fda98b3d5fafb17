//! What an operator does to records: look at them, cancel them, or have them run before their time.
//!
//! Offsets that are to run now are stored as *early*, until a scan has shown their records. One that is waiting then becomes
//! available, and the same write has the schedule remember it as cancelled. So it does not come again at its time. One whose
//! key is parked becomes *hastened* instead, and a sweep takes it in its turn.

use chronik_model::share_change::{RecordAction, Standing, StandingSpan};
use chronik_model::{ErrorCode, Offset};

use super::ranges::State;
use super::{RangeState, Seen, SharePartition, Span};
use crate::state::{Cancelled, Spans, Stretch};

/// Where records may be waiting.
struct Timed {
    /// Sorted.
    parts: Vec<Stretch>,
    cancelled: Vec<Cancelled>,
    /// The cursor of the records that are not in flight yet.
    horizon_ms: Option<i64>,
    /// The spilled offsets among those that are asked for, sorted.
    spilled: Vec<(Span, Standing)>,
    /// The offsets among which records are parked. Only their keys tell them from finished ones.
    parked: Spans,
}

impl SharePartition {
    /// Does something to sorted offsets, and remembers at most `most` spans for that. Returns how they stood before, and the
    /// change that has to be confirmed before anybody is told.
    ///
    /// # Errors
    /// INVALID_RECORD_STATE for [`RecordAction::CancelAll`] if a member holds one. POLICY_VIOLATION if `most` spans are too few.
    /// Nothing is changed then.
    pub fn change(
        &mut self,
        wall_ms: i64,
        action: RecordAction,
        spans: &[Span],
        most: usize,
    ) -> Result<(Vec<StandingSpan>, u64), ErrorCode> {
        let before = self.standings(wall_ms, spans);
        let those = |is_chosen: fn(&StandingSpan) -> bool| {
            let chosen = before.iter().filter(|it| is_chosen(it));
            Spans::from_iter(chosen.map(|it| it.start..it.end))
        };
        match action {
            RecordAction::Look => {}
            RecordAction::CancelAll if before.iter().any(|it| it.standing == Standing::Held) => {
                return Err(ErrorCode::InvalidRecordState);
            }
            RecordAction::CancelAll => self.cancel_each(&those(|_| true), most)?,
            RecordAction::CancelFree => {
                let free = those(|it| it.standing != Standing::Held && !it.is_finished());
                self.cancel_each(&free, most)?;
            }
            RecordAction::RunNow => {
                self.add_early(&those(|it| it.cursor_ms.is_some()), most)?;
                self.end_backoffs(&those(|it| it.standing == Standing::Waiting));
            }
        }
        // A write also shows that the offsets were not reset since the load.
        let change = self.next_change();
        self.settle();
        Ok((before, change))
    }

    /// The early offsets whose records have to be shown next.
    pub(super) fn next_early(&self) -> Option<Span> {
        // Older records of their keys may be due, and not found yet.
        let is_unsure = self.order.is_some() && self.schedule.unrebuilt().is_some();
        let first = self.early.as_slice().first()?;
        (!is_unsure && self.room() > 0).then(|| first.start..first.end.min(self.ranges.end()))
    }

    /// Whether new records have to wait, so that none passes an early one of its key.
    pub(super) fn awaits_early(&self) -> bool {
        let first = self.early.as_slice().first();
        self.order.is_some() && first.is_some_and(|it| it.start < self.ranges.end())
    }

    /// Has the schedule forget a record that runs now. Returns whether it could.
    pub(super) fn unschedule(&mut self, record: &Seen) -> bool {
        let span = record.offset..record.offset.next();
        !self.schedule.has_cancelled(&span)
            && self.schedule.cancel(&span, self.unseen_from()).is_ok()
    }

    /// Takes such a record if its key is parked.
    pub(super) fn hastens(&mut self, record: &Seen) -> bool {
        let is_parked = self.parked.keeps_early(record);
        if is_parked {
            self.hastened.add(record.offset..record.offset.next());
        }
        is_parked
    }

    /// Takes all records from the first early offset to `end`.
    pub(super) fn admit_early(&mut self, mut end: Offset, records: &[Seen]) {
        let (change, mut crowded) = (self.next_change(), None);
        for record in records {
            if self.ranges.kind_at(record.offset).is_none()
                && self.schedule.is_waiting(record)
                && self.unschedule(record)
                && !self.hastens(record)
            {
                self.bring_back(record, i64::MAX, change);
                crowded = self.crowded_key(record);
                if crowded.is_some() || self.room() <= 0 {
                    end = record.offset.next();
                    break;
                }
            }
        }
        self.early.remove(&(Offset::ZERO..end));
        if let Some(key) = crowded {
            self.park(key);
        }
    }

    /// Forgets the early offsets before the first that may be waiting, and the hastened ones before the first parked one.
    pub(super) fn trim_early(&mut self) {
        let (waiting, end) = (self.schedule.span().map(|it| it.start), self.ranges.end());
        self.early.remove(&(Offset::ZERO..waiting.unwrap_or(end)));
        if !self.hastened.as_slice().is_empty() {
            (self.hastened).remove(&(Offset::ZERO..self.parked.first().unwrap_or(end)));
        }
    }

    fn cancel_each(&mut self, spans: &Spans, most: usize) -> Result<(), ErrorCode> {
        let (spans, unread) = (spans.as_slice(), self.unseen_from());
        let new = (spans.iter())
            .filter(|it| self.schedule.needs_room_for(it, unread) && !self.given_up.has_all(it));
        self.check_room(new.count(), most)?;
        (spans.iter()).try_for_each(|it| self.cancel(it.clone()).map(drop))
    }

    fn add_early(&mut self, spans: &Spans, most: usize) -> Result<(), ErrorCode> {
        self.check_room(most_cancelled(spans), most)?;
        for span in spans.as_slice() {
            self.early.add(span.clone());
        }
        Ok(())
    }

    fn end_backoffs(&mut self, spans: &Spans) {
        let change = self.next_change();
        for span in spans.as_slice() {
            self.hasten_spilled(span, change);
            self.ranges.change(span.clone(), |range| {
                if range.state.kind() == Some(RangeState::Delayed) {
                    (range.state, range.changed) = (State::Available, change);
                }
            });
        }
    }

    fn check_room(&self, new: usize, most: usize) -> Result<(), ErrorCode> {
        let stored = self.schedule.cancelled_spans() + self.hastened.as_slice().len();
        let taken = stored.saturating_add(most_cancelled(&self.early));
        match new == 0 || taken.saturating_add(new) <= most {
            true => Ok(()),
            false => Err(ErrorCode::PolicyViolation),
        }
    }

    fn standings(&self, wall_ms: i64, spans: &[Span]) -> Vec<StandingSpan> {
        let (timed, mut all) = (self.timed(wall_ms, spans), Vec::<StandingSpan>::new());
        for span in spans {
            let mut next = span.start;
            while next < span.end {
                let mut found = self.standing_from(next, &timed);
                found.end = found.end.min(span.end);
                next = found.end;
                let like = (found.start, found.standing, found.cursor_ms);
                match all.last_mut() {
                    Some(last) if (last.end, last.standing, last.cursor_ms) == like => {
                        last.end = next;
                    }
                    Some(_) | None => all.push(found),
                }
            }
        }
        all
    }

    fn timed(&self, wall_ms: i64, spans: &[Span]) -> Timed {
        let stored = self.schedule.stored();
        let mut parts = stored.stretches;
        // Blocks leave out where nothing waits, which spares the asker most of its reads.
        if self.schedule.unrebuilt().is_none() {
            let blocks = self.schedule.next_blocks(usize::MAX).into_iter();
            parts = Vec::from_iter(blocks.map(|it| Stretch {
                span: it.span,
                cursor_ms: it.cursor_ms,
            }));
            parts.sort_unstable_by_key(|it| it.span.start);
        }
        Timed {
            parts,
            cancelled: stored.cancelled,
            spilled: self.spill.standings(spans),
            parked: Spans::from_iter(self.parked.spans()),
            horizon_ms: (self.config.delay_ms).map(|_| self.horizon_ms(wall_ms)),
        }
    }

    /// The offsets from `start` on that are sure to be alike.
    fn standing_from(&self, start: Offset, timed: &Timed) -> StandingSpan {
        let until = |end, standing, cursor_ms| StandingSpan {
            start,
            end,
            standing,
            cursor_ms,
        };
        let (cancelled, end) = locate(&timed.cancelled, start, |it| &it.span);
        if start >= self.ranges.end() {
            return match cancelled {
                Some(_) => until(end, Standing::Finished, None),
                None => until(end, Standing::Due, timed.horizon_ms),
            };
        }
        let (hastened, hastened_end) = locate(self.hastened.as_slice(), start, |it| it);
        if hastened.is_some() {
            return until(hastened_end, Standing::Due, None);
        }
        let range = self.ranges.within(start..start.next()).next();
        let end = end
            .min(hastened_end)
            .min(range.map_or_else(|| self.ranges.start(), |it| it.span.end));
        let standing = match range.and_then(|it| it.state.kind()) {
            Some(RangeState::Available | RangeState::Blocked) => Standing::Due,
            Some(RangeState::Delayed) => Standing::Waiting,
            Some(RangeState::Held) => Standing::Held,
            Some(RangeState::Archiving) => Standing::GivenUp,
            None => {
                let (part, part_end) = locate(&timed.parts, start, |it| &it.span);
                let (given_up, given_up_end) = locate(self.given_up.spans(), start, |it| it);
                let (spilled, spilled_end) = locate(&timed.spilled, start, |it| &it.0);
                if let Some((_, standing)) = spilled {
                    return until(end.min(spilled_end), *standing, None);
                }
                let (parked, parked_end) = locate(timed.parked.as_slice(), start, |it| it);
                let standing = match (parked.filter(|_| cancelled.is_none()), given_up) {
                    (Some(_), None) => Standing::Parked,
                    (None, None) => Standing::Finished,
                    (_, Some(_)) => Standing::GivenUp,
                };
                let end = end.min(spilled_end).min(parked_end);
                let cursor_ms = part.filter(|_| cancelled.is_none()).map(|it| it.cursor_ms);
                return until(end.min(part_end).min(given_up_end), standing, cursor_ms);
            }
        };
        until(end, standing, None)
    }
}

/// Of items with sorted spans, the one that has an offset, and the next offset at which that differs.
fn locate<T>(all: &[T], offset: Offset, span_of: impl Fn(&T) -> &Span) -> (Option<&T>, Offset) {
    match all.get(all.partition_point(|it| span_of(it).end <= offset)) {
        Some(it) if span_of(it).start <= offset => (Some(it), span_of(it).end),
        Some(it) => (None, span_of(it).start),
        None => (None, Offset(i64::MAX)),
    }
}

/// How many cancelled spans early offsets can become. That is if every other record is waiting.
fn most_cancelled(early: &Spans) -> usize {
    let counts = (early.as_slice().iter()).map(|it| it.end.0.abs_diff(it.start.0).div_ceil(2));
    usize::try_from(counts.fold(0, u64::saturating_add)).unwrap_or(usize::MAX)
}
