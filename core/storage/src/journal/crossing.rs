//! When a commit waits for the copies of other leaders' batches (rule J25).
//!
//! A node that leads some partitions and follows others gets both kinds of batches at nearly the same time. Its own batches
//! wait for the followers anyway. So it shows them, lets the copies arrive, and writes all at once:
//!
//! ```text
//! at once    [own   ][copies]         the other leaders wait for two writes
//! gathered   ..[own, copies]          and here for one
//! ```

use std::time::Duration;

use chronik_model::mutant;

/// About a round to another node and back, on a busy machine.
const LONGEST_PAUSE: Duration = Duration::from_micros(400);
/// Traffic crosses for so many commits after one that had both kinds.
const MEMORY_COMMITS: u8 = 2;

/// Which kinds of batches a commit has.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    /// Of clients, and followers may wait for them.
    pub has_own: bool,
    /// Of other leaders.
    pub has_copies: bool,
}

/// Whether own batches and copies come together. A lone record never meets the other kind.
#[derive(Debug, Default)]
pub struct Crossing {
    commits_left: u8,
}

impl Crossing {
    /// Whether they have done so lately.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        self.commits_left > 0
    }

    /// How long a commit with this traffic waits for more, on a disk that takes `write` for a small one.
    #[must_use]
    pub fn pause(&self, traffic: Traffic, write: Duration) -> Option<Duration> {
        let is_on = self.is_on() || mutant!(LoneRecordWaits);
        (is_on && traffic.has_own).then(|| (write * 2).min(LONGEST_PAUSE))
    }

    /// A commit begins with this traffic.
    pub const fn note(&mut self, traffic: Traffic) {
        self.commits_left = if traffic.has_own && traffic.has_copies {
            MEMORY_COMMITS
        } else {
            self.commits_left.saturating_sub(1)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses in microseconds. A commit is `o` for own batches, `c` for copies, and `x` for both.
    fn pauses(commits: &str, write_us: u64) -> Vec<u128> {
        let mut crossing = Crossing::default();
        let pause = |kind| {
            let traffic = Traffic {
                has_own: kind != 'c',
                has_copies: kind != 'o',
            };
            let pause = crossing.pause(traffic, Duration::from_micros(write_us));
            crossing.note(traffic);
            pause.unwrap_or_default().as_micros()
        };
        commits.chars().map(pause).collect()
    }

    #[test]
    fn lone_records_never_wait() {
        assert_eq!(pauses("occocco", 300), [0; 7]);
    }

    chronik_model::killed_by!(LoneRecordWaits, lone_records_never_wait);

    #[test]
    fn own_batches_wait_while_traffic_crosses_and_copies_alone_never() {
        assert_eq!(pauses("xxcxooo", 300), [0, 400, 0, 400, 400, 400, 0]);
        assert_eq!(pauses("xx", 50), [0, 100]);
    }
}
