//! What the quorum is told.

use std::time::Duration;

use chronik_controller::{
    Cause, ControllerReply, ControllerRequest, DirectoryId, Heartbeat, Hello, PartitionReport,
    PeerAddress, PeerMessage,
};
use chronik_model::load::{Disk, PartitionSample};
use chronik_model::{Level, Mono, NodeId, Offset};

use crate::{Asker, FrontendId, Levels, PeerTicket, ShardId, SnapshotId, Successors};
#[cfg(doc)]
use crate::{DirectoryInput, FrontendInput, Order, PeersInput};

/// What the node tells the controller.
#[derive(Debug)]
pub enum QuorumInput {
    /// The controller is asked.
    Request {
        /// Where the answer goes.
        asker: Asker,
        /// The request.
        request: ControllerRequest,
    },
    /// Entries up to this persist sequence are durable.
    Persisted(u64),
    /// A snapshot is durable, or could not be written.
    Snapshot(SnapshotWritten),
    /// A shard has acted on the next of the views that it was told.
    ViewTaken(ShardId),
    /// Another voter has a message.
    Peer {
        /// The voter.
        from: NodeId,
        /// Where it has its data.
        directory: DirectoryId,
        /// What it says.
        message: PeerMessage,
    },
    /// Another node asks the controller, which it takes this one for.
    Asked(PeerTicket, ControllerRequest),
    /// The controller on another node answers the question with this number; or its answer is lost, and nobody knows what
    /// came of the request.
    Answered(u64, Option<(ControllerReply, Offset)>),
    /// A node introduces itself.
    Greeting(Box<Greeting>),
    /// Another broker's heartbeat.
    Heartbeat(Heartbeat),
    /// A node has answered a ping.
    Pong(Pong),
    /// A frontend asks at this time whether the other brokers still run. [`FrontendInput::Probed`] may follow.
    Probe(FrontendId, Mono),
    /// A shard has resigned for these partitions, and for no others.
    Resigned(ShardId, Successors),
    /// A node is gone, or back.
    Presence {
        /// The node.
        node_id: NodeId,
        /// Why it counts as gone, if it does.
        gone: Option<Cause>,
    },
    /// The highest level that a node knows; `None` once it is not connected.
    KnownLevel(NodeId, Option<Level>),
    /// The most replicas that this node has inodes for; `None` if they set no limit.
    ReplicaLimit(Option<u32>),
    /// The time that expiry goes by on this node, in ms since 1970; `None` while it has none of its own.
    ExpiryTime(Option<i64>),
    /// The disk of this node, and the partitions that it leads. The host of a cluster tells that about once a second.
    Load(Disk, Vec<PartitionSample>),
    /// [`Order::Mark`] was carried out, or failed for this reason.
    Marked(Result<(), String>),
    /// A shard has news of its partitions for the controller.
    Reports(Vec<PartitionReport>),
    /// Something was measured.
    Health(HealthSign),
    /// The journal of a shard has stopped moving, or moves again.
    Stuck(ShardId, bool),
    /// A thread without which the node can not serve stands still, or all of them move again.
    Frozen(bool),
    /// The process stops, and other nodes are to take over. [`DirectoryInput::HandedOver`] or
    /// [`DirectoryInput::Deserted`] follows.
    Leave,
    /// The followers have all records that the partitions of a shard have taken before the stop.
    HandedOver(ShardId),
    /// The quorum's deadline passed.
    Tick,
    /// Nothing can be decided any more: the directory with the metadata log is offline, or the process stops.
    /// [`DirectoryInput::ControllerEnded`] follows.
    Offline,
}

/// What came of a snapshot that was to be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotWritten {
    /// The snapshot.
    pub id: SnapshotId,
    /// Whether it is durable.
    pub durable: bool,
}

/// What the peers tell the quorum of greetings.
#[derive(Debug)]
pub enum Greeting {
    /// Another node introduces itself, and waits for [`PeersInput::GreetBack`].
    Asked(PeerTicket, Hello, Levels),
    /// The node at this address has answered, or no connection came about.
    Answered(PeerAddress, Option<(Hello, Levels)>),
    /// A connection to this address stood, and has ended without an answer.
    Ignored(PeerAddress),
}

/// What the answer to a ping proves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pong {
    /// Who has answered.
    pub node_id: NodeId,
    /// When the ping left.
    pub ping: Mono,
    /// When the last heartbeat left that it has followed on its connection, unless an earlier ping did.
    pub heartbeat: Option<Mono>,
}

/// What shards and peers tell the quorum about the health of nodes.
#[derive(Debug)]
pub enum HealthSign {
    /// What the disk has done for a shard in the last 100 ms.
    Disk(DiskLap),
    /// A shard refuses records for lack of space, or takes them again.
    Full(ShardId, bool),
    /// The answer to [`crate::PeersInput::Probe`], for each node with a ping since the last one.
    Echoes(Vec<(NodeId, Echo)>),
    /// The answer to [`crate::PeersInput::Reach`]: the brokers from which something has come since the last one.
    Reached(Vec<NodeId>),
    /// The answer to [`crate::ShardInput::Awaits`], if it is yes.
    HeldBack(NodeId),
}

/// See [`HealthSign::Disk`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskLap {
    /// How long records waited for the journal, or for one long operation on a segment.
    pub wait: Duration,
    /// How long they waited for writes and syncs of segments, with those before them.
    pub segment_wait: Duration,
    /// What it made durable.
    pub durable_bytes: u64,
    /// What it read for Fetches, apart from the page cache.
    pub read_bytes: u64,
    /// How often it began a segment, or synced a closed one.
    pub segment_files: u64,
    /// What it was writing or reading at the end.
    pub queued_bytes: u64,
}

/// What came of the last ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Echo {
    /// Its answer took this long.
    Answered(Duration),
    /// It has had none for this long.
    Awaited(Duration),
}

/// A time in microseconds, up to 71 minutes.
#[inline]
pub fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}
