//! The nodes of a cluster and the replicas on them, at one moment.

mod plans;
mod racks;
mod read;

use std::collections::BTreeMap;
use std::fmt;

use chronik_client::{ClientError, ClientResult, plain};
use chronik_model::load::{Disk, Rates};
use chronik_model::{NodeId, TopicPartition};

pub use plans::{Moves, Plan, Shortage};
pub(crate) use read::disk_of;

/// Which node holds which replica.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    /// The brokers.
    pub nodes: BTreeMap<NodeId, Node>,
    /// Those that the client may see.
    pub partitions: BTreeMap<Place, Placed>,
}

/// A broker.
#[derive(Debug, Clone, Default)]
pub struct Node {
    /// `broker.rack`.
    pub rack: Option<String>,
    /// It is not fenced.
    pub is_live: bool,
    /// `None` for a node that is down: only the node itself tells.
    pub is_cordoned: Option<bool>,
    /// Known after [`Layout::weigh`].
    pub is_demoted: bool,
    /// The same.
    pub disk: Option<Disk>,
}

/// A partition by name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Its topic.
    pub topic: String,
    /// Its number there.
    pub index: i32,
}

/// Where a partition lives.
#[derive(Debug, Clone, Default)]
pub struct Placed {
    /// Its identity.
    pub id: Option<TopicPartition>,
    /// Its leader.
    pub leader: Option<NodeId>,
    /// With those that are being added and removed.
    pub replicas: Vec<NodeId>,
    /// Those in sync.
    pub isr: Vec<NodeId>,
    /// Those that a move adds.
    pub adding: Vec<NodeId>,
    /// Those that it removes.
    pub removing: Vec<NodeId>,
    /// The bytes of its replicas, after [`Layout::weigh`].
    pub sizes: Vec<(NodeId, u64)>,
    /// Its traffic, after [`Layout::set_rates`].
    pub rates: Rates,
}

impl Layout {
    /// Whether the node is a broker, and not fenced.
    pub fn is_live(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|it| it.is_live)
    }

    /// The nodes that can take replicas, without the `leaving` ones.
    pub fn open_nodes(&self, leaving: &[NodeId]) -> Vec<NodeId> {
        let open = self.nodes.iter().filter(|(id, it)| {
            it.is_cordoned == Some(false) && !it.is_demoted && !leaving.contains(id)
        });
        open.map(|(id, _)| *id).collect()
    }

    /// The partitions that move.
    pub fn moving(&self) -> impl Iterator<Item = (&Place, &Placed)> {
        self.partitions
            .iter()
            .filter(|(_, placed)| placed.is_moving())
    }

    /// The partitions of which something holds.
    pub fn places(&self, holds: impl Fn(&Place, &Placed) -> bool) -> Vec<Place> {
        let found = self
            .partitions
            .iter()
            .filter(|(place, placed)| holds(place, placed));
        found.map(|(place, _)| place.clone()).collect()
    }

    /// Refuses nodes that are no brokers of the cluster.
    ///
    /// # Errors
    /// [`ClientError::Usage`].
    pub fn check_members(&self, nodes: &[NodeId]) -> ClientResult<()> {
        let Some(stranger) = nodes.iter().find(|it| !self.nodes.contains_key(it)) else {
            return Ok(());
        };
        let members: Vec<_> = self.nodes.keys().copied().collect();
        Err(ClientError::Usage(format!(
            "node {} is not in the cluster, which has {}",
            stranger.0,
            name_nodes(&members)
        )))
    }
}

impl Placed {
    /// The replicas once the move has ended, if there is one.
    pub fn target(&self) -> Vec<NodeId> {
        self.replicas
            .iter()
            .copied()
            .filter(|it| !self.removing.contains(it))
            .collect()
    }

    /// The replicas before the move, if there is one.
    pub fn origin(&self) -> Vec<NodeId> {
        let all = self.replicas.iter().copied();
        all.filter(|it| !self.adding.contains(it)).collect()
    }

    /// The bytes of one replica, if its node has told them.
    pub fn size_on(&self, node: NodeId) -> Option<u64> {
        Some(self.sizes.iter().find(|it| it.0 == node)?.1)
    }

    /// What a new replica has to copy: the bytes of the leader, or else of the largest replica.
    pub fn bytes(&self) -> u64 {
        let of_leader = self.leader.and_then(|it| self.size_on(it));
        of_leader.unwrap_or_else(|| self.sizes.iter().map(|it| it.1).fold(0, u64::max))
    }

    /// Whether it is being reassigned.
    pub const fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether one of the nodes has a replica.
    pub fn is_on(&self, nodes: &[NodeId]) -> bool {
        self.replicas.iter().any(|it| nodes.contains(it))
    }

    /// Whether the first replica could lead, and does not.
    pub fn is_displaced(&self) -> bool {
        self.replicas
            .first()
            .is_some_and(|it| self.leader != Some(*it) && self.isr.contains(it))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", plain(&self.topic), self.index)
    }
}

/// "node 1", or "nodes 1, 2".
pub fn name_nodes(nodes: &[NodeId]) -> String {
    let ids: Vec<_> = nodes.iter().map(|node| node.0.to_string()).collect();
    format!(
        "{} {}",
        if ids.len() == 1 { "node" } else { "nodes" },
        ids.join(", ")
    )
}

/// One partition by its name; several by their number and their first topics.
pub fn name_places(places: &[Place]) -> String {
    const NAMED_TOPICS: usize = 5;
    if let [only] = places {
        return only.to_string();
    }
    let mut topics: Vec<_> = places.iter().map(|it| plain(&it.topic)).collect();
    topics.dedup();
    if topics.len() > NAMED_TOPICS {
        let more = topics.split_off(NAMED_TOPICS).len();
        topics.push(format!("and {more} more").into());
    }
    format!("{} partitions ({})", places.len(), topics.join(", "))
}
