//! ShareFetch (API 78) and ShareAcknowledge (API 79), v1 and v2.

use bytes::Bytes;
use chronik_model::TopicId;

use crate::fetch::FetchResponseFrame;
use crate::frame::{FrameTooLong, seal_frame, start_frame};
use crate::header::write_response_header;
use crate::schema::{Output, Wire, messages, structs};

/// The session epoch that opens a session.
pub const OPENING_EPOCH: i32 = 0;
/// The session epoch that closes it.
pub const CLOSING_EPOCH: i32 = -1;

/// A tagged field of Chronik's own in a ShareFetch, without content. A forwarding listener sends the request, and has checked
/// its epoch. The request names all partitions to fetch from.
pub const FORWARDED_TAG: u32 = 10_000;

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

structs! {
    /// Acknowledges records, and acquires more.
    ShareFetchRequest {
        group_id: Option<String>,
        member_id: Option<String>,
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode: i8; since 2,
        is_renew_ack: bool; since 2,
        topics: Vec<ShareTopic>,
        forgotten_topics_data: Vec<ForgottenTopic>,
        ..tags
    }

    /// Acknowledges records.
    ShareAcknowledgeRequest {
        group_id: Option<String>,
        member_id: Option<String>,
        share_session_epoch: i32,
        is_renew_ack: bool; since 2,
        topics: Vec<ShareTopic>,
    }

    /// A topic of either request.
    ShareTopic {
        topic_id: TopicId,
        partitions: Vec<SharePartition>,
    }

    /// A partition of either request.
    SharePartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    /// Offsets, both ends inclusive, with one [type](acknowledge) for all or one for each.
    AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        acknowledge_types: Vec<i8>,
    }

    /// Partitions that leave the session.
    ForgottenTopic {
        topic_id: TopicId,
        partitions: Vec<i32>,
    }

    /// The answer to a [`ShareFetchRequest`].
    ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<FetchedTopic>,
        node_endpoints: Vec<ShareEndpoint>,
    }

    /// A topic of a [`ShareFetchResponse`].
    FetchedTopic {
        topic_id: TopicId,
        partitions: Vec<FetchedPartition>,
    }

    /// A partition of a [`ShareFetchResponse`]. `records` may hold records that are not acquired.
    FetchedPartition {
        partition_index: i32,
        error_code: i16,
        error_message: Option<String>,
        acknowledge_error_code: i16,
        acknowledge_error_message: Option<String>,
        current_leader: ShareLeader,
        records: Bytes,
        acquired_records: Vec<AcquiredRecords>,
    }

    /// Offsets that the member holds now, both ends inclusive.
    AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }

    /// The answer to a [`ShareAcknowledgeRequest`].
    ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32; since 2,
        responses: Vec<AcknowledgedTopic>,
        node_endpoints: Vec<ShareEndpoint>,
    }

    /// A topic of a [`ShareAcknowledgeResponse`].
    AcknowledgedTopic {
        topic_id: TopicId,
        partitions: Vec<AcknowledgedPartition>,
    }

    /// A partition of a [`ShareAcknowledgeResponse`].
    AcknowledgedPartition {
        partition_index: i32,
        error_code: i16,
        error_message: Option<String>,
        current_leader: ShareLeader,
    }

    /// Where the partition is led now. It has a meaning with NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH only.
    ShareLeader {
        leader_id: i32,
        leader_epoch: i32,
    }

    /// Where to reach a node that a [`ShareLeader`] names.
    ShareEndpoint {
        node_id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
    }
}

messages! {
    ShareFetchRequest => ShareFetchResponse, 1..=2;
    ShareAcknowledgeRequest => ShareAcknowledgeResponse, 1..=2;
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
        mut records_lens: impl Iterator<Item = usize>,
    ) -> Result<FetchResponseFrame, FrameTooLong> {
        const USUAL_BYTES: usize = 256;
        let mut frame = start_frame(USUAL_BYTES);
        write_response_header(&mut frame, 1, correlation_id);
        let mut output = Output::new(&mut frame, version);
        output.apart = Some(&mut records_lens);
        self.write(&mut output);
        let cuts = output.cuts;
        seal_frame(&mut frame, cuts.iter().map(|cut| cut.1).sum())?;
        Ok(FetchResponseFrame::around(frame.freeze(), &cuts))
    }
}
