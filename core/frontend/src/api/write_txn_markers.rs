//! WriteTxnMarkers (API 27), v1 and v2: ends a transaction in partitions that this node leads.
//!
//! - Coordinators on other nodes send it, and so does an administrator who aborts a hanging transaction (KIP-664). The
//!   first need ClusterAction, the second Alter on the cluster.
//! - An administrator's marker gets INVALID_REQUEST if its coordinator epoch could fence the producer's coordinator.
//! - v2 names the protocol of the transaction, which decides the epochs that a marker may have (KIP-1228).
//! - A partition is answered when its marker is below the high watermark. The answer has one entry for each marker of the
//!   request, in its order.

use bytes::Bytes;
use chronik_messages::{PartitionAnswer, PartitionOp, SentMarker};
use chronik_model::batch::Marker;
use chronik_model::rights::Operation::{Alter, ClusterAction};
use chronik_model::{ErrorCode, PartitionIndex, TopicPartition};
use chronik_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use chronik_protocol::messages::{ProducerId, TopicName, WriteTxnMarkersResponse};
use chronik_protocol::{TopicRef, markers};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, find_topic, led_partition, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let asked = markers::decode(request.body, request.version)?;
    // The audit log hears of administrators, and not of each marker of a node.
    let is_allowed =
        context.has(ClusterAction, Resource::CLUSTER) || context.allows(Alter, Resource::CLUSTER);
    let mut ops = Vec::new();
    let mut response = WriteTxnMarkersResponse::default();
    for addressed in asked {
        let (marker, dispatch) = (addressed.marker, addressed.dispatch);
        let mut result = |name: &str, index: i32| {
            let found = match is_allowed {
                true => place(context, &marker, name, index),
                false => Err(ErrorCode::ClusterAuthorizationFailed),
            };
            let op = || PartitionOp::WriteMarker(Box::new(SentMarker { marker, dispatch }));
            ops.extend(found.ok().map(|partition| (partition, op())));
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(found.err().unwrap_or(ErrorCode::None).code())
        };
        let topics = addressed.topics.into_iter().map(|(name, indexes)| {
            let partitions = indexes.into_iter().map(|index| result(name, index));
            WritableTxnMarkerTopicResult::default()
                .with_name(TopicName(text(name)))
                .with_partitions(partitions.collect())
        });
        response.markers.push(
            WritableTxnMarkerResult::default()
                .with_producer_id(ProducerId(marker.producer_id.0))
                .with_topics(topics.collect()),
        );
    }
    let reply = ReplyTo::new(request);
    if ops.is_empty() {
        return reply.encode(&response).map(Outcome::Reply);
    }
    let after = move |_: &Context<'_>, answers| finish(reply, response, answers);
    Ok(Outcome::Partitions(ops, Box::new(after)))
}

/// The results of a response, in the order of the request.
pub(super) fn results(
    response: &mut WriteTxnMarkersResponse,
) -> impl Iterator<Item = &mut WritableTxnMarkerPartitionResult> {
    let topics = response.markers.iter_mut().flat_map(|it| &mut it.topics);
    topics.flat_map(|topic| &mut topic.partitions)
}

fn place(
    context: &Context<'_>,
    marker: &Marker,
    name: &str,
    index: i32,
) -> Result<TopicPartition, ErrorCode> {
    let topic = find_topic(context.view, TopicRef::Name(name))?;
    let partition = led_partition(context.view, topic, PartitionIndex(index))?;
    if marker.producer_id.0 < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    if marker.producer_epoch.0 < 0 {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    Ok(partition)
}

/// The partitions without an error so far are those that were asked.
fn finish(
    reply: ReplyTo,
    mut response: WriteTxnMarkersResponse,
    answers: Vec<PartitionAnswer>,
) -> Result<Bytes, HandlerError> {
    let mut answers = answers.into_iter();
    for result in results(&mut response).filter(|it| it.error_code == ErrorCode::None.code()) {
        let answer = answers.next().ok_or(HandlerError::UnexpectedAnswer)?;
        result.error_code = answer.marker_result().code();
    }
    reply.encode(&response)
}
