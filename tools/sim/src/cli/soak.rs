//! `soak`: one long run, with a line of figures now and then.

use std::time::Instant;

use chronik_model::Mono;
use chronik_sim::random::Seed;
use chronik_sim::run::{GAUGES, Soak, soak};
use clap::Args;

use crate::heap;

/// Lines of progress in a soak, about.
const LINES: f64 = 60.0;

#[derive(Debug, Args)]
pub(super) struct SoakArgs {
    /// Hours of virtual time; 720 are 30 days
    #[arg(long, default_value_t = 720, value_parser = clap::value_parser!(u32).range(6..=100_000))]
    hours: u32,
    /// The seed
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Only produce and consume, so that the metadata never changes
    #[arg(long)]
    no_faults: bool,
}

/// Whether every promise was kept.
pub(super) fn run(args: &SoakArgs) -> bool {
    let names = GAUGES.map(|(name, ..)| format!("{name:>14}"));
    println!("    hour{}  times real time  minutes left", names.concat());
    let (begun, hours, mut next_hour) = (Instant::now(), f64::from(args.hours), 0.0);
    let kind = Soak {
        hours: args.hours.into(),
        has_faults: !args.no_faults,
    };
    let soaked = soak(Seed(args.seed), kind, heap::held_bytes, |sample| {
        let hour = hour(sample.at);
        if hour < next_hour {
            return;
        }
        next_hour += hours / LINES;
        let speed = hour * 3_600.0 / begun.elapsed().as_secs_f64();
        let left = (hours - hour).max(0.0) * 60.0 / speed;
        let gauges = sample.gauges.map(|it| format!("{it:>14}")).concat();
        println!("{hour:>8.1}{gauges}  {speed:>15.0}  {left:>12.1}");
    });
    println!("\nMedians of each sixth of the run:");
    for ((name, ..), medians) in GAUGES.iter().zip(soaked.medians) {
        let medians = medians.map(|it| format!(" {it:>10}")).concat();
        println!("  {name:<30}{medians}");
    }
    println!("Exercised:");
    for (name, count) in &soaked.counts {
        println!("  {name:<30} {count:>10}");
    }
    let Some(violation) = soaked.violation else {
        println!("no promise was broken");
        return true;
    };
    println!("BROKEN in hour {:.3}: {violation}", hour(violation.at));
    let flag = if args.no_faults { " --no-faults" } else { "" };
    println!(
        "  chronik-sim soak --hours {} --seed {}{flag}",
        args.hours, args.seed
    );
    false
}

fn hour(at: Mono) -> f64 {
    at.since(Mono(0)).as_secs_f64() / 3_600.0
}
