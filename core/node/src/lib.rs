//! The broker as deterministic machines joined by messages.
//!
//! - [`Frontend`]: connections of one event loop: frames in, replies out in request order.
//! - [`Shard`]: owns partitions: appends, reads, parked replies.
//! - [`Quorum`]: the controller and the metadata log.
//!
//! Each machine is stepped with the time and one input and says what it wants done. Nothing here
//! touches a socket, a file or a clock; the shell and the test harness run the same machines.

pub mod api;
mod config_validator;
mod directory;
mod errands;
mod error_code;
mod formation;
mod founding;
mod frontend;
mod loggers;
mod login;
mod messages;
pub mod metadata_log;
mod metadata_snapshot;
mod obstacle;
mod peers;
mod quorum;
mod setbacks;
mod shard;
mod start;
mod status;
mod view;
mod wiring;

pub use api::access::{AuditEvents, Permissions};
pub use chronik_controller::{
    Aside, Ballot, Cause, ConfigResource, ControllerConfig, ControllerRequest, Endpoint,
    IncarnationId, LoginRequest, Logins, Losses, MAX_MEMBERS, MetadataDelta, MetadataImage,
    PartitionImage, PeerAddress, RaiseLevel, Recovered as RecoveredMetadata, RegisterBroker, Roles,
    Sickness, SnapshotPolicy,
};
pub use chronik_coordinator::{CommittedOffset, GroupStatus};
pub use chronik_protocol::ApiKey;
pub use chronik_protocol::frame::{FrameError, FrameLimits, FrameReader};
pub use config_validator::{RegistryValidator, controller_settings, snapshot_policy};
pub use directory::{Clients, Directory, DirectoryInput};
pub use errands::{CallKind, Claim, Errand, SentMarker};
pub use formation::{ClusterStart, FORMATION_TIMEOUT, Listed};
pub use founding::Rescue;
pub use frontend::{
    BROKER_LISTENER, CloseReason, Frontend, FrontendConfig, FrontendInput, FrontendOutput, Notice,
    Observation, SharedLedger, TunnelId, TunnelOrder, tunnel_listener,
};
pub use loggers::{LogLevel, LoggerChange, Loggers, ROOT_LOGGER};
pub use login::{
    Caller, CallerStep, Door, LOGIN_DEADLINE_MS, LoginFailure, LoginReport, LoginRules, Records,
    Verdict,
};
pub use messages::{
    Acks, Asker, Client, ConnectionId, FetchPart, FetchParts, FetchedPart, FrontendId, Login,
    Noted, NotedTraffic, PartitionAnswer, PartitionOp, Piece, Pieces, ProducePart, ProduceRun,
    Produced, RestoredBatches, RetentionPreview, SessionChange, ShardId, ShardReply, ShardRequest,
    Ticket, VolumeBytes,
};
pub use metadata_snapshot::{MetadataTrim, SnapshotId, Snapshots};
pub use obstacle::Obstacle;
pub use peers::{
    Levels, LinkId, Peer, PeerTicket, Peers, PeersConfig, PeersInput, PeersOutput, Pong, Roster,
};
pub use quorum::{Echo, Greeting, Quorum, QuorumInput, Sign, SnapshotWritten};
pub use setbacks::Setback;
pub use shard::{
    Ahead, GroupCursor, PartitionStatus, Shard, ShardConfig, ShardGauges, ShardInput, ShardOutputs,
    Traffic, TransactionGauges, TrimAnswer,
};
pub use start::{Start, StartError, Started, index_bytes, seed};
pub use view::{ClusterView, Heirs, Identity, ViewBuilder};
pub use wiring::{DirectoryWrite, Message, Order, Severity};
