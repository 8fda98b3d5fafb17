//! What the shards and the controller want next, known without their locks: a tick, a commit, or the end of a turn.

use std::sync::atomic::{AtomicU64, Ordering};

use chronik_model::{Mono, Now};
use chronik_node::{Quorum, QuorumInput, Shard, ShardInput};

use super::Hub;

impl Hub {
    /// When the shards of a home loop want a tick, or the controller of a single server does.
    pub(crate) fn deadline(&self, home: usize, loop_count: usize) -> Option<Mono> {
        let homes = self.wishes.iter().skip(home).step_by(loop_count.max(1));
        let homes = homes.filter_map(|wishes| known_deadline(&wishes.deadline));
        let quorum = self.quorum_deadline();
        let quorum = quorum.filter(|_| home == 0);
        homes.chain(quorum).min()
    }

    /// When the controller wants a tick.
    fn quorum_deadline(&self) -> Option<Mono> {
        known_deadline(&self.quorum_deadline)
    }

    /// Steps the controller if its deadline has passed.
    fn tick_quorum(&self, now: Now) {
        if self.quorum_deadline().is_some_and(|due| due <= now.mono) {
            self.step_quorum(QuorumInput::Tick);
        }
    }

    /// Steps the shards of a home loop whose deadline has passed. Returns whether the caller has to see to a commit.
    pub(crate) fn tick(&self, now: Now, home: usize, loop_count: usize) -> bool {
        let mut wants_commit = false;
        if home == 0 {
            self.tick_quorum(now);
        }
        for index in (home..self.shards.len()).step_by(loop_count.max(1)) {
            let due = self
                .wishes
                .get(index)
                .is_some_and(|wishes| wishes.deadline.load(Ordering::Relaxed) <= now.mono.0);
            wants_commit |= due && self.take_turn(index, ShardInput::Tick, None);
        }
        wants_commit
    }

    /// Whether a shard has something for the journal.
    pub(crate) fn wants_commit(&self, index: usize) -> bool {
        let wishes = self.wishes.get(index);
        wishes.is_some_and(|wishes| wishes.commit.load(Ordering::Acquire))
    }

    /// Whether a shard wants to see its frames before they are written.
    pub(crate) fn has_followers(&self, index: usize) -> bool {
        let wishes = self.wishes.get(index);
        wishes.is_some_and(|wishes| wishes.followers.load(Ordering::Relaxed))
    }

    /// Whether a shard has something to do at the end of a turn.
    pub(crate) fn wants_end_turn(&self, index: usize) -> bool {
        let wishes = self.wishes.get(index);
        wishes.is_some_and(|wishes| wishes.end_turn.load(Ordering::Acquire))
    }

    /// Notes what a shard wants, which is locked; returns whether it has something for the journal.
    pub(super) fn note_wishes(&self, index: usize, shard: &Shard) -> bool {
        let wants_commit = shard.wants_commit();
        if let Some(wishes) = self.wishes.get(index) {
            wishes.commit.store(wants_commit, Ordering::Release);
            let wants_end_turn = shard.wants_end_turn();
            wishes.end_turn.store(wants_end_turn, Ordering::Release);
            wishes
                .followers
                .store(shard.has_followers(), Ordering::Relaxed);
            let deadline = shard.deadline().map_or(u64::MAX, |deadline| deadline.0);
            self.set_deadline(&wishes.deadline, index, deadline);
        }
        wants_commit
    }

    pub(super) fn note_deadline_of(&self, quorum: &Quorum) {
        let deadline = quorum.deadline().map_or(u64::MAX, |deadline| deadline.0);
        self.set_deadline(&self.quorum_deadline, 0, deadline);
    }

    fn set_deadline(&self, known: &AtomicU64, index: usize, deadline: u64) {
        let loops = self.loops();
        if is_sooner(known, deadline) && !loops.is_empty() {
            // Its home loop may sleep for longer.
            loops
                .iter()
                .skip(index % loops.len())
                .take(1)
                .for_each(|home| home.wake());
        }
    }
}

fn known_deadline(known: &AtomicU64) -> Option<Mono> {
    let deadline = known.load(Ordering::Relaxed);
    (deadline != u64::MAX).then_some(Mono(deadline))
}

/// Notes a deadline, and says whether it is before the one that was known.
fn is_sooner(known: &AtomicU64, deadline: u64) -> bool {
    known.load(Ordering::Relaxed) != deadline && deadline < known.swap(deadline, Ordering::Relaxed)
}
