//! Plans for small clusters that are written down, and properties of drawn ones.

mod samples;

use chronik_model::load::Rates;
use chronik_model::rng::Rng;

use super::*;
use samples::{Held, Sample};

const MIB: u64 = 1 << 20;

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// One letter for the rack of each node from 1 on, a capital for a node that is down. Each has room for 1,000 MiB. The
/// partitions are of one topic, each with its replicas and its MiB.
fn sample(racks: &str, partitions: &[(&[i32], u64)]) -> Sample {
    let state = |rack: char| match rack.is_lowercase() {
        true => State::Open,
        false => State::Down,
    };
    let nodes = racks.chars();
    let nodes =
        Vec::from_iter(nodes.map(|it| (it.to_lowercase().to_string(), state(it), 1_000 * MIB)));
    let runs = |id: &NodeId| nodes[usize::try_from(id.0 - 1).unwrap()].1 == State::Open;
    let partitions = partitions.iter().map(|(replicas, mib)| Held {
        replicas: ids(replicas),
        isr: ids(replicas).into_iter().filter(runs).collect(),
        bytes: mib * MIB,
        ..Held::default()
    });
    let partitions = partitions.collect();
    Sample { nodes, partitions }
}

fn text(plan: &Plan) -> String {
    let target = |nodes: &Vec<NodeId>| String::from_iter(nodes.iter().map(|it| it.0.to_string()));
    Vec::from_iter(plan.moves.values().map(target)).join(" ")
}

fn mib_after(plan: &Plan) -> Vec<u64> {
    plan.nodes.iter().map(|it| it.bytes[1] / MIB).collect()
}

#[test]
fn drawn_clusters_end_even_with_few_bytes_copied_and_stay_so() {
    let shapes = [
        [5, 5, 1],
        [5, 3, 1],
        [6, 3, 3],
        [9, 9, 3],
        [12, 9, 3],
        [16, 15, 1],
    ];
    for (seed, shape) in (0..60).flat_map(|seed| shapes.map(|it| (seed, it))) {
        let (mut sample, what) = (
            Sample::drawn(seed, shape, 200 * shape[0]),
            format!("{seed} {shape:?}"),
        );
        sample.check_balance(&sample.plan(Goal::Balance), &what);
        let racks = |it: &Held| it.replicas.iter().fold(0, |all, id| all | 1 << (id.0 % 3));
        assert!(
            shape[2] == 1 || sample.partitions.iter().all(|it| racks(it) == 7),
            "{what}"
        );
        // The next measurement differs.
        let mut rng = Rng::new(seed);
        for held in &mut sample.partitions {
            let noise = 95 + rng.below(11);
            held.rates.written = held.rates.written * noise / 100;
            held.rates.read = held.rates.read * noise / 100;
        }
        assert_eq!(text(&sample.plan(Goal::Balance)), "", "{what}");
    }
}

#[test]
fn no_goal_gives_a_closed_node_a_replica_or_fills_a_disk_unannounced() {
    for seed in 0..200 {
        let (mut sample, mut rng) = (Sample::drawn(seed, [7, 5, 1], 60), Rng::new(seed));
        let bytes = sample.loads().0;
        for (node, bytes) in sample.nodes.iter_mut().zip(bytes) {
            node.2 = bytes / 8 * 7 + rng.below(3_000 * MIB);
            node.1 = [State::Closed, State::Down]
                .into_iter()
                .find(|_| rng.below(6) == 0)
                .unwrap_or(State::Open);
        }
        let (factors, leaving) = (Vec::from_iter((0..20).map(|it| (it, 4))), ids(&[2]));
        let named = [Goal::Drain(&leaving, None), Goal::Resize(&factors)];
        let chosen = [Goal::Balance, Goal::Even, Goal::Relieve];
        for (goal, must_fit) in named
            .map(|it| (it, false))
            .into_iter()
            .chain(chosen.map(|it| (it, true)))
        {
            let plan = sample.plan(goal);
            assert!(plan.shortages.is_empty() || !must_fit, "{seed} {goal:?}");
            for (index, target) in &plan.moves {
                let added = target
                    .iter()
                    .filter(|it| !sample.partitions[*index].replicas.contains(it));
                for node in added.map(|it| usize::try_from(it.0 - 1).unwrap()) {
                    assert_eq!(sample.nodes[node].1, State::Open, "{seed} {goal:?}");
                    let fits = plan.nodes[node].free_bytes >= Some(0);
                    assert!(fits || !plan.shortages.is_empty(), "{seed} {goal:?}");
                }
            }
        }
    }
}

#[test]
fn the_limited_plans_of_the_controller_make_a_large_cluster_even_in_the_end() {
    let mut sample = Sample::drawn(0, [12, 9, 3], 3 * OWN_CANDIDATES as u64);
    let is_done = |_| {
        let plan = sample.plan(Goal::Even);
        assert!(plan.moves.len() <= OWN_STEPS);
        sample.apply(&plan);
        plan.moves.is_empty()
    };
    assert!((0..10).any(is_done));
    let (bytes, traffic) = sample.loads();
    for all in [bytes, traffic] {
        let mean = all.iter().sum::<u64>() / 12;
        assert!(
            all.iter().all(|it| it.abs_diff(mean) <= mean / 10),
            "{all:?}"
        );
    }
}

#[test]
fn empty_partitions_go_by_their_numbers() {
    let mut sample = sample("aaaaa", &[(&[1, 2, 3][..], 0); 30]);
    sample.apply(&sample.plan(Goal::Balance));
    for node in ids(&[1, 2, 3, 4, 5]) {
        let all = || sample.partitions.iter().map(|it| &it.replicas);
        let replicas = all().filter(|it| it.contains(&node)).count();
        assert_eq!(
            (replicas, all().filter(|it| it[0] == node).count()),
            (18, 6),
            "{node:?}"
        );
    }
    assert_eq!(text(&sample.plan(Goal::Balance)), "");
}

#[test]
fn a_few_large_partitions_count_by_their_bytes() {
    let mut partitions = vec![(&[1, 2, 3][..], 1); 36];
    partitions.extend([(&[1, 2, 3][..], 40); 4]);
    partitions.extend([(&[1, 2, 3][..], 15); 2]);
    let after = mib_after(&sample("aaaaa", &partitions).plan(Goal::Balance));
    assert!(after.iter().all(|it| it.abs_diff(136) <= 13), "{after:?}");
}

#[test]
fn small_partitions_stay_where_the_large_ones_make_the_numbers_even() {
    let lists: [&[i32]; 5] = [&[1, 2, 3], &[2, 3, 4], &[3, 4, 5], &[4, 5, 1], &[5, 1, 2]];
    let partition = |it: usize| match it % 10 {
        0 => (lists[0], 4),
        _ => (lists[(it / 10 + it) % 5], 0),
    };
    let mut sample = sample("aaaaa", &Vec::from_iter((0..1_000).map(partition)));
    for held in &mut sample.partitions {
        held.bytes = (held.bytes / 6).max(8 << 10);
        held.rates.written = held.bytes / 40;
    }
    let plan = sample.plan(Goal::Balance);
    assert!(plan.moves.len() < 200, "{}", plan.moves.len());
    sample.apply(&plan);
    // A report that is late changes the rates of all partitions of its leader.
    for (leader, percent) in (1..=5).flat_map(|it| [(NodeId(it), 95), (NodeId(it), 105)]) {
        let mut measured = sample.clone();
        let led = measured.partitions.iter_mut();
        for held in led.filter(|it| it.replicas[0] == leader) {
            held.rates.written = held.rates.written * percent / 100;
        }
        assert_eq!(text(&measured.plan(Goal::Balance)), "", "{leader:?}");
    }
}

#[test]
fn a_second_balance_moves_nothing_whatever_the_noise_of_the_rates() {
    for seed in 0..100 {
        // Their partitions are small, so they go by numbers too.
        let (mut sample, mut rng) = (Sample::drawn(seed, [5, 5, 1], 1_000), Rng::new(seed));
        for held in &mut sample.partitions {
            held.bytes /= 1_000;
            (held.rates.written, held.rates.read) = (held.rates.written / 40, 0);
        }
        let first = sample.plan(Goal::Balance);
        if first.moves.is_empty() {
            continue;
        }
        sample.apply(&first);
        for _ in 0..5 {
            // A late report changes all rates of its leader, and each partition has noise of its own.
            let (mut measured, late) = (sample.clone(), [(); 5].map(|()| 96 + rng.below(9)));
            for held in &mut measured.partitions {
                let percent = late[usize::try_from(held.replicas[0].0 - 1).unwrap()];
                held.rates.written = held.rates.written * percent * (90 + rng.below(21)) / 10_000;
            }
            assert_eq!(text(&measured.plan(Goal::Balance)), "", "{seed} {late:?}");
        }
    }
}

#[test]
fn a_larger_disk_gets_a_larger_share() {
    let mut sample = sample("aa", &[(&[1][..], 10); 60]);
    sample.nodes[1].2 *= 2;
    assert_eq!(mib_after(&sample.plan(Goal::Balance)), [200, 400]);
}

#[test]
fn a_change_of_leader_comes_before_a_copy() {
    let lists: [&[i32]; 4] = [&[1, 2, 3], &[1, 3, 4], &[1, 4, 2], &[2, 3, 4]];
    let mut sample = sample(
        "aaaa",
        &lists
            .repeat(6)
            .iter()
            .map(|it| (*it, 20))
            .collect::<Vec<_>>(),
    );
    let (written, read) = (1_000_000, 0);
    (sample.partitions.iter_mut()).for_each(|it| it.rates = Rates { written, read });
    assert_eq!(sample.apply(&sample.plan(Goal::Balance)), 0);
    assert_eq!(sample.loads().1, [30_000_000; 4]);
}

#[test]
fn racks_count_before_bytes_and_numbers() {
    let plan = sample("aaab", &[(&[1, 2][..], 50); 6]).plan(Goal::Balance);
    assert_eq!(mib_after(&plan), [100, 100, 100, 300]);
    let sample = sample("abab", &[(&[1, 2], 0), (&[2, 1], 0), (&[4], 0)]);
    let drained = |replacement| text(&sample.plan(Goal::Drain(&ids(&[2]), replacement)));
    assert_eq!([None, Some(NodeId(3))].map(drained), ["14 41", "13 31"]);
}

#[test]
fn a_drain_sends_bytes_to_the_emptiest_nodes() {
    let sample = sample("aaa", &[(&[1], 300), (&[1], 200), (&[1], 100), (&[2], 400)]);
    let plan = sample.plan(Goal::Drain(&ids(&[1]), None));
    assert_eq!(mib_after(&plan), [0, 500, 500]);
}

#[test]
fn a_plan_that_does_not_fit_says_what_is_missing() {
    let lacks = |sample: Sample, goal| {
        let all = sample.plan(goal).shortages.into_iter();
        Vec::from_iter(all.map(|it| (it.id.0, it.partitions, it.missing_bytes / MIB)))
    };
    let two = sample("aaa", &[(&[1], 700), (&[2], 400)]);
    assert_eq!(lacks(two, Goal::Resize(&[(0, 3)])), [(2, vec![0], 100)]);
    // The result would fit, but neither node has room for both replicas meanwhile.
    let swap = [(0, ids(&[2])), (1, ids(&[1]))];
    let both = [(1, vec![1], 200), (2, vec![0], 200)];
    assert_eq!(
        lacks(
            sample("aa", &[(&[1], 600), (&[2], 600)]),
            Goal::Assign(&swap)
        ),
        both
    );
    let chain = [(0, ids(&[2])), (1, ids(&[3]))];
    assert_eq!(
        lacks(
            sample("aaa", &[(&[1], 600), (&[2], 600)]),
            Goal::Assign(&chain)
        ),
        []
    );
}

#[test]
fn a_node_that_fills_gives_up_the_least_that_helps() {
    let relieved =
        |racks, partitions: &[(&[i32], u64)]| text(&sample(racks, partitions).plan(Goal::Relieve));
    let plan =
        sample("aaa", &[(&[1], 600), (&[1], 250), (&[1], 50), (&[2], 300)]).plan(Goal::Relieve);
    assert_eq!(mib_after(&plan), [650, 300, 250]);
    assert_eq!(relieved("aa", &[(&[1], 700), (&[1], 90)]), "");
    assert_eq!(relieved("aa", &[(&[1], 700), (&[1], 150), (&[2], 650)]), "");
    assert_eq!(relieved("aA", &[(&[1], 700), (&[1], 200)]), "");
    assert_eq!(relieved("abb", &[(&[1, 2], 200), (&[1], 700)]), "3");
}

#[test]
fn a_partition_does_not_return_to_a_node_that_it_avoids() {
    let (sample, avoided) = (
        sample("aaa", &[(&[1], 900), (&[1], 200), (&[3], 100)]),
        ids(&[2]),
    );
    let mut cluster = sample.cluster();
    (cluster.partitions.iter_mut()).for_each(|it| it.avoided = &avoided);
    for goal in [Goal::Relieve, Goal::Even] {
        let after = mib_after(&plan(&cluster, goal));
        assert!(after[0] < 1_100 && after[1] == 0, "{after:?}");
    }
}

#[test]
fn leaders_go_to_replicas_in_sync() {
    let demoted =
        |racks| text(&sample(racks, &[(&[1, 2, 3][..], 0); 2]).plan(Goal::Demote(&ids(&[1]))));
    assert_eq!(
        ["aaa", "aAa", "aAA"].map(demoted),
        ["231 321", "321 321", ""]
    );
}

#[test]
fn another_replication_factor_keeps_the_leader_and_spreads_over_racks() {
    let check = |racks, replicas: &[i32], factor, expected: &str| {
        let plan = sample(racks, &[(replicas, 0)]).plan(Goal::Resize(&[(0, factor)]));
        assert_eq!(text(&plan), expected, "{racks} {replicas:?}");
    };
    check("aabbc", &[1], 3, "135");
    check("aab", &[1, 2, 3], 2, "13");
    check("aaB", &[1, 3, 2], 2, "12");
    check("Aab", &[1, 2, 3], 1, "2");
    check("abC", &[1], 3, "12");
}

#[test]
fn traffic_that_disagrees_with_the_bytes_leaves_no_disk_uneven() {
    let kib = [vec![10_240; 4], vec![4_096; 2], vec![256; 36]].concat();
    for seed in 0..500 {
        let mut sample = sample("aaaaa", &vec![(&[1, 2, 3][..], 0); kib.len()]);
        let mut rng = Rng::new(seed);
        // Only the last partitions were written lately.
        let (first_busy, share) = (rng.below(7), 1 + rng.below(60));
        for ((index, held), kib) in (0..).zip(&mut sample.partitions).zip(&kib) {
            held.bytes = kib << 10;
            held.rates.written = u64::from(index >= first_busy) * rng.below(held.bytes) / share;
        }
        let bytes = Vec::from_iter(
            sample
                .plan(Goal::Balance)
                .nodes
                .iter()
                .map(|it| it.bytes[1]),
        );
        let mean = bytes.iter().sum::<u64>() / 5;
        let is_even = bytes.iter().all(|it| it.abs_diff(mean) <= mean * 8 / 100);
        assert!(is_even, "{seed}: {bytes:?}");
        sample.apply(&sample.plan(Goal::Balance));
        assert_eq!(text(&sample.plan(Goal::Balance)), "", "{seed}");
    }
}
