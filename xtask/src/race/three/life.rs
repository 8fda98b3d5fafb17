//! One cluster from its start to its end: warmed up, measured, and its nodes killed.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::NODES;
use super::cluster::{Cluster, Product};
use super::workloads::{ALL_LOADS, Kind, Victim, Workload};
use crate::race::bench::Bench;
use crate::race::filler::Filler;
use crate::race::machine;
use crate::race::numbers::short;
use crate::race::options::Options;
use crate::race::process::{self, Counters};
use crate::race::programs::Programs;
use crate::race::report::Report;
use crate::race::samples::{Metric, Sample, System};
use crate::race::stage::{RUN_DEADLINE, flush_messages};
use crate::race::stats::quantile;
use crate::race::track::calm_down;
use crate::race::wire::Topic;

/// The paths that three JVMs have to compile, each for so many times the length of a measurement.
const WARM_UP: [(&str, f64); 4] = [
    ("-c 128 --acks all", 8.0),
    ("--driver native -c 128 --acks all", 6.0),
    ("-c 16 --acks 1", 5.5),
    ("-c 100000 --linger-ms 5 --batch-size 1000000", 0.5),
];
/// The warm-up is repeated until the compilers of all nodes together take less than this.
const QUIET_COMPILER_CORES: f64 = 0.15;
/// Most passes of the warm-up.
const WARM_UP_PASSES: usize = 5;
/// Chronik compiles nothing, and only prepares its journal.
const CHRONIK_WARM_UP_SHARE: f64 = 0.2;
/// A run at a fixed rate is so many measurements long.
const STEADY_LENGTHS: u32 = 4;
/// Its segments have this size, all partitions together: they roll every 3.4 s.
const STEADY_SEGMENT_BYTES: u32 = 16 << 20;
/// Four seconds of records, which are read back afterwards.
const KILL_LOAD: &str = "--rate 1000 --message-count 4000 -c 4000 --acks all --idempotent --validate \
                         -X reconnect.backoff.max.ms=100";
const SECOND_TRY_AFTER: Duration = Duration::from_secs(2);
const KILL_AFTER: Duration = Duration::from_secs(2);

type Found = Vec<(Metric, f64)>;

/// See the module.
pub(super) struct Life<'a> {
    pub(super) product: Product,
    pub(super) round: usize,
    pub(super) options: &'a Options,
    pub(super) programs: &'a Programs,
    pub(super) folder: &'a Path,
    pub(super) filler: &'a mut Filler,
    pub(super) report: &'a mut Report,
}

impl Life<'_> {
    /// Fails when the cluster is gone. A single workload that fails is noted.
    pub(super) fn run(&mut self, workloads: &[Workload]) -> Result<(), String> {
        let own = match self.product {
            Product::Chronik => System::Chronik,
            Product::Kafka => System::Kafka,
        };
        calm_down(self.folder)?;
        self.add(
            "start",
            own,
            &[(Metric::DeviceSyncUs, machine::device_sync_us(self.folder)?)],
        );
        let mut cluster = Cluster::start(self.product, self.programs, self.folder.join("cluster"))?;
        self.warm_up(&mut cluster, own)?;
        let mut peaks = Vec::new();
        for workload in workloads {
            let also_syncing = own == System::Kafka && matches!(workload.kind, Kind::Flat(_));
            for system in also_syncing
                .then_some(System::KafkaSync)
                .into_iter()
                .chain([own])
            {
                match self.measure(&mut cluster, workload, system) {
                    Ok(found) => {
                        peaks.extend(
                            found
                                .iter()
                                .filter(|it| it.0 == Metric::PeakMb)
                                .map(|it| it.1),
                        );
                        self.add(workload.id, system, &found);
                    }
                    Err(problem) => {
                        self.note(format!("{}, {}: {problem}", workload.id, system.title()))
                    }
                }
                cluster.check()?;
            }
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

    fn warm_up(&self, cluster: &mut Cluster, system: System) -> Result<(), String> {
        let share = if system == System::Chronik {
            CHRONIK_WARM_UP_SHARE
        } else {
            1.0
        };
        // Every node leads a partition.
        let (topic, _) = new_topic(cluster, system, NODES.into(), None)?;
        let passes = if self.options.quick {
            1
        } else {
            WARM_UP_PASSES
        };
        for pass in 1..=passes {
            let (pids, began) = (cluster.pids(), Instant::now());
            let before: Vec<_> = pids.iter().copied().map(Counters::of_compilers).collect();
            for (load, lengths) in WARM_UP {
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
        cluster: &mut Cluster,
        workload: &Workload,
        system: System,
    ) -> Result<Found, String> {
        cluster.revive()?;
        let is_steady = matches!(workload.kind, Kind::Steady(_));
        let segment_bytes = is_steady.then_some(STEADY_SEGMENT_BYTES / workload.partitions);
        let (topic, leader) = new_topic(cluster, system, workload.partitions, segment_bytes)?;
        calm_down(self.folder)?;
        self.filler.fill()?;
        let length = self.options.lengths().measure;
        match workload.kind {
            Kind::Flat(args) => self.load(cluster, &topic, args, length),
            Kind::Steady(args) => self.load(cluster, &topic, args, length * STEADY_LENGTHS),
            Kind::Kill(Victim::Leader) => self.kill(cluster, &topic, leader),
            Kind::Kill(Victim::Follower) => {
                self.kill(cluster, &topic, leader % u32::from(NODES) + 1)
            }
        }
    }

    fn load(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        args: &str,
        length: Duration,
    ) -> Result<Found, String> {
        self.wait_for_followers(cluster, topic)?;
        let pids = cluster.pids();
        pids.iter().copied().for_each(process::forget_peak);
        let before: Vec<_> = pids.iter().copied().map(Counters::of).collect();
        let settle = self.options.lengths().settle.as_millis();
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
    fn wait_for_followers(&self, cluster: &Cluster, topic: &str) -> Result<(), String> {
        let args = "--driver native -c 16 --message-count 16 --acks all";
        let write = || self.bench(cluster).run(topic, args, RUN_DEADLINE).map(drop);
        write().or_else(|_early| {
            thread::sleep(SECOND_TRY_AFTER);
            write()
        })
    }

    /// The load generator fails if an acknowledged record is lost, doubled or out of order.
    fn kill(&self, cluster: &mut Cluster, topic: &str, victim: u32) -> Result<Found, String> {
        let load = format!("{KILL_LOAD} -b {}", cluster.bootstrap());
        let mut running = self.bench(cluster).start(topic, &load)?;
        thread::sleep(KILL_AFTER);
        if let Some(ending) = running.ended() {
            return Err(format!("the load ended before the kill: {ending}"));
        }
        cluster.kill(victim);
        let longest_ms = running.finish(RUN_DEADLINE)?.longest_ms;
        Ok(vec![(
            Metric::GapS,
            longest_ms.ok_or("no record was acknowledged")? / 1e3,
        )])
    }

    fn bench(&self, cluster: &Cluster) -> Bench<'_> {
        Bench {
            programs: self.programs,
            port: cluster.port(),
            folder: self.folder,
        }
    }

    fn add(&mut self, workload: &str, system: System, found: &[(Metric, f64)]) {
        let mut words = Vec::new();
        for &(metric, value) in found {
            if !value.is_finite() || value <= 0.0 {
                self.note(format!(
                    "{workload}, {}: {} is {value}",
                    system.title(),
                    metric.title()
                ));
                continue;
            }
            words.push(format!("{} {}", metric.title(), short(value)));
            self.report.samples.add(Sample {
                workload: workload.to_owned(),
                system,
                metric,
                turn: self.round,
                value,
            });
        }
        eprintln!("  {workload}, {}: {}", system.title(), words.join("; "));
    }
}

/// A topic for one run, and the leader of a partition of it. It stays: a deletion would keep the disk busy.
fn new_topic(
    cluster: &mut Cluster,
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
