//! ListPartitionReassignments (API 46), v0 (KIP-455): replicas on the move, as this broker's metadata has them.
//!
//! Null topics mean all of them. Partitions that do not move or do not exist are left out.

use chronik_controller::TopicImage;
use chronik_model::PartitionIndex;
use chronik_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use chronik_protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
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
    Ok(Outcome::Reply(ReplyTo::new(request).encode(&response)?))
}

fn moves(
    topic: &TopicImage,
    indexes: impl IntoIterator<Item = i32>,
) -> Option<OngoingTopicReassignment> {
    let partitions = indexes.into_iter().filter_map(|index| {
        let state = topic.partition(PartitionIndex(index))?;
        state.moving.is_some().then(|| {
            OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(broker_ids(&state.replicas))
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
