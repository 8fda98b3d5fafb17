//! What `doctor` makes of a status: findings, each with what to do.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::Serialize;

use chronik_model::IntoBTree;

use crate::mirrors::MirrorStatus;
use crate::report::{ShardsReport, StoppedCoordinator, Vitals};
use crate::status::{Blocker, ClusterStatus, Node, Partitions, Reason, list};

const SLOW_SYNC_P50_US: u64 = 10_000;
const SLOW_SYNC_P99_US: u64 = 100_000;
/// With fewer syncs, the 99th percentile is the slowest one.
const SYNCS_FOR_P99: u64 = 100;
const MAX_CLOCK_SPREAD_MS: u64 = 1_000;
/// A thousand partitions and their clients need about this many files.
const FEW_FILES: u64 = 4_096;
/// A certificate with fewer days left should have been renewed.
const FEW_DAYS: i64 = 14;
/// An unclean election is mentioned for a day.
const RECENT_MS: i64 = 86_400_000;

/// One line of `doctor`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// How much it matters.
    pub level: FindingLevel,
    /// What was looked at.
    pub check: &'static str,
    /// What was seen.
    pub message: String,
    /// What to do; `None` only for [`FindingLevel::Ok`].
    pub advice: Option<Cow<'static, str>>,
}

/// See [`Finding::level`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingLevel {
    /// Nothing is to be done.
    Ok,
    /// It works, with a risk or a difference.
    Warning,
    /// It does not work, or the next failure affects clients.
    Problem,
}

impl Finding {
    /// Something that is as it should be.
    pub fn ok(check: &'static str, message: impl Into<String>) -> Self {
        Self {
            level: FindingLevel::Ok,
            check,
            message: message.into(),
            advice: None,
        }
    }

    /// The same as a warning, if the condition holds.
    #[must_use]
    pub fn warn_if(mut self, condition: bool, advice: impl Into<Cow<'static, str>>) -> Self {
        if condition {
            (self.level, self.advice) = (FindingLevel::Warning, Some(advice.into()));
        }
        self
    }

    /// A risk.
    pub fn warning(
        check: &'static str,
        message: impl Into<String>,
        advice: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self::ok(check, message).warn_if(true, advice)
    }

    /// Something that is broken.
    pub fn problem(
        check: &'static str,
        message: impl Into<String>,
        advice: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self {
            level: FindingLevel::Problem,
            ..Self::warning(check, message, advice)
        }
    }

    /// A problem as a warning, unless the condition holds.
    pub(crate) const fn softened_unless(mut self, condition: bool) -> Self {
        if !condition {
            self.level = FindingLevel::Warning;
        }
        self
    }
}

/// All that the status tells. `tests/stops.rs` lists each state in which something stops, with its finding.
#[must_use]
pub fn examine(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = of_blockers(&status.healed.blocked_by);
    // A node that is cut off may be among the blockers too.
    let of_peers = Vec::from_iter(
        peers(status)
            .into_iter()
            .filter(|it| !findings.contains(it)),
    );
    findings.extend(of_peers);
    findings.extend(crate::rights::findings(status));
    if let Some(leader) = status.quorum.leader.filter(|_| status.current.ok) {
        let quorum = &status.quorum;
        let (voters, term) = (quorum.voters.len(), quorum.term);
        let present = voters.saturating_sub(quorum.missing.len());
        let message = format!(
            "node {leader} is the controller in term {term}; {present} of {voters} voters answer"
        );
        findings.push(Finding::ok("quorum", message).warn_if(
            status.nodes.len() > 1 && 2 * present <= voters + 2,
            "Bring back the missing voters, or add nodes: the loss of one more voter stops all elections.",
        ));
    }
    findings.extend(replicas(status));
    findings.extend(transactions(status));
    for node in &status.nodes {
        if let Some(report) = &node.report {
            findings.extend(machine(node.id, report.vitals));
            findings.extend(given_up(node.id, &report.shards));
            findings.extend(report.shards.stopped_coordinators.iter().map(of_stopped));
            findings.extend(former_logs(node.id, &report.shards));
            findings.extend(report.shards.unconfirmed_leap_ms.map(leap));
        }
    }
    findings.extend(crate::memory::findings(status));
    findings.extend(crate::teams::findings(status));
    findings.extend(crate::versions::finding(status));
    findings.extend(crate::remote::findings(status));
    findings.extend(crate::staging::findings(status));
    findings.extend(status.mirrors.iter().flat_map(MirrorStatus::findings));
    findings.extend(crate::tables::findings(status));
    findings.extend(clocks(status));
    let order = [
        "nodes",
        "peers",
        "certificates",
        "logins",
        "version",
        "quorum",
        "replicas",
        "transactions",
        "sync",
        "disk",
        "compaction",
        "memory",
        "teams",
        "remote",
        "staging",
        "mirrors",
        "tables",
        "clocks",
        "files",
        "queues",
    ];
    findings.sort_by_key(|finding| order.iter().position(|check| *check == finding.check));
    findings
}

fn of_blockers(blockers: &[Blocker]) -> Vec<Finding> {
    let lacks_controller = blockers.iter().any(|it| it.reason == Reason::NoController);
    let finding = |it: &Blocker| match lacks_controller && it.reason == Reason::StaleMetadata {
        true => Finding::problem(
            "quorum",
            &it.message,
            "This ends once there is a controller.",
        ),
        false => of_blocker(it),
    };
    blockers.iter().map(finding).collect()
}

fn of_blocker(blocker: &Blocker) -> Finding {
    let (check, advice) = match blocker.reason {
        Reason::NoController => (
            "quorum",
            "Start the missing voters. If they run, read their logs. If most voters have lost their disks for good, do not start them empty: stop all nodes, and run `chronik cluster recover` on the one that ran last.",
        ),
        Reason::Quorum => (
            "quorum",
            "Start the missing voters. If all run, check their disks and their raft addresses.",
        ),
        Reason::QuorumStuck => (
            "quorum",
            "Check the disks of the voters: a majority must sync.",
        ),
        Reason::StaleMetadata => (
            "quorum",
            "Check the node's disk, and its connection to the controller.",
        ),
        Reason::Silent => (
            "nodes",
            "Start the node, or check its process and its raft address.",
        ),
        Reason::Unreachable => ("peers", CHECK_WAL),
        Reason::Starting
        | Reason::Leaving
        | Reason::Fenced
        | Reason::Busy
        | Reason::RestartLock
        | Reason::Other => ("nodes", "If this lasts, read the node's log."),
        Reason::Frozen => (
            "nodes",
            "Check the node's disk; if that works, restart the node.",
        ),
        Reason::OutOfMemory => (
            "memory",
            "Check the node's disk. If that works, raise chronik.memory.bytes; the metric chronik_memory_held_bytes says what holds the memory.",
        ),
        Reason::Demoted => (
            "nodes",
            "Stop no other node. Check this one's disk, CPU and network; a restart ends its wait.",
        ),
        Reason::Offline => (
            "disk",
            "Read the node's log, repair or replace its disk, and restart it.",
        ),
        Reason::DiskFull => ("disk", FREE_SPACE),
        Reason::Lagging | Reason::TooFewInSync => (
            "replicas",
            "Watch it catch up with `cluster status`; if it does not, check its disk and the leaders' wal addresses.",
        ),
        Reason::NoLeader => (
            "replicas",
            "Start the nodes that `cluster status` lists for recovery. If their disks are lost, `chronik cluster elect --accept-data-loss` lets a replica lead that may lack records.",
        ),
        Reason::NoSpare => (
            "replicas",
            "Run three nodes or more, and give topics more replicas than min.insync.replicas.",
        ),
    };
    Finding::problem(check, &blocker.message, advice)
}

/// Nodes that run and can not reach each other, and mixed versions.
fn peers(status: &ClusterStatus) -> Vec<Finding> {
    let reports = || (status.nodes.iter()).filter_map(|it| Some((it.id, it.report.as_ref()?)));
    let mut findings = Vec::new();
    for (id, report) in reports() {
        let apart = reports().filter(|(other, _)| report.raft.unreachable.contains(other));
        findings.extend(apart.map(|(other, _)| {
            Finding::problem(
                "peers",
                format!("node {id} has no connection with node {other}, which runs"),
                "Check the firewall between the two, and the raft addresses that they advertise.",
            )
        }));
    }
    findings.extend(links_for_records(status));
    if findings.is_empty() && reports().count() > 1 {
        let nodes = list(reports().map(|(id, _)| id));
        findings.push(Finding::ok(
            "peers",
            format!("nodes {nodes} reach each other"),
        ));
    }
    let versions: BTreeSet<&str> = reports().map(|(_, it)| &*it.version).into_btree();
    if versions.len() > 1 {
        let message = format!(
            "the nodes run versions {}",
            Vec::from_iter(versions).join(", ")
        );
        findings.push(Finding::warning("peers", message, "Finish the upgrade."));
    }
    findings
}

/// Each broken link, or in place of them the node that is at fault.
fn links_for_records(status: &ClusterStatus) -> Vec<Finding> {
    let blockers = status.nodes.iter().flat_map(|it| &it.ready.blocked_by);
    let cut_off = blockers.filter(|it| it.reason == Reason::Unreachable);
    let mut messages = Vec::from_iter(cut_off.map(|it| it.message.clone()));
    if messages.is_empty() {
        let reports = || (status.nodes.iter()).filter_map(|it| Some((it.id, it.report.as_ref()?)));
        for (id, report) in reports() {
            let apart = reports().filter(|it| report.raft.unreachable_for_records.contains(&it.0));
            messages.extend(apart.map(|(other, _)| {
                format!("node {id} does not reach the wal address of node {other}")
            }));
        }
    }
    let findings = messages.into_iter();
    findings
        .map(|it| Finding::problem("peers", it, CHECK_WAL))
        .collect()
}

fn replicas(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    if status.healed.ok {
        findings.push(Finding::ok(
            "replicas",
            "every partition has a leader and its whole ISR",
        ));
    }
    if status.nodes.len() > 1 {
        let blockers = status
            .nodes
            .iter()
            .flat_map(|it| &it.safe_to_stop.blocked_by);
        let tight = blockers.filter(|it| it.reason == Reason::NoSpare);
        findings.extend(tight.map(|it| Finding {
            level: FindingLevel::Warning,
            ..of_blocker(it)
        }));
    }
    let elections = status.elections.iter();
    let recent = elections.filter(|it| status.at_ms.saturating_sub(it.at_ms) < RECENT_MS);
    let unclean = recent.filter(|it| it.cause == "unclean");
    findings.extend(unclean.flat_map(|it| &it.partitions).map(|names| {
        Finding::warning(
            "replicas",
            format!("{names} had an unclean election in the last 24 hours"),
            "Acknowledged records may be lost: compare these partitions with their source.",
        )
    }));
    findings
}

fn transactions(status: &ClusterStatus) -> Option<Finding> {
    let hanging = status.hanging_transactions.iter().map(|it| &it.transaction);
    let names: BTreeSet<String> = hanging
        .map(|it| format!("{}-{}", it.topic, it.partition))
        .into_btree();
    Some(Finding::problem(
        "transactions",
        format!(
            "a transaction hangs in {}, so read_committed consumers stand still there",
            Partitions::of(names)?
        ),
        "Confirm it with `transaction find-hanging`. `cluster status` prints the command that aborts it.",
    ))
}

/// Work that a node has given up while it goes on serving.
fn given_up(id: Node, shards: &ShardsReport) -> impl Iterator<Item = Finding> {
    let (logs, records) = (shards.uncleanable_logs, shards.discarded_records);
    let compaction = (logs > 0).then(|| {
        Finding::warning(
            "compaction",
            format!("node {id} has stopped compacting {logs} partitions that it can not read, so they grow"),
            "Look for `is not compacted` in its log, which names the files. Check the disk, and restart the node.",
        )
    });
    let queues = (records > 0).then(|| {
        Finding::warning(
            "queues",
            format!("node {id}: since its start, share groups have dropped {records} records at share.delivery.count.limit"),
            "Set errors.deadletterqueue.topic.name on the groups to keep such records. `chronik group reset-offsets` delivers old ones again.",
        )
    });
    compaction.into_iter().chain(queues)
}

fn of_stopped(it: &StoppedCoordinator) -> Finding {
    Finding::problem(
        "replicas",
        format!(
            "the coordinator of {} answers nobody: {}",
            it.partition, it.problem
        ),
        format!(
            "`chronik config set --broker-default chronik.coordinator.skip.until.ms={}` goes on without what such records say. Then check the offsets of your groups, and your open transactions.",
            it.written_ms
        ),
    )
}

fn former_logs(id: Node, shards: &ShardsReport) -> Option<Finding> {
    let directories = shards.former_logs.join(", ");
    (!directories.is_empty()).then(|| {
        Finding::warning(
            "replicas",
            format!("node {id} copies logs anew, and keeps the old ones until it is in sync: {directories}"),
            "Leave room for both on its disk. If the other replicas are lost for good, back these directories up, and run `chronik cluster elect --accept-data-loss`.",
        )
    })
}

fn machine(id: Node, vitals: Vitals) -> impl Iterator<Item = Finding> {
    let Vitals {
        syncs,
        sync_p50_us,
        sync_p99_us,
        disk_bytes,
        disk_free_bytes,
        open_files,
        open_files_limit,
        ..
    } = vitals;
    let ms = |us: u64| format!("{}.{:02} ms", us / 1_000, us % 1_000 / 10);
    let (p50, p99) = (ms(sync_p50_us), ms(sync_p99_us));
    let sync =
        format!("node {id}: p50 up to {p50}, p99 up to {p99}, of {syncs} syncs since its start");
    let disk = format!(
        "node {id}: {} of {} MiB are free",
        disk_free_bytes >> 20,
        disk_bytes >> 20
    );
    let files = format!("node {id}: {open_files} of {open_files_limit} files are open");
    [
        Finding::ok("sync", sync).warn_if(
            sync_p50_us > SLOW_SYNC_P50_US || (syncs >= SYNCS_FOR_P99 && sync_p99_us > SLOW_SYNC_P99_US),
            "Give the data directory a faster disk of its own: every acknowledgement waits for a sync.",
        ),
        Finding::ok("disk", disk).warn_if(disk_free_bytes < disk_bytes / 10, FREE_SPACE),
        Finding::ok("files", files).warn_if(
            open_files_limit < FEW_FILES || open_files > open_files_limit / 5 * 4,
            "Raise the hard limit (LimitNOFILE, ulimit -Hn), and restart the node.",
        ),
    ]
    .into_iter()
    .chain(vitals.volatile_disk.then(|| {
        Finding::warning(
            "disk",
            format!("the data directory of node {id} is in memory or ignores syncs, so a power cut loses its acknowledged records"),
            "Stop the node, copy the directory to a disk with `cp -a`, and start it there.",
        )
    }))
    .chain(vitals.lacks_inodes.then(|| {
        Finding::warning(
            "disk",
            format!("the disk of node {id} has too few free inodes, so it counts as full"),
            "Delete topics or other files there, or lower retention.ms. A higher segment.bytes and segment.ms make fewer files.",
        )
    }))
    .chain(certificates(id, vitals))
    .chain(issuers(id, vitals))
}

fn issuers(id: Node, vitals: Vitals) -> impl Iterator<Item = Finding> {
    const CHECK: &str = "logins";
    let keyless = (vitals.keyless_issuers > 0).then(|| {
        Finding::problem(
            CHECK,
            format!("node {id} refuses every OAUTHBEARER token, because the issuer has no key that it can use"),
            "Publish a key of type RSA (from 2048 bits), P-256, P-384 or Ed25519 at sasl.oauthbearer.jwks.endpoint.url.",
        )
    });
    let stale = (vitals.stale_issuers > 0).then(|| {
        Finding::warning(
            CHECK,
            format!("node {id} can not read the keys for OAUTHBEARER, so it refuses new keys and still accepts withdrawn ones"),
            "Look for `The last keys stay in use` in its log: the line says what is wrong.",
        )
    });
    keyless.into_iter().chain(stale)
}

fn certificates(id: Node, vitals: Vitals) -> Option<Finding> {
    const CHECK: &str = "certificates";
    const RENEW: &str = "Replace its keystore. The node takes the new one without a restart.";
    let (seconds, stale) = (vitals.certificate_seconds?, vitals.stale_stores?);
    if seconds < 0 {
        return Some(Finding::problem(
            CHECK,
            format!("node {id}: a certificate has expired"),
            RENEW,
        ));
    }
    let days = seconds / 86_400;
    let message = format!("node {id}: the first certificate expires in {days} days");
    if stale > 0 {
        let advice =
            "Look for `keeps its old certificates` in its log: the line says what is wrong.";
        return Some(Finding::warning(
            CHECK,
            format!("{message}, and a new keystore or truststore is refused"),
            advice,
        ));
    }
    Some(Finding::ok(CHECK, message).warn_if(days < FEW_DAYS, RENEW))
}

fn leap(ahead_ms: i64) -> Finding {
    Finding::warning(
        "clocks",
        format!(
            "the clock has leapt {} s ahead, which would empty topics or expire committed offsets, so retention does not count that time",
            ahead_ms / 1_000
        ),
        "Correct the clock. If it is right, run `chronik config set --broker-default chronik.clock.confirmed.ms=$(date +%s)000`.",
    )
}

fn clocks(status: &ClusterStatus) -> Option<Finding> {
    let clocks = (status.nodes.iter()).filter_map(|it| Some((it.clock_ahead_ms?, it.id)));
    let ((least, slow), (most, fast)) = (clocks.clone().min()?, clocks.max()?);
    let spread_ms = most.abs_diff(least);
    if spread_ms <= MAX_CLOCK_SPREAD_MS {
        return (slow != fast).then(|| Finding::ok("clocks", "the nodes' clocks agree"));
    }
    Some(Finding::warning(
        "clocks",
        format!("the clock of node {fast} is {spread_ms} ms ahead of node {slow}"),
        "Run NTP on every node. Retention and timestamps follow the leader's clock only while it is within a minute of the others.",
    ))
}

const CHECK_WAL: &str =
    "Check the firewall between the nodes, and the wal addresses that they advertise.";
const FREE_SPACE: &str =
    "Enlarge the disk, lower retention.ms or retention.bytes, or delete topics.";
