//! What the state coordinator keeps of a share-partition. Locks and back-offs are not among it.

use chronik_model::config::ShareConfig;
use chronik_model::{LeaderEpoch, Mono, Offset, mutant};

use super::ranges::{Range, State};
use super::{DeadCause, MAX_SPAN, SharePartition, released};
use crate::state::{DeliveryState, StateEpoch, StateWrite, StoredRange};

impl SharePartition {
    /// A share-partition as it was stored. Offsets between the ranges are available.
    #[must_use]
    pub fn load(config: ShareConfig, start: Offset, stored: &[StoredRange]) -> Self {
        let mut loaded = Self::at(config, start);
        let limit = loaded.config.delivery_count_limit;
        for stored in stored {
            let span = stored.first..stored.end.min(start + MAX_SPAN);
            if span.is_empty() {
                continue;
            }
            let attempts = stored.delivery_count.max(0);
            let peers = u32::try_from(span.end.since(span.start)).unwrap_or(u32::MAX);
            let like = match stored.state {
                DeliveryState::Available if attempts == 0 => (State::Available, 0, 0),
                DeliveryState::Available => (State::Available, attempts, peers),
                DeliveryState::Archiving if attempts >= limit => {
                    (State::Archiving(DeadCause::Exhausted), attempts, 0)
                }
                DeliveryState::Archiving => (State::Archiving(DeadCause::Rejected), attempts, 0),
                DeliveryState::Acknowledged | DeliveryState::Archived => (State::Finished, 0, 0),
            };
            loaded.ranges.extend_to(span.end);
            loaded.ranges.change(span, |range| {
                (range.state, range.attempts, range.peers) = like.clone();
            });
        }
        loaded.ranges.trim();
        loaded.forgo_dead_letters();
        loaded.invariants();
        loaded
    }

    /// Forgets everything from `end` on, where other records have taken the place of those that the state is about.
    pub fn cut(&mut self, end: Offset) {
        if end < self.ranges.end() {
            self.ranges.cut(end);
            self.whole_until = self.next_change();
        }
        self.invariants();
    }

    /// Asks for a write, which stores the leader epoch, if the state is about records of a log that ends at `log_end`.
    /// A later leader needs that epoch to know where to [cut](Self::cut).
    pub fn store_epoch(&mut self, log_end: Offset) {
        if (Offset(1)..=log_end).contains(&self.ranges.end()) {
            self.next_change();
        }
    }

    /// Begins the back-off of all loaded records that were delivered before.
    pub fn back_off(&mut self, now: Mono) {
        let config = &self.config;
        self.ranges.change_all(|range| {
            if range.state == State::Available && range.attempts > 0 {
                range.state = released(config, now, range.attempts);
            }
        });
        self.rearm();
        if self.due.is_some() {
            // The write stores the leader epoch, by which the next load knows that the back-off has run.
            self.next_change();
        }
        self.invariants();
    }

    /// The number of the last change that has to be stored. It only rises.
    #[must_use]
    pub const fn last_change(&self) -> u64 {
        self.changes
    }

    /// All changes up to this number are durable.
    #[must_use]
    pub const fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// All changes that are not confirmed. It holds those up to [`Self::last_change`].
    #[must_use]
    pub fn write(&self, state_epoch: StateEpoch, leader_epoch: LeaderEpoch) -> StateWrite {
        let whole = self.whole_until > self.confirmed;
        let since = match mutant!(WriteHasLastChangeOnly) {
            true => self.changes.saturating_sub(1),
            false => self.confirmed,
        };
        let changed = self.ranges.iter().filter(|it| whole || it.changed > since);
        StateWrite {
            state_epoch,
            leader_epoch,
            start_offset: self.ranges.start(),
            ranges: changed.filter_map(stored).collect(),
            whole,
        }
    }

    /// The write that was made at this [change](Self::last_change) is committed.
    pub fn confirm(&mut self, change: u64) {
        assert!(change <= self.changes, "only a write is confirmed");
        self.confirmed = self.confirmed.max(change);
    }
}

/// A running attempt does not count yet. `None` for offsets of which nothing has to be known.
fn stored(range: &Range) -> Option<StoredRange> {
    let (state, delivery_count) = match range.state {
        State::Available | State::Delayed { .. } => (DeliveryState::Available, range.attempts),
        State::Held { .. } => (DeliveryState::Available, range.attempts - 1),
        State::Archiving(_) => (DeliveryState::Archiving, range.attempts),
        State::Finished => (DeliveryState::Acknowledged, 0),
    };
    let is_new = state == DeliveryState::Available && delivery_count == 0;
    (!is_new).then_some(StoredRange {
        first: range.span.start,
        end: range.span.end,
        state,
        delivery_count,
    })
}
