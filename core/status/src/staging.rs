//! How staging goes on each node, and what `doctor` finds in that. No finding is a problem: records then travel directly.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{ClusterStatus, Node, list};

/// The name of all findings about staging.
pub const STAGING_CHECK: &str = "staging";
/// What lets a producer send more while each acknowledgement waits for the bucket.
pub const MORE_IN_FLIGHT: &str = "Give Java producers batch.size=1000000, linger.ms=100, and a buffer.memory of several batches for each partition. In librdkafka, keep batch.size large and raise queue.buffering.max.messages. In franz-go, raise MaxBufferedRecords.";

/// How staging goes on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StagingHealth {
    /// Its `chronik.staging.url`.
    pub url: Option<String>,
    /// The staged topics of the cluster.
    pub topics: u64,
    /// The racks that `chronik.rack.networks` names.
    pub client_racks: Vec<String>,
    /// The bucket has given a version to an object.
    pub keeps_versions: bool,
    /// Why the node holds no requests, until a probe succeeds.
    pub outage: Option<StagingFault>,
    /// By their writer: why the last load of its objects has failed, if that was lately.
    pub load_failures: BTreeMap<Node, StagingFault>,
    /// The replicas that have said in time that they can not read the last object that it had for them.
    pub failed_readers: Vec<Node>,
    /// The replicas whose loads it has lately not waited for.
    pub unawaited: Vec<Node>,
    /// The `client.id` of producers that have lately had more to send than they may have in flight.
    pub slowed_clients: Vec<String>,
    /// Its writes to the bucket since the start.
    pub puts: u64,
    /// Its reads.
    pub gets: u64,
}

/// Why an object has not reached a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagingFault {
    /// For programs.
    pub kind: FaultKind,
    /// For people.
    pub reason: String,
}

/// The kinds of [`StagingFault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// The store refuses the node's keys.
    Denied,
    /// A reader does not find an object that was written.
    NotShared,
    /// A reader gets other bytes than were written.
    Damaged,
    /// The store does not answer in time.
    Slow,
    /// The readers have failed, and only they know why.
    Unread,
    /// The store can not be reached, or answers with errors.
    #[serde(other)]
    Gone,
}

impl FaultKind {
    /// The fault with its words.
    #[must_use]
    pub fn says(self, reason: impl Into<String>) -> StagingFault {
        let reason = reason.into();
        StagingFault { kind: self, reason }
    }

    /// What the bucket is, and what to do.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Denied => (
                "is wrong: access is denied",
                "Give the node keys or a role that may put, get, list and delete there.",
            ),
            Self::NotShared => (
                "is wrong: the nodes do not share it",
                "Give all nodes the same chronik.staging.url and endpoint. A directory must be mounted on all of them.",
            ),
            Self::Damaged => (
                "is wrong: objects come back damaged",
                "Check the store and any proxy before it. No damaged record is appended.",
            ),
            Self::Slow => (
                "is slow",
                "Check the store's latency from this node, or raise chronik.staging.timeout.ms.",
            ),
            Self::Unread => (
                "is wrong or gone for the other nodes",
                "Check chronik.staging.url and the keys on the other nodes.",
            ),
            Self::Gone => (
                "is gone",
                "Check that the bucket or directory exists, and that this node reaches it. Staging resumes by itself.",
            ),
        }
    }
}

type Reports<'a> = [(Node, &'a StagingHealth)];

/// A cluster without staged topics has none.
pub(crate) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    // A node that only votes has no replicas, and no clients.
    let brokers = status.nodes.iter().filter(|it| it.epoch.is_some());
    let reports =
        (brokers.clone()).filter_map(|it| Some((it.id, it.report.as_ref()?.staging.as_ref()?)));
    let reports = Vec::from_iter(reports);
    let topics = reports.iter().map(|it| it.1.topics).max().unwrap_or(0);
    if topics == 0 {
        return Vec::new();
    }
    let rackless = Vec::from_iter(
        brokers
            .clone()
            .filter(|it| it.rack.is_none())
            .map(|it| it.id),
    );
    let mut findings = Vec::from_iter(of_nodes(&rackless).map(|nodes| {
        warning(
            format!("broker.rack is not set on {nodes}, so staging saves nothing there"),
            "Set broker.rack to the node's zone, and restart it.",
        )
    }));
    let named = BTreeSet::from_iter(reports.iter().flat_map(|it| &it.1.client_racks));
    let has_node = |rack: &String| brokers.clone().any(|it| it.rack.as_ref() == Some(rack));
    findings.extend(named.into_iter().filter(|it| !has_node(it)).map(|rack| {
        warning(
            format!("chronik.rack.networks names the rack {rack:?}, which has no node, so its clients cross racks"),
            "Spell it as the broker.rack of the nodes in that zone.",
        )
    }));
    findings.extend(of_bucket(&reports));
    for (id, health) in &reports {
        findings.extend(of_outage(*id, health, &reports));
        findings.extend(of_loads(*id, health, &reports));
    }
    findings.extend(of_producers(&reports));
    if findings.is_empty() {
        let nodes = list(reports.iter().map(|it| it.0));
        let message =
            format!("nodes {nodes} have seen no trouble with the bucket; staged topics: {topics}");
        findings.push(Finding::ok(STAGING_CHECK, message));
    }
    findings
}

fn of_bucket(reports: &Reports<'_>) -> impl Iterator<Item = Finding> {
    const SAME_URL: &str =
        "Set the same chronik.staging.url on all nodes, and restart them one at a time.";
    let mut by_url = BTreeMap::<Option<&str>, Vec<Node>>::new();
    for (id, health) in reports {
        by_url.entry(health.url.as_deref()).or_default().push(*id);
    }
    let without = by_url
        .remove(&None)
        .and_then(|it| of_nodes(&it))
        .map(|nodes| {
            let message = format!(
                "chronik.staging.url is not set on {nodes}, so records travel directly there"
            );
            warning(message, SAME_URL)
        });
    let places =
        (by_url.iter()).filter_map(|(url, ids)| Some(format!("{} on {}", (*url)?, of_nodes(ids)?)));
    let places = Vec::from_iter(places);
    let differing = (places.len() > 1).then(|| {
        let message = format!("chronik.staging.url differs: {}", places.join("; "));
        warning(message, SAME_URL)
    });
    let versions = reports.iter().any(|it| it.1.keeps_versions).then(|| {
        warning(
            "the staging bucket keeps versions, so its deleted objects still cost money and have your records".to_owned(),
            "Give staging a bucket of its own, without versioning and soft delete.",
        )
    });
    [without, differing, versions].into_iter().flatten()
}

fn of_outage(id: Node, health: &StagingHealth, reports: &Reports<'_>) -> Option<Finding> {
    let own = health.outage.as_ref()?;
    let mut of_readers = reports.iter().filter_map(|it| it.1.load_failures.get(&id));
    let told = of_readers.next().filter(|_| own.kind == FaultKind::Unread);
    let (state, advice) = told.unwrap_or(own).kind.words();
    let more = told.map_or_else(String::new, |it| format!(": {}", it.reason));
    let reason = &own.reason;
    let message =
        format!("node {id} sends records directly, because the bucket {state} ({reason}{more})");
    Some(warning(message, advice))
}

/// What a node in an outage has seen of others says nothing about these.
fn of_loads(id: Node, health: &StagingHealth, reports: &Reports<'_>) -> Option<Finding> {
    let writers = || reports.iter().filter(|it| it.1.outage.is_none());
    let failure = writers().find_map(|it| Some((it, health.load_failures.get(&it.0)?)));
    if let Some(((writer, written), StagingFault { kind, reason })) = failure {
        // A writer deletes its object when the time is over, so a late reader does not find it either.
        let is_late = *kind == FaultKind::NotShared && !written.failed_readers.contains(&id);
        let (state, advice) = if is_late { FaultKind::Slow } else { *kind }.words();
        let message = format!(
            "node {id} can not read the objects of node {writer}, because the bucket {state} ({reason})"
        );
        return Some(warning(message, advice));
    }
    let impatient = writers().filter(|it| it.1.unawaited.contains(&id));
    let nodes = of_nodes(&Vec::from_iter(impatient.map(|it| it.0)))?;
    // That has a finding of its own.
    health.url.as_ref()?;
    Some(warning(
        format!(
            "node {id} has missed three objects in a row, so it is not waited for by {nodes}, and gets records directly"
        ),
        "Check how quickly it reads from the bucket, and that the others reach its raft address. This ends with the first object that it reads in time.",
    ))
}

fn of_producers(reports: &Reports<'_>) -> Option<Finding> {
    let mut ids = Vec::new();
    for id in reports.iter().flat_map(|it| &it.1.slowed_clients) {
        let id = format!("{id:?}");
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    let ids = crate::Partitions::of(ids)?;
    let message = format!(
        "staging slows down the producers with client.id {ids}: they have more to send than they may have in flight"
    );
    Some(warning(message, MORE_IN_FLIGHT))
}

fn of_nodes(ids: &[Node]) -> Option<String> {
    match ids {
        [] => None,
        [one] => Some(format!("node {one}")),
        _ => Some(format!("nodes {}", list(ids.iter().copied()))),
    }
}

fn warning(message: String, advice: &'static str) -> Finding {
    Finding::warning(STAGING_CHECK, message, advice)
}
