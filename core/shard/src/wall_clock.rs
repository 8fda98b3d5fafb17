//! The time that expiry goes by. A wall clock that leaps ahead, for a moment or by a slip of the hand,
//! must not delete everything that is younger than the leap.
//!
//! ```text
//!  wall clock      ...........|''''''''''''''''''''''''''
//!  expiry's clock  ....................................|''''
//!                             ^ leap                   ^ it has lasted
//! ```

use chronik_messages::{ClusterView, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_model::{Mono, Now};

use super::replicas::Replicas;
use super::{Shard, ShardOutputs};

/// How far the wall clock may get ahead of the time that passed.
const TOLERANCE_MS: i64 = 3_600_000;
/// A leap that lasts this long is taken for the truth, unless it waits for the operator.
const HOLD_MS: i64 = 3_600_000;

/// A wall clock that follows a leap ahead only when it has lasted. All clocks of a cluster can be wrong alike, so a
/// leap that would empty a topic, also one of a coordinator, waits for the operator, unless the metadata says that the
/// cluster has seen that time pass (rule S8).
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct WallClock {
    /// When the wall clock was last believed.
    believed: Option<Now>,
    leap: Leap,
    /// It has gone on from the time of an earlier process, or from that of the cluster.
    is_resumed: bool,
}

/// What becomes of a wall clock that is ahead.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Leap {
    #[default]
    Unseen,
    /// It is judged at this time.
    HeldUntil(Mono),
    WaitsForOperator,
}

/// What a leap is judged by.
trait Judge {
    /// A time that has certainly come, in ms.
    fn confirmed_ms(&self) -> i64;
    /// Whether a leap of this length must wait for the operator; `None` while that is not known.
    fn needs_operator(&self, ahead_ms: i64) -> Option<bool>;
}

impl Shard {
    /// Lets expiry go on from the time that the last process has stored. The time between is a leap that has lasted.
    pub fn resume_expiry(&mut self, now: Mono, stored_ms: i64) {
        self.maintenance.clock = WallClock::resumed(now, stored_ms);
    }

    /// The time to store for the next process, in ms, and what people have to be told. A new node has no such time while
    /// it may still learn that of its cluster.
    pub fn expiry_time(&mut self, now: Now) -> (Option<i64>, Option<String>) {
        let clock = &mut self.maintenance.clock;
        let (wall_ms, line) = clock.read_by(now, &self.replicas);
        let is_known = clock.is_resumed || self.replicas.try_view().is_some_and(|it| it.is_current);
        let time_ms = clock.believed.map_or(wall_ms, |it| it.wall_ms.max(wall_ms));
        (is_known.then_some(time_ms), line)
    }
}

impl WallClock {
    const fn resumed(now: Mono, stored_ms: i64) -> Self {
        Self {
            believed: Some(Now::new(now, stored_ms)),
            leap: Leap::HeldUntil(now),
            is_resumed: true,
        }
    }

    /// A node that has stored no time goes on from that of its cluster.
    pub(super) fn see_view(&mut self, now: Mono, view: &ClusterView) {
        let of_cluster = view.image.history().expiry_ms();
        if let Some(time_ms) = of_cluster.filter(|_| !self.is_resumed) {
            *self = Self::resumed(now, time_ms);
        }
    }

    /// Takes the time of the start for the truth, unless one was stored.
    pub(super) fn start(&mut self, now: Now) {
        self.believed.get_or_insert(now);
    }

    /// The wall time to expire by, in ms. A leap is left for [`WallClock::read`] to tell.
    pub(super) fn peek(mut self, now: Now, replicas: &Replicas) -> i64 {
        self.read_by(now, replicas).0
    }

    /// The length of a leap that waits for the operator.
    pub(super) fn unconfirmed_ms(mut self, now: Now, replicas: &Replicas) -> Option<i64> {
        let wall_ms = self.read_by(now, replicas).0;
        (self.leap == Leap::WaitsForOperator).then(|| now.wall_ms.saturating_sub(wall_ms))
    }

    /// The wall time to expire by, in ms. People are told of a leap.
    pub(super) fn read(&mut self, now: Now, replicas: &Replicas, out: &mut ShardOutputs) -> i64 {
        let (wall_ms, line) = self.read_by(now, replicas);
        out.warnings.extend(line);
        wall_ms
    }

    fn read_by(&mut self, now: Now, judge: &impl Judge) -> (i64, Option<String>) {
        let believed = *self.believed.get_or_insert(now);
        let passed = now.mono.since(believed.mono).as_millis();
        let passed_ms = i64::try_from(passed).unwrap_or(i64::MAX);
        let expected = believed.wall_ms.saturating_add(passed_ms);
        let expected = expected.max(judge.confirmed_ms().min(now.wall_ms));
        let ahead = now.wall_ms.saturating_sub(expected);
        if ahead < -TOLERANCE_MS {
            // A clock that was reset will return, and that is no leap.
            (self.believed, self.leap) = (Some(Now::new(now.mono, believed.wall_ms)), Leap::Unseen);
            return (now.wall_ms, None);
        }
        if ahead > TOLERANCE_MS {
            let Some((leap, line)) = self.judge(now, ahead, judge) else {
                return self.believe(now);
            };
            self.leap = leap;
            return (expected, line);
        }
        self.believe(now)
    }

    /// What the leap waits for, and a line when that changes. `None` if it counts.
    fn judge(self, now: Now, ahead_ms: i64, judge: &impl Judge) -> Option<(Leap, Option<String>)> {
        let ahead_s = ahead_ms / 1000;
        Some(match self.leap {
            Leap::Unseen => {
                let line = format!(
                    "the wall clock leapt {ahead_s} s ahead: retention goes on as if it had not for the next {} s",
                    HOLD_MS / 1000
                );
                (Leap::HeldUntil(now.mono.plus_ms(HOLD_MS)), Some(line))
            }
            Leap::HeldUntil(end) if end <= now.mono => match judge.needs_operator(ahead_ms) {
                None => (self.leap, None),
                Some(false) => return None,
                Some(true) => {
                    let line = format!(
                        "the clock is {ahead_s} s ahead of the time that this server has seen pass, which would empty topics or expire committed offsets. Retention goes on without that time. Correct the clock, or if it is right, run: chronik config set --broker-default chronik.clock.confirmed.ms=$(date +%s)000"
                    );
                    (Leap::WaitsForOperator, Some(line))
                }
            },
            Leap::HeldUntil(_) | Leap::WaitsForOperator => (self.leap, None),
        })
    }

    const fn believe(&mut self, now: Now) -> (i64, Option<String>) {
        (self.believed, self.leap) = (Some(now), Leap::Unseen);
        (now.wall_ms, None)
    }
}

impl Judge for Replicas {
    fn confirmed_ms(&self) -> i64 {
        self.try_view().map_or(0, |view| {
            let of_cluster = view.image.history().expiry_ms();
            of_cluster.unwrap_or(0).max(view.broker.clock_confirmed_ms)
        })
    }

    /// A node that is no broker never knows: the brokers may have a shorter retention than its own settings say.
    fn needs_operator(&self, ahead_ms: i64) -> Option<bool> {
        let view = self.try_view().filter(|it| it.is_current)?;
        Some(would_empty(view, ahead_ms))
    }
}

/// Whether a leap of this length would delete all records of a topic, or all idle groups or transactional ids.
fn would_empty(view: &ClusterView, leap_ms: i64) -> bool {
    let configs = view.image.topics().map(|it| view.topic_config(it.id));
    let of_topics = configs.filter_map(|it| it.retention_ms.filter(|_| it.cleanup_delete));
    let states = [
        (OFFSETS_TOPIC, view.broker.groups.offsets_retention_ms),
        (
            TRANSACTIONS_TOPIC,
            view.broker.transactions.id_expiration_ms,
        ),
    ];
    let of_states = (states.into_iter())
        .filter_map(|(topic, most)| view.image.topic_by_name(topic).map(|_| most));
    of_topics.chain(of_states).any(|most| most <= leap_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const DAY_MS: i64 = 86_400_000;

    /// A single broker with a retention of a week, and the time that its operator has confirmed.
    struct Alone(i64);

    impl Judge for Alone {
        fn confirmed_ms(&self) -> i64 {
            self.0
        }

        fn needs_operator(&self, ahead_ms: i64) -> Option<bool> {
            Some(ahead_ms >= 7 * DAY_MS)
        }
    }

    /// Minutes since the start, and how far the wall clock is off.
    fn at(minute: i64, off_ms: i64) -> Now {
        Now::new(
            Mono(0).plus_ms(minute * MINUTE_MS),
            minute * MINUTE_MS + off_ms,
        )
    }

    #[test]
    fn a_leap_counts_once_it_has_lasted() {
        let mut clock = WallClock::default();
        let mut check = |minute: i64, off_ms: i64, believed, told| {
            let now = at(minute, off_ms);
            let (wall_ms, line) = clock.read_by(now, &Alone(i64::MIN));
            assert_eq!(wall_ms == now.wall_ms, believed, "minute {minute}");
            assert!(wall_ms <= now.wall_ms && line.is_some() == told, "{line:?}");
        };
        check(0, 0, true, false);
        check(5, 30 * MINUTE_MS, true, false);
        check(10, 0, true, false);
        check(15, DAY_MS, false, true);
        check(20, DAY_MS, false, false);
        check(25, 0, true, false);
        check(30, 90 * MINUTE_MS, false, true);
        check(60, 90 * MINUTE_MS, false, false);
        check(91, 90 * MINUTE_MS, true, false);
        check(96, 90 * MINUTE_MS, true, false);
        check(101, -30 * DAY_MS, true, false);
        check(106, 90 * MINUTE_MS, true, false);
        check(110, 30 * DAY_MS, false, true);
        check(171, 30 * DAY_MS, false, true);
        check(10_000, 30 * DAY_MS, false, false);
    }

    #[test]
    fn s8_a_start_goes_on_from_the_stored_time_if_the_leap_would_empty_a_topic() {
        let resumed = || WallClock::resumed(Mono(0), 0);
        assert_eq!(resumed().read_by(at(0, DAY_MS), &Alone(0)), (DAY_MS, None));

        let (mut clock, month_ms) = (resumed(), 30 * DAY_MS);
        let (wall_ms, line) = clock.read_by(at(0, month_ms), &Alone(0));
        assert!(wall_ms == 0 && line.unwrap().contains("chronik.clock.confirmed.ms"));
        let later = at(600, month_ms);
        assert_eq!(clock.read_by(later, &Alone(0)), (600 * MINUTE_MS, None));
        let confirmed = Alone(later.wall_ms - MINUTE_MS);
        assert_eq!(clock.read_by(later, &confirmed), (later.wall_ms, None));
    }
}
