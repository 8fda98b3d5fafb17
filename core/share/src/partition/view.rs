//! What members and operators are told of a share-partition.

use std::sync::Arc;

use chronik_model::{Mono, Offset};

use super::ranges::State;
use super::{SharePartition, Span};
use crate::state::Supplement;

/// Most blocks and most keys of a view.
const MAX_LISTED: usize = 100;

/// Offsets that a member has acquired with one ShareFetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// The number of this delivery, from 1.
    pub delivery_count: i16,
}

/// A share-partition as its leader has it in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionView {
    /// No unfinished or waiting offset comes before it.
    pub start: Offset,
    /// No offset from here on has been delivered.
    pub end: Offset,
    /// Offsets between `start` and `end` that are not in flight: they are finished, or wait in the log.
    pub finished: u64,
    /// How many of those are in a back-off.
    pub delayed_in_log: u64,
    /// How many of them wait for other records of their keys.
    pub blocked_in_log: u64,
    /// The first of either.
    pub first_in_log: Option<Offset>,
    /// No further record comes into flight, since the state has no room for more records in a back-off.
    pub is_full: bool,
    /// The unfinished offsets between `start` and `end`, in order.
    pub ranges: Vec<RangeView>,
    /// What has happened since the leader has loaded the state.
    pub counters: Counters,
    /// Why the last dead letter could not be written, until one is.
    pub dead_letter_error: Option<Arc<str>>,
    /// The waiting, cancelled and lost records, as the next write stores them, but without the chunks.
    pub supplement: Supplement,
    /// The blocks in which the next 100 records become due, by their earliest. After a load, some are not known yet.
    pub next_blocks: Vec<WaitingBlock>,
    /// The 100 keys with the most records behind their first.
    pub blocking_keys: Vec<BlockingKey>,
}

/// Offsets among which some records wait for their time: those behind the cursor that are not cancelled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingBlock {
    /// The offsets.
    pub span: Span,
    /// Records up to this timestamp were due, in ms since 1970.
    pub cursor_ms: i64,
    /// No waiting record of them has an earlier timestamp, in ms since 1970.
    pub earliest_ms: i64,
}

/// A key with several unfinished records. The leader has only its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockingKey {
    /// The offset of its first unfinished record.
    pub first: Offset,
    /// How many others it has.
    pub behind: u64,
}

/// Unfinished offsets that are alike.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeView {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// What they wait for.
    pub state: RangeState,
    /// The member that holds them, if they are [`RangeState::Held`].
    pub holder: Option<Arc<str>>,
    /// Deliveries so far, a running one included.
    pub attempts: i16,
    /// Until the lock or the back-off ends, in ms; otherwise 0.
    pub left_ms: i64,
}

/// What unfinished records wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeState {
    /// For a member that fetches.
    Available,
    /// For another record of their key.
    Blocked,
    /// For the end of their back-off.
    Delayed,
    /// For the acknowledgement of their holder.
    Held,
    /// For their dead letters to be written.
    Archiving,
}

/// Numbers of records, by what has happened to them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Deliveries.
    pub acquired: u64,
    /// Acknowledged as processed.
    pub accepted: u64,
    /// Given back by an acknowledgement, or by the end of a session.
    pub released: u64,
    /// Acknowledged as not to be processed.
    pub rejected: u64,
    /// Locks that were restarted.
    pub renewed: u64,
    /// Locks that have run out.
    pub timed_out: u64,
    /// Finished by `share.delivery.count.limit`.
    pub exhausted: u64,
    /// Those of them whose group has no dead letters.
    pub discarded: u64,
    /// Unfinished when the log start passed them, or waiting when compaction removed them.
    pub expired: u64,
    /// Written as dead letters.
    pub dead: u64,
}

impl SharePartition {
    /// What an operator is told.
    #[must_use]
    pub fn view(&self, now: Mono) -> PartitionView {
        let ranges = self.ranges.iter().filter_map(|range| {
            let holder = match &range.state {
                State::Held { member, .. } => Some(Arc::clone(member)),
                State::Available
                | State::Blocked
                | State::Delayed { .. }
                | State::Soon { .. }
                | State::Archiving(_)
                | State::Finished => None,
            };
            let left = range.state.until().unwrap_or(now).since(now);
            Some(RangeView {
                first: range.span.start,
                last: range.span.end - 1,
                state: range.state.kind()?,
                holder,
                attempts: range.attempts,
                left_ms: i64::try_from(left.as_millis()).unwrap_or(i64::MAX),
            })
        });
        let (start, end) = (self.ranges.start(), self.ranges.end());
        let (supplement, (delayed, behind)) = (self.supplement(), self.spill.counts());
        PartitionView {
            start,
            end,
            delayed_in_log: delayed,
            blocked_in_log: behind.saturating_add(supplement.in_backlog()),
            first_in_log: self.first_in_log(),
            is_full: !self.spill.is_empty() && self.free_locks() > 0 && self.room() <= 0,
            finished: (end.since(start) - self.ranges.unfinished()).unsigned_abs(),
            ranges: ranges.collect(),
            counters: self.counters,
            dead_letter_error: self.dead_letter_error.clone(),
            supplement,
            next_blocks: self.schedule.next_blocks(MAX_LISTED),
            blocking_keys: self
                .order
                .iter()
                .flat_map(|it| it.blocking(MAX_LISTED, &self.parked))
                .collect(),
        }
    }
}

impl std::ops::AddAssign for Counters {
    fn add_assign(&mut self, other: Self) {
        self.acquired += other.acquired;
        self.accepted += other.accepted;
        self.released += other.released;
        self.rejected += other.rejected;
        self.renewed += other.renewed;
        self.timed_out += other.timed_out;
        self.exhausted += other.exhausted;
        self.discarded += other.discarded;
        // A restored state can name any number.
        self.expired = self.expired.saturating_add(other.expired);
        self.dead += other.dead;
    }
}
