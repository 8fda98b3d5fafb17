//! UnregisterBroker (API 64), v0 (KIP-631): a node leaves its cluster for good.
//!
//! Unlike Kafka, the controller refuses while the node has replicas, and takes its vote too. The node's process then ends.

use chronik_controller::{ControllerReply, ControllerRequest};
use chronik_messages::error_code;
use chronik_model::NodeId;
use chronik_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::support::{ReplyTo, decode, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    _context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: UnregisterBrokerRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    Ok(Outcome::Controller(
        ControllerRequest::UnregisterBroker(NodeId(body.broker_id.0)),
        Box::new(move |_context, reply| {
            let result = if let ControllerReply::UnregisterBroker(result) = reply {
                result
            } else {
                Err(error_code::of_undecided(&reply).ok_or(HandlerError::UnexpectedAnswer)?)
            };
            let (code, message) = verdict(&result);
            reply_to.encode(
                &UnregisterBrokerResponse::default()
                    .with_error_code(code)
                    .with_error_message(message),
            )
        }),
    ))
}
