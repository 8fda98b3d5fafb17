//! AddPartitionsToTxn (API 24), v0 to v5: partitions join a transaction (KIP-98).
//!
//! - Up to v3 it comes from a producer of protocol 1, which needs Write on the transactional id and on each topic. No producer
//!   may add an internal topic. v2 knows PRODUCER_FENCED (KIP-588).
//! - From v4 it comes from a broker, which needs ClusterAction. It asks for many transactions at once, and may ask only whether
//!   the partitions have joined (KIP-890). The results are in the order of the request.
//! - All partitions of a transaction join, or none: beside one that is refused, the others are OPERATION_NOT_ATTEMPTED.

use std::sync::Arc;

use chronik_coordinator::{AddPartitions, Joining, TxnPartition, TxnRequest, TxnResponse};
use chronik_model::rights::Operation::{ClusterAction, Write};
use chronik_model::{ErrorCode, PartitionIndex, TopicName};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use chronik_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use chronik_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, DecodeError, MAX_FIELDS,
};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, decode, find_topic};
use super::transactions::{self, Answer};
use super::{Context, HandlerError, Outcome, Request};

const FENCED_VERSION: i16 = 2;
/// The first version that brokers send.
pub(super) const BROKERS_VERSION: i16 = 4;

/// One transaction of a request.
struct Asked {
    transaction: AddPartitionsToTxnTransaction,
    /// A code for each partition, if one of them is refused before the coordinator is asked.
    refused: Option<Vec<ErrorCode>>,
}

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let is_of_broker = reply.version >= BROKERS_VERSION;
    let all = transactions_of(decode(request)?, is_of_broker)?;
    if is_of_broker && let Err(error) = context.require(ClusterAction, Resource::CLUSTER) {
        let response = AddPartitionsToTxnResponse::default().with_error_code(error.code());
        return Ok(Outcome::Reply(reply.encode(&response)?));
    }
    let checked = all.into_iter().map(|it| check(context, it, is_of_broker));
    let (asked, questions): (Vec<_>, Vec<_>) = checked.unzip();
    transactions::ask_each(context, questions, move |_, answers| {
        let answered = asked.into_iter().zip(answers);
        let results = answered.map(|(asked, answer)| result(asked, answer, reply.version));
        let mut response = AddPartitionsToTxnResponse::default();
        if is_of_broker {
            response.results_by_transaction = results.collect();
        } else {
            let topics = results.flat_map(|result| result.topic_results);
            response.results_by_topic_v3_and_below = topics.collect();
        }
        reply.encode(&response)
    })
}

fn transactions_of(
    body: AddPartitionsToTxnRequest,
    is_of_broker: bool,
) -> Result<Vec<AddPartitionsToTxnTransaction>, DecodeError> {
    let all = if is_of_broker {
        body.transactions
    } else {
        let only = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(body.v3_and_below_transactional_id)
            .with_producer_id(body.v3_and_below_producer_id)
            .with_producer_epoch(body.v3_and_below_producer_epoch)
            .with_topics(body.v3_and_below_topics);
        vec![only]
    };
    let topics = all.iter().flat_map(|transaction| &transaction.topics);
    if topics.map(|topic| topic.partitions.len()).sum::<usize>() > MAX_FIELDS {
        return Err(DecodeError::TooManyFields);
    }
    Ok(all)
}

fn check(
    context: &Context<'_>,
    transaction: AddPartitionsToTxnTransaction,
    is_of_broker: bool,
) -> (Asked, Result<TxnRequest, ErrorCode>) {
    let id = Resource::transactional_id(&transaction.transactional_id);
    let allowed = (!is_of_broker).then(|| context.require(Write, id));
    let mut refused = None;
    let question = allowed.unwrap_or(Ok(())).and_then(|()| {
        let found = partitions(context, &transaction, is_of_broker);
        if found.iter().any(Result::is_err) {
            let code = |it: Result<_, _>| it.err().unwrap_or(ErrorCode::OperationNotAttempted);
            refused = Some(found.into_iter().map(code).collect());
            return Err(ErrorCode::OperationNotAttempted);
        }
        Ok(TxnRequest::AddPartitions(AddPartitions {
            transactional_id: transaction.transactional_id.as_str().into(),
            producer: transactions::producer(transaction.producer_id, transaction.producer_epoch),
            partitions: found.into_iter().flatten().collect(),
            joining: match (is_of_broker, transaction.verify_only) {
                (false, _) => Joining::ByClient,
                (true, true) => Joining::Verify,
                (true, false) => Joining::ByPartition,
            },
        }))
    });
    let asked = Asked {
        transaction,
        refused,
    };
    (asked, question)
}

/// Each partition of a transaction, or why it can not join.
fn partitions(
    context: &Context<'_>,
    transaction: &AddPartitionsToTxnTransaction,
    is_of_broker: bool,
) -> Vec<Result<TxnPartition, ErrorCode>> {
    let mut all = Vec::new();
    for asked in &transaction.topics {
        let name = asked.name.as_str();
        let topic = if is_of_broker {
            find_topic(context.view, TopicRef::Name(name))
        } else if TopicName::new(name).is_ok_and(|name| name.is_internal()) {
            Err(ErrorCode::TopicAuthorizationFailed)
        } else {
            context.topic(Write, TopicRef::Name(name))
        };
        let name: Arc<str> = name.into();
        all.extend(asked.partitions.iter().map(|index| {
            let index = PartitionIndex(*index);
            let found = topic?.partition(index);
            found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let topic = Arc::clone(&name);
            Ok(TxnPartition { topic, index })
        }));
    }
    all
}

fn result(asked: Asked, answer: Answer, version: i16) -> AddPartitionsToTxnResult {
    let (codes, of_all) = match answer {
        Ok(TxnResponse::Added(codes)) => (codes, ErrorCode::UnknownServerError),
        Ok(_) => (Vec::new(), ErrorCode::UnknownServerError),
        Err(error) => (asked.refused.unwrap_or_default(), error),
    };
    let mut codes = codes.into_iter();
    let mut partition = |index| {
        let error = codes.next().unwrap_or(of_all);
        AddPartitionsToTxnPartitionResult::default()
            .with_partition_index(index)
            .with_partition_error_code(transactions::code(error, version >= FENCED_VERSION))
    };
    let topics = asked.transaction.topics.into_iter().map(|topic| {
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name)
            .with_results_by_partition(topic.partitions.into_iter().map(&mut partition).collect())
    });
    AddPartitionsToTxnResult::default()
        .with_topic_results(topics.collect())
        .with_transactional_id(asked.transaction.transactional_id)
}
