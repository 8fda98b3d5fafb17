//! Everything that a race found. A file is a list of races, at most one of each plan.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::figures::{Figures, Sample};
use crate::names::{Metric, Race, Subject, System};
use crate::numbers;
use crate::plan::{Life, Plan};
use crate::stats::Spread;
use crate::three::{ALL_LOADS, FEWEST_PARTS};

const PROBLEM_CHARS: usize = 240;

/// The figures of a race, and where they come from.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) race: Race,
    pub(crate) machine: Value,
    pub(crate) load_average_after: String,
    pub(crate) rounds: usize,
    pub(crate) seconds: f64,
    /// Of Kafka, where it has a fixed length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) warm_up_s: Option<u64>,
    /// Wall time of the race.
    pub(crate) minutes: f64,
    /// All workloads beside Kafka; of one node also in enough rounds.
    pub(crate) whole: bool,
    pub(crate) figures: Figures,
    /// Every single value, where it is kept: the page does without.
    pub(crate) samples: Vec<Sample>,
    /// What could not be measured.
    pub(crate) problems: Vec<String>,
    /// Which workloads were measured again since, when, and with what.
    pub(crate) renewed: Vec<String>,
}

/// The races of a file.
pub(crate) fn read_all(path: &Path) -> Result<Vec<Report>, String> {
    serde_json::from_str(&crate::read(path)?).map_err(crate::at(path))
}

/// Writes races, with a line for each element of a list: thousands of values are to be read, and compared by line.
pub(crate) fn write_all(path: &Path, reports: &[Report]) -> Result<(), String> {
    let field = |(name, value): (&String, &Value)| match value.as_array() {
        Some(rows) if !rows.is_empty() => {
            let rows: Vec<_> = rows.iter().map(Value::to_string).collect();
            format!("\"{name}\": [\n{}\n]", rows.join(",\n"))
        }
        _ => format!("\"{name}\": {value}"),
    };
    let race = |report| {
        let document = json!(report);
        let mut fields: Vec<_> = document.as_object().into_iter().flatten().collect();
        fields.sort_by_key(|(_, value)| value.is_array());
        let fields: Vec<_> = fields.into_iter().map(field).collect();
        format!("{{\n{}\n}}", fields.join(",\n"))
    };
    let races: Vec<_> = reports.iter().map(race).collect();
    crate::write(path, &format!("[\n{}\n]\n", races.join(",\n")))
}

impl Report {
    /// What of it the manual keeps: no single values, and nothing of an older Chronik.
    ///
    /// # Errors
    /// A race of three nodes was run without Kafka, or a lasting load was too short for its figures to be of whole minutes.
    pub(crate) fn for_manual(mut self) -> Result<Self, String> {
        self.samples.clear();
        let is_before = |(ours, theirs)| ours == System::Before || theirs == Some(System::Before);
        self.figures.0.retain(|it| !is_before(it.of.systems()));
        let of_before = format!(", {}: ", System::Before.title());
        self.problems.retain(|it| !it.contains(&of_before));
        let lines = || self.figures.0.iter();
        let has_kafka = lines().any(|it| matches!(it.of, Subject::Kafka | Subject::KafkaSync));
        let mut compared = Plan::of(self.race)
            .workloads()
            .filter(|it| !it.is_lasting());
        let is_compared = compared.any(|own| lines().any(|it| it.workload == own.id));
        if self.race != Race::One && is_compared && !has_kafka {
            return Err("the page compares with Kafka: measure again beside it".to_owned());
        }
        let mut lengths = lines().filter_map(|it| it.spreads.get(&Metric::Minutes));
        if lengths.any(|it| it.lowest < FEWEST_PARTS.into()) {
            return Err(format!("the page needs --minutes {FEWEST_PARTS} or more"));
        }
        Ok(self)
    }

    /// Puts the figures of a part in the place of older ones. What is compared was measured in one run, before and after.
    ///
    /// # Errors
    /// The part was run beside another version of Kafka. Or it is of one node and lacks some workloads of a server's life: who measures
    /// again does not choose among them.
    pub(crate) fn renew(&mut self, mut part: Self) -> Result<(), String> {
        let kafka = self.fact("kafka");
        if part.fact("kafka") != kafka {
            return Err(format!(
                "the page compares with Kafka {kafka}: measure all of it again"
            ));
        }
        // These are figures of all lives.
        part.figures
            .0
            .retain(|it| !["start", ALL_LOADS].contains(&it.workload.as_str()));
        let names = part.figures.workloads();
        let groups = match self.race {
            Race::One => whole_lives(&names)?,
            Race::Three | Race::Day => names.iter().map(|id| (*id).to_owned()).collect(),
        };
        let is_old = |it: &str| names.iter().any(|id| it.starts_with(&format!("{id},")));
        self.problems.retain(|problem| !is_old(problem));
        self.problems.append(&mut part.problems);
        let [date, commit, cpu] = ["date", "commit", "cpu"].map(|name| part.fact(name));
        let rounds = part.rounds;
        for ids in groups {
            let ids = ids + ": ";
            self.renewed.retain(|known| !known.starts_with(&ids));
            self.renewed.push(format!(
                "{ids}{date}, commit {commit}, on {cpu}, {rounds} rounds"
            ));
        }
        self.figures.renew(&part.figures);
        Ok(())
    }

    /// When, of which commit and on which machine the race was run.
    pub(crate) fn origin(&self) -> String {
        let sync = self
            .figures
            .find("start", Subject::Chronik, Metric::DeviceSyncUs);
        format!(
            "Run: {}, commit {}, {} rounds of {} s, beside Apache Kafka {} on {}{}.\n\
             Machine: {} x {}, {} GB, Linux {}, {}. A synced write of 4 KiB takes {} us.",
            self.fact("date"),
            self.fact("commit"),
            self.rounds,
            self.seconds,
            self.fact("kafka"),
            self.fact("java"),
            self.warmth().unwrap_or_default(),
            self.fact("cpus"),
            self.fact("cpu"),
            self.fact("memory_gb"),
            self.fact("kernel"),
            self.fact("disk"),
            numbers::spread(sync),
        )
    }

    /// How long Kafka was warmed up, and how much its JVMs still compiled in the workloads.
    fn warmth(&self) -> Option<String> {
        let shares = self.figures.0.iter().filter(|it| it.of == Subject::Kafka);
        let shares = shares.filter_map(|it| it.spreads.get(&Metric::CompilersPercent));
        let percent = numbers::spread(Some(Spread::of(shares.map(|it| it.median))?));
        let seconds = self.warm_up_s?;
        Some(format!(
            ". After a warm-up of {seconds} s, JIT compilers took {percent} % of its CPU"
        ))
    }

    /// The run that renewed the figures of this workload, in words.
    pub(crate) fn later_run_of(&self, id: &str) -> Option<&str> {
        let mut runs = self.renewed.iter().filter_map(|it| it.split_once(": "));
        let (_, run) = runs.find(|(ids, _)| ids.split(", ").any(|it| it == id))?;
        Some(run)
    }

    /// The beginning of each problem, once: rounds repeat them, and the progress lines had all of each.
    pub(crate) fn problem_lines(&self) -> Vec<String> {
        let line = |problem: &String| {
            let words: Vec<_> = problem.split_whitespace().collect();
            words.join(" ").chars().take(PROBLEM_CHARS).collect()
        };
        let lines: BTreeSet<String> = self.problems.iter().map(line).collect();
        lines.into_iter().collect()
    }

    pub(crate) fn fact(&self, name: &str) -> String {
        match self.machine.get(name) {
            Some(Value::String(text)) => text.clone(),
            Some(value) if !value.is_null() => value.to_string(),
            _ => "?".to_owned(),
        }
    }
}

/// These workloads of one node, as a list for each life of a server. Fails if a life is not complete.
fn whole_lives(names: &[&str]) -> Result<Vec<String>, String> {
    let ids = |life: &Life| {
        let ids: Vec<_> = life.workloads.iter().map(|it| it.id.as_str()).collect();
        match ids.iter().find(|id| !names.contains(id)) {
            Some(id) => Err(format!(
                "{id} runs in the same life: measure it again as well"
            )),
            None => Ok(ids.join(", ")),
        }
    };
    let is_measured = |life: &&Life| life.workloads.iter().any(|it| names.contains(&&*it.id));
    Plan::of(Race::One)
        .lives
        .iter()
        .filter(is_measured)
        .map(ids)
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::{Figures, Metric, Plan, Race, Report, Sample, Subject, read_all, write_all};
    use crate::figures::tests::sample;
    use crate::names::System;

    /// A race of one pair.
    pub(crate) fn report() -> Report {
        let rate = |system, value| sample(system, Metric::RecordsPerS, 0, value);
        let samples = vec![
            rate(System::Chronik, 4_000.0),
            rate(System::KafkaSync, 1_600.0),
            rate(System::Reference, 4_500.0),
            sample(System::Chronik, Metric::P50Ms, 0, 0.25),
        ];
        Report {
            race: Race::One,
            machine: json!({ "cpu": "abacus", "cpus": 2 }),
            rounds: 5,
            whole: true,
            figures: Figures::of(&samples),
            samples,
            problems: vec!["R1 kill, Kafka: no answer".to_owned()],
            ..Report::default()
        }
    }

    #[test]
    fn races_can_be_read_again() {
        let of = |&system: &System| {
            Metric::ALL
                .iter()
                .map(move |it| sample(system, *it, 3, 1.5))
        };
        let samples: Vec<_> = System::ALL.iter().flat_map(of).collect();
        let figures = Figures::of(&samples);
        let written = vec![
            report(),
            Report {
                race: Race::Three,
                figures,
                samples,
                ..report()
            },
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        write_all(file.path(), &written).unwrap();
        assert_eq!(read_all(file.path()), Ok(written));
        let unknown = crate::read(file.path())
            .unwrap()
            .replace("kafka-sync", "nobody");
        for broken in ["[{}]", &unknown] {
            crate::write(file.path(), broken).unwrap();
            assert!(read_all(file.path()).is_err());
        }
    }

    #[test]
    fn a_part_takes_the_place_of_what_it_measured_again() {
        let of = |workload: &str, value| Sample {
            workload: workload.to_owned(),
            ..sample(System::Chronik, Metric::RecordsPerS, 9, value)
        };
        let life = Plan::of(Race::One)
            .lives
            .iter()
            .find(|it| it.name == "M")
            .unwrap();
        let ids: Vec<_> = life.workloads.iter().map(|it| it.id.as_str()).collect();
        let all: Vec<_> = ids.iter().map(|id| of(id, 7.0)).collect();
        let part = |measured: &[Sample]| Report {
            machine: json!({ "date": "today", "commit": "c0ffee", "cpu": "abacus" }),
            figures: Figures::of(measured),
            problems: Vec::new(),
            ..report()
        };
        let mut page = report();
        page.figures.renew(&Figures::of(&[of(ids[0], 5.0)]));
        let before = page.clone();
        assert!(page.renew(part(&all[1..])).is_err(), "{ids:?}");
        assert_eq!(page, before);

        for _again in 0..2 {
            assert_eq!(page.renew(part(&all)), Ok(()));
        }
        let rate = |id| page.figures.find(id, Subject::Chronik, Metric::RecordsPerS);
        assert_eq!(rate(ids[0]).map(|it| (it.median, it.count)), Some((7.0, 1)));
        assert_eq!(rate("P1 c=1").map(|it| it.median), Some(4_000.0));
        assert!(page.problems.is_empty(), "{:?}", page.problems);
        let said = format!(
            "{}: today, commit c0ffee, on abacus, 5 rounds",
            ids.join(", ")
        );
        assert_eq!(page.renewed, [said]);
    }

    #[test]
    fn a_lasting_load_needs_whole_minutes_and_no_kafka() {
        let lasted = |minutes| Report {
            race: Race::Day,
            figures: Figures::of(&[Sample {
                workload: "U9 retention".to_owned(),
                ..sample(System::Chronik, Metric::Minutes, 0, minutes)
            }]),
            ..report()
        };
        assert!(lasted(3.0).for_manual().is_ok());
        assert!(lasted(2.0).for_manual().is_err());
    }

    #[test]
    fn one_workload_of_three_nodes_is_renewed_beside_kafka() {
        let part = |systems: &[System]| {
            let rates = systems.iter();
            let rates = rates.map(|it| sample(*it, Metric::RecordsPerS, 0, 7.0));
            Report {
                race: Race::Three,
                figures: Figures::of(&rates.collect::<Vec<_>>()),
                problems: Vec::new(),
                ..report()
            }
        };
        let problems = ["P1 c=1, Chronik: lost", "P1 c=16, Chronik: lost"];
        let mut page = Report {
            race: Race::Three,
            problems: problems.map(str::to_owned).into(),
            ..report()
        };
        assert!(part(&[System::Chronik]).for_manual().is_err());
        let all = part(&[System::Chronik, System::Before, System::Kafka]);
        assert_eq!(page.renew(all.for_manual().unwrap()), Ok(()));
        let subjects = Vec::from_iter(page.figures.0.iter().map(|it| it.of));
        assert_eq!(
            subjects,
            [Subject::Chronik, Subject::Kafka, Subject::Defaults]
        );
        assert_eq!(page.problems, problems[1..]);
        assert!(page.later_run_of("P1 c=1").is_some() && page.later_run_of("P1 c=16").is_none());
    }
}
