//! ChangeRecords (API 10018, Chronik's own), v0: looks at records of a share group in a partition that this node leads, cancels
//! them, or has them run now.
//!
//! - The answer waits until that is durable, and says how they stood before. Its errors are those of [`PartitionOp::ChangeShare`].
//! - CancelRecords (API 10016) cancels one span, and answers only with an error code.
//! - A forwarding listener passes both on to the leader.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{PartitionAnswer, PartitionOp, ShareChange};
use chronik_model::rights::Operation::Read;
use chronik_model::share_change::RecordAction;
use chronik_model::{ErrorCode, TopicId};
use chronik_protocol::messages::TopicName;
use chronik_protocol::own::shares::{
    CancelRequest, ChangeRequest, ChangeResponse, Field, Standings,
};
use chronik_security::authorizer::Resource;

use super::partitions::{ByTopic, ask};
use super::support::{ReplyTo, pick, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body = ChangeRequest::decode(request.body)?;
    change(context, request, body, |answer| answer.encode())
}

pub(super) fn handle_cancel(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body = CancelRequest::decode(request.body)?;
    let body = ChangeRequest {
        group: body.group,
        topic: body.topic,
        topic_id: TopicId::ZERO,
        partition: body.partition,
        action: RecordAction::CancelAll,
        spans: vec![(body.start, body.end)],
    };
    change(context, request, body, |answer| {
        answer.err().unwrap_or(ErrorCode::None).encode()
    })
}

fn change(
    context: &Context<'_>,
    request: &Request<'_>,
    body: ChangeRequest,
    encode: fn(ChangeResponse) -> Bytes,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    if let Err(error) = context.require(Read, Resource::group(&body.group)) {
        return reply.frame(&encode(Err(error))).map(Outcome::Reply);
    }
    let is_read_committed = context.view.share_config(&body.group).read_committed;
    let change = ShareChange {
        group: Arc::from(body.group),
        action: body.action,
        spans: Vec::from_iter(body.spans.into_iter().map(|(start, end)| start..end)),
    };
    let wanted = ByTopic {
        name: TopicName(text(body.topic)),
        partitions: vec![(body.partition, Box::new(change))],
    };
    let op = |topic: &TopicImage, change| match [TopicId::ZERO, topic.id].contains(&body.topic_id) {
        true => Ok(PartitionOp::ChangeShare(change)),
        false => Err(ErrorCode::UnknownTopicId),
    };
    let pick = pick!(PartitionAnswer::ChangedShare(stood) => *stood);
    ask(
        context,
        (Some(Read), vec![wanted]),
        op,
        pick,
        move |topics| {
            let mut answers = topics.into_iter().flat_map(|topic| topic.partitions);
            let (_, answer) = answers.next().expect("one partition was asked");
            reply.frame(&encode(answer.map(|(spans, parked)| Standings {
                is_read_committed,
                spans,
                parked,
            })))
        },
    )
}
