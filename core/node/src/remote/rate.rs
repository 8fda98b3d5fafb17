//! A limit on bytes per second. Work is paid for afterwards, and the next waits until the debt is gone.

use std::time::Duration;

use chronik_model::Mono;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The debt is kept in bytes, so a limit that is raised counts at once. One that is lowered counts for later work.
#[derive(Debug, Default)]
pub(super) struct Rate {
    owed_bytes: u64,
    /// When so much was owed.
    at: Mono,
    /// The limit at that time, in bytes per second.
    limit: u64,
}

impl Rate {
    /// `limit` is in bytes per second.
    pub(super) fn charge(&mut self, now: Mono, limit: Option<u64>, bytes: u64) {
        let Some(limit) = limit else {
            return self.owed_bytes = 0;
        };
        let pace = u128::from(limit.max(self.limit));
        let paid = now.since(self.at).as_nanos().saturating_mul(pace) / NANOS_PER_SECOND;
        let left = (self.owed_bytes).saturating_sub(u64::try_from(paid).unwrap_or(u64::MAX));
        (self.owed_bytes, self.at, self.limit) = (left.saturating_add(bytes), now, limit);
    }

    /// Until when further work has to wait, if it has to.
    pub(super) fn blocks_until(&self, now: Mono, limit: Option<u64>) -> Option<Mono> {
        let pace = u128::from(limit?.max(self.limit).max(1));
        let nanos = u128::from(self.owed_bytes) * NANOS_PER_SECOND / pace;
        let wait = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        Some(self.at + wait).filter(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_limit_does_not_bring_back_a_debt_that_is_paid() {
        let at = |ms| Mono::default().plus_ms(ms);
        let mut rate = Rate::default();
        rate.charge(at(0), Some(1_000), 1_000);
        assert_eq!(rate.blocks_until(at(0), Some(1_000)), Some(at(1_000)));
        assert_eq!(rate.blocks_until(at(0), Some(2_000)), Some(at(500)));
        assert_eq!(rate.blocks_until(at(1_000), Some(1)), None);
        rate.charge(at(1_000), Some(1), 2);
        assert_eq!(rate.blocks_until(at(1_000), Some(1)), Some(at(3_000)));
    }
}
