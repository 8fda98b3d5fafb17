//! A few seeds, the scenarios that are kept, and one seed twice.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use chronik_sim::launch::Launch;
use chronik_sim::random::Seed;
use chronik_sim::run::{Disaster, MirrorCase, Options, Share, disaster, mirror, registry};
use chronik_sim::scenario::Scenario;

const SEEDS: u64 = 10;
const CLUSTER_SEEDS: u64 = 3;
const TWICE: u64 = 2;

/// Few enough operations for a build without optimization.
fn options() -> Options {
    Options {
        operations: 300,
        ..Options::default()
    }
}

#[test]
fn seeds_keep_every_promise() {
    for seed in 0..SEEDS {
        let report = Launch::draw(seed, &options()).run();
        assert_eq!(
            report.violation,
            None,
            "chronik-sim run --seed {seed} --operations {}",
            options().operations
        );
    }
}

#[test]
fn clusters_keep_every_promise_with_and_without_faults() {
    let with = Options::of_brokers(3..=5);
    let without = Options {
        kinds: Vec::new(),
        ..with.clone()
    };
    for (options, faults) in [(with, "all"), (without, "none")] {
        for seed in 0..CLUSTER_SEEDS {
            let violation = Launch::draw(seed, &options).run().violation;
            assert_eq!(
                violation, None,
                "chronik-sim run --seed {seed} --brokers 3..5 --faults {faults}"
            );
        }
    }
}

/// These seeds have clusters of one broker, which are cheap.
#[test]
fn clients_move_between_two_clusters_and_the_seed_decides_how() {
    for (seed, case) in [(11, MirrorCase::Failback), (12, MirrorCase::Return)] {
        let [first, second] = [(), ()].map(|()| mirror(Seed(seed), case, true, None));
        assert_eq!(
            first.violation, None,
            "chronik-sim mirror --seed {seed} --case {case}"
        );
        assert_eq!(first.hash, second.hash, "seed {seed}");
    }
}

/// Seed 6 loses an object of the registry's topic. In seed 99 a read fails before its topic is returned and tiered again.
/// In seed 216 only a follower needs the lost object.
#[test]
#[ignore = "slow: the long tier runs it"]
fn each_disaster_has_a_way_out_and_the_seed_decides_which() {
    for seed in (0..7).chain([99, 216]) {
        let play = |()| disaster(Seed(seed), Disaster::of_seed(seed), true, None);
        let [first, second] = [(), ()].map(play);
        assert_eq!(first.violation, None, "chronik-sim disaster --seed {seed}");
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.last, second.last, "seed {seed}");
    }
}

/// In seed 73 the disk of the topic's leader hangs, so that it does not hear of its successor.
#[test]
fn the_registries_of_a_cluster_keep_what_they_have_answered() {
    for seed in [0, 1, 73] {
        let report = registry(Seed(seed), true, None);
        assert_eq!(report.violation, None, "chronik-sim registry --seed {seed}");
        assert!(report.counters["ids-answered"] > 0, "seed {seed}");
    }
}

#[test]
fn records_leave_for_the_bucket_and_are_read_back() {
    let mut counters = BTreeMap::<_, u64>::new();
    for (brokers, seeds) in [(1, 0..8), (3, 0..4)] {
        let options = Options {
            tiering: Share::Always,
            staging: Share::Never,
            access: Share::Never,
            operations: 250,
            ..Options::of_brokers(brokers..=brokers)
        };
        for seed in seeds {
            let report = Launch::draw(seed, &options).run();
            assert_eq!(
                report.violation, None,
                "chronik-sim run --seed {seed} --brokers {brokers} --operations 250 --access never --tiering always"
            );
            for (name, count) in report.counters {
                *counters.entry(name).or_default() += count;
            }
        }
    }
    for name in ["uploads", "evictions", "fetches", "compactions", "returns"] {
        assert!(counters[format!("bucket-{name}").as_str()] > 0, "{name}");
    }
}

#[test]
fn records_of_staged_topics_go_through_the_bucket() {
    let mut counters = BTreeMap::<_, u64>::new();
    let options = Options {
        staging: Share::Always,
        overload: Share::Never,
        ..Options::of_brokers(3..=3)
    };
    for seed in 0..4 {
        let report = Launch::draw(seed, &options).run();
        assert_eq!(
            report.violation, None,
            "chronik-sim run --seed {seed} --brokers 3 --overload never --staging always"
        );
        for (name, count) in report.counters {
            *counters.entry(name).or_default() += count;
        }
    }
    for name in ["writes", "reads", "stubs-forwarded", "stubs-pushed"] {
        assert!(counters[format!("staging-{name}").as_str()] > 0, "{name}");
    }
}

/// Without flow control, the requests of the first one would wait for longer than 30 s.
#[test]
fn a_load_that_is_faster_than_the_disks_only_waits() {
    for (brokers, seed) in [(1, 9), (3, 12)] {
        let options = Options {
            overload: Share::Always,
            staging: Share::Never,
            kinds: Vec::new(),
            operations: 50,
            transactions: Share::Never,
            access: Share::Never,
            upgrade: Share::Never,
            queues: Share::Never,
            ..Options::of_brokers(brokers..=brokers)
        };
        let report = Launch::draw(seed, &options).run();
        assert_eq!(report.violation, None, "seed {seed}, {brokers} brokers");
        assert_eq!(report.counters["overloads"], 1, "seed {seed}");
    }
}

#[test]
fn a_seed_decides_everything() {
    for seed in 0..TWICE {
        let [first, second] = [(), ()].map(|()| Launch::draw(seed, &options()).run());
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.counters, second.counters, "seed {seed}");
    }
}

#[test]
fn whoever_listens_changes_nothing() {
    let launch = Launch::draw(1, &options());
    let (told, _) = launch.tell(Some(Box::new(|_, _| {})));
    assert_eq!(told.hash, launch.run().hash);
}

#[test]
fn scenarios_are_kept() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|it| it != "scenario") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let scenario =
            Scenario::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let violation = Launch::of_scenario(&scenario).run().violation;
        assert_eq!(violation, None, "{}: {}", path.display(), scenario.guards);
    }
}
