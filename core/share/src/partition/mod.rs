//! A share-partition at its leader: which records are available, held or finished.
//!
//! ```text
//!                  lend              accept, gap
//!  --> Available --------> Held -------------------------------> Finished
//!       ^    ^              | |  reject, or the end               ^
//!       |    '--------------' |  of the last attempt              | its dead letter is committed,
//!       |   lock or session   |---------------------> Archiving --' or the group has none
//!       |   ends              | release
//!       '------ Delayed <-----'
//! ```
//!
//! The state changes at once, and nothing is rolled back. Each change that has to be stored has a number. The host writes the
//! changes, and answers an acknowledgement when its number is confirmed.

mod acks;
mod durable;
mod loan;
mod ranges;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;

use chronik_model::config::ShareConfig;
use chronik_model::{ErrorCode, Mono, Offset, mutant};

pub use acks::{Ack, AckKind, ShareAcks};
pub use loan::Loan;
pub use ranges::Span;
use ranges::{Range, Ranges, State};
pub use view::{Acquired, Counters, PartitionView, RangeState, RangeView};

/// Most offsets from the start offset to the end of what is in flight. The number of finished ones is stored as an int32.
const MAX_SPAN: i64 = 1 << 30;

/// One partition as one share group sees it. Its memory follows the number of unfinished records, which
/// `share.partition.max.record.locks` bounds.
#[derive(Debug)]
pub struct SharePartition {
    config: ShareConfig,
    ranges: Ranges,
    /// No lock and no back-off ends before this.
    due: Option<Mono>,
    changes: u64,
    confirmed: u64,
    /// Writes replace the whole state until this change is confirmed.
    whole_until: u64,
    counters: Counters,
    dead_letter_error: Option<Arc<str>>,
}

/// Records that are durable as *archiving*, and wait for their dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRange {
    /// Their offsets. Some may have no record.
    pub span: Span,
    /// How often they were delivered.
    pub delivery_count: i16,
    /// Why they are delivered no more.
    pub cause: DeadCause,
}

/// Why a record becomes a dead letter. It is not stored: after a load, a record at the delivery limit counts as exhausted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadCause {
    /// A member has rejected it.
    Rejected,
    /// It has reached `share.delivery.count.limit`.
    Exhausted,
}

impl SharePartition {
    /// One that begins at `start`. That is its first change.
    #[must_use]
    pub fn new(config: ShareConfig, start: Offset) -> Self {
        let mut new = Self::at(config, start);
        if !mutant!(StartOffsetNotWritten) {
            new.next_change();
        }
        new
    }

    /// The settings of its group.
    #[must_use]
    pub const fn config(&self) -> &ShareConfig {
        &self.config
    }

    /// Takes new settings. Running locks and back-offs keep their ends.
    pub fn configure(&mut self, config: ShareConfig) {
        self.config = config;
        self.forgo_dead_letters();
    }

    /// The first unfinished offset.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.ranges.start()
    }

    /// What has happened since the load.
    #[must_use]
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// Applies all acknowledgements or none. Those below `log_start` are passed over. Returns the change that the answer
    /// waits for, which is 0 if nothing has to be stored.
    ///
    /// # Errors
    /// INVALID_RECORD_STATE if the member does not hold an offset, or renews in a group that does not allow it. As in Kafka,
    /// INVALID_REQUEST for an offset behind the records in flight, if there are any.
    pub fn acknowledge(
        &mut self,
        now: Mono,
        member: &str,
        acks: &ShareAcks,
        log_start: Offset,
    ) -> Result<u64, ErrorCode> {
        self.follow_log_start(log_start);
        let spans = acks.as_slice().iter();
        let spans = spans.map(|it| (it.first.max(log_start)..it.last.next(), it.kind));
        let spans = spans.filter(|(span, _)| !span.is_empty());
        let mut floor = self.ranges.start();
        for (span, kind) in spans.clone() {
            if span.end > self.ranges.end() && self.ranges.start() < self.ranges.end() {
                return Err(ErrorCode::InvalidRequest);
            }
            let is_refused = kind == AckKind::Renew && !self.config.renew_enable;
            if is_refused || span.start < floor || !self.holds(member, &span) {
                return Err(ErrorCode::InvalidRecordState);
            }
            floor = span.end;
        }
        let is_stored = spans.clone().any(|(_, kind)| kind != AckKind::Renew);
        let change = if is_stored { self.next_change() } else { 0 };
        for (span, kind) in spans {
            let mut verdict = Verdict::new(&self.config, &mut self.counters, change);
            let mut due = self.due;
            self.ranges.change(span, |range| {
                verdict.acknowledge(now, range, kind);
                due = due.into_iter().chain(range.state.until()).min();
            });
            self.due = due;
        }
        self.ranges.trim();
        self.invariants();
        Ok(change)
    }

    /// The session of a member has ended: what it holds is available again, without a back-off.
    pub fn release(&mut self, member: &str) {
        let count = self.end_attempts(|state| state.is_held_by(member));
        self.counters.released += count;
        self.invariants();
    }

    /// When [`Self::tick`] is wanted.
    #[must_use]
    pub const fn deadline(&self) -> Option<Mono> {
        self.due
    }

    /// Ends the locks and the back-offs that have run out.
    pub fn tick(&mut self, now: Mono) {
        if self.due.is_none_or(|due| now < due) {
            return;
        }
        let is_over = |state: &State| state.until().is_some_and(|until| until <= now);
        let count = self.end_attempts(|state| state.is_held() && is_over(state));
        self.counters.timed_out += count;
        self.ranges.change_all(|range| {
            if is_over(&range.state) {
                range.state = State::Available;
            }
        });
        self.rearm();
        self.invariants();
    }

    /// Finishes all offsets below the log start, whoever holds them.
    pub fn follow_log_start(&mut self, log_start: Offset) {
        let start = self.ranges.start();
        if log_start <= start {
            return;
        }
        let (change, expired) = (self.next_change(), &mut self.counters.expired);
        self.ranges.extend_to(log_start);
        self.ranges.change(start..log_start, |range| {
            if !range.state.is_finished() {
                *expired += range.records();
                range.finish(change);
            }
        });
        self.ranges.trim();
        self.invariants();
    }

    /// The records whose dead letters may be written now, in order.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadRange> {
        let durable = self.ranges.iter().filter(|it| it.changed <= self.confirmed);
        durable.filter_map(|range| {
            let State::Archiving(cause) = range.state else {
                return None;
            };
            Some(DeadRange {
                span: range.span.clone(),
                delivery_count: range.attempts,
                cause,
            })
        })
    }

    /// The dead letters of these offsets are committed. Those that are *archiving* are finished.
    pub fn dead_letters_written(&mut self, span: Span) {
        self.counters.dead += self.finish_archiving(span);
    }

    /// Dead letters can not be written, for this reason. Their records stay unfinished.
    pub fn dead_letters_failed(&mut self, reason: Arc<str>) {
        self.dead_letter_error = Some(reason);
    }

    /// How many records wait for dead letters that can not be written.
    #[must_use]
    pub fn blocked_dead_letters(&self) -> u64 {
        let blocked = self
            .dead_letter_error
            .iter()
            .flat_map(|_| self.dead_letters());
        blocked
            .map(|it| it.span.end.0.abs_diff(it.span.start.0))
            .sum()
    }

    /// Whether a member holds a record, or a dead letter is on its way. Otherwise a load gives the same state.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let can_write = self.dead_letter_error.is_none();
        let mut states = self.ranges.iter().map(|it| &it.state);
        states.any(|it| it.is_held() || (can_write && matches!(it, State::Archiving(_))))
    }

    /// Whether a record waits for the end of its back-off.
    #[must_use]
    pub fn has_delayed(&self) -> bool {
        self.ranges.count(|it| matches!(it, State::Delayed { .. })) > 0
    }

    /// What an operator is told.
    #[must_use]
    pub fn view(&self, now: Mono) -> PartitionView {
        let ranges = self.ranges.iter().filter_map(|range| {
            let (state, holder) = match &range.state {
                State::Available => (RangeState::Available, None),
                State::Delayed { .. } => (RangeState::Delayed, None),
                State::Held { member, .. } => (RangeState::Held, Some(Arc::clone(member))),
                State::Archiving(_) => (RangeState::Archiving, None),
                State::Finished => return None,
            };
            let left = range.state.until().unwrap_or(now).since(now);
            Some(RangeView {
                first: range.span.start,
                last: range.span.end - 1,
                state,
                holder,
                attempts: range.attempts,
                left_ms: i64::try_from(left.as_millis()).unwrap_or(i64::MAX),
            })
        });
        PartitionView {
            start: self.ranges.start(),
            end: self.ranges.end(),
            finished: self.ranges.count(State::is_finished).unsigned_abs(),
            ranges: ranges.collect(),
            counters: self.counters,
            dead_letter_error: self.dead_letter_error.clone(),
        }
    }

    fn at(config: ShareConfig, start: Offset) -> Self {
        Self {
            config,
            ranges: Ranges::at(start),
            due: None,
            changes: 0,
            confirmed: 0,
            whole_until: 0,
            counters: Counters::default(),
            dead_letter_error: None,
        }
    }

    /// What holds between any two calls, whatever was loaded or acknowledged.
    fn invariants(&self) {
        self.ranges.invariants();
        assert!(
            self.confirmed.max(self.whole_until) <= self.changes,
            "changes are numbered in order"
        );
        debug_assert!(
            self.ranges.iter().all(|it| it.changed <= self.changes),
            "a change that is not counted is never written"
        );
        let mut ends = self.ranges.iter().filter_map(|it| it.state.until());
        debug_assert!(
            ends.all(|until| self.due.is_some_and(|due| due <= until)),
            "a tick comes for each lock and each back-off"
        );
    }

    const fn next_change(&mut self) -> u64 {
        self.changes += 1;
        self.changes
    }

    /// Whether a member holds all of a span that does not begin before the start offset.
    fn holds(&self, member: &str, span: &Span) -> bool {
        let ranges = self.ranges.from(span.start);
        let mut ranges = ranges.take_while(|it| it.span.start < span.end);
        let is_own = |state: &State| match mutant!(AnybodyAcknowledges) {
            true => state.is_held(),
            false => state.is_held_by(member),
        };
        span.end <= self.ranges.end() && ranges.all(|it| is_own(&it.state))
    }

    /// Ends the attempts of the held records that are chosen. Returns their number.
    fn end_attempts(&mut self, is_chosen: impl Fn(&State) -> bool) -> u64 {
        let count = self.ranges.count(&is_chosen);
        if count > 0 {
            let change = self.next_change();
            let mut verdict = Verdict::new(&self.config, &mut self.counters, change);
            self.ranges.change_all(|range| {
                if is_chosen(&range.state) {
                    verdict.end_attempt(range, State::Available);
                }
            });
            self.ranges.trim();
        }
        count.unsigned_abs()
    }

    /// Nothing stays *archiving* in a group without dead letters.
    fn forgo_dead_letters(&mut self) {
        if self.config.dead_letters.is_none() {
            self.finish_archiving(self.ranges.start()..self.ranges.end());
        }
    }

    /// Returns how many offsets it finishes.
    fn finish_archiving(&mut self, span: Span) -> u64 {
        let (change, mut count) = (self.changes + 1, 0);
        self.ranges.change(span, |range| {
            if matches!(range.state, State::Archiving(_)) {
                count += range.records();
                range.finish(change);
            }
        });
        self.ranges.trim();
        self.changes += u64::from(count > 0);
        self.dead_letter_error = None;
        self.invariants();
        count
    }

    fn arm(&mut self, at: Mono) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn rearm(&mut self) {
        self.due = self.ranges.iter().filter_map(|it| it.state.until()).min();
    }
}

/// What becomes of held records in one change.
struct Verdict<'a> {
    config: &'a ShareConfig,
    counters: &'a mut Counters,
    change: u64,
}

impl<'a> Verdict<'a> {
    const fn new(config: &'a ShareConfig, counters: &'a mut Counters, change: u64) -> Self {
        Self {
            config,
            counters,
            change,
        }
    }

    fn acknowledge(&mut self, now: Mono, range: &mut Range, kind: AckKind) {
        assert!(range.state.is_held(), "all spans were checked first");
        let records = range.records();
        match kind {
            AckKind::Gap => range.finish(self.change),
            AckKind::Accept => {
                self.counters.accepted += records;
                range.finish(self.change);
            }
            AckKind::Release => {
                self.counters.released += records;
                self.end_attempt(range, released(self.config, now, range.attempts));
            }
            AckKind::Reject => {
                self.counters.rejected += records;
                self.give_up(range, DeadCause::Rejected);
            }
            AckKind::Renew => {
                self.counters.renewed += records;
                if let State::Held { until, .. } = &mut range.state {
                    *until = now.plus_ms(self.config.lock_duration_ms.into());
                }
            }
        }
    }

    /// The records get the state `next`, unless this was their last attempt.
    fn end_attempt(&mut self, range: &mut Range, next: State) {
        assert!(range.attempts > 0, "a running attempt is counted");
        if range.attempts >= self.config.delivery_count_limit {
            self.counters.exhausted += range.records();
            if self.config.dead_letters.is_none() {
                self.counters.discarded += range.records();
            }
            self.give_up(range, DeadCause::Exhausted);
        } else {
            (range.state, range.changed) = (next, self.change);
        }
    }

    fn give_up(&self, range: &mut Range, cause: DeadCause) {
        if self.config.dead_letters.is_some() {
            (range.state, range.peers, range.changed) = (State::Archiving(cause), 0, self.change);
        } else {
            range.finish(self.change);
        }
    }
}

/// The state of a record that is released after so many attempts. The back-off doubles with each.
fn released(config: &ShareConfig, now: Mono, attempts: i16) -> State {
    let factor = 1 << (attempts - 1).clamp(0, 32);
    let backoff_ms = config.backoff_ms.saturating_mul(factor);
    match backoff_ms.min(config.backoff_max_ms) {
        ..=0 => State::Available,
        ms => State::Delayed {
            until: now.plus_ms(ms),
        },
    }
}
