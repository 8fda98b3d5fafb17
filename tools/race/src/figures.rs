//! Single values, and the median with its spread that comes of them for each system and each ratio.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::names::{Metric, Subject, System};
use crate::stats::{Spread, quantile};

/// One value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// Its id in the plan, or the name of a measurement that is made besides.
    pub(crate) workload: String,
    pub(crate) system: System,
    pub(crate) metric: Metric,
    /// When it was measured: values of one turn are a pair.
    pub(crate) turn: usize,
    pub(crate) value: f64,
}

/// All figures of a race, in the order in which their workloads were measured.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Figures(pub(crate) Vec<FigureLine>);

/// The figures of one workload and one system or ratio.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct FigureLine {
    pub(crate) workload: String,
    pub(crate) of: Subject,
    #[serde(flatten)]
    pub(crate) spreads: BTreeMap<Metric, Spread>,
}

impl Figures {
    pub(crate) fn of(samples: &[Sample]) -> Self {
        let mut lines = Vec::new();
        for id in distinct(samples.iter().map(|it| it.workload.as_str())) {
            let own: Vec<_> = samples.iter().filter(|it| it.workload == id).collect();
            for &of in Subject::ALL {
                let found = |&metric: &Metric| Some((metric, spread(&own, of, metric)?.rounded()));
                let spreads = Metric::ALL.iter().filter_map(found).collect();
                lines.push(FigureLine {
                    workload: id.to_owned(),
                    of,
                    spreads,
                });
            }
        }
        lines.retain(|line| !line.spreads.is_empty());
        Self(lines)
    }

    /// The names of everything measured, in order.
    pub(crate) fn workloads(&self) -> Vec<&str> {
        distinct(self.0.iter().map(|it| it.workload.as_str()))
    }

    /// A figure or a ratio, if it was measured.
    pub(crate) fn find(&self, workload: &str, of: Subject, metric: Metric) -> Option<Spread> {
        let line = self
            .0
            .iter()
            .find(|it| it.workload == workload && it.of == of)?;
        line.spreads.get(&metric).copied()
    }

    /// Puts the figures of some workloads in the place of their older ones, in the same order.
    pub(crate) fn renew(&mut self, newer: &Self) {
        let older = self.clone();
        let (order, renewed) = (older.workloads(), newer.workloads());
        self.0.retain(|it| !renewed.contains(&it.workload.as_str()));
        self.0.extend_from_slice(&newer.0);
        let place = |it: &FigureLine| order.iter().position(|name| *name == it.workload);
        self.0.sort_by_key(|it| place(it).unwrap_or(usize::MAX));
    }
}

/// Notes the p99 of all gaps of a workload so far, in the place of an older one.
pub(crate) fn sum_up_gaps(samples: &mut Vec<Sample>, workload: &str, system: System) {
    let is =
        |it: &Sample, metric| (&*it.workload, it.system, it.metric) == (workload, system, metric);
    let gaps = samples.iter().filter(|it| is(it, Metric::GapS));
    let p99 = quantile(gaps.map(|it| it.value), 0.99);
    let metric = Metric::GapP99S;
    samples.retain(|it| !is(it, metric));
    samples.extend(p99.map(|value| Sample {
        workload: workload.to_owned(),
        system,
        metric,
        turn: 0,
        value,
    }));
}

/// One figure of a workload over all turns. A ratio is taken turn by turn.
fn spread(samples: &[&Sample], of: Subject, metric: Metric) -> Option<Spread> {
    let values = |system| {
        samples
            .iter()
            .filter(move |it| (it.system, it.metric) == (system, metric))
    };
    match of.systems() {
        (ours, None) => Spread::of(values(ours).map(|it| it.value)),
        (ours, Some(theirs)) => Spread::of(values(ours).filter_map(|ours| {
            let theirs = values(theirs).find(|it| it.turn == ours.turn && it.value > 0.0)?;
            Some(ours.value / theirs.value)
        })),
    }
}

/// Each name once, in the order of their first appearance.
fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut seen = std::collections::BTreeSet::new();
    names.filter(|name| seen.insert(*name)).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{Figures, Metric, Sample, Subject, System, sum_up_gaps};

    /// A value of `P1 c=1`.
    pub(crate) fn sample(system: System, metric: Metric, turn: usize, value: f64) -> Sample {
        Sample {
            workload: "P1 c=1".to_owned(),
            system,
            metric,
            turn,
            value,
        }
    }

    fn found(samples: &[Sample], of: Subject, metric: Metric) -> Option<(f64, usize)> {
        let spread = Figures::of(samples).find("P1 c=1", of, metric)?;
        Some((spread.median, spread.count))
    }

    #[test]
    fn values_of_one_turn_are_a_pair() {
        let rate = |system, turn, value| sample(system, Metric::RecordsPerS, turn, value);
        let samples = [
            rate(System::Chronik, 0, 10.0),
            rate(System::KafkaSync, 0, 5.0),
            rate(System::Chronik, 1, 30.0),
            rate(System::KafkaSync, 1, 10.0),
            rate(System::Chronik, 2, 99.0),
            rate(System::Kafka, 1, 60.0),
            rate(System::Kafka, 2, 0.0),
        ];
        let ratio = |of| found(&samples, of, Metric::RecordsPerS);
        assert_eq!(ratio(Subject::BothSyncing), Some((2.5, 2)));
        assert_eq!(ratio(Subject::Defaults), Some((0.5, 1)));
        assert_eq!(ratio(Subject::BothLazy), None);
    }

    #[test]
    fn the_p99_of_gaps_is_of_all_rounds() {
        let mut all = Vec::new();
        for turn in 0..=100 {
            all.push(sample(System::Chronik, Metric::GapS, turn, turn as f64));
            sum_up_gaps(&mut all, "P1 c=1", System::Chronik);
        }
        assert_eq!(
            found(&all, Subject::Chronik, Metric::GapP99S),
            Some((99.0, 1))
        );
    }
}
