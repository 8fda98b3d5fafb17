//! `registry`: one seed of the schema registry with its story, or a range.

use std::ops::Range;

use chronik_sim::random::Seed;
use chronik_sim::run::{Report, registry};
use chronik_sim::world::Tracer;
use clap::Args;

use super::mirror::tell_story;
use super::range::{self, Seeded};
use super::{RangeArgs, parse_range};

#[derive(Debug, Args)]
pub(super) struct RegistryArgs {
    /// One seed, whose story is told
    #[arg(long, required_unless_present = "seeds", conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Seeds, from the first up to but without the last
    #[arg(long, value_name = "A..B", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// Nothing goes wrong
    #[arg(long)]
    no_faults: bool,
    /// Prints every event of one seed
    #[arg(long, conflicts_with = "seeds")]
    trace: bool,
    #[command(flatten)]
    range: RangeArgs,
    /// A deliberate bug to switch on
    #[cfg(mutants)]
    #[arg(long)]
    mutant: Option<chronik_model::mutant::Mutant>,
}

/// Whether every promise was kept.
pub(super) fn run(args: &RegistryArgs) -> bool {
    match args.seed {
        Some(seed) => tell_story(args.trace, |tracer| args.tell(seed, tracer)),
        None => range::run(&args.range, args, args.seeds.clone().unwrap_or_default()),
    }
}

impl RegistryArgs {
    fn tell(&self, seed: u64, tracer: Option<Tracer>) -> Report {
        #[cfg(mutants)]
        chronik_model::mutant::set(self.mutant);
        registry(Seed(seed), !self.no_faults, tracer)
    }
}

impl Seeded for RegistryArgs {
    fn play(&self, seed: u64) -> Report {
        self.tell(seed, None)
    }

    fn again(&self, seed: u64) -> String {
        let faults = if self.no_faults { " --no-faults" } else { "" };
        let line = format!("chronik-sim registry --seed {seed}{faults}");
        #[cfg(mutants)]
        if let Some(mutant) = self.mutant {
            return format!("{line} --mutant {mutant}");
        }
        line
    }

    fn covers_all(&self) -> bool {
        !self.no_faults
    }
}
