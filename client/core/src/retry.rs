//! The pauses between attempts.

use std::time::Duration;

use chronik_model::Mono;

/// Pauses that grow, up to a deadline.
#[derive(Debug)]
pub struct Backoff {
    deadline: Mono,
    pause: Duration,
}

impl Backoff {
    /// For attempts that begin before this time.
    #[must_use]
    pub const fn until(deadline: Mono) -> Self {
        Self {
            deadline,
            pause: FIRST_PAUSE,
        }
    }

    /// The pause before another attempt; `None` when the time is used up.
    pub fn next_pause(&mut self, now: Mono, random: u64) -> Option<Duration> {
        // Clients that fail together come back apart. As in Kafka, a pause varies by a fifth.
        let pause = self.pause * (80 + u32::try_from(random % 41).unwrap_or(20)) / 100;
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        (now + pause < self.deadline).then_some(pause)
    }
}

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(500);
