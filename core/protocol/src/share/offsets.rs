//! DescribeShareGroupOffsets (API 90), v0 and v1.

use chronik_model::TopicId;

use crate::schema::{messages, structs};

structs! {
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
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, 0..=1;
}
