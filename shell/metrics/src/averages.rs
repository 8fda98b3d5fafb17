//! What Kafka gives as averages of the last half minute or so.

use std::time::Duration;

use chronik_model::Mono;

use super::histogram::{HistogramSnapshot, to_f64};

/// An average covers at least this time, and at most one interval of the scraper more.
const WINDOW: Duration = Duration::from_secs(30);

/// What has been counted up to a moment.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counted {
    pub(super) at: Mono,
    /// Time that event loops worked, over all of them.
    pub(super) busy: Duration,
    pub(super) commits: u64,
    pub(super) commit_nanos: f64,
    /// Records of the metadata log.
    pub(super) metadata: u64,
}

/// Remembers what was counted at earlier scrapes.
#[derive(Debug, Default)]
pub(super) struct Averages {
    newer: Counted,
    older: Counted,
    /// The latencies of produces at the same two scrapes.
    newer_produces: Option<HistogramSnapshot>,
    older_produces: Option<HistogramSnapshot>,
}

/// The averages of a scrape.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Average {
    /// Share of the time in which loops had nothing to do, from 0 to 1.
    pub(super) idle: f64,
    pub(super) commit_ms: f64,
    pub(super) metadata_per_second: f64,
}

impl Averages {
    /// Those of `all` produces that fall into the window. [`Averages::take`] follows, and moves the window on.
    pub(super) fn recent(&mut self, now: Mono, all: HistogramSnapshot) -> HistogramSnapshot {
        if now.since(self.newer.at) >= WINDOW {
            self.older_produces = self.newer_produces.replace(all.clone());
        }
        self.older_produces
            .iter()
            .fold(all, HistogramSnapshot::since)
    }

    pub(super) fn take(&mut self, now: Counted, loops: usize) -> Average {
        if now.at.since(self.newer.at) >= WINDOW {
            self.older = std::mem::replace(&mut self.newer, now);
        }
        let before = self.older;
        let seconds = now.at.since(before.at).as_secs_f64();
        let busy = now.busy.saturating_sub(before.busy).as_secs_f64();
        let of_loops = seconds * to_f64(loops as u64);
        let commits = to_f64(now.commits.saturating_sub(before.commits));
        let metadata = to_f64(now.metadata.saturating_sub(before.metadata));
        Average {
            idle: (1.0 - share(busy, of_loops)).clamp(0.0, 1.0),
            commit_ms: share(now.commit_nanos - before.commit_nanos, commits) / 1e6,
            metadata_per_second: share(metadata, seconds),
        }
    }
}

/// `part / whole`, and 0 of nothing.
fn share(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::Histogram;

    #[test]
    fn quantiles_forget_what_is_before_the_window() {
        let (mut averages, all) = (Averages::default(), Histogram::new(&[10, 20]));
        let mut median = |second: u64, values: &[u64]| {
            values.iter().for_each(|value| all.observe(*value));
            let at = Mono(second * 1_000_000_000);
            let recent = averages.recent(at, all.snapshot());
            averages.take(
                Counted {
                    at,
                    ..Counted::default()
                },
                1,
            );
            recent.quantile(0.5, 1.0)
        };
        assert_eq!(median(30, &[99, 99, 99]), 20.0);
        assert_eq!(median(60, &[12, 13]), 15.0);
        assert_eq!(median(90, &[]), 0.0);
    }

    #[test]
    fn averages_cover_at_least_half_a_minute() {
        let mut averages = Averages::default();
        let mut idle = |second: u64, busy: u64| {
            let counted = Counted {
                at: Mono(second * 1_000_000_000),
                busy: Duration::from_secs(busy),
                ..Counted::default()
            };
            averages.take(counted, 2).idle
        };
        assert_eq!(idle(10, 10), 0.5, "since the start");
        assert_eq!(idle(40, 80), 0.0);
        assert_eq!(idle(64, 80), 0.375, "since the start");
        assert_eq!(idle(70, 80), 1.0, "since second 40");
        assert_eq!(idle(80, 100), 0.75, "since second 40");
    }
}
