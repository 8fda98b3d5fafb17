//! Trying again, with growing pauses and an end.

use std::time::{Duration, Instant};

use crate::error::{ClientError, ClientResult};
use crate::system;

/// The attempts of one operation.
#[derive(Debug)]
pub struct Retry {
    deadline: Instant,
    pause: Duration,
}

impl Retry {
    /// Attempts that start within `timeout` from now.
    #[must_use]
    pub fn within(timeout: Duration) -> Self {
        Self {
            deadline: system::now() + timeout,
            pause: FIRST_PAUSE,
        }
    }

    /// Repeats `attempt` while its error `may_pass`. The attempt is told whether it is a repetition.
    ///
    /// # Errors
    /// That of the last attempt.
    pub fn run<T>(
        self,
        may_pass: impl Fn(&ClientError) -> bool,
        attempt: impl FnMut(bool) -> ClientResult<T>,
    ) -> ClientResult<T> {
        self.repeat(|outcome| outcome.as_ref().is_err_and(&may_pass), attempt)
    }

    /// The same for any outcome, such as an answer with several codes. Returns the last.
    pub fn repeat<T>(
        mut self,
        may_pass: impl Fn(&T) -> bool,
        mut attempt: impl FnMut(bool) -> T,
    ) -> T {
        let mut outcome = attempt(false);
        while may_pass(&outcome) && self.again() {
            outcome = attempt(true);
        }
        outcome
    }

    /// Pauses before another attempt; `false`, without a pause, when the time is used up.
    pub fn again(&mut self) -> bool {
        // Clients that fail together come back apart. As in Kafka, a pause varies by a fifth.
        let pause = self.pause * (80 + u32::try_from(system::random() % 41).unwrap_or(20)) / 100;
        if system::now() + pause >= self.deadline {
            return false;
        }
        system::sleep(pause);
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        true
    }
}

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(500);
