//! How tiered storage is doing. It changes no verdict: a produce never waits for the bucket.

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{ClusterStatus, Node, list};

const CHECK: &str = "remote";

/// What one node says of tiered storage. Partitions count at their leader, so the figures of all nodes add up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteStatus {
    /// Its settings name a bucket. A node without one reports only if its cluster uses one.
    pub has_bucket: bool,
    /// It has read the cluster's catalog with those settings. Until then it uploads and evicts nothing.
    pub is_admitted: bool,
    /// A foreign catalog or a recovery has stopped all uploads, evictions and deletions of the cluster.
    pub is_stopped: bool,
    /// The number of the newest catalog; `None` before the first one.
    pub catalog: Option<u64>,
    /// The tiered partitions that it leads.
    pub partitions: u64,
    /// Bytes of their batches in the bucket.
    pub bucket_bytes: u64,
    /// Bytes that waited for their upload at the end of their last rounds.
    pub waiting_bytes: u64,
    /// The longest time in ms since a partition with such bytes was last uploaded.
    pub lag_ms: u64,
    /// Partitions whose last round has failed.
    pub failing_partitions: u64,
    /// What goes wrong at present, in one line.
    pub failure: Option<String>,
    /// Less than 10 % of its disk are free, so it evicts all that the bucket has.
    pub is_disk_short: bool,
    /// Less than 5 % are free, so it refuses records for tiered topics.
    pub refuses_records: bool,
    /// Bytes of the cache of reads.
    pub cache_bytes: u64,
    /// Since its start.
    pub requests: StoreRequests,
}

/// Requests of one process to the object store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreRequests {
    /// Writes.
    pub puts: u64,
    /// Reads, also those that check a write.
    pub gets: u64,
    /// Listings.
    pub lists: u64,
    /// Deletions.
    pub deletes: u64,
    /// Requests that the store has refused or not answered.
    pub failed: u64,
    /// Bytes of all writes.
    pub written_bytes: u64,
    /// Bytes that reads have brought.
    pub read_bytes: u64,
}

/// A cluster without a bucket has none.
pub(crate) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let reports = status.nodes.iter();
    let reports = reports.filter_map(|it| Some((it.id, it.report.as_ref()?.remote.as_ref()?)));
    of_reports(&Vec::from_iter(reports))
}

fn of_reports(reports: &[(Node, &RemoteStatus)]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if reports.iter().any(|it| it.1.is_stopped) {
        findings.push(Finding::problem(
            CHECK,
            "tiered storage is stopped: the bucket has a foreign catalog, or a recovery has not finished",
            "Stop the other cluster or copy that uses this bucket, and run `chronik remote recover`.",
        ));
    }
    findings.extend(reports.iter().flat_map(|(id, it)| of_node(*id, it)));
    if findings.is_empty() && !reports.is_empty() {
        let sum = |figure: fn(&RemoteStatus) -> u64| {
            let figures = reports.iter().map(|it| figure(it.1));
            figures.fold(0, u64::saturating_add)
        };
        let message = format!(
            "{} tiered partitions have {} MiB in the bucket, and {} MiB wait for their upload (nodes {})",
            sum(|it| it.partitions),
            sum(|it| it.bucket_bytes) >> 20,
            sum(|it| it.waiting_bytes) >> 20,
            list(reports.iter().map(|it| it.0))
        );
        findings.push(Finding::ok(CHECK, message));
    }
    findings
}

fn of_node(id: Node, status: &RemoteStatus) -> impl Iterator<Item = Finding> {
    let without = (!status.has_bucket).then(|| {
        Finding::problem(
            CHECK,
            format!("node {id} has no bucket, and the cluster has tiered topics"),
            "Set chronik.remote.url as on the other nodes, and restart it.",
        )
    });
    let failing = status.failure.as_ref().map(|failure| {
        let others = match status.failing_partitions {
            0 | 1 => String::new(),
            count => format!(" ({count} partitions fail)"),
        };
        Finding::problem(
            CHECK,
            format!("node {id}: {failure}{others}"),
            "Check the object store, and this node's address and keys for it. Until then the disks keep all new records.",
        )
    });
    let full = (status.refuses_records && status.partitions > 0).then(|| {
        Finding::problem(
            CHECK,
            format!("node {id} refuses records for tiered topics: less than 5 % of its disk are free"),
            "Let the uploads catch up, enlarge the disk, or lower the retention of topics that are not tiered.",
        )
    });
    [without, failing, full].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Level;

    #[test]
    fn each_trouble_names_its_node() {
        let sound = RemoteStatus {
            has_bucket: true,
            partitions: 2,
            bucket_bytes: 3 << 20,
            ..RemoteStatus::default()
        };
        let check = |change: fn(&mut RemoteStatus), level, words: &str| {
            let mut other = sound.clone();
            change(&mut other);
            let found = of_reports(&[(1, &sound), (2, &other)]);
            assert!(
                matches!(&found[..], [it] if it.level == level && it.message.contains(words)),
                "{found:?}"
            );
        };
        assert_eq!(of_reports(&[]), []);
        check(|_| {}, Level::Ok, "4 tiered partitions have 6 MiB");
        check(|it| it.has_bucket = false, Level::Problem, "node 2 has no");
        check(|it| it.is_stopped = true, Level::Problem, "is stopped");
        check(|it| it.refuses_records = true, Level::Problem, "2 refuses");
        let fail = |it: &mut RemoteStatus| it.failure = Some("away".to_owned());
        check(fail, Level::Problem, "node 2: away");
    }
}
