//! OffsetCommit and TxnOffsetCommit, whose responses are alike.

use bytes::{Bytes, BytesMut};
use chronik_model::codec::kafka::{self, Limit};
use chronik_model::{ErrorCode, fields};

use super::{BY_ID_VERSION, ById, Encoded, NOT_THROTTLED_MS, SENT, TXN_BY_ID_VERSION};
use crate::ApiKey;
use crate::api::{Api, Versions};
use crate::schema::{self, messages};
use crate::wire::{MAX_PARTITIONS, WireError};

/// Offsets to be kept for a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitRequest<'a> {
    /// The group.
    pub group_id: &'a str,
    /// Generation of a classic group, or member epoch of a consumer group; -1 for no member.
    pub generation_or_epoch: i32,
    /// Empty for commits by no member.
    pub member_id: &'a str,
    /// Static membership (KIP-345).
    pub group_instance_id: Option<&'a str>,
    /// Topics in the order of the request.
    pub topics: Vec<ById<CommitPartition<'a>>>,
}

/// Offsets to be kept for a group if a transaction commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnCommitRequest<'a> {
    /// Of the producer.
    pub transactional_id: &'a str,
    /// The group.
    pub group_id: &'a str,
    /// The producer.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// As in [`CommitRequest`].
    pub generation_or_epoch: i32,
    /// As in [`CommitRequest`].
    pub member_id: &'a str,
    /// As in [`CommitRequest`].
    pub group_instance_id: Option<&'a str>,
    /// Topics in the order of the request.
    pub topics: Vec<ById<CommitPartition<'a>>>,
}

/// The offset of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitPartition<'a> {
    /// The partition.
    pub index: i32,
    /// Next offset to consume.
    pub offset: i64,
    /// Leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// Any text.
    pub metadata: Option<&'a str>,
}

/// A [`CommitRequest`] as a client sends it.
pub type EncodedCommit = Encoded<{ ApiKey::OffsetCommit.code() }>;

/// The answer, as a client reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitResponse {
    /// The delay that a quota asks for, in ms.
    pub throttle_time_ms: i32,
    /// An error for each partition, by index.
    pub topics: Vec<ById<(i32, ErrorCode)>>,
}

fields! { kafka:
    struct CommitResponse { throttle_time_ms, topics }
    struct CommitRequest<'a> { group_id, generation_or_epoch, member_id, group_instance_id, topics }
    struct TxnCommitRequest<'a> {
        transactional_id, group_id, producer_id, producer_epoch, generation_or_epoch, member_id, group_instance_id, topics,
    }
    struct CommitPartition<'a> { index, offset, leader_epoch, metadata }
}

messages!(@one CommitResponse 1 10 10 Limit::Elements(MAX_PARTITIONS));

impl Api for EncodedCommit {
    type Response = CommitResponse;
    const KEY: i16 = ApiKey::OffsetCommit.code();
    const NAME: &'static str = ApiKey::OffsetCommit.name();
    const CHANGES: bool = true;
    const VERSIONS: Versions = SENT;
}

impl<'a> CommitRequest<'a> {
    /// For a client.
    #[must_use]
    pub fn encode(&self) -> EncodedCommit {
        Encoded(schema::encode(self, BY_ID_VERSION))
    }

    /// Reads the body of a request. Bytes behind its end are passed over, as in older versions.
    ///
    /// # Errors
    /// The first malformed field, or more topics and partitions than anybody commits at once.
    pub fn decode(body: &'a Bytes) -> Result<Self, WireError> {
        schema::decode(body, BY_ID_VERSION)
    }
}

impl<'a> TxnCommitRequest<'a> {
    /// Reads the body of a request.
    ///
    /// # Errors
    /// As [`CommitRequest::decode`].
    pub fn decode(body: &'a Bytes) -> Result<Self, WireError> {
        schema::decode(body, TXN_BY_ID_VERSION)
    }
}

/// The body of a response: an error for each partition, by index.
#[must_use]
pub fn encode_commit_response(topics: &[ById<(i32, ErrorCode)>]) -> BytesMut {
    schema::encode(&(NOT_THROTTLED_MS, topics), BY_ID_VERSION)
}
