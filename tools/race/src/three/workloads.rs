//! What three nodes are measured with, and what they are meant to reach.

use std::time::Duration;

use super::cluster::Product;
use super::faults::Fault;
use crate::figures::Of;
use crate::goals::Bound::{self, AtLeast, AtMost};
use crate::goals::Goal;
use crate::samples::Metric::{
    self, CpuPerMillion, CreateTopicMs, GapP99S, GapS, MbPerSPerCore, P50Writes, P99Ms, P99Writes,
    PeakMb, RecordsPerS, SickByHealthy,
};
use crate::samples::{PAIRINGS, System};

/// The name of the figures that are of a whole life.
pub(crate) const ALL_LOADS: &str = "all loads";

/// One row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    /// The group, a blank, and what tells it from the others of the group.
    pub(super) id: &'static str,
    shape: &'static str,
    pub(super) partitions: u32,
    pub(super) kind: Kind,
    pub(super) rig: Rig,
    /// How Kafka runs it.
    kafka: &'static [System],
}

/// What the nodes run on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rig {
    /// The machine as it is.
    Plain,
    /// Every flush of every node takes so much longer.
    SlowDisks { ms: u64 },
    /// Each node has a network namespace, if the race may make them.
    Apart,
}

/// What is done.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    /// chronik-bench with these arguments.
    Flat(&'static str),
    /// chronik-bench at a fixed rate, while segments roll.
    Steady(&'static str),
    /// chronik-bench while the nodes are far from each other.
    Far(&'static str),
    /// A fault under a light load. Without a victim it hits any node, which both leads and follows.
    Sick(Fault, Option<Victim>),
    /// SIGKILL under load.
    Kill(Victim),
}

/// Whom a kill or a fault hits.
#[derive(Debug, Clone, Copy)]
pub(super) enum Victim {
    Follower,
    Leader,
}

/// The workloads of these groups or ids; all without any.
pub(super) fn choose(names: &[String]) -> Result<Vec<Workload>, String> {
    let is = |it: &Workload, name: &str| it.id == name || it.id.split(' ').next() == Some(name);
    if let Some(unknown) = names
        .iter()
        .find(|name| !WORKLOADS.iter().any(|it| is(it, name)))
    {
        let known: Vec<_> = WORKLOADS.iter().map(|it| it.id).collect();
        return Err(format!(
            "three nodes have no workload {unknown}; there are: {}",
            known.join(", ")
        ));
    }
    let is_chosen = |it: &Workload| names.is_empty() || names.iter().any(|name| is(it, name));
    Ok(WORKLOADS.iter().copied().filter(is_chosen).collect())
}

/// What the workload with this id does, in words.
pub(crate) fn shape(id: &str) -> Option<&'static str> {
    WORKLOADS.iter().find(|it| it.id == id).map(|it| it.shape)
}

/// The clusters of a round in their order, each with its workloads.
pub(super) fn lives(chosen: &[Workload], has_kafka: bool) -> Vec<(Product, Vec<Workload>)> {
    let mut lives = Vec::new();
    for rigged in chosen.chunk_by(|one, next| one.rig == next.rig) {
        // Chronik remembers a sick node for minutes, and starts within a second.
        let own = rigged.chunk_by(|one, next| one.is_load() && next.is_load());
        lives.extend(own.map(|part| (Product::Chronik, part.to_vec())));
        let loads = rigged.iter().copied().filter(Workload::is_load);
        lives.push((Product::Reference, loads.collect()));
        lives.extend(has_kafka.then(|| (Product::Kafka, rigged.to_vec())));
    }
    lives.retain(|(_, workloads)| !workloads.is_empty());
    lives
}

impl Workload {
    /// Whether all nodes stay well.
    pub(super) const fn is_load(&self) -> bool {
        matches!(self.kind, Flat(_) | Steady(_) | Far(_))
    }

    /// The promises under which a product runs it.
    pub(super) const fn systems(&self, product: Product) -> &'static [System] {
        match product {
            Product::Chronik => &[System::Chronik],
            Product::Reference => &[System::Reference],
            Product::Kafka => self.kafka,
        }
    }

    /// Kafka runs it syncing, too.
    const fn both_kafkas(mut self) -> Self {
        self.kafka = &[System::KafkaSync, System::Kafka];
        self
    }

    /// A Kafka that does not sync waits for no disk.
    const fn syncing_kafka(mut self) -> Self {
        self.kafka = &[System::KafkaSync];
        self
    }

    const fn slow_disks(mut self, ms: u64) -> Self {
        self.rig = Rig::SlowDisks { ms };
        self.syncing_kafka()
    }
}

impl Rig {
    pub(super) const fn flush_delay(self) -> Duration {
        match self {
            Self::SlowDisks { ms } => Duration::from_millis(ms),
            Self::Plain | Self::Apart => Duration::ZERO,
        }
    }
}

/// All goals, workload by workload.
pub(crate) fn goals() -> Vec<Goal> {
    let goal = |&(workload, metric, of, bound): &(&str, _, _, _)| Goal {
        workload: workload.to_owned(),
        metric,
        of,
        bound,
    };
    GOALS.iter().map(goal).collect()
}

const fn row(id: &'static str, shape: &'static str, partitions: u32, kind: Kind) -> Workload {
    Workload {
        id,
        shape,
        partitions,
        kind,
        rig: match kind {
            Flat(_) | Steady(_) => Rig::Plain,
            Far(_) | Sick(..) | Kill(_) => Rig::Apart,
        },
        kafka: &[System::Kafka],
    }
}

use Kind::{Far, Flat, Kill, Sick, Steady};

/// About five requests in flight for each partition: librdkafka puts one partition into a request. Without a limit each
/// record is a request, which Kafka takes one by one.
const STEADY: Kind = Steady("--rate 5000 -s 1000 -c 5000 --pipeline 5 --acks all");
const STEADY_WIDE: Kind = Steady("--rate 5000 -s 1000 -c 5000 --pipeline 30 --acks all");
/// The command of the soak, without its length and its topic.
const SOAK: &str = "--message-count 0 --acks -1 --concurrency 64";
const ALONE: &str = "-c 1 --acks all";
pub(super) const PACED: &str = "--rate 2000 -c 256 --acks all";

/// Latencies come before large batches, which leave the disk busy. Topics stay, so the widest are the last of their
/// rig. A JVM comes back cold, so what ends one is last too.
const WORKLOADS: &[Workload] = &[
    row(
        "P2 128 connections",
        "128 connections, 1 record in flight each, 3 partitions",
        3,
        Flat("--driver native -c 128 --acks all"),
    )
    .both_kafkas(),
    row(
        "P2 acks=1",
        "the same with acks=1",
        3,
        Flat("--driver native -c 128 --acks 1"),
    ),
    row(
        "P1 c=1",
        "librdkafka, 1 in flight",
        1,
        Flat("-c 1 --acks all"),
    )
    .both_kafkas(),
    row(
        "P1 c=1 acks=1",
        "the same with acks=1",
        1,
        Flat("-c 1 --acks 1"),
    ),
    row(
        "P1 c=16",
        "librdkafka, 16 in flight",
        1,
        Flat("-c 16 --acks all"),
    )
    .both_kafkas(),
    row(
        "P1 c=16 acks=1",
        "the same with acks=1",
        1,
        Flat("-c 16 --acks 1"),
    ),
    row(
        "P1 c=128",
        "librdkafka, 128 in flight",
        1,
        Flat("-c 128 --acks all"),
    )
    .both_kafkas(),
    row(
        "P1 c=128 acks=1",
        "the same with acks=1",
        1,
        Flat("-c 128 --acks 1"),
    ),
    row(
        "L1 1 partition",
        "5,000 records/s of 1,000 B offered, while segments roll",
        1,
        STEADY,
    ),
    row(
        "L1 16 partitions",
        "the same over 16 partitions",
        16,
        STEADY_WIDE,
    ),
    row(
        "W1 1 partition",
        "the soak's command: librdkafka, 64 in flight",
        1,
        Flat(SOAK),
    ),
    row("W1 10 partitions", "the soak's command", 10, Flat(SOAK)).both_kafkas(),
    row(
        "P3 16 KiB",
        "20,000 in flight, batches of 16 KiB, linger 0",
        1,
        Flat("-c 20000 --batch-size 16384 --acks all"),
    ),
    row(
        "P3 64 KiB",
        "20,000 in flight, batches of 64 KiB, linger 5 ms",
        1,
        Flat("-c 20000 --batch-size 65536 --linger-ms 5 --acks all"),
    ),
    row(
        "P3 1 MB",
        "100,000 in flight, batches of 1 MB, linger 5 ms",
        1,
        Flat("-c 100000 --batch-size 1000000 --linger-ms 5 --acks all"),
    )
    .both_kafkas(),
    row(
        "P3 1 MB acks=1",
        "the same with acks=1",
        1,
        Flat("-c 100000 --batch-size 1000000 --linger-ms 5 --acks 1"),
    ),
    // The native driver counts 10 bytes for the frame of each record.
    row(
        "P3 250 x 1000",
        "batches of 250 records of 1,000 B, 6 connections with 5 in flight each, 3 partitions",
        3,
        Flat("--driver native --connections 6 --pipeline 5 -s 1000 --batch-size 252500 --acks all"),
    )
    .both_kafkas(),
    row("W1 100 partitions", "the soak's command", 100, Flat(SOAK)),
    row(
        "W1 1000 partitions",
        "the soak's command",
        1_000,
        Flat(SOAK),
    ),
    row("D1 1 ms", "2,000 records/s, 6 partitions", 6, Flat(PACED)).slow_disks(1),
    row("D1 1 ms alone", "1 in flight", 1, Flat(ALONE)).slow_disks(1),
    row("D1 5 ms", "2,000 records/s, 6 partitions", 6, Flat(PACED)).slow_disks(5),
    row("D1 5 ms alone", "1 in flight", 1, Flat(ALONE)).slow_disks(5),
    row(
        "N1 2 ms",
        "2 ms between nodes; the soak's command",
        10,
        Far(SOAK),
    ),
    row(
        "N1 2 ms alone",
        "2 ms between nodes; 1 in flight",
        1,
        Far(ALONE),
    ),
    row(
        "C1 slow disk",
        "one disk takes 100 ms a write",
        6,
        Sick(Fault::SlowDisk, None),
    )
    .syncing_kafka(),
    row(
        "C1 stutter",
        "one node stands still for 400 ms of 500",
        6,
        Sick(Fault::Stutter, None),
    ),
    row(
        "C1 cut off",
        "the leader reaches clients, but no peer",
        1,
        Sick(Fault::CutOff, Some(Victim::Leader)),
    ),
    row(
        "C1 silent",
        "a follower's host falls silent",
        1,
        Sick(Fault::Silent, Some(Victim::Follower)),
    ),
    row(
        "P6 leader",
        "SIGKILL of the leader at 1,000 records/s",
        1,
        Kill(Victim::Leader),
    ),
    row(
        "P6 follower",
        "SIGKILL of a follower at 1,000 records/s",
        1,
        Kill(Victim::Follower),
    ),
    row(
        "C1 full disk",
        "one disk is full",
        6,
        Sick(Fault::FullDisk, None),
    ),
];

const OWN: Of = Of::Value(System::Chronik);
const SYNCING: Of = Of::Ratio(PAIRINGS[0]);
const DEFAULT: Of = Of::Ratio(PAIRINGS[1]);

const GOALS: &[(&str, Metric, Of, Bound)] = &[
    ("P1 c=1", RecordsPerS, SYNCING, AtLeast(2.5)),
    ("P1 c=1", RecordsPerS, DEFAULT, AtLeast(1.5)),
    ("P1 c=128", RecordsPerS, OWN, AtLeast(40_000.0)),
    ("P1 c=128", RecordsPerS, SYNCING, AtLeast(30.0)),
    ("P1 c=128", RecordsPerS, DEFAULT, AtLeast(15.0)),
    ("P1 c=128", P99Ms, OWN, AtMost(3.0)),
    ("P1 c=128", CpuPerMillion, SYNCING, AtMost(0.1)),
    ("P1 c=128", CpuPerMillion, DEFAULT, AtMost(0.5)),
    ("P1 c=128 acks=1", RecordsPerS, OWN, AtLeast(90_000.0)),
    ("L1 1 partition", P99Ms, OWN, AtMost(3.0)),
    ("L1 1 partition", P99Ms, DEFAULT, AtMost(0.1)),
    ("L1 16 partitions", P99Ms, OWN, AtMost(3.0)),
    ("L1 16 partitions", P99Ms, DEFAULT, AtMost(0.1)),
    // The first is required, the second is aimed at.
    ("W1 10 partitions", RecordsPerS, OWN, AtLeast(15_000.0)),
    ("W1 10 partitions", RecordsPerS, OWN, AtLeast(40_000.0)),
    ("W1 100 partitions", RecordsPerS, OWN, AtLeast(15_000.0)),
    ("P3 1 MB", RecordsPerS, DEFAULT, AtLeast(1.2)),
    ("P3 250 x 1000", RecordsPerS, DEFAULT, AtLeast(1.5)),
    ("P3 250 x 1000", MbPerSPerCore, OWN, AtLeast(16.0)),
    ("D1 5 ms", P50Writes, OWN, AtMost(2.0)),
    ("D1 5 ms", P99Writes, OWN, AtMost(3.0)),
    ("D1 5 ms alone", P50Writes, OWN, AtMost(1.2)),
    ("C1 slow disk", SickByHealthy, OWN, AtMost(2.0)),
    ("C1 stutter", SickByHealthy, OWN, AtMost(2.0)),
    ("C1 full disk", GapS, OWN, AtMost(1.0)),
    // The session timeout, and a second for clients to find the new leader.
    ("C1 cut off", GapS, OWN, AtMost(4.0)),
    ("C1 silent", GapS, OWN, AtMost(0.5)),
    ("P6 leader", GapS, OWN, AtMost(0.25)),
    ("P6 leader", GapP99S, OWN, AtMost(0.25)),
    ("P6 leader", GapS, DEFAULT, AtMost(0.05)),
    (ALL_LOADS, PeakMb, OWN, AtMost(250.0)),
    (ALL_LOADS, PeakMb, DEFAULT, AtMost(0.1)),
    (ALL_LOADS, CreateTopicMs, OWN, AtMost(50.0)),
];

#[cfg(test)]
mod tests {
    use super::{ALL_LOADS, choose, goals, lives};

    #[test]
    fn chronik_begins_anew_for_each_fault_and_the_reference_has_none() {
        let names = ["P1 c=1", "N1", "C1 silent", "P6 leader"].map(str::to_owned);
        let lives = lives(&choose(&names).unwrap(), true);
        let lives: Vec<_> = lives
            .iter()
            .map(|(product, it)| format!("{product:?} {}", it.len()))
            .collect();
        assert_eq!(
            lives.join(", "),
            "Chronik 1, Reference 1, Kafka 1, Chronik 2, Chronik 1, Chronik 1, Reference 2, Kafka 4"
        );
    }

    #[test]
    fn each_goal_names_one_workload() {
        for goal in goals().into_iter().filter(|it| it.workload != ALL_LOADS) {
            assert_eq!(choose(&[goal.workload]).map(|it| it.len()), Ok(1));
        }
        assert_eq!(choose(&["L1".to_owned()]).unwrap().len(), 2);
        assert!(choose(&["F1".to_owned()]).unwrap_err().contains("P1 c=16"));
    }
}
