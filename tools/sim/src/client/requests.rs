//! The requests about topics that several scripts send. They have a topic's name and its id, and the version picks one.

use bytes::Bytes;
use chronik_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use chronik_protocol::messages::describe_producers_request::TopicRequest;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::fetch_response::PartitionData;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::produce_response::PartitionProduceResponse;
use chronik_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteRecordsRequest, DeleteTopicsRequest, DescribeProducersRequest, FetchRequest,
    FetchResponse, IncrementalAlterConfigsRequest, ListOffsetsRequest, ListOffsetsResponse,
    ProduceRequest, ProduceResponse, StrBytes, TopicName, uuid,
};

use super::catalog::Partition;

/// The name and the value of a setting.
pub(crate) type Config = (&'static str, String);

pub(crate) const fn topic_name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

/// Makes one entry of neighbours that are of the same topic. `topic` gets the first of their partitions.
pub(crate) fn by_topic<P, T>(
    parts: impl IntoIterator<Item = (Partition, P)>,
    topic: impl Fn(Partition, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(Partition, Vec<P>)> = Vec::new();
    for (it, part) in parts {
        match topics.last_mut() {
            Some((first, parts)) if (first.topic, first.id) == (it.topic, it.id) => {
                parts.push(part)
            }
            _ => topics.push((it, vec![part])),
        }
    }
    topics.into_iter().map(|it| topic(it.0, it.1)).collect()
}

/// The same for entries that list indexes.
pub(crate) fn indexes_by_topic<T>(
    partitions: &[Partition],
    topic: impl Fn(Partition, Vec<i32>) -> T,
) -> Vec<T> {
    by_topic(partitions.iter().map(|it| (*it, it.index)), topic)
}

/// With `acks=all`.
pub(crate) fn produce(batches: Vec<(Partition, Bytes)>, timeout_ms: i32) -> ProduceRequest {
    let parts = batches.into_iter().map(|(it, batch)| {
        let part = PartitionProduceData::default().with_index(it.index);
        (it, part.with_records(Some(batch)))
    });
    let topics = by_topic(parts, |it, parts| {
        let topic = TopicProduceData::default().with_partition_data(parts);
        topic.with_name(it.name()).with_topic_id(uuid(it.id))
    });
    let request = ProduceRequest::default().with_topic_data(topics);
    request.with_acks(-1).with_timeout_ms(timeout_ms)
}

/// The answer for each batch.
pub(crate) fn produced(reply: &ProduceResponse) -> impl Iterator<Item = &PartitionProduceResponse> {
    let topics = reply.responses.iter();
    topics.flat_map(|it| &it.partition_responses)
}

/// Fetches up to `max_bytes` of each partition.
pub(crate) fn fetch_all(
    positions: &[(Partition, i64)],
    max_bytes: i32,
    leader_epoch: impl Fn(Partition) -> i32,
) -> FetchRequest {
    let parts = positions.iter().map(|&(it, position)| {
        let part = FetchPartition::default()
            .with_partition(it.index)
            .with_current_leader_epoch(leader_epoch(it))
            .with_fetch_offset(position);
        (it, part.with_partition_max_bytes(max_bytes))
    });
    FetchRequest::default().with_topics(by_topic(parts, |it, parts| {
        let topic = FetchTopic::default().with_partitions(parts);
        topic.with_topic(it.name()).with_topic_id(uuid(it.id))
    }))
}

/// The same for one partition, without a leader epoch.
pub(crate) fn fetch(partition: Partition, position: i64, max_bytes: i32) -> FetchRequest {
    fetch_all(&[(partition, position)], max_bytes, |_| -1)
}

/// The answer to [`fetch`].
pub(crate) fn fetched(mut reply: FetchResponse) -> Option<PartitionData> {
    reply.responses.pop()?.partitions.pop()
}

/// `timestamp` is in ms since 1970, or [`EARLIEST`] or [`LATEST`].
pub(crate) fn list_offsets(partitions: &[Partition], timestamp: i64) -> ListOffsetsRequest {
    let part = || ListOffsetsPartition::default().with_timestamp(timestamp);
    let part = |it: &Partition| (*it, part().with_partition_index(it.index));
    let topics = by_topic(partitions.iter().map(part), |it, parts| {
        let topic = ListOffsetsTopic::default().with_name(it.name());
        topic.with_partitions(parts)
    });
    let request = ListOffsetsRequest::default().with_topics(topics);
    request.with_replica_id(BrokerId(-1))
}

/// Error and offset of each partition, in the order of the request.
pub(crate) fn listed(reply: &ListOffsetsResponse) -> Vec<(i16, i64)> {
    let parts = reply.topics.iter().flat_map(|topic| &topic.partitions);
    parts.map(|part| (part.error_code, part.offset)).collect()
}

/// With the default number of replicas.
pub(crate) fn new_topic(name: &'static str, partitions: i32, configs: &[Config]) -> CreatableTopic {
    let configs = configs.iter().cloned().map(|(key, value)| {
        let config = CreatableTopicConfig::default().with_name(key.into());
        config.with_value(Some(value.into()))
    });
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(-1)
        .with_configs(configs.collect())
}

pub(crate) fn create_topics(topics: Vec<CreatableTopic>, timeout_ms: i32) -> CreateTopicsRequest {
    let request = CreateTopicsRequest::default().with_topics(topics);
    request.with_timeout_ms(timeout_ms)
}

/// By name, so up to version 5.
pub(crate) fn delete_topic(name: &'static str, timeout_ms: i32) -> DeleteTopicsRequest {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]);
    request.with_timeout_ms(timeout_ms)
}

pub(crate) fn grow(name: &'static str, count: i32, timeout_ms: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default().with_name(topic_name(name));
    CreatePartitionsRequest::default()
        .with_topics(vec![topic.with_count(count).with_assignments(None)])
        .with_timeout_ms(timeout_ms)
}

pub(crate) fn delete_records(of: Partition, before: i64, timeout_ms: i32) -> DeleteRecordsRequest {
    let part = DeleteRecordsPartition::default().with_partition_index(of.index);
    let topic = DeleteRecordsTopic::default().with_partitions(vec![part.with_offset(before)]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic.with_name(of.name())]);
    request.with_timeout_ms(timeout_ms)
}

/// Moves a partition to the nodes with these ids. `None` cancels its move.
pub(crate) fn reassign(
    partition: Partition,
    nodes: Option<Vec<i32>>,
) -> AlterPartitionReassignmentsRequest {
    let part = ReassignablePartition::default()
        .with_partition_index(partition.index)
        .with_replicas(nodes.map(|it| it.into_iter().map(BrokerId).collect()));
    let topic = ReassignableTopic::default().with_name(partition.name());
    let topic = topic.with_partitions(vec![part]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

/// Sets these settings of resources of one type, and leaves their others.
pub(crate) fn set_configs(
    resource_type: i8,
    resources: Vec<(StrBytes, Vec<Config>)>,
) -> IncrementalAlterConfigsRequest {
    let config = |(key, value): Config| {
        let config = AlterableConfig::default().with_name(key.into());
        config.with_value(Some(value.into()))
    };
    let resources = resources.into_iter().map(|(name, configs)| {
        AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name)
            .with_configs(configs.into_iter().map(config).collect())
    });
    IncrementalAlterConfigsRequest::default().with_resources(resources.collect())
}

pub(crate) fn describe_producers(partition: Partition) -> DescribeProducersRequest {
    let topic = TopicRequest::default().with_partition_indexes(vec![partition.index]);
    DescribeProducersRequest::default().with_topics(vec![topic.with_name(partition.name())])
}

/// The special timestamps of ListOffsets.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
/// The resource type of topics.
pub(crate) const TOPIC: i8 = 2;
/// The first version of Produce and Fetch with topic ids in place of names.
pub(crate) const FIRST_BY_ID: i16 = 13;
