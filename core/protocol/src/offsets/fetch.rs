//! OffsetFetch.

use bytes::{Bytes, BytesMut};
use chronik_model::codec::kafka::{self, Limit};
use chronik_model::{ErrorCode, fields};

use super::{BY_ID_VERSION, ById, Encoded, NOT_THROTTLED_MS, SENT};
use crate::ApiKey;
use crate::api::{Api, Versions};
use crate::schema::{self, messages};
use crate::wire::{MAX_PARTITIONS, WireError};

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

/// A [`FetchRequest`] as a client sends it.
pub type EncodedFetch = Encoded<{ ApiKey::OffsetFetch.code() }>;

/// The answer, as a client reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchResponse {
    /// The delay that a quota asks for, in ms.
    pub throttle_time_ms: i32,
    /// In the order of the request.
    pub groups: Vec<FetchedGroup>,
}

fields! { kafka:
    struct FetchResponse { throttle_time_ms, groups }
    struct FetchRequest<'a> { groups, require_stable }
    struct FetchGroup<'a> { group_id, member_id, member_epoch, topics }
    struct FetchedGroup { group_id, topics, error }
    struct FetchedPartition { index, offset, leader_epoch, metadata, error }
}

messages!(@one FetchResponse 1 10 10 Limit::Elements(MAX_PARTITIONS));

impl Api for EncodedFetch {
    type Response = FetchResponse;
    const KEY: i16 = ApiKey::OffsetFetch.code();
    const NAME: &'static str = ApiKey::OffsetFetch.name();
    const CHANGES: bool = false;
    const VERSIONS: Versions = SENT;
}

impl<'a> FetchRequest<'a> {
    /// For a client.
    #[must_use]
    pub fn encode(&self) -> EncodedFetch {
        Encoded(schema::encode(self, BY_ID_VERSION))
    }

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
