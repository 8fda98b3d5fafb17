//! RenewDelegationToken (API 39), v1 and v2 (KIP-48): the owner or a renewer puts off the expiry of a token.
//!
//! The period is `delegation.token.expiry.time.ms` at most, and ends with the token's life at the latest.

use chronik_protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request, tokens};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: RenewDelegationTokenRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let period_ms = tokens::renewal_ms(context.view, body.renew_period_ms);
    let asked = (&*body.hmac, Some(period_ms));
    tokens::change(context, asked, move |code, expiry_ms| {
        let response = RenewDelegationTokenResponse::default().with_error_code(code.code());
        reply_to.encode(&response.with_expiry_timestamp_ms(expiry_ms))
    })
}
