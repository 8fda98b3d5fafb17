//! A flow that lasts for minutes, while segments roll and retention deletes them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::super::NODES;
use super::super::meter::Meter;
use super::clients::{Clients, Command, Topic};
use super::{Flow, SETTLE};
use crate::cluster::Cluster;
use crate::names::{Found, Metric};

/// The flow is measured in parts of this length, unless it is too short for `FEWEST_PARTS`.
const PART: Duration = Duration::from_secs(60);
/// Retention begins in the second part.
pub(crate) const FEWEST_PARTS: u32 = 3;
/// Of all nodes after any part. A part adds about 1 GB, so the disk never has 10.
const MOST_DISK_BYTES: u64 = 8_000_000_000;
/// What a part's figures are called if it is the first, and if it is the last.
const ENDS: [(Metric, [Metric; 2]); 3] = [
    (Metric::CpuUs, [Metric::FirstCpuUs, Metric::LastCpuUs]),
    (
        Metric::ArrivalP50Ms,
        [Metric::FirstP50Ms, Metric::LastP50Ms],
    ),
    (
        Metric::ArrivalP99Ms,
        [Metric::FirstP99Ms, Metric::LastP99Ms],
    ),
];

/// The settings of its topic: records are kept for one part.
pub(super) fn config(length: Duration) -> Vec<(&'static str, String)> {
    let part_ms = part(length).as_millis();
    vec![
        ("retention.ms", part_ms.to_string()),
        ("segment.ms", (part_ms / 2).to_string()),
        ("file.delete.delay.ms", "0".to_owned()),
    ]
}

/// Fails if the nodes take too much of the disk, or if one of them deletes no segment.
pub(super) fn run(
    clients: &Clients,
    cluster: &Cluster<'_>,
    topic: &Topic,
    flow: Flow,
    length: Duration,
) -> Result<Found, String> {
    let send = |length: Duration| {
        let ms = length.as_millis();
        clients.ask(topic, Command::Send { ms })
    };
    clients.ask(topic, Command::Open { flow })?;
    send(SETTLE)?;
    let (part, mut parts) = (part(length), Vec::new());
    let (mut lasted, mut disk) = (Duration::ZERO, Disk::default());
    while lasted + part / 2 < length {
        let meter = Meter::now(cluster.pids());
        let answer = send(part)?;
        let mut found = meter.read().figures(Metric::CpuUs, answer.count);
        found.extend(answer.figures);
        disk.look(cluster)?;
        parts.push(found);
        lasted += part;
    }
    clients.ask(topic, Command::Close)?;
    let mut found = vec![
        (Metric::Minutes, lasted.as_secs_f64() / 60.0),
        (Metric::DiskMb, disk.most_bytes as f64 / 1e6),
        (Metric::DeletedSegments, disk.deleted(cluster)? as f64),
    ];
    found.extend(sum_up(&parts));
    Ok(found)
}

fn part(length: Duration) -> Duration {
    PART.min(length / FEWEST_PARTS)
}

/// The figures of the first part and of the last, and the highest p99 and memory of any.
fn sum_up(parts: &[Found]) -> Found {
    let values = |metric| (parts.iter().flatten().filter(move |it| it.0 == metric)).map(|it| it.1);
    let mut found = Found::new();
    for (metric, [first, last]) in ENDS {
        found.extend(values(metric).next().map(|it| (first, it)));
        found.extend(values(metric).next_back().map(|it| (last, it)));
    }
    for (metric, highest) in [
        (Metric::ArrivalP99Ms, Metric::WorstP99Ms),
        (Metric::PeakMb, Metric::PeakMb),
    ] {
        found.extend(values(metric).reduce(f64::max).map(|it| (highest, it)));
    }
    found
}

/// What the nodes have had on the disk, whenever it was looked at.
#[derive(Debug, Default)]
struct Disk {
    most_bytes: u64,
    segments: BTreeSet<PathBuf>,
}

impl Disk {
    fn look(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        let nodes = (1..=NODES.into()).map(|id| self.walk(&cluster.node(id).data()));
        let bytes = nodes.sum::<u64>();
        self.most_bytes = self.most_bytes.max(bytes);
        if bytes > MOST_DISK_BYTES {
            return Err(format!("the nodes take {bytes} bytes of the disk"));
        }
        Ok(())
    }

    /// Returns the bytes below a folder. A file that goes meanwhile is left out.
    fn walk(&mut self, folder: &Path) -> u64 {
        let mut bytes = 0;
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path();
            bytes += entry.metadata().map_or(0, |it| it.blocks() * 512);
            if path.is_dir() {
                bytes += self.walk(&path);
            } else if path.extension().is_some_and(|it| it == "log") {
                self.segments.insert(path);
            }
        }
        bytes
    }

    /// Of all nodes. Fails if one has deleted none.
    fn deleted(&self, cluster: &Cluster<'_>) -> Result<usize, String> {
        let of = |id| {
            let data = cluster.node(id).data();
            let own = self.segments.iter().filter(|it| it.starts_with(&data));
            match own.filter(|it| !it.is_file()).count() {
                0 => Err(format!("retention has deleted no segment on node {id}")),
                count => Ok(count),
            }
        };
        (1..=NODES.into()).map(of).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::{Metric, sum_up};

    #[test]
    fn the_first_and_the_last_part_stand_apart_and_the_worst_is_of_all() {
        let part = |cpu, p99| vec![(Metric::CpuUs, cpu), (Metric::ArrivalP99Ms, p99)];
        let expected = [
            (Metric::FirstCpuUs, 1.0),
            (Metric::LastCpuUs, 3.0),
            (Metric::FirstP99Ms, 10.0),
            (Metric::LastP99Ms, 20.0),
            (Metric::WorstP99Ms, 90.0),
        ];
        let parts = [part(1.0, 10.0), part(2.0, 90.0), part(3.0, 20.0)];
        assert_eq!(sum_up(&parts), expected);
    }
}
