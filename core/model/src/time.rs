//! Time as an argument: the core never asks a clock.

use std::ops::{Add, Sub};
use std::time::Duration;

/// A point on the monotonic clock, in nanoseconds since an arbitrary start of the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mono(pub u64);

impl Mono {
    /// The latest representable point: "never".
    pub const MAX: Self = Self(u64::MAX);

    /// Time passed since `earlier`; zero when `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// This point plus a number of milliseconds; negative counts as zero.
    #[must_use]
    pub fn plus_ms(self, ms: i64) -> Self {
        Self(
            self.0
                .saturating_add(ms.max(0).unsigned_abs().saturating_mul(1_000_000)),
        )
    }
}

impl Add<Duration> for Mono {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }
}

impl Sub<Duration> for Mono {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_sub(nanos))
    }
}

/// The time of one step: monotonic for deadlines, wall clock for timestamps and retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// Monotonic time.
    pub mono: Mono,
    /// Milliseconds since the Unix epoch; may jump in either direction.
    pub wall_ms: i64,
    /// How much later it may be. While the clocks of a cluster disagree, `wall_ms` is the earliest of them (rule S6).
    pub doubt_ms: i64,
}

impl Now {
    /// A time that nobody doubts.
    #[must_use]
    #[inline]
    pub const fn new(mono: Mono, wall_ms: i64) -> Self {
        Self {
            mono,
            wall_ms,
            doubt_ms: 0,
        }
    }

    /// The time to stamp with, in ms since 1970. Whichever clock is right, what has this time does not expire early.
    #[must_use]
    #[inline]
    pub const fn latest_ms(self) -> i64 {
        self.wall_ms.saturating_add(self.doubt_ms)
    }

    /// The same moment with another earliest time. The latest one stays.
    #[must_use]
    pub const fn with_earliest(self, wall_ms: i64) -> Self {
        Self {
            mono: self.mono,
            wall_ms,
            doubt_ms: self.latest_ms().saturating_sub(wall_ms),
        }
    }

    /// The same moment by the latest clock alone.
    #[must_use]
    pub const fn by_latest(self) -> Self {
        Self::new(self.mono, self.latest_ms())
    }
}

/// A wall clock of a cluster, as its distance in ms from one node's monotonic clock, which nobody can set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterTime(pub i64);

impl ClusterTime {
    /// Clocks agree if they differ by no more than this.
    const TOLERANCE_MS: u64 = 60_000;

    /// The time of a clock that shows `wall_ms` at this moment.
    #[must_use]
    #[inline]
    pub const fn of(mono: Mono, wall_ms: i64) -> Self {
        Self(wall_ms.saturating_sub((mono.0 / 1_000_000).cast_signed()))
    }

    /// What it shows at this moment, in ms since 1970.
    #[must_use]
    pub const fn at(self, mono: Mono) -> i64 {
        self.0.saturating_add((mono.0 / 1_000_000).cast_signed())
    }

    /// Whether two clocks are within a minute of each other.
    #[must_use]
    #[inline]
    pub const fn agrees_with(self, other: Self) -> bool {
        self.0.abs_diff(other.0) <= Self::TOLERANCE_MS
    }

    /// The node's own wall clock, unless that is far from this time.
    #[inline]
    const fn correct_ms(self, own: Now) -> i64 {
        match self.agrees_with(Self::of(own.mono, own.wall_ms)) {
            true => own.wall_ms,
            false => self.at(own.mono),
        }
    }
}

/// The clocks of a cluster between which the true time lies. Where a majority agrees, both are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeRange {
    /// What is old by this clock may be deleted.
    pub earliest: ClusterTime,
    /// Records are stamped by this one.
    pub latest: ClusterTime,
}

impl TimeRange {
    /// The time to go by, for a node whose machine has these clocks.
    #[must_use]
    #[inline]
    pub fn correct(self, own: Now) -> Now {
        let wall_ms = self.earliest.correct_ms(own);
        Now::new(own.mono, self.latest.correct_ms(own).max(wall_ms)).with_earliest(wall_ms)
    }
}
