//! `chronik-race`: Chronik beside Apache Kafka on this machine, in one run, under the same load.
//!
//! Servers take turns on the same disk, each with a new data directory. Ratios are taken within a turn.
//! `plan.toml` says what runs and what it has to reach, and docs/reference/benchmarks.md has the results.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool talks there"
)]

mod bench;
mod chart;
mod cluster;
mod figures;
mod filler;
mod goals;
mod machine;
mod mirror;
mod names;
mod node;
mod numbers;
mod one;
mod options;
mod page;
mod plan;
mod process;
mod programs;
mod queues;
mod readme;
mod report;
mod requests;
mod stats;
mod table;
mod terminal;
mod three;
mod tiered;
mod track;
mod volume;
mod volumes;
mod wire;

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;

use names::Race;
use options::Options;
use report::Report;

const PAGE: &str = "docs/reference/benchmarks.md";
const FIGURES: &str = "docs/reference/benchmarks.json";
const CHART: &str = "docs/reference/benchmarks.svg";
const README: &str = "README.md";

fn main() -> ExitCode {
    let (options, started) = (Options::parse(), Instant::now());
    let result = options.check().and_then(|()| {
        let result = run(&options);
        if options.from.is_none() && options.keep_volume.is_none() {
            let minutes = started.elapsed().as_secs_f64() / 60.0;
            eprintln!("the run took {minutes:.1} minutes");
        }
        result
    });
    let Err(message) = result else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{message}");
    ExitCode::FAILURE
}

/// Runs the race, or reads those that were run, and shows it. Fails when something could not be measured.
fn run(options: &Options) -> Result<(), String> {
    if options.mirror {
        return mirror::run(options).map(|table| println!("{table}"));
    }
    if options.tiered {
        return tiered::run(options);
    }
    if options.queues {
        return queues::run(options);
    }
    if options.volumes {
        return volumes::run(options);
    }
    if let Some(at) = &options.keep_volume {
        return volume::keep(at, options.volume);
    }
    let reports = match &options.from {
        Some(path) => report::read_all(path)?,
        None => vec![track::run(options)?],
    };
    let problems: Vec<_> = reports.iter().flat_map(Report::problem_lines).collect();
    if reports.iter().all(|it| it.figures.0.is_empty()) {
        return Err(format!("nothing was measured:\n{}", problems.join("\n")));
    }
    if let Some(path) = &options.json {
        report::write_all(path, &reports)?;
    }
    for report in reports {
        println!("{}", terminal::render(&report));
        if options.write {
            publish(report, options.from.is_some())?;
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("not measured:\n{}", problems.join("\n")))
}

/// Writes a table of the page, the file beside it, and the README's figures. A part of a race replaces only its own workloads.
fn publish(report: Report, is_from_file: bool) -> Result<(), String> {
    let (page, file) = (root().join(PAGE), root().join(FIGURES));
    let (mut all, report) = (report::read_all(&file)?, report.for_manual()?);
    match all.iter_mut().find(|it| it.race == report.race) {
        None => all.push(report),
        Some(known) if report.whole => *known = report,
        // The file does not say whether the run had the full length, which the table of one node requires.
        Some(_) if is_from_file && report.race == Race::One => {
            return Err(
                "a part of a race goes on the page as it is run, not from a file".to_owned(),
            );
        }
        Some(known) => known.renew(report)?,
    }
    let text = (all.iter()).try_fold(read(&page)?, |text, it| page::put_in(&text, it))?;
    write(&page, &text)?;
    report::write_all(&file, &all)?;
    readme::publish(&all)
}

/// The root of the checkout that cargo runs this program in, or else of the one that it was built in.
fn root() -> PathBuf {
    let own = std::env::var_os("CARGO_MANIFEST_DIR");
    let own = own.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    own.ancestors().nth(2).unwrap_or(&own).to_owned()
}

/// Names the file that an error is about.
fn at<E: Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(at(path))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(at(path))
}

/// Removes a folder, which need not be there.
fn remove(folder: &Path) -> Result<(), String> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(at(folder)(error)),
        _ => Ok(()),
    }
}
