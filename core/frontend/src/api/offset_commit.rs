//! OffsetCommit (API 8), v2 to v10: keeps how far a group has read.
//!
//! - v2 to v4 state a retention, v6 adds leader epochs (KIP-320), v7 static members (KIP-345), v9
//!   groups of the consumer protocol (KIP-848), v10 names topics by id: what was read of a topic that
//!   is gone does not count for the next one of its name.
//! - Partitions that do not exist are UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID and never reach
//!   the coordinator; the others are committed all the same.
//! - The empty group id keeps offsets too, for clients that assign partitions themselves.

use bytes::Bytes;
use chronik_coordinator::{
    CommitOffsets, CommittedPartition, GroupRequest, GroupResponse, OffsetsFence,
};
use chronik_model::rights::Operation::{Read, Write};
use chronik_model::{ErrorCode, Offset, TopicId};
use chronik_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use chronik_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use chronik_protocol::messages::{GroupId, OffsetCommitRequest, OffsetCommitResponse};
use chronik_protocol::offsets::{
    BY_ID_VERSION, ById, CommitPartition, CommitRequest, encode_commit_response,
};
use chronik_security::authorizer::Resource;

use super::groups::{Pick, ask, owned};
use super::partitions::{ByTopic, Naming, codes, existing};
use super::support::{ReplyTo, decode, pick, text};
use super::txn_offset_commit::Transaction;
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    if request.version >= BY_ID_VERSION {
        by_id(context, request)
    } else {
        by_name(context, request)
    }
}

fn by_name(context: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body: OffsetCommitRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let commit = CommitOffsets {
        group_id: body.group_id.to_string(),
        fence: OffsetsFence {
            member_id: body.member_id.to_string(),
            group_instance_id: owned(body.group_instance_id),
            generation_or_epoch: body.generation_id_or_member_epoch,
        },
        retention_ms: Some(body.retention_time_ms).filter(|retention| *retention >= 0),
        partitions: Vec::new(),
        api_version: reply.version,
    };
    let topics = body.topics.into_iter().map(|topic| ByTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(named).collect(),
    });
    keep(context, commit, None, topics, move |committed| {
        reply.encode(&response(committed))
    })
}

fn by_id(context: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body = CommitRequest::decode(request.body)?;
    let reply = ReplyTo::new(request);
    let commit = CommitOffsets {
        group_id: body.group_id.to_owned(),
        fence: OffsetsFence {
            member_id: body.member_id.to_owned(),
            group_instance_id: body.group_instance_id.map(str::to_owned),
            generation_or_epoch: body.generation_or_epoch,
        },
        retention_ms: None,
        partitions: Vec::new(),
        api_version: reply.version,
    };
    keep(
        context,
        commit,
        None,
        with_ids(body.topics),
        move |committed| reply_by_id(reply, committed),
    )
}

pub(super) fn with_ids(
    topics: Vec<ById<CommitPartition<'_>>>,
) -> impl Iterator<Item = ByTopic<Position, TopicId>> {
    topics.into_iter().map(|(topic_id, partitions)| ByTopic {
        name: topic_id,
        partitions: partitions.into_iter().map(identified).collect(),
    })
}

pub(super) fn reply_by_id(
    reply: ReplyTo,
    committed: Vec<ByTopic<ErrorCode, TopicId>>,
) -> Result<Bytes, HandlerError> {
    let topics = committed.into_iter().map(|it| (it.name, it.partitions));
    reply.frame(&encode_commit_response(&Vec::from_iter(topics)))
}

/// What is committed for one partition.
pub(super) struct Position {
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
    pub(super) metadata: String,
}

fn named(partition: OffsetCommitRequestPartition) -> (i32, Position) {
    let position = Position {
        offset: Offset(partition.committed_offset),
        leader_epoch: partition.committed_leader_epoch,
        metadata: owned(partition.committed_metadata).unwrap_or_default(),
    };
    (partition.partition_index, position)
}

fn identified(partition: CommitPartition<'_>) -> (i32, Position) {
    let position = Position {
        offset: Offset(partition.offset),
        leader_epoch: partition.leader_epoch,
        metadata: partition.metadata.unwrap_or_default().to_owned(),
    };
    (partition.index, position)
}

/// Has the coordinator keep what is committed for partitions that exist.
pub(super) fn keep<N: Naming + Send + 'static>(
    context: &Context<'_>,
    mut commit: CommitOffsets,
    transaction: Option<Transaction<'_>>,
    topics: impl Iterator<Item = ByTopic<Position, N>>,
    finish: impl FnOnce(Vec<ByTopic<ErrorCode, N>>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    let allowed = transaction.map_or(Ok(()), |it| {
        context.require(Write, Resource::transactional_id(it.id))
    });
    if let Err(error) =
        allowed.and_then(|()| context.require(Read, Resource::group(&commit.group_id)))
    {
        let refused = topics.map(|ByTopic { name, partitions }| {
            let partitions = partitions.iter().map(|(index, _)| (*index, error));
            let partitions = partitions.collect();
            ByTopic { name, partitions }
        });
        return finish(refused.collect()).map(Outcome::Reply);
    }
    let slots = existing(context, topics, |topic, index, position| {
        commit.partitions.push(CommittedPartition {
            topic: topic.name.to_string(),
            topic_id: topic.id,
            partition: index,
            offset: position.offset,
            leader_epoch: position.leader_epoch,
            metadata: position.metadata,
        });
    });
    let asked = commit.partitions.len();
    if asked == 0 {
        return Ok(Outcome::Reply(finish(codes(slots, Vec::new())?)?));
    }
    let group_id = GroupId(text(commit.group_id.as_str()));
    let commit = match transaction {
        Some(it) => it.commit(&group_id, commit),
        None => Ok(GroupRequest::CommitOffsets(commit)),
    };
    ask(context, Read, (group_id, commit), PICK, move |answer| {
        let answers = answer.unwrap_or_else(|error| vec![error; asked]);
        finish(codes(slots, answers)?)
    })
}

const PICK: Pick<Vec<ErrorCode>> = pick!(GroupResponse::CommitOffsets(codes) => codes);

fn response(committed: Vec<ByTopic<ErrorCode>>) -> OffsetCommitResponse {
    let topics = committed.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(index, error)| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(error.code())
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}
