//! What the steady client asks.

use bytes::Bytes;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{
    CreateTopicsRequest, FetchRequest, InitProducerIdRequest, MetadataRequest, ProduceRequest,
    StrBytes, TopicName,
};

use super::SteadyTopic;
use super::lane::Lane;

pub(super) const CREATE: (ApiKey, i16) = (ApiKey::CreateTopics, 7);
pub(super) const FETCH: (ApiKey, i16) = (ApiKey::Fetch, 12);
pub(super) const METADATA: (ApiKey, i16) = (ApiKey::Metadata, 12);
pub(super) const PRODUCE: (ApiKey, i16) = (ApiKey::Produce, 9);
pub(super) const PRODUCER_ID: (ApiKey, i16) = (ApiKey::InitProducerId, 4);
const TIMEOUT_MS: i32 = 4_000;
const FETCH_BYTES: i32 = 32 << 10;

pub(super) fn create(topics: &[SteadyTopic]) -> CreateTopicsRequest {
    let config = |(key, value): &(&'static str, String)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(key))
            .with_value(Some(StrBytes::from_string(value.clone())))
    };
    let topic = |topic: &SteadyTopic| {
        CreatableTopic::default()
            .with_name(name(topic.name))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(-1)
            .with_configs(topic.configs.iter().map(config).collect())
    };
    CreateTopicsRequest::default()
        .with_topics(topics.iter().map(topic).collect())
        .with_timeout_ms(TIMEOUT_MS)
}

pub(super) fn metadata(topics: &[SteadyTopic]) -> MetadataRequest {
    let named = |it: &SteadyTopic| MetadataRequestTopic::default().with_name(Some(name(it.name)));
    MetadataRequest::default()
        .with_topics(Some(topics.iter().map(named).collect()))
        .with_allow_auto_topic_creation(false)
}

pub(super) fn producer_id() -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(i32::MAX)
}

pub(super) fn produce(lane: &Lane, batch: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData::default()
        .with_index(lane.partition)
        .with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(name(lane.topic))
        .with_partition_data(vec![partition]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(TIMEOUT_MS)
        .with_topic_data(vec![topic])
}

pub(super) fn fetch(lane: &Lane, position: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(lane.partition)
        .with_current_leader_epoch(lane.leader_epoch)
        .with_fetch_offset(position)
        .with_partition_max_bytes(FETCH_BYTES);
    let topic = FetchTopic::default()
        .with_topic(name(lane.topic))
        .with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_bytes(FETCH_BYTES)
        .with_topics(vec![topic])
}

fn name(topic: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(topic))
}
