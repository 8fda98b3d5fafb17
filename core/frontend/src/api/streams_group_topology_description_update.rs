//! StreamsGroupTopologyDescriptionUpdate (API 93), v0 (KIP-1331): refused, as by a Kafka without a plug-in that stores
//! descriptions. No heartbeat asks a member for one.

use chronik_model::ErrorCode;
use chronik_model::rights::Operation::Read;
use chronik_protocol::Reader;
use chronik_security::authorizer::Resource;

use super::access::NOT_ALLOWED;
use super::support::ReplyTo;
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let group_id = Reader::new(request.body, true).string()?;
    let (error, message) = match context.require(Read, Resource::group(group_id)) {
        Ok(()) => (
            ErrorCode::UnsupportedVersion,
            "Descriptions of topologies are not stored.",
        ),
        Err(error) => (error, NOT_ALLOWED),
    };
    ReplyTo::new(request)
        .error(error, message)
        .map(Outcome::Reply)
}
