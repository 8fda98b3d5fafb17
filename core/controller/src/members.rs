//! Which nodes belong to a cluster, and which of them vote. `docs/operate/membership.md` is the guide for operators.

pub(crate) mod founding;
pub(crate) mod hello;
pub(crate) mod steering;
pub(crate) mod unregister;

use std::fmt;

use chronik_model::{NodeId, fields};

use crate::codec::metadata;
use crate::record::DirectoryId;

/// All members of a cluster. Raft follows a list from the moment that it is appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    /// Begins at 1. Each `cluster recover` raises it.
    pub generation: u32,
    /// Drawn when the generation begins. It tells apart two clusters that were given one id.
    pub origin: u64,
    /// Counts the changes of the list.
    pub version: u64,
    /// By id. At least one votes.
    pub nodes: Vec<Member>,
    /// The directories that were removed last, oldest first. They are not admitted again.
    pub removed: Vec<DirectoryId>,
}

/// One node of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub node_id: NodeId,
    /// Only a process with this directory counts as the member. `None` for a node that this generation has not seen.
    pub directory: Option<DirectoryId>,
    /// Where it serves the quorum.
    pub quorum: PeerAddress,
    /// Where it serves brokers, if that is known.
    pub brokers: Option<PeerAddress>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `process.roles`.
    pub roles: Roles,
    /// Whether it votes. Otherwise it is a learner, which only copies the metadata.
    pub is_voter: bool,
    /// It is unregistered, and leaves the list once it has no vote.
    pub is_leaving: bool,
}

/// `process.roles`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Roles {
    /// It has partitions, and may vote.
    Both,
    /// It has partitions only.
    Broker,
    /// It may vote, and serves no clients.
    Controller,
}

/// A host by name or address, and a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAddress {
    /// Resolved again before every attempt to connect.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

fields! { metadata:
    struct Members {
        generation, origin, version, nodes, removed;
        valid if |it| it.nodes.is_sorted_by(|a, b| a.node_id < b.node_id)
            && it.nodes.len() <= MAX_MEMBERS
            && it.voters().next().is_some()
    }
    struct Member {
        node_id, directory, quorum, brokers, rack, roles, is_voter, is_leaving;
        valid if |it| it.node_id.0 >= 0
    }
    enum Roles { 0 => Both, 1 => Broker, 2 => Controller }
    struct PeerAddress { host, port }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl Members {
    /// The list with which a cluster begins.
    pub(crate) const fn first(origin: u64, nodes: Vec<Member>) -> Self {
        Self {
            generation: 1,
            origin,
            version: 1,
            nodes,
            removed: Vec::new(),
        }
    }

    /// One member.
    #[must_use]
    pub fn get(&self, node_id: NodeId) -> Option<&Member> {
        self.nodes.iter().find(|member| member.node_id == node_id)
    }

    /// The members that vote, by id.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.nodes.iter().filter(|member| member.is_voter)
    }

    /// How many members should vote.
    #[must_use]
    pub fn voters_wanted(&self) -> usize {
        steering::wanted_voters(self.nodes.iter().filter(|it| it.may_vote()).count())
    }

    /// The next list, in which `member` is new or changed.
    pub(crate) fn with(&self, member: Member) -> Self {
        let mut next = self.clone();
        next.version = self.version.saturating_add(1);
        next.nodes.retain(|other| other.node_id != member.node_id);
        next.nodes.push(member);
        next.nodes.sort_by_key(|member| member.node_id);
        assert!(
            next.nodes.len() <= MAX_MEMBERS.max(self.nodes.len()),
            "no node could read the list"
        );
        next
    }

    /// The next list, which `member` has left for good.
    pub(crate) fn without(&self, member: &Member) -> Self {
        assert!(!member.is_voter, "the vote goes first");
        let mut next = self.clone();
        next.version = self.version.saturating_add(1);
        next.nodes.retain(|other| other.node_id != member.node_id);
        next.removed.extend(member.directory);
        next.removed
            .drain(..next.removed.len().saturating_sub(MAX_REMOVED));
        next
    }
}

impl Member {
    /// A learner of which only the address is known.
    #[must_use]
    pub const fn unseen(node_id: NodeId, quorum: PeerAddress) -> Self {
        Self {
            node_id,
            directory: None,
            quorum,
            brokers: None,
            rack: None,
            roles: Roles::Both,
            is_voter: false,
            is_leaving: false,
        }
    }

    /// Whether it may have partitions.
    #[must_use]
    pub fn is_broker(&self) -> bool {
        self.roles != Roles::Controller && !self.is_leaving
    }

    /// Whether it may get a vote, or keep it.
    pub(crate) fn may_vote(&self) -> bool {
        self.roles != Roles::Broker && !self.is_leaving
    }

    /// The same member with a vote, or without.
    #[must_use]
    pub fn voting(&self, is_voter: bool) -> Self {
        Self {
            is_voter,
            ..self.clone()
        }
    }
}

/// Most nodes of a cluster: each has connections to all others.
pub const MAX_MEMBERS: usize = 64;
/// Removed directories that are remembered.
const MAX_REMOVED: usize = 256;
