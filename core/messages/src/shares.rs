//! What frontends and the leaders of partitions say to each other about the records of share groups.
//!
//! ```text
//! Acquire - Acquired without records - ... - Ready - Acquire - Acquired with records - Cancel
//! ```

use std::sync::Arc;

use chronik_model::share_change::RecordAction;
use chronik_model::{ErrorCode, Offset, TopicPartition};
use chronik_share::partition::{Acquired, PartitionView, ShareAcks};

use crate::{ReplyPiece, Ticket};

/// A member of a share group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareMember {
    /// The group's id.
    pub group: Arc<str>,
    /// The member's id.
    pub member: Arc<str>,
}

/// What a frontend wants of the share-partitions of one shard.
#[derive(Debug)]
pub enum ShareRequest {
    /// Lend records. One [`ShareReply::Acquired`] answers. It may wait for the disk, briefly for the state to be loaded, or
    /// until the locks are stored.
    Acquire(Acquire),
    /// The fetch of an [`Acquire`] with `watch` is answered, or its connection is closed. Each shard that was asked to watch
    /// has to hear this: if it has woken the fetch, it wakes another one.
    Cancel(Ticket),
    /// One [`ShareReply::Acknowledged`] answers when all is durable, or after `share.coordinator.write.timeout.ms`.
    Acknowledge {
        /// Where the answer goes.
        ticket: Ticket,
        /// Who acknowledges.
        who: ShareMember,
        /// Each partition at most once.
        parts: Vec<(TopicPartition, ShareAcks)>,
    },
    /// A session has ended, and all that its member holds is released. Every shard has to hear this. There is no answer.
    Release(ShareMember),
    /// The same if a node may have ended the connection. The member may still be at work, so a group with order by key keeps
    /// its locks.
    Disconnect(ShareMember),
}

/// A member asks one shard for records. What it gets is locked, so all of it has to be sent.
#[derive(Debug)]
pub struct Acquire {
    /// Where the answer goes. A fetch has one ticket for all its rounds, and asks a shard again only after its answer.
    pub ticket: Ticket,
    /// Who asks.
    pub who: ShareMember,
    /// In the order in which they are tried.
    pub partitions: Vec<TopicPartition>,
    /// Most records over all of them.
    pub max_records: u32,
    /// `record_limit`. Without it, `max_records` is rounded up to the end of a batch.
    pub is_record_limit: bool,
    /// Most bytes over all of them.
    pub max_bytes: usize,
    /// The reply has no records yet, so one batch may be larger than `max_bytes`.
    pub at_least_one: bool,
    /// No other node lends to the member now, so a last attempt would reach it alone.
    pub is_alone: bool,
    /// If there are no records, the fetch waits in line for one [`ShareReply::Ready`]. It keeps its place when it asks again.
    pub watch: bool,
}

/// What a shard answers to a [`ShareRequest`].
#[derive(Debug)]
pub enum ShareReply {
    /// The partitions that have records or an error. One whose state is not loaded yet has neither.
    Acquired(Vec<AcquiredPart>),
    /// The fetch should ask this shard again. This may come while another shard is being asked.
    Ready,
    /// A code for each partition, in the order of the request.
    Acknowledged(Vec<(TopicPartition, ErrorCode)>),
}

/// What an [`Acquire`] got of one partition.
#[derive(Debug)]
pub struct AcquiredPart {
    /// The partition.
    pub partition: TopicPartition,
    /// [`ErrorCode::None`], or a code that clients expect of a fetch.
    pub error: ErrorCode,
    /// Record batches.
    pub records: Vec<ReplyPiece>,
    /// Their size.
    pub bytes: usize,
    /// The offsets that are locked for the member, in order.
    pub acquired: Vec<Acquired>,
    /// Their number.
    pub count: u32,
    /// It is a last attempt, and the reply gets no other record. Without records: one waits for a fetch that is alone.
    pub is_last_attempt: bool,
}

/// What an operator does to records of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareChange {
    /// The group's id.
    pub group: Arc<str>,
    /// What is done.
    pub action: RecordAction,
    /// Their offsets, in order.
    pub spans: Vec<std::ops::Range<Offset>>,
}

/// One partition of a share group at its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedShare {
    /// First offset of the partition.
    pub log_start: Offset,
    /// End of what members may read.
    pub high_watermark: Offset,
    /// About when the record at the start offset was written, in ms since 1970. `None` without lag.
    pub start_timestamp_ms: Option<i64>,
    /// `None` if the state is not in memory: no member has fetched lately, and none holds a record.
    pub view: Option<PartitionView>,
}
