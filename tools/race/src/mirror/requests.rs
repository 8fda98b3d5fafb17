//! Requests about all partitions of a topic, to a cluster of one node. Each fails with the first error code.

use std::io;

use bytes::Bytes;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    GroupId, ListOffsetsRequest, ListOffsetsResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse, ProduceRequest, ProduceResponse, TopicName,
};

use crate::wire::{Connection, succeeded, text};

/// Its name, and the number of its partitions.
#[derive(Debug, Clone, Copy)]
pub(super) struct Topic(pub(super) &'static str, pub(super) i32);

impl Topic {
    /// Returns the batch's offset.
    pub(super) fn produce(
        self,
        to: &mut Connection,
        partition: i32,
        batch: Bytes,
    ) -> io::Result<i64> {
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(self.name())
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let answer: ProduceResponse = to.call(ApiKey::Produce, 9, &request)?;
        let found = answer
            .responses
            .iter()
            .find_map(|it| it.partition_responses.first());
        succeeded(found.map(|it| it.error_code)).map(|()| found.map_or(-1, |it| it.base_offset))
    }

    /// Waits a little for batches at these offsets. Returns them by partition.
    pub(super) fn fetch(
        self,
        from: &mut Connection,
        offsets: &[i64],
    ) -> io::Result<Vec<(usize, Bytes)>> {
        let partitions = (0..).zip(offsets).map(|(index, offset)| {
            FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(*offset)
                .with_partition_max_bytes(1 << 20)
        });
        let topic = FetchTopic::default()
            .with_topic(self.name())
            .with_partitions(partitions.collect());
        let request = FetchRequest::default()
            .with_max_wait_ms(100)
            .with_min_bytes(1)
            .with_max_bytes(8 << 20)
            .with_topics(vec![topic]);
        let answer: FetchResponse = from.call(ApiKey::Fetch, 12, &request)?;
        let found = answer.responses.into_iter().flat_map(|it| it.partitions);
        let batches = found.map(|it| {
            succeeded(Some(it.error_code))?;
            Ok((
                it.partition_index.unsigned_abs() as usize,
                it.records.unwrap_or_default(),
            ))
        });
        batches.collect()
    }

    /// The sum of the high watermarks.
    pub(super) fn records(self, of: &mut Connection) -> io::Result<f64> {
        let latest = |index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_timestamp(-1)
        };
        let topic = ListOffsetsTopic::default()
            .with_name(self.name())
            .with_partitions((0..self.1).map(latest).collect());
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![topic]);
        let answer: ListOffsetsResponse = of.call(ApiKey::ListOffsets, 5, &request)?;
        let found = answer.topics.iter().flat_map(|it| &it.partitions);
        sum(found.map(|it| (it.error_code, it.offset)))
    }

    /// Commits one offset for all partitions.
    pub(super) fn commit(self, to: &mut Connection, group: &str, offset: i64) -> io::Result<()> {
        // This creates the topic of the offsets.
        let find = FindCoordinatorRequest::default().with_key(text(group));
        to.call::<FindCoordinatorResponse>(ApiKey::FindCoordinator, 2, &find)?;
        let partition = |index| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(self.name())
            .with_partitions((0..self.1).map(partition).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(vec![topic]);
        let answer: OffsetCommitResponse = to.call(ApiKey::OffsetCommit, 7, &request)?;
        let found = answer.topics.iter().flat_map(|it| &it.partitions);
        sum(found.map(|it| (it.error_code, 0))).map(drop)
    }

    /// The sum of a group's offsets. Fails unless it has one for each partition.
    pub(super) fn committed(self, of: &mut Connection, group: &str) -> io::Result<f64> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(self.name())
            .with_partition_indexes((0..self.1).collect());
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(Some(vec![topic]));
        let answer: OffsetFetchResponse = of.call(ApiKey::OffsetFetch, 5, &request)?;
        succeeded(Some(answer.error_code))?;
        let found = answer.topics.iter().flat_map(|it| &it.partitions);
        sum(found.map(|it| (it.error_code, it.committed_offset)))
    }

    fn name(self) -> TopicName {
        TopicName(text(self.0))
    }
}

/// Of offsets, each with its error code.
fn sum(offsets: impl Iterator<Item = (i16, i64)>) -> io::Result<f64> {
    let offsets = offsets.map(|(code, offset)| {
        succeeded(Some(code))?;
        u32::try_from(offset)
            .map(f64::from)
            .map_err(io::Error::other)
    });
    offsets.sum()
}
