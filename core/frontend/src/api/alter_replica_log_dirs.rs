//! AlterReplicaLogDirs (API 34), v1 to v2 (KIP-113): moves replicas to other directories of this broker.
//!
//! - There is one directory, and every replica is in it already: nothing moves.
//! - Another path is LOG_DIR_NOT_FOUND, a partition that is not on this broker REPLICA_NOT_AVAILABLE.

use std::collections::BTreeMap;

use chronik_model::{ErrorCode, PartitionIndex};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use chronik_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};

use super::describe_log_dirs::directory_of;
use super::support::{ReplyTo, decode, find_topic};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: AlterReplicaLogDirsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let mut results: BTreeMap<TopicName, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for directory in body.dirs {
        let is_known = directory.path.as_str() == directory_of(context);
        for topic in directory.topics {
            let answers = topic.partitions.into_iter().map(|index| {
                let error = if is_known {
                    find(context, &topic.name, PartitionIndex(index))
                } else {
                    ErrorCode::LogDirNotFound
                };
                AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(index)
                    .with_error_code(error.code())
            });
            let answers: Vec<_> = answers.collect();
            results.entry(topic.name).or_default().extend(answers);
        }
    }
    let results = results.into_iter().map(|(name, partitions)| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name)
            .with_partitions(partitions)
    });
    let response = AlterReplicaLogDirsResponse::default().with_results(results.collect());
    Ok(Outcome::Reply(reply.encode(&response)?))
}

/// Whether a replica is here, as an error code.
fn find(context: &Context<'_>, topic: &TopicName, index: PartitionIndex) -> ErrorCode {
    let topic = find_topic(context.view, TopicRef::Name(topic.as_str())).ok();
    let partition = topic.and_then(|topic| topic.partition(index));
    if partition.is_some_and(|partition| partition.replicas.contains(&context.view.node_id)) {
        ErrorCode::None
    } else {
        ErrorCode::ReplicaNotAvailable
    }
}
