//! Requests about all partitions of a topic, to the node that leads them. Each fails with the first error code.

use std::net::SocketAddr;
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::Bytes;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    FetchRequest, FetchResponse, FindCoordinatorRequest, FindCoordinatorResponse, GroupId,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListOffsetsRequest,
    ListOffsetsResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse, ProduceRequest, ProduceResponse, TopicName,
};

use crate::wire::{Connection, succeeded, text};

/// For anything that a server has to do.
pub(crate) const DEADLINE: Duration = Duration::from_secs(300);
/// The type of a topic in requests about settings.
const TOPIC_RESOURCE: i8 = 2;

/// Its name, and the number of its partitions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Topic(pub(crate) &'static str, pub(crate) i32);

impl Topic {
    /// Returns the batch's offset.
    pub(crate) fn produce(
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
    pub(crate) fn fetch(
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
            .with_max_bytes(50 << 20)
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
    pub(crate) fn records(self, of: &mut Connection) -> io::Result<f64> {
        self.offsets(of, -1)
    }

    /// The sum of what ListOffsets gives for a time. A partition without such an offset is an error.
    pub(crate) fn offsets(self, of: &mut Connection, time: i64) -> io::Result<f64> {
        let partition = |index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_timestamp(time)
        };
        let topic = ListOffsetsTopic::default()
            .with_name(self.name())
            .with_partitions((0..self.1).map(partition).collect());
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![topic]);
        let answer: ListOffsetsResponse = of.call(ApiKey::ListOffsets, 9, &request)?;
        let found = answer.topics.iter().flat_map(|it| &it.partitions);
        sum(found.map(|it| (it.error_code, it.offset)))
    }

    /// Commits one offset for all partitions.
    pub(crate) fn commit(self, to: &mut Connection, group: &str, offset: i64) -> io::Result<()> {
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
    pub(crate) fn committed(self, of: &mut Connection, group: &str) -> io::Result<f64> {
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

    /// Changes settings.
    pub(crate) fn set(self, to: &mut Connection, config: &[(&str, &str)]) -> io::Result<()> {
        let entry = |(key, value): &(&str, &str)| {
            AlterableConfig::default()
                .with_name(text(key))
                .with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(self.0))
            .with_configs(config.iter().map(entry).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let answer: IncrementalAlterConfigsResponse =
            to.call(ApiKey::IncrementalAlterConfigs, 1, &request)?;
        succeeded(answer.responses.first().map(|it| it.error_code))
    }

    /// Begins to move the first partition to these nodes.
    pub(crate) fn reassign(self, to: &mut Connection, nodes: &[i32]) -> io::Result<()> {
        let replicas = nodes.iter().copied().map(BrokerId).collect();
        let topic = ReassignableTopic::default()
            .with_name(self.name())
            .with_partitions(vec![
                ReassignablePartition::default().with_replicas(Some(replicas)),
            ]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let answer: AlterPartitionReassignmentsResponse =
            to.call(ApiKey::AlterPartitionReassignments, 1, &request)?;
        let found = answer.responses.iter().find_map(|it| it.partitions.first());
        succeeded(found.map(|it| it.error_code))
    }

    /// The replicas of the first partition that are in sync.
    pub(crate) fn in_sync(self, of: &mut Connection) -> io::Result<Vec<i32>> {
        let topics = of.metadata(Some(self.0))?.topics;
        let found = topics.iter().find_map(|it| it.partitions.first());
        succeeded(found.map(|it| it.error_code))?;
        Ok(found
            .iter()
            .flat_map(|it| &it.isr_nodes)
            .map(|it| it.0)
            .collect())
    }

    fn name(self) -> TopicName {
        TopicName(text(self.0))
    }
}

/// Asks until there is an answer.
pub(crate) fn wait_for<T>(
    address: SocketAddr,
    what: &str,
    ask: impl Fn(&mut Connection) -> io::Result<T>,
) -> Result<T, String> {
    let began = Instant::now();
    loop {
        match Connection::open(address).and_then(|mut it| ask(&mut it)) {
            Ok(found) => return Ok(found),
            Err(error) if began.elapsed() > DEADLINE => {
                return Err(format!("{what}: not within {DEADLINE:?}: {error}"));
            }
            // How long it takes may be a figure.
            Err(_early) => thread::sleep((began.elapsed() / 20).min(Duration::from_millis(20))),
        }
    }
}

/// Fails on a smaller value.
pub(crate) fn at_least(value: f64, least: f64) -> io::Result<f64> {
    let short = || io::Error::other(format!("{value} of {least}"));
    (value >= least).then_some(value).ok_or_else(short)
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
