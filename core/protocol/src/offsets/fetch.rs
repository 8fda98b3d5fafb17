//! OffsetFetch.

use bytes::{Bytes, BytesMut};
use chronik_model::codec::kafka;
use chronik_model::{ErrorCode, fields};

use super::{BY_ID_VERSION, ById, NOT_THROTTLED_MS};
use crate::schema;
use crate::wire::WireError;

/// A question for offsets of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchRequest<'a> {
    /// The groups in the order of the request.
    pub groups: Vec<FetchGroup<'a>>,
    /// Refuse partitions with offsets of open transactions (KIP-447).
    pub require_stable: bool,
}

/// A question for offsets of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchGroup<'a> {
    /// The group.
    pub group_id: &'a str,
    /// The member that asks, if one does.
    pub member_id: Option<&'a str>,
    /// Its epoch, or -1.
    pub member_epoch: i32,
    /// Topics with partition indexes; none for everything there is.
    pub topics: Option<Vec<ById<i32>>>,
}

/// Offsets of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedGroup {
    /// The group.
    pub group_id: String,
    /// What went wrong for all of it.
    pub error: ErrorCode,
    /// Topics.
    pub topics: Vec<ById<FetchedPartition>>,
}

/// The offset of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedPartition {
    /// The partition.
    pub index: i32,
    /// Next offset to consume; -1 where none is known.
    pub offset: i64,
    /// Leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// As committed.
    pub metadata: String,
    /// What went wrong.
    pub error: ErrorCode,
}

fields! { kafka:
    struct FetchRequest<'a> { groups, require_stable }
    struct FetchGroup<'a> { group_id, member_id, member_epoch, topics }
    struct FetchedGroup { group_id, topics, error }
    struct FetchedPartition { index, offset, leader_epoch, metadata, error }
}

impl<'a> FetchRequest<'a> {
    /// Reads the body of a request. Bytes behind its end are passed over, as in older versions.
    ///
    /// # Errors
    /// The first malformed field, or more groups, topics and partitions than anybody asks for at once.
    pub fn decode(body: &'a Bytes) -> Result<Self, WireError> {
        schema::decode(body, BY_ID_VERSION)
    }
}

/// The body of a response.
#[must_use]
pub fn encode_fetch_response(groups: &[FetchedGroup]) -> BytesMut {
    schema::encode(&(NOT_THROTTLED_MS, groups), BY_ID_VERSION)
}
