//! Which nodes belong to a cluster, and which of them vote. `docs/operate/membership.md` is the guide for operators.

pub(crate) mod founding;
pub(crate) mod hello;
pub(crate) mod steering;
pub(crate) mod unregister;

use std::fmt;

use chronik_model::NodeId;

use crate::codec::{DecodeError, Reader, Writer};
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

/// `process.roles`. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Roles {
    /// It has partitions, and may vote.
    Both = 0,
    /// It has partitions only.
    Broker = 1,
    /// It may vote, and serves no clients.
    Controller = 2,
}

/// A host by name or address, and a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAddress {
    /// Resolved again before every attempt to connect.
    pub host: String,
    /// TCP port.
    pub port: u16,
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

    pub(crate) fn encode(&self, out: &mut Writer) {
        out.u32(self.generation);
        out.u64(self.origin);
        out.u64(self.version);
        out.list(&self.nodes, Member::encode);
        out.list(&self.removed, |directory, out| out.raw(&directory.0));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let members = Self {
            generation: reader.u32()?,
            origin: reader.u64()?,
            version: reader.u64()?,
            nodes: reader.list(Member::decode)?,
            removed: reader.list(|it| it.id().map(DirectoryId))?,
        };
        let is_sound = members.nodes.is_sorted_by(|a, b| a.node_id < b.node_id)
            && members.nodes.len() <= MAX_MEMBERS
            && members.voters().next().is_some();
        is_sound
            .then_some(members)
            .ok_or(DecodeError::Invalid("members"))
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

    fn encode(&self, out: &mut Writer) {
        out.i32(self.node_id.0);
        out.bool(self.directory.is_some());
        if let Some(directory) = &self.directory {
            out.raw(&directory.0);
        }
        self.quorum.encode(out);
        out.bool(self.brokers.is_some());
        if let Some(address) = &self.brokers {
            address.encode(out);
        }
        out.optional_string(self.rack.as_deref());
        out.u8(self.roles as u8);
        out.bool(self.is_voter);
        out.bool(self.is_leaving);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let node_id = Some(NodeId(reader.i32()?)).filter(|id| id.0 >= 0);
        Ok(Self {
            node_id: node_id.ok_or(DecodeError::Invalid("node id"))?,
            directory: reader
                .bool("directory")?
                .then(|| reader.id().map(DirectoryId))
                .transpose()?,
            quorum: PeerAddress::decode(reader)?,
            brokers: reader
                .bool("address")?
                .then(|| PeerAddress::decode(reader))
                .transpose()?,
            rack: reader.optional_string("rack")?.map(Into::into),
            roles: match reader.u8()? {
                0 => Roles::Both,
                1 => Roles::Broker,
                2 => Roles::Controller,
                _ => return Err(DecodeError::Invalid("roles")),
            },
            is_voter: reader.bool("voter")?,
            is_leaving: reader.bool("leaving")?,
        })
    }
}

impl PeerAddress {
    fn encode(&self, out: &mut Writer) {
        out.string(&self.host);
        out.u16(self.port);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            host: reader.string()?.into(),
            port: reader.u16()?,
        })
    }
}

/// Most nodes of a cluster: each has connections to all others.
pub const MAX_MEMBERS: usize = 64;
/// Removed directories that are remembered.
const MAX_REMOVED: usize = 256;
