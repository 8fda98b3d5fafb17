//! An administrator: makes the topics, fences a producer, aborts by hand, deletes records, and moves partitions.

use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use chronik_protocol::messages::describe_producers_request::TopicRequest;
use chronik_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use chronik_protocol::messages::{
    self, AlterPartitionReassignmentsRequest, CreateTopicsRequest, CreateTopicsResponse,
    DeleteRecordsRequest, DescribeProducersRequest, DescribeProducersResponse, StrBytes, TopicName,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::auditor::settle;
use super::fetch::{LATEST, list};
use super::producer::{Producer, Protocol};
use super::{FENCED_NAME, writer_name};
use crate::client::dice::Dice;
use crate::client::script::{Call, Client, Target, first_error, topic_name};
use crate::history::{Deed, Part, TxnTopic};

pub(super) async fn run(
    client: &mut Client,
    segment_bytes: u64,
    tiering: &[(&'static str, String)],
) {
    create_topics(client, segment_bytes, tiering).await;
    let mut fencer = Producer::new(writer_name(FENCED_NAME), Protocol::One, false, client);
    while client.may_begin() {
        client.pause(300, 3_000).await;
        match client.dice.between(0, 3) {
            _ if !client.may_begin() => {}
            0 => {
                // As `kafka-transactions.sh forceTerminateTransaction` does it.
                fencer.restart();
                let _may_fail = fencer.begin(client).await;
            }
            1 | 2 if client.brokers > REPLICAS => reassign(client).await,
            _ => delete_records(client).await,
        }
    }
    // The last power cut would hide what hangs in memory only.
    settle(client).await;
}

async fn create_topics(
    client: &mut Client,
    segment_bytes: u64,
    tiering: &[(&'static str, String)],
) {
    let is_cluster = client.brokers > 1;
    let topics = TxnTopic::ALL.map(|topic| {
        let configs = configs(topic, segment_bytes, is_cluster, &mut client.dice);
        let configs = configs
            .into_iter()
            .chain(tiering.to_vec())
            .map(|(key, value)| {
                CreatableTopicConfig::default()
                    .with_name(StrBytes::from_static_str(key))
                    .with_value(Some(StrBytes::from_string(value)))
            });
        CreatableTopic::default()
            .with_name(topic_name(topic))
            .with_num_partitions(topic.partitions())
            .with_replication_factor(-1)
            .with_configs(configs.collect())
    });
    let request = CreateTopicsRequest::default()
        .with_topics(topics.into())
        .with_timeout_ms(30_000);
    let code = |it: &CreateTopicsResponse| {
        let codes = it.topics.iter().map(|topic| topic.error_code);
        let exists = Some(ErrorCode::TopicAlreadyExists);
        first_error(codes.filter(|code| ErrorCode::from_code(*code) != exists))
    };
    loop {
        let call = Call {
            target: Target::Broker(client.any_broker()),
            api: (ApiKey::CreateTopics, 7),
            request: &request,
            refusals: &[],
        };
        if client.ask(&call, code).await.is_ok() {
            return;
        }
        client.sleep(20, 100).await;
    }
}

fn configs(
    topic: TxnTopic,
    segment_bytes: u64,
    is_cluster: bool,
    dice: &mut Dice,
) -> Vec<(&'static str, String)> {
    let mut configs = vec![("retention.ms", "-1".to_owned())];
    let mut bytes = 1 << 10;
    match topic {
        TxnTopic::Input | TxnTopic::Output => bytes = dice.pick(&[bytes, segment_bytes]),
        TxnTopic::Compacted => {
            configs.push(("cleanup.policy", "compact".to_owned()));
            configs.push(("min.cleanable.dirty.ratio", "0.01".to_owned()));
            // A replica that is refilled by two leaders in turn may miss a marker that expires so soon (rule J23).
            if !is_cluster {
                configs.push(("delete.retention.ms", dice.pick(&[0, 500]).to_string()));
            }
        }
        TxnTopic::Cut => {
            let kept = dice.pick(&[-1, 0, 2 << 10]);
            configs.push(("retention.bytes", kept.to_string()));
        }
    }
    configs.push(("segment.bytes", bytes.to_string()));
    configs
}

/// Aborts the open transaction of a producer in one partition, as `kafka-transactions.sh abort` does.
pub(super) async fn abort_by_hand(client: &mut Client, part: Part, id: (i64, i16)) -> Option<()> {
    let topic = TopicRequest::default()
        .with_name(topic_name(part.topic))
        .with_partition_indexes(vec![part.index]);
    let call = Call {
        target: Target::Leader(part),
        api: (ApiKey::DescribeProducers, 0),
        request: &DescribeProducersRequest::default().with_topics(vec![topic]),
        refusals: &[],
    };
    let code = |it: &DescribeProducersResponse| {
        let parts = it.topics.iter().flat_map(|topic| &topic.partitions);
        first_error(parts.map(|part| part.error_code))
    };
    let response = client.ask(&call, code).await.ok()?;
    let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
    let open = parts.flat_map(|part| &part.active_producers).find(|it| {
        (it.producer_id.0, it.producer_epoch) == (id.0, id.1.into())
            && it.current_txn_start_offset >= 0
    })?;
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name(part.topic))
        .with_partition_indexes(vec![part.index]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(open.producer_id)
        .with_producer_epoch(id.1)
        .with_coordinator_epoch(open.coordinator_epoch.max(0))
        .with_topics(vec![topic]);
    let call = Call {
        target: Target::Leader(part),
        api: (ApiKey::WriteTxnMarkers, 1),
        request: &WriteTxnMarkersRequest::default().with_markers(vec![marker]),
        refusals: &[
            ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionCoordinatorFenced,
        ],
    };
    let code = |it: &WriteTxnMarkersResponse| {
        let topics = it.markers.iter().flat_map(|marker| &marker.topics);
        let parts = topics.flat_map(|topic| &topic.partitions);
        first_error(parts.map(|part| part.error_code))
    };
    client.ask(&call, code).await.ok()?;
    client.did(Deed::AbortsByHand);
    Some(())
}

/// Deletes nearly all records, also those of open transactions.
async fn delete_records(client: &mut Client) {
    let part = TxnTopic::Cut.part(0);
    let Ok(end) = list(client, part, LATEST, false).await else {
        return;
    };
    let before = (end - i64::from(client.dice.small(0, 8))).max(0);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(part.topic))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(before)]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let api = (ApiKey::DeleteRecords, 2);
    client.post(&Target::Leader(part), api, &request).await;
}

/// Moves a partition with transactions, or a coordinator.
async fn reassign(client: &mut Client) {
    let mut nodes: Vec<i32> = (1..=i32::from(client.brokers)).collect();
    let dice = &mut client.dice;
    let replicas =
        (0..REPLICAS).map(|_| messages::BrokerId(nodes.swap_remove(dice.index(nodes.len()))));
    let partition = ReassignablePartition::default().with_replicas(Some(replicas.collect()));
    let mut names = TxnTopic::ALL.map(TxnTopic::name).to_vec();
    names.push("__transaction_state");
    let topic = ReassignableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(dice.pick(&names))))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let target = Target::Broker(client.any_broker());
    let api = (ApiKey::AlterPartitionReassignments, 0);
    client.post(&target, api, &request).await;
}

/// Replicas of each partition in a cluster.
const REPLICAS: u16 = 3;
