//! Trying again, with growing pauses and an end.

use std::time::{Duration, Instant};

use chronik_client_core::Backoff;
use chronik_model::Mono;

use crate::error::{ClientError, ClientResult};
use crate::system;

/// The attempts of one operation.
#[derive(Debug)]
pub struct Retry {
    began: Instant,
    backoff: Backoff,
}

impl Retry {
    /// Attempts that start within `timeout` from now.
    #[must_use]
    pub fn within(timeout: Duration) -> Self {
        Self {
            began: system::now(),
            backoff: Backoff::until(Mono(0) + timeout),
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
        let mut is_repeat = false;
        loop {
            let outcome = attempt(is_repeat);
            if !may_pass(&outcome) || !self.again() {
                return outcome;
            }
            is_repeat = true;
        }
    }

    /// Pauses before another attempt; `false`, without a pause, when the time is used up.
    pub fn again(&mut self) -> bool {
        let now = Mono(0) + system::since(self.began);
        let pause = self.backoff.next_pause(now, system::random());
        pause.map(system::sleep).is_some()
    }
}
