//! ListPartitionReassignments (API 46), v0 (KIP-455): replicas on the move, as this broker's metadata has them.
//!
//! - Null topics mean all of them. Partitions that do not move or do not exist are left out.
//! - A copy that waits for its turn is among the replicas here, and not in Metadata.
//! - With the tagged field [`RATES_TAG`], a cluster at level 4 adds the traffic that its controller has measured.

use chronik_controller::{ControllerReply, ControllerRequest, TopicImage};
use chronik_model::codec::field::Field;
use chronik_model::{ErrorCode, Level, PartitionIndex};
use chronik_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use chronik_protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, RATES_TAG,
    TopicName,
};

use super::support::{ReplyTo, broker_ids, decode, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: ListPartitionReassignmentsRequest = decode(request)?;
    let image = &context.view.image;
    let topics = match body.topics {
        None => image
            .topics()
            .filter_map(|topic| moves(topic, (0..).take(topic.partitions.len())))
            .collect(),
        Some(asked) => asked
            .into_iter()
            .filter_map(|mut asked| {
                // Repeated indexes would make a large answer of a small request.
                asked.partition_indexes.sort_unstable();
                asked.partition_indexes.dedup();
                moves(
                    image.topic_by_name(asked.name.as_str())?,
                    asked.partition_indexes,
                )
            })
            .collect(),
    };
    let response = ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics);
    let reply_to = ReplyTo::new(request);
    let has_rates = image.members().is_some() && image.level() >= Level::FOUR;
    if !has_rates || !body.unknown_tagged_fields.contains_key(&RATES_TAG) {
        return Ok(Outcome::Reply(reply_to.encode(&response)?));
    }
    Ok(Outcome::Controller(
        ControllerRequest::Rates,
        Box::new(move |_context, reply| reply_to.encode(&with_rates(response, reply))),
    ))
}

fn with_rates(
    response: ListPartitionReassignmentsResponse,
    reply: ControllerReply,
) -> ListPartitionReassignmentsResponse {
    if let ControllerReply::Rates(Some(rates)) = reply {
        return response.with_unknown_tagged_field(RATES_TAG, rates.encode());
    }
    response
        .with_error_code(ErrorCode::RequestTimedOut.code())
        .with_error_message(Some(text("no controller has measured the traffic yet")))
}

fn moves(
    topic: &TopicImage,
    indexes: impl IntoIterator<Item = i32>,
) -> Option<OngoingTopicReassignment> {
    let partitions = indexes.into_iter().filter_map(|index| {
        let state = topic.partition(PartitionIndex(index))?;
        state.moving.is_some().then(|| {
            let replicas = Vec::from_iter(state.target().iter().copied().chain(state.removing()));
            OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(broker_ids(&replicas))
                .with_adding_replicas(state.adding().map(|node| BrokerId(node.0)).collect())
                .with_removing_replicas(state.removing().map(|node| BrokerId(node.0)).collect())
        })
    });
    let partitions: Vec<_> = partitions.collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(TopicName(text(topic.name.as_str())))
            .with_partitions(partitions)
    })
}
