//! The two tables of docs/reference/benchmarks.md: a choice of figures, and the runs that they come from.

use std::fmt::Write as _;

use super::numbers::spread;
use super::report::Report;
use super::samples::Metric::{
    self, CpuPerMillion, CreateTopicMs, GapS, IdleCpuPercent, P50Ms, P99Ms, PeakMb, ReadyMs,
    RecordsPerS, SickP99Ms,
};
use super::samples::System;

/// The id of a workload, what the page calls it, and the figures that it shows.
type Row = (&'static str, &'static str, &'static [Metric]);

/// The page with the table of this report between its markers.
///
/// # Errors
/// The page lacks a marker.
pub(super) fn put_in(page: &str, report: &Report) -> Result<String, String> {
    let (name, rows) = match report.nodes {
        1 => ("race", OF_ONE),
        _ => ("race-of-three", OF_THREE),
    };
    let [begin, end] = ["begin", "end"].map(|side| format!("<!-- {name}:{side} -->"));
    let missing = || format!("the page has no {begin} ... {end}");
    let (before, rest) = page.split_once(&begin).ok_or_else(missing)?;
    let (_, after) = rest.split_once(&end).ok_or_else(missing)?;
    let section = render(report, rows);
    Ok(format!("{before}{begin}\n\n{section}\n{end}{after}"))
}

fn render(report: &Report, rows: &[Row]) -> String {
    let titles = SYSTEMS.map(System::title).join(" | ");
    let mut out = format!("| Name | Workload | Figure | {titles} |\n");
    out += "| --- | --- | --- | ---: | ---: | ---: |\n";
    for &(id, words, metrics) in rows {
        let mut named = format!("`{id}` | {words}");
        for &metric in metrics {
            let cells = SYSTEMS.map(|system| spread(report.figures.spread(id, system, metric)));
            let (figure, cells) = (metric.title(), cells.join(" | "));
            let _infallible = writeln!(out, "| {named} | {figure} | {cells} |");
            named = " | ".to_owned();
        }
    }
    let notes = later_runs(report, rows) + &problems(report, rows);
    let gap = if notes.is_empty() { "" } else { "\n" };
    format!("{out}\n{}\n{gap}{notes}", report.origin())
}

/// A line for each later run that some rows come from.
fn later_runs(report: &Report, rows: &[Row]) -> String {
    let mut runs: Vec<(&str, Vec<String>)> = Vec::new();
    for &(id, ..) in rows {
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
fn problems(report: &Report, rows: &[Row]) -> String {
    let mut left_out = report.figures.workloads();
    left_out.retain(|id| rows.iter().all(|row| row.0 != *id));
    let is_left_out = |it: &str| left_out.iter().any(|id| it.starts_with(&format!("{id},")));
    let lines = report.problem_lines().into_iter();
    lines
        .filter(|it| !is_left_out(it))
        .map(|it| format!("- Failed in at least one round: {it}\n"))
        .collect()
}

const SYSTEMS: [System; 3] = [System::Chronik, System::Kafka, System::KafkaSync];
const RATE: &[Metric] = &[RecordsPerS];
const LATENCY: &[Metric] = &[P50Ms, P99Ms];
const SICK: &[Metric] = &[GapS, SickP99Ms];

const OF_ONE: &[Row] = &[
    ("P1 c=1", "1 record in flight", RATE),
    ("P1 c=16", "16 in flight", RATE),
    (
        "P1 c=128",
        "128 in flight",
        &[RecordsPerS, P99Ms, CpuPerMillion],
    ),
    ("P2 128 connections", "1 in flight on each", RATE),
    ("P3 64 KiB", "batches of 64 KiB", RATE),
    ("P3 1 MB", "batches of 1 MB", &[RecordsPerS, PeakMb]),
    ("P5 1 partition", "16 producers, records of 1 KiB", RATE),
    ("P5 1000 partitions", "the same", RATE),
    ("S1 5 ms c=128", "128 in flight, syncs 5 ms slower", RATE),
    ("F1 8 partitions", "consume from the page cache", RATE),
    ("F2 1k/s", "producer to consumer, 1,000 records/s", LATENCY),
    (
        "F3 tail",
        "the same while another consumer reads from disk",
        &[P99Ms],
    ),
    ("start", "start on an empty directory", &[ReadyMs]),
    ("R1 kill", "`kill -9` under load, and restart", &[GapS]),
    ("I1 10000 partitions", "idle", &[IdleCpuPercent, PeakMb]),
];

const OF_THREE: &[Row] = &[
    ("P1 c=1", "1 record in flight", RATE),
    (
        "P1 c=128",
        "128 in flight",
        &[RecordsPerS, P99Ms, CpuPerMillion],
    ),
    ("P1 c=16 acks=1", "16 in flight", RATE),
    ("P1 c=128 acks=1", "128 in flight", RATE),
    ("P2 128 connections", "1 in flight on each", RATE),
    ("W1 10 partitions", "64 in flight", RATE),
    ("W1 1000 partitions", "64 in flight", RATE),
    ("P3 64 KiB", "batches of 64 KiB", RATE),
    ("P3 1 MB", "batches of 1 MB", RATE),
    ("L1 1 partition", "5,000 records/s of 1,000 bytes", LATENCY),
    ("D1 5 ms alone", "1 in flight, syncs 5 ms slower", &[P50Ms]),
    ("N1 2 ms alone", "1 in flight, round trip of 2 ms", &[P50Ms]),
    (
        "all loads",
        "all loads without a fault or delay",
        &[PeakMb, CreateTopicMs],
    ),
    ("P6 leader", "`kill -9` of the leader", &[GapS]),
    ("P6 follower", "`kill -9` of a follower", &[GapS]),
    ("C1 slow disk", "one node's syncs are 100 ms slower", SICK),
    ("C1 stutter", "one node pauses 400 ms of every 500", SICK),
    ("C1 full disk", "one disk is full", SICK),
    ("C1 silent", "a follower's host stops answering", SICK),
    (
        "C1 cut off",
        "the leader reaches clients, but no other node",
        SICK,
    ),
];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::report::tests::report;
    use super::super::{FIGURES, FIGURES_OF_THREE, PAGE, read};
    use super::{OF_ONE, OF_THREE, RATE, Report, System, put_in, render};
    use crate::root;

    #[test]
    fn the_page_shows_the_figures_of_its_files() {
        let page = fs::read_to_string(root().join(PAGE)).unwrap();
        for (file, rows) in [(FIGURES, OF_ONE), (FIGURES_OF_THREE, OF_THREE)] {
            let report = read(&root().join(file)).unwrap();
            let is_fresh = put_in(&page, &report).unwrap() == page;
            assert!(is_fresh, "run: cargo xtask race --from {file} --write");
            for (id, _, metrics) in rows {
                let found = |metric| report.figures.spread(id, System::Chronik, metric);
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
        let shown = render(&report, &[("P1 c=1", "one", RATE)]);
        assert!(shown.contains("| `P1 c=1` | one | records/s | 4,000 |  | 1,600 |\n"));
        let notes = "\n\n- From another run (today): `P1 c=1`.\n\
                     - Failed in at least one round: P1 c=1, Kafka: no answer\n";
        assert!(shown.ends_with(notes), "{shown}");
        assert!(!render(&report, &[("P2", "two", RATE)]).contains("\n- "));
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
