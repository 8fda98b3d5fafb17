//! UnregisterController (API 94), v0: always refused, as a controller has no registration beside that of its node.
//!
//! Its messages have the bytes of UnregisterBroker.

use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::messages::UnregisterBrokerRequest;

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let id = decode::<UnregisterBrokerRequest>(request)?.broker_id.0;
    let (error, message) = if context.view.voters.contains(&NodeId(id)) {
        let advice = format!("Node {id} is a voter. Remove it with: chronik cluster remove {id}");
        (ErrorCode::InvalidRequest, advice)
    } else {
        (
            ErrorCode::ControllerIdNotRegistered,
            format!("Node {id} is no voter."),
        )
    };
    ReplyTo::new(request)
        .error(error, &message)
        .map(Outcome::Reply)
}
