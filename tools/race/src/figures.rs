//! What came of a race: a median with its spread for every figure, and for every comparison turn by turn.

use serde_json::{Map, Value, json};

use super::samples::{Metric, PAIRINGS, Pairing, SHARE, SHARE_WITH_LOG, Samples, System};
use super::stats::Spread;

/// What a figure is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Of {
    Ratio(Pairing),
    Value(System),
}

#[derive(Debug, Clone, PartialEq)]
struct Figure {
    workload: String,
    of: Of,
    metric: Metric,
    spread: Spread,
}

/// All figures of a race, in the order in which their workloads were measured.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Figures {
    all: Vec<Figure>,
}

impl Of {
    /// Systems first, then pairings.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let pairings = PAIRINGS.into_iter().chain([SHARE, SHARE_WITH_LOG]);
        let systems = System::ALL.into_iter().map(Self::Value);
        systems.chain(pairings.map(Self::Ratio))
    }

    /// For people.
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Value(system) => system.title(),
            Self::Ratio(pairing) => pairing.title,
        }
    }

    /// For files.
    fn key(self) -> String {
        match self {
            Self::Value(system) => system.key().to_owned(),
            Self::Ratio(pairing) => format!("{} / {}", pairing.ours.key(), pairing.theirs.key()),
        }
    }
}

impl Figures {
    pub(super) fn of(samples: &Samples) -> Self {
        let mut all = Vec::new();
        for workload in samples.workloads() {
            for of in Of::all() {
                let figures = Metric::ALL.into_iter().filter_map(|metric| {
                    let spread = match of {
                        Of::Value(system) => samples.spread(workload, system, metric),
                        Of::Ratio(pairing) => samples.ratio(workload, pairing, metric),
                    };
                    Some(Figure {
                        workload: workload.to_owned(),
                        of,
                        metric,
                        spread: spread?.rounded(),
                    })
                });
                all.extend(figures);
            }
        }
        Self { all }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether Kafka was measured, syncing or not.
    pub(super) fn has_kafka(&self) -> bool {
        let mut all = self.all.iter();
        all.any(|it| matches!(it.of, Of::Value(System::Kafka | System::KafkaSync)))
    }

    /// The names of everything measured, in order.
    pub(super) fn workloads(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.all.iter().map(|it| it.workload.as_str()).collect();
        names.dedup();
        names
    }

    /// One figure over all turns.
    pub(super) fn spread(&self, workload: &str, system: System, metric: Metric) -> Option<Spread> {
        self.find(workload, Of::Value(system), metric)
    }

    /// Ours by theirs, turn by turn.
    pub(super) fn ratio(&self, workload: &str, pairing: Pairing, metric: Metric) -> Option<Spread> {
        self.find(workload, Of::Ratio(pairing), metric)
    }

    /// A figure or a ratio, if it was measured.
    pub(super) fn find(&self, workload: &str, of: Of, metric: Metric) -> Option<Spread> {
        let mut all = self.all.iter();
        let found = all.find(|it| it.workload == workload && it.of == of && it.metric == metric);
        found.map(|it| it.spread)
    }

    /// Puts the figures of some workloads in the place of their older ones, in the same order.
    pub(super) fn renew(&mut self, newer: Self) {
        let order: Vec<_> = self.workloads().into_iter().map(str::to_owned).collect();
        let renewed: Vec<_> = newer.workloads().into_iter().map(str::to_owned).collect();
        self.all.retain(|it| !renewed.contains(&it.workload));
        self.all.extend(newer.all);
        let place = |it: &Figure| order.iter().position(|name| *name == it.workload);
        self.all.sort_by_key(|it| place(it).unwrap_or(usize::MAX));
    }

    /// Forgets what was measured under this name.
    pub(super) fn forget(&mut self, workload: &str) {
        self.all.retain(|it| it.workload != workload);
    }

    /// For files: a line for each workload and system, or pair of systems, with median, lowest, highest and count.
    pub(super) fn to_json(&self) -> Vec<Value> {
        let same = |one: &Figure, next: &Figure| one.workload == next.workload && one.of == next.of;
        let line = |figures: &[Figure]| {
            let first = figures.first()?;
            let named = [
                ("workload", json!(first.workload)),
                ("of", json!(first.of.key())),
            ];
            let named = named.map(|(name, value)| (name.to_owned(), value));
            let spreads = figures.iter().map(|it| {
                let Spread {
                    median,
                    lowest,
                    highest,
                    count,
                } = it.spread;
                let spread = json!([median, lowest, highest, count]);
                (it.metric.key().to_owned(), spread)
            });
            Some(Value::Object(named.into_iter().chain(spreads).collect()))
        };
        self.all.chunk_by(same).filter_map(line).collect()
    }

    /// The same way back.
    pub(super) fn from_json(value: &Value) -> Result<Self, String> {
        let lines = value.as_array().ok_or("figures are not a list")?;
        let lines = lines.iter().map(|line| figures_of(line.as_object()?));
        let all: Option<Vec<Vec<_>>> = lines.collect();
        let all = all.ok_or("a figure can not be read")?.concat();
        Ok(Self { all })
    }
}

fn figures_of(line: &Map<String, Value>) -> Option<Vec<Figure>> {
    let workload = line.get("workload")?.as_str()?;
    let key = line.get("of")?.as_str()?;
    let of = Of::all().find(|of| of.key() == key)?;
    let known = Metric::ALL.into_iter();
    let figures = known.filter_map(|metric| Some((metric, line.get(metric.key())?)));
    let figures = figures.map(|(metric, spread)| {
        let [median, lowest, highest, count] = spread.as_array()?.as_slice() else {
            return None;
        };
        let spread = Spread {
            median: median.as_f64()?,
            lowest: lowest.as_f64()?,
            highest: highest.as_f64()?,
            count: usize::try_from(count.as_u64()?).ok()?,
        };
        Some(Figure {
            workload: workload.to_owned(),
            of,
            metric,
            spread,
        })
    });
    figures.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::samples::tests::{sample, samples};
    use super::super::samples::{Metric, PAIRINGS, System};
    use super::Figures;

    #[test]
    fn figures_come_back_from_a_file_as_they_were() {
        let mut measured = Vec::new();
        for turn in 0..3 {
            let value = 1.0 / (turn as f64 + 3.0);
            let rows = System::ALL.into_iter().flat_map(|system| {
                let all = Metric::ALL.into_iter();
                all.map(move |metric| sample(system, metric, turn, value))
            });
            measured.extend(rows);
        }
        let figures = Figures::of(&samples(&measured));
        let rate = figures.ratio("P1 c=1", PAIRINGS[0], Metric::RecordsPerS);
        assert_eq!(rate.map(|it| (it.median, it.count)), Some((1.0, 3)));
        assert_eq!(
            Figures::from_json(&Value::Array(figures.to_json())),
            Ok(figures)
        );
        let broken = json!([{ "workload": "P1", "of": "nobody" }]);
        assert!(Figures::from_json(&broken).is_err());
    }
}
