//! What is measured on volumes.

mod local;

use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::bench::{BenchResult, RUN_DEADLINE};
use crate::cluster::Cluster;
use crate::goals::Bound::{AtLeast, AtMost};
use crate::machine::{calm_down, forget_pages};
use crate::names::{Metric, value};
use crate::options::Lengths;
use crate::process::{self, Counters};
use crate::stats::quantile;
use crate::table::{Figure, Goal};
use crate::three::{Load, SHORT_BACKOFF_MS, now_s};
use crate::volume::{Limits, Traffic};

/// Scenes whose names begin so have the machine's own disk.
pub(super) const LOCAL: &str = "local-";
/// The name, the number of nodes, and the work.
pub(super) const SCENES: [(&str, u16, Scene); 19] = [
    ("large", 3, |it| it.cost(6, LARGE, Some(110.0))),
    ("large-one", 1, |it| it.cost(6, LARGE, Some(115.0))),
    ("small-one", 1, |it| it.cost(30, SMALL, Some(100.0))),
    ("alone", 3, |it| it.alone()),
    ("alone-one", 1, |it| it.alone()),
    ("copy", 3, |it| it.beside_copy()),
    ("busy", 3, |it| it.beside_load()),
    ("busy-one", 1, |it| it.beside_load()),
    ("reader", 3, |it| it.beside_reader()),
    ("reader-one", 1, |it| it.beside_reader()),
    ("sizing-5", 3, |it| it.cost(1, SIZING[0], None)),
    ("sizing-25", 3, |it| it.cost(6, SIZING[1], None)),
    ("sizing-80", 3, |it| it.cost(6, SIZING[2], None)),
    ("local-background", 3, |it| it.beside_all()),
    ("local-compaction", 3, |it| it.beside_compaction()),
    ("local-creation", 3, |it| it.beside_creation()),
    ("local-costs", 3, |it| it.costs()),
    ("local-rounds", 3, |it| it.rounds()),
    ("local-kills", 3, |it| it.kills()),
];
/// The scenes that docs/reference/benchmarks.md and docs/operate/sizing.md show.
pub(super) const IN_MANUAL: [&str; 9] = [
    "large",
    "large-one",
    "small-one",
    "copy",
    "busy",
    "reader-one",
    "sizing-5",
    "sizing-25",
    "sizing-80",
];
/// Batches of 250 records. A connection writes to one partition.
const LARGE: &str = "--driver native --connections 6 --pipeline 5 -s 1000 --batch-size 252500";
const SMALL: &str = "--driver native --connections 30 --pipeline 5 -s 1000 --batch-size 16384";
const BUSY: &str = "-s 1000 -c 100000 --linger-ms 5";
const BUSY_100: &str = "--rate 20000 -s 1000 -c 100000 --linger-ms 5";
/// The loads of docs/operate/sizing.md.
const SIZING: [&str; 3] = [
    "--rate 5000 -s 1000 -c 5000 --pipeline 5",
    "--rate 25000 -s 1000 -c 50000 --batch-size 65536 --linger-ms 5",
    "--rate 80000 -s 1000 -c 50000 --batch-size 1000000 --linger-ms 20",
];
/// Of 1,000 bytes each: what is copied, or read.
const OLD_RECORDS: u32 = 800_000;
/// The probe is the light load whose latency is measured.
const PROBE_RECORDS_PER_S: u32 = 1_000;
/// Each of three nodes leads one.
const PROBE_PARTITIONS: u32 = 3;
/// Volumes rest when they write less than so many bytes in so many seconds.
const REST: (f64, f64) = (200e3, 1.0);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

type Scene = fn(&mut Stage<'_>) -> Result<(), String>;

/// New servers on new volumes.
pub(super) struct Stage<'a> {
    pub(super) cluster: Cluster<'a>,
    pub(super) server: &'a Path,
    pub(super) lengths: Lengths,
    pub(super) limits: Limits,
    /// Stands before the titles of figures, in a scene that has several parts.
    pub(super) part: &'static str,
    /// Takes each figure as it is measured.
    pub(super) note: &'a mut dyn FnMut(Figure, f64),
}

impl Stage<'_> {
    /// What a load costs until all is on disk. It has a goal in MB/s if it runs at full speed.
    fn cost(&mut self, partitions: u32, args: &str, goal: Option<f64>) -> Result<(), String> {
        let (topic, pids) = (self.cluster.plain_topic(partitions)?, self.cluster.pids());
        self.wait_for_rest()?;
        process::forget_peak(&pids);
        let (before, counters) = (self.traffic()?, Counters::of(&pids));
        let result = self.run(&topic, args)?;
        self.cluster.wait_in_sync(&topic)?;
        let on_disk_s = self.wait_for_rest()?;
        let (after, (cpu_s, _)) = (self.traffic()?, Counters::of(&pids).since(&counters));
        // A fixed rate that went on would have to write everything within its own time.
        let (title, seconds) = match goal {
            Some(_) => ("MB/s until all is on disk", on_disk_s - result.started_s),
            None => ("MB/s", result.bytes() / result.bytes_per_s),
        };
        let (mb, operations) = (result.bytes() / 1e6, after.operations - before.operations);
        let written_mb = (after.written_bytes - before.written_bytes) / 1e6;
        let speed = goal.map_or(Goal::None, |it| Goal::Own(AtLeast, it));
        let [once, cheap] = match args {
            LARGE => [Goal::Own(AtMost, 1.15), Goal::Own(AtLeast, 250.0)],
            _ => [Goal::None; 2],
        };
        self.add(title, speed, mb / seconds);
        self.add("device bytes written per byte", once, written_mb / mb);
        self.add(Metric::MbPerCpuS.title(), cheap, mb / cpu_s);
        let peak_mb = process::memory_mb(&pids, "VmHWM");
        for (title, value) in [
            ("device writes of a node, MB/s", written_mb / seconds),
            ("device operations/s of a node", operations / seconds),
            ("busy cores of all nodes", cpu_s / seconds),
            ("peak memory of all nodes, MB", peak_mb),
        ] {
            self.add(title, Goal::None, value);
        }
        if goal.is_none() {
            self.add_own_p99(Goal::None, &result);
        }
        Ok(())
    }

    fn alone(&mut self) -> Result<(), String> {
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        self.probe(&probe, Goal::None, Self::idle)
    }

    fn idle(&mut self) -> Result<(), String> {
        thread::sleep(self.lengths.measure);
        self.cluster.check()
    }

    fn beside_copy(&mut self) -> Result<(), String> {
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        self.copy(&probe, Goal::Own(AtMost, 30.0)).map(drop)
    }

    /// From the start of a node that has missed the old records until it is in sync. Returns their topic.
    fn copy(&mut self, probe: &str, goal: Goal) -> Result<String, String> {
        let old = self.cluster.plain_topic(6)?;
        self.wait_for_rest()?;
        self.cluster.stop(3)?;
        self.fill(&old)?;
        self.probe(probe, goal, |it| {
            it.cluster.spawn()?;
            it.cluster.wait_in_sync(&old)?;
            let seconds = it.cluster.age_ms() / 1e3;
            it.add("the copy, s", Goal::Ratio(AtMost, 2.0), seconds);
            Ok(())
        })?;
        Ok(old)
    }

    /// The load takes a quarter of a volume's speed.
    fn beside_load(&mut self) -> Result<(), String> {
        let args = format!("{BUSY} --rate {}", self.limits.volume_bytes_per_s / 4_000);
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        let (busy, goal) = (self.cluster.plain_topic(30)?, Goal::Own(AtMost, 30.0));
        self.probe(&probe, goal, |it| {
            let result = it.run(&busy, &args)?;
            it.add("the load, MB/s", Goal::None, result.bytes_per_s / 1e6);
            it.add_own_p99(goal, &result);
            Ok(())
        })
    }

    /// The old records are in one partition, so that the reader can take all of a volume.
    fn beside_reader(&mut self) -> Result<(), String> {
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        let old = self.cluster.plain_topic(1)?;
        self.fill(&old)?;
        self.wait_for_rest()?;
        let leader = self.cluster.wait_in_sync(&old)?;
        forget_pages(&self.cluster.node(leader).data());
        self.probe(&probe, Goal::Own(AtMost, 15.0), |it| it.read(&old))
    }

    fn read(&mut self, topic: &str) -> Result<(), String> {
        let result = self.run(topic, "--mode consume -s 1000")?;
        self.add("the reader, MB/s", Goal::None, result.bytes_per_s / 1e6);
        Ok(())
    }

    /// The latency of the probe's records that are due during some work. The goal is for their p99.
    fn probe(
        &mut self,
        topic: &str,
        goal: Goal,
        work: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.wait_for_rest()?;
        let load = Load::start(
            &self.cluster.bench(),
            topic,
            PROBE_RECORDS_PER_S,
            SHORT_BACKOFF_MS,
        )?;
        let began_s = now_s();
        work(self)?;
        let (during, mut flights) = (began_s..now_s(), load.finish()?);
        flights.retain(|it| during.contains(&it.start));
        for (title, goal, share) in [("p50, ms", Goal::None, 0.5), ("p99, ms", goal, 0.99)] {
            let ms = quantile(flights.iter().map(|it| (it.end - it.start) * 1e3), share);
            self.add(title, goal, ms.ok_or("no record was acknowledged")?);
        }
        Ok(())
    }

    fn run(&self, topic: &str, args: &str) -> Result<BenchResult, String> {
        let bench = self.cluster.bench();
        bench.run_for(topic, args, self.lengths.measure)
    }

    fn fill(&self, topic: &str) -> Result<(), String> {
        let records = OLD_RECORDS / self.lengths.divisor;
        let args = format!("{LARGE} --message-count {records}");
        self.cluster.bench().run(topic, &args).map(drop)
    }

    /// Waits until neither the page cache nor the nodes have more to write, such as the zeros of a new journal. Returns
    /// since when, in seconds since 1970.
    fn wait_for_rest(&self) -> Result<f64, String> {
        let (began_s, (rest_bytes, rest_s)) = (now_s(), REST);
        let (mut since_s, mut known_bytes) = (began_s, self.traffic()?.written_bytes);
        while now_s() - since_s < rest_s {
            if since_s - began_s > RUN_DEADLINE.as_secs_f64() {
                return Err("the volumes do not come to rest".to_owned());
            }
            self.sync()?;
            let bytes = self.traffic()?.written_bytes;
            if bytes - known_bytes > rest_bytes {
                (since_s, known_bytes) = (now_s(), bytes);
            }
            thread::sleep(LOOK_AGAIN);
        }
        Ok(since_s)
    }

    /// All volumes at once, or their times would add up.
    fn sync(&self) -> Result<(), String> {
        let ids = (1..).take(self.cluster.volumes().len().max(1));
        let disks = ids.map(|id| self.cluster.node(id).disk());
        let syncs = Vec::from_iter(disks.map(|it| thread::spawn(move || calm_down(&it))));
        (syncs.into_iter()).try_for_each(|it| it.join().map_err(|_panic| "a sync panicked")?)
    }

    /// The mean of the nodes.
    fn traffic(&self) -> Result<Traffic, String> {
        let (volumes, mut mean) = (self.cluster.volumes(), Traffic::default());
        if volumes.is_empty() {
            // The disk has other users too, and the kernel counts no operations for a process.
            let pids = self.cluster.pids();
            mean.written_bytes = process::written_bytes(&pids) / pids.len() as f64;
            mean.operations = f64::NAN;
        }
        for volume in volumes {
            let own = volume.traffic()?;
            mean.written_bytes += own.written_bytes / volumes.len() as f64;
            mean.operations += own.operations / volumes.len() as f64;
        }
        Ok(mean)
    }

    /// A load that does not reach its rate has none, and leaves a blank in the table.
    fn add_own_p99(&mut self, goal: Goal, result: &BenchResult) {
        let ms = value(&result.metrics, Metric::P99Ms).unwrap_or(f64::NAN);
        self.add("the load's own p99, ms", goal, ms);
    }

    fn add(&mut self, title: &str, goal: Goal, value: f64) {
        (self.note)(Figure(format!("{}{title}", self.part).leak(), goal), value);
    }
}
