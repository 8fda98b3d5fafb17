//! AlterPartitionReassignments (API 45), v0 to v1 (KIP-455): moves replicas to other brokers.
//!
//! - The answer says that a move has begun. Null replicas cancel it.
//! - A move that a disk has no room for gets `KAFKA_STORAGE_ERROR`.
//! - v1 says whether the replication factor may change (KIP-860), and is told the same back.
//! - The tagged field [`THROTTLE_TAG`] gives the moves a throttle of their own.

use chronik_controller::{ControllerRequest, Reassign, RequestError};
use chronik_messages::error_code::refusal;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicPartition};
use chronik_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use chronik_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, THROTTLE_TAG,
};

use super::support::{Decided, ReplyTo, decode, partition_results, topic_id_of, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: AlterPartitionReassignmentsRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let throttle = match throttle(&body) {
        Ok(throttle) => throttle,
        Err(error) => return Ok(Outcome::Reply(reply_to.encode(&respond(body, Err(error)))?)),
    };
    let partitions = body.topics.iter().flat_map(|topic| {
        let topic_id = topic_id_of(context.view, topic.name.as_str());
        topic.partitions.iter().map(move |asked| {
            let partition = PartitionIndex(asked.partition_index);
            let target = asked
                .replicas
                .as_ref()
                .map(|all| all.iter().map(|it| NodeId(it.0)).collect());
            (
                TopicPartition {
                    topic_id,
                    partition,
                },
                target,
            )
        })
    });
    let reassign = Reassign {
        partitions: partitions.collect(),
        may_change_factor: body.allow_replication_factor_change,
        throttle,
    };
    let count = reassign.partitions.len();
    Ok(Outcome::Controller(
        ControllerRequest::Reassign(reassign),
        Box::new(move |_context, reply| {
            reply_to.encode(&respond(body, partition_results(reply, count)?))
        }),
    ))
}

fn throttle(body: &AlterPartitionReassignmentsRequest) -> Result<Option<u64>, RequestError> {
    let Some(field) = body.unknown_tagged_fields.get(&THROTTLE_TAG) else {
        return Ok(None);
    };
    match field.as_ref().try_into().map(u64::from_be_bytes) {
        Ok(rate @ 1..) => Ok(Some(rate)),
        Ok(0) | Err(_) => Err(refusal(
            ErrorCode::InvalidRequest,
            "the throttle must be a 64-bit number above zero",
        )),
    }
}

fn respond(
    asked: AlterPartitionReassignmentsRequest,
    results: Result<Vec<Decided>, RequestError>,
) -> AlterPartitionReassignmentsResponse {
    let (code, message) = verdict(&results);
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(asked.allow_replication_factor_change)
        .with_error_code(code)
        .with_error_message(message);
    let Ok(results) = results else {
        return response;
    };
    let mut verdicts = results.iter().map(verdict);
    let topics = asked.topics.into_iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .iter()
                .zip(&mut verdicts)
                .map(|(asked, (code, message))| {
                    ReassignablePartitionResponse::default()
                        .with_partition_index(asked.partition_index)
                        .with_error_code(code)
                        .with_error_message(message)
                });
        ReassignableTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    response.with_responses(topics.collect())
}
