//! The steps in which a command begins moves and changes leaders.
//!
//! A producer that meets a new leader backs off, by default for 100 ms. So `balance` takes its time where many records are
//! written, and delays under a hundredth of them.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_admin::layout::{Layout, Place};
use chronik_model::IntoBTree;

/// The time for partitions that together get all records. Each may change its leader twice, and new logs delay others too.
const FOR_ALL: Duration = Duration::from_secs(75);
/// Fewer bytes per second count as so many, so that nobody waits for the sake of a few records.
const LEAST_WRITTEN: f64 = 1e6;
/// A step has partitions for this time.
const STEP: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The time that each partition takes. By default it is none.
#[derive(Debug, Default)]
pub(super) struct Pacing(BTreeMap<Place, Duration>);

impl Pacing {
    /// By the parts that the partitions have of what producers write.
    pub(super) fn of(layout: &Layout) -> Self {
        let all = || (layout.partitions.iter()).map(|(place, it)| (place, it.rates.written as f64));
        let total = all().map(|it| it.1).sum::<f64>().max(LEAST_WRITTEN);
        let times = all().map(|(place, it)| (place.clone(), FOR_ALL.mul_f64(it / total)));
        Self(times.into_btree())
    }

    /// Steps of at `most` so many partitions, each with the pause after it. Only those that `count` take time.
    pub(super) fn steps<'a>(
        &self,
        mut places: &'a [Place],
        most: usize,
        count: impl Fn(&Place) -> bool,
    ) -> Vec<(&'a [Place], Duration)> {
        let mut steps = Vec::new();
        while !places.is_empty() {
            let (mut taken, mut time) = (0, Duration::ZERO);
            while let Some(place) = places.get(taken).filter(|_| taken < most && time < STEP) {
                let own = self.0.get(place).filter(|_| count(place));
                (taken, time) = (taken + 1, time + own.copied().unwrap_or_default());
            }
            let (step, rest) = places.split_at(taken);
            let is_last = rest.is_empty();
            steps.push((step, time.min(LONGEST_PAUSE) * u32::from(!is_last)));
            places = rest;
        }
        steps
    }
}
