//! What the machines of a broker say to each other, and the view of the cluster that all of them read.
//!
//! Each machine has one enum of inputs here, and [`Message`] puts an address on it. So no machine imports another.
//!
//! A release build has no LTO. A function of this crate that Produce or Fetch calls is marked `#[inline]`.

mod directory;
pub mod error_code;
mod frontend;
mod internal_topics;
mod loggers;
mod metadata_log;
mod peers;
mod permissions;
mod quorum;
mod racks;
mod registry;
mod remote;
mod requests;
mod risks;
pub mod setbacks;
mod settings;
mod shard;
mod shard_calls;
mod share_sessions;
mod shares;
mod staging;
mod status;
mod tiering;
mod validation;
mod view;
mod wiring;

pub use directory::{Clients, DirectoryInput, TrimAnswer};
pub use frontend::{FrontendInput, TunnelId};
pub use internal_topics::{
    OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, offsets_topic, share_state_topic,
    transactions_topic,
};
pub use loggers::{AUDIT_LOGGER, LogLevel, LoggerChange, Loggers, ROOT_LOGGER};
pub use metadata_log::{
    KnownTopics, MetadataTrim, MetadataWrite, SnapshotId, SnapshotInstall, encode_entry,
    hard_state_of, vote_of,
};
pub use peers::{
    FetchKind, Levels, LinkId, Peer, PeerTicket, PeersInput, Roster, below_level, below_oldest,
};
pub use permissions::Permissions;
pub use quorum::{DiskLap, Echo, Greeting, HealthSign, Pong, QuorumInput, SnapshotWritten, micros};
pub use registry::{RegistryAnswer, RegistryQuestion};
pub use remote::RemoteInput;
pub use requests::{
    Acks, Asker, Client, ConnectionId, FetchPart, FetchParts, FetchedPart, FrontendId, InBucket,
    Login, Noted, NotedTraffic, PartitionAnswer, PartitionOp, ProducePart, ProduceRun, Produced,
    Reach, ReplyPiece, ReplyPieces, RestoredBatches, RetentionPreview, SessionChange, ShardId,
    ShardReply, ShardRequest, Ticket, VolumeBytes,
};
pub use risks::{Exposure, without_effect};
pub use settings::log_config;
pub use shard::ShardInput;
pub use shard_calls::{CallKind, JOINING_VERSION, SentMarker, ShardCall, TransactionRef};
pub use share_sessions::{SessionReply, SessionRequest};
pub use shares::{
    Acquire, AcquiredPart, DescribedShare, ShareChange, ShareMember, ShareReply, ShareRequest,
};
pub use staging::{HeldBatch, HeldRequest, Released, StagingInput};
pub use tiering::{BucketReads, GroupsPage, Leadership, Stock, TierInput, TierNews};
pub use validation::{SchemaQuestion, SchemaVerdict, UncheckedBatch};
pub use view::{ClusterView, Identity, Successors, ViewBuilder, ViewTopics, topic_settings};
pub use wiring::{DirectoryWrite, Message, Order, Severity};
