//! What three nodes are measured with, and what they are meant to reach.

use crate::race::figures::Of;
use crate::race::goals::Bound::{self, AtLeast, AtMost};
use crate::race::goals::Goal;
use crate::race::samples::Metric::{
    self, CpuPerMillion, CreateTopicMs, GapS, MbPerSPerCore, P99Ms, PeakMb, RecordsPerS,
};
use crate::race::samples::{PAIRINGS, System};

/// The name of the figures that are of a whole life.
pub(super) const ALL_LOADS: &str = "all loads";

/// One row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    /// The group, a blank, and what tells it from the others of the group.
    pub(super) id: &'static str,
    pub(super) shape: &'static str,
    pub(super) partitions: u32,
    pub(super) kind: Kind,
}

/// What is done.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    /// chronik-bench with these arguments, as fast as it goes. Kafka also runs it syncing.
    Flat(&'static str),
    /// chronik-bench at a fixed rate, while segments roll.
    Steady(&'static str),
    /// SIGKILL under load. The node stays away.
    Kill(Victim),
}

/// Whom a kill hits.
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

/// All goals, workload by workload.
pub(in crate::race) fn goals() -> Vec<Goal> {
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
    }
}

use Kind::{Flat, Kill, Steady};

/// About five requests in flight for each partition: librdkafka puts one partition into a request. Without a limit each
/// record is a request, which Kafka takes one by one.
const STEADY: Kind = Steady("--rate 5000 -s 1000 -c 5000 --pipeline 5 --acks all");
const STEADY_WIDE: Kind = Steady("--rate 5000 -s 1000 -c 5000 --pipeline 30 --acks all");

/// Latencies come before large batches, which leave the disk busy. A killed JVM comes back cold, so kills are last.
pub(super) const WORKLOADS: &[Workload] = &[
    row(
        "P2 128 connections",
        "128 connections, 1 record in flight each, 3 partitions",
        3,
        Flat("--driver native -c 128 --acks all"),
    ),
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
    ),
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
    ),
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
    ),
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
    ),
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
    ("P3 250 x 1000", RecordsPerS, DEFAULT, AtLeast(1.5)),
    ("P3 250 x 1000", MbPerSPerCore, OWN, AtLeast(16.0)),
    ("P6 leader", GapS, OWN, AtMost(0.25)),
    ("P6 leader", GapS, DEFAULT, AtMost(0.05)),
    (ALL_LOADS, PeakMb, OWN, AtMost(250.0)),
    (ALL_LOADS, PeakMb, DEFAULT, AtMost(0.1)),
    (ALL_LOADS, CreateTopicMs, OWN, AtMost(50.0)),
];

#[cfg(test)]
mod tests {
    use super::{ALL_LOADS, choose, goals};

    #[test]
    fn each_goal_names_one_workload() {
        for goal in goals().into_iter().filter(|it| it.workload != ALL_LOADS) {
            assert_eq!(choose(&[goal.workload]).map(|it| it.len()), Ok(1));
        }
        assert_eq!(choose(&["L1".to_owned()]).unwrap().len(), 2);
        assert!(choose(&["F1".to_owned()]).unwrap_err().contains("P1 c=16"));
    }
}
