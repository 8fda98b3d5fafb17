//! TxnOffsetCommit (API 28), v0 to v5: commits a group's offsets as a part of a transaction (KIP-98).
//!
//! - v2 adds leader epochs (KIP-320), v3 names the member that has read the records (KIP-447). Clients of v4 know
//!   TRANSACTION_ABORTABLE. With v5 the request itself adds the group's partition to the transaction (KIP-890).
//! - The first commit of a transaction waits for the transaction coordinator, as a first batch of Produce does.
//! - Partitions that do not exist are UNKNOWN_TOPIC_OR_PARTITION; the others are committed all the same.

use chronik_coordinator::{
    CommitOffsets, CommittedPartition, GroupRequest, OffsetsFence, TransactionalCommit,
};
use chronik_model::rights::Operation::{Read, Write};
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use chronik_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use chronik_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use chronik_security::authorizer::Resource;

use super::groups::{ask, named, owned};
use super::offset_commit::PICK;
use super::partitions::{ByTopic, codes, existing};
use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request};

/// Earlier clients take COORDINATOR_LOAD_IN_PROGRESS for fatal.
const KNOWS_LOADING: i16 = 2;
const KNOWS_ABORTABLE: i16 = 4;
/// First version of transaction protocol 2.
const JOINS: i16 = 5;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let mut body: TxnOffsetCommitRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let topics = std::mem::take(&mut body.topics).into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter();
        ByTopic {
            name: topic.name,
            partitions: partitions.map(|it| (it.partition_index, it)).collect(),
        }
    });
    let allowed = context
        .require(Write, Resource::transactional_id(&body.transactional_id))
        .and_then(|()| context.require(Read, Resource::group(&body.group_id)));
    if let Err(error) = allowed {
        let refused = topics.map(|ByTopic { name, partitions }| ByTopic {
            name,
            partitions: partitions.iter().map(|it| (it.0, error)).collect(),
        });
        let response = response(reply.version, refused.collect());
        return reply.encode(&response).map(Outcome::Reply);
    }
    let mut partitions = Vec::new();
    let slots = existing(context, topics, |topic, index, position| {
        partitions.push(CommittedPartition {
            topic: topic.name.to_string(),
            topic_id: topic.id,
            partition: index,
            offset: Offset(position.committed_offset),
            leader_epoch: position.committed_leader_epoch,
            metadata: owned(position.committed_metadata).unwrap_or_default(),
        });
    });
    let finish = move |answers| reply.encode(&response(reply.version, codes(slots, answers)?));
    let asked = partitions.len();
    if asked == 0 {
        return finish(Vec::new()).map(Outcome::Reply);
    }
    let commit = commit(&body, reply.version, partitions);
    let commit = commit.and_then(|commit| named(&body.group_id, commit));
    ask(
        context,
        Read,
        (body.group_id, commit),
        PICK,
        move |answer| finish(answer.unwrap_or_else(|error| vec![error; asked])),
    )
}

fn commit(
    body: &TxnOffsetCommitRequest,
    version: i16,
    partitions: Vec<CommittedPartition>,
) -> Result<GroupRequest, ErrorCode> {
    // Such a batch would belong to nobody, and no marker could end it.
    if body.producer_id.0 < 0 {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if body.producer_epoch < 0 {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    Ok(GroupRequest::CommitTransactional(TransactionalCommit {
        transactional_id: body.transactional_id.as_str().into(),
        producer_id: ProducerId(body.producer_id.0),
        producer_epoch: ProducerEpoch(body.producer_epoch),
        joins: version >= JOINS,
        offsets: CommitOffsets {
            group_id: body.group_id.to_string(),
            fence: OffsetsFence {
                member_id: body.member_id.to_string(),
                group_instance_id: owned(body.group_instance_id.clone()),
                generation_or_epoch: body.generation_id,
            },
            retention_ms: None,
            partitions,
            api_version: version,
        },
    }))
}

fn response(version: i16, committed: Vec<ByTopic<ErrorCode>>) -> TxnOffsetCommitResponse {
    let topics = committed.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(index, error)| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(known_to(version, error).code())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

/// The code that a client of this version understands.
fn known_to(version: i16, error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::CoordinatorLoadInProgress && version < KNOWS_LOADING {
        ErrorCode::CoordinatorNotAvailable
    } else if error == ErrorCode::TransactionAbortable && version < KNOWS_ABORTABLE {
        ErrorCode::InvalidTxnState
    } else {
        error
    }
}
