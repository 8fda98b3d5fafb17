//! DescribeProducers (API 61), v0 (KIP-664): the producers that partitions remember, and their open transactions.
//!
//! - Asked of the leader; NOT_LEADER_OR_FOLLOWER elsewhere. A name that no topic can have is
//!   INVALID_TOPIC_EXCEPTION, which other APIs of partitions do not tell from an unknown one.

use chronik_messages::{PartitionAnswer, PartitionOp};
use chronik_model::rights::Operation::Read;
use chronik_model::{ErrorCode, TopicName};
use chronik_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use chronik_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use chronik_storage::log::producers::ProducerSummary;

use super::partitions::{Answered, ByTopic, ask};
use super::support::{ReplyTo, decode, pick, text};
use super::{Context, HandlerError, Outcome, Request};

const NO_TRANSACTION: i64 = -1;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeProducersRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let wanted = body.topics.into_iter().map(|topic| ByTopic {
        name: topic.name,
        partitions: topic
            .partition_indexes
            .into_iter()
            .map(|index| (index, ()))
            .collect(),
    });
    let op = |_: &_, ()| Ok(PartitionOp::Producers);
    let wanted = (Some(Read), wanted.collect());
    let pick = pick!(PartitionAnswer::Producers(producers) => producers);
    ask(context, wanted, op, pick, move |answers| {
        let topics = answers.into_iter().map(topic_response);
        reply.encode(&DescribeProducersResponse::default().with_topics(topics.collect()))
    })
}

fn topic_response(topic: ByTopic<Answered<Vec<ProducerSummary>>>) -> TopicResponse {
    let is_legal = TopicName::new(&topic.name).is_ok();
    let partitions = topic.partitions.into_iter().map(|(index, answer)| {
        let response = PartitionResponse::default()
            .with_partition_index(index)
            .with_error_message(None);
        match answer {
            Err(_) if !is_legal => response
                .with_error_code(ErrorCode::InvalidTopicException.code())
                .with_error_message(Some(text("no topic can have this name"))),
            Err(error @ ErrorCode::TopicAuthorizationFailed) => {
                response.with_error_code(error.code())
            }
            Err(error) => response
                .with_error_code(error.code())
                .with_error_message(Some(text("this broker does not lead such a partition"))),
            Ok(producers) => {
                let producers = producers.into_iter().map(producer_state);
                response.with_active_producers(producers.collect())
            }
        }
    });
    TopicResponse::default()
        .with_name(topic.name)
        .with_partitions(partitions.collect())
}

fn producer_state(producer: ProducerSummary) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(producer.producer_id.0))
        .with_producer_epoch(i32::from(producer.epoch.0))
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_timestamp_ms)
        .with_coordinator_epoch(producer.coordinator_epoch)
        .with_current_txn_start_offset(producer.transaction_start.map_or(NO_TRANSACTION, |it| it.0))
}
