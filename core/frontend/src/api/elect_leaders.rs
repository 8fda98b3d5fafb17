//! ElectLeaders (API 43), v0 to v2 (KIP-183, KIP-460): moves leadership to preferred replicas, or
//! to any replica where nobody leads.
//!
//! - v0 knows preferred replicas only and has no error of its own, v1 adds the election type.
//! - An unclean election takes the best log of the replicas that run.
//! - Null partitions mean all of them, of which those that need no election are left out.

use bytes::Bytes;
use chronik_controller::{ControllerRequest, ElectLeaders, PartitionImage, RequestError};
use chronik_messages::error_code::refusal;
use chronik_model::{ErrorCode, PartitionIndex, TopicPartition};
use chronik_protocol::messages::elect_leaders_request::TopicPartitions;
use chronik_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use chronik_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};

use super::support::{Decided, ReplyTo, decode, partition_results, text, topic_id_of, verdict};
use super::{Context, HandlerError, Outcome, Request};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: ElectLeadersRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let is_unclean = body.election_type == UNCLEAN;
    if !is_unclean && body.election_type != PREFERRED {
        let message = format!("there is no election type {}", body.election_type);
        let refused = Err(refusal(ErrorCode::InvalidRequest, message));
        return respond(
            reply_to,
            body.topic_partitions.unwrap_or_default(),
            &refused,
        )
        .map(Outcome::Reply);
    }
    let topics = body
        .topic_partitions
        .unwrap_or_else(|| in_need(context, is_unclean));
    let partitions = topics.iter().flat_map(|asked| {
        let topic_id = topic_id_of(context.view, asked.topic.as_str());
        let indexes = asked.partitions.iter().copied().map(PartitionIndex);
        indexes.map(move |partition| TopicPartition {
            topic_id,
            partition,
        })
    });
    let partitions: Vec<_> = partitions.collect();
    let count = partitions.len();
    Ok(Outcome::Controller(
        ControllerRequest::ElectLeaders(ElectLeaders {
            partitions,
            is_unclean,
        }),
        Box::new(move |_context, reply| {
            respond(reply_to, topics, &partition_results(reply, count)?)
        }),
    ))
}

/// All partitions that need an election of this type.
fn in_need(context: &Context<'_>, is_unclean: bool) -> Vec<TopicPartitions> {
    let needs = |state: &PartitionImage| {
        state.leader.is_none() || (!is_unclean && state.leader.as_ref() != state.replicas.first())
    };
    let topics = context.view.image.topics().map(|topic| {
        let partitions = (0..)
            .zip(&topic.partitions)
            .filter(|(_, state)| needs(state));
        TopicPartitions::default()
            .with_topic(TopicName(text(topic.name.as_str())))
            .with_partitions(partitions.map(|(index, _)| index).collect())
    });
    topics
        .filter(|topic| !topic.partitions.is_empty())
        .collect()
}

/// An error of the whole request is also that of each partition.
pub(super) fn respond(
    reply_to: ReplyTo,
    asked: Vec<TopicPartitions>,
    results: &Result<Vec<Decided>, RequestError>,
) -> Result<Bytes, HandlerError> {
    let of_all = verdict(results);
    let mut response = ElectLeadersResponse::default();
    if reply_to.version > 0 {
        response.error_code = of_all.0;
    }
    let mut verdicts = results
        .iter()
        .flatten()
        .map(verdict)
        .chain(std::iter::repeat(of_all));
    let topics = asked.into_iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .iter()
                .zip(&mut verdicts)
                .map(|(index, (code, message))| {
                    PartitionResult::default()
                        .with_partition_id(*index)
                        .with_error_code(code)
                        .with_error_message(message)
                });
        ReplicaElectionResult::default()
            .with_partition_result(partitions.collect())
            .with_topic(topic.topic)
    });
    reply_to.encode(&response.with_replica_election_results(topics.collect()))
}
