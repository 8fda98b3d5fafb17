//! `race`: Chronik beside Apache Kafka on this machine, in one run, under the same load.
//!
//! Servers take turns on the same disk, each alone, A B A B, with a fresh data directory for every
//! life. What is compared are ratios of one turn; docs/reference/benchmarks.md has what came of it. What runs is
//! in `workloads.rs`, what it is meant to reach in `goals.rs`.

mod bench;
mod figures;
mod filler;
mod goals;
mod machine;
mod numbers;
mod options;
mod page;
mod plot;
mod process;
mod programs;
mod report;
mod samples;
mod scenes;
mod server;
mod stage;
mod stats;
mod three;
mod track;
mod wire;
mod workloads;

pub(crate) use options::Options;

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::tidy;
use report::Report;
use samples::Samples;

const PAGE: &str = "docs/reference/benchmarks.md";
const FIGURES: &str = "docs/reference/benchmarks.json";
const FIGURES_OF_THREE: &str = "docs/reference/benchmarks-three.json";
const PLOT: &str = "docs/reference/benchmarks.svg";

/// Runs the race, or reads one that was run, and shows it; fails when something could not be measured.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let report = match &options.from {
        Some(path) => Report::from_json(&read_json(path)?)?,
        None if options.nodes == three::NODES => three::run(options)?,
        None => track::run(options)?,
    };
    if report.figures.is_empty() {
        return Err(format!(
            "nothing was measured:\n{}",
            report.problems.join("\n")
        ));
    }
    if let Some(path) = &options.json {
        write(path, &report.to_text())?;
    }
    let report = if report.nodes == three::NODES {
        show_three(options, report)?
    } else {
        show_one(options, report)?
    };
    if report.problems.is_empty() {
        return Ok(());
    }
    Err(format!("not measured:\n{}", report.problems.join("\n")))
}

/// Prints the tables of one node, and writes them if that is wanted. Returns what they are made of.
fn show_one(options: &Options, mut report: Report) -> Result<Report, String> {
    println!("{}", page::render(&report));
    if options.write {
        let root = tidy::root();
        if !report.whole {
            if options.from.is_some() {
                return Err(
                    "a part of a race goes on the page as it is run, not from a file".to_owned(),
                );
            }
            let mut page = Report::from_json(&read_json(&root.join(FIGURES))?)?;
            page.renew(report)?;
            report = page;
        }
        report.samples = Samples::default();
        let old =
            fs::read_to_string(root.join(PAGE)).map_err(|error| format!("{PAGE}: {error}"))?;
        write(&root.join(PAGE), &page::put_in(&old, &report)?)?;
        write(&root.join(FIGURES), &report.to_text())?;
        write(&root.join(PLOT), &plot::render(&report.figures))?;
    }
    Ok(report)
}

/// The same for three nodes.
fn show_three(options: &Options, mut report: Report) -> Result<Report, String> {
    println!("{}", three::page::render(&report));
    if options.write {
        if !report.whole {
            return Err(
                "the page takes a race of three only with all workloads and with Kafka".to_owned(),
            );
        }
        let root = tidy::root();
        report.samples = Samples::default();
        let old =
            fs::read_to_string(root.join(PAGE)).map_err(|error| format!("{PAGE}: {error}"))?;
        write(&root.join(PAGE), &three::page::put_in(&old, &report)?)?;
        write(&root.join(FIGURES_OF_THREE), &report.to_text())?;
    }
    Ok(report)
}

fn read_json(path: &Path) -> Result<Value, String> {
    let problem = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let text = fs::read_to_string(path).map_err(|error| problem(&error))?;
    serde_json::from_str(&text).map_err(|error| problem(&error))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}
