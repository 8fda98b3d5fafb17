//! The speed of the planner. It is measured here, as its own crate may read no clock.

#[path = "../../../../core/planner/src/tests/samples.rs"]
mod samples;

use std::time::{Duration, Instant};

use chronik_planner::{Cluster, Goal, Node, Partition, Plan, State, plan};

use samples::Sample;

#[test]
#[ignore = "it is slow, and only an optimized build is held to the time"]
fn the_largest_clusters_are_balanced_in_a_second() {
    for (seed, shape) in (0..).zip([[64, 64, 1], [64, 32, 1], [63, 48, 3], [63, 60, 3]]) {
        let mut sample = Sample::drawn(seed, shape, 100_000);
        let (cluster, began) = (sample.cluster(), Instant::now());
        let (planned, took) = (plan(&cluster, Goal::Balance), began.elapsed());
        let what = format!("{shape:?}: {} moves in {took:?}", planned.moves.len());
        println!("{what}");
        assert!(
            cfg!(debug_assertions) || took <= Duration::from_secs(1),
            "{what}"
        );
        sample.check_balance(&planned, &what);
    }
}
