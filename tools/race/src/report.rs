//! Everything that a race found, as a file.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::figures::{Figures, Of};
use super::goals::{self, Outcome};
use super::numbers;
use super::programs::KAFKA_VERSION;
use super::samples::{Metric, Samples, System};
use super::stats::Spread;
use super::three;
use super::workloads::{WORKLOADS, Workload, lives};

const PROBLEM_CHARS: usize = 240;

/// The figures of a race, and where they come from.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Report {
    /// Of each system.
    pub(super) nodes: u16,
    pub(super) machine: Value,
    /// Load averages when it ended.
    pub(super) load_after: String,
    pub(super) rounds: u64,
    pub(super) seconds: f64,
    /// Wall time of the race.
    pub(super) minutes: f64,
    /// All workloads beside Kafka; of one node also in enough rounds.
    pub(super) whole: bool,
    pub(super) figures: Figures,
    /// Every single value, where it is kept: the page does without.
    pub(super) samples: Samples,
    /// What could not be measured.
    pub(super) problems: Vec<String>,
    /// Which workloads were measured again since, when, and with what.
    pub(super) renewed: Vec<String>,
}

impl Report {
    /// A document with everything, in which what was concluded stands beside single values, or beside figures where
    /// nothing else is known.
    pub(super) fn to_text(&self) -> String {
        let (name, measured) = if self.samples.is_empty() {
            ("figures", self.figures.to_json())
        } else {
            ("samples", self.samples.to_json())
        };
        let parts = [
            ("nodes", self.nodes.to_string()),
            ("machine", format!("{:#}", self.machine)),
            ("load_average_after", json!(self.load_after).to_string()),
            ("rounds", self.rounds.to_string()),
            ("seconds", json!(self.seconds).to_string()),
            ("minutes", json!(self.minutes).to_string()),
            ("whole", self.whole.to_string()),
            ("goals", lines(&self.goals())),
            ("problems", format!("{:#}", json!(self.problems))),
            ("renewed", format!("{:#}", json!(self.renewed))),
            (name, lines(&measured)),
        ];
        let parts = parts.map(|(name, value)| format!("\"{name}\": {value}"));
        format!("{{\n{}\n}}\n", parts.join(",\n"))
    }

    pub(super) fn from_json(document: &Value) -> Result<Self, String> {
        let part = |name: &str| {
            document
                .get(name)
                .ok_or_else(|| format!("there is no {name}"))
        };
        let wrong = |name: &str| format!("{name} can not be read");
        let texts = |name: &str| {
            let texts = part(name)?.as_array().ok_or_else(|| wrong(name))?;
            let texts = texts.iter().filter_map(Value::as_str);
            Ok::<_, String>(texts.map(str::to_owned).collect())
        };
        let load = part("load_average_after")?.as_str();
        let number = |name: &str| part(name)?.as_f64().ok_or_else(|| wrong(name));
        let samples = document.get("samples").map(Samples::from_json);
        let samples = samples.transpose()?.unwrap_or_default();
        let figures = if samples.is_empty() {
            Figures::from_json(part("figures")?)?
        } else {
            Figures::of(&samples)
        };
        let is_of_three = document
            .get("nodes")
            .is_some_and(|nodes| *nodes == three::NODES);
        Ok(Self {
            nodes: if is_of_three { three::NODES } else { 1 },
            machine: part("machine")?.clone(),
            load_after: load.unwrap_or_default().to_owned(),
            rounds: part("rounds")?.as_u64().ok_or_else(|| wrong("rounds"))?,
            seconds: number("seconds")?,
            minutes: number("minutes")?,
            whole: part("whole")?.as_bool().ok_or_else(|| wrong("whole"))?,
            figures,
            samples,
            problems: texts("problems")?,
            renewed: texts("renewed")?,
        })
    }

    /// Puts the figures of a part in the place of older ones. What is compared was measured in one run, before and after.
    ///
    /// # Errors
    /// The part was run without Kafka. Or it is of one node and lacks some workloads of a server's life: who measures
    /// again does not choose among them.
    pub(super) fn renew(&mut self, mut part: Self) -> Result<(), String> {
        // These are figures of all lives.
        part.figures.forget("start");
        part.figures.forget(three::workloads::ALL_LOADS);
        let names = part.figures.workloads();
        let groups = match self.nodes {
            1 => whole_lives(&names)?,
            _ if !part.figures.has_kafka() => {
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
        self.figures.renew(part.figures);
        Ok(())
    }

    /// When, of which commit and on which machine the race was run.
    pub(super) fn origin(&self) -> String {
        let sync = Metric::DeviceSyncUs;
        let sync = self.figures.spread("start", System::Chronik, sync);
        format!(
            "Run: {}, commit {}, {} rounds of {} s, beside Apache Kafka {KAFKA_VERSION} on {}.\n\
             Machine: {} x {}, {} GB, Linux {}, {}. A synced write of 4 KiB takes {} us.",
            self.fact("date"),
            self.fact("commit"),
            self.rounds,
            self.seconds,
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
    pub(super) fn later_run_of(&self, id: &str) -> Option<&str> {
        let mut runs = self.renewed.iter().filter_map(|it| it.split_once(": "));
        let (_, run) = runs.find(|(ids, _)| ids.split(", ").any(|it| it == id))?;
        Some(run)
    }

    /// The beginning of each problem, once: rounds repeat them, and the progress lines had all of each.
    pub(super) fn problem_lines(&self) -> Vec<String> {
        let line = |problem: &String| {
            let words: Vec<_> = problem.split_whitespace().collect();
            words.join(" ").chars().take(PROBLEM_CHARS).collect()
        };
        let lines: BTreeSet<String> = self.problems.iter().map(line).collect();
        lines.into_iter().collect()
    }

    fn fact(&self, name: &str) -> String {
        match self.machine.get(name) {
            Some(Value::String(text)) => text.clone(),
            Some(value) if !value.is_null() => value.to_string(),
            _ => "?".to_owned(),
        }
    }

    /// Every goal beside what was found.
    pub(super) fn outcomes(&self) -> Vec<Outcome> {
        if self.nodes == 1 {
            return goals::judge(&self.figures);
        }
        let all = three::workloads::goals().into_iter();
        all.map(|goal| goals::outcome(goal, &self.figures))
            .collect()
    }

    fn goals(&self) -> Vec<Value> {
        let rows = self.outcomes().into_iter().map(|outcome| {
            let goal = outcome.goal;
            let (ours, theirs) = match goal.of {
                Of::Ratio(pairing) => (pairing.ours, Some(pairing.theirs)),
                Of::Value(system) => (system, None),
            };
            json!({
                "workload": goal.workload,
                "metric": goal.metric.key(),
                "ours": ours.key(),
                "theirs": theirs.map(System::key),
                "goal": goal.bound.to_string(),
                "found": outcome.found.map(spread),
                "verdict": outcome.verdict.key(),
            })
        });
        rows.collect()
    }
}

/// These workloads of one node, as a list for each life of a server. Fails if a life is not complete.
fn whole_lives(names: &[&str]) -> Result<Vec<String>, String> {
    let (measured, others): (Vec<Workload>, Vec<Workload>) =
        WORKLOADS.iter().partition(|it| names.contains(&it.id));
    let lives = lives(&measured);
    if let Some(missing) = others.iter().find(|it| lives.contains(&it.life)) {
        return Err(format!(
            "{} runs in the same life: measure it again as well",
            missing.id
        ));
    }
    let ids = |life| {
        let of_life = measured.iter().filter(|it| it.life == life);
        of_life.map(|it| it.id).collect::<Vec<_>>().join(", ")
    };
    Ok(lives.into_iter().map(ids).collect())
}

/// A list with a line for each: thousands of values are to be read, and compared by line.
fn lines(rows: &[Value]) -> String {
    let rows: Vec<_> = rows.iter().map(Value::to_string).collect();
    format!("[\n{}\n]", rows.join(",\n"))
}

fn spread(spread: Spread) -> Value {
    json!({
        "median": spread.median,
        "lowest": spread.lowest,
        "highest": spread.highest,
        "pairs": spread.count,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::super::samples::tests::{sample, samples};
    use super::super::samples::{Metric, Sample, System};
    use super::{Figures, Report, Samples, WORKLOADS};

    /// A race of one pair.
    pub(crate) fn report() -> Report {
        let rate = |system, value| sample(system, Metric::RecordsPerS, 0, value);
        let samples = samples(&[
            rate(System::Chronik, 4_000.0),
            rate(System::KafkaSync, 1_600.0),
            rate(System::Reference, 4_500.0),
            sample(System::Chronik, Metric::P50Ms, 0, 0.25),
        ]);
        Report {
            nodes: 1,
            machine: json!({ "cpu": "abacus", "cpus": 2 }),
            load_after: "0.1 0.2 0.3".to_owned(),
            rounds: 5,
            seconds: 3.0,
            minutes: 1.5,
            whole: true,
            figures: Figures::of(&samples),
            samples,
            problems: vec!["R1 kill, Kafka: no answer".to_owned()],
            renewed: Vec::new(),
        }
    }

    #[test]
    fn a_race_can_be_read_again() {
        let whole = report();
        let figures_only = Report {
            nodes: 3,
            samples: Samples::default(),
            ..report()
        };
        for written in [whole, figures_only] {
            let document = serde_json::from_str(&written.to_text()).unwrap();
            assert_eq!(Report::from_json(&document), Ok(written));
        }
        assert!(Report::from_json(&json!({})).is_err());
    }

    #[test]
    fn a_part_takes_the_place_of_what_it_measured_again() {
        let of = |workload: &str, value| Sample {
            workload: workload.to_owned(),
            ..sample(System::Chronik, Metric::RecordsPerS, 9, value)
        };
        let of_life = WORKLOADS.iter().filter(|it| it.life == "M");
        let ids: Vec<_> = of_life.map(|it| it.id).collect();
        let all: Vec<_> = ids.iter().map(|id| of(id, 7.0)).collect();
        let part = |measured: &[Sample]| Report {
            machine: json!({ "date": "today", "commit": "c0ffee", "cpu": "abacus" }),
            figures: Figures::of(&samples(measured)),
            problems: Vec::new(),
            ..report()
        };
        let mut page = report();
        page.figures
            .renew(Figures::of(&samples(&[of(ids[0], 5.0)])));
        let before = page.clone();
        assert!(page.renew(part(&all[1..])).is_err(), "{ids:?}");
        assert_eq!(page, before);

        for _again in 0..2 {
            assert_eq!(page.renew(part(&all)), Ok(()));
        }
        let rate = |id| {
            page.figures
                .spread(id, System::Chronik, Metric::RecordsPerS)
        };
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
                figures: Figures::of(&samples(&rates.collect::<Vec<_>>())),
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

    #[test]
    fn verdicts_stand_beside_values() {
        let text = report().to_text();
        assert!(text.contains(r#""verdict":"met""#), "{text}");
        assert!(text.contains(r#""verdict":"unmeasured""#), "{text}");
    }
}
