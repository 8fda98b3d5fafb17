//! DeleteRecords (API 21), v0 to v2 (KIP-107): moves the start of partitions forward.
//!
//! - Offset -1 means the high watermark; below that is OFFSET_OUT_OF_RANGE, as is an offset beyond
//!   the high watermark, which the partition itself finds.
//! - Records of internal topics, and of topics that are compacted but never cut, are not deleted:
//!   INVALID_TOPIC_EXCEPTION and POLICY_VIOLATION.
//! - A topic that follows a mirror has the source's log start: POLICY_VIOLATION.
//! - A topic's table is flushed first. Records that it does not get are not deleted: POLICY_VIOLATION.
//! - The answer is the new start of the log, once it is durable on every replica that may lead next. If one of them is away
//!   below min ISR, the others delete, and the answer is NOT_ENOUGH_REPLICAS.

use std::collections::BTreeMap;

use chronik_controller::{ControllerRequest, TopicImage};
use chronik_messages::{PartitionAnswer, PartitionOp};
use chronik_model::rights::Operation::Delete;
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicId};
use chronik_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use chronik_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use chronik_security::authorizer::Resource;

use super::partitions::{Answered, ByTopic, ask};
use super::support::{ReplyTo, decode, partition_results, pick};
use super::{Context, HandlerError, Outcome, Request};

const HIGH_WATERMARK: Offset = Offset(-1);
const NO_LOW_WATERMARK: i64 = -1;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DeleteRecordsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let tables = tables_of(context, &body);
    if tables.is_empty() {
        return delete(context, reply, body, &BTreeMap::new());
    }
    let flush = ControllerRequest::FlushTables(tables.clone());
    let then = move |context: &Context<'_>, decided| {
        let results = partition_results(decided, tables.len())?;
        // Without a controller nothing is known, and clients try again.
        let flushed = |place: usize| match &results {
            Ok(all) => Ok(all.get(place).is_some_and(Result::is_ok)),
            Err(_) => Err(ErrorCode::NotLeaderOrFollower),
        };
        let all = tables.iter().enumerate();
        let flushes = all.map(|(place, it)| (*it, flushed(place))).into_btree();
        delete(context, reply, body, &flushes)
    };
    Ok(Outcome::ControllerThen(flush, Box::new(then)))
}

/// The topics with a table of which this node is to delete records.
fn tables_of(context: &Context<'_>, body: &DeleteRecordsRequest) -> Vec<TopicId> {
    let (view, mut tables) = (context.view, Vec::<TopicId>::new());
    for asked in &body.topics {
        let topic = view.image.topic_by_name(asked.name.as_str());
        let topic = topic.filter(|topic| {
            let mut indexes = asked.partitions.iter().map(|it| it.partition_index);
            view.image.waits_for_table(topic)
                && indexes.any(|it| view.leads(topic, PartitionIndex(it)))
                && context.has(Delete, Resource::topic(topic.name.as_str()))
        });
        let new = topic.map(|it| it.id).filter(|it| !tables.contains(it));
        tables.extend(new);
    }
    tables
}

/// `flushes` says for each table whether it has got all records that its topic had when the request came.
fn delete(
    context: &Context<'_>,
    reply: ReplyTo,
    body: DeleteRecordsRequest,
    flushes: &BTreeMap<TopicId, Result<bool, ErrorCode>>,
) -> Result<Outcome, HandlerError> {
    let wanted = body.topics.into_iter().map(|topic| ByTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|each| {
                (
                    each.partition_index,
                    (each.partition_index, Offset(each.offset)),
                )
            })
            .collect(),
    });
    let op = |topic: &TopicImage, (partition, before): (i32, Offset)| {
        check(context, topic, before)?;
        let before = match flushes.get(&topic.id) {
            Some(is_flushed) => within_table(topic, partition, before, (*is_flushed)?)?,
            None => before,
        };
        Ok(PartitionOp::DeleteRecords { before })
    };
    let wanted = (Some(Delete), wanted.collect());
    let pick = pick!(PartitionAnswer::LogStart(start) => start);
    ask(context, wanted, op, pick, move |answers| {
        let topics = answers.into_iter().map(topic_result);
        reply.encode(&DeleteRecordsResponse::default().with_topics(topics.collect()))
    })
}

fn check(context: &Context<'_>, topic: &TopicImage, before: Offset) -> Result<(), ErrorCode> {
    if topic.name.is_internal() {
        return Err(ErrorCode::InvalidTopicException);
    }
    let config = context.view.topic_config(topic.id);
    if config.cleanup_compact && !config.cleanup_delete {
        return Err(ErrorCode::PolicyViolation);
    }
    if before < HIGH_WATERMARK {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    Ok(())
}

/// The offset in place of `before`. A table that is flushed ends at a high watermark that the partition has had meanwhile.
fn within_table(
    topic: &TopicImage,
    partition: i32,
    before: Offset,
    is_flushed: bool,
) -> Result<Offset, ErrorCode> {
    let end = Offset(topic.table.offset(partition));
    match is_flushed {
        // No node can begin a table.
        true if topic.table.table.is_none() => Ok(before),
        true if before == HIGH_WATERMARK => Ok(end),
        _ if (Offset::ZERO..=end).contains(&before) => Ok(before),
        true => Err(ErrorCode::OffsetOutOfRange),
        false => Err(ErrorCode::PolicyViolation),
    }
}

fn topic_result(topic: ByTopic<Answered<Offset>>) -> DeleteRecordsTopicResult {
    let partitions = topic.partitions.into_iter().map(|(index, answer)| {
        let (low_watermark, error) = match answer {
            Ok(start) => (start.0, ErrorCode::None),
            Err(error) => (NO_LOW_WATERMARK, error),
        };
        DeleteRecordsPartitionResult::default()
            .with_partition_index(index)
            .with_low_watermark(low_watermark)
            .with_error_code(error.code())
    });
    DeleteRecordsTopicResult::default()
        .with_name(topic.name)
        .with_partitions(partitions.collect())
}
