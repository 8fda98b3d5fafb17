//! With order by key, a lock outlives its leader: its end is stored before the member gets the record.
//!
//! Clients do not acknowledge at another leader. So the next one holds the record for nobody until that end, and its key waits.

use std::sync::Arc;

use chronik_model::{Mono, Offset, mutant};

use super::ranges::{Range, Span, State};
use super::{Acquired, RangeState, SharePartition};

/// Holds the records whose locks were loaded. It is longer than the id of any member.
const EARLIER_HOLDER: &str = "(a member, before the leader changed)";

impl SharePartition {
    /// Has the locks of records stored that were just lent. Returns the change that their reply waits for, if the group has order.
    pub fn store_locks(&mut self, lent: &[Acquired]) -> Option<u64> {
        self.stores_locks = self.config.is_ordered_by_key && !mutant!(LocksNotStored);
        let change = self.stores_locks.then(|| self.next_change())?;
        for it in lent {
            (self.ranges).change(it.first..it.last.next(), |range| range.changed = change);
        }
        Some(change)
    }

    /// Records that were lent are not sent after all. Those that the member still holds lose no attempt.
    pub fn take_back(&mut self, member: &str, lent: &[Acquired]) {
        let change = self.next_change();
        for it in lent {
            self.ranges.change(it.first..it.last.next(), |range| {
                if range.state.is_held_by(member) && range.attempts == it.delivery_count {
                    undo_attempt(range, change);
                }
            });
        }
        self.settle();
    }

    /// The state of records whose stored lock ends at this time.
    pub(super) fn load_lock(&mut self, until: Mono) -> State {
        self.arm(until);
        let member = Arc::from(EARLIER_HOLDER);
        State::Held { member, until }
    }

    pub(super) fn is_lock_stored(&self, state: &State) -> bool {
        (self.stores_locks && self.config.is_ordered_by_key) || state.is_held_by(EARLIER_HOLDER)
    }

    /// Ends the loaded locks that have run out. Their members could not acknowledge, so these attempts do not count.
    pub(super) fn end_loaded_locks(&mut self, now: Mono) {
        let held = self.ranges.of(RangeState::Held, Offset::ZERO);
        let over =
            held.filter(|it| it.state.is_held_by(EARLIER_HOLDER) && it.state.until() <= Some(now));
        let spans: Vec<Span> = over.map(|it| it.span.clone()).collect();
        for span in spans {
            let change = self.next_change();
            (self.ranges).change(span, |range| undo_attempt(range, change));
        }
    }
}

fn undo_attempt(range: &mut Range, change: u64) {
    (range.state, range.changed) = (State::Available, change);
    range.attempts -= 1;
    if range.attempts == 0 {
        range.peers = 0;
    }
}
