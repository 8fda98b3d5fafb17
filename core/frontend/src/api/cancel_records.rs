//! CancelRecords (API 10016, Chronik's own), v0: a share group is not to get some offsets of a partition that this node leads.
//!
//! - The answer waits until that is durable. Its errors are those of [`PartitionOp::CancelShare`].
//! - A forwarding listener passes it on to the leader.

use std::sync::Arc;

use chronik_messages::{PartitionAnswer, PartitionOp};
use chronik_model::ErrorCode;
use chronik_model::rights::Operation::Read;
use chronik_protocol::messages::TopicName;
use chronik_protocol::own::shares::{CancelRequest, Field};
use chronik_security::authorizer::Resource;

use super::partitions::{ByTopic, ask};
use super::support::{ReplyTo, pick, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let body = CancelRequest::decode(request.body)?;
    if let Err(error) = context.require(Read, Resource::group(&body.group)) {
        return reply.frame(&error.encode()).map(Outcome::Reply);
    }
    let wanted = ByTopic {
        name: TopicName(text(body.topic)),
        partitions: vec![(body.partition, body.start..body.end)],
    };
    let group = Arc::<str>::from(body.group);
    let op = |_: &_, span| {
        Ok(PartitionOp::CancelShare(Box::new((
            Arc::clone(&group),
            span,
        ))))
    };
    let pick = pick!(PartitionAnswer::Cancelled => ());
    ask(
        context,
        (Some(Read), vec![wanted]),
        op,
        pick,
        move |topics| {
            let mut answers = topics.into_iter().flat_map(|topic| topic.partitions);
            let error = answers.find_map(|(_, answer)| answer.err());
            reply.frame(&error.unwrap_or(ErrorCode::None).encode())
        },
    )
}
