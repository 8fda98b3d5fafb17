//! What one node remembers of its last hour.

use std::collections::BTreeMap;

use super::series::{Series, Values};
use super::{ActivityAnswer, ActivityQuestion, Reading, STEP_MS, STEPS, Subject};

/// Points of all series together, 40 bytes each. A series keeps four in any case.
const MAX_POINTS: usize = 100_000;
const FEWEST_POINTS: usize = 4;

/// A node at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sample {
    /// When it was taken, in ms of the monotonic clock.
    pub(crate) at_ms: i64,
    /// The same moment, in ms since 1970.
    pub(crate) wall_ms: i64,
    /// Nothing has happened between the last sample and this time of the monotonic clock.
    pub(crate) quiet_ms: i64,
    /// The topics of which it has a replica, by name.
    pub(crate) topics: BTreeMap<String, TopicSample>,
    /// The groups that it coordinates, by id.
    pub(crate) groups: BTreeMap<String, GroupSample>,
}

/// One node's share of a topic. Traffic counts from the start of the process.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TopicSample {
    /// Records appended.
    pub(crate) records_in: u64,
    /// Bytes of their batches.
    pub(crate) bytes_in: u64,
    /// Bytes that consumers got.
    pub(crate) bytes_out: u64,
    /// Bytes of the partitions that it leads.
    pub(crate) led_bytes: u64,
    /// Bytes of all its replicas.
    pub(crate) stored_bytes: u64,
}

/// A group as its coordinator sees it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GroupSample {
    /// Records behind its committed offsets.
    pub(crate) lag: u64,
    /// The time of the oldest of them, in ms since 1970. Unlike an age it stays the same while nothing happens.
    pub(crate) oldest_ms: Option<i64>,
    /// Its members.
    pub(crate) members: u64,
    /// Partitions whose lag this node does not know.
    pub(crate) not_counted: u64,
}

/// The series of this node, its topics and its groups. A topic or a group that is gone is forgotten.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    series: BTreeMap<Subject, Series>,
    /// From when until when the samples reach.
    first_ms: Option<i64>,
    last_ms: i64,
    last_wall_ms: i64,
}

impl Recorder {
    /// Takes a sample.
    pub(crate) fn record(&mut self, sample: Sample) {
        let at_ms = sample.at_ms.max(self.last_ms);
        let span = (sample.quiet_ms.clamp(self.last_ms, at_ms), at_ms);
        let mut before = std::mem::take(&mut self.series);
        let mut node = before
            .get(&Subject::Node)
            .and_then(Series::last)
            .unwrap_or_default();
        let mut all: Vec<(Subject, Values)> = Vec::new();
        node[3] = 0;
        for (name, it) in sample.topics {
            let (is_internal, subject) = (name.starts_with("__"), Subject::Topic(name));
            let values = [it.records_in, it.bytes_in, it.bytes_out, it.led_bytes];
            let mut last = before
                .get(&subject)
                .and_then(Series::last)
                .unwrap_or_default();
            // Totals fall only where another topic has got the name.
            if values
                .iter()
                .zip(last)
                .take(3)
                .any(|(now, last)| *now < last)
            {
                before.remove(&subject);
                last = Values::default();
            }
            let traffic = node.iter_mut().zip(values.into_iter().zip(last)).take(3);
            for (total, (now, last)) in traffic.filter(|_| !is_internal) {
                *total = total.saturating_add(now - last);
            }
            node[3] = node[3].saturating_add(it.stored_bytes);
            all.push((subject, values));
        }
        all.push((Subject::Node, node));
        all.extend(sample.groups.into_iter().map(|(name, it)| {
            let oldest_ms = it.oldest_ms.and_then(|ms| u64::try_from(ms).ok());
            let values = [it.lag, oldest_ms.unwrap_or(0), it.members, it.not_counted];
            (Subject::Group(name), values)
        }));
        let most = (MAX_POINTS / all.len()).max(FEWEST_POINTS);
        for (subject, values) in all.into_iter().filter(|(it, _)| it.is_kept()) {
            let mut series = before.remove(&subject).unwrap_or_default();
            // What was on disk before the first sample is no growth.
            if self.first_ms.is_none() {
                series.push(span.0, [0, 0, 0, values[3]]);
            }
            series.note(span, values);
            series.trim(at_ms, most);
            self.series.insert(subject, series);
        }
        self.first_ms.get_or_insert(span.0);
        (self.last_ms, self.last_wall_ms) = (at_ms, sample.wall_ms);
    }

    /// The answer at `now_ms` of the monotonic clock. It knows nothing after the last sample.
    #[must_use]
    pub(crate) fn answer(&self, question: &ActivityQuestion, now_ms: i64) -> ActivityAnswer {
        let subjects = question.subjects.iter().map(Option::as_ref);
        let now = subjects.clone().map(|it| self.reading(it?, self.last_ms));
        let hour = subjects.take(1).flatten().zip(question.hour_ahead_ms);
        let hour = hour.flat_map(|(subject, ahead_ms)| {
            let end_ms = now_ms + ahead_ms.clamp(0, STEP_MS);
            let ends = (0..STEPS).rev().map(move |back| end_ms - back * STEP_MS);
            ends.map(move |end_ms| self.reading(subject, end_ms.min(self.last_ms)))
        });
        ActivityAnswer {
            now: now.collect(),
            hour: hour.collect(),
            topics: None,
        }
    }

    fn reading(&self, subject: &Subject, at_ms: i64) -> Option<Reading> {
        self.first_ms.filter(|first_ms| *first_ms <= at_ms)?;
        let series = self.series.get(subject)?;
        let mut reading = series.level(at_ms).map(|it| it as f64);
        if matches!(subject, Subject::Group(_)) {
            let wall_ms = (self.last_wall_ms - (self.last_ms - at_ms)) as f64;
            if reading[1] > 0.0 {
                reading[1] = (wall_ms - reading[1]).max(0.0) / 1e3;
            }
        } else {
            let totals = series
                .totals(at_ms)
                .into_iter()
                .zip(series.totals(at_ms - STEP_MS));
            for (rate, (to, from)) in reading.iter_mut().zip(totals).take(3) {
                *rate = (to - from).max(0.0) * 1e3 / STEP_MS as f64;
            }
        }
        Some(reading)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL_MS: i64 = 1_700_000_000_000;

    /// Topics with their records so far, a second after they were last quiet.
    fn sample(second: i64, topics: &[(&str, u64)]) -> Sample {
        let topic = |&(name, records_in): &(&str, u64)| {
            let sample = TopicSample {
                records_in,
                ..TopicSample::default()
            };
            (name.to_owned(), sample)
        };
        Sample {
            at_ms: second * 1_000,
            wall_ms: WALL_MS + second * 1_000,
            quiet_ms: (second - 1) * 1_000,
            topics: topics.iter().map(topic).collect(),
            groups: BTreeMap::new(),
        }
    }

    /// One figure of each step since the start.
    fn hour(recorder: &Recorder, subject: Subject, figure: usize) -> Vec<f64> {
        let answer = recorder.answer(
            &ActivityQuestion::new(vec![subject], Some(0)),
            recorder.last_ms,
        );
        assert_eq!(answer.hour.len(), 360);
        answer.hour.iter().flatten().map(|it| it[figure]).collect()
    }

    #[test]
    fn a_burst_after_idle_time_stays_in_its_step() {
        let mut recorder = Recorder::default();
        for (second, records) in [(0, 0), (35, 100), (60, 100)] {
            recorder.record(sample(
                second,
                &[("t", records), ("__consumer_offsets", records)],
            ));
        }
        let expected = [0.0, 0.0, 0.0, 0.0, 10.0, 0.0, 0.0];
        assert_eq!(hour(&recorder, Subject::Topic("t".to_owned()), 0), expected);
        assert_eq!(hour(&recorder, Subject::Node, 0), expected);
    }

    #[test]
    fn a_deleted_topic_takes_no_traffic_from_its_node() {
        let mut recorder = Recorder::default();
        recorder.record(sample(0, &[]));
        recorder.record(sample(20, &[("t", 100)]));
        recorder.record(sample(40, &[("t", 30)]));
        recorder.record(sample(60, &[]));
        assert_eq!(
            hour(&recorder, Subject::Node, 0),
            [0.0, 0.0, 10.0, 0.0, 3.0, 0.0, 0.0]
        );
        assert!(hour(&recorder, Subject::Topic("t".to_owned()), 0).is_empty());
    }

    #[test]
    fn lag_ages_without_samples() {
        let mut recorder = Recorder::default();
        let group = GroupSample {
            lag: 5,
            oldest_ms: Some(WALL_MS),
            ..GroupSample::default()
        };
        for second in [10, 30] {
            let groups = BTreeMap::from([("g".to_owned(), group)]);
            recorder.record(Sample {
                groups,
                ..sample(second, &[])
            });
        }
        assert_eq!(
            hour(&recorder, Subject::Group("g".to_owned()), 1),
            [10.0, 20.0, 30.0]
        );
    }

    #[test]
    fn many_series_get_coarser_and_keep_their_sum() {
        let names: Vec<_> = (0..2_000).map(|it| it.to_string()).collect();
        let mut recorder = Recorder::default();
        for step in 0..=80 {
            let topics: Vec<_> = names.iter().map(|it| (it.as_str(), step * 10)).collect();
            recorder.record(sample(i64::try_from(step).unwrap() * 10, &topics));
        }
        assert!(recorder.series.values().map(Series::points).sum::<usize>() <= MAX_POINTS);
        let sum: f64 = hour(&recorder, Subject::Topic("7".to_owned()), 0)
            .iter()
            .sum();
        assert!((sum - 80.0).abs() < 1e-6, "{sum}");
    }

    #[test]
    fn an_hour_is_kept_however_often_somebody_looks() {
        let mut recorder = Recorder::default();
        for second in (0..8_000).step_by(2) {
            recorder.record(sample(second, &[("t", second.unsigned_abs())]));
        }
        assert!(recorder.series[&Subject::Node].points() < 800);
        let rates = hour(&recorder, Subject::Node, 0);
        assert!(rates.len() == 360 && rates.iter().all(|it| (it - 1.0).abs() < 0.2));
    }
}
