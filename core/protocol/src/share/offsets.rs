//! DescribeShareGroupOffsets (API 90), v0 and v1.

use chronik_model::codec::kafka::{self, Limit};
use chronik_model::{TopicId, fields};

use crate::messages::MAX_FIELDS;
use crate::schema::{AllTags, Tags, messages};

/// Asks where share groups stand.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribeShareGroupOffsetsRequest {
    pub groups: Vec<OffsetsGroup>,
}

/// A group of a [`DescribeShareGroupOffsetsRequest`]. Without topics it stands for all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetsGroup {
    pub group_id: String,
    pub topics: Option<Vec<OffsetsTopic>>,
}

/// A topic of a [`DescribeShareGroupOffsetsRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetsTopic {
    pub topic_name: String,
    pub partitions: Vec<i32>,
}

/// The answer to a [`DescribeShareGroupOffsetsRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribeShareGroupOffsetsResponse {
    pub throttle_time_ms: i32,
    pub groups: Vec<DescribedGroup>,
}

/// A group of a [`DescribeShareGroupOffsetsResponse`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribedGroup {
    pub group_id: String,
    pub topics: Vec<DescribedTopic>,
    pub error_code: i16,
    pub error_message: Option<String>,
}

/// A topic of a [`DescribeShareGroupOffsetsResponse`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribedTopic {
    pub topic_name: String,
    pub topic_id: TopicId,
    pub partitions: Vec<DescribedPartition>,
}

/// A partition of a [`DescribeShareGroupOffsetsResponse`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedPartition {
    pub partition_index: i32,
    pub start_offset: i64,
    pub leader_epoch: i32,
    pub lag: i64,
    pub error_code: i16,
    pub error_message: Option<String>,
    pub tags: Tags,
}

impl Default for DescribedPartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            start_offset: 0,
            leader_epoch: 0,
            lag: -1,
            error_code: 0,
            error_message: None,
            tags: Tags::new(),
        }
    }
}

fields! { kafka:
    struct DescribeShareGroupOffsetsRequest { groups }
    struct OffsetsGroup { group_id, topics }
    struct OffsetsTopic { topic_name, partitions }
    struct DescribeShareGroupOffsetsResponse { throttle_time_ms, groups }
    struct DescribedGroup { group_id, topics, error_code, error_message }
    struct DescribedTopic { topic_name, topic_id, partitions }
    bare DescribedPartition {
        partition_index, start_offset, leader_epoch, lag (versions 1.., else -1), error_code, error_message,
        tags with AllTags,
    }
}

messages! {
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, 0..=1, Limit::Structs(MAX_FIELDS);
}
