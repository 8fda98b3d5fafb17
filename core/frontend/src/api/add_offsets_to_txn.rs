//! AddOffsetsToTxn (API 25), v0 to v4: a group's partition of `__consumer_offsets` joins a transaction (KIP-98).
//!
//! - Only producers of protocol 1 send it. v2 knows PRODUCER_FENCED (KIP-588).
//! - A marker for a topic that the coordinator does not know would be dropped. So a missing `__consumer_offsets` is created
//!   first, and the client is told to ask again.

use bytes::Bytes;
use chronik_coordinator::{AddPartitions, Joining, TxnPartition, TxnRequest};
use chronik_messages::{OFFSETS_TOPIC, offsets_topic};
use chronik_model::ErrorCode;
use chronik_model::batch::partition_for_group;
use chronik_model::rights::Operation::{Read, Write};
use chronik_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request, coordinator_topics, transactions};

const FENCED_VERSION: i16 = 2;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: AddOffsetsToTxnRequest = decode(request)?;
    let (reply, id) = (ReplyTo::new(request), body.transactional_id.as_str());
    let checked = context
        .require(Write, Resource::transactional_id(id))
        .and_then(|()| context.require(Read, Resource::group(&body.group_id)))
        .and_then(|()| transactions::owner(context.view, id));
    if let Err(error) = checked {
        return Ok(Outcome::Reply(answer(reply, error)?));
    }
    let Some(topic) = context.view.image.topic_by_name(OFFSETS_TOPIC) else {
        let again = move |_: &Context<'_>| answer(reply, ErrorCode::CoordinatorLoadInProgress);
        let topic = offsets_topic(context.view, context.view.nodes(context.identity));
        return Ok(coordinator_topics::create(topic, again));
    };
    let question = TxnRequest::AddPartitions(AddPartitions {
        transactional_id: id.into(),
        producer: transactions::producer(body.producer_id, body.producer_epoch),
        partitions: vec![TxnPartition {
            topic: OFFSETS_TOPIC.into(),
            index: partition_for_group(&body.group_id, topic.partitions.len()),
        }],
        joining: Joining::ByClient,
    });
    transactions::ask(context, Ok(question), move |answered| {
        answer(reply, answered.err().unwrap_or(ErrorCode::None))
    })
}

fn answer(reply: ReplyTo, error: ErrorCode) -> Result<Bytes, HandlerError> {
    let code = transactions::code(error, reply.version >= FENCED_VERSION);
    reply.encode(&AddOffsetsToTxnResponse::default().with_error_code(code))
}
