//! PushTelemetry (API 72), v0 (KIP-714): a client sends its metrics.
//!
//! - Any node takes a push, also one that the client has not asked for its subscription.
//! - The node keeps the metrics that were asked for, in memory, until the next push or for three intervals.
//! - `telemetry.max.bytes` bounds a push as it comes (TELEMETRY_TOO_LARGE) and as it is unpacked (INVALID_RECORD).

use chronik_model::ErrorCode;
use chronik_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use chronik_telemetry::{InstanceId, Push};

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(_: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body: PushTelemetryRequest = decode(request)?;
    let instance = InstanceId(body.client_instance_id.into_bytes());
    let client_id = request.client_id.unwrap_or_default().to_owned();
    let reply = ReplyTo::new(request);
    Ok(Outcome::Telemetry(Box::new(move |telemetry| {
        let push = Push {
            terms_id: body.subscription_id,
            is_last: body.terminating,
            compression: body.compression_type,
            metrics: &body.metrics,
        };
        let error = telemetry.push(instance, client_id, push).err();
        let code = error.unwrap_or(ErrorCode::None).code();
        reply.encode(&PushTelemetryResponse::default().with_error_code(code))
    })))
}
