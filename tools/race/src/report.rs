//! Everything that a race found. A file is a list of races, at most one of one node and one of three.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::figures::{Figures, Sample};
use crate::names::{Metric, Subject};
use crate::numbers;
use crate::plan::{Life, Plan};
use crate::three::ALL_LOADS;

const PROBLEM_CHARS: usize = 240;

/// The figures of a race, and where they come from.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Of each system.
    pub(crate) nodes: u16,
    pub(crate) machine: Value,
    pub(crate) load_average_after: String,
    pub(crate) rounds: usize,
    pub(crate) seconds: f64,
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
    /// Puts the figures of a part in the place of older ones. What is compared was measured in one run, before and after.
    ///
    /// # Errors
    /// The part was run without Kafka, or beside another version. Or it is of one node and lacks some workloads of a server's life: who measures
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
        let mut subjects = part.figures.0.iter().map(|it| it.of);
        let has_kafka = subjects.any(|it| matches!(it, Subject::Kafka | Subject::KafkaSync));
        let names = part.figures.workloads();
        let groups = match self.nodes {
            1 => whole_lives(&names)?,
            _ if !has_kafka => {
                return Err("the page compares with Kafka: measure again beside it".to_owned());
            }
            _ => names.iter().map(|id| (*id).to_owned()).collect(),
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
            "Run: {}, commit {}, {} rounds of {} s, beside Apache Kafka {} on {}.\n\
             Machine: {} x {}, {} GB, Linux {}, {}. A synced write of 4 KiB takes {} us.",
            self.fact("date"),
            self.fact("commit"),
            self.rounds,
            self.seconds,
            self.fact("kafka"),
            self.fact("java"),
            self.fact("cpus"),
            self.fact("cpu"),
            self.fact("memory_gb"),
            self.fact("kernel"),
            self.fact("disk"),
            numbers::spread(sync),
        )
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
    Plan::of(1)
        .lives
        .iter()
        .filter(is_measured)
        .map(ids)
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::{Figures, Metric, Plan, Report, Sample, Subject, read_all, write_all};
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
            nodes: 1,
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
                nodes: 3,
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
        let life = Plan::of(1).lives.iter().find(|it| it.name == "M").unwrap();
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
    fn one_workload_of_three_nodes_is_renewed_beside_kafka() {
        let part = |systems: &[System]| {
            let rates = systems.iter();
            let rates = rates.map(|it| sample(*it, Metric::RecordsPerS, 0, 7.0));
            Report {
                figures: Figures::of(&rates.collect::<Vec<_>>()),
                problems: Vec::new(),
                ..report()
            }
        };
        let problems = ["P1 c=1, Chronik: lost", "P1 c=16, Chronik: lost"];
        let mut page = Report {
            nodes: 3,
            problems: problems.map(str::to_owned).into(),
            ..report()
        };
        assert!(page.renew(part(&[System::Chronik])).is_err());
        assert_eq!(page.renew(part(&[System::Chronik, System::Kafka])), Ok(()));
        assert_eq!(page.problems, problems[1..]);
        assert!(page.later_run_of("P1 c=1").is_some() && page.later_run_of("P1 c=16").is_none());
    }
}
