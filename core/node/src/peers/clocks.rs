//! The wall clocks of the other nodes, and the time of the cluster that follows from them (rule S6).
//!
//! A leader deletes for all replicas by its own clock, and stamps records by it. So a node whose clock is far from the
//! others' goes by theirs. Where nobody knows which clock is right, the earliest deletes and the latest stamps.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_messages::Severity;
use chronik_model::{ClusterTime, Mono, NodeId, Now, TimeRange, mutant};

/// The time is told anew when it is off by this much, so that it does not follow each delay of the network.
const STEP_MS: u64 = 2_000;
/// An answer that took longer says little about the time.
const LONGEST_ROUND_TRIP: Duration = Duration::from_secs(1);
/// What a node has said counts for this long.
const VALID_FOR: Duration = Duration::from_secs(10);
/// 2026-01-01, in ms since 1970. A clock that shows less was reset, as after a power cut without a battery.
const EARLIEST_PLAUSIBLE_MS: i64 = 1_767_225_600_000;

/// What a node says of the time, in ms since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reading {
    /// By its own clock, uncorrected. Otherwise nodes would confirm each other's mistakes.
    pub(super) own_ms: i64,
    /// By the clocks of the last majority that it has seen agree.
    pub(super) agreed_ms: Option<i64>,
}

/// Compares the wall clocks of a cluster.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    others: BTreeMap<NodeId, Heard>,
    /// Of the last majority that agreed.
    agreed: Option<ClusterTime>,
    /// What the host was told last.
    told: Option<TimeRange>,
    /// What the operator was told last.
    verdict: Verdict,
}

/// What is known of this node's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Verdict {
    #[default]
    Right,
    Wrong,
    /// It differs from others, and no majority agrees.
    Undecided,
}

/// The last [`Reading`] of a node.
#[derive(Debug, Clone, Copy)]
struct Heard {
    at: Mono,
    own: ClusterTime,
    agreed: Option<ClusterTime>,
}

impl Clocks {
    /// What this node says now.
    pub(super) fn reading(&self, now: Now) -> Reading {
        Reading {
            own_ms: now.wall_ms,
            agreed_ms: self.agreed.map(|time| time.at(now.mono)),
        }
    }

    /// A node has answered the ping that left at `asked`. Returns whether it was quick enough to count.
    pub(super) fn hear(
        &mut self,
        now: Mono,
        asked: Mono,
        node_id: NodeId,
        reading: Reading,
    ) -> bool {
        let counts = now.since(asked) <= LONGEST_ROUND_TRIP;
        if counts {
            let heard = Heard {
                at: now,
                own: ClusterTime::of(now, reading.own_ms),
                agreed: reading.agreed_ms.map(|ms| ClusterTime::of(now, ms)),
            };
            self.others.insert(node_id, heard);
        }
        counts
    }

    /// The time to go by, if it has changed. `nodes` counts the cluster.
    pub(super) fn review(&mut self, now: Now, nodes: usize) -> Option<TimeRange> {
        self.others
            .retain(|_, it| now.mono.since(it.at) < VALID_FOR);
        if self.others.is_empty() || mutant!(OwnClockTrusted) {
            return None;
        }
        let own = ClusterTime::of(now.mono, now.wall_ms);
        let all = || std::iter::once(own).chain(self.others.values().map(|it| it.own));
        let has_majority =
            |one: &ClusterTime| 2 * all().filter(|other| other.agrees_with(*one)).count() > nodes;
        self.agreed = all().find(has_majority).or(self.agreed);
        let of_others = || {
            self.others
                .values()
                .filter_map(|it| it.agreed)
                .min_by_key(|it| it.0)
        };
        let (earliest, latest) = match self.agreed.or_else(of_others) {
            Some(time) => (time, time),
            None => (
                all().min_by_key(|it| (it.at(now.mono) < EARLIEST_PLAUSIBLE_MS, it.0))?,
                all().max_by_key(|it| it.0)?,
            ),
        };
        let latest = if mutant!(EarliestClockStamps) {
            earliest
        } else {
            latest
        };
        let is_far = |one: ClusterTime, other: ClusterTime| one.0.abs_diff(other.0) > STEP_MS;
        let is_news = (self.told)
            .is_none_or(|told| is_far(told.earliest, earliest) || is_far(told.latest, latest));
        is_news.then(|| *self.told.insert(TimeRange { earliest, latest }))
    }

    /// A line for the operator, if this node's clock has left the time of the cluster, is in doubt, or is back.
    pub(super) fn news(&mut self, now: Now) -> Option<(Severity, String)> {
        let told = self.told?;
        let corrected = told.correct(now);
        let ahead_ms = now.wall_ms.saturating_sub(corrected.wall_ms);
        let verdict = match ahead_ms {
            _ if !told.earliest.agrees_with(told.latest) => Verdict::Undecided,
            0 => Verdict::Right,
            _ => Verdict::Wrong,
        };
        if std::mem::replace(&mut self.verdict, verdict) == verdict {
            return None;
        }
        Some(match verdict {
            Verdict::Right => (
                Severity::Info,
                "this node's clock agrees with the others again".into(),
            ),
            Verdict::Wrong => {
                let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
                let line = format!(
                    "this node's clock is {} s {side} the other nodes. It goes by their time for retention, expiry and timestamps: correct its clock, and run NTP on every node",
                    ahead_ms.unsigned_abs() / 1_000
                );
                (Severity::Warning, line)
            }
            Verdict::Undecided => {
                let own = ClusterTime::of(now.mono, now.wall_ms);
                let apart = |(id, it): (&NodeId, &Heard)| (it.own.0.abs_diff(own.0), id.0);
                let (apart_ms, node) = self.others.iter().map(apart).max()?;
                let line = format!(
                    "the clocks of this node and of node {node} differ by {} s, and no majority says which is right. Meanwhile records expire by the earlier one, and get their time from the later one: check both, and run NTP on every node",
                    apart_ms / 1_000
                );
                (Severity::Warning, line)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// One of three nodes, at this second. All clocks are given as days off the true time. Returns the correction in days.
    fn review(clocks: &mut Clocks, second: i64, own: i64, others: &[(i64, Option<i64>)]) -> i64 {
        let (mono, time) = (Mono(0).plus_ms(second * 1_000), |days| {
            second * 1_000 + days * DAY_MS
        });
        for (id, (own, agreed)) in (2..).zip(others) {
            let reading = Reading {
                own_ms: time(*own),
                agreed_ms: agreed.map(time),
            };
            clocks.hear(mono, mono, NodeId(id), reading);
        }
        let wall_ms = time(own);
        let now = Now::new(mono, wall_ms);
        clocks.review(now, 3);
        (clocks.told.unwrap().correct(now).wall_ms - wall_ms) / DAY_MS
    }

    #[test]
    fn s6_a_node_that_starts_goes_by_a_majority_or_else_by_the_earliest_clock() {
        let check = |own, others: &[_]| review(&mut Clocks::default(), 0, own, others);
        assert_eq!(check(30, &[(0, None), (0, None)]), -30);
        assert_eq!(check(-30, &[(0, None), (0, None)]), 30);
        assert_eq!(check(0, &[(-30, None), (0, None)]), 0);
        assert_eq!(check(30, &[(0, None)]), -30);
        assert_eq!(check(0, &[(30, None)]), 0);
        assert_eq!(check(0, &[(-30, Some(0))]), 0);
        assert_eq!(check(-30, &[(0, Some(0))]), 30);
    }

    #[test]
    fn s6_without_a_majority_the_latest_clock_stamps_and_nobody_is_blamed() {
        for (own, other) in [(0, -3), (-3, 0)] {
            let mut clocks = Clocks::default();
            review(&mut clocks, 0, own, &[(other, None)]);
            let now = Now::new(Mono(0), own * DAY_MS);
            let times = |clocks: &Clocks| {
                let now = clocks.told.unwrap().correct(now);
                [now.wall_ms, now.latest_ms()].map(|ms| ms / DAY_MS)
            };
            assert_eq!(times(&clocks), [-3, 0]);
            let line = clocks.news(now).unwrap().1;
            assert!(line.starts_with("the clocks of this node and of node 2 differ by 259200 s"));
            assert_eq!(clocks.news(now), None);

            review(&mut clocks, 0, own, &[(other, None), (0, None)]);
            assert_eq!(times(&clocks), [0, 0]);
            let is_blamed = clocks.news(now).unwrap().1.contains("correct its clock");
            assert_eq!(is_blamed, own != 0);
        }
    }

    chronik_model::killed_by!(
        EarliestClockStamps,
        s6_without_a_majority_the_latest_clock_stamps_and_nobody_is_blamed
    );

    #[test]
    fn s6_a_clock_that_was_reset_is_not_the_earliest() {
        let today = EARLIEST_PLAUSIBLE_MS / DAY_MS + 400;
        let check = |own, other| review(&mut Clocks::default(), 0, own, &[(other, None)]);
        assert_eq!(check(today, 0), 0);
        assert_eq!(check(0, today), today);
        assert_eq!(check(today + 30, today), -30);
    }

    #[test]
    fn s6_a_node_keeps_the_agreed_time_until_another_majority_agrees() {
        let mut clocks = Clocks::default();
        assert_eq!(review(&mut clocks, 0, 0, &[(0, None)]), 0);
        assert_eq!(review(&mut clocks, 20, 0, &[(-30, None)]), 0);
        assert_eq!(review(&mut clocks, 40, 30, &[]), -30);
        assert_eq!(review(&mut clocks, 60, 30, &[(30, Some(0))]), 0);
    }
}
