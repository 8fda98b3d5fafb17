//! Ready, healed and safe to stop.

use std::collections::BTreeMap;

use chronik_model::IntoBTree;

use crate::evidence::Evidence;
use crate::layout::{NodeLayout, PartitionLayout};
use crate::restart_lock::RestartLockStatus;
use crate::status::{
    Blocker, ClusterStatus, Node, NodeState, NodeStatus, Partitions, Reason, Verdict, list,
};
use crate::{hanging, mirrors, work};

/// The status, without what takes earlier questions or their times to know.
pub(crate) fn judge(evidence: &Evidence<'_>, at_ms: i64) -> ClusterStatus {
    let layout = evidence.layout;
    let mut members = layout.nodes.clone();
    members.entry(evidence.own).or_default();
    let judge = Judge {
        evidence,
        doubt: evidence.doubt(),
        unsound: (members.keys().map(|id| (*id, evidence.unsound(*id)))).into_btree(),
    };
    let nodes = members.into_iter().map(|(id, node)| judge.node(id, node));
    let nodes: Vec<NodeStatus> = nodes.collect();
    ClusterStatus {
        cluster_id: layout.cluster_id.clone(),
        answered_by: evidence.own,
        level: Some(layout.level),
        dormant_settings: layout.dormant_settings.clone(),
        removed_directories: layout.removed_directories.clone(),
        at_ms,
        current: judge.verdict([]),
        healed: judge.verdict(nodes.iter().flat_map(|it| it.healed.blocked_by.clone())),
        quorum: evidence.quorum(),
        restart_lock: layout.restart_lock,
        work: (nodes
            .iter()
            .flat_map(|node| work::of(evidence, node, at_ms)))
        .collect(),
        hanging_transactions: hanging::of(&nodes),
        mirrors: mirrors::of(&nodes),
        teams: crate::teams::of(&layout.teams, &nodes),
        nodes,
        elections: layout.elections.clone(),
    }
}

struct Judge<'a> {
    evidence: &'a Evidence<'a>,
    doubt: Option<Blocker>,
    unsound: BTreeMap<Node, Vec<Blocker>>,
}

impl Judge<'_> {
    /// Every verdict is made here, so none is "yes" on doubtful metadata.
    fn verdict(&self, blockers: impl IntoIterator<Item = Blocker>) -> Verdict {
        self.doubt.iter().cloned().chain(blockers).collect()
    }

    fn node(&self, id: Node, node: NodeLayout) -> NodeStatus {
        let evidence = self.evidence;
        let report = evidence.reports.get(&id).copied();
        let hosted = || evidence.layout.hosted_by(id);
        let is_away =
            |it: &&PartitionLayout| it.replicas.first() == Some(&id) && it.leader != Some(id);
        NodeStatus {
            id,
            address: node.address,
            rack: node.rack,
            epoch: node.epoch,
            state: match (node.fenced, report) {
                _ if evidence.is_joining(id) => NodeState::Joining,
                (Some(_), _) => NodeState::Fenced,
                (None, Some(_)) => NodeState::Alive,
                (None, None) => NodeState::Silent,
            },
            since_ms: node.since_ms,
            cause: node.fenced.map(str::to_owned),
            cordoned: node.cordoned,
            demotion: evidence.layout.demotion(id),
            replicas: hosted().count() as u64,
            leaderships: hosted().filter(|it| it.leader == Some(id)).count() as u64,
            leaderships_away: hosted().filter(is_away).count() as u64,
            ready: self.verdict(evidence.unready(id)),
            healed: self.healed(id),
            safe_to_stop: self.safe_to_stop(id),
            clock_ahead_ms: None,
            report: report.cloned(),
        }
    }

    fn healed(&self, id: Node) -> Verdict {
        let hosted = || self.evidence.layout.hosted_by(id);
        let mut blockers = self.evidence.unsound(id);
        // That reason names these partitions.
        let is_demoted = blockers.iter().any(|it| it.reason == Reason::Demoted);
        if let Some(lagging) = Partitions::of(hosted().filter(|it| it.misses(id) && !is_demoted)) {
            blockers.push(Reason::Lagging.says(format!("node {id} is not in sync for {lagging}")));
        }
        if let Some(vacant) = Partitions::of(hosted().filter(|it| it.leader.is_none())) {
            blockers.push(Reason::NoLeader.says(format!("no leader for {vacant}")));
        }
        self.verdict(blockers)
    }

    fn safe_to_stop(&self, id: Node) -> Verdict {
        let evidence = self.evidence;
        let restart_lock = evidence.layout.restart_lock.filter(|it| it.node != id);
        let mut blockers = Vec::from_iter(restart_lock.map(RestartLockStatus::blocker));
        blockers.extend(evidence.busy(id));
        // The controller has yet to act on the trouble of these nodes, so ISRs are about to change.
        for (other, node) in &evidence.layout.nodes {
            if *other != id && node.epoch.is_some() && node.fenced.is_none() {
                blockers.extend(evidence.unready(*other));
            }
        }
        let layout = evidence.layout;
        let is_final = layout.voters.len() >= layout.voters_wanted;
        if is_final && !evidence.has_majority(|voter| voter != id) {
            blockers.push(Reason::NoSpare.says(format!("no voter can stand in for node {id}")));
        } else if !evidence.has_majority(|voter| voter != id && evidence.unready(voter).is_empty())
        {
            let voters = list(evidence.layout.voters.iter().copied());
            blockers.push(Reason::Quorum.says(format!(
                "without node {id}, no majority of the voters ({voters}) is ready"
            )));
        }
        blockers.extend(self.needed_by_partitions(id));
        self.verdict(blockers)
    }

    fn needed_by_partitions(&self, id: Node) -> Vec<Blocker> {
        let stays =
            |other: &&Node| **other != id && self.unsound.get(other).is_some_and(Vec::is_empty);
        let left = |partition: &PartitionLayout| partition.isr.iter().filter(stays).count();
        let hosted = self.evidence.layout.hosted_by(id);
        let (tight, short): (Vec<_>, Vec<_>) = hosted
            .filter(|it| left(it) < it.min_isr)
            .partition(|it| left(it) + 1 == it.replicas.len());
        let mut blockers = Vec::new();
        if let Some(names) = Partitions::of(&short) {
            blockers.push(Reason::TooFewInSync.says(format!(
                "without node {id}, fewer than min.insync.replicas are in sync for {names}"
            )));
        }
        for (other, troubles) in &self.unsound {
            if *other != id && short.iter().any(|it| it.replicas.contains(other)) {
                blockers.extend(troubles.iter().cloned());
            }
        }
        if let Some(names) = Partitions::of(tight) {
            let message = format!("no replica can stand in for node {id} in {names}");
            blockers.push(Reason::NoSpare.says(message));
        }
        blockers
    }
}
