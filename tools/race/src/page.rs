//! The generated tables of docs/reference/benchmarks.md: a choice of figures, and the runs that they come from.

use std::fmt::Write as _;

use crate::names::{Race, Subject};
use crate::numbers::spread;
use crate::plan::{PageRow, Plan};
use crate::report::Report;

/// The page with the table of this report between its markers.
///
/// # Errors
/// The page lacks a marker.
pub(crate) fn put_in(page: &str, report: &Report) -> Result<String, String> {
    let name = match report.race {
        Race::One => "race",
        Race::Three => "race-of-three",
        Race::Day => "race-of-a-day",
    };
    replace(page, name, &render(report, &Plan::of(report.race).page))
}

/// The page with this section between the markers of this name.
///
/// # Errors
/// The page lacks a marker.
pub(crate) fn replace(page: &str, name: &str, section: &str) -> Result<String, String> {
    let [begin, end] = ["begin", "end"].map(|side| format!("<!-- {name}:{side} -->"));
    let missing = || format!("the page has no {begin} ... {end}");
    let (before, rest) = page.split_once(&begin).ok_or_else(missing)?;
    let (_, after) = rest.split_once(&end).ok_or_else(missing)?;
    Ok(format!("{before}{begin}\n\n{section}\n{end}{after}"))
}

fn render(report: &Report, rows: &[PageRow]) -> String {
    let mut columns = vec![Subject::Chronik, Subject::Kafka];
    columns.extend((report.race != Race::Day).then_some(Subject::KafkaSync));
    let line = |cell: &dyn Fn(Subject) -> String| {
        Vec::from_iter(columns.iter().copied().map(cell)).join(" | ")
    };
    let (titles, rules) = (line(&|it| it.title().into()), line(&|_| "---:".into()));
    let mut out =
        format!("| Name | Workload | Figure | {titles} |\n| --- | --- | --- | {rules} |\n");
    for (id, words, metrics) in rows {
        let mut named = format!("`{id}` | {words}");
        for &metric in metrics {
            let cells = line(&|of| spread(report.figures.find(id, of, metric)));
            let figure = metric.title();
            let _infallible = writeln!(out, "| {named} | {figure} | {cells} |");
            named = " | ".to_owned();
        }
    }
    let notes = later_runs(report, rows) + &problems(report, rows);
    let gap = if notes.is_empty() { "" } else { "\n" };
    format!("{out}\n{}\n{gap}{notes}", report.origin())
}

/// A line for each later run that some rows come from.
fn later_runs(report: &Report, rows: &[PageRow]) -> String {
    let mut runs: Vec<(&str, Vec<String>)> = Vec::new();
    for (id, ..) in rows {
        let Some(run) = report.later_run_of(id) else {
            continue;
        };
        let id = format!("`{id}`");
        match runs.iter_mut().find(|(known, _)| *known == run) {
            Some((_, ids)) => ids.push(id),
            None => runs.push((run, vec![id])),
        }
    }
    let line = |(run, ids): &(&str, Vec<String>)| {
        format!("- From another run ({run}): {}.\n", ids.join(", "))
    };
    runs.iter().map(line).collect()
}

/// A line for each measurement that failed, but for those of workloads that the table leaves out.
fn problems(report: &Report, rows: &[PageRow]) -> String {
    let mut left_out = report.figures.workloads();
    left_out.retain(|id| rows.iter().all(|row| row.0 != *id));
    let is_left_out = |it: &str| left_out.iter().any(|id| it.starts_with(&format!("{id},")));
    let lines = report.problem_lines().into_iter();
    lines
        .filter(|it| !is_left_out(it))
        .map(|it| format!("- Failed in at least one round: {it}\n"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Plan, Race, Report, Subject, put_in, render};
    use crate::names::Metric;
    use crate::report::{self, tests::report};
    use crate::{FIGURES, PAGE, read, root};

    #[test]
    fn the_page_shows_the_figures_of_its_file() {
        let page = read(&root().join(PAGE)).unwrap();
        let reports = report::read_all(&root().join(FIGURES)).unwrap();
        let races = Vec::from_iter(reports.iter().map(|it| it.race));
        let has_day = page.contains("| `U1 ");
        let expected = [Race::One, Race::Three].into_iter();
        assert_eq!(
            races,
            Vec::from_iter(expected.chain(has_day.then_some(Race::Day)))
        );
        for report in reports {
            let is_fresh = put_in(&page, &report).unwrap() == page;
            assert!(is_fresh, "run: cargo xtask race --from {FIGURES} --write");
            for (id, _, metrics) in &Plan::of(report.race).page {
                let found = |metric| report.figures.find(id, Subject::Chronik, metric);
                assert!(metrics.iter().all(|it| found(*it).is_some()), "{id}");
            }
        }
    }

    #[test]
    fn a_row_names_its_run_and_its_failures() {
        let report = Report {
            renewed: ["P1 c=16, P1 c=1: today", "P1 c=128: before"]
                .map(str::to_owned)
                .into(),
            problems: vec!["P1 c=1, Kafka: no answer".to_owned(); 2],
            ..report()
        };
        let row = |id: &str| [(id.to_owned(), "one".to_owned(), vec![Metric::RecordsPerS])];
        let shown = render(&report, &row("P1 c=1"));
        assert!(shown.contains("| `P1 c=1` | one | records/s | 4,000 |  | 1,600 |\n"));
        let notes = "\n\n- From another run (today): `P1 c=1`.\n\
                     - Failed in at least one round: P1 c=1, Kafka: no answer\n";
        assert!(shown.ends_with(notes), "{shown}");
        assert!(!render(&report, &row("P2")).contains("\n- "));
    }

    #[test]
    fn text_around_the_markers_stays() {
        let page = "# Figures\n\n<!-- race:begin -->\nstale\n<!-- race:end -->\n\n## More\n";
        let new = put_in(page, &report()).unwrap();
        assert!(new.starts_with("# Figures\n\n<!-- race:begin -->\n\n| Name"));
        assert!(new.ends_with("<!-- race:end -->\n\n## More\n") && !new.contains("stale"));
        assert_eq!(put_in(&new, &report()), Ok(new));
        assert!(put_in("# Figures\n", &report()).is_err());
    }
}
