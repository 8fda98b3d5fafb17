//! A limit on bytes per second. Work is paid for afterwards, and the next waits until the debt is gone.

use std::time::Duration;

use chronik_model::Mono;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The debt is kept in bytes, so a limit that is raised counts at once.
#[derive(Debug, Default)]
pub(super) struct Rate {
    owed_bytes: u64,
    /// When so much was owed.
    at: Mono,
}

impl Rate {
    /// `limit` is in bytes per second.
    pub(super) fn charge(&mut self, now: Mono, limit: Option<u64>, bytes: u64) {
        let Some(limit) = limit else {
            return self.owed_bytes = 0;
        };
        let paid = now.since(self.at).as_nanos() * u128::from(limit) / NANOS_PER_SECOND;
        let left = (self.owed_bytes).saturating_sub(u64::try_from(paid).unwrap_or(u64::MAX));
        (self.owed_bytes, self.at) = (left.saturating_add(bytes), now);
    }

    /// Until when further work has to wait, if it has to.
    pub(super) fn blocks_until(&self, now: Mono, limit: Option<u64>) -> Option<Mono> {
        let nanos = u128::from(self.owed_bytes) * NANOS_PER_SECOND / u128::from(limit?.max(1));
        let wait = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        Some(self.at + wait).filter(|until| *until > now)
    }
}
