//! TxnOffsetCommit (API 28), v0 to v6: commits a group's offsets as a part of a transaction (KIP-98).
//!
//! - v2 adds leader epochs (KIP-320), v3 names the member that has read the records (KIP-447). Clients of v4 know
//!   TRANSACTION_ABORTABLE. With v5 the request itself adds the group's partition to the transaction (KIP-890).
//! - v6 names topics by id, and its clients know STALE_MEMBER_EPOCH and GROUP_ID_NOT_FOUND (KIP-1319).
//! - The first commit of a transaction waits for the transaction coordinator, as a first batch of Produce does.
//! - Partitions that do not exist are UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID; the others are committed all the same.

use chronik_coordinator::{CommitOffsets, GroupRequest, OffsetsFence, TransactionalCommit};
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use chronik_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use chronik_protocol::messages::{GroupId, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use chronik_protocol::offsets::{TXN_BY_ID_VERSION, TxnCommitRequest};

use super::groups::{named, owned};
use super::offset_commit::{Position, keep, reply_by_id, with_ids};
use super::partitions::ByTopic;
use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request};

/// Earlier clients take COORDINATOR_LOAD_IN_PROGRESS for fatal.
const KNOWS_LOADING: i16 = 2;
const KNOWS_ABORTABLE: i16 = 4;
/// First version of transaction protocol 2.
const JOINS: i16 = 5;

/// The transaction that a commit is a part of.
#[derive(Debug, Clone, Copy)]
pub(super) struct Transaction<'a> {
    pub(super) id: &'a str,
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
}

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    if request.version >= TXN_BY_ID_VERSION {
        by_id(context, request)
    } else {
        by_name(context, request)
    }
}

fn by_name(context: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body: TxnOffsetCommitRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let transaction = Transaction {
        id: &body.transactional_id,
        producer_id: ProducerId(body.producer_id.0),
        producer_epoch: ProducerEpoch(body.producer_epoch),
    };
    let fence = OffsetsFence {
        member_id: body.member_id.to_string(),
        group_instance_id: owned(body.group_instance_id),
        generation_or_epoch: body.generation_id,
    };
    let topics = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|it| {
            let position = Position {
                offset: Offset(it.committed_offset),
                leader_epoch: it.committed_leader_epoch,
                metadata: owned(it.committed_metadata).unwrap_or_default(),
            };
            (it.partition_index, position)
        });
        ByTopic {
            name: topic.name,
            partitions: partitions.collect(),
        }
    });
    let commit = empty_commit(&body.group_id, fence, reply.version);
    let finish = move |codes| reply.encode(&response(reply.version, codes));
    keep(context, commit, Some(transaction), topics, finish)
}

fn by_id(context: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body = TxnCommitRequest::decode(request.body)?;
    let reply = ReplyTo::new(request);
    let transaction = Transaction {
        id: body.transactional_id,
        producer_id: ProducerId(body.producer_id),
        producer_epoch: ProducerEpoch(body.producer_epoch),
    };
    let fence = OffsetsFence {
        member_id: body.member_id.to_owned(),
        group_instance_id: body.group_instance_id.map(str::to_owned),
        generation_or_epoch: body.generation_or_epoch,
    };
    let commit = empty_commit(body.group_id, fence, reply.version);
    let (topics, finish) = (with_ids(body.topics), move |it| reply_by_id(reply, it));
    keep(context, commit, Some(transaction), topics, finish)
}

fn empty_commit(group_id: &str, fence: OffsetsFence, api_version: i16) -> CommitOffsets {
    CommitOffsets {
        group_id: group_id.to_owned(),
        fence,
        retention_ms: None,
        partitions: Vec::new(),
        api_version,
    }
}

impl Transaction<'_> {
    /// What the coordinator is asked.
    pub(super) fn commit(
        self,
        group_id: &GroupId,
        offsets: CommitOffsets,
    ) -> Result<GroupRequest, ErrorCode> {
        // Such a batch would belong to nobody, and no marker could end it.
        if self.producer_id.0 < 0 {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if self.producer_epoch.0 < 0 {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let commit = TransactionalCommit {
            transactional_id: self.id.into(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            joins: offsets.api_version >= JOINS,
            offsets,
        };
        named(group_id, GroupRequest::CommitTransactional(commit))
    }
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
    } else if error == ErrorCode::StaleMemberEpoch && version < TXN_BY_ID_VERSION {
        ErrorCode::IllegalGeneration
    } else {
        error
    }
}
