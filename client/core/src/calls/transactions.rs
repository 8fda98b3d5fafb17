//! Producers and their transactions (KIP-98, KIP-664).

use chronik_model::{ProducerEpoch, ProducerId};
use chronik_protocol::messages::describe_producers_request::TopicRequest;
pub use chronik_protocol::messages::describe_producers_response::ProducerState;
pub use chronik_protocol::messages::describe_transactions_response::TransactionState;
use chronik_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use chronik_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest, WriteTxnMarkersRequest,
};

use super::{ByPartition, PartitionName, by_partition, by_topic, text, unless, wire_name};
use crate::error::check;
use crate::{Answer, TypedCall};

/// The id and the epoch of a new idempotent producer.
pub fn init_producer() -> TypedCall<InitProducerIdRequest, Answer<(ProducerId, ProducerEpoch)>> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(i32::MAX);
    TypedCall::new(request, |it| {
        let id = ProducerId(it.producer_id.0);
        check(it.error_code, None).map(|()| (id, ProducerEpoch(it.producer_epoch)))
    })
}

/// The producers that the leader of these partitions remembers.
pub fn describe_producers(
    partitions: &[PartitionName],
) -> TypedCall<DescribeProducersRequest, ByPartition<Vec<ProducerState>>> {
    let partitions = partitions.iter().map(|it| (it.0.as_str(), it.1.0));
    let topics = by_topic(partitions, |name, indexes| {
        TopicRequest::default()
            .with_name(name)
            .with_partition_indexes(indexes)
    });
    let request = DescribeProducersRequest::default().with_topics(topics);
    TypedCall::new(request, |response| {
        let topics = response.topics.into_iter();
        by_partition(topics.map(|it| (it.name, it.partitions)), |it| {
            let producers = unless(it.error_code, it.active_producers);
            (it.partition_index, producers)
        })
    })
}

/// The transactional ids that one broker coordinates, with one of these producer ids and states. An empty list allows all.
pub fn list_transactions(
    producers: &[i64],
    states: &[&str],
) -> TypedCall<ListTransactionsRequest, Answer<Vec<String>>> {
    let request = ListTransactionsRequest::default()
        .with_producer_id_filters(producers.iter().map(|it| (*it).into()).collect())
        .with_state_filters(states.iter().map(|it| text(it)).collect());
    TypedCall::new(request, |response| {
        check(response.error_code, None)?;
        let states = response.transaction_states.iter();
        Ok(states.map(|it| it.transactional_id.to_string()).collect())
    })
}

/// The states of these transactional ids, each with its error code.
pub fn describe_transactions(
    ids: &[String],
) -> TypedCall<DescribeTransactionsRequest, Vec<TransactionState>> {
    let ids = ids.iter().map(|it| text(it).into()).collect();
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    TypedCall::new(request, |it| it.transaction_states)
}

/// Fences the producer of a transactional id. While its open transaction is being aborted, the answer is `CONCURRENT_TRANSACTIONS`.
pub fn fence_producer(id: &str, timeout_ms: i32) -> TypedCall<InitProducerIdRequest, Answer> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(id).into()))
        .with_transaction_timeout_ms(timeout_ms);
    TypedCall::new(request, |it| check(it.error_code, None))
}

/// Writes an abort marker into one partition, without the coordinator. The epochs are those of [`describe_producers`].
pub fn abort_transaction(
    (topic, index): &PartitionName,
    producer: (ProducerId, ProducerEpoch),
    coordinator_epoch: i32,
) -> TypedCall<WriteTxnMarkersRequest, ByPartition<()>> {
    let topic = WritableTxnMarkerTopic::default()
        .with_name(wire_name(topic))
        .with_partition_indexes(vec![index.0]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer.0.0.into())
        .with_producer_epoch(producer.1.0)
        // It is -1 before the producer's first marker. A higher one would fence the real coordinator.
        .with_coordinator_epoch(coordinator_epoch.max(0))
        .with_transaction_result(false)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    TypedCall::new(request, |response| {
        let topics = response.markers.into_iter().flat_map(|it| it.topics);
        by_partition(topics.map(|it| (it.name, it.partitions)), |it| {
            (it.partition_index, unless(it.error_code, ()))
        })
    })
}
