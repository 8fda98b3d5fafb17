//! WriteShareGroupState (API 85), ReadShareGroupStateSummary (API 87) and DescribeShareGroupOffsets (API 90), v0 and v1.

use chronik_model::TopicId;

use crate::schema::{messages, structs};

structs! {
    /// A leader stores the state of its share-partitions.
    WriteShareGroupStateRequest {
        group_id: String,
        topics: Vec<WriteStateTopic>,
    }

    /// A topic of a [`WriteShareGroupStateRequest`].
    WriteStateTopic {
        topic_id: TopicId,
        partitions: Vec<WriteStatePartition>,
    }

    /// A partition of a [`WriteShareGroupStateRequest`].
    WriteStatePartition {
        partition: i32,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 = -1; since 1,
        state_batches: Vec<StateBatch>,
        ..tags
    }

    /// Offsets in one state, both ends inclusive.
    StateBatch {
        first_offset: i64,
        last_offset: i64,
        delivery_state: i8,
        delivery_count: i16,
    }

    /// The answer to a [`WriteShareGroupStateRequest`].
    WriteShareGroupStateResponse {
        results: Vec<WrittenTopic>,
    }

    /// A topic of a [`WriteShareGroupStateResponse`].
    WrittenTopic {
        topic_id: TopicId,
        partitions: Vec<WrittenPartition>,
    }

    /// A partition of a [`WriteShareGroupStateResponse`].
    WrittenPartition {
        partition: i32,
        error_code: i16,
        error_message: Option<String>,
    }

    /// Asks for start offsets, and fences nobody.
    ReadShareGroupStateSummaryRequest {
        group_id: String,
        topics: Vec<SummaryTopic>,
    }

    /// A topic of a [`ReadShareGroupStateSummaryRequest`].
    SummaryTopic {
        topic_id: TopicId,
        partitions: Vec<SummaryPartition>,
    }

    /// A partition of a [`ReadShareGroupStateSummaryRequest`].
    SummaryPartition {
        partition: i32,
        leader_epoch: i32,
    }

    /// The answer to a [`ReadShareGroupStateSummaryRequest`].
    ReadShareGroupStateSummaryResponse {
        results: Vec<SummarizedTopic>,
    }

    /// A topic of a [`ReadShareGroupStateSummaryResponse`].
    SummarizedTopic {
        topic_id: TopicId,
        partitions: Vec<SummarizedPartition>,
    }

    /// A partition of a [`ReadShareGroupStateSummaryResponse`].
    SummarizedPartition {
        partition: i32,
        error_code: i16,
        error_message: Option<String>,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 = -1; since 1,
        ..tags
    }

    /// Asks where share groups stand.
    DescribeShareGroupOffsetsRequest {
        groups: Vec<OffsetsGroup>,
    }

    /// A group of a [`DescribeShareGroupOffsetsRequest`]. Without topics it stands for all of them.
    OffsetsGroup {
        group_id: String,
        topics: Option<Vec<OffsetsTopic>>,
    }

    /// A topic of a [`DescribeShareGroupOffsetsRequest`].
    OffsetsTopic {
        topic_name: String,
        partitions: Vec<i32>,
    }

    /// The answer to a [`DescribeShareGroupOffsetsRequest`].
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    /// A group of a [`DescribeShareGroupOffsetsResponse`].
    DescribedGroup {
        group_id: String,
        topics: Vec<DescribedTopic>,
        error_code: i16,
        error_message: Option<String>,
    }

    /// A topic of a [`DescribeShareGroupOffsetsResponse`].
    DescribedTopic {
        topic_name: String,
        topic_id: TopicId,
        partitions: Vec<DescribedPartition>,
    }

    /// A partition of a [`DescribeShareGroupOffsetsResponse`].
    DescribedPartition {
        partition_index: i32,
        start_offset: i64,
        leader_epoch: i32,
        lag: i64 = -1; since 1,
        error_code: i16,
        error_message: Option<String>,
        ..tags
    }
}

messages! {
    WriteShareGroupStateRequest => WriteShareGroupStateResponse, 0..=1;
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, 0..=1;
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, 0..=1;
}
