//! When a call is repeated, and which answer counts.
//!
//! ```text
//!            sent              ended
//!  --> Due ---------> Sent ------------>
//!       ^              | |
//!       |--------------' | paused after a failure
//!       | another leader v
//!       '------------ Resting      for 10 ms to 1 s, or until metadata changes
//! ```

use std::collections::BTreeMap;

use chronik_model::{Mono, NodeId};

/// The first pause after a failure. It doubles with each further one.
const FIRST_PAUSE_MS: i64 = 10;
const LONGEST_PAUSE_MS: i64 = 1_000;

/// The calls of one kind that have not ended, by a key of their owner.
#[derive(Debug)]
pub(crate) struct Tries<K> {
    open: BTreeMap<K, Progress>,
    /// To be sent at the end of this step. Some may not count by then.
    due: Vec<Try<K>>,
    /// How many tries there were so far.
    serials: u64,
    /// No pause ends before this.
    retry_at: Option<Mono>,
}

/// One try of a call. It counts until the call ends or is tried again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Try<K> {
    pub(crate) key: K,
    serial: u64,
}

#[derive(Debug, Default)]
struct Progress {
    /// Of the newest try.
    serial: u64,
    state: TryState,
    failures: u32,
}

#[derive(Debug, Default, Clone, Copy)]
enum TryState {
    #[default]
    Due,
    Sent(NodeId),
    Resting(Mono),
}

impl<K> Default for Tries<K> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            due: Vec::new(),
            serials: 0,
            retry_at: None,
        }
    }
}

impl<K: Ord + Clone> Tries<K> {
    /// Makes a call due, for the first time or again.
    pub(crate) fn begin(&mut self, key: K) {
        self.serials += 1;
        let serial = self.serials;
        let progress = self.open.entry(key.clone()).or_default();
        (progress.serial, progress.state) = (serial, TryState::Due);
        self.due.push(Try { key, serial });
    }

    /// Nothing of a call is repeated or counts any more.
    pub(crate) fn end(&mut self, key: &K) {
        self.open.remove(key);
    }

    pub(crate) fn counts(&self, tried: &Try<K>) -> bool {
        let progress = self.open.get(&tried.key);
        progress.is_some_and(|it| it.serial == tried.serial)
    }

    pub(crate) const fn are_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Takes the tries that are due and count.
    pub(crate) fn take_due(&mut self) -> Vec<Try<K>> {
        let mut due = std::mem::take(&mut self.due);
        due.retain(|it| self.counts(it));
        due
    }

    /// A try that counts leaves for a node.
    pub(crate) fn note_sent(&mut self, tried: &Try<K>, to: NodeId) {
        self.progress(tried).state = TryState::Sent(to);
    }

    /// A try that counts has failed, and the call rests. Returns how often it has failed.
    pub(crate) fn pause(&mut self, now: Mono, tried: &Try<K>) -> u32 {
        let progress = self.progress(tried);
        let until = now.plus_ms(LONGEST_PAUSE_MS.min(FIRST_PAUSE_MS << progress.failures.min(16)));
        let failures = progress.failures.saturating_add(1);
        (progress.state, progress.failures) = (TryState::Resting(until), failures);
        self.retry_at = self.retry_at.into_iter().chain([until]).min();
        failures
    }

    /// When [`Self::wake`] is wanted.
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    /// Ends the pauses that are over.
    pub(crate) fn wake(&mut self, now: Mono) {
        if self.retry_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let mut next: Option<Mono> = None;
        self.repeat_where(|_, state| match state {
            TryState::Resting(until) if until > now => {
                next = next.into_iter().chain([until]).min();
                false
            }
            TryState::Resting(_) => true,
            TryState::Due | TryState::Sent(_) => false,
        });
        // Each look goes through all calls.
        self.retry_at = next.map(|at| at.max(now.plus_ms(FIRST_PAUSE_MS)));
    }

    /// Metadata has changed. Ends all pauses, and the waits for nodes that lead no more.
    pub(crate) fn redirect(&mut self, leader: impl Fn(&K) -> Option<NodeId>) {
        self.retry_at = None;
        self.repeat_where(|key, state| match state {
            TryState::Sent(to) => leader(key) != Some(to),
            TryState::Resting(_) => true,
            TryState::Due => false,
        });
    }

    fn repeat_where(&mut self, mut is_due: impl FnMut(&K, TryState) -> bool) {
        let chosen = self.open.iter().filter(|(key, it)| is_due(key, it.state));
        for key in chosen.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.begin(key);
        }
    }

    fn progress(&mut self, tried: &Try<K>) -> &mut Progress {
        let progress = self.open.get_mut(&tried.key);
        let progress = progress.filter(|it| it.serial == tried.serial);
        progress.expect("the try counts")
    }
}
