//! A partition on its way to other replicas (KIP-455; rules P1 to P4 of `docs/internals/replication.md`).
//!
//! ```text
//! original - the new replicas are added - they copy, and join the ISR - the others are removed - target
//! ```

pub(crate) mod growth;
pub(crate) mod requests;

use std::sync::Arc;

use chronik_model::NodeId;

use crate::cause::Cause;
use crate::image::PartitionImage;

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

    /// The replicas that go at the end of the move.
    pub fn removing(&self) -> impl Iterator<Item = NodeId> + '_ {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|node| !self.target().contains(node))
    }

    /// Begins a move, or replaces the one under way. A replica that only the former move wanted goes at once, unless it is
    /// eligible.
    pub(crate) fn begin_move(&mut self, min_isr: usize, new: Move) {
        assert_eq!(new.original, self.original(), "a move keeps its origin");
        let stays = |node: &&NodeId| {
            !new.target.contains(node) && (new.original.contains(node) || self.is_eligible(**node))
        };
        let replicas = new.target.iter().chain(self.replicas.iter().filter(stays));
        self.set_replicas(min_isr, replicas.copied().collect());
        self.moving = Some(Arc::new(new));
        if self.adding().chain(self.removing()).next().is_none() {
            self.moving = None;
        }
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
        let former = self.moving.take().expect("only a move is cancelled");
        // Or the controller would begin its own move again.
        self.is_short &= !former.is_growth;
        if self.leader.is_none_or(|it| former.original.contains(&it)) {
            return self.set_replicas(min_isr, former.original.clone());
        }
        // An added replica leads, and has to hand over.
        self.moving = Some(Arc::new(Move {
            target: former.original.clone(),
            is_growth: false,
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
