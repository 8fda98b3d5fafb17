//! What a race prints at its end: every figure, and every goal with its verdict.

use std::fmt::Write as _;

use super::figures::{Figures, Of};
use super::goals::Verdict;
use super::numbers::{ratio, spread};
use super::report::Report;
use super::samples::Metric;
use super::stats::Spread;
use super::{three, workloads};

/// All that the report has but its problems, which are the race's error.
pub(super) fn render(report: &Report) -> String {
    let mut out = report.origin() + "\n";
    for id in report.figures.workloads() {
        let shape = match report.nodes {
            1 => workloads::shape(id),
            _ => three::workloads::shape(id),
        };
        let words = [Some(id), shape, report.later_run_of(id)];
        let words: Vec<_> = words.into_iter().flatten().collect();
        let lines = figures(&report.figures, id);
        let _infallible = write!(out, "\n{}\n{lines}", words.join(": "));
    }
    out + "\n" + &goals(report)
}

/// A line for each system and each pairing that has figures of this workload.
fn figures(figures: &Figures, id: &str) -> String {
    let line = |of: Of| {
        let cell = |metric: Metric| {
            let found = figures.find(id, of, metric)?;
            Some(format!("{} {}", metric.title(), number(of, Some(found))))
        };
        let cells: Vec<_> = Metric::ALL.into_iter().filter_map(cell).collect();
        (!cells.is_empty()).then(|| format!("  {:<28}{}\n", of.title(), cells.join("; ")))
    };
    Of::all().filter_map(line).collect()
}

/// Goals of what was raced, also where no figure came of it.
fn goals(report: &Report) -> String {
    let raced = report.figures.workloads();
    let mut outcomes = report.outcomes();
    outcomes.retain(|it| report.whole || raced.contains(&it.goal.workload.as_str()));
    let count = |verdict| outcomes.iter().filter(|it| it.verdict == verdict).count();
    let (missed, unmeasured) = (count(Verdict::Missed), count(Verdict::Unmeasured));
    let all = outcomes.len();
    let mut out = format!("{all} goals, {missed} missed, {unmeasured} not measured.\n");
    for outcome in outcomes {
        let goal = &outcome.goal;
        let _infallible = writeln!(
            out,
            "  {:<16}{}, {}, {}: {}; goal {}",
            outcome.verdict.key(),
            goal.workload,
            goal.metric.title(),
            goal.of.title(),
            number(goal.of, outcome.found),
            goal.bound,
        );
    }
    out
}

fn number(of: Of, found: Option<Spread>) -> String {
    match of {
        Of::Ratio(_) => ratio(found),
        Of::Value(_) => spread(found),
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::{Report, render};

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
            "P1 c=1: librdkafka, 1 record in flight, acks=all",
            "Chronik records/s 4,000; p50, ms 0.250",
            "share of the reference records/s 0.889 x",
            "8 goals, 0 missed, 6 not measured.",
            "met P1 c=1, records/s, both syncing: 2.50 x; goal >= 2",
        ];
        check(&part, &lines);
        let of_three = Report { nodes: 3, ..part };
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
