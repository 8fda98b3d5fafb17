//! Shares (API 10013): the unfinished records of a share group, as the leaders of its partitions know them.
//!
//! It needs Describe on the group and on each topic. ShareDetails (10015) has the same request, and also tells of delay and
//! order. CancelRecords (10016) and ChangeRecords (10018) need Read on both. [`Field`] encodes and decodes requests and answers.

pub use chronik_model::codec::field::Field;
use chronik_model::codec::own::{self, LongList};
use chronik_model::share_change::{ParkedSpan, RecordAction, StandingSpan};
use chronik_model::{ErrorCode, NodeId, Offset, ShareSummary, TopicId, TopicPartition, fields};

/// Of a partition in the answer to DescribeShareGroupOffsets: a [`SummaryTag`], if the group has a delay, or waiting or lost
/// records there.
pub const SUMMARY_TAG: u32 = 10_000;

/// Of the same, from feature version 4 on: [`chronik_model::GivenUpSpans`], if the group has given up records there.
pub const GIVEN_UP_TAG: u32 = 10_005;

/// Most spans of a [`ChangeRequest`].
pub const MAX_SPANS: usize = 1_000;

/// The stored figures, and the group's delay in ms.
pub type SummaryTag = (ShareSummary, Option<i64>);

/// The `trouble` of a partition whose leader can keep no further record in a back-off.
pub const FULL_OF_BACKOFFS: &str = "too many records are in a back-off";

/// The question to one leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharesRequest {
    /// Who is asked. A forwarding listener passes Shares on to that node, and ShareDetails to each leader.
    pub node: NodeId,
    /// The group.
    pub group: String,
    /// Partitions that the node leads, each with the start offset that is stored for it, or -1.
    pub partitions: Vec<(TopicPartition, Offset)>,
    /// The most ranges that are wanted of each partition, from its start offset on.
    pub max_ranges: u32,
}

/// The answer, in the order of the request's partitions.
pub type SharesResponse = Result<Vec<Result<SharedPartition, ErrorCode>>, ErrorCode>;

/// The answer to ShareDetails.
pub type DetailsResponse = Result<Vec<Result<(SharedPartition, Details), ErrorCode>>, ErrorCode>;

/// One partition of the group. While no member reads it, its leader may have no state, and then counts nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SharedPartition {
    /// About when the first unfinished record was written, plus the group's delay, in ms since 1970.
    pub start_timestamp_ms: Option<i64>,
    /// Records that members hold.
    pub held: u64,
    /// Records that wait for the end of a back-off.
    pub delayed: u64,
    /// Records that retention took before they were finished, since the leader has loaded the state.
    pub expired: u64,
    /// Records that wait to be written as dead letters.
    pub dead_letters: u64,
    /// Why they can not be written, or [`FULL_OF_BACKOFFS`].
    pub trouble: Option<String>,
    /// Unfinished records that the leader has in memory, by offset, without those that wait for their key.
    pub ranges: Vec<RecordRange>,
}

/// Neighbouring records in one state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordRange {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// How often they were delivered.
    pub attempts: i16,
    /// What they wait for.
    pub state: RangeState,
}

/// What unfinished records wait for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RangeState {
    /// For the next fetch.
    Available,
    /// For an acknowledgement.
    Held {
        /// The id of the member that has them.
        member: String,
        /// Time until the lock ends, in ms.
        left_ms: i64,
    },
    /// For the end of a back-off.
    Delayed {
        /// Time until then, in ms.
        left_ms: i64,
    },
    /// For the write of their dead letters.
    Archiving,
}

/// Which records wait for their time or for their key, while the leader has the state. Each list has at most `max_ranges` entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Details {
    /// Whether records of aborted transactions are left out.
    pub is_read_committed: bool,
    /// Records that wait for another record of their key.
    pub blocked: u64,
    /// Of the keys with the most such records: the first unfinished offset, and how many are behind it.
    pub blocking_keys: Vec<(Offset, u64)>,
    /// Where the next 100 records become due.
    pub next_blocks: Vec<WaitingBlock>,
    /// The first offset and the end of spans in those blocks whose records do not wait, because they are cancelled.
    pub cancelled: Vec<(Offset, Offset)>,
}

/// Offsets among which the records behind a cursor wait for their time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitingBlock {
    /// The first offset.
    pub start: Offset,
    /// The offset behind the last.
    pub end: Offset,
    /// Records up to this timestamp were due, in ms since 1970.
    pub cursor_ms: i64,
    /// No waiting record has an earlier timestamp, in ms since 1970.
    pub earliest_ms: i64,
}

/// Finishes records without delivering them. The answer is an [`ErrorCode`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CancelRequest {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first offset.
    pub start: Offset,
    /// The offset behind the last.
    pub end: Offset,
}

/// Looks at records, cancels them, or has them run now. It is served from feature version 4 on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeRequest {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// Another topic of that name is not meant, unless this is [`TopicId::ZERO`].
    pub topic_id: TopicId,
    /// The partition.
    pub partition: i32,
    /// What is done.
    pub action: RecordAction,
    /// The first offset and the end of each span, in order. Only a look may go beyond the end of the log.
    pub spans: Vec<(Offset, Offset)>,
}

/// The answer to ChangeRecords.
pub type ChangeResponse = Result<Standings, ErrorCode>;

/// How records stood before a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standings {
    /// Whether records of aborted transactions are left out.
    pub is_read_committed: bool,
    /// All offsets of the request that the log has, in order.
    pub spans: Vec<StandingSpan>,
    /// The records that wait in the log for their keys, sorted by hash.
    pub parked: Vec<ParkedSpan>,
}

fields! { own:
    struct ChangeRequest { group, topic, topic_id, partition, action, spans }
    struct Standings { is_read_committed, spans with LongList, parked with LongList }
    struct Details { is_read_committed, blocked, blocking_keys, next_blocks, cancelled }
    struct WaitingBlock { start, end, cursor_ms, earliest_ms }
    struct CancelRequest { group, topic, partition, start, end }
    struct SharesRequest { node, group, partitions, max_ranges }
    struct SharedPartition { start_timestamp_ms, held, delayed, expired, dead_letters, trouble, ranges }
    struct RecordRange { first, last, attempts, state }
    enum RangeState { 0 => Available, 1 => Held { member, left_ms }, 2 => Delayed { left_ms }, 3 => Archiving }
}
