//! What a shard is told.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::MetadataDelta;
use chronik_model::{Mono, NodeId};
use chronik_storage::journal::JournalLoad;
use chronik_storage::journal::frame::{CommittedFrame, WritingFrame};
use chronik_storage::request::DiskDone;
use chronik_storage::store::FreeSpace;

use crate::{
    ClusterView, FetchKind, MetadataTrim, MetadataWrite, ShardCall, ShardRequest, SnapshotId,
};

/// What a shard is told.
#[derive(Debug)]
pub enum ShardInput {
    /// Requests of a frontend, as many at once as it has. [`ShardInput::EndTurn`] has to follow if
    /// `Shard::wants_end_turn` says so.
    Requests(Vec<ShardRequest>),
    /// The requests of this turn are all in: what must be written at once is written.
    EndTurn,
    /// A frame of this shard is durable.
    Committed(CommittedFrame),
    /// The journal begins to write a frame: followers may read it. Only for a shard that has some.
    Writing(WritingFrame),
    /// The journal failed.
    JournalFailed(String),
    /// A disk operation is done.
    Disk(DiskDone),
    /// New metadata.
    View(Arc<ClusterView>, Arc<MetadataDelta>),
    /// The controller fences this broker for its silence no sooner than this.
    Lease(Mono),
    /// For the metadata log, which this shard hosts.
    Persist(MetadataWrite),
    /// The answer to a Fetch of this shard; nothing if the connection is lost.
    Fetched {
        /// The leader that was asked.
        from: NodeId,
        /// Which of the fetchers for it.
        kind: FetchKind,
        /// The frame, without its length prefix.
        frame: Option<Bytes>,
    },
    /// A push of this leader, without its length prefix; nothing if the connection is lost.
    Pushed(NodeId, Option<Bytes>),
    /// What another shard wants for a transaction, or answers.
    ShardCalls(Vec<ShardCall>),
    /// The answer to the call with this number, without its length prefix; nothing if the connection is lost.
    Called(i32, Option<Bytes>),
    /// All metadata, to be written beside the metadata log.
    Snapshot {
        /// Names it.
        id: SnapshotId,
        /// The content of its file.
        bytes: Bytes,
    },
    /// What snapshots make superfluous goes from the metadata log.
    TrimMetadata(MetadataTrim),
    /// The journal wants to drop frames below this number.
    Trim(u64),
    /// The process stops: its partitions take no more records. [`crate::QuorumInput::HandedOver`] follows.
    HandOver,
    /// Everything is to be made durable in the segments, for a clean stop.
    Flush,
    /// Free space is below the reserve, or is back. The former is repeated with each look at the disk.
    FreeSpace(FreeSpace),
    /// What is left to producers has shrunk. So many bytes of it are this shard's part.
    Room(u64),
    /// What is left to producers is too little for the copies of moves, or enough again (rule P6).
    PauseCopies(bool),
    /// What the journal asks for has changed.
    JournalLoad(JournalLoad),
    /// What a segment had no space for is to be tried again.
    RetryWrites,
    /// A block of producer ids for transactions; empty if there is none to be had now.
    ProducerIds(std::ops::Range<i64>),
    /// A node does not answer: do records wait for it?
    Awaits(NodeId),
    /// The remote machine has a question or an answer.
    Tier(Box<crate::TierInput>),
    /// The memory budget has woken this shard.
    Memory,
    /// A deadline passed.
    Tick,
}
