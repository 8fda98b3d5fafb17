//! `race --nodes 3`: three nodes of Chronik beside three of Apache Kafka and three of the reference.
//!
//! One cluster runs at a time, A B C A B C. Workloads that need the same rig share the life of a cluster.

mod cluster;
mod commands;
mod delay;
mod faults;
mod life;
mod network;
mod nodes;
mod troubles;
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
use life::Life;
use network::Network;
use workloads::Rig;

pub(super) const NODES: u16 = 3;

/// All rounds of the chosen workloads.
pub(super) fn run(options: &Options) -> Result<Report, String> {
    let chosen = workloads::choose(&options.only)?;
    let programs = Programs::prepare(options)?;
    let is_apart = chosen.iter().any(|it| it.rig == Rig::Apart) && network::enter()?;
    process::allow_open_files();
    let folder = DataFolder::new(options)?;
    let network = is_apart.then(|| Network::new(&folder.0)).transpose()?;
    let mut filler = Filler::new(&folder.0)?;
    let started = Instant::now();
    if chosen.iter().any(|it| it.rig == Rig::Plain) {
        eprintln!("filling the page cache, as on a machine that has run for a while");
        filler.fill()?;
    }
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
        for (product, workloads) in workloads::lives(&chosen, options.has_kafka) {
            let (minutes, rounds, first) = (report.minutes, options.rounds, workloads[0].id);
            eprintln!(
                "{minutes:5.1} min, round {round} of {rounds}, starting three nodes of {product:?} for {first}"
            );
            let mut life = Life {
                product,
                round,
                options,
                programs: &programs,
                folder: &folder.0,
                network: network.as_ref(),
                filler: &mut filler,
                report: &mut report,
            };
            if let Err(problem) = life.run(&workloads) {
                life.note(format!(
                    "round {round}, {product:?}, from {first} on: {problem}"
                ));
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
