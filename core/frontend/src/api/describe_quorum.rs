//! DescribeQuorum (API 55), v0 to v2 (KIP-595): who votes on the cluster's metadata.
//!
//! - Learners are Kafka's observers. Log ends and times come from the controller. Without one, the node answers by the last
//!   entry that it has applied, and says -1 for what it does not know.
//! - v1 adds times (KIP-836), v2 messages, directory ids, and the addresses of the voters (KIP-853).
//! - Anything but partition 0 of `__cluster_metadata` is UNKNOWN_TOPIC_OR_PARTITION.

use bytes::Bytes;
use chronik_controller::{ControllerReply, ControllerRequest, LogPosition, Member};
use chronik_messages::ClusterView;
use chronik_model::{ErrorCode, NodeId, Now, TopicId};
use chronik_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use chronik_protocol::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName, uuid,
};

use super::support::{ReplyTo, decode, text};
use super::{Context, HandlerError, Outcome, Request};

const METADATA_TOPIC: &str = chronik_model::TopicName::CLUSTER_METADATA;
const METADATA_PARTITION: i32 = 0;
/// An offset or a time that this node does not know.
const UNKNOWN: i64 = -1;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeQuorumRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    if context.view.image.members().is_none() {
        return answer((context.view, context.now), reply, body, &[]).map(Outcome::Reply);
    }
    Ok(Outcome::Controller(
        ControllerRequest::DescribeQuorum,
        Box::new(move |context, described| {
            if let ControllerReply::DescribeQuorum(positions) = described {
                answer((context.view, context.now), reply, body, &positions)
            } else {
                answer((context.view, context.now), reply, body, &[])
            }
        }),
    ))
}

/// `positions` are those that the controller knows.
pub(super) fn answer(
    (view, now): (&ClusterView, Now),
    reply: ReplyTo,
    body: DescribeQuorumRequest,
    positions: &[LogPosition],
) -> Result<Bytes, HandlerError> {
    let topics = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let index = asked.partition_index;
            match describe(
                (view, now),
                reply.version,
                &topic.topic_name,
                index,
                positions,
            ) {
                Ok(described) => described,
                Err(error) => PartitionData::default()
                    .with_error_message(Some(text("the quorum has one partition only")))
                    .with_partition_index(index)
                    .with_error_code(error.code()),
            }
        });
        let partitions = partitions.collect();
        TopicData::default()
            .with_topic_name(topic.topic_name)
            .with_partitions(partitions)
    });
    let topics: Vec<TopicData> = topics.collect();
    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let names_voters = partitions.any(|one| !one.current_voters.is_empty());
    let response = DescribeQuorumResponse::default()
        .with_error_message(None)
        .with_topics(topics);
    let response = if reply.version >= 2 && names_voters {
        let node = |id: &NodeId| {
            let listener = member(view, *id).map(|it| {
                Listener::default()
                    .with_name(text("CONTROLLER"))
                    .with_host(text(it.quorum.host.as_str()))
                    .with_port(it.quorum.port)
            });
            Node::default()
                .with_node_id(BrokerId(id.0))
                .with_listeners(listener.into_iter().collect())
        };
        response.with_nodes(view.voters.iter().map(node).collect())
    } else {
        response
    };
    reply.encode(&response)
}

fn member(view: &ClusterView, node_id: NodeId) -> Option<&Member> {
    view.image.members()?.get(node_id)
}

fn describe(
    (view, now): (&ClusterView, Now),
    version: i16,
    topic: &TopicName,
    index: i32,
    positions: &[LogPosition],
) -> Result<PartitionData, ErrorCode> {
    if topic.as_str() != METADATA_TOPIC || index != METADATA_PARTITION {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let image = &view.image;
    let leader = BrokerId(view.controller.map_or(-1, |id| id.0));
    // Entries count from 1: the end is one behind the last one.
    let end = image.offset().0.saturating_add(1);
    let replica = |id: &NodeId| {
        let mut state = ReplicaState::default()
            .with_replica_id(BrokerId(id.0))
            .with_log_end_offset(UNKNOWN);
        let (mut heard_ms, mut caught_up_ms) = (UNKNOWN, UNKNOWN);
        if let Some(position) = positions.iter().find(|it| it.node_id == *id && it.end > 0) {
            state.log_end_offset = 1_i64.saturating_add_unsigned(position.end);
            heard_ms = now.wall_ms.saturating_sub_unsigned(position.silent_ms);
            if state.log_end_offset >= end {
                caught_up_ms = heard_ms;
            }
        } else if *id == view.node_id {
            state.log_end_offset = end;
            if view.controller == Some(*id) {
                caught_up_ms = now.wall_ms;
            }
        }
        if version >= 1 {
            (state.last_fetch_timestamp, state.last_caught_up_timestamp) = (heard_ms, caught_up_ms);
        }
        if let Some(directory) = member(view, *id)
            .and_then(|it| it.directory)
            .filter(|_| version >= 2)
        {
            state.replica_directory_id = uuid(TopicId(directory.0));
        }
        state
    };
    let members = image.members().into_iter().flat_map(|it| &it.nodes);
    let observers = members
        .filter(|it| !it.is_voter)
        .map(|it| replica(&it.node_id));
    Ok(PartitionData::default()
        .with_partition_index(index)
        .with_error_message(None)
        .with_leader_id(leader)
        .with_leader_epoch(i32::try_from(image.term()).unwrap_or(i32::MAX))
        .with_high_watermark(end)
        .with_current_voters(view.voters.iter().map(replica).collect())
        .with_observers(observers.collect()))
}
