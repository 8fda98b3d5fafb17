//! ExpireDelegationToken (API 40), v1 and v2 (KIP-48): the owner or a renewer says when a token ends.
//!
//! A negative period removes the token at once. Connections that have logged in with it stay until their session ends.

use chronik_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request, tokens};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: ExpireDelegationTokenRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let period_ms = Some(body.expiry_time_period_ms).filter(|period| *period >= 0);
    tokens::change(context, (&body.hmac, period_ms), move |code, expiry_ms| {
        let response = ExpireDelegationTokenResponse::default().with_error_code(code.code());
        reply_to.encode(&response.with_expiry_timestamp_ms(expiry_ms))
    })
}
