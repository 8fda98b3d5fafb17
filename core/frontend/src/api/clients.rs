//! Clients (API 10014, Chronik's own), v0: the clients that this node knows from their requests for client metrics.
//!
//! A request for another node is answered with BROKER_NOT_AVAILABLE. A forwarding listener passes it on.

use chronik_model::{ErrorCode, Mono};
use chronik_protocol::own::clients::{ClientInstance, ClientsRequest, ClientsResponse, Field};
use chronik_telemetry::Instance;

use super::support::ReplyTo;
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let ClientsRequest { node, instance } = ClientsRequest::decode(request.body)?;
    if node != context.view.node_id {
        let response: ClientsResponse = Err(ErrorCode::BrokerNotAvailable);
        return reply.frame(&response.encode()).map(Outcome::Reply);
    }
    Ok(Outcome::Telemetry(Box::new(move |mut telemetry| {
        let all = telemetry.instances().into_iter();
        let wanted = all.filter(|it| instance.is_none_or(|id| id == it.who.instance.0));
        let told = wanted.map(|it| told(&it, telemetry.now, instance.is_some()));
        reply.frame(&ClientsResponse::Ok(told.collect()).encode())
    })))
}

fn told(instance: &Instance, now: Mono, with_series: bool) -> ClientInstance {
    let who = &instance.who;
    let series = instance.series.iter().take_while(|_| with_series);
    let ago_ms = |at| i64::try_from(now.since(at).as_millis()).unwrap_or(i64::MAX);
    ClientInstance {
        instance: who.instance.0,
        client_id: who.client_id.clone(),
        software: who.software.clone(),
        principal: who.principal.clone(),
        host: who.host.clone(),
        is_connected: instance.is_connected,
        pushed_ago_ms: instance.pushed_at.map(ago_ms),
        latency_ms: instance.latency_ms().map(f64::to_bits),
        errors: instance.errors().map(f64::to_bits),
        series: series
            .map(|it| (it.to_string(), it.value.to_bits()))
            .collect(),
    }
}
