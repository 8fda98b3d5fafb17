//! Which offset of the source each record of a partition gets.

use serde::{Deserialize, Serialize};

/// Markers, aborted records and compacted ones are not written back. Between two such gaps, a run of records keeps its distances.
///
/// ```text
/// here   10 11 (12) 13 14 (15 16) 17
/// there  10 11      12 13         14      runs: (10, 10, 2), (13, 12, 2), (17, 14, 0)
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Route {
    /// Below this offset both sides are equal.
    #[serde(rename = "seam")]
    pub(super) cutover: i64,
    /// The source's offset of the first record that is written back.
    pub(super) first: i64,
    /// The source is known to have all below this offset.
    done: i64,
    /// Old ones may be left out.
    runs: Vec<Run>,
}

/// Its first offset here and there, and its number of records. The last run has no end yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Run(i64, i64, i64);

impl Route {
    pub(super) fn new(cutover: i64, first: i64) -> Self {
        let runs = vec![Run(cutover, first, 0)];
        Self {
            cutover,
            first,
            done: first,
            runs,
        }
    }

    /// Where to go on here if the source's log ends at `there`; `None` if that has lost records that it had acknowledged.
    pub(super) fn here_of(&self, there: i64) -> Option<i64> {
        let run = self
            .runs
            .iter()
            .rfind(|it| it.1 <= there)
            .filter(|_| there >= self.done)?;
        Some(run.0.saturating_add(there - run.1))
    }

    /// The source's offset of the first record from `here` on. Within runs that were left out it is a lower one, so that a
    /// reader skips nothing.
    pub(super) fn there_of(&self, here: i64) -> i64 {
        let Some(index) = self.runs.iter().rposition(|it| it.0 <= here) else {
            return if here < self.cutover {
                here
            } else {
                self.first
            };
        };
        let Run(start, there, count) = self.runs[index];
        let is_last = index + 1 == self.runs.len();
        there.saturating_add((here - start).min(if is_last { i64::MAX } else { count }))
    }

    /// Notes the runs of a batch that is to be appended at `there`, as their first offsets here and their numbers of records.
    /// Runs that agree stay, also beyond this batch: a longer one of another node may still be on its way.
    ///
    /// # Errors
    /// Another node has gone on meanwhile.
    pub(super) fn place(
        &mut self,
        mut there: i64,
        runs: &[(i64, i64)],
    ) -> Result<(), &'static str> {
        let batch_start = there;
        for &(here, count) in runs {
            assert!(count > 0, "0 stands for a run without an end");
            let known = self.here_of(there).ok_or("another node writes back")?;
            let is_split = self
                .runs
                .iter()
                .any(|it| it.1 > there && it.1 < there + count);
            if known != here || is_split {
                self.runs.retain(|it| it.1 < there);
                if let Some(last) = self
                    .runs
                    .last_mut()
                    .filter(|it| it.2 == 0 || it.1 + it.2 > there)
                {
                    last.2 = there - last.1;
                }
                self.runs.push(Run(here, there, 0));
                self.done = batch_start;
            }
            there += count;
        }
        Ok(())
    }

    /// Leaves out the runs that are written, except for the `newest` ones and those that translate an offset of `wanted`.
    pub(super) fn prune(&mut self, newest: usize, wanted: &[i64]) {
        let under_way = self
            .runs
            .iter()
            .rposition(|it| it.1 <= self.done)
            .unwrap_or(0);
        let old = under_way.saturating_sub(newest);
        let holder = |here: &i64| self.runs.iter().rposition(|it| it.0 <= *here);
        let held: Vec<_> = wanted.iter().filter_map(holder).collect();
        let runs = self.runs.iter().enumerate();
        let kept = runs.filter(|(index, _)| *index >= old || held.contains(index));
        self.runs = kept.map(|it| *it.1).collect();
    }

    /// The producer's sequence number of the record at `there`. The source thus refuses a batch for any other offset.
    pub(super) fn sequence(&self, there: i64) -> i32 {
        i32::try_from(there.saturating_sub(self.first).rem_euclid(1 << 31)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::Route;

    fn drawn() -> Route {
        let mut route = Route::new(10, 10);
        route.place(10, &[(10, 2), (13, 2), (17, 1)]).unwrap();
        route
    }

    #[test]
    fn offsets_translate_exactly_in_both_directions() {
        let route = drawn();
        let there: Vec<_> = (9..=18).map(|it| route.there_of(it)).collect();
        assert_eq!(there, [9, 10, 11, 12, 12, 13, 14, 14, 14, 15]);
        let here: Vec<_> = (10..=15).filter_map(|it| route.here_of(it)).collect();
        assert_eq!(here, [10, 11, 13, 14, 17, 18]);
    }

    #[test]
    fn a_shorter_batch_of_the_next_node_keeps_the_runs_of_a_longer_one() {
        let mut route = drawn();
        route.place(10, &[(10, 2), (13, 1)]).unwrap();
        assert_eq!(route, drawn());
    }

    #[test]
    fn records_that_compaction_took_before_they_were_sent_leave_the_route() {
        let mut route = drawn();
        route.place(10, &[(11, 1), (17, 1)]).unwrap();
        assert_eq!(
            [10, 11, 12].map(|it| route.here_of(it)),
            [11, 17, 18].map(Some)
        );
        assert_eq!(
            [10, 11, 13, 17].map(|it| route.there_of(it)),
            [10, 10, 11, 11]
        );
    }

    #[test]
    fn without_old_runs_a_reader_skips_nothing_and_a_stale_node_is_refused() {
        let mut whole = drawn();
        whole.place(15, &[(20, 3)]).unwrap();
        let mut route = whole.clone();
        route.prune(0, &[11]);
        assert!((0..30).all(|it| route.there_of(it) <= whole.there_of(it)));
        assert_eq!([11, 14, 21].map(|it| route.there_of(it)), [11, 12, 16]);
        assert!(route.place(12, &[(13, 2)]).is_err());
    }
}
