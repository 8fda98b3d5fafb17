//! What a frontend is told.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::ControllerReply;
use chronik_model::{NodeId, Offset};
use chronik_security::sasl::KeySet;

use crate::{Client, ClusterView, ConnectionId, Loggers, ReplyPieces, ShardReply, Ticket};
#[cfg(doc)]
use crate::{DirectoryInput, QuorumInput};

/// What a frontend is told.
#[derive(Debug)]
pub enum FrontendInput {
    /// A connection was accepted.
    Connected(ConnectionId, Client),
    /// A whole request frame arrived, without its length prefix.
    Frame(ConnectionId, Bytes),
    /// The client is gone.
    Closed(ConnectionId),
    /// A shard answers, as many at once as one of its steps led to.
    Shard(Vec<ShardReply>),
    /// A shard's frame for the replication stream on this connection. It answers no request. The host keeps the frames of a
    /// shard in their order (rule T9).
    Push(ConnectionId, ReplyPieces),
    /// The controller answers; the answer holds in views of at least this offset.
    Controller(Ticket, ControllerReply, Offset),
    /// Producer ids to hand out; none when there are none to be had.
    ProducerIds(std::ops::Range<i64>),
    /// New metadata, which the shards have acted on.
    View(Arc<ClusterView>),
    /// The link to another node has just ended.
    Suspect(NodeId),
    /// The answer to the [`QuorumInput::Probe`] with this time: the other brokers ran after it.
    Probed(chronik_model::Mono),
    /// New levels of the log.
    Loggers(Arc<Loggers>),
    /// The newest keys of the issuer of bearer tokens, for the listener with this index.
    Keys(usize, Arc<KeySet>),
    /// The node stops, and leads nothing any more. [`DirectoryInput::Clients`] follows, now and with every change.
    Linger,
    /// Connections of clients are to be closed, each when its requests are answered.
    Dismiss,
    /// A tunnel has brought a frame, without its length prefix. `None`: it has ended, or did not come about.
    Tunnel(TunnelId, Option<Bytes>),
    /// A tunnel has brought a part of a frame.
    TunnelReceiving(TunnelId),
    /// The staging machine is done with these held requests.
    Released(crate::Released),
    /// The memory budget has woken this frontend.
    Memory,
    /// A deadline passed.
    Tick,
}

/// A connection to a node on behalf of one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TunnelId {
    /// The client's connection.
    pub client: ConnectionId,
    /// The node.
    pub node_id: NodeId,
    /// Counts the tunnels of a frontend.
    pub number: usize,
}
