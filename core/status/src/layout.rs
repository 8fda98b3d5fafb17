//! The part of the metadata that a status is made of.

use std::collections::BTreeMap;
use std::fmt;

use chronik_model::TopicName;

use crate::demotion::DemotionStatus;
use crate::restart_lock::RestartLockStatus;
use crate::status::{Election, Node, Partitions};

/// The cluster at one offset of the metadata log.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    /// Unknown before the first entry.
    pub cluster_id: Option<String>,
    /// Of the last entry.
    pub offset: u64,
    /// The level of `chronik.version`.
    pub level: u8,
    /// See [`crate::ClusterStatus::dormant_settings`].
    pub dormant_settings: Vec<String>,
    /// See [`crate::ClusterStatus::removed_directories`].
    pub removed_directories: Vec<String>,
    /// All members, registered or not.
    pub nodes: BTreeMap<Node, NodeLayout>,
    /// The nodes that vote.
    pub voters: Vec<Node>,
    /// How many voters a cluster of this size gets.
    pub voters_wanted: usize,
    /// By topic name and index.
    pub partitions: Vec<PartitionLayout>,
    /// Newest first.
    pub elections: Vec<Election>,
    /// The last election of a controller, which may be older than all of `elections`.
    pub controller: Option<Election>,
    /// Set while a node has the restart lock.
    pub restart_lock: Option<RestartLockStatus>,
    /// With their partitions, and without what only the nodes know.
    pub teams: Vec<crate::TeamStatus>,
}

impl Layout {
    /// The partitions of which a node has a replica.
    pub(crate) fn hosted_by(&self, id: Node) -> impl Iterator<Item = &PartitionLayout> {
        let partitions = self.partitions.iter();
        partitions.filter(move |partition| partition.replicas.contains(&id))
    }

    /// Why a node is demoted, and which partitions go without it.
    pub(crate) fn demotion(&self, id: Node) -> Option<DemotionStatus> {
        let demotion = self.nodes.get(&id)?.demotion.clone()?;
        let left = self.hosted_by(id).filter(|it| it.misses(id));
        Some(DemotionStatus {
            one_copy_less: Partitions::of(left).unwrap_or_default(),
            ..demotion
        })
    }
}

/// A member. The fields are those of [`crate::NodeStatus`].
#[derive(Debug, Clone, Default)]
pub struct NodeLayout {
    /// Where clients reach it.
    pub address: Option<String>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// It takes part in the quorum only, and does not register.
    pub is_controller_only: bool,
    /// Of its last registration.
    pub epoch: Option<i64>,
    /// Why it is fenced, if it is.
    pub fenced: Option<&'static str>,
    /// When that last changed, in ms since 1970.
    pub since_ms: Option<i64>,
    /// It gets no new replicas.
    pub cordoned: bool,
    /// Why it is demoted, if it is. The partitions are left out.
    pub demotion: Option<DemotionStatus>,
}

/// A partition. It prints as `topic-0`.
#[derive(Debug, Clone)]
pub struct PartitionLayout {
    /// Its topic.
    pub topic: TopicName,
    /// Its index.
    pub index: i32,
    /// Its leader.
    pub leader: Option<Node>,
    /// All replicas, the preferred leader first.
    pub replicas: Vec<Node>,
    /// The replicas in sync.
    pub isr: Vec<Node>,
    /// The replicas outside the ISR that have every committed record.
    pub elr: Vec<Node>,
    /// How many replicas `acks=all` needs.
    pub min_isr: usize,
    /// The replicas that a move adds.
    pub adding: Vec<Node>,
    /// The replicas that a move removes.
    pub removing: Vec<Node>,
    /// When that move began, in ms since 1970.
    pub moving_since_ms: Option<i64>,
}

impl PartitionLayout {
    /// Whether a replica should be in the ISR and is not. One that a move adds is not missed yet.
    pub(crate) fn misses(&self, id: Node) -> bool {
        self.leader.is_some() && !self.isr.contains(&id) && !self.adding.contains(&id)
    }
}

impl fmt::Display for PartitionLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
