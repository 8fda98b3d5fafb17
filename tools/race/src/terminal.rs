//! What a race prints at its end: every figure, and every goal with its verdict.

use std::fmt::Write as _;

use crate::goals::{self, Bound, Verdict};
use crate::names::{Metric, Subject};
use crate::numbers::spread;
use crate::plan::Plan;
use crate::report::Report;
use crate::stats::Spread;

/// All that the report has but its problems, which are the race's error.
pub(crate) fn render(report: &Report) -> String {
    let mut out = report.origin() + "\n";
    for id in report.figures.workloads() {
        let workload = Plan::of(report.race).workloads().find(|it| it.id == id);
        let kind = workload.map(|it| format!("{:?}", it.kind));
        let words = [Some(id), kind.as_deref(), report.later_run_of(id)];
        let words: Vec<_> = words.into_iter().flatten().collect();
        let _infallible = writeln!(out, "\n{}", words.join(": "));
        for line in report.figures.0.iter().filter(|it| it.workload == id) {
            let cell = |(metric, found): (&Metric, &Spread)| {
                format!("{} {}", metric.title(), number(line.of, Some(*found)))
            };
            let cells: Vec<_> = line.spreads.iter().map(cell).collect();
            let _infallible = writeln!(out, "  {:<28}{}", line.of.title(), cells.join("; "));
        }
    }
    out + "\n" + &verdicts(report)
}

/// Goals of what was raced, also where no figure came of it.
fn verdicts(report: &Report) -> String {
    let (figures, mut goals) = (&report.figures, goals::all(report.race));
    let raced = figures.workloads();
    let place = |id: &str| raced.iter().position(|it| *it == id);
    goals.retain(|it| report.whole || place(&it.workload).is_some());
    goals.sort_by_key(|it| place(&it.workload).unwrap_or(usize::MAX));
    let count = |verdict| {
        goals
            .iter()
            .filter(|it| it.verdict(figures) == verdict)
            .count()
    };
    let (all, missed, unmeasured) = (
        goals.len(),
        count(Verdict::Missed),
        count(Verdict::Unmeasured),
    );
    let mut out = format!("{all} goals, {missed} missed, {unmeasured} not measured.\n");
    for goal in goals {
        let verdict = match goal.verdict(figures) {
            Verdict::Met => "met",
            Verdict::AtTheCeiling => "at-the-ceiling",
            Verdict::Missed => "missed",
            Verdict::Unmeasured => "unmeasured",
        };
        let what = [&goal.workload, goal.metric.title(), goal.of.title()].join(", ");
        let (found, limit) = (number(goal.of, goal.found(figures)), goal.limit);
        let sign = if goal.bound == Bound::AtLeast {
            ">="
        } else {
            "<="
        };
        let _infallible = writeln!(out, "  {verdict:<16}{what}: {found}; goal {sign} {limit}");
    }
    out
}

fn number(of: Subject, found: Option<Spread>) -> String {
    let is_ratio = of.systems().1.is_some() && found.is_some();
    spread(found) + if is_ratio { " x" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::{Report, render};
    use crate::names::Race;

    fn check(report: &Report, lines: &[&str]) {
        let text = render(report);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        for line in lines {
            assert!(text.lines().any(|it| words(it) == *line), "{line}\n{text}");
        }
    }

    #[test]
    fn the_terminal_shows_figures_ratios_and_goals() {
        let part = Report {
            whole: false,
            ..report()
        };
        let lines = [
            r#"P1 c=1: Load("-c 1 --acks all")"#,
            "Chronik records/s 4,000; p50, ms 0.250",
            "share of the reference records/s 0.889 x",
            "8 goals, 0 missed, 6 not measured.",
            "met P1 c=1, records/s, both syncing: 2.50 x; goal >= 2",
        ];
        check(&part, &lines);
        let of_three = Report {
            race: Race::Three,
            ..part
        };
        check(
            &of_three,
            &["met P1 c=1, records/s, both syncing: 2.50 x; goal >= 2.5"],
        );
    }

    #[test]
    fn a_whole_race_counts_the_goals_of_what_it_could_not_measure() {
        let line = "unmeasured R1 kill, ready, ms, syncing / Kafka's default: ; goal <= 0.2";
        check(&report(), &[line]);
    }
}
