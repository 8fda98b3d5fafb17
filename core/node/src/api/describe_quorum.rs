//! DescribeQuorum (API 55), v0 to v2 (KIP-595): who votes on the cluster's metadata.
//!
//! - Every node answers by the last entry that it has applied. The log ends of other voters are -1, which is unknown.
//!   So is the leader, if another term had begun by then.
//! - v1 adds times (KIP-836), v2 messages, and the nodes that vote (KIP-853). They have no listeners for clients.
//! - Anything but partition 0 of `__cluster_metadata` is UNKNOWN_TOPIC_OR_PARTITION.

use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::messages::describe_quorum_response::{
    Node, PartitionData, ReplicaState, TopicData,
};
use chronik_protocol::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName,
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
    let topics = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let index = asked.partition_index;
            match describe(context, reply.version, &topic.topic_name, index) {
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
        let node = |id: &NodeId| Node::default().with_node_id(BrokerId(id.0));
        response.with_nodes(context.view.voters.iter().map(node).collect())
    } else {
        response
    };
    Ok(Outcome::Reply(reply.encode(&response)?))
}

fn describe(
    context: &Context<'_>,
    version: i16,
    topic: &TopicName,
    index: i32,
) -> Result<PartitionData, ErrorCode> {
    if topic.as_str() != METADATA_TOPIC || index != METADATA_PARTITION {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let image = &context.view.image;
    let leader = BrokerId(context.view.controller.map_or(-1, |id| id.0));
    // Entries count from 1: the end is one behind the last one.
    let end = image.offset().0.saturating_add(1);
    let voter = |id: &NodeId| {
        let is_own = *id == context.view.node_id;
        let is_timed = version >= 1 && is_own && context.view.controller == Some(*id);
        ReplicaState::default()
            .with_replica_id(BrokerId(id.0))
            .with_log_end_offset(if is_own { end } else { UNKNOWN })
            .with_last_fetch_timestamp(UNKNOWN)
            .with_last_caught_up_timestamp(if is_timed {
                context.now.wall_ms
            } else {
                UNKNOWN
            })
    };
    Ok(PartitionData::default()
        .with_partition_index(index)
        .with_error_message(None)
        .with_leader_id(leader)
        .with_leader_epoch(i32::try_from(image.term()).unwrap_or(i32::MAX))
        .with_high_watermark(end)
        .with_current_voters(context.view.voters.iter().map(voter).collect()))
}
