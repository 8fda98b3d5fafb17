//! A partition on its way to other replicas (KIP-455; rules P1 to P8 of `docs/internals/replication.md`).
//!
//! ```text
//! original - the copies wait for their turn - the new replicas are added - they copy, and join the ISR - the others are removed - target
//! ```

pub(crate) mod balancer;
pub(crate) mod growth;
pub(crate) mod loads;
pub(crate) mod queue;
pub(crate) mod requests;

use std::sync::Arc;

use chronik_model::{Level, NodeId};

use crate::cause::Cause;
use crate::image::{MetadataImage, PartitionImage};

/// Bytes per second. Nobody has asked for the controller's own moves, so they leave about half of a gigabit link to the clients.
const OWN_THROTTLE: u64 = 64 << 20;

/// A reassignment under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The replicas before it, to which a cancellation returns.
    pub original: Vec<NodeId>,
    /// The replicas after it.
    pub target: Vec<NodeId>,
    /// When it began, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// Bytes per second that one node sends or receives for all such moves.
    pub throttle: Option<u64>,
    /// The controller began it, for a partition with too few replicas.
    pub is_growth: bool,
    /// The controller began it, by `chronik.balance.mode`.
    pub is_balancing: bool,
}

/// The nodes from which the controller's own moves have taken a replica or the lead of a partition (rule P8).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Left {
    /// Also those to which such a move was cancelled.
    pub nodes: Vec<NodeId>,
    /// When the last of these moves began, in milliseconds since the Unix epoch.
    pub at_ms: i64,
}

impl MetadataImage {
    /// Whether a copy can wait for its turn. Below that level, a move begins all its copies at once.
    pub(crate) fn queues_copies(&self) -> bool {
        self.level() >= Level::FOUR
    }
}

impl PartitionImage {
    /// The replicas once the move has ended, if there is one.
    #[must_use]
    pub fn target(&self) -> &[NodeId] {
        self.moving.as_ref().map_or(&self.replicas, |it| &it.target)
    }

    /// The replicas before the move, if there is one. Their number is the replication factor.
    #[must_use]
    pub fn original(&self) -> &[NodeId] {
        self.moving
            .as_ref()
            .map_or(&self.replicas, |it| &it.original)
    }

    /// The replicas that the move adds, in sync by now or not.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> + '_ {
        let target = self.target().iter().copied();
        target.filter(|node| !self.original().contains(node))
    }

    /// Those of them whose copies have not begun. They are no replicas yet.
    pub fn waiting(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.adding().filter(|node| !self.replicas.contains(node))
    }

    /// Those of them whose copies have begun, and are not complete.
    pub fn copying(&self) -> impl Iterator<Item = NodeId> + '_ {
        let begun = self.adding().filter(|node| self.replicas.contains(node));
        begun.filter(|node| !self.is_eligible(*node))
    }

    /// The replicas that go at the end of the move.
    pub fn removing(&self) -> impl Iterator<Item = NodeId> + '_ {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|node| !self.target().contains(node))
    }

    /// Begins a move, or replaces the one under way. A replica that only the former move wanted goes at once, unless it is
    /// eligible. New copies wait for [`Self::begin_copies`].
    pub(crate) fn begin_move(&mut self, min_isr: usize, new: Move) {
        assert_eq!(new.original, self.original(), "a move keeps its origin");
        let stays = |node: &&NodeId| {
            !new.target.contains(node) && (new.original.contains(node) || self.is_eligible(**node))
        };
        let kept = new.target.iter().filter(|it| self.replicas.contains(it));
        let replicas = kept.chain(self.replicas.iter().filter(stays));
        self.set_replicas(min_isr, replicas.copied().collect());
        self.moving = Some(Arc::new(new));
        if self.adding().chain(self.removing()).next().is_none() {
            self.moving = None;
        }
    }

    /// Adds the replicas that wait.
    pub(crate) fn begin_copies(&mut self, min_isr: usize) {
        if self.waiting().next().is_some() {
            let replicas = self.target().iter().copied().chain(self.removing());
            self.set_replicas(min_isr, replicas.collect());
        }
    }

    /// An unfinished copy is deleted, and waits again.
    pub(crate) fn pause_copy(&mut self, min_isr: usize, node_id: NodeId) {
        assert!(
            self.copying().any(|it| it == node_id),
            "a pause loses no record"
        );
        let others = self.replicas.iter().copied().filter(|it| *it != node_id);
        self.set_replicas(min_isr, others.collect());
    }

    /// Ends the move if that is safe (rule P2). `wanted_isr` is the topic's `min.insync.replicas`.
    pub(crate) fn finish_move(&mut self, wanted_isr: usize) {
        let Some(Move {
            original, target, ..
        }) = self.moving.as_deref()
        else {
            return;
        };
        let in_sync = |nodes: &[NodeId]| nodes.iter().filter(|it| self.isr.contains(it)).count();
        let takes_writes = self.isr.len() >= wanted_isr.min(original.len());
        let needed = in_sync(original).max(if takes_writes { wanted_isr } else { 1 });
        let has_copied = self.adding().all(|node| self.isr.contains(&node));
        let is_cancelled =
            target == original && self.leader.is_some_and(|it| !target.contains(&it));
        let needed = if is_cancelled { 1 } else { needed };
        if has_copied && in_sync(target) >= needed.min(target.len()) {
            self.set_replicas(wanted_isr.min(target.len()), target.clone());
            self.moving = None;
        }
    }

    /// Whether the original replicas can go on without the others, and lose nothing.
    pub(crate) fn can_cancel_move(&self) -> bool {
        let is_original = |node: &NodeId| self.original().contains(node);
        match self.leader {
            Some(_) => self.isr.iter().any(is_original),
            None => self.elr.iter().all(is_original),
        }
    }

    pub(crate) fn cancel_move(&mut self, min_isr: usize) {
        assert!(self.can_cancel_move(), "a cancellation loses no record");
        let added = Vec::from_iter(self.adding());
        let former = self.moving.take().expect("only a move is cancelled");
        // Or the controller would begin its own move again.
        self.is_short &= !former.is_growth;
        if let Some(left) = self.left.as_mut().filter(|_| former.is_balancing) {
            Arc::make_mut(left).nodes.extend(added);
        }
        if self.leader.is_none_or(|it| former.original.contains(&it)) {
            return self.set_replicas(min_isr, former.original.clone());
        }
        // An added replica leads, and has to hand over.
        self.moving = Some(Arc::new(Move {
            target: former.original.clone(),
            is_growth: false,
            is_balancing: false,
            ..Move::clone(&former)
        }));
    }

    /// A new leader epoch begins when a replica goes (rule P3), and when the leader gets its first follower.
    fn set_replicas(&mut self, min_isr: usize, replicas: Vec<NodeId>) {
        let loses_one = self.replicas.iter().any(|node| !replicas.contains(node));
        let ends_epoch = loses_one || (self.replicas.len() == 1 && replicas.len() > 1);
        self.replicas = replicas;
        let isr = self.isr.clone();
        self.set_isr(min_isr, |node| isr.contains(&node));
        if let Some(leader) = self.leader.filter(|_| ends_epoch) {
            let first = *self.isr.first().expect("a move keeps a replica in sync");
            let next = if self.isr.contains(&leader) {
                leader
            } else {
                first
            };
            self.set_leader(Some(next), Cause::Moved);
        }
    }
}
