//! One broker: seven deterministic machines, joined by [messages](Message).
//!
//! - [`Frontend`]: connections of one event loop: frames in, replies out in request order.
//! - [`Shard`]: owns partitions: appends, reads, parked replies.
//! - [`Quorum`]: the controller and the metadata log.
//! - [`Peers`]: connections to other nodes.
//! - [`Directory`]: checkpoints, and the order of a stop.
//! - [`Remote`]: tiered storage. Only a node with a bucket has it.
//! - [`Staging`]: replication through a bucket. Only a node with one for that has it.
//!
//! The first three are crates of their own. [`Start`] makes the machines from a data directory. A host, such as the server
//! or the simulator, imports all that it needs of them from here.

mod directory;
mod founding;
mod metadata_log;
mod metadata_snapshot;
mod obstacle;
mod peers;
mod remote;
mod staging;
mod start;
mod threads;

pub use chronik_controller::{
    AlterConfigs, Ballot, Cause, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource,
    ControllerConfig, ControllerRequest, Demotion, Endpoint, IncarnationId, LoginRequest, Logins,
    Losses, MAX_MEMBERS, MetadataDelta, MetadataImage, PartitionImage, PeerAddress, RaiseLevel,
    Recovered as RecoveredMetadata, RegisterBroker, RegistryValidator, ResourceChanges, Roles,
    Sickness, SnapshotPolicy, TierRequest, controller_settings, near_miss, snapshot_policy,
};
pub use chronik_coordinator::{CommittedOffset, GroupStatus};
pub use chronik_frontend::*;
pub use chronik_messages::*;
pub use chronik_protocol::ApiKey;
pub use chronik_protocol::frame::{FrameError, FrameLimits, FrameReader};
pub use chronik_quorum::*;
pub use chronik_shard::*;
pub use chronik_status::StagingHealth;
pub use chronik_tier::replica::Space;
pub use directory::Directory;
pub use founding::Rescue;
pub use obstacle::Obstacle;
pub use peers::{Peers, PeersConfig, PeersOutput};
pub use remote::{Remote, RemoteConfig, RemoteOutput, unlisted_source};
pub use staging::{Staging, StagingOutput};
pub use start::{Start, StartError, Started, seed};
pub use threads::Threads;
