//! The measurements of one node.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::bench::RUN_DEADLINE;
use crate::cluster::Cluster;
use crate::machine::{calm_down, forget_pages};
use crate::names::{Found, Metric, System, value};
use crate::options::Lengths;
use crate::plan::{Kind, Workload};
use crate::process::{self, Counters, Process};
use crate::stats::quantile;
use crate::wire::Connection;

const CACHED_RECORDS: u32 = 3_000_000;
/// Of 1 KiB each.
const COLD_RECORDS: u32 = 1_000_000;
/// What runs when the server is killed.
const KILLED_LOAD: &str = "--driver native -c 16 --rate 10000 -d 600s";
/// Of each topic that only has to be there.
const WIDE_PARTITIONS: u32 = 1_000;
/// Of one core.
const RESTING_CPU_PERCENT: f64 = 2.0;
const LOOK_AGAIN: Duration = Duration::from_millis(2);

/// A running server, and what is needed to measure it.
#[derive(Debug)]
pub(super) struct Stage<'a> {
    pub(super) cluster: Cluster<'a>,
    /// The program with Chronik's commands.
    pub(super) server: &'a Path,
    pub(super) lengths: Lengths,
    /// What a synced write took before the server started.
    pub(super) sync_us: f64,
    /// The highest peak of memory so far.
    pub(super) peak_mb: f64,
    /// Of the topics that only have to be there.
    pub(super) other_partitions: u32,
}

impl Stage<'_> {
    /// The figures of one workload under one promise.
    pub(super) fn measure(&mut self, workload: &Workload, system: System) -> Result<Found, String> {
        process::forget_peak(&self.cluster.pids());
        let mut found = match &workload.kind {
            Kind::Load(args) => self.load(workload, system, args),
            Kind::Read(args) => self.read(workload.partitions, args),
            Kind::BesideColdRead(args) => self.beside_cold_read(args),
            Kind::Search(word) => self.search(workload, system, word),
            Kind::IdleConnections(count) => self.connections(*count),
            Kind::CreateTopics(count) => self.topics(*count),
            Kind::Restart { partitions } => self.restart(*partitions),
            Kind::Idle { partitions } => self.idle(*partitions),
            Kind::Steady(_)
            | Kind::Far(_)
            | Kind::Sick { .. }
            | Kind::Kill(_)
            | Kind::Java(_)
            | Kind::JavaKill {}
            | Kind::Clients(_) => Err("it takes three nodes".to_owned()),
        }?;
        let peak_mb = process::memory_mb(&self.cluster.pids(), "VmHWM");
        self.peak_mb = self.peak_mb.max(peak_mb);
        found.push((Metric::PeakMb, peak_mb));
        Ok(found)
    }

    /// Writes so many records, in large batches.
    pub(super) fn fill(&self, topic: &str, records: u32, args: &str) -> Result<(), String> {
        let records = records / self.lengths.divisor;
        let args = format!("--message-count {records} --linger-ms 5 --batch-size 1000000 {args}");
        self.cluster.bench().run(topic, &args).map(drop)
    }

    /// The name of the topic of a workload, with its settings.
    fn topic(&mut self, workload: &Workload, system: System) -> Result<String, String> {
        let config: Vec<_> = workload
            .config
            .iter()
            .map(|(key, value)| (&**key, &**value))
            .collect();
        self.cluster.topic_of(workload, system, &config)
    }

    fn load(&mut self, workload: &Workload, system: System, args: &str) -> Result<Found, String> {
        let topic = self.topic(workload, system)?;
        let measure = || {
            // This run is a warm-up itself. After one of its own, a broker that is far too slow would have answered nothing.
            let settle = format!("{args} --warmup 0");
            self.cluster
                .bench()
                .run_for(&topic, &settle, self.lengths.settle)?;
            self.counted(
                &topic,
                &format!("{args} -d {}ms", self.lengths.measure.as_millis()),
            )
        };
        let Some(neighbour) = &workload.beside else {
            return measure();
        };
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let repeated = scope.spawn(|| self.repeat(neighbour, &is_over));
            let found = measure();
            is_over.store(true, Ordering::Relaxed);
            repeated
                .join()
                .map_err(|_panic| "the neighbour panicked")??;
            found
        })
    }

    /// Runs a command of `chronik` again and again, each time in an empty folder. Fails if a run does.
    fn repeat(&self, line: &str, is_over: &AtomicBool) -> Result<(), String> {
        let line = format!("{line} --brokers {}", self.cluster.address());
        let (command, folder) = (
            process::command(self.server, &line),
            self.cluster.node(1).folder.join("beside"),
        );
        while !is_over.load(Ordering::Relaxed) {
            crate::remove(&folder)?;
            fs::create_dir(&folder).map_err(crate::at(&folder))?;
            let mut run = Process::spawn(&command, &folder, &folder.join("log"))?;
            while !is_over.load(Ordering::Relaxed) && run.ended().is_none() {
                thread::sleep(10 * LOOK_AGAIN);
            }
            if run.ended().is_some() {
                run.wait(RUN_DEADLINE)?;
            }
        }
        Ok(())
    }

    fn read(&mut self, partitions: u32, args: &str) -> Result<Found, String> {
        let topic = self.cluster.plain_topic(partitions)?;
        self.fill(&topic, CACHED_RECORDS, "-c 100000 -s 256")?;
        self.cluster.bench().run(&topic, args)?;
        self.counted(&topic, args)
    }

    /// From the start of `chronik search` to its end. An index is complete when the server rests.
    fn search(&mut self, workload: &Workload, system: System, word: &str) -> Result<Found, String> {
        let (topic, began) = (self.topic(workload, system)?, Instant::now());
        self.fill(&topic, COLD_RECORDS, "-c 4000 -s 1024")?;
        while value(&self.idle_figures(), Metric::IdleCpuPercent) > Some(RESTING_CPU_PERCENT) {
            if began.elapsed() > RUN_DEADLINE {
                return Err("the server does not come to rest".to_owned());
            }
        }
        let line = format!("search {topic} {word} --brokers {}", self.cluster.address());
        let (command, folder) = (
            process::command(self.server, &line),
            &self.cluster.node(1).folder,
        );
        let began = Instant::now();
        Process::spawn(&command, folder, &folder.join("search.log"))?.wait(RUN_DEADLINE)?;
        Ok(vec![(
            Metric::SearchMs,
            began.elapsed().as_secs_f64() * 1e3,
        )])
    }

    /// A run with the CPU that it cost the server.
    fn counted(&self, topic: &str, args: &str) -> Result<Found, String> {
        let pids = self.cluster.pids();
        let before = Counters::of(&pids);
        let mut result = self.cluster.bench().run(topic, args)?;
        let (used, _) = Counters::of(&pids).since(&before);
        result
            .metrics
            .push((Metric::CpuPerMillion, used / result.records * 1e6));
        Ok(result.metrics)
    }

    /// Records at the tail reach their reader while another one reads from disk.
    fn beside_cold_read(&mut self, args: &str) -> Result<Found, String> {
        let (cold, bench) = (self.cluster.plain_topic(1)?, self.cluster.bench());
        self.fill(&cold, COLD_RECORDS, "-c 100000 -s 1024")?;
        calm_down(&bench.folder)?;
        forget_pages(&self.cluster.node(1).data());
        let (tail, millis) = (
            self.cluster.plain_topic(1)?,
            self.lengths.measure.as_millis(),
        );
        let mut tailing = bench.start(&tail, &format!("{args} -d {millis}ms"))?;
        let reading = bench.run(&cold, "--mode consume -s 1024")?.metrics;
        let mut found = tailing.finish()?.metrics;
        found.retain(|it| it.0 != Metric::RecordsPerS);
        let rate = value(&reading, Metric::RecordsPerS);
        found.extend(rate.map(|rate| (Metric::ColdMbPerS, rate * 1_024.0 / 1e6)));
        Ok(found)
    }

    /// Connections that have asked once and then say nothing.
    fn connections(&self, count: u32) -> Result<Found, String> {
        let held_mb = || process::memory_mb(&self.cluster.pids(), "VmRSS");
        thread::sleep(self.lengths.idle);
        let (before_mb, started, mut connections) = (held_mb(), Instant::now(), Vec::new());
        for number in 1..=count {
            // One after the other, each up to an answer: a queue of the server that overflows would cost a second each time.
            let opened = Connection::open(self.cluster.address());
            let answered = opened.and_then(|mut it| it.api_versions().map(|_| it));
            connections.push(answered.map_err(|error| format!("connection {number}: {error}"))?);
            if started.elapsed() > RUN_DEADLINE {
                return Err(format!("only {number} connections stand in time"));
            }
        }
        let mut found = self.idle_figures();
        let kib = (held_mb() - before_mb) * 1e6 / 1_024.0 / f64::from(count);
        found.push((Metric::KibPerConnection, kib));
        Ok(found)
    }

    /// Topics created one by one, by one request each, up to a first record.
    fn topics(&mut self, count: u32) -> Result<Found, String> {
        let (earlier, mut acknowledged) = (self.cluster.creations_ms().count(), Vec::new());
        for _topic in 0..(count / self.lengths.divisor).max(1) {
            let started = Instant::now();
            self.cluster.plain_topic(1)?;
            acknowledged.push(started.elapsed().as_secs_f64() * 1e3);
        }
        let created = quantile(self.cluster.creations_ms().skip(earlier), 0.5);
        Ok(vec![
            (Metric::CreateTopicMs, created.unwrap_or(f64::NAN)),
            (
                Metric::FirstAckMs,
                quantile(acknowledged, 0.5).unwrap_or(f64::NAN),
            ),
        ])
    }

    /// From SIGKILL under load to the next acknowledgement.
    fn restart(&mut self, partitions: u32) -> Result<Found, String> {
        self.widen(partitions)?;
        let (topic, address) = (self.cluster.plain_topic(1)?, self.cluster.address());
        let mut load = self.cluster.bench().start(&topic, KILLED_LOAD)?;
        thread::sleep(self.lengths.measure);
        load.process.check("the load")?;
        let killed = Instant::now();
        self.cluster.kill(1);
        self.cluster.spawn()?;
        // One writer goes on asking while readiness is looked at, so that neither waits for the other.
        let writer = thread::spawn(move || {
            while killed.elapsed() < RUN_DEADLINE {
                if Connection::open(address)
                    .and_then(|mut it| it.produce(&topic))
                    .is_ok()
                {
                    return Ok(killed.elapsed().as_secs_f64());
                }
                thread::sleep(LOOK_AGAIN);
            }
            Err("no record was acknowledged after the start")
        });
        self.cluster.revive()?;
        let ready_ms = self.cluster.age_ms();
        let gap_s = writer.join().map_err(|_panic| "the writer panicked")??;
        Ok(vec![(Metric::ReadyMs, ready_ms), (Metric::GapS, gap_s)])
    }

    /// What a server does when there is nothing to do.
    fn idle(&mut self, partitions: u32) -> Result<Found, String> {
        self.widen(partitions)?;
        thread::sleep(self.lengths.idle);
        Ok(self.idle_figures())
    }

    fn idle_figures(&self) -> Found {
        let pids = self.cluster.pids();
        let (started, before) = (Instant::now(), Counters::of(&pids));
        thread::sleep(self.lengths.idle);
        let seconds = started.elapsed().as_secs_f64();
        let (used, woken) = Counters::of(&pids).since(&before);
        vec![
            (Metric::IdleCpuPercent, used / seconds * 100.0),
            (Metric::WakeUpsPerS, woken / seconds),
            (Metric::RssMb, process::memory_mb(&pids, "VmRSS")),
        ]
    }

    /// Creates topics until so many partitions are there that nobody uses.
    fn widen(&mut self, partitions: u32) -> Result<(), String> {
        while self.other_partitions < partitions {
            self.cluster.plain_topic(WIDE_PARTITIONS)?;
            self.other_partitions += WIDE_PARTITIONS;
        }
        Ok(())
    }
}
