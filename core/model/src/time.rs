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
}

/// The time that the nodes of a cluster agree on, as its distance in ms from one node's monotonic clock, which nobody can set.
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

    /// The node's own clocks, unless its wall clock is far from this time.
    #[must_use]
    #[inline]
    pub const fn correct(self, own: Now) -> Now {
        if self.agrees_with(Self::of(own.mono, own.wall_ms)) {
            return own;
        }
        Now {
            mono: own.mono,
            wall_ms: self.at(own.mono),
        }
    }
}
