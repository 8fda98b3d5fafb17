//! What frontends and shards say to each other about a Fetch.

use std::sync::Arc;

use chronik_model::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicPartition};
use chronik_protocol::fetch::AbortedTransaction;

#[cfg(doc)]
use super::ShardReply;
use super::{ReplyPiece, Ticket};

/// Partitions of a fetch that one shard owns.
#[derive(Debug)]
pub struct FetchParts {
    /// Where the answer goes.
    pub ticket: Ticket,
    /// The partitions.
    pub parts: Vec<FetchPart>,
    /// The rack of a consumer that may read from followers (KIP-392); empty if it has none. `None`: only leaders serve.
    pub rack: Option<Arc<str>>,
    /// `read_committed`: records end at the last stable offset, and come with their aborted transactions.
    pub is_committed: bool,
    /// The frontend removes batches without records, so those of a compacted log have to come in memory.
    pub omits_empty_batches: bool,
    /// Most bytes over all of them.
    pub max_bytes: usize,
    /// The first batch is returned even if it is larger: no other shard has given one.
    pub at_least_one: bool,
    /// Where records may come from.
    pub reach: Reach,
    /// Send [`ShardReply::FetchReady`] once when one of them can give more than it did now.
    pub watch: bool,
    /// So many bytes end the Fetch. A shard that finds them in memory need not watch.
    pub enough_bytes: usize,
    /// The node whose replicas ask, and its epoch; `None` for consumers.
    pub replica: Option<(NodeId, BrokerEpoch)>,
    /// Set in the session of a follower of 0.4.0. Then `parts` has only new positions, and [`ShardReply::Fed`] answers.
    pub session: Option<SessionChange>,
}

/// The records that a Fetch has memory for. A partition with others is answered with [`FetchedPart::needs_room`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// None.
    Nothing,
    /// Those that are in memory already.
    Tail,
    /// Also those on disk or in the bucket.
    All,
}

/// What a follower's Fetch changes in its session, beside positions.
#[derive(Debug, Default)]
pub struct SessionChange {
    /// It replaces the session that its connection had.
    pub is_new: bool,
    /// Partitions that leave the session.
    pub forgotten: Vec<TopicPartition>,
}

/// One partition of a fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchPart {
    /// Place in the request.
    pub part: u32,
    /// The partition.
    pub partition: TopicPartition,
    /// First offset wanted.
    pub offset: Offset,
    /// Epoch that the client believes in, or [`LeaderEpoch::NONE`].
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of the record before `offset`, or [`LeaderEpoch::NONE`] (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// Where a follower's log begins.
    pub log_start: Offset,
    /// Most bytes.
    pub max_bytes: usize,
}

/// What a fetch found in one partition.
#[derive(Debug)]
pub struct FetchedPart {
    /// Place in the request.
    pub part: u32,
    /// What went wrong, or [`ErrorCode::None`].
    pub error: ErrorCode,
    /// End of what consumers may read.
    pub high_watermark: Offset,
    /// End of what no open transaction can change.
    pub last_stable: Offset,
    /// First offset of the partition.
    pub log_start: Offset,
    /// Where the reader's history departs from this log (KIP-595): epoch and its end.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// Whether there are records behind these that another read would give: a read ends with the
    /// segment that it began in.
    pub more: bool,
    /// There are records, but they are beyond [`FetchParts::reach`].
    pub needs_room: bool,
    /// How the bucket has to do with it.
    pub bucket: InBucket,
    /// The follower that the consumer should read from. There are no records then.
    pub preferred_replica: Option<NodeId>,
    /// Record batches.
    pub records: Vec<ReplyPiece>,
    /// Their size.
    pub bytes: usize,
    /// The aborted transactions among them, by first offset. Empty unless [`FetchParts::is_committed`].
    pub aborted: Vec<AbortedTransaction>,
}

/// Whether the records that a consumer asks for are read from the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InBucket {
    /// They are not.
    No,
    /// They are. The remote machine keeps blocks for the connection.
    Yes,
    /// They are on their way. A fetch that watches hears when they have come.
    Loading,
}

impl FetchedPart {
    /// A part without records and offsets.
    #[inline]
    pub const fn empty(part: u32, error: ErrorCode) -> Self {
        Self {
            part,
            error,
            high_watermark: Offset(-1),
            last_stable: Offset(-1),
            log_start: Offset(-1),
            diverging: None,
            more: false,
            needs_room: false,
            bucket: InBucket::No,
            preferred_replica: None,
            records: Vec::new(),
            bytes: 0,
            aborted: Vec::new(),
        }
    }
}
