//! Traffic (API 10019, Chronik's own), v0: what this node has counted for each user, or for each topic between racks.
//!
//! - Topics that the client may not describe are left out.
//! - A request for another node is answered with BROKER_NOT_AVAILABLE. A forwarding listener passes it on.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_messages::PartitionAnswer;
use chronik_model::ErrorCode;
use chronik_model::rights::Operation::Describe;
use chronik_model::staging::RackCount;
use chronik_protocol::own::traffic::{
    Field, RackTotals, Rows, Subject, TrafficRequest, TrafficResponse, UserTotals,
};
use chronik_security::authorizer::Resource;
use chronik_telemetry::{MAX_WORD_BYTES, UserSample};

use super::support::ReplyTo;
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let TrafficRequest { node, subject } = TrafficRequest::decode(request.body)?;
    if node != context.view.node_id {
        let response: TrafficResponse = Err(ErrorCode::BrokerNotAvailable);
        return reply.frame(&response.encode()).map(Outcome::Reply);
    }
    if subject == Subject::Racks {
        return Ok(Outcome::RackBytes(Box::new(move |context, answers| {
            reply.frame(&Rows::Ok(of_topics(context, answers)).encode())
        })));
    }
    let teams = Arc::clone(context.view.image.teams());
    Ok(Outcome::Telemetry(Box::new(move |mut telemetry| {
        let all = telemetry.users(&teams).iter().map(told).collect();
        reply.frame(&TrafficResponse::Ok(all).encode())
    })))
}

/// Adds up the answers of the shards.
fn of_topics(context: &Context<'_>, answers: Vec<PartitionAnswer>) -> Vec<RackTotals> {
    let mut sums = BTreeMap::<_, RackCount>::new();
    for answer in answers {
        let PartitionAnswer::RackBytes(counts) = answer else {
            continue;
        };
        for (topic_id, kind, count) in counts {
            let sum = sums.entry((topic_id, kind)).or_default();
            sum.total += count.total;
            sum.recent += count.recent * u64::from(context.view.is_staged(topic_id));
        }
    }
    let rows = sums.into_iter().filter_map(|((topic_id, kind), count)| {
        let topic = context.view.image.topic(topic_id)?.name.to_string();
        let is_visible = context.has(Describe, Resource::topic(&topic));
        is_visible.then_some(RackTotals { topic, kind, count })
    });
    rows.collect()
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
