//! Four numbers over time. A point is kept only where they change.
//!
//! Traffic is kept as totals. So a series with fewer points is coarser, and still has every record.

use std::collections::VecDeque;

use super::{STEP_MS, STEPS};

pub(super) type Values = [u64; 4];

/// Points by rising time, in ms of the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Series(VecDeque<(i64, Values)>);

impl Series {
    pub(super) fn last(&self) -> Option<Values> {
        self.0.back().map(|(_, values)| *values)
    }

    /// Notes values that have changed after `quiet_ms` and until `at_ms`.
    pub(super) fn note(&mut self, (quiet_ms, at_ms): (i64, i64), values: Values) {
        let before = self.last();
        if before != Some(values) {
            self.push(quiet_ms, before.unwrap_or_default());
            self.push(at_ms, values);
        }
    }

    pub(super) fn push(&mut self, at_ms: i64, values: Values) {
        let time = |back| self.0.iter().nth_back(back).map(|(at_ms, _)| *at_ms);
        let is_same_time = time(0).is_some_and(|last_ms| at_ms <= last_ms);
        if is_same_time || time(1).is_some_and(|earlier_ms| at_ms - earlier_ms <= STEP_MS) {
            self.0.pop_back();
        }
        self.0.push_back((at_ms, values));
    }

    /// Forgets what no chart shows, and every other point while there are more than `most`.
    pub(super) fn trim(&mut self, now_ms: i64, most: usize) {
        let oldest_ms = now_ms - (STEPS + 1) * STEP_MS;
        while self.0.get(1).is_some_and(|(at_ms, _)| *at_ms <= oldest_ms) {
            self.0.pop_front();
        }
        while self.0.len() > most.max(2) {
            let (count, mut index) = (self.0.len(), 0);
            self.0.retain(|_| {
                index += 1;
                index % 2 == 1 || index == count
            });
        }
        self.0.shrink_to(2 * self.0.len());
    }

    /// The values of the last point until then; zeros before the first.
    pub(super) fn level(&self, at_ms: i64) -> Values {
        let next = self.0.partition_point(|(time_ms, _)| *time_ms <= at_ms);
        let point = next.checked_sub(1).and_then(|index| self.0.get(index));
        point.map(|(_, values)| *values).unwrap_or_default()
    }

    /// The totals then, if they have risen evenly between two points.
    pub(super) fn totals(&self, at_ms: i64) -> [f64; 4] {
        let next = self.0.partition_point(|(time_ms, _)| *time_ms <= at_ms);
        let Some((from_ms, from)) = self.0.get(next.saturating_sub(1)) else {
            return [0.0; 4];
        };
        let mut totals = from.map(|it| it as f64);
        if let Some((to_ms, to)) = self.0.get(next).filter(|(to_ms, _)| to_ms > from_ms) {
            let share = (at_ms - from_ms) as f64 / (to_ms - from_ms) as f64;
            for (total, to) in totals.iter_mut().zip(to) {
                *total += (*to as f64 - *total) * share;
            }
        }
        totals
    }

    #[cfg(test)]
    pub(super) fn points(&self) -> usize {
        self.0.len()
    }
}
