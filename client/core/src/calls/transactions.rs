//! Producers and their transactions (KIP-98, KIP-664).

use chronik_model::{ProducerEpoch, ProducerId};
use chronik_protocol::messages::describe_producers_request::TopicRequest;
pub use chronik_protocol::messages::describe_producers_response::ProducerState;
pub use chronik_protocol::messages::describe_transactions_response::TransactionState;
use chronik_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest,
};

use super::{ByPartition, PartitionName, by_partition, by_topic, text, unless};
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

/// The transactional ids that one broker coordinates: those with these producer ids, or without any all.
pub fn list_transactions(
    producers: &[i64],
) -> TypedCall<ListTransactionsRequest, Answer<Vec<String>>> {
    let producers = producers.iter().map(|it| (*it).into()).collect();
    list_ids(ListTransactionsRequest::default().with_producer_id_filters(producers))
}

/// Those whose transaction is open and not decided.
pub fn list_ongoing_transactions() -> TypedCall<ListTransactionsRequest, Answer<Vec<String>>> {
    list_ids(ListTransactionsRequest::default().with_state_filters(vec![text("Ongoing")]))
}

fn list_ids(
    request: ListTransactionsRequest,
) -> TypedCall<ListTransactionsRequest, Answer<Vec<String>>> {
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
