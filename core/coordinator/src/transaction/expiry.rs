//! When idle transactional ids expire. A pass over all ids finds them, because a timer for each would double its memory.

use std::sync::Arc;

use chronik_model::Mono;

use super::ids::TransactionalIds;

/// Ids that one step of a pass looks at.
const STEP_IDS: usize = 256;
/// The longest pause between two passes, which is Kafka's interval.
const MAX_PAUSE_MS: i64 = 3_600_000;
/// With a short expiration, the pause is one part in so many of that.
const PAUSE_SHARE: i64 = 100;

/// The passes over the ids of one coordinator.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    next_pass: Option<Mono>,
    /// Of a pass that is under way: when its last step was, and the last id that it saw.
    running: Option<(Mono, Arc<str>)>,
}

impl Expiry {
    /// When [`Self::step`] is wanted.
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.running.as_ref().map(|it| it.0).or(self.next_pass)
    }

    /// An id may have expired by then.
    pub(super) fn look_at(&mut self, due: Mono) {
        self.next_pass = Some(self.next_pass.map_or(due, |it| it.min(due)));
    }

    /// The next ids that have been idle for `expiration_ms` when the wall clock is at `clock_ms`.
    pub(super) fn step(
        &mut self,
        now: Mono,
        clock_ms: i64,
        expiration_ms: i64,
        ids: &TransactionalIds,
    ) -> Vec<Arc<str>> {
        let after = self.running.take().map(|(_, id)| id);
        if after.is_none() {
            self.next_pass = None;
        }
        let pause_ms = (expiration_ms / PAUSE_SHARE).clamp(1, MAX_PAUSE_MS);
        let mut expired = Vec::new();
        for (number, (id, value)) in (1..=STEP_IDS).zip(ids.iter(after.as_deref())) {
            match value
                .updated_ms
                .saturating_add(expiration_ms)
                .saturating_sub(clock_ms)
            {
                _ if value.state.is_open() => {}
                ..=0 => expired.push(Arc::clone(id)),
                // A clock that was set back does not lengthen the wait.
                left_ms => self.look_at(now.plus_ms(left_ms.min(expiration_ms).max(pause_ms))),
            }
            if number == STEP_IDS {
                self.running = Some((now, Arc::clone(id)));
            }
        }
        expired
    }
}
