//! What a frontend wants done.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_messages::{
    Client, ConnectionId, DirectoryInput, LoggerChange, QuorumInput, ReplyPieces, ShardId,
    ShardRequest, Ticket, TunnelId,
};
use chronik_model::ErrorCode;

use super::TunnelOrder;
use crate::api::access::AuditEvents;
use crate::login::LoginReport;

/// What a frontend wants done.
#[derive(Debug)]
pub enum FrontendOutput {
    /// Write to the connection: one reply, or several in a row.
    Send(ConnectionId, ReplyPieces),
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
    /// Act on a tunnel.
    Tunnel(TunnelId, TunnelOrder),
    /// Tell the node of the wish, make the cluster's status, and answer with [`chronik_messages::PartitionAnswer::Status`].
    Status(Ticket, Option<chronik_status::Wish>),
    /// Put the body of a Search request to the search index, and answer with [`chronik_messages::PartitionAnswer::Search`].
    Search(Ticket, Box<Bytes>),
    /// Put a call to the schema registry, and answer with [`chronik_messages::PartitionAnswer::Registry`].
    Registry(Ticket, Box<chronik_messages::RegistryQuestion>),
    /// Check batches against their schemas, and answer with [`chronik_messages::PartitionAnswer::Schemas`].
    Schemas(Ticket, Box<chronik_messages::SchemaQuestion>),
    /// Tell the staging machine. Only a node with a staging bucket wants that.
    Stage(chronik_messages::HeldRequest),
    /// Tell the operator what a client wanted.
    Notice(ConnectionId, Notice),
}

/// What the operator should know of a client. The protocol has no room for words in most answers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Notice {
    /// A login has succeeded or failed.
    #[error("authentication has ended")]
    Login(Arc<Client>, Box<LoginReport>),
    /// A request was refused, and will be until somebody changes the client or a setting.
    #[error("{}", .0.reason)]
    Refused(Box<RefusedClient>),
}

/// Who is refused, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedClient {
    /// Its address, without the port.
    pub host: String,
    /// The beginning of its `client.id`.
    pub client_id: String,
    /// With the remedy. It has nothing that the client chooses, so the log can leave out repetitions.
    pub reason: String,
}

impl Notice {
    #[cold]
    pub(crate) fn refused(
        client: &Client,
        client_id: Option<&str>,
        reason: impl Into<String>,
    ) -> Self {
        Self::Refused(Box::new(RefusedClient {
            host: client.host.to_string(),
            client_id: format!("{:.200}", client_id.unwrap_or_default()),
            reason: reason.into(),
        }))
    }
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
    #[error("it is not authenticated")]
    Login,
    /// Its client shall ask another node who leads. Every earlier request is answered.
    #[error("this node has lost touch, and another one knows who leads")]
    Resigned,
    /// Its client shall ask again who leads.
    #[error("its member of a share group was sent to another node, and has not come back")]
    MemberAway,
    /// Every request that was taken in is answered, and its client sends the others again.
    #[error("its requests would time out before the disks take them")]
    Overdue,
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
