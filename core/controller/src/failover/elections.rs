//! The rules for one partition: who is in sync, who is eligible, who leads (rules E1 to E6 of `docs/internals/replication.md`).
//!
//! Every member of the ISR and of the ELR has every committed record. The high watermark stands still while the ISR is
//! smaller than `min.insync.replicas`. So a replica that leaves such an ISR misses nothing, and stays eligible (KIP-966).

use std::collections::BTreeMap;

use chronik_model::{BrokerEpoch, LeaderEpoch, NodeId, mutant};

use crate::cause::Cause;
use crate::heartbeat::LogEnd;
use crate::image::PartitionImage;

/// What an election without an ISR may choose from.
#[derive(Debug, Clone)]
pub(super) struct Candidates {
    /// The logs of the replicas that run.
    pub(super) logs: BTreeMap<NodeId, LogEnd>,
    /// `unclean.recovery.timeout.ms` has passed since the first eligible replica reported.
    pub(super) is_overdue: bool,
    /// `unclean.leader.election.enable`.
    pub(super) allows_unclean: bool,
}

impl PartitionImage {
    /// Replaces the ISR by the replicas that `stays` names, and keeps the ELR true.
    pub(crate) fn set_isr(&mut self, min_isr: usize, stays: impl Fn(NodeId) -> bool) {
        let (isr, mut elr): (Vec<NodeId>, Vec<NodeId>) =
            self.replicas.iter().partition(|node| stays(**node));
        let goes_on = isr.len() >= min_isr && !mutant!(AlwaysEligible);
        elr.retain(|node| !goes_on && self.is_eligible(*node));
        self.crashed.retain(|node| elr.contains(node));
        (self.isr, self.elr) = (isr, elr);
    }

    /// Takes all fenced brokers out of the ISR at once. If the leader is one of them, the first replica that is left leads.
    /// Those that have just `restarted` come last, in the order of their epochs.
    pub(super) fn drop_fenced(
        &mut self,
        min_isr: usize,
        fenced: impl Fn(NodeId) -> Option<Cause>,
        restarted: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) {
        let isr = self.isr.clone();
        // With a lower `min.insync.replicas` the leader may have gone on without the ELR.
        self.set_isr(min_isr, |node| isr.contains(&node));
        self.set_isr(min_isr, |node| {
            isr.contains(&node) && fenced(node).is_none()
        });
        if let Some(cause) = self.leader.and_then(&fenced) {
            // A leader that is cut off sends its clients to the first replica (rule L3).
            let may_run = matches!(cause, Cause::Silent | Cause::Ended);
            let rank = |node: &NodeId| restarted(*node).filter(|_| !may_run);
            self.set_leader(self.isr.iter().copied().min_by_key(rank), cause);
            if cause == Cause::Shutdown && self.isr.is_empty() && min_isr >= self.replicas.len() {
                // Those that run have not caught up, and could take no write with `acks=all` either (rule O4).
                let is_behind =
                    |node: &NodeId| fenced(*node).is_none() || self.crashed.contains(node);
                self.crashed = self.elr.iter().copied().filter(is_behind).collect();
            }
        }
    }

    /// The replica has lost its log.
    pub(super) fn disqualify(&mut self, min_isr: usize, node_id: NodeId) {
        let damaged = |node| (node == node_id).then_some(Cause::Damaged);
        self.drop_fenced(min_isr, damaged, |_| None);
        self.elr.retain(|node| *node != node_id);
        self.crashed.retain(|node| *node != node_id);
    }

    /// The replica is about to drop its log. A new leader epoch makes the leader forget the position of that log, with which
    /// the empty replica would join the ISR.
    pub(super) fn drop_damaged(&mut self, min_isr: usize, node_id: NodeId) {
        if self.leader.is_some_and(|leader| leader != node_id) {
            self.set_leader(self.leader, Cause::Damaged);
        }
        self.disqualify(min_isr, node_id);
    }

    /// Whether no other replica is known to have every committed record.
    pub(super) fn depends_on(&self, node_id: NodeId) -> bool {
        self.isr.iter().chain(&self.elr).eq([&node_id])
    }

    /// The first replica, if it could lead and does not.
    pub(crate) fn displaced(&self) -> Option<NodeId> {
        let preferred = self.replicas.first().copied();
        preferred.filter(|node| self.leader != Some(*node) && self.isr.contains(node))
    }

    pub(crate) fn set_leader(&mut self, leader: Option<NodeId>, cause: Cause) {
        assert!(
            leader.is_none_or(|leader| self.isr.contains(&leader)),
            "a leader is in sync"
        );
        (self.leader, self.cause) = (leader, cause);
        self.leader_epoch = LeaderEpoch(self.leader_epoch.0.saturating_add(1));
    }

    /// Gives a partition without an ISR a leader, if the candidates allow it.
    pub(super) fn elect(&mut self, min_isr: usize, candidates: &Candidates) {
        assert!(self.leader.is_none(), "only a vacancy is filled");
        if let Some((winner, cause)) = self.winner(candidates) {
            if cause == Cause::Unclean {
                // The winner's log is the truth from now on, whatever the others have.
                self.elr.clear();
            }
            self.set_isr(min_isr, |node| node == winner);
            self.set_leader(Some(winner), cause);
        }
    }

    fn winner(&self, candidates: &Candidates) -> Option<(NodeId, Cause)> {
        let with_logs = |nodes: &[NodeId]| -> Vec<(NodeId, LogEnd)> {
            let log_of = |node: &NodeId| Some((*node, *candidates.logs.get(node)?));
            nodes.iter().filter_map(log_of).collect()
        };
        let eligible = with_logs(&self.elr);
        if let Some((whole, _)) = eligible
            .iter()
            .find(|(node, _)| !self.crashed.contains(node))
        {
            return Some((*whole, Cause::Eligible));
        }
        // Damage in the last frames of a journal looks like a torn write. Of two disks, one is taken to be sound.
        let journaled = eligible.iter().filter(|(_, log)| log.is_journaled).count();
        let is_enough = journaled >= 2
            || eligible.len() == self.elr.len()
            || (journaled == 1 && (candidates.is_overdue || mutant!(CrashedReplicaLeadsAlone)));
        if is_enough && let Some(best) = best(&eligible) {
            // Logs that do not journal may all have lost the same records.
            return Some((
                best,
                if journaled > 0 {
                    Cause::BestLog
                } else {
                    Cause::Unclean
                },
            ));
        }
        let rest = if candidates.allows_unclean || mutant!(AnyReplicaLeads) {
            best(&with_logs(&self.replicas))
        } else {
            // These logs do not journal. They wait for every replica that may not have crashed (KIP-966).
            best(&eligible)
                .filter(|_| candidates.is_overdue && self.crashed.len() == self.elr.len())
        };
        rest.map(|node| (node, Cause::Unclean))
    }
}

/// The log whose last record has the highest epoch, then the highest end, then the highest start, then the first. A longer
/// log of an older epoch ends in records that were never committed. A log with a lower start may have lost a DeleteRecords.
///
/// A log that has just begun anew has no epoch to win with. It beats the logs that end before its start, as they lack committed
/// offsets, and those that end there, as all their records are deleted. The start of any other log proves nothing:
/// an unclean election may have set the offsets back since.
fn best(logs: &[(NodeId, LogEnd)]) -> Option<NodeId> {
    let empty = logs
        .iter()
        .filter(|(_, log)| log.last_epoch == LeaderEpoch::NONE);
    let committed = empty.map(|(_, log)| log.start).max();
    let best = logs
        .iter()
        .filter(|(_, log)| Some(log.end) > committed || Some(log.start) == committed)
        .rev()
        .max_by_key(|(_, log)| (log.last_epoch, log.end, log.start));
    best.map(|(node, _)| *node)
}
