//! The quick election after the death of Raft's leader. Raft's own timeout takes one to two seconds, and remains the fallback.

use std::time::Duration;

use chronik_model::Mono;

/// Voters take turns by their ids, this far apart.
const TURN: Duration = Duration::from_millis(15);
/// A voter asks again after this time, as the others may learn of the death later.
const REPEAT: Duration = Duration::from_millis(10);
const ATTEMPTS: u32 = 50;

/// When this voter campaigns.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Succession {
    pub(crate) due: Mono,
    attempts_left: u32,
}

impl Succession {
    /// `rank` is the number of surviving voters with a lower id.
    pub(crate) fn begin(now: Mono, rank: u32) -> Self {
        Self {
            due: now + TURN * rank,
            attempts_left: ATTEMPTS,
        }
    }

    /// The attempt after this one, if there is any.
    pub(crate) fn next(self, now: Mono) -> Option<Self> {
        Some(Self {
            due: now + REPEAT,
            attempts_left: self.attempts_left.checked_sub(1)?,
        })
    }
}
