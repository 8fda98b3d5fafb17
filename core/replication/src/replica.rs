//! The leader's view of its partition.

use chronik_model::{LeaderEpoch, NodeId, Offset, mutant};

/// A partition as its leader knows it.
///
/// The high watermark is the smallest durable end of all replicas in sync, the leader's own included. One of whom nothing
/// was heard in this epoch holds it back: it may lack what an earlier epoch wrote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    leader_epoch: LeaderEpoch,
    high_watermark: Offset,
    /// Where this epoch began in the leader's log. A high watermark below may be older than what consumers have seen.
    epoch_start: Offset,
    /// The leader's own durable end.
    stable_end: Offset,
    followers: Vec<Follower>,
}

/// A replica in sync on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Follower {
    node_id: NodeId,
    /// Its durable end; `None` before its first Fetch in this epoch.
    end: Option<Offset>,
}

impl Replica {
    /// A replica that leads in `leader_epoch`, whose log is stable up to `stable_end`, and which nobody follows.
    #[must_use]
    pub const fn leading(leader_epoch: LeaderEpoch, stable_end: Offset) -> Self {
        Self {
            leader_epoch,
            high_watermark: stable_end,
            epoch_start: stable_end,
            stable_end,
            followers: Vec::new(),
        }
    }

    /// The same with replicas in sync on other nodes. Nothing is known to be on all of them but what lies before
    /// `known`, such as what was deleted.
    #[must_use]
    pub fn followed_by(
        mut self,
        followers: impl IntoIterator<Item = NodeId>,
        known: Offset,
    ) -> Self {
        let heard_of = |node_id| Follower { node_id, end: None };
        self.followers = followers.into_iter().map(heard_of).collect();
        if !self.followers.is_empty() {
            self.high_watermark = known;
        }
        self
    }

    /// The epoch in which this replica leads.
    #[must_use]
    pub const fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// End of what consumers may read.
    #[must_use]
    pub const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether the high watermark has reached what was there when this epoch began. Until then it may lie before what
    /// consumers were told.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }

    /// Whether other nodes have replicas in sync.
    #[must_use]
    pub const fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    /// The other nodes with a replica in sync.
    pub fn followers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.followers.iter().map(|follower| follower.node_id)
    }

    /// Whether the node has a replica in sync.
    #[must_use]
    pub fn is_followed_by(&self, node_id: NodeId) -> bool {
        (self.followers.iter()).any(|follower| follower.node_id == node_id)
    }

    /// A later epoch begins; an earlier one changes nothing. What followers said in the one before counts no more.
    pub fn lead(&mut self, leader_epoch: LeaderEpoch) {
        if leader_epoch > self.leader_epoch {
            self.leader_epoch = leader_epoch;
            self.epoch_start = self.stable_end;
            for follower in &mut self.followers {
                follower.end = None;
            }
        }
    }

    /// The replica's own log is stable up to `stable_end`. Returns whether the high watermark moved;
    /// it never moves back.
    pub fn advance(&mut self, stable_end: Offset) -> bool {
        self.stable_end = stable_end + i64::from(mutant!(HighWatermarkOffByOne));
        self.settle()
    }

    /// A follower has everything below `end` on its disk, and its log agrees with the leader's so far. Returns whether the
    /// high watermark moved.
    pub fn follower_has(&mut self, node_id: NodeId, end: Offset) -> bool {
        let mut followers = self.followers.iter_mut();
        let Some(follower) = followers.find(|follower| follower.node_id == node_id) else {
            return false;
        };
        follower.end = Some(end);
        self.settle()
    }

    fn settle(&mut self) -> bool {
        let followers = self.followers.iter();
        let followers = followers.filter(|_| !mutant!(HighWatermarkOfLeaderAlone));
        let mut ends = followers.map(|follower| follower.end);
        let on_all = ends.try_fold(self.stable_end, |least, end| Some(least.min(end?)));
        let reached = on_all.filter(|end| *end > self.high_watermark);
        if let Some(end) = reached {
            self.high_watermark = end;
        }
        reached.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);

    #[test]
    fn the_high_watermark_never_moves_back() {
        let mut replica = Replica::leading(LeaderEpoch(3), Offset(10));
        assert!(replica.advance(Offset(12)));
        assert!(!replica.advance(Offset(11)));
        assert_eq!(replica.high_watermark(), Offset(12));
        replica.lead(LeaderEpoch(2));
        assert_eq!(replica.leader_epoch(), LeaderEpoch(3));
    }

    #[test]
    fn the_high_watermark_is_what_all_replicas_have() {
        let replica = Replica::leading(LeaderEpoch(1), Offset(5));
        let mut replica = replica.followed_by([ONE, TWO], Offset(2));
        assert_eq!(replica.high_watermark(), Offset(2));
        assert!(!replica.advance(Offset(9)));
        assert!(
            !replica.follower_has(ONE, Offset(9)),
            "nothing is heard of the other"
        );
        assert!(replica.follower_has(TWO, Offset(4)));
        assert_eq!(replica.high_watermark(), Offset(4));
        assert!(!replica.is_caught_up());
        assert!(replica.follower_has(TWO, Offset(20)));
        assert_eq!(
            replica.high_watermark(),
            Offset(9),
            "the leader's own end counts"
        );
        assert!(replica.is_caught_up());
        assert!(!replica.follower_has(NodeId(7), Offset(3)));
    }

    #[test]
    fn what_followers_had_in_an_earlier_epoch_does_not_count() {
        let replica = Replica::leading(LeaderEpoch(1), Offset(5));
        let mut replica = replica.followed_by([ONE], Offset(5));
        replica.follower_has(ONE, Offset(9));
        replica.lead(LeaderEpoch(2));
        assert!(!replica.advance(Offset(9)));
        assert!(replica.follower_has(ONE, Offset(8)));
        assert_eq!(replica.high_watermark(), Offset(8));
    }
}
