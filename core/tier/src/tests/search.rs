//! Random schedules with all faults. The checks of the world hold throughout. Afterwards everything is uploaded, and no orphan is left.

use std::ops::Range;
use std::time::Duration;

use chronik_model::killed_by;

use super::world::{NODES, Who, World};
use crate::memory_bucket::Faults;
use crate::round::{Compaction, Retention};

/// A hunt for a mutant ends with the first seed that finds it.
const SEEDS: Range<u64> = 0..if cfg!(mutants) { 300 } else { 25 };
const STEPS: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Story {
    KeepsAll,
    Deletes,
    Compacts,
    /// A copy of the cluster runs beside it, on the same bucket.
    IsCopied,
}

fn search(story: Story) {
    for seed in SEEDS {
        println!("{story:?}, seed {seed}");
        let mut world = World::new(seed);
        set_up(&mut world, story);
        let copy_at = world.below(STEPS / 2);
        for step in 0..STEPS {
            if story == Story::IsCopied && step == copy_at {
                world.copy_cluster();
            }
            let cluster = world.below(world.clusters.len());
            act(&mut world, cluster);
            let ms = world.rng.below(40);
            world.pass(Duration::from_millis(ms));
        }
        settle(&mut world);
    }
}

fn set_up(world: &mut World, story: Story) {
    world.settings.limits.fanout = 2 + world.below(3);
    world.settings.limits.objects = 1 + world.below(5);
    world.settings.delete_delay = Duration::from_millis(100 * world.rng.below(2));
    world.settings.sweep_interval = Duration::from_secs(3);
    world.bad_calls = 100;
    if story == Story::Compacts || story == Story::IsCopied && world.below(3) == 0 {
        world.settings.compaction = Some(Compaction {
            min_dirty_ratio: 0.2,
            min_lag_ms: 200 * i64::from(world.below(2) == 0),
            max_lag_ms: i64::MAX,
        });
    }
    if story == Story::Deletes || story != Story::KeepsAll && world.below(3) == 0 {
        world.settings.retention = Retention {
            ms: (world.below(2) == 0).then_some(4000),
            bytes: Some(1000 + world.rng.below(5000)),
        };
    }
    // The third node has another bucket in its settings, once the cluster has chosen one.
    world.work(0, 1);
    if world.below(3) == 0 && world.clusters[0].metadata.catalogs.published.is_some() {
        world.clusters[0].nodes[2].bucket = 1;
        world.restart(0, 2);
    }
    change_weather(world);
}

fn act(world: &mut World, cluster: usize) {
    let node = world.below(NODES);
    let metadata = world.clusters[cluster].metadata.clone();
    match world.below(100) {
        0..22 => world.produce(cluster, true),
        22..26 => world.produce(cluster, false),
        26..46 => (0..NODES).for_each(|it| world.begin_round(cluster, it)),
        46..60 => (0..NODES).for_each(|it| world.begin_publishing(cluster, it)),
        60..78 => [metadata.leader, metadata.controller]
            .into_iter()
            .for_each(|it| world.refresh(cluster, it)),
        78..81 => world.refresh(cluster, node),
        81..89 => world.evict(cluster, node),
        89..92 if node != metadata.leader => {
            // A replica hears of a new leader before it copies that one's log.
            world.refresh(cluster, node);
            world.replicate(cluster, node);
        }
        92 | 93 => world.elect(cluster, node),
        94 => world.clusters[cluster].metadata.controller = node,
        95 => world.restart(cluster, node),
        96 => change_weather(world),
        97 => world.is_urgent = !world.is_urgent,
        98 if world.settings.retention != Retention::default() => {
            let back = i64::try_from(world.below(30)).unwrap();
            let start = world.leader_log(cluster).stable_end - back;
            world.delete_records(cluster, start);
        }
        _ => {}
    }
    world.check_committed(cluster);
}

fn change_weather(world: &mut World) {
    let mut chance = |most: u64| world.rng.below(2) * world.rng.below(most);
    let faults = Faults {
        latency: Duration::from_millis(1),
        jitter: Duration::from_millis(chance(20)),
        slow: chance(60),
        throttled: chance(150),
        lost: chance(50),
        late: chance(200),
        late_by: Duration::from_millis(1500),
        flipped: chance(150),
        cut: chance(100),
    };
    world.buckets[0].set_faults(faults);
    let refused = world.below(5 * NODES);
    for node in 0..NODES {
        world.buckets[0].set_refused(Who::round(0, node), node == refused);
    }
}

/// Ends the faults, and lets the clusters work.
fn settle(world: &mut World) {
    world.buckets[0].set_faults(Faults::default());
    (0..NODES).for_each(|node| world.buckets[0].set_refused(Who::round(0, node), false));
    (world.bad_calls, world.is_urgent) = (0, true);
    (world.settings.limits.objects, world.settings.limits.names) = (100, 1000);
    world.pass(Duration::from_secs(5));
    let clusters = 0..world.clusters.len();
    for cluster in clusters.clone() {
        world.clusters[cluster].nodes[2].bucket = 0;
        world.restart(cluster, 2);
        world.produce(cluster, true);
    }
    // A backlog takes many passes of compaction, because the map of keys is small.
    let mut turns_left = 14;
    for _ in 0..100 {
        let before = world.buckets[0].counts().written;
        clusters.clone().for_each(|cluster| world.work(cluster, 1));
        let has_written = world.buckets[0].counts().written > before;
        turns_left = (turns_left - 1).max(if has_written { 5 } else { 0 });
        if turns_left == 0 {
            break;
        }
    }
    assert_eq!(
        world.buckets[1].counts().written,
        0,
        "a node has filled another bucket"
    );
    let mut owners = clusters.filter(|it| world.owns_bucket(&world.clusters[*it]));
    let owner = owners
        .next()
        .expect("somebody has written the newest catalog");
    assert_eq!(owners.next(), None, "a cluster and its copy both go on");
    let metadata = world.clusters[owner].metadata.clone();
    assert!(!metadata.catalogs.is_stopped, "the owner has stopped");
    let (heads, end) = (metadata.heads.unwrap(), world.leader_log(owner).end);
    assert_eq!(heads.published, Some(heads.committed));
    assert_eq!(heads.committed.end(), end, "{:?}", world.reports.last());
    world.check_committed(owner);
    // The objects of a copy stay while their epoch is above the owner's.
    if world.clusters.len() == 1 {
        assert_eq!(world.orphans(&heads.committed), [""; 0]);
    }
}

#[test]
fn a_log_that_keeps_all_survives_any_schedule() {
    search(Story::KeepsAll);
}

#[test]
fn a_log_with_retention_survives_any_schedule() {
    search(Story::Deletes);
}

#[test]
fn a_compacted_log_survives_any_schedule() {
    search(Story::Compacts);
}

#[test]
fn of_a_cluster_and_its_copy_one_goes_on() {
    search(Story::IsCopied);
}

killed_by!(
    DeposedLeaderCommitsHead,
    a_log_that_keeps_all_survives_any_schedule
);
killed_by!(EvictsDiverged, a_log_that_keeps_all_survives_any_schedule);
killed_by!(
    SweepIgnoresFloor,
    a_log_that_keeps_all_survives_any_schedule
);
killed_by!(
    UnreadablePageIsEmpty,
    a_log_that_keeps_all_survives_any_schedule
);
