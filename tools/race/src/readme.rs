//! The figures of README.md: a table, its chart, and the rows of the page in which Kafka's default is furthest ahead.

use std::fmt::Write as _;

use crate::names::{Metric, Race, Subject};
use crate::plan::Plan;
use crate::report::Report;
use crate::{CHART, PAGE, README, chart, numbers, page, read, root, write};

/// The README names so many of the figures in which Kafka is ahead, and links the rest.
const NAMED_LOSSES: usize = 2;

/// One figure of one workload.
pub(crate) struct Row<'a> {
    report: &'a Report,
    id: &'a str,
    pub(crate) metric: Metric,
}

impl Row<'_> {
    /// The medians of Chronik and of Kafka's default, where they were measured.
    pub(crate) fn medians(&self) -> [Option<f64>; 2] {
        [Subject::Chronik, Subject::Kafka]
            .map(|of| Some(self.report.figures.find(self.id, of, self.metric)?.median))
    }

    /// The workload in Markdown, in words that need no other row. They leave out the number of nodes.
    fn words(&self) -> &str {
        let plan = Plan::of(self.report.race);
        let on_page = plan.page.iter().find(|it| it.0 == self.id).map(|it| &it.1);
        let words = plan.readme_words.get(self.id).or(on_page);
        words.map_or(self.id, String::as_str)
    }

    /// The same at the beginning of a line.
    pub(crate) fn title(&self) -> String {
        let mut title = self.words().to_owned();
        if let Some(first) = title.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        title
    }

    /// The workload, and by how much Kafka is ahead in it.
    fn lead_of_kafka(&self) -> String {
        let [ours, theirs] = (self.medians()).map(|it| it.map(numbers::rough).unwrap_or_default());
        let (words, figure) = (self.words(), self.metric.title());
        let nodes = match self.report.race {
            Race::One => "One node",
            Race::Three | Race::Day => "Three nodes",
        };
        format!("{nodes}, {words}: {theirs} against Chronik's {ours} ({figure})")
    }

    /// How many times better Kafka's figure is, if both were measured. Above 1 it is ahead.
    fn factor_of_kafka(&self) -> Option<f64> {
        let [ours, theirs] = self.medians();
        Some(if self.metric.is_more_better() {
            theirs? / ours?
        } else {
            ours? / theirs?
        })
    }
}

/// Writes the README's figures and the chart.
///
/// # Errors
/// A file can not be read or written, or the README lacks a marker.
pub(crate) fn publish(reports: &[Report]) -> Result<(), String> {
    let path = root().join(README);
    write(&path, &put_in(&read(&path)?, reports)?)?;
    write(&root().join(CHART), &chart_of(reports))
}

fn put_in(readme: &str, reports: &[Report]) -> Result<String, String> {
    let compared = on_page(reports).filter_map(|it| it.factor_of_kafka());
    let ahead = kafka_ahead(reports);
    let mut versions = Vec::from_iter(reports.iter().map(|it| it.fact("kafka")));
    versions.dedup();
    let mut out = format!(
        "![Bar chart of Chronik beside Kafka with its defaults]({CHART})\n\n{}\n\
         Kafka {} with its defaults is ahead in {} of [all {} figures]({PAGE}), which include other clients. Its largest leads:\n\n",
        table(&headlines(reports)),
        versions.join(" or "),
        ahead.len(),
        compared.count()
    );
    let named = ahead.iter().take(NAMED_LOSSES);
    out.extend(named.map(|it| format!("- {}\n", it.lead_of_kafka())));
    page::replace(readme, "race", &out)
}

fn chart_of(reports: &[Report]) -> String {
    chart::render(&headlines(reports))
}

/// The figures that the plans choose, those with consumers first. One that Kafka lacks, as it fell behind, is left out.
fn headlines(reports: &[Report]) -> Vec<Row<'_>> {
    let chosen = reports.iter().rev().flat_map(|report| {
        let chosen = Plan::of(report.race).readme.iter();
        chosen.map(move |&(ref id, metric)| Row { report, id, metric })
    });
    chosen.filter(|it| it.factor_of_kafka().is_some()).collect()
}

fn on_page(reports: &[Report]) -> impl Iterator<Item = Row<'_>> {
    reports.iter().flat_map(|report| {
        let rows = Plan::of(report.race).page.iter();
        rows.flat_map(move |(id, _, all)| all.iter().map(move |&metric| Row { report, id, metric }))
    })
}

/// The largest lead comes first.
fn kafka_ahead(reports: &[Report]) -> Vec<Row<'_>> {
    let factor = |it: &Row<'_>| it.factor_of_kafka().unwrap_or_default();
    let mut rows = Vec::from_iter(on_page(reports).filter(|it| factor(it) > 1.0));
    rows.sort_by(|a, b| factor(b).total_cmp(&factor(a)));
    rows
}

fn table(rows: &[Row<'_>]) -> String {
    let mut out = "| Workload | Figure | Chronik, syncing | Kafka's default, not syncing |\n\
                   |---|---|---:|---:|\n"
        .to_owned();
    for row in rows {
        let cells = row
            .medians()
            .map(|it| it.map(numbers::rough).unwrap_or_default());
        let (words, figure, cells) = (row.title(), row.metric.title(), cells.join(" | "));
        let _infallible = writeln!(out, "| {words} | {figure} | {cells} |");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::{Metric, Report, chart_of, headlines, kafka_ahead};
    use super::{Plan, Race, publish, put_in};
    use crate::figures::{Figures, Sample, tests::sample};
    use crate::names::System;
    use crate::report::{self, tests::report};
    use crate::{CHART, FIGURES, README, read, root};

    #[test]
    fn the_readme_and_the_chart_show_the_figures_of_their_file() {
        let reports = report::read_all(&root().join(FIGURES)).unwrap();
        if std::env::var_os("UPDATE_DOCS").is_some() {
            publish(&reports).unwrap();
        }
        let [readme, chart] = [README, CHART].map(|it| read(&root().join(it)).unwrap());
        let is_fresh = put_in(&readme, &reports).unwrap() == readme && chart_of(&reports) == chart;
        assert!(is_fresh, "run: cargo xtask race --from {FIGURES} --write");
        for plan in [Race::One, Race::Three, Race::Day].map(Plan::of) {
            let is_on_page = |id: &String| plan.page.iter().any(|it| it.0 == *id);
            assert!(plan.readme_words.keys().all(is_on_page));
            let is_shown = |(id, metric): &(String, Metric)| {
                plan.page
                    .iter()
                    .any(|it| it.0 == *id && it.2.contains(metric))
            };
            assert!(plan.readme.iter().all(is_shown));
        }
    }

    #[test]
    fn the_readme_names_the_two_largest_leads_of_kafka() {
        let pairs = [
            ("P1 c=1", Metric::RecordsPerS, 100.0, 150.0),
            ("P1 c=16", Metric::RecordsPerS, 100.0, 200.0),
            ("P1 c=128", Metric::P99Ms, 3.0, 1.0),
        ];
        let samples = pairs.map(|(workload, metric, ours, theirs)| {
            [(System::Chronik, ours), (System::Kafka, theirs)].map(|(system, value)| Sample {
                workload: workload.to_owned(),
                ..sample(system, metric, 0, value)
            })
        });
        let reports = [Report {
            figures: Figures::of(samples.as_flattened()),
            ..report()
        }];
        let readme = put_in("<!-- race:begin --><!-- race:end -->", &reports).unwrap();
        let named = readme
            .lines()
            .filter_map(|it| it.strip_prefix("- One node, ")?.split_once(':'));
        assert!(
            named.map(|it| it.0).eq(["128 in flight", "16 in flight"]),
            "{readme}"
        );
        assert!(readme.contains("ahead in 3 of [all 3 figures]"), "{readme}");
    }

    #[test]
    fn the_headline_begins_with_consumers_and_leaves_out_what_kafka_lacks() {
        let of = |race, values: &[(&str, System, Metric)]| {
            let samples = values.iter().map(|&(workload, system, metric)| Sample {
                workload: workload.to_owned(),
                ..sample(system, metric, 0, 1.0)
            });
            Report {
                race,
                figures: Figures::of(&Vec::from_iter(samples)),
                ..report()
            }
        };
        let both = |id, metric| [System::Chronik, System::Kafka].map(|it| (id, it, metric));
        let mut day = Vec::from(both("U1 2k/s", Metric::CpuUs));
        day.push(("U1 2k/s", System::Chronik, Metric::ArrivalP99Ms));
        let reports = [
            of(Race::Three, &both("J2 leader", Metric::GapS)),
            of(Race::Day, &day),
        ];
        let rows = Vec::from_iter(headlines(&reports).iter().map(|it| it.metric));
        assert_eq!(rows, [Metric::CpuUs, Metric::GapS]);
    }

    #[test]
    fn kafka_is_ahead_with_a_higher_rate_or_a_lower_cost() {
        let check = |metric, ours, theirs: (System, f64), expected: usize| {
            let samples = [(System::Chronik, ours), theirs].map(|(system, value)| Sample {
                workload: "P1 c=128".to_owned(),
                ..sample(system, metric, 0, value)
            });
            let figures = Figures::of(&samples);
            let reports = [Report {
                figures,
                ..report()
            }];
            assert_eq!(kafka_ahead(&reports).len(), expected, "{samples:?}");
        };
        check(Metric::RecordsPerS, 2.0, (System::Kafka, 3.0), 1);
        check(Metric::RecordsPerS, 2.0, (System::Kafka, 2.0), 0);
        check(Metric::RecordsPerS, 2.0, (System::Kafka, 1.0), 0);
        check(Metric::P99Ms, 2.0, (System::Kafka, 3.0), 0);
        check(Metric::P99Ms, 2.0, (System::Kafka, 1.0), 1);
        check(Metric::P99Ms, 2.0, (System::KafkaSync, 1.0), 0);
    }
}
