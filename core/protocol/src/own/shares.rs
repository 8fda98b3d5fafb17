//! Shares (API 10013): the unfinished records of a share group, as the leaders of its partitions know them.
//!
//! It needs Describe on the group and on each topic. [`Field`] encodes and decodes requests and answers.

pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
use chronik_model::{ErrorCode, NodeId, Offset, TopicPartition, fields};

/// The question to one leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharesRequest {
    /// Who is asked. A forwarding listener passes the request on to that node.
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

/// One partition of the group. While no member reads it, its leader may have no state, and then counts nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SharedPartition {
    /// About when the first unfinished record was written, in ms since 1970.
    pub start_timestamp_ms: Option<i64>,
    /// Records that members hold.
    pub held: u64,
    /// Records that wait for the end of a back-off.
    pub delayed: u64,
    /// Records that retention took before they were finished, since the leader has loaded the state.
    pub expired: u64,
    /// Records that wait to be written as dead letters.
    pub dead_letters: u64,
    /// Why they can not be written.
    pub trouble: Option<String>,
    /// Unfinished records that were delivered before, by offset.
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

fields! { own:
    struct SharesRequest { node, group, partitions, max_ranges }
    struct SharedPartition { start_timestamp_ms, held, delayed, expired, dead_letters, trouble, ranges }
    struct RecordRange { first, last, attempts, state }
    enum RangeState { 0 => Available, 1 => Held { member, left_ms }, 2 => Delayed { left_ms }, 3 => Archiving }
}
