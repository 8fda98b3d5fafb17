//! `race`: Chronik beside Apache Kafka on this machine, in one run, under the same load.
//!
//! Servers take turns on the same disk, each alone, A B A B, with a fresh data directory for every
//! life. What is compared are ratios of one turn; docs/reference/benchmarks.md has what came of it. What runs is
//! in `workloads.rs`, what it is meant to reach in `goals.rs`.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool talks there"
)]

mod bench;
mod figures;
mod filler;
mod goals;
mod machine;
mod numbers;
mod options;
mod page;
mod process;
mod programs;
mod report;
mod samples;
mod scenes;
mod server;
mod stage;
mod stats;
mod terminal;
mod three;
mod track;
mod wire;
mod workloads;

pub(crate) use options::Options;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use report::Report;
use samples::Samples;

const PAGE: &str = "docs/reference/benchmarks.md";
const FIGURES: &str = "docs/reference/benchmarks.json";
const FIGURES_OF_THREE: &str = "docs/reference/benchmarks-three.json";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let Err(message) = Options::parse(&args).and_then(|options| run(&options)) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{message}");
    ExitCode::FAILURE
}

/// The root of the checkout.
fn root() -> PathBuf {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.ancestors().nth(2).unwrap_or(own).to_owned()
}

/// Runs the race, or reads one that was run, and shows it; fails when something could not be measured.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let report = match &options.from {
        Some(path) => read(path)?,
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
    print!("{}", terminal::render(&report));
    let problems = report.problem_lines();
    if options.write {
        publish(report, options.from.is_some())?;
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("not measured:\n{}", problems.join("\n")))
}

/// Writes the table of the page and the file beside it. A part of a race replaces only its own workloads there.
fn publish(mut report: Report, is_from_file: bool) -> Result<(), String> {
    let root = root();
    let file = root.join(match report.nodes {
        1 => FIGURES,
        _ => FIGURES_OF_THREE,
    });
    if !report.whole {
        // The file does not say whether the run had the full length, which the table of one node requires.
        if is_from_file && report.nodes == 1 {
            return Err(
                "a part of a race goes on the page as it is run, not from a file".to_owned(),
            );
        }
        let mut whole = read(&file)?;
        whole.renew(report)?;
        report = whole;
    }
    report.samples = Samples::default();
    let old = fs::read_to_string(root.join(PAGE)).map_err(|error| format!("{PAGE}: {error}"))?;
    write(&root.join(PAGE), &page::put_in(&old, &report)?)?;
    write(&file, &report.to_text())
}

fn read(path: &Path) -> Result<Report, String> {
    let problem = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let text = fs::read_to_string(path).map_err(|error| problem(&error))?;
    let document = serde_json::from_str(&text).map_err(|error| problem(&error))?;
    Report::from_json(&document).map_err(|error| problem(&error))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}
