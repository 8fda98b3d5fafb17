//! One seed, one history.

use chronik_model::Mono;
use chronik_sim::checker::{Rule, Violation};
use chronik_sim::run::Report;

/// What differs between two runs of a seed, if anything does.
pub(super) fn difference(first: &Report, second: &Report) -> Option<Violation> {
    let same = (first.hash, first.steps) == (second.hash, second.steps);
    (!same).then(|| {
        let what = format!(
            "trace hash {:016x} after {} steps, and {:016x} after {}",
            first.hash, first.steps, second.hash, second.steps
        );
        Violation::new(Rule::Diverged, Mono(first.simulated_ns), what)
    })
}
