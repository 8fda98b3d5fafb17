//! What a frontend is told, and what it wants done.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_controller::ControllerReply;
use chronik_model::{ErrorCode, NodeId, Offset};
use chronik_security::sasl::KeySet;

use super::{TunnelId, TunnelOrder};
use crate::api::access::AuditEvents;
use crate::directory::DirectoryInput;
use crate::loggers::{LoggerChange, Loggers};
use crate::login::LoginReport;
use crate::messages::{Client, ConnectionId, Pieces, ShardId, ShardReply, ShardRequest, Ticket};
use crate::quorum::QuorumInput;
use crate::view::ClusterView;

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
    /// A deadline passed.
    Tick,
}

/// What a frontend wants done.
#[derive(Debug)]
pub enum FrontendOutput {
    /// Write to the connection: one reply, or several in a row.
    Send(ConnectionId, Pieces),
    /// Close the connection after what was written.
    Close(ConnectionId, CloseReason),
    /// The connection has room for requests again.
    Resume(ConnectionId),
    /// Write to the audit log.
    Audit(Box<AuditEvents>),
    /// Ask a shard.
    Shard(ShardId, ShardRequest),
    /// Ask the controller.
    Quorum(QuorumInput),
    /// Tell the machine of the data directory.
    Directory(DirectoryInput),
    /// Change levels of the log, and tell every frontend.
    Loggers(Vec<LoggerChange>),
    /// Ask how large the volume of the data directory is. The answer comes like one of a partition.
    Volume(Ticket),
    /// Act on a tunnel of a forwarding listener.
    Tunnel(TunnelId, TunnelOrder),
    /// Make the cluster's status, and answer with [`crate::PartitionAnswer::Status`].
    Status(Ticket),
    /// Put the body of a Search request to the search index, and answer with [`crate::PartitionAnswer::Search`].
    Search(Ticket, Box<Bytes>),
    /// Tell the operator what a client wanted.
    Notice(ConnectionId, Notice),
}

/// What the operator should know of a client. The protocol has no room for words in most answers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Notice {
    /// A login has succeeded or failed.
    #[error("a login has ended")]
    Login(Arc<Client>, Box<LoginReport>),
}

/// Why a frontend closes a connection, for the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The bytes are no request that could be answered.
    #[error("{0}")]
    Malformed(String),
    /// A produce with acks=0 failed; closing is the only way to say so.
    #[error("a produce request with acks=0 failed: {0}")]
    UnacknowledgedFailure(ErrorCode),
    /// Its address has made too many connections.
    #[error("its address connects more often than the quota connection_creation_rate allows")]
    ConnectionRate,
    /// A [`Notice::Login`] has told the cause.
    #[error("it is not logged in")]
    Login,
    /// Every request of the connection is answered.
    #[error("this node stops")]
    Stop,
}

/// What one request did, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observation {
    /// A produce was answered without an error.
    Produced {
        /// Acknowledgements that it asked for.
        acks: i16,
        /// Records in it.
        records: u64,
        /// Bytes of its batches.
        bytes: u64,
        /// From the arrival of the request to its reply.
        took: Duration,
    },
    /// A produce was answered with an error for at least one partition.
    ProduceFailed {
        /// Bytes of its batches.
        bytes: u64,
    },
    /// A produce went through tunnels.
    ProduceForwarded {
        /// From the arrival of the request to its reply; `None` with `acks=0`.
        took: Option<Duration>,
    },
    /// A node did not answer a forwarded request.
    ForwardingFailed,
    /// A fetch was answered.
    Fetched {
        /// Bytes of record batches.
        bytes: u64,
        /// Whether a partition was answered with an error.
        failed: bool,
    },
    /// A request could not be answered.
    Malformed,
}
