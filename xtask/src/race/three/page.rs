//! The section of docs/reference/benchmarks.md about three nodes.

use super::workloads::{Kind, Rig, WORKLOADS, Workload};
use crate::race::numbers::{ratio, spread};
use crate::race::options::ROUNDS;
use crate::race::page::{goals_table, made_of, problems, section};
use crate::race::report::Report;
use crate::race::samples::{Metric, PAIRINGS, SHARE, System};

const BEGIN: &str = "<!-- race-of-three:begin -->";
const END: &str = "<!-- race-of-three:end -->";
const SYSTEMS: [System; 4] = [
    System::Chronik,
    System::Reference,
    System::Kafka,
    System::KafkaSync,
];
const SHOWN: [Metric; 6] = [
    Metric::RecordsPerS,
    Metric::MbPerSPerCore,
    Metric::P50Ms,
    Metric::P99Ms,
    Metric::CpuPerMillion,
    Metric::PeakMb,
];
const SICK: [Metric; 4] = [
    Metric::HealthyP99Ms,
    Metric::SickP99Ms,
    Metric::SickByHealthy,
    Metric::GapS,
];

/// The page with this report in the place of an older one, or else at its end.
pub(in crate::race) fn put_in(page: &str, report: &Report) -> Result<String, String> {
    let (before, after) = match page.split_once(BEGIN) {
        Some((before, rest)) => {
            let parts = rest.split_once(END);
            (
                before,
                parts
                    .ok_or_else(|| format!("the page has {BEGIN} without {END}"))?
                    .1,
            )
        }
        None => (page, "\n"),
    };
    let (before, tables) = (before.trim_end(), render(report));
    Ok(format!("{before}\n\n{BEGIN}\n\n{tables}\n{END}{after}"))
}

/// Everything that was found, as Markdown.
pub(in crate::race) fn render(report: &Report) -> String {
    let mut out = made_of(report);
    if report.rounds < ROUNDS as u64 {
        out += "With so few rounds a ratio near 1 is a draw, and a verdict near its bound may go either way.\n\n";
    }
    section(
        &mut out,
        "Goals of three nodes",
        &goals_table(&report.outcomes(), report),
    );
    section(
        &mut out,
        "Throughput of three nodes, ours / theirs",
        &ratios(report),
    );
    section(
        &mut out,
        "Three nodes / three of the reference",
        &shares(report),
    );
    let loads = figures(report, Workload::is_load, SHOWN);
    section(&mut out, "Figures of three nodes", &loads);
    let is_slow = |it: &Workload| matches!(it.rig, Rig::SlowDisks { .. });
    let slow = figures(report, is_slow, [Metric::P50Writes, Metric::P99Writes]);
    section(&mut out, "Latency on slow disks", &slow);
    let sick = figures(report, |it| matches!(it.kind, Kind::Sick(..)), SICK);
    section(&mut out, "One sick node", &sick);
    section(&mut out, "Longest wait after a kill", &kills(report));
    section(
        &mut out,
        "What could not be measured on three nodes",
        &problems(report),
    );
    out.trim_end().to_owned() + "\n"
}

fn ratios(report: &Report) -> String {
    let [syncing, default, _lazy] = PAIRINGS;
    let rows = WORKLOADS.iter().map(|it| {
        let cell = |pairing| ratio(report.figures.ratio(it.id, pairing, Metric::RecordsPerS));
        ([it.id, it.shape], [syncing, default].map(cell))
    });
    table("Workload", [syncing.title, default.title], rows)
}

fn shares(report: &Report) -> String {
    let shown = [
        Metric::RecordsPerS,
        Metric::P50Ms,
        Metric::P99Ms,
        Metric::CpuPerMillion,
    ];
    let rows = WORKLOADS.iter().map(|it| {
        let cell = |metric| ratio(report.figures.ratio(it.id, SHARE, metric));
        ([it.id, it.shape], shown.map(cell))
    });
    table("Workload", shown.map(Metric::title), rows)
}

fn figures<const N: usize>(
    report: &Report,
    is_meant: fn(&Workload) -> bool,
    shown: [Metric; N],
) -> String {
    let rows = WORKLOADS.iter().filter(|it| is_meant(it)).flat_map(|it| {
        SYSTEMS.map(|system| {
            let cell = |metric| spread(report.figures.spread(it.id, system, metric));
            ([it.id, system.title()], shown.map(cell))
        })
    });
    table("System", shown.map(Metric::title), rows)
}

fn kills(report: &Report) -> String {
    let kills = WORKLOADS
        .iter()
        .filter(|it| matches!(it.kind, Kind::Kill(_)));
    let rows = kills.flat_map(|it| {
        SYSTEMS.map(|system| {
            let [gaps, p99] = [Metric::GapS, Metric::GapP99S]
                .map(|metric| report.figures.spread(it.id, system, metric));
            let count = gaps.map(|it| it.count.to_string()).unwrap_or_default();
            ([it.id, system.title()], [count, spread(gaps), spread(p99)])
        })
    });
    table(
        "System",
        ["kills", Metric::GapS.title(), Metric::GapP99S.title()],
        rows,
    )
}

/// Two columns of words, then numbers. Rows without a number are left out, and so is a table without rows.
fn table<const N: usize>(
    second: &str,
    titles: [&str; N],
    rows: impl Iterator<Item = ([&'static str; 2], [String; N])>,
) -> String {
    let rows = rows.filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty()));
    let rows: Vec<_> = rows
        .map(|([id, words], cells)| format!("| {id} | {words} | {} |\n", cells.join(" | ")))
        .collect();
    if rows.is_empty() {
        return String::new();
    }
    let (titles, rule) = (titles.join(" | "), " ---: |".repeat(N));
    format!(
        "| | {second} | {titles} |\n| --- | --- |{rule}\n{}",
        rows.concat()
    )
}

#[cfg(test)]
mod tests {
    use super::{BEGIN, Report, put_in};
    use crate::race::report::tests::report;

    #[test]
    fn the_section_is_added_once_and_then_replaced() {
        let of = |rounds| Report {
            nodes: 3,
            rounds,
            ..report()
        };
        let first = put_in("# Figures\n", &of(1)).unwrap();
        assert!(first.starts_with("# Figures\n\n<!--") && first.contains("so few rounds"));
        assert!(
            first.contains("| P1 c=1 | records/s | both syncing | 2.50 x | >= 2.5 | met |"),
            "{first}"
        );
        let second = put_in(&(first + "\nMore.\n"), &of(5));
        assert_eq!(
            second,
            Ok(put_in("# Figures\n", &of(5)).unwrap() + "\nMore.\n")
        );
        assert!(put_in(BEGIN, &of(5)).is_err());
    }
}
