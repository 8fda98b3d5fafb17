//! What was answered, when, and how long it took.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use hdrhistogram::Histogram;

/// What one worker has seen since it was last asked.
///
/// A worker takes the lock once for a group of answers, and nobody else does more than once in a
/// second: it is free of charge next to a system call.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// Records sent before this are warm-up.
    measure_from_ns: u64,
    keeps_answers: bool,
    tally: Mutex<Tally>,
}

impl Recorder {
    /// Counts records that were sent at `measure_from_ns` or later.
    pub(crate) fn new(measure_from_ns: u64) -> Self {
        Self {
            measure_from_ns,
            keeps_answers: false,
            tally: Mutex::new(Tally::default()),
        }
    }

    /// Says whether [`Tally::answers`] is filled.
    pub(crate) const fn keeping_answers(mut self, keeps: bool) -> Self {
        self.keeps_answers = keeps;
        self
    }

    /// For entering a group of answers that came at `now_ns`.
    pub(crate) fn entry(&self, now_ns: u64) -> Entry<'_> {
        Entry {
            measure_from_ns: self.measure_from_ns,
            keeps_answers: self.keeps_answers,
            now_ns,
            tally: self.lock(),
        }
    }

    /// What came since the last call.
    pub(crate) fn take(&self) -> Tally {
        // Made before the lock is taken: it clears much memory.
        let empty = Tally::default();
        std::mem::replace(&mut *self.lock(), empty)
    }

    fn lock(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A group of answers that came at the same time.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    measure_from_ns: u64,
    keeps_answers: bool,
    now_ns: u64,
    tally: MutexGuard<'a, Tally>,
}

impl Entry<'_> {
    /// Records that were sent at `sent_ns` and are acknowledged, or received, now.
    pub(crate) fn answered(&mut self, sent_ns: u64, records: u64, bytes: u64) {
        if sent_ns >= self.measure_from_ns {
            let latency = self.now_ns.saturating_sub(sent_ns).max(1);
            self.tally.latency.saturating_record_n(latency, records);
            if self.keeps_answers {
                self.tally.answers.push(TimedAnswer {
                    sent_ns: sent_ns - self.measure_from_ns,
                    latency_ns: latency,
                    records,
                });
            }
            self.tally.records += records;
            self.tally.bytes += bytes;
        } else {
            self.tally.warm_up_records += records;
        }
        self.in_time(records, bytes);
    }

    /// The records of one transaction that began at `began_ns`, and whose commit is answered now.
    pub(crate) fn committed(&mut self, began_ns: u64, records: u64, bytes: u64) {
        self.answered(began_ns, records, bytes);
        self.tally.transactions += u64::from(self.now_ns >= self.measure_from_ns);
    }

    /// Records that were received now and have no latency.
    pub(crate) fn received(&mut self, records: u64, bytes: u64) {
        if self.now_ns >= self.measure_from_ns {
            self.tally.records += records;
            self.tally.bytes += bytes;
        } else {
            self.tally.warm_up_records += records;
        }
        self.in_time(records, bytes);
    }

    fn in_time(&mut self, records: u64, bytes: u64) {
        if self.now_ns >= self.measure_from_ns && records > 0 {
            self.tally.in_time.records += records;
            self.tally.in_time.bytes += bytes;
            self.tally.last_ns = self.tally.last_ns.max(self.now_ns);
        }
    }

    /// Records that failed. In the warm-up too this is worth telling.
    pub(crate) fn failed(&mut self, records: u64, problem: &Problem) {
        let (Problem::Refused(reason) | Problem::Unanswered(reason)) = problem;
        if matches!(problem, Problem::Refused(_)) {
            self.tally.refused += records;
        }
        self.tally.failed += records;
        match self.tally.reasons.get_mut(reason) {
            Some(count) => *count += records,
            None => drop(self.tally.reasons.insert(reason.clone(), records)),
        }
    }

    /// Records that were due and never sent, as too many others were in flight.
    pub(crate) fn unsent(&mut self, records: u64) {
        self.tally.unsent += records;
    }
}

/// Why records failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Problem {
    /// The cluster said so.
    Refused(String),
    /// Nobody said anything, or the client did not ask.
    Unanswered(String),
}

impl Problem {
    /// An answer that never came.
    pub(crate) fn silence() -> Self {
        Self::Unanswered("no answer".to_owned())
    }
}

/// What was answered well within the measurement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct InTime {
    /// Records.
    pub(crate) records: u64,
    /// Bytes of their values.
    pub(crate) bytes: u64,
}

/// One good answer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimedAnswer {
    /// When its records were sent, since the measurement began.
    pub(crate) sent_ns: u64,
    /// How long it took.
    pub(crate) latency_ns: u64,
    /// How many records it was for.
    pub(crate) records: u64,
}

/// Sums over some time.
#[derive(Debug, Clone)]
pub(crate) struct Tally {
    /// In nanoseconds; empty where the mode has no latency.
    pub(crate) latency: Histogram<u64>,
    /// Each single one, where they are kept. Sums leave them out.
    pub(crate) answers: Vec<TimedAnswer>,
    /// Answered well, without those of the warm-up.
    pub(crate) records: u64,
    /// Bytes of their values.
    pub(crate) bytes: u64,
    /// Records of the warm-up that were answered well.
    pub(crate) warm_up_records: u64,
    /// What the rate is made of: with the records of the warm-up that were still in flight at its end. They took a part
    /// of the time that is measured.
    pub(crate) in_time: InTime,
    /// Transactions that were committed within the measurement.
    pub(crate) transactions: u64,
    /// Failed, in the warm-up too.
    pub(crate) failed: u64,
    /// Those of them to which the cluster said no.
    pub(crate) refused: u64,
    /// Why they failed.
    pub(crate) reasons: BTreeMap<String, u64>,
    /// Due by `--rate`, and not sent until the end.
    pub(crate) unsent: u64,
    /// When the last good answer came, in nanoseconds since the run began; 0 without any after the warm-up.
    pub(crate) last_ns: u64,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            latency: Histogram::new_with_bounds(1, MAX_LATENCY_NS, DIGITS)
                .expect("the bounds are constants in their order"),
            answers: Vec::new(),
            records: 0,
            bytes: 0,
            warm_up_records: 0,
            in_time: InTime::default(),
            transactions: 0,
            failed: 0,
            refused: 0,
            reasons: BTreeMap::new(),
            unsent: 0,
            last_ns: 0,
        }
    }
}

impl Tally {
    /// Adds what somebody else saw, or what came later.
    pub(crate) fn add(&mut self, other: &Self) {
        self.latency
            .add(&other.latency)
            .expect("both histograms have the same bounds");
        self.records += other.records;
        self.bytes += other.bytes;
        self.warm_up_records += other.warm_up_records;
        self.in_time.records += other.in_time.records;
        self.in_time.bytes += other.in_time.bytes;
        self.transactions += other.transactions;
        self.failed += other.failed;
        self.refused += other.refused;
        for (reason, count) in &other.reasons {
            *self.reasons.entry(reason.clone()).or_default() += count;
        }
        self.unsent += other.unsent;
        self.last_ns = self.last_ns.max(other.last_ns);
    }

    /// Answered well, in the warm-up too.
    pub(crate) const fn answered(&self) -> u64 {
        self.records + self.warm_up_records
    }

    /// Whether the cluster has said anything.
    pub(crate) const fn is_silent(&self) -> bool {
        self.answered() + self.refused == 0
    }

    /// The latency that this share of the records did not exceed; `None` without any.
    pub(crate) fn quantile_ns(&self, share: f64) -> Option<u64> {
        (!self.latency.is_empty()).then(|| self.latency.value_at_quantile(share))
    }
}

/// Longer ones are recorded as this.
const MAX_LATENCY_NS: u64 = 3_600_000_000_000;
/// A relative error of 0.1 %.
const DIGITS: u8 = 3;

#[cfg(test)]
mod tests {
    use super::{InTime, Problem, Recorder, Tally};

    #[test]
    fn the_warm_up_counts_only_for_the_rate() {
        let recorder = Recorder::new(1_000);
        recorder.entry(1_500).answered(999, 1, 10);
        recorder.entry(1_600).answered(1_000, 2, 20);
        recorder.entry(1_700).received(3, 30);
        recorder.entry(900).received(4, 40);
        // A late answer without records and a late failure make no measurement longer.
        recorder.entry(1_800).received(0, 0);
        recorder.entry(1_900).failed(1, &Problem::silence());
        let tally = recorder.take();
        assert_eq!((tally.records, tally.bytes), (5, 50));
        assert_eq!((tally.warm_up_records, tally.failed), (5, 1));
        let in_time = InTime {
            records: 6,
            bytes: 60,
        };
        assert_eq!((tally.in_time, tally.last_ns), (in_time, 1_700));
        assert_eq!((tally.latency.len(), tally.latency.max()), (2, 600));
        assert_eq!(tally.answered(), 10);
        assert!(recorder.take().is_silent());
    }

    #[test]
    fn who_refuses_is_not_silent() {
        let check = |problem: Problem, silent| {
            let recorder = Recorder::new(0);
            recorder.entry(1).failed(2, &problem);
            let tally = recorder.take();
            assert_eq!((tally.failed, tally.is_silent()), (2, silent));
        };
        check(Problem::silence(), true);
        check(Problem::Refused("INVALID_RECORD".to_owned()), false);
    }

    #[test]
    fn percentiles_are_within_a_thousandth() {
        let recorder = Recorder::new(0);
        for latency in 1..=100_000 {
            recorder.entry(latency * 1_000).answered(0, 1, 1);
        }
        let tally = recorder.take();
        for (share, expected) in [(0.5, 50_000_000), (0.99, 99_000_000), (0.999, 99_900_000)] {
            let found = tally.quantile_ns(share).unwrap();
            let error = found.abs_diff(expected);
            assert!(
                error <= expected / 1_000,
                "{share}: {found}, not {expected}"
            );
        }
        assert_eq!(Tally::default().quantile_ns(0.5), None);
    }

    #[test]
    fn workers_and_seconds_add_up() {
        let tally = |latency_ns, reason: &str| {
            let recorder = Recorder::new(0);
            recorder.entry(latency_ns).answered(0, 1, 100);
            let problem = Problem::Refused(reason.to_owned());
            recorder.entry(latency_ns).failed(2, &problem);
            recorder.take()
        };
        let mut sum = tally(1_000, "a");
        sum.add(&tally(3_000, "b"));
        sum.add(&tally(2_000, "a"));
        assert_eq!(
            (sum.records, sum.bytes, sum.failed, sum.last_ns),
            (3, 300, 6, 3_000)
        );
        assert_eq!((sum.refused, sum.in_time.records), (6, 3));
        assert_eq!(sum.reasons.get("a"), Some(&4));
        assert_eq!(sum.latency.len(), 3);
    }

    #[test]
    fn hour_long_and_instant_answers_are_recorded() {
        let recorder = Recorder::new(0);
        recorder.entry(u64::MAX).answered(0, 1, 1);
        recorder.entry(5).answered(5, 1, 1);
        assert_eq!(recorder.take().latency.len(), 2);
    }
}
