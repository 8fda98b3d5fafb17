//! What members and operators are told of a share-partition.

use std::sync::Arc;

use chronik_model::Offset;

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
    /// The first unfinished offset.
    pub start: Offset,
    /// No offset from here on has been delivered.
    pub end: Offset,
    /// Finished offsets between `start` and `end`.
    pub finished: u64,
    /// The unfinished offsets between `start` and `end`, in order.
    pub ranges: Vec<RangeView>,
    /// What has happened since the leader has loaded the state.
    pub counters: Counters,
    /// Why the last dead letter could not be written, until one is.
    pub dead_letter_error: Option<Arc<str>>,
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
    /// Unfinished when the log start passed them.
    pub expired: u64,
    /// Written as dead letters.
    pub dead: u64,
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
        self.expired += other.expired;
        self.dead += other.dead;
    }
}
