//! ShareFetch (API 78) and ShareAcknowledge (API 79), v1 and v2.

use bytes::Bytes;
use chronik_model::codec::Encode;
use chronik_model::codec::kafka::{self, Limit, Records};
use chronik_model::{TopicId, fields};

use crate::fetch::FetchResponseFrame;
use crate::frame::{FrameTooLong, seal_frame, start_frame};
use crate::header::write_response_header;
use crate::messages::MAX_FIELDS;
use crate::schema::{AllTags, Tags, messages};

/// The session epoch that opens a session.
pub const OPENING_EPOCH: i32 = 0;
/// The session epoch that closes it.
pub const CLOSING_EPOCH: i32 = -1;

/// A tagged field of Chronik's own in a ShareFetch, without content. A forwarding listener sends the request, and has checked
/// its epoch. The request names all partitions to fetch from.
pub const FORWARDED_TAG: u32 = 10_000;
/// Another one without content: the forwarding listener asks other nodes too, so this one lends no last attempt.
pub const COMPANY_TAG: u32 = 10_001;

/// `share_acquire_mode`: whole batches are acquired.
pub const BATCH_OPTIMIZED: i8 = 0;
/// `share_acquire_mode`: no more than `max_records` are acquired.
pub const RECORD_LIMIT: i8 = 1;

/// The values of `acknowledge_types`.
pub mod acknowledge {
    /// The offset has no record.
    pub const GAP: i8 = 0;
    /// The record is processed.
    pub const ACCEPT: i8 = 1;
    /// The record is to be delivered again.
    pub const RELEASE: i8 = 2;
    /// The record can not be processed.
    pub const REJECT: i8 = 3;
    /// The member needs more time; from v2 on.
    pub const RENEW: i8 = 4;
}

/// Acknowledges records, and acquires more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareFetchRequest {
    pub group_id: Option<String>,
    pub member_id: Option<String>,
    pub share_session_epoch: i32,
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_records: i32,
    pub batch_size: i32,
    pub share_acquire_mode: i8,
    pub is_renew_ack: bool,
    pub topics: Vec<ShareTopic>,
    pub forgotten_topics_data: Vec<ForgottenTopic>,
    pub tags: Tags,
}

impl Default for ShareFetchRequest {
    fn default() -> Self {
        Self {
            group_id: None,
            member_id: None,
            share_session_epoch: 0,
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: i32::MAX,
            max_records: 0,
            batch_size: 0,
            share_acquire_mode: 0,
            is_renew_ack: false,
            topics: Vec::new(),
            forgotten_topics_data: Vec::new(),
            tags: Tags::new(),
        }
    }
}

/// Acknowledges records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAcknowledgeRequest {
    pub group_id: Option<String>,
    pub member_id: Option<String>,
    pub share_session_epoch: i32,
    pub is_renew_ack: bool,
    pub topics: Vec<ShareTopic>,
}

/// A topic of either request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareTopic {
    pub topic_id: TopicId,
    pub partitions: Vec<SharePartition>,
}

/// A partition of either request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SharePartition {
    pub partition_index: i32,
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// Offsets, both ends inclusive, with one [type](acknowledge) for all or one for each.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcknowledgementBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    pub acknowledge_types: Vec<i8>,
}

/// Partitions that leave the session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ForgottenTopic {
    pub topic_id: TopicId,
    pub partitions: Vec<i32>,
}

/// The answer to a [`ShareFetchRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareFetchResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    pub error_message: Option<String>,
    pub acquisition_lock_timeout_ms: i32,
    pub responses: Vec<FetchedTopic>,
    pub node_endpoints: Vec<ShareEndpoint>,
}

/// A topic of a [`ShareFetchResponse`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchedTopic {
    pub topic_id: TopicId,
    pub partitions: Vec<FetchedPartition>,
}

/// A partition of a [`ShareFetchResponse`]. `records` may hold records that are not acquired.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchedPartition {
    pub partition_index: i32,
    pub error_code: i16,
    pub error_message: Option<String>,
    pub acknowledge_error_code: i16,
    pub acknowledge_error_message: Option<String>,
    pub current_leader: ShareLeader,
    pub records: Bytes,
    pub acquired_records: Vec<AcquiredRecords>,
}

/// Offsets that the member holds now, both ends inclusive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcquiredRecords {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_count: i16,
}

/// The answer to a [`ShareAcknowledgeRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAcknowledgeResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    pub error_message: Option<String>,
    pub acquisition_lock_timeout_ms: i32,
    pub responses: Vec<AcknowledgedTopic>,
    pub node_endpoints: Vec<ShareEndpoint>,
}

/// A topic of a [`ShareAcknowledgeResponse`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcknowledgedTopic {
    pub topic_id: TopicId,
    pub partitions: Vec<AcknowledgedPartition>,
}

/// A partition of a [`ShareAcknowledgeResponse`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcknowledgedPartition {
    pub partition_index: i32,
    pub error_code: i16,
    pub error_message: Option<String>,
    pub current_leader: ShareLeader,
}

/// Where the partition is led now. It has a meaning with NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH only.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareLeader {
    pub leader_id: i32,
    pub leader_epoch: i32,
}

/// Where to reach a node that a [`ShareLeader`] names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareEndpoint {
    pub node_id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

fields! { kafka:
    bare ShareFetchRequest {
        group_id, member_id, share_session_epoch, max_wait_ms, min_bytes, max_bytes, max_records, batch_size,
        share_acquire_mode (versions 2.., else 0), is_renew_ack (versions 2.., else false), topics,
        forgotten_topics_data, tags with AllTags,
    }
    struct ShareAcknowledgeRequest {
        group_id, member_id, share_session_epoch, is_renew_ack (versions 2.., else false), topics,
    }
    struct ShareTopic { topic_id, partitions }
    struct SharePartition { partition_index, acknowledgement_batches }
    struct AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
    struct ForgottenTopic { topic_id, partitions }
    struct ShareFetchResponse {
        throttle_time_ms, error_code, error_message, acquisition_lock_timeout_ms, responses, node_endpoints,
    }
    struct FetchedTopic { topic_id, partitions }
    struct FetchedPartition {
        partition_index, error_code, error_message, acknowledge_error_code, acknowledge_error_message, current_leader,
        records with Records, acquired_records,
    }
    struct AcquiredRecords { first_offset, last_offset, delivery_count }
    struct ShareAcknowledgeResponse {
        throttle_time_ms, error_code, error_message, acquisition_lock_timeout_ms (versions 2.., else 0), responses,
        node_endpoints,
    }
    struct AcknowledgedTopic { topic_id, partitions }
    struct AcknowledgedPartition { partition_index, error_code, error_message, current_leader }
    struct ShareLeader { leader_id, leader_epoch }
    struct ShareEndpoint { node_id, host, port, rack }
}

messages! {
    ShareFetchRequest => ShareFetchResponse, 1..=2, Limit::Structs(MAX_FIELDS);
    ShareAcknowledgeRequest => ShareAcknowledgeResponse, 1..=2, Limit::Structs(MAX_FIELDS);
}

impl ShareFetchResponse {
    /// The whole frame around records that stay where they are. `records_lens` has their bytes for each partition, in
    /// order. The field `records` is not looked at.
    ///
    /// # Errors
    /// [`FrameTooLong`] beyond 2 GiB.
    pub fn frame(
        &self,
        version: i16,
        correlation_id: i32,
        records_lens: impl Iterator<Item = usize>,
    ) -> Result<FetchResponseFrame, FrameTooLong> {
        const USUAL_BYTES: usize = 256;
        let mut frame = start_frame(USUAL_BYTES);
        write_response_header(&mut frame, 1, correlation_id);
        let mut cuts: Vec<_> = records_lens.map(|length| (0, length)).collect();
        let mut out = kafka::Writer::new(&mut frame, version, true);
        out.leave_out_records(&mut cuts);
        self.write(&mut out);
        cuts.retain(|&(position, length)| position > 0 && length > 0);
        seal_frame(&mut frame, cuts.iter().map(|cut| cut.1).sum())?;
        Ok(FetchResponseFrame::around(frame.freeze(), &cuts))
    }
}
