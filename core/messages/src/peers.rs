//! What the peers are told: the machine that has the connections to other nodes.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_controller::{
    ControllerReply, ControllerRequest, Heartbeat, Hello, PeerAddress, PeerMessage, Standing,
};
use chronik_model::{Level, NodeId, Offset};

use crate::{CallKind, ShardId};
#[cfg(doc)]
use crate::{Greeting, HealthSign, QuorumInput};

/// A connection between brokers. None has the id of an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LinkId {
    /// This broker opened it; the peers count.
    Opened(u64),
    /// Another voter opened it, to the listener of the quorum; the host counts.
    Accepted(u64),
}

/// Where the answer to another broker's request goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerTicket {
    /// The connection on which it came.
    pub link: LinkId,
    /// Of the request.
    pub correlation_id: i32,
}

/// The two fetchers of a shard for one leader. Each has a connection of its own (rule T10).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FetchKind {
    /// Replicas whose logs are compared with the leader's. Producers may be waiting for them.
    Compare,
    /// Replicas that end below the leader's high watermark.
    CatchUp,
}

/// What this machine is told.
#[derive(Debug)]
pub enum PeersInput {
    /// Keep a connection to every node from now on, and tell the quorum which nodes are gone.
    Watch,
    /// Ping every node that is connected as soon as may be; a [`QuorumInput::Pong`] follows for each that answers.
    PingAll,
    /// Ping every node that has answered the last one; [`HealthSign::Echoes`] follows at once.
    Probe,
    /// Ask those of these brokers for a sign at the listener for replication that have given none there since the last time.
    /// [`HealthSign::Reached`] follows at once.
    Reach(Vec<NodeId>),
    /// The cluster or its nodes have changed.
    Roster(Roster),
    /// Introduce this node at these addresses; [`Greeting::Answered`] or [`Greeting::Ignored`] follows for each.
    Greet(BTreeSet<PeerAddress>, Box<Hello>),
    /// The answer to [`Greeting::Asked`].
    GreetBack(PeerTicket, Box<Hello>),
    /// A heartbeat for the controller on this node.
    Heartbeat(NodeId, Heartbeat),
    /// A [`chronik_status::Note`] for this node.
    Status(NodeId, Bytes),
    /// A [`chronik_protocol::staging::Note`] for this node.
    Staging(NodeId, Bytes),
    /// A message for another voter.
    Vote(PeerMessage),
    /// A question for the controller on another node; [`QuorumInput::Answered`] follows, with the same number.
    Ask {
        /// The node.
        to: NodeId,
        /// Chosen by the quorum.
        number: u64,
        /// The question.
        request: ControllerRequest,
    },
    /// The answer to a question of another node.
    Answer(PeerTicket, ControllerReply, Offset),
    /// A Fetch for a leader on another node; [`crate::ShardInput::Fetched`] follows.
    Fetch {
        /// The node.
        to: NodeId,
        /// The shard that asks.
        shard: ShardId,
        /// Which of its fetchers for the node. That has no other Fetch under way.
        kind: FetchKind,
        /// The whole frame, length prefix included. Its correlation id is 0.
        frame: Bytes,
    },
    /// A report for a leader, on the replication stream. [`crate::ShardInput::Pushed`] follows for each push that comes
    /// there, and for the loss of the connection.
    Report {
        /// The node.
        to: NodeId,
        /// The shard that follows it.
        shard: ShardId,
        /// The connection is given up if nothing comes in time.
        is_ping: bool,
        /// The whole frame, length prefix included.
        frame: Bytes,
    },
    /// A request for a transaction or a share group; [`crate::ShardInput::Called`] follows.
    Call {
        /// The node.
        to: NodeId,
        /// The shard that asks.
        shard: ShardId,
        /// What it wants.
        kind: CallKind,
        /// The frame's correlation id.
        number: i32,
        /// The whole frame, length prefix included.
        frame: Bytes,
    },
    /// A connection that was asked for stands.
    Opened(LinkId),
    /// A connection is gone, or did not come about.
    Lost(LinkId),
    /// A connection did not come about, as nothing listens at the address.
    Refused(LinkId),
    /// A frame came in, without its length prefix.
    Frame(LinkId, Bytes),
    /// A large frame is on its way over a connection that this node has opened, in either direction, and it moves. The host
    /// says so at least once a second.
    Transferring(LinkId),
    /// The deadline of the peers passed.
    Tick,
}

impl PeersInput {
    /// The level that the cluster needs for what the quorum sends. The controller answers for its entries, and a shard for
    /// its frames.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others have no forms")]
    pub fn level(&self) -> Level {
        match self {
            Self::Ask { request, .. } => request.level(),
            Self::Answer(_, reply, _) => reply.level(),
            Self::Heartbeat(_, heartbeat) => heartbeat.level(),
            _ => Level::ZERO,
        }
    }
}

/// This node's cluster, as far as its quorum knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    /// The cluster's id.
    pub cluster_id: String,
    /// Whether the node has a cluster.
    pub standing: Standing,
    /// The cluster's level.
    pub level: Level,
    /// This node's stored metadata is below [`Level::OLDEST`].
    pub awaits_raise: bool,
    /// All other nodes.
    pub peers: Vec<Peer>,
}

/// What a node says of `chronik.version`. A version without levels says nothing, which is the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Levels {
    /// The highest level that its program knows.
    pub known: Level,
    /// The level of its cluster, as far as it has the metadata.
    pub in_force: Level,
}

impl Levels {
    /// Those of this program before it has metadata.
    pub const AT_START: Self = Self {
        known: Level::NEWEST,
        in_force: Level::ZERO,
    };

    /// Whether that node may serve below [`Level::OLDEST`]: its program does not raise the level at its start.
    #[must_use]
    pub fn may_serve_below_oldest(self) -> bool {
        self.known <= Level::OLDEST && self.in_force < Level::OLDEST
    }
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub node_id: NodeId,
    /// Where it serves brokers, if it does.
    pub brokers: Option<PeerAddress>,
    /// Where it serves the quorum.
    pub quorum: PeerAddress,
}

/// Why a node that knows only the level `known` takes no part in a cluster at `level`.
pub fn below_level(NodeId(id): NodeId, known: Level, level: Level) -> String {
    format!(
        "node {id} runs a version that knows chronik.version {known}, and the cluster is at {level}: start a later version there, on the same data directory"
    )
}

/// What to do when a node meets an older one in a cluster below [`Level::OLDEST`] (rule V7).
pub fn below_oldest(older: &str) -> String {
    format!(
        "{older} runs an older version, below chronik.version {0}, and this version can not run beside it. Stop all nodes, copy their data directories, and start this version on each: it then raises chronik.version to {0}",
        Level::OLDEST
    )
}
