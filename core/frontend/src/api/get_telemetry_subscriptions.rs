//! GetTelemetrySubscriptions (API 71), v0 (KIP-714): which metrics a client has to push, and how often.
//!
//! - It is served without a subscription too: a Java client that finds it missing never asks again. The answer then names
//!   no metrics, and five minutes.
//! - Clients are asked for totals, because only the last push of each is kept.
//! - A client that asks again within the interval gets THROTTLING_QUOTA_EXCEEDED.

use chronik_model::TopicId;
use chronik_model::compression::Codec;
use chronik_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, uuid,
};
use chronik_telemetry::InstanceId;

use super::support::{ReplyTo, decode, text};
use super::{Context, HandlerError, Outcome, Request};

/// The best first.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub(super) fn handle(_: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body: GetTelemetrySubscriptionsRequest = decode(request)?;
    let instance = InstanceId(body.client_instance_id.into_bytes());
    let client_id = request.client_id.unwrap_or_default().to_owned();
    let reply = ReplyTo::new(request);
    Ok(Outcome::Telemetry(Box::new(move |telemetry| {
        let max_bytes = telemetry.view.broker.network.telemetry_max_bytes;
        let response = GetTelemetrySubscriptionsResponse::default();
        reply.encode(&match telemetry.ask(instance, client_id) {
            Ok((instance, terms)) => response
                .with_client_instance_id(uuid(TopicId(instance.0)))
                .with_subscription_id(terms.id)
                .with_accepted_compression_types(CODECS.map(|it| it.id().cast_signed()).into())
                .with_push_interval_ms(terms.interval_ms)
                .with_telemetry_max_bytes(i32::try_from(max_bytes).unwrap_or(i32::MAX))
                .with_requested_metrics(terms.metrics.into_iter().map(text).collect()),
            Err(error) => response.with_error_code(error.code()),
        })
    })))
}
