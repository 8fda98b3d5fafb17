//! Cluster metadata as one replicated log of records.
//!
//! A request is turned into records by a handler that only reads; the records are proposed to
//! consensus as one atomic entry; a committed entry is replayed into the [`MetadataImage`]. State
//! changes nowhere else, so recovery, standby and leader run the same code.
//!
//! **Invariant**: nothing here reads a clock, a file or a socket. The seed and the inputs decide
//! every output of [`Controller::step`].
//!
//! **Invariant**: a reply leaves only when the state that it rests on is durable and published.

mod acls;
mod brokers;
mod cause;
mod codec;
mod config_history;
mod config_validator;
mod configs;
mod consensus;
mod controller;
mod controller_io;
mod delta;
mod demotion;
mod failover;
mod features;
mod handover;
mod heartbeat;
mod history;
mod image;
mod invariants;
mod level;
mod logins;
mod members;
mod mirrors;
mod moves;
pub mod near_miss;
mod peer_message;
mod placement;
mod producer_ids;
mod quotas;
mod raft_consensus;
mod raft_storage;
mod record;
mod registry;
mod replay;
mod replica_room;
mod replication_defaults;
mod reply_codec;
mod request;
mod request_codec;
mod restart_lock;
mod restore;
mod snapshot;
mod succession;
mod tables;
mod teams;
mod tiers;
mod topics;
mod topics_create;

#[cfg(test)]
mod bytes_tests;
#[cfg(test)]
mod tests;

pub use acls::AlterAcls;
pub use cause::Cause;
pub use codec::DecodeError;
pub use config_history::{ChangedKey, ConfigHistory, KEPT_CONFIG_CHANGES};
pub use config_validator::{
    RegistryValidator, controller_settings, failover_settings, snapshot_policy,
};
pub use consensus::{
    Consensus, ConsensusSnapshot, Entry, HardState, LogPosition, NotLeader, Proposal, Ready,
    Recovered, RecoveryError,
};
pub use controller::Controller;
pub use controller_io::{
    ControllerConfig, ControllerInput, ControllerOutput, OpenError, SnapshotPolicy,
};
pub use delta::MetadataDelta;
pub use demotion::{Demotion, PeerReading, Readings, Sickness, Waits};
pub use failover::FailoverSettings;
pub use features::TransactionVersion;
pub use handover::Successor;
pub use heartbeat::{BrokerWish, Heartbeat, LogEnd, PartitionNews, PartitionReport};
pub use history::{Election, Event, History, Office};
pub use image::{
    BrokerImage, ConfigMap, MetadataImage, PartitionEpoch, PartitionImage, TopicImage,
};
pub use level::{DormantSetting, RaiseLevel};
pub use logins::requests::LoginRequest;
pub use logins::{DelegationToken, LoginRecord, Logins, Origin, UserChange};
pub use members::founding::{Heritage, Losses};
pub use members::hello::{Hello, Standing};
pub use members::{MAX_MEMBERS, Member, Members, PeerAddress, Roles};
pub use mirrors::{LogCut, LogCuts, Mirror, MirrorRecord};
pub use moves::requests::{ElectLeaders, Reassign};
pub use moves::{Left, Move};
pub use peer_message::{Ballot, PeerMessage};
pub use raft_consensus::RaftConsensus;
pub use record::{
    BrokerRegistered, ConfigSet, ConfigTarget, DirectoryId, Endpoint, IncarnationId,
    MetadataRecord, PartitionRecord, decode_batch, encode_batch,
};
pub use replay::ReplayError;
pub use replication_defaults::complete_replication_defaults;
pub use request::{
    AllocateProducerIds, AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource,
    ConfigScope, ConfigValidator, ControllerReply, ControllerRequest, ControllerSettings,
    CreatePartitions, CreateTopics, CreatedTopic, DeleteTopics, DeletedTopic, NewPartitions,
    NewTopic, ProducerIdBlock, RegisterBroker, RequestError, ResourceChanges, TopicRef,
};
pub use restart_lock::{RestartLock, RestartLockRequest, RestartLockStage};
pub use restore::Restore;
pub use snapshot::{
    METADATA_SNAPSHOT_FORMAT_VERSION, SnapshotError, decode_snapshot, encode_snapshot,
    members_of_snapshot,
};
pub use tiers::{AttachRecord, Follow, TierRecord, TierRequest};
pub use topics_create::{MAX_PARTITIONS_PER_REQUEST, MAX_PARTITIONS_PER_TOPIC};
