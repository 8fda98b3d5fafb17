//! The race of one node: Chronik lives with the reference beside it, and then Kafka lives.

mod scenes;

use crate::cluster::{Cluster, Layout};
use crate::machine::calm_down;
use crate::names::{Metric, Product, Race, System, value};
use crate::plan::{Kind, Life, Plan, Workload};
use crate::three::STEADY_LENGTHS;
use crate::track::Track;
use scenes::Stage;

/// One for each path that records take through a server: a client that sends each on its own, one that gathers
/// what is at hand, large batches, and readers at the tail.
const WARM_UP: [&str; 4] = [
    "--driver native -c 128",
    "-c 128",
    "-c 100000 --linger-ms 5 --batch-size 1000000",
    "--mode round-trip -c 128",
];
/// Most passes of the warm-up.
const WARM_UP_PASSES: usize = 6;
/// How often Chronik and the reference are measured in a round. Each pair is a turn of its own; Kafka's is the first.
const PAIRS: usize = 2;
/// The workload whose latency is compared with a bare sync.
const SINGLE: &str = "P1 c=1";

/// Each broker has this life once.
pub(crate) fn take_turns(track: &mut Track<'_>, life: &Life) {
    let mut life = life.clone();
    // Later loads find a JVM that has compiled more, so they change places. Among other workloads the order matters.
    let only_loads = life
        .workloads
        .iter()
        .all(|it| matches!(it.kind, Kind::Load(_)));
    if only_loads && life.old.is_none() && track.round.is_multiple_of(2) {
        life.workloads.reverse();
    }
    for product in [Product::Chronik, Product::Kafka] {
        if let Some(share) = life.of(product).filter(|_| track.options.has(product)) {
            track.live(&[product], &share, |it| live(it, product, &share));
        }
    }
    track.turn += PAIRS * life.rounds.unwrap_or(1);
}

fn live(track: &mut Track<'_>, product: Product, life: &Life) -> Result<(), String> {
    calm_down(track.layout.race)?;
    track.filler.fill()?;
    let (own, sync_us) = (product.with_defaults(), track.probe_disk(product)?);
    let mut stage = start(track, product, life, sync_us)?;
    if life.flush_delay().is_zero() {
        let ready = (Metric::ReadyMs, stage.cluster.age_ms());
        stage.cluster.plain_topic(1)?;
        track.add(
            "start",
            own,
            &[ready, (Metric::FirstRecordMs, stage.cluster.age_ms())],
        );
    }
    warm_up(track, &mut stage, life)?;
    // It stays until the end: the disk and the memory are busy for a while with what goes when a server does.
    let compared = life
        .of(Product::Reference)
        .filter(|_| product == Product::Chronik);
    let mut reference = compared
        .map(|_| start(track, Product::Reference, life, sync_us))
        .transpose()?;
    let first_turn = track.turn;
    for (round, workload) in life.schedule() {
        let is_compared = !life.systems(workload, Product::Reference).is_empty();
        for system in life.systems(workload, product) {
            track.turn = first_turn + round * PAIRS;
            measure(track, &mut stage, workload, system)?;
            if let (Some(reference), System::Chronik, true) = (&mut reference, system, is_compared)
            {
                pair(track, &mut stage, reference, workload)?;
            }
        }
    }
    track.turn = first_turn;
    if stage.peak_mb > 0.0 {
        let name = format!("memory in {}", life.name);
        track.add(&name, own, &[(Metric::PeakMb, stage.peak_mb)]);
    }
    Ok(())
}

fn start<'a>(
    track: &Track<'a>,
    product: Product,
    life: &Life,
    sync_us: f64,
) -> Result<Stage<'a>, String> {
    Ok(Stage {
        cluster: Cluster::start(
            Layout {
                product,
                ..track.layout
            },
            life,
        )?,
        server: &track.layout.programs.server,
        lengths: track.options.lengths(),
        sync_us,
        peak_mb: 0.0,
        other_partitions: 0,
    })
}

/// A JVM compiles for a minute on slow cores; Chronik is warm when its files and connections are.
fn warm_up(track: &Track<'_>, stage: &mut Stage<'_>, life: &Life) -> Result<(), String> {
    // Memory per connection is seen on a server that has done nothing.
    if life
        .workloads
        .iter()
        .all(|it| matches!(it.kind, Kind::IdleConnections(_)))
    {
        return Ok(());
    }
    let (product, topic) = (stage.cluster.product(), stage.cluster.plain_topic(1)?);
    let length = stage.lengths.warm_up / if product == Product::Kafka { 1 } else { 4 };
    let loads = WARM_UP.map(|load| (load, length));
    // A JVM that is killed first loses what it has compiled. One pass gives it records to recover.
    let is_killed = matches!(life.workloads[0].kind, Kind::Restart { .. });
    let passes = if is_killed { 1 } else { WARM_UP_PASSES };
    track.warm_up(&stage.cluster, &topic, &loads, passes)?;
    if let Some(old) = &life.old {
        stage
            .cluster
            .create("old", product.with_defaults(), old.partitions, &[])?;
        stage.fill("old", old.records, &old.load)?;
    }
    track.warm_up_more(&mut stage.cluster, life)
}

/// The reference right after Chronik, and both of them again. They differ by tenths, and a machine that others share
/// is faster in one minute than in the next.
fn pair(
    track: &mut Track<'_>,
    chronik: &mut Stage<'_>,
    reference: &mut Stage<'_>,
    workload: &Workload,
) -> Result<(), String> {
    measure(track, reference, workload, System::Reference)?;
    for _ in 1..PAIRS {
        track.turn += 1;
        measure(track, chronik, workload, System::Chronik)?;
        measure(track, reference, workload, System::Reference)?;
    }
    Ok(())
}

/// Fails when the server is gone; otherwise the next workload may fare better.
fn measure(
    track: &mut Track<'_>,
    stage: &mut Stage<'_>,
    workload: &Workload,
    system: System,
) -> Result<(), String> {
    calm_down(track.layout.race)?;
    track.filler.fill()?;
    stage.lengths = track.options.lengths();
    if Plan::of(Race::One).shows_p99(&workload.id) {
        stage.lengths.measure *= STEADY_LENGTHS;
    }
    match stage.measure(workload, system) {
        Ok(mut found) => {
            let p50 =
                value(&found, Metric::P50Ms).filter(|_| system.syncs() && workload.id == SINGLE);
            found.extend(p50.map(|ms| (Metric::P50AboveSyncMs, ms - stage.sync_us / 1e3)));
            track.add(&workload.id, system, &found);
        }
        Err(problem) => track.note(format!("{}, {}: {problem}", workload.id, system.title())),
    }
    stage.cluster.check()
}
