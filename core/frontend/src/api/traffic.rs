//! Traffic (API 10019, Chronik's own), v0: the connections and bytes of each user on this node.
//!
//! A request for another node is answered with BROKER_NOT_AVAILABLE. A forwarding listener passes it on.

use std::sync::Arc;

use chronik_model::ErrorCode;
use chronik_protocol::own::traffic::{Field, TrafficRequest, TrafficResponse, UserTotals};
use chronik_telemetry::{MAX_WORD_BYTES, UserSample};

use super::support::ReplyTo;
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    if TrafficRequest::decode(request.body)?.node != context.view.node_id {
        let response: TrafficResponse = Err(ErrorCode::BrokerNotAvailable);
        return reply.frame(&response.encode()).map(Outcome::Reply);
    }
    let teams = Arc::clone(context.view.image.teams());
    Ok(Outcome::Telemetry(Box::new(move |mut telemetry| {
        let all = telemetry.users(&teams).iter().map(told).collect();
        reply.frame(&TrafficResponse::Ok(all).encode())
    })))
}

fn told(
    UserSample {
        user, team, totals, ..
    }: &UserSample,
) -> UserTotals {
    UserTotals {
        user: format!("{user:.MAX_WORD_BYTES$}"),
        team: team.clone(),
        connections: totals.connections,
        bytes_in: totals.bytes_in,
        bytes_out: totals.bytes_out,
    }
}
