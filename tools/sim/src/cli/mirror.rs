//! `mirror`: one seed of two clusters with its story, or a range.

use std::ops::Range;

use chronik_model::Mono;
use chronik_sim::random::Seed;
use chronik_sim::run::{MirrorCase, Report, mirror};
use chronik_sim::story::Clock;
use chronik_sim::world::Tracer;
use clap::Args;

use super::range::{self, Seeded};
use super::{RangeArgs, parse_range};

#[derive(Debug, Args)]
pub(super) struct MirrorArgs {
    /// One seed, whose story is told
    #[arg(long, required_unless_present = "seeds", conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Seeds, from the first up to but without the last
    #[arg(long, value_name = "A..B", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// The case of every seed; by default they take turns
    #[arg(long, value_enum)]
    case: Option<MirrorCase>,
    /// Only what the case needs goes wrong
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
pub(super) fn run(args: &MirrorArgs) -> bool {
    let Some(seed) = args.seed else {
        return range::run(&args.range, args, args.seeds.clone().unwrap_or_default());
    };
    tell_story(args.trace, |tracer| args.tell(seed, tracer))
}

/// Plays one seed and prints its story, or every event too. Whether every promise was kept.
pub(super) fn tell_story(is_traced: bool, play: impl FnOnce(Option<Tracer>) -> Report) -> bool {
    let print = |at: Mono, what: &dyn std::fmt::Display| println!("{}  {what}", Clock(at));
    let mut report = play(is_traced.then(|| Box::new(print) as Tracer));
    report.last.sort_by_key(|(at, _)| *at);
    let told = report.last.iter();
    for (at, line) in told.filter(|(at, _)| at.0 <= report.simulated_ns) {
        print(*at, line);
    }
    match &report.violation {
        Some(violation) => print(violation.at, &format_args!("BROKEN: {violation}")),
        None => print(Mono(report.simulated_ns), &"no promise was broken"),
    }
    report.violation.is_none()
}

impl MirrorArgs {
    fn case(&self, seed: u64) -> MirrorCase {
        self.case.unwrap_or_else(|| MirrorCase::of_seed(seed))
    }

    fn tell(&self, seed: u64, tracer: Option<Tracer>) -> Report {
        #[cfg(mutants)]
        chronik_model::mutant::set(self.mutant);
        mirror(Seed(seed), self.case(seed), !self.no_faults, tracer)
    }
}

impl Seeded for MirrorArgs {
    fn play(&self, seed: u64) -> Report {
        self.tell(seed, None)
    }

    fn again(&self, seed: u64) -> String {
        let (case, faults) = (
            self.case(seed),
            if self.no_faults { " --no-faults" } else { "" },
        );
        let line = format!("chronik-sim mirror --seed {seed} --case {case}{faults}");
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
