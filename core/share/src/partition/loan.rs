//! How a member gets records: its host shows the share-partition one batch after another.
//!
//! ```text
//! begin_loan - next_wanted - offer or skip - next_wanted - ... - lend
//! ```

use std::sync::Arc;

use chronik_model::{Mono, Offset, mutant};

use super::ranges::{Span, State};
use super::{Acquired, RangeState, SharePartition};

/// The records that one member is about to get of one partition. Nothing is locked before [`SharePartition::lend`].
#[derive(Debug)]
pub struct Loan {
    taken: Vec<Acquired>,
    count: i64,
    /// It ends with the batch in which it reaches so many records.
    enough: i64,
    /// It never has more records.
    most: i64,
    /// How many more offsets may come into flight.
    room: i64,
    /// Set if it is for records that have failed so often.
    suspects: Option<i16>,
    /// It passes over records whose next attempt is their last.
    passes_last: bool,
    /// It has such a record, and so no other.
    has_last: bool,
    /// All offsets before this one were offered.
    offered: Offset,
    /// It takes no offset from this one on.
    end: Offset,
}

impl Loan {
    /// The offsets so far, in order.
    #[must_use]
    pub fn taken(&self) -> &[Acquired] {
        &self.taken
    }

    /// Their number.
    #[must_use]
    pub fn count(&self) -> u32 {
        u32::try_from(self.count).unwrap_or(u32::MAX)
    }

    /// Leaves out last attempts, as the member gets other records beside these.
    pub const fn pass_last_attempts(&mut self) {
        self.passes_last = true;
    }

    /// Whether it is a last attempt, beside which the member must get nothing.
    #[must_use]
    pub const fn is_last_attempt(&self) -> bool {
        self.has_last
    }

    /// Takes the first offsets of `span`, which were delivered `attempts` times. `suspect` is the most that one delivery may
    /// have of them, if there is such a limit. Returns how many it takes.
    fn take(&mut self, span: Span, attempts: i16, suspect: Option<i64>) -> i64 {
        let kind = suspect.map(|_| attempts);
        if self.count == 0 {
            self.suspects = kind;
            self.most = self.most.min(suspect.unwrap_or(i64::MAX));
        } else if self.suspects != kind {
            self.most = self.count;
        }
        let count = span.end.since(span.start).min(self.most - self.count);
        if count <= 0 {
            return 0;
        }
        let (first, last) = (span.start, span.start + (count - 1));
        let delivery_count = attempts.saturating_add(1);
        match self.taken.last_mut() {
            Some(it) if it.last.next() == first && it.delivery_count == delivery_count => {
                it.last = last;
            }
            Some(_) | None => self.taken.push(Acquired {
                first,
                last,
                delivery_count,
            }),
        }
        self.count += count;
        count
    }
}

impl SharePartition {
    /// Begins a loan. Without `is_record_limit`, it may pass `max_records` up to the end of a batch.
    #[must_use]
    pub fn begin_loan(&self, max_records: u32, is_record_limit: bool) -> Loan {
        let (locks, enough) = (self.config.max_record_locks.into(), max_records.into());
        let free = i64::saturating_sub(locks, self.ranges.count(RangeState::Held));
        let end = self
            .order
            .as_ref()
            .and_then(|it| it.end_of_lending(&self.ranges));
        Loan {
            taken: Vec::new(),
            count: 0,
            enough,
            most: if is_record_limit {
                free.min(enough)
            } else {
                free
            },
            room: if self.is_scanned() { 0 } else { self.room() },
            suspects: None,
            passes_last: false,
            has_last: false,
            offered: Offset::ZERO,
            end: end.unwrap_or(Offset(i64::MAX)),
        }
    }

    /// The lowest offset that a loan could still take. The log may not have it yet.
    #[must_use]
    pub fn next_wanted(&self, loan: &Loan) -> Option<Offset> {
        if loan.count >= loan.enough.min(loan.most) {
            return None;
        }
        let mut available = self.ranges.of(RangeState::Available, loan.offered);
        let available = available.find(|it| !(loan.passes_last && self.is_last(it.attempts)));
        let end = self.ranges.end();
        let new = (loan.room > 0 && loan.offered <= end).then_some(end);
        let wanted = available.map(|it| it.span.start.max(loan.offered)).or(new);
        wanted.filter(|it| *it < loan.end)
    }

    /// The lowest offset that a member would get now.
    #[must_use]
    pub fn first_available(&self) -> Option<Offset> {
        self.next_wanted(&self.begin_loan(1, true))
    }

    /// Shows a loan the batch that has its [next wanted](Self::next_wanted) offset. Returns how many offsets it takes.
    pub fn offer(&mut self, batch: Span, loan: &mut Loan) -> i64 {
        let (before, batch) = (loan.count, batch.start..batch.end.min(loan.end));
        let inside = self.ranges.within(batch.clone());
        for range in inside.filter(|it| it.state == State::Available) {
            let span = range.span.start.max(batch.start)..range.span.end.min(batch.end);
            let is_last = self.is_last(range.attempts);
            if !(is_last && loan.passes_last) {
                let suspect = self.limit_for(range.attempts, range.peers);
                let taken = loan.take(span, range.attempts, suspect);
                loan.has_last |= is_last && taken > 0;
            }
        }
        let end = self.ranges.end();
        if batch.contains(&end) {
            let taken = loan.take(end..batch.end.min(end + loan.room), 0, None);
            loan.room -= taken;
            self.ranges.extend_to(end + taken);
        }
        loan.offered = batch.end;
        loan.count - before
    }

    /// Finishes offsets that have no record for members: gaps between batches, markers, and aborted batches. `span` begins
    /// with the [next wanted](Self::next_wanted) offset.
    pub fn skip(&mut self, span: Span) {
        assert!(span.start <= self.ranges.end(), "no offset is passed over");
        let change = self.next_change();
        if !self.is_scanned() {
            self.ranges.finish_to(span.end, change);
        }
        self.ranges.change(span, |range| {
            if matches!(
                range.state,
                State::Available | State::Blocked | State::Delayed { .. } | State::Soon { .. }
            ) {
                range.finish(change);
            }
        });
        self.settle();
    }

    /// Locks the records of a loan for a member.
    pub fn lend(&mut self, now: Mono, member: &Arc<str>, loan: Loan) -> Vec<Acquired> {
        assert!(loan.count <= loan.most.max(0), "a loan keeps its limit");
        let until = now.plus_ms(self.config.lock_duration_ms.into());
        let peers = loan.count();
        for taken in &loan.taken {
            self.ranges.change(taken.first..taken.last.next(), |range| {
                assert_eq!(range.state, State::Available, "a record has one holder");
                let member = Arc::clone(member);
                range.state = State::Held { member, until };
                (range.attempts, range.peers) = (taken.delivery_count, peers);
            });
            self.arm(until);
        }
        self.counters.acquired += u64::from(peers);
        self.ranges.narrow(RangeState::Available);
        self.settle();
        loan.taken
    }

    /// Whether the attempt after so many is the last.
    fn is_last(&self, attempts: i16) -> bool {
        attempts >= (self.config.delivery_count_limit - 1).max(1)
            && !mutant!(BadRecordTakesItsBatch)
    }

    /// From half the delivery limit on, each attempt has half the records of the one before, and the last attempt has one. So
    /// one bad record does not use up the attempts of all that came with it.
    fn limit_for(&self, attempts: i16, peers: u32) -> Option<i64> {
        let limit = self.config.delivery_count_limit;
        if self.is_last(attempts) {
            Some(1)
        } else if attempts < 2 || mutant!(BadRecordTakesItsBatch) {
            None
        } else {
            (attempts >= limit - limit / 2).then(|| i64::from(peers / 2).max(1))
        }
    }
}
