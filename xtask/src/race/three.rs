//! `race --nodes 3`: three nodes of Chronik beside three of Apache Kafka.
//!
//! One cluster runs at a time, A B A B. Each life has all workloads, and the kills at its end.

mod cluster;
mod life;
pub(super) mod page;
pub(super) mod workloads;

use std::time::Instant;

use super::figures::Figures;
use super::filler::Filler;
use super::options::Options;
use super::programs::Programs;
use super::report::Report;
use super::samples::Samples;
use super::track::{DataFolder, save_so_far};
use super::{machine, process};
use cluster::Product;
use life::Life;

pub(super) const NODES: u16 = 3;

/// All rounds of the chosen workloads.
pub(super) fn run(options: &Options) -> Result<Report, String> {
    let chosen = workloads::choose(&options.only)?;
    let programs = Programs::prepare(options)?;
    process::allow_open_files();
    let folder = DataFolder::new(options)?;
    let mut filler = Filler::new(&folder.0)?;
    let started = Instant::now();
    eprintln!("filling the page cache, as on a machine that has run for a while");
    filler.fill()?;
    let mut report = Report {
        nodes: NODES,
        machine: machine::facts(&folder.0),
        load_after: String::new(),
        rounds: 0,
        seconds: options.seconds(),
        minutes: 0.0,
        whole: options.only.is_empty() && options.has_kafka,
        figures: Figures::default(),
        samples: Samples::default(),
        problems: Vec::new(),
        renewed: Vec::new(),
    };
    for round in 1..=options.rounds {
        let kafka = options.has_kafka.then_some(Product::Kafka);
        for product in [Product::Chronik].into_iter().chain(kafka) {
            let (minutes, rounds) = (report.minutes, options.rounds);
            eprintln!(
                "{minutes:5.1} min, round {round} of {rounds}, starting three nodes of {product:?}"
            );
            let mut life = Life {
                product,
                round,
                options,
                programs: &programs,
                folder: &folder.0,
                filler: &mut filler,
                report: &mut report,
            };
            if let Err(problem) = life.run(&chosen) {
                life.note(format!("round {round}, {product:?}: {problem}"));
            }
            report.minutes = started.elapsed().as_secs_f64() / 60.0;
        }
        report.rounds += 1;
        report.load_after = machine::load_average();
        report.figures = Figures::of(&report.samples);
        save_so_far(options, &report);
    }
    Ok(report)
}
