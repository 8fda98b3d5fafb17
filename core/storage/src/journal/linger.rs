//! When a commit waits for the batches of other leaders (rule J25).
//!
//! A follower sends its next Fetch when a commit ends. If the next commit began at once, the answer would just miss it:
//!
//! ```text
//! at once     [own, A][own, B][own, A][own, B]     each answer waits for two writes
//! lingering   [own, A, B]..[own, A, B]..           and here for one
//! ```

use std::time::Duration;

use chronik_model::{Mono, NodeId, mutant};

/// A commit lingers for the time of so many writes at most. On a quick disk that is about a round to another node and back.
const LINGER_WRITES: u32 = 8;
const MAX_LINGER: Duration = Duration::from_millis(2);
/// A source is busy if two of so many commits had its batches.
const RECENT_COMMITS: usize = 4;

/// One bit for the node's own clients, and one for each other leader. Leaders that share a bit only end a wait early.
type Sources = u64;
const CLIENTS: Sources = 1;

/// Where recent batches came from, and whether the next commit waits for more.
#[derive(Debug, Default)]
pub struct Linger {
    /// Since the last commit began.
    heard: Sources,
    /// Of the last commits, newest first.
    recent: [Sources; RECENT_COMMITS],
    state: State,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// A commit begins as soon as there is something to write.
    #[default]
    Off,
    Until(Mono),
    /// The wait is over, and the one who has noticed makes the commit.
    Claimed,
}

impl Linger {
    /// Clients have sent batches that followers may wait for.
    pub const fn hear_clients(&mut self) {
        self.heard |= CLIENTS;
    }

    /// Another leader has sent batches.
    pub const fn hear_leader(&mut self, leader: NodeId) {
        self.heard |= 2 << leader.0.rem_euclid(63);
    }

    /// Whether the next commit is left to the one who [claims](Linger::claim) it.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.state != State::Off
    }

    /// When the commit that lingers is due. The time is past once all busy leaders are heard.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        match self.state {
            State::Until(_) if self.missing() == 0 => Some(Mono(0)),
            State::Until(end) => Some(end),
            State::Off | State::Claimed => None,
        }
    }

    /// Whether the caller is to commit now. It then calls [`Linger::release`], whether it could or not.
    pub fn claim(&mut self, now: Mono) -> bool {
        let is_due = self.deadline().is_some_and(|due| due <= now);
        if is_due {
            // A leader that has gone quiet delays one commit, and no more.
            let missing = self.missing();
            self.recent = self.recent.map(|sources| sources & !missing);
            self.state = State::Claimed;
        }
        is_due
    }

    /// Ends a claim. Lingering is off then, unless its commit has [started](Linger::start) the next wait.
    pub fn release(&mut self) {
        if self.state == State::Claimed {
            self.state = State::Off;
        }
    }

    /// A commit takes all that was heard.
    pub fn begin_commit(&mut self) {
        let [newest, second, third, _] = self.recent;
        self.recent = [std::mem::take(&mut self.heard), newest, second, third];
    }

    /// A small commit has ended on a quick disk, which takes `write` for one. Returns whether the next one lingers.
    pub fn start(&mut self, now: Mono, write: Duration) -> bool {
        // A lone record goes from leader to leader too, but never shares a commit.
        let have_met = self.recent.iter().any(|it| it.count_ones() > 1) || mutant!(LoneRecordWaits);
        let lingers = have_met && self.busy().count_ones() > 1;
        if lingers {
            self.state = State::Until(now + (write * LINGER_WRITES).min(MAX_LINGER));
        }
        lingers
    }

    fn busy(&self) -> Sources {
        let count = |(once, twice), sources: &Sources| (once | sources, twice | (once & sources));
        self.recent.iter().fold((0, 0), count).1
    }

    /// Clients are not waited for: they may be waiting for this very commit.
    fn missing(&self) -> Sources {
        self.busy() & !self.heard & !CLIENTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many microseconds each commit lingers, or `-` if it is not left to a claim. A commit has a digit for each leader that
    /// has sent batches for it, and `c` for clients.
    fn waits(commits: &str, write_us: u64) -> String {
        let mut linger = Linger::default();
        let wait = |commit: &str| {
            for source in commit.bytes() {
                match source {
                    b'c' => linger.hear_clients(),
                    leader => linger.hear_leader(NodeId(leader.into())),
                }
            }
            let due = linger.deadline();
            assert_eq!(linger.is_on(), due.is_some());
            assert_eq!(linger.claim(due.unwrap_or(Mono::MAX)), due.is_some());
            assert!(!linger.claim(Mono::MAX), "only one thread commits");
            linger.begin_commit();
            linger.start(Mono(0), Duration::from_micros(write_us));
            linger.release();
            due.map_or_else(|| "-".to_owned(), |due| (due.0 / 1_000).to_string())
        };
        Vec::from_iter(commits.split(' ').map(wait)).join(" ")
    }

    #[test]
    fn lone_records_never_wait() {
        assert_eq!(waits("c 1 c 1 2 1 2 c", 300), "- - - - - - - -");
    }

    chronik_model::killed_by!(LoneRecordWaits, lone_records_never_wait);

    #[test]
    fn a_busy_leader_is_waited_for_once_and_clients_never() {
        assert_eq!(waits("c12 c12 12 c1 c1 c c", 300), "- - 0 2000 0 2000 -");
        assert_eq!(waits("12 12 1", 20), "- - 160");
    }

    #[test]
    fn a_leader_with_rare_batches_delays_nobody() {
        assert_eq!(waits("1 12 1 1 1 12 1", 300), "- - - - - - -");
    }
}
