//! One cluster from its start to its end: warmed up, and measured.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::cluster::{Cluster, Layout, Product};
use super::faults::Fault;
use super::network::{Network, ROUND_TRIP};
use super::workloads::{ALL_LOADS, Kind, PACED, Rig, Victim, Workload};
use super::{NODES, troubles};
use crate::bench::Bench;
use crate::filler::Filler;
use crate::machine;
use crate::numbers::short;
use crate::options::Options;
use crate::process::{self, Counters};
use crate::programs::Programs;
use crate::report::Report;
use crate::samples::{Metric, Sample, System};
use crate::stage::{RUN_DEADLINE, flush_messages};
use crate::stats::quantile;
use crate::track::calm_down;
use crate::wire::Topic;

/// The paths that three JVMs have to compile, each for so many times the length of a measurement.
const WARM_UP: [(&str, f64); 4] = [
    ("-c 128 --acks all", 8.0),
    ("--driver native -c 128 --acks all", 6.0),
    ("-c 16 --acks 1", 5.5),
    ("-c 100000 --linger-ms 5 --batch-size 1000000", 0.5),
];
/// Before the light loads of the other rigs, once.
const SHORT_WARM_UP: [(&str, f64); 2] = [("-c 128 --acks all", 3.0), ("-c 4 --acks all", 3.0)];
/// The warm-up is repeated until the compilers of all nodes together take less than this.
const QUIET_COMPILER_CORES: f64 = 0.15;
/// Most passes of the warm-up.
const WARM_UP_PASSES: usize = 3;
/// The others compile nothing, and only prepare their journals.
const NATIVE_WARM_UP_SHARE: f64 = 0.15;
/// A run at a fixed rate is so many measurements long.
const STEADY_LENGTHS: u32 = 4;
/// Its segments have this size, all partitions together: they roll every 3.4 s.
const STEADY_SEGMENT_BYTES: u32 = 16 << 20;
const SECOND_TRY_AFTER: Duration = Duration::from_secs(2);
/// Of Chronik's leaders in a round: a hundred in five.
const KILLS: u32 = 20;
const QUICK_KILLS: u32 = 5;

pub(super) type Found = Vec<(Metric, f64)>;

/// See the module.
pub(super) struct Life<'a> {
    pub(super) product: Product,
    pub(super) round: usize,
    pub(super) options: &'a Options,
    pub(super) programs: &'a Programs,
    pub(super) folder: &'a Path,
    pub(super) network: Option<&'a Network>,
    pub(super) filler: &'a mut Filler,
    pub(super) report: &'a mut Report,
}

impl<'a> Life<'a> {
    /// Fails when the cluster is gone. A single workload that fails is noted.
    pub(super) fn run(&mut self, workloads: &[Workload]) -> Result<(), String> {
        let (own, rig) = (self.product.as_it_comes(), workloads[0].rig);
        calm_down(self.folder)?;
        let sync_us = machine::device_sync_us(self.folder)?;
        self.add("start", own, &[(Metric::DeviceSyncUs, sync_us)]);
        let mut cluster = Cluster::start(self.layout(workloads), self.programs, self.folder)?;
        self.warm_up(&mut cluster, rig)?;
        let mut peaks = Vec::new();
        for workload in workloads {
            for &system in workload.systems(self.product) {
                let began = Instant::now();
                let found = self.measure(&mut cluster, workload, system);
                match found.and_then(|found| slowed(found, workload)) {
                    Ok(found) => {
                        peaks.extend(value(&found, Metric::PeakMb));
                        self.add(workload.id, system, &found);
                    }
                    Err(problem) => {
                        self.note(format!("{}, {}: {problem}", workload.id, system.title()))
                    }
                }
                if let Kind::Kill(_) = workload.kind {
                    self.report.samples.sum_up_gaps(workload.id, system);
                }
                eprintln!("    took {:.1} s", began.elapsed().as_secs_f64());
                cluster.check()?;
            }
        }
        if rig != Rig::Plain {
            return Ok(());
        }
        let creations: Vec<_> = cluster
            .creations
            .iter()
            .map(|it| it.as_secs_f64() * 1e3)
            .collect();
        let peak = quantile(&peaks, 1.0).map(|mb| (Metric::PeakMb, mb));
        let creation = quantile(&creations, 0.5).map(|ms| (Metric::CreateTopicMs, ms));
        self.add(
            ALL_LOADS,
            own,
            &peak.into_iter().chain(creation).collect::<Found>(),
        );
        Ok(())
    }

    pub(super) fn note(&mut self, problem: String) {
        eprintln!("  NOT MEASURED: {problem}");
        self.report.problems.push(problem);
    }

    fn layout(&self, workloads: &[Workload]) -> Layout<'a> {
        let rig = workloads[0].rig;
        let network = self.network.filter(|_| rig == Rig::Apart);
        let fills = |it: &Workload| matches!(it.kind, Kind::Sick(Fault::FullDisk, _));
        Layout {
            product: self.product,
            network,
            flush_delay: rig.flush_delay(),
            own_disk: (network.is_some() && workloads.iter().any(fills)).then(|| self.sick_node()),
        }
    }

    /// Nodes take turns, so that the controller is among them.
    fn sick_node(&self) -> u32 {
        let turn = self.round % usize::from(NODES);
        u32::try_from(turn).expect("it is less than three") + 1
    }

    fn warm_up(&self, cluster: &mut Cluster<'_>, rig: Rig) -> Result<(), String> {
        let share = if self.product == Product::Kafka {
            1.0
        } else {
            NATIVE_WARM_UP_SHARE
        };
        // Every node leads a partition.
        let (topic, _) = new_topic(cluster, self.product.as_it_comes(), NODES.into(), None)?;
        let (loads, passes): (&[_], _) = match rig {
            Rig::Plain if self.options.quick => (&WARM_UP, 1),
            Rig::Plain => (&WARM_UP, WARM_UP_PASSES),
            Rig::SlowDisks { .. } | Rig::Apart => (&SHORT_WARM_UP, 1),
        };
        for pass in 1..=passes {
            let (pids, began) = (cluster.pids(), Instant::now());
            let before: Vec<_> = pids.iter().copied().map(Counters::of_compilers).collect();
            for (load, lengths) in loads {
                let ms = (self.options.seconds() * lengths * share).max(0.5) * 1e3;
                let load = format!("{load} -d {ms:.0}ms");
                self.bench(cluster).run(&topic, &load, RUN_DEADLINE)?;
            }
            let used = pids.iter().zip(&before);
            let used = used.map(|(pid, before)| Counters::of_compilers(*pid).since(before).0);
            let seconds = began.elapsed().as_secs_f64();
            let cores = used.sum::<f64>() / seconds;
            eprintln!("  warm-up {pass}: {seconds:.0} s, compilers took {cores:.2} cores");
            if cores < QUIET_COMPILER_CORES {
                break;
            }
        }
        Ok(())
    }

    fn measure(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &Workload,
        system: System,
    ) -> Result<Found, String> {
        cluster.revive()?;
        let is_steady = matches!(workload.kind, Kind::Steady(_));
        let segment_bytes = is_steady.then_some(STEADY_SEGMENT_BYTES / workload.partitions);
        let (topic, leader) = new_topic(cluster, system, workload.partitions, segment_bytes)?;
        calm_down(self.folder)?;
        // The loads of the other rigs are too light to feel where their pages come from.
        if workload.rig == Rig::Plain {
            self.filler.fill()?;
        }
        let length = self.options.lengths().measure;
        match workload.kind {
            Kind::Flat(args) => self.load(cluster, &topic, args, length),
            Kind::Steady(args) => self.load(cluster, &topic, args, length * STEADY_LENGTHS),
            Kind::Far(args) => {
                let _far = cluster.network()?.set_far_apart()?;
                self.load(cluster, &topic, args, length)
            }
            Kind::Sick(fault, victim) => {
                let id = victim.map_or_else(|| self.sick_node(), |it| it.of(leader));
                let found = troubles::sicken(cluster, (&self.bench(cluster), &topic), fault, id);
                // Only Kafka has a next workload. Its broker ends when the disk is full.
                match (self.product, fault) {
                    (Product::Kafka, Fault::FullDisk) => cluster.kill(id),
                    (Product::Kafka, _) => drop(cluster.wait_in_sync(&topic)?),
                    _ => {}
                }
                found
            }
            Kind::Kill(victim) => {
                // A kill takes Kafka half a minute.
                let kills = match (self.product, victim) {
                    (Product::Chronik, Victim::Leader) if self.options.quick => QUICK_KILLS,
                    (Product::Chronik, Victim::Leader) => KILLS,
                    _ => 1,
                };
                let bench = self.bench(cluster);
                troubles::kill(cluster, (&bench, &topic), victim, kills)
            }
        }
    }

    fn load(
        &self,
        cluster: &mut Cluster<'_>,
        topic: &str,
        args: &str,
        length: Duration,
    ) -> Result<Found, String> {
        self.wait_for_followers(cluster, topic)?;
        let pids = cluster.pids();
        pids.iter().copied().for_each(process::forget_peak);
        let before: Vec<_> = pids.iter().copied().map(Counters::of).collect();
        // A Kafka that waits for slow disks would spend the whole run on the records of the warm-up.
        let is_behind = self.product == Product::Kafka && args == PACED;
        let settle = self.options.lengths().settle.as_millis() * u128::from(!is_behind);
        let args = format!("{args} --warmup {settle}ms -d {}ms", length.as_millis());
        let figures = self.bench(cluster).run(topic, &args, RUN_DEADLINE)?;
        // With acks=1 the followers may still be copying. That work counts here, and must not disturb the next run.
        self.wait_for_followers(cluster, topic)?;
        let used = pids
            .iter()
            .zip(&before)
            .map(|(pid, before)| Counters::of(*pid).since(before).0);
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let mut found = figures.metrics;
        found.extend([
            (
                Metric::MbPerSPerCore,
                figures.bytes_per_s / 1e6 / cores as f64,
            ),
            (
                Metric::CpuPerMillion,
                used.sum::<f64>() / figures.records * 1e6,
            ),
            (
                Metric::PeakMb,
                pids.iter().map(|pid| process::memory_mb(*pid).1).sum(),
            ),
        ]);
        cluster.wait_in_sync(topic)?;
        Ok(found)
    }

    /// Writes a record with acks=all to each partition. Kafka may name a leader a moment before it takes records.
    fn wait_for_followers(&self, cluster: &Cluster<'_>, topic: &str) -> Result<(), String> {
        let args = "--driver native -c 16 --message-count 16 --acks all";
        let write = || self.bench(cluster).run(topic, args, RUN_DEADLINE).map(drop);
        write().or_else(|_early| {
            thread::sleep(SECOND_TRY_AFTER);
            write()
        })
    }

    fn bench(&self, cluster: &Cluster<'_>) -> Bench<'a> {
        Bench {
            programs: self.programs,
            servers: cluster.bootstrap(),
            folder: self.folder,
        }
    }

    fn add(&mut self, workload: &str, system: System, found: &[(Metric, f64)]) {
        let mut words = Vec::new();
        for (index, &(metric, value)) in found.iter().enumerate() {
            if !value.is_finite() || value <= 0.0 {
                self.note(format!(
                    "{workload}, {}: {} is {value}",
                    system.title(),
                    metric.title()
                ));
                continue;
            }
            words.push(format!("{} {}", metric.title(), short(value)));
            // Of several kills in a round, the first is a pair with Kafka's.
            let earlier = found[..index].iter().filter(|it| it.0 == metric).count();
            self.report.samples.add(Sample {
                workload: workload.to_owned(),
                system,
                metric,
                turn: self.round + earlier * self.options.rounds,
                value,
            });
        }
        eprintln!("  {workload}, {}: {}", system.title(), words.join("; "));
    }
}

impl Product {
    /// The system whose promise is the product's own default.
    const fn as_it_comes(self) -> System {
        match self {
            Self::Chronik => System::Chronik,
            Self::Reference => System::Reference,
            Self::Kafka => System::Kafka,
        }
    }
}

/// Adds latencies in writes where disks are slow. Fails if records were quicker than slow disks or links allow.
fn slowed(mut found: Found, workload: &Workload) -> Result<Found, String> {
    let delay_ms = workload.rig.flush_delay().as_secs_f64() * 1e3;
    let least_ms = match workload.kind {
        Kind::Far(_) => ROUND_TRIP.as_secs_f64() * 1e3,
        Kind::Flat(_) | Kind::Steady(_) | Kind::Sick(..) | Kind::Kill(_) => delay_ms,
    };
    if let Some(p50) = value(&found, Metric::P50Ms).filter(|p50| *p50 < least_ms) {
        return Err(format!(
            "a p50 of {p50} ms shows that nothing was held up for {least_ms} ms"
        ));
    }
    if delay_ms > 0.0 {
        for (ms, writes) in [
            (Metric::P50Ms, Metric::P50Writes),
            (Metric::P99Ms, Metric::P99Writes),
        ] {
            found.extend(value(&found, ms).map(|ms| (writes, ms / delay_ms)));
        }
    }
    Ok(found)
}

fn value(found: &Found, metric: Metric) -> Option<f64> {
    found.iter().find(|it| it.0 == metric).map(|it| it.1)
}

/// A topic for one run, and the leader of a partition of it. It stays: a deletion would keep the disk busy.
fn new_topic(
    cluster: &mut Cluster<'_>,
    system: System,
    partitions: u32,
    segment_bytes: Option<u32>,
) -> Result<(String, u32), String> {
    let name = format!("race-{}", cluster.creations.len());
    let topic = Topic {
        replicas: NODES,
        segment_bytes,
        ..Topic::new(&name, partitions, flush_messages(system))
    };
    let leader = cluster.create(&topic)?;
    Ok((name, leader))
}
