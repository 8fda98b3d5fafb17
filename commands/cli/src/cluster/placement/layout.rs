//! The nodes of a cluster and the replicas on them, at one moment.

use std::collections::BTreeMap;
use std::fmt;

use chronik_client::{ClientError, ClientResult, plain};
use chronik_model::NodeId;

/// Which node holds which replica.
#[derive(Debug, Clone, Default)]
pub(super) struct Layout {
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) partitions: BTreeMap<Place, Placed>,
}

#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) rack: Option<String>,
    pub(super) is_live: bool,
    /// `None` for a node that is down: only the node itself tells.
    pub(super) is_cordoned: Option<bool>,
}

/// A partition by name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) topic: String,
    pub(super) index: i32,
}

/// Where a partition lives.
#[derive(Debug, Clone, Default)]
pub(super) struct Placed {
    pub(super) leader: Option<NodeId>,
    /// With those that are being added and removed.
    pub(super) replicas: Vec<NodeId>,
    pub(super) isr: Vec<NodeId>,
    pub(super) adding: Vec<NodeId>,
    pub(super) removing: Vec<NodeId>,
}

impl Layout {
    pub(super) fn is_live(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|it| it.is_live)
    }

    /// The nodes that can take replicas, without the `leaving` ones.
    pub(super) fn open_nodes(&self, leaving: &[NodeId]) -> Vec<NodeId> {
        let open = self
            .nodes
            .iter()
            .filter(|(id, it)| it.is_cordoned == Some(false) && !leaving.contains(id));
        open.map(|(id, _)| *id).collect()
    }

    pub(super) fn moving(&self) -> impl Iterator<Item = (&Place, &Placed)> {
        self.partitions
            .iter()
            .filter(|(_, placed)| placed.is_moving())
    }

    pub(super) fn places(&self, holds: impl Fn(&Place, &Placed) -> bool) -> Vec<Place> {
        let found = self
            .partitions
            .iter()
            .filter(|(place, placed)| holds(place, placed));
        found.map(|(place, _)| place.clone()).collect()
    }

    pub(super) fn check_members(&self, nodes: &[NodeId]) -> ClientResult<()> {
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
    pub(super) fn target(&self) -> Vec<NodeId> {
        self.replicas
            .iter()
            .copied()
            .filter(|it| !self.removing.contains(it))
            .collect()
    }

    /// The replicas before the move, if there is one.
    pub(super) fn origin(&self) -> Vec<NodeId> {
        let all = self.replicas.iter().copied();
        all.filter(|it| !self.adding.contains(it)).collect()
    }

    pub(super) const fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether one of the nodes has a replica.
    pub(super) fn is_on(&self, nodes: &[NodeId]) -> bool {
        self.replicas.iter().any(|it| nodes.contains(it))
    }

    /// Whether the first replica could lead, and does not.
    pub(super) fn is_displaced(&self) -> bool {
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
pub(super) fn name_nodes(nodes: &[NodeId]) -> String {
    let ids: Vec<_> = nodes.iter().map(|node| node.0.to_string()).collect();
    format!(
        "{} {}",
        if ids.len() == 1 { "node" } else { "nodes" },
        ids.join(", ")
    )
}

/// One partition by its name; several by their number and their first topics.
pub(super) fn name_places(places: &[Place]) -> String {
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
