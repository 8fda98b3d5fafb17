//! The test of the planner's speed. The planner's own crate may read no clock, and this one takes seconds to optimize.
#![cfg(test)]

#[path = "../../../core/planner/src/tests/samples.rs"]
mod samples;

use std::time::Duration;

use chronik_planner::{Cluster, Goal, Node, Partition, Plan, State, plan};
use rustix::time::{ClockId, clock_gettime};

use samples::Sample;

#[test]
#[ignore = "slow: the long tier runs it, and holds an optimized build to the time"]
fn the_largest_clusters_are_balanced_in_a_second() {
    for (seed, shape) in (0..).zip([[64, 64, 1], [64, 32, 1], [63, 48, 3], [63, 60, 3]]) {
        let mut sample = Sample::drawn(seed, shape, 100_000);
        let (cluster, began) = (sample.cluster(), cpu_time());
        let (planned, took) = (
            plan(&cluster, Goal::Balance),
            cpu_time().saturating_sub(began),
        );
        let what = format!("{shape:?}: {} moves in {took:?}", planned.moves.len());
        println!("{what}");
        assert!(
            cfg!(debug_assertions) || took <= Duration::from_secs(1),
            "{what}"
        );
        sample.check_balance(&planned, &what);
    }
}

/// That of this thread, so that other work on the machine does not count.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}
