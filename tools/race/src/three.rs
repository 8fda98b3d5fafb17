//! The races of three nodes. Chronik, its older build and the reference run side by side, and take turns at each workload:
//! a machine is faster in one minute than in the next. Kafka runs after them, because idle JVMs take CPU.

mod day;
mod delay;
mod faults;
mod java;
mod meter;
mod network;
mod troubles;

pub(crate) use day::{Clients, FEWEST_PARTS, Scene};
pub(crate) use faults::Fault;
pub(crate) use java::JavaLoad;
pub(crate) use network::{Network, enter_namespaces};
pub(crate) use troubles::{Load, SHORT_BACKOFF_MS, Victim, kill, now_s};

use std::thread;
use std::time::Duration;

use self::meter::Meter;
use crate::cluster::{Cluster, Disks, Layout};
use crate::figures::sum_up_gaps;
use crate::machine::calm_down;
use crate::names::{Found, Metric, Product, System, value};
use crate::plan::{Kind, Life, Plan, Workload};
use crate::stats::quantile;
use crate::track::Track;

/// The life with the heavy loads, and the name of the figures that are of all of them.
pub(crate) const ALL_LOADS: &str = "all loads";
const NODES: u16 = 3;
/// The paths that three JVMs have to compile, each for so many times the length of a measurement.
const WARM_UP: [(&str, f64); 4] = [
    ("-c 128 --acks all", 8.0),
    ("--driver native -c 128 --acks all", 6.0),
    ("-c 16 --acks 1", 5.5),
    ("-c 100000 --linger-ms 5 --batch-size 1000000", 0.5),
];
/// Before the light loads of the other lives, once.
const SHORT_WARM_UP: [(&str, f64); 2] = [("-c 128 --acks all", 3.0), ("-c 4 --acks all", 3.0)];
/// Most passes of the warm-up.
const WARM_UP_PASSES: usize = 10;
/// The others compile nothing, and only prepare their journals.
const NATIVE_WARM_UP_SHARE: f64 = 0.15;
/// A run at a fixed rate is so many measurements long, and so is any whose p99 the page shows.
pub(crate) const STEADY_LENGTHS: u32 = 4;
/// Its segments have this size, all partitions together: they roll every 3.4 s.
const STEADY_SEGMENT_BYTES: u32 = 16 << 20;
const SECOND_TRY_AFTER: Duration = Duration::from_secs(2);
/// Of Chronik's leaders in a round: a hundred in five.
const KILLS: u32 = 20;
/// Enough for a median, which is what the manual shows.
const FEW_KILLS: u32 = 5;

/// Each product has this life once.
pub(crate) fn take_turns(track: &mut Track<'_>, life: &Life) {
    track.turn = track.round;
    // The manual compares the first minute of such a load with the last, which needs no other product.
    let is_alone = life.is_lasting() && track.options.is_for_manual();
    for (mut products, share) in shares(life) {
        products.retain(|&it| track.options.has(it) && (!is_alone || it == Product::Chronik));
        if !products.is_empty() {
            track.live(&products, &share, |it| live(it, &products, &share));
        }
    }
}

/// The clusters of a life that run side by side, in their order. Chronik remembers a sick node for minutes, so it begins
/// anew for each fault, and alone.
fn shares(life: &Life) -> Vec<(Vec<Product>, Life)> {
    let parts = life
        .workloads
        .chunk_by(|one, next| !one.is_fault() && !next.is_fault());
    let mut shares = Vec::new();
    for part in parts.filter_map(|part| life.with(|it| part.iter().any(|own| own.id == it.id))) {
        let mut products = vec![Product::Chronik, Product::Before, Product::Reference];
        products.retain(|it| part.of(*it).is_some());
        let is_alone = part.workloads[0].is_fault() || part.is_lasting();
        let together = products.chunk_by(|_, _| !is_alone);
        shares.extend(together.map(|it| (it.to_vec(), part.clone())));
    }
    shares.extend(life.of(Product::Kafka).map(|it| (vec![Product::Kafka], it)));
    shares
}

/// Fails when a cluster is gone. A single workload that fails is noted.
fn live(track: &mut Track<'_>, products: &[Product], life: &Life) -> Result<(), String> {
    let mut clusters = Vec::new();
    for &product in products {
        clusters.push((start(track, product, life)?, Vec::new()));
    }
    for (round, workload) in life.schedule() {
        track.turn = track.round + round;
        let mut order = Vec::from_iter(&mut clusters);
        if track.turn.is_multiple_of(2) {
            order.reverse();
        }
        for (cluster, peaks) in order {
            peaks.extend(take_turn(track, cluster, life, workload)?);
        }
    }
    for (cluster, peaks) in clusters.into_iter().filter(|_| life.name == ALL_LOADS) {
        let peak = quantile(peaks, 1.0).map(|mb| (Metric::PeakMb, mb));
        let creation = quantile(cluster.creations_ms(), 0.5).map(|ms| (Metric::CreateTopicMs, ms));
        let found: Found = peak.into_iter().chain(creation).collect();
        track.add(ALL_LOADS, cluster.product().with_defaults(), &found);
    }
    Ok(())
}

/// A workload under each promise of a cluster. Returns the peaks of its memory.
fn take_turn(
    track: &mut Track<'_>,
    cluster: &mut Cluster<'_>,
    life: &Life,
    workload: &Workload,
) -> Result<Vec<f64>, String> {
    let mut peaks = Vec::new();
    for system in life.systems(workload, cluster.product()) {
        let found = measure(track, cluster, life, workload, system);
        match found.and_then(|found| slowed(found, life, workload)) {
            Ok(found) => {
                peaks.extend(value(&found, Metric::PeakMb));
                track.add(&workload.id, system, &found);
            }
            Err(problem) => track.note(format!("{}, {}: {problem}", workload.id, system.title())),
        }
        if let Kind::Kill(_) = workload.kind {
            sum_up_gaps(&mut track.report.samples, &workload.id, system);
        }
        cluster.check()?;
    }
    Ok(peaks)
}

/// Fills the page cache, unless the loads are too light to feel where their pages come from, or are only tried.
fn fill_memory(track: &mut Track<'_>, life: &Life) -> Result<(), String> {
    if (life.name == ALL_LOADS || track.options.day) && !track.options.quick {
        track.filler.fill()?;
    }
    Ok(())
}

/// A new cluster, warmed up.
fn start<'a>(track: &mut Track<'a>, product: Product, life: &Life) -> Result<Cluster<'a>, String> {
    calm_down(track.layout.race)?;
    if track.report.samples.is_empty() {
        fill_memory(track, life)?;
    }
    track.probe_disk(product)?;
    let network = track.layout.network.filter(|_| life.is_apart());
    let fills = |it: &Workload| {
        matches!(
            it.kind,
            Kind::Sick {
                fault: Fault::FullDisk,
                ..
            }
        )
    };
    let disks = if network.is_some() && life.workloads.iter().any(fills) {
        Disks::Own(sick_node(track))
    } else {
        Disks::Shared
    };
    let mut cluster = Cluster::start(
        Layout {
            product,
            network,
            disks,
            ..track.layout
        },
        life,
    )?;
    if track.options.day {
        day::warm_up(track, &mut cluster, life)?;
    } else {
        warm_up(track, &mut cluster, life)?;
    }
    Ok(cluster)
}

/// Nodes take turns, so that the controller is among them.
fn sick_node(track: &Track<'_>) -> u32 {
    u32::try_from(track.round % usize::from(NODES)).expect("it is less than three") + 1
}

fn warm_up(track: &Track<'_>, cluster: &mut Cluster<'_>, life: &Life) -> Result<(), String> {
    let share = if cluster.product() == Product::Kafka {
        1.0
    } else {
        NATIVE_WARM_UP_SHARE
    };
    if let Kind::Java(load) = life.workloads[0].kind {
        let topic = cluster.plain_topic(life.workloads[0].partitions)?;
        let run = || java::load(cluster, &topic, load).map(drop);
        return track.repeat_while_compiling(cluster, WARM_UP_PASSES, &run);
    }
    // Every node leads a partition.
    let topic = cluster.plain_topic(NODES.into())?;
    let (loads, passes): (&[_], _) = match life.name.as_str() {
        ALL_LOADS => (&WARM_UP, WARM_UP_PASSES),
        _ => (&SHORT_WARM_UP, 1),
    };
    let loads = loads.iter().map(|(load, lengths)| {
        let seconds = (track.options.seconds() * lengths * share).max(0.5);
        (*load, Duration::from_secs_f64(seconds))
    });
    track.warm_up(cluster, &topic, &Vec::from_iter(loads), passes)?;
    track.warm_up_more(cluster, life)
}

fn measure(
    track: &mut Track<'_>,
    cluster: &mut Cluster<'_>,
    life: &Life,
    workload: &Workload,
    system: System,
) -> Result<Found, String> {
    cluster.revive()?;
    let config = config(track, workload);
    let config = Vec::from_iter(config.iter().map(|(key, value)| (*key, value.as_str())));
    let topic = cluster.topic_of(workload, system, &config)?;
    calm_down(track.layout.race)?;
    fill_memory(track, life)?;
    let (product, lengths) = (cluster.product(), track.options.lengths());
    let timed = |args: &str, length: Duration| {
        // A Kafka that waits for slow disks would spend the whole run on the records of the warm-up.
        let is_behind =
            product == Product::Kafka && !life.flush_delay().is_zero() && args.contains("--rate");
        let settle = lengths.settle.as_millis() * u128::from(!is_behind);
        format!("{args} --warmup {settle}ms -d {}ms", length.as_millis())
    };
    match workload.kind {
        Kind::Clients(scene) => day::measure(track, cluster, workload, &topic, scene),
        Kind::Java(load) => java::load(cluster, &topic, load),
        Kind::JavaKill {} => java::kill(cluster, &topic),
        Kind::Load(ref args) if !Plan::of(track.report.race).shows_p99(&workload.id) => {
            load(cluster, &topic, &timed(args, lengths.measure))
        }
        Kind::Load(ref args) | Kind::Steady(ref args) => load(
            cluster,
            &topic,
            &timed(args, lengths.measure * STEADY_LENGTHS),
        ),
        Kind::Far(ref args) => {
            let _far = cluster.network()?.set_far_apart()?;
            load(cluster, &topic, &timed(args, lengths.measure))
        }
        Kind::Sick { fault, victim } => {
            let leader = cluster.wait_in_sync(&topic)?;
            let id = victim.map_or_else(|| sick_node(track), |it| it.of(leader));
            let found = troubles::sicken(cluster, &topic, fault, id);
            // Only Kafka has a next workload. Its broker ends when the disk is full.
            match (product, fault) {
                (Product::Kafka, Fault::FullDisk) => cluster.kill(id),
                (Product::Kafka, _) => drop(cluster.wait_in_sync(&topic)?),
                _ => {}
            }
            found
        }
        Kind::Kill(victim) => {
            let kills = kills(track, product, victim);
            kill(cluster, &topic, victim, kills, SHORT_BACKOFF_MS)
        }
        Kind::Read(_)
        | Kind::BesideColdRead(_)
        | Kind::Search(_)
        | Kind::IdleConnections(_)
        | Kind::CreateTopics(_)
        | Kind::Restart { .. }
        | Kind::Idle { .. } => Err("it is for one node".to_owned()),
    }
}

/// The settings of a workload's topic.
fn config(track: &Track<'_>, workload: &Workload) -> Vec<(&'static str, String)> {
    if let Kind::Clients(scene) = workload.kind {
        return day::config(track, scene);
    }
    let bytes = (STEADY_SEGMENT_BYTES / workload.partitions).to_string();
    Vec::from_iter(matches!(workload.kind, Kind::Steady(_)).then_some(("segment.bytes", bytes)))
}

/// How often a victim is killed in a round. A kill takes Kafka half a minute.
const fn kills(track: &Track<'_>, product: Product, victim: Victim) -> u32 {
    let are_few = track.options.quick || track.options.is_for_manual();
    match (product, victim) {
        (Product::Chronik | Product::Before, Victim::Leader) if are_few => FEW_KILLS,
        (Product::Chronik | Product::Before, Victim::Leader) => KILLS,
        _ => 1,
    }
}

fn load(cluster: &mut Cluster<'_>, topic: &str, args: &str) -> Result<Found, String> {
    wait_for_followers(cluster, topic)?;
    let meter = Meter::at_rest(cluster.pids())?;
    let result = cluster.bench().run(topic, args)?;
    // With acks=1 the followers may still be copying. That work counts here, and must not disturb the next run.
    wait_for_followers(cluster, topic)?;
    let cost = meter.read_at_rest()?;
    let (bytes, mut found) = (result.bytes(), result.metrics);
    found.extend(cost.figures(Metric::CpuPerMillion, result.records));
    found.push((Metric::MbPerCpuS, bytes / 1e6 / cost.cpu_s));
    let written_by_each = cost.written_bytes / f64::from(NODES);
    found.push((Metric::WrittenPerByte, written_by_each / bytes));
    cluster.wait_in_sync(topic)?;
    Ok(found)
}

/// Writes a record with acks=all to each partition. Kafka may name a leader a moment before it takes records.
fn wait_for_followers(cluster: &Cluster<'_>, topic: &str) -> Result<(), String> {
    let args = "--driver native -c 16 --message-count 16 --acks all";
    let write = || cluster.bench().run(topic, args).map(drop);
    write().or_else(|_early| {
        thread::sleep(SECOND_TRY_AFTER);
        write()
    })
}

/// Adds latencies in writes where disks are slow. Fails if records were quicker than slow disks or links allow.
fn slowed(mut found: Found, life: &Life, workload: &Workload) -> Result<Found, String> {
    let is_far = matches!(workload.kind, Kind::Far(_));
    let least = if is_far {
        network::ROUND_TRIP
    } else {
        life.flush_delay()
    };
    let least_ms = least.as_secs_f64() * 1e3;
    if let Some(p50) = value(&found, Metric::P50Ms).filter(|p50| *p50 < least_ms) {
        return Err(format!(
            "a p50 of {p50} ms shows that nothing was held up for {least_ms} ms"
        ));
    }
    if !life.flush_delay().is_zero() {
        for (ms, writes) in [
            (Metric::P50Ms, Metric::P50Writes),
            (Metric::P99Ms, Metric::P99Writes),
        ] {
            found.extend(value(&found, ms).map(|ms| (writes, ms / least_ms)));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use crate::names::Race;
    use crate::plan::Plan;

    #[test]
    fn chronik_begins_anew_for_each_fault_and_the_reference_has_none() {
        let names = ["P1 c=1", "N1", "C1 silent", "P6 leader"].map(str::to_owned);
        let lives = Plan::of(Race::Three).choose(&names).unwrap();
        let shares = lives.iter().flat_map(super::shares);
        let shares: Vec<_> = shares
            .map(|(products, it)| format!("{products:?} {}", it.workloads.len()))
            .collect();
        assert_eq!(
            shares.join(", "),
            "[Chronik, Before, Reference] 1, [Kafka] 1, [Chronik, Before, Reference] 2, \
             [Chronik] 1, [Before] 1, [Chronik] 1, [Before] 1, [Kafka] 4"
        );
    }
}
