//! Restore (API 10006, Chronik's own), v0: brings topics of a backup back with their offsets.
//!
//! - `Begin` and `Finish` go to the controller. Between them clients find no leader of the topic.
//! - `Append` and `Trim` go to a partition's leader, and are refused for any other topic than one that is being restored.
//! - Batches keep their offsets, epochs and checksums. Their records are not looked at, as at a follower.

use std::ops::Range;

use bytes::Bytes;
use chronik_controller::{
    ControllerReply, ControllerRequest, CreateTopics, NewTopic, RequestError, Restore, TopicImage,
};
use chronik_messages::error_code::refusal;
use chronik_messages::{PartitionAnswer, PartitionOp, RestoredBatches};
use chronik_model::batch::batches;
use chronik_model::rights::Operation::{Alter, Create, Describe};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, TopicName, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_protocol::own::restore::{
    BeginRestore, DescribedTopic, RestoreRequest, RestoreResponse,
};
use chronik_security::authorizer::Resource;

use super::access::not_allowed;
use super::support::{ReplyTo, find_topic, led_partition, partition_results, results};
use super::{Context, HandlerError, Outcome, Request};

/// Followers take offsets in this range.
const OFFSETS: Range<i64> = 0..i64::MAX / 4;
/// Kafka's index keeps offsets relative to the segment in 32 bits. A restore covers longer gaps with empty batches.
const REACH: i64 = i32::MAX as i64;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let step = RestoreRequest::decode(request.body)?;
    let outcome = match step {
        _ if let Err(code) = check_rights(context, step.as_ref()) => Err(not_allowed(code)),
        None => Err(invalid("this broker does not know the step: upgrade it")),
        Some(RestoreRequest::Describe(name)) => {
            return answer(reply, Ok(described(context, &name))).map(Outcome::Reply);
        }
        Some(RestoreRequest::Begin(request)) => begin(reply, request),
        Some(RestoreRequest::Append {
            partition,
            begin,
            at,
            records,
        }) => restore_of(context, partition).and_then(|restore| {
            check_batches(&records, begin..at, restore.newest_epoch, REACH)?;
            let op = PartitionOp::Restore(Box::new(RestoredBatches { begin, at, records }));
            Ok(ask_leader(reply, partition, op))
        }),
        Some(RestoreRequest::Trim { partition, start }) => {
            restore_of(context, partition).map(|_| {
                ask_leader(
                    reply,
                    partition,
                    PartitionOp::DeleteRecords { before: start },
                )
            })
        }
        Some(RestoreRequest::Finish(topics)) => {
            let count = topics.len();
            let finish = move |_: &Context<'_>, decided| {
                let results = partition_results(decided, count)?;
                let all = results.and_then(|results| results.into_iter().collect());
                answer(reply, all.map(|()| RestoreResponse::default()))
            };
            let request = ControllerRequest::FinishRestore(topics);
            Ok(Outcome::Controller(request, Box::new(finish)))
        }
    };
    outcome.or_else(|error| answer(reply, Err(error)).map(Outcome::Reply))
}

/// A restore writes past the checks of Produce, so it is for those who administer the cluster.
fn check_rights(context: &Context<'_>, step: Option<&RestoreRequest>) -> Result<(), ErrorCode> {
    if let Some(RestoreRequest::Describe(name)) = step {
        return context.require(Describe, Resource::topic(name));
    }
    context.require(Alter, Resource::CLUSTER)?;
    match step {
        Some(RestoreRequest::Begin(begin)) if !context.allows_by_cluster(Create, &begin.topic) => {
            Err(ErrorCode::TopicAuthorizationFailed)
        }
        Some(_) | None => Ok(()),
    }
}

fn answer(
    reply: ReplyTo,
    result: Result<RestoreResponse, RequestError>,
) -> Result<Bytes, HandlerError> {
    let response = result.unwrap_or_else(|error| RestoreResponse {
        error_code: error.code.code(),
        message: Some(error.message),
        ..RestoreResponse::default()
    });
    reply.frame(&response.encode())
}

fn described(context: &Context<'_>, name: &str) -> RestoreResponse {
    let addresses = context.addresses();
    let describe = |topic: &TopicImage| DescribedTopic {
        id: topic.id,
        origin: topic.restore.map(|restore| restore.origin),
        is_restoring: topic.is_restoring(),
        leaders: (topic.partitions.iter())
            .map(|partition| partition.leader.filter(|it| addresses.is_live(*it)))
            .collect(),
    };
    RestoreResponse {
        topic: context
            .view
            .image
            .topic_by_name(name)
            .map(|it| describe(it)),
        ..RestoreResponse::default()
    }
}

fn begin(reply: ReplyTo, request: BeginRestore) -> Result<Outcome, RequestError> {
    let name = request.topic;
    if TopicName::new(&name).is_ok_and(|name| name.is_internal()) {
        let message = format!("{name} belongs to the cluster, and is not restored");
        return Err(refusal(ErrorCode::InvalidTopicException, message));
    }
    let configs = request.configs.into_iter();
    let create = CreateTopics {
        topics: vec![NewTopic {
            name: name.clone(),
            partitions: request.partitions,
            replication_factor: request.replication_factor,
            assignments: Vec::new(),
            configs: configs.map(|(key, value)| (key, Some(value))).collect(),
        }],
        validate_only: request.validate_only,
    };
    let restore = Restore {
        origin: request.origin,
        newest_epoch: request.newest_epoch,
        is_finished: false,
    };
    let finish = move |context: &Context<'_>, decided| {
        let mut created = results(decided, [name], |decided| {
            if let ControllerReply::CreateTopics(results) = decided {
                Some(results)
            } else {
                None
            }
        })?;
        let (name, result) = created.pop().ok_or(HandlerError::UnexpectedAnswer)?;
        answer(reply, result.map(|_| described(context, &name)))
    };
    let request = ControllerRequest::BeginRestore(create, restore);
    Ok(Outcome::Controller(request, Box::new(finish)))
}

/// The restore under way of a partition that this broker leads.
fn restore_of(context: &Context<'_>, partition: TopicPartition) -> Result<Restore, RequestError> {
    let found = find_topic(context.view, TopicRef::Id(partition.topic_id)).and_then(|topic| {
        led_partition(context.view, topic, partition.partition)?;
        Ok(topic.restore.filter(|restore| !restore.is_finished))
    });
    found
        .map_err(|code| refusal(code, ""))?
        .ok_or_else(|| invalid("the topic is open to clients, and takes no restored batches"))
}

/// Checks what the leader's log and its followers rely on. The log begins at `log.start` and ends at `log.end`.
/// A batch has to end within `reach` offsets of the one before.
pub(super) fn check_batches(
    records: &[u8],
    log: Range<Offset>,
    newest_epoch: LeaderEpoch,
    reach: i64,
) -> Result<(), RequestError> {
    if !OFFSETS.contains(&log.start.0) || !OFFSETS.contains(&log.end.0) {
        return Err(invalid("an offset is impossible"));
    }
    let corrupt = |why: String| refusal(ErrorCode::InvalidRecord, why);
    let (mut end, mut epoch) = (log.end, LeaderEpoch::NONE);
    let mut all = batches(records);
    for batch in &mut all {
        let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch));
        let header = *batch.map_err(|error| corrupt(error.to_string()))?.header();
        let base = header.base_offset();
        let follows = base >= end && OFFSETS.contains(&base.0);
        if !follows
            || header.last_offset().since(end) > reach
            || !OFFSETS.contains(&header.next_offset().0)
        {
            return Err(corrupt(format!("offset {base} can not follow on {end}")));
        }
        if !(epoch..=newest_epoch).contains(&header.leader_epoch()) {
            let why = format!("the batch at offset {base} has an impossible leader epoch");
            return Err(corrupt(why));
        }
        (end, epoch) = (header.next_offset(), header.leader_epoch());
    }
    if all.rest().is_empty() {
        Ok(())
    } else {
        Err(corrupt(format!("the batch behind offset {end} is cut off")))
    }
}

fn ask_leader(reply: ReplyTo, partition: TopicPartition, op: PartitionOp) -> Outcome {
    let finish = move |_: &Context<'_>, mut answers: Vec<PartitionAnswer>| {
        let result = match answers.pop() {
            Some(PartitionAnswer::LogStart(offset) | PartitionAnswer::LogEnd(offset)) => {
                Ok(RestoreResponse {
                    offset,
                    ..RestoreResponse::default()
                })
            }
            Some(PartitionAnswer::Failed(code)) => Err(refusal(code, "")),
            Some(_) | None => return Err(HandlerError::UnexpectedAnswer),
        };
        answer(reply, result)
    };
    Outcome::Partitions(vec![(partition, op)], Box::new(finish))
}

fn invalid(message: &str) -> RequestError {
    refusal(ErrorCode::InvalidRequest, message)
}
