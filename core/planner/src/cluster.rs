//! What the planner is told.

use chronik_model::NodeId;
use chronik_model::load::Rates;

/// Nodes and partitions at one moment.
#[derive(Debug, Clone, Default)]
pub struct Cluster<'a> {
    /// A node that has replicas and is not among them counts as down.
    pub nodes: Vec<Node<'a>>,
    /// Those of one topic stand together.
    pub partitions: Vec<Partition<'a>>,
}

/// A broker.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a> {
    /// Its id.
    pub id: NodeId,
    /// Nodes without a rack count as one rack.
    pub rack: Option<&'a str>,
    /// Whether it takes replicas.
    pub state: State,
    /// What it can take beside its complete replicas; negative if those are too much, and `None` if it is not known.
    pub free_bytes: Option<i64>,
}

/// See [`Node::state`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It takes replicas.
    Open,
    /// It runs, and is cordoned or demoted. It keeps what it has, unless its disk fills.
    Closed,
    /// It does not run, and keeps what it has.
    Down,
}

/// A partition.
#[derive(Debug, Clone, Copy, Default)]
pub struct Partition<'a> {
    /// The same number for all partitions of a topic.
    pub topic: usize,
    /// Its replicas, before the move under way if there is one.
    pub original: &'a [NodeId],
    /// The same after that move.
    pub target: &'a [NodeId],
    /// The replicas in sync.
    pub isr: &'a [NodeId],
    /// Its leader.
    pub leader: Option<NodeId>,
    /// Nodes that get neither a replica nor the lead of it.
    pub avoided: &'a [NodeId],
    /// Of one replica on a disk.
    pub bytes: u64,
    /// What clients write and read.
    pub rates: Rates,
}

impl Partition<'_> {
    /// The nodes that need no copy.
    pub(crate) fn holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        let added = self.isr.iter().filter(|it| !self.original.contains(it));
        self.original.iter().chain(added).copied()
    }

    /// Bytes per second that the leader of so many replicas sends, to followers and consumers.
    pub(crate) const fn sent(&self, replicas: usize) -> u64 {
        let followers = replicas.saturating_sub(1) as u64;
        let copied = self.rates.written.saturating_mul(followers);
        copied.saturating_add(self.rates.read)
    }
}
