//! `disaster`: one seed with its story, or a range.

use std::ops::Range;

use chronik_sim::random::Seed;
use chronik_sim::run::{Disaster, Report, disaster};
use chronik_sim::world::Tracer;
use clap::Args;

use super::mirror::tell_story;
use super::range::{self, Seeded};
use super::{RangeArgs, parse_range};

#[derive(Debug, Args)]
pub(super) struct DisasterArgs {
    /// One seed, whose story is told
    #[arg(long, required_unless_present = "seeds", conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Seeds, from the first up to but without the last
    #[arg(long, value_name = "A..B", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// The first disaster of every seed; by default they take turns
    #[arg(long, value_enum)]
    case: Option<Disaster>,
    /// Nothing but the disasters goes wrong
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
pub(super) fn run(args: &DisasterArgs) -> bool {
    let Some(seed) = args.seed else {
        return range::run(&args.range, args, args.seeds.clone().unwrap_or_default());
    };
    tell_story(args.trace, |tracer| args.tell(seed, tracer))
}

impl DisasterArgs {
    fn case(&self, seed: u64) -> Disaster {
        self.case.unwrap_or_else(|| Disaster::of_seed(seed))
    }

    fn tell(&self, seed: u64, tracer: Option<Tracer>) -> Report {
        #[cfg(mutants)]
        chronik_model::mutant::set(self.mutant);
        disaster(Seed(seed), self.case(seed), !self.no_faults, tracer)
    }
}

impl Seeded for DisasterArgs {
    fn play(&self, seed: u64) -> Report {
        self.tell(seed, None)
    }

    fn again(&self, seed: u64) -> String {
        let (case, faults) = (
            self.case(seed),
            if self.no_faults { " --no-faults" } else { "" },
        );
        let line = format!("chronik-sim disaster --seed {seed} --case {case}{faults}");
        #[cfg(mutants)]
        if let Some(mutant) = self.mutant {
            return format!("{line} --mutant {mutant}");
        }
        line
    }

    fn covers_all(&self) -> bool {
        self.case.is_none() && !self.no_faults
    }
}
