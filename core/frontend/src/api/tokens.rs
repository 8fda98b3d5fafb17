//! What the four APIs of delegation tokens (KIP-48) share.

use bytes::Bytes;
use chronik_controller::{ControllerReply, ControllerRequest, LoginRequest};
use chronik_messages::{ClusterView, Login};
use chronik_model::config::broker_key;
use chronik_model::{ErrorCode, Principal};
use chronik_protocol::messages::StrBytes;
use chronik_security::sasl::{Fingerprint, TokenKey};

use super::support::partition_results;
use super::{Context, HandlerError, Outcome};

/// The time in answers that have an error.
pub(super) const NO_TIME: i64 = -1;

/// `None` where tokens are off.
pub(crate) fn key(view: &ClusterView) -> Option<TokenKey> {
    TokenKey::new(view.static_broker.get("delegation.token.secret.key")?)
}

/// A period that a client asks for, in milliseconds. It is the longest one unless it is above 0.
pub(super) fn renewal_ms(view: &ClusterView, asked_ms: i64) -> i64 {
    bounded(view, "delegation.token.expiry.time.ms", asked_ms)
}

/// The same for the whole life of a token.
pub(super) fn lifetime_ms(view: &ClusterView, asked_ms: i64) -> i64 {
    bounded(view, "delegation.token.max.lifetime.ms", asked_ms)
}

/// The key, for a client that has a password, a bearer token or a certificate of its own.
pub(super) fn admit(context: &Context<'_>) -> Result<TokenKey, ErrorCode> {
    let client = context.client;
    let may_ask = match client.login {
        Login::None => client.principal != Principal::ANONYMOUS,
        Login::Sasl => true,
        Login::DelegationToken => false,
    };
    if !may_ask {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    key(context.view).ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Gives the token with this HMAC another `period_ms` from now, or with `None` removes it. `respond` makes the reply of a
/// code and the new expiry.
pub(super) fn change(
    context: &Context<'_>,
    (hmac, period_ms): (&[u8], Option<i64>),
    respond: impl FnOnce(ErrorCode, i64) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    if let Err(code) = admit(context) {
        return respond(code, NO_TIME).map(Outcome::Reply);
    }
    let (fingerprint, now_ms) = (Fingerprint::of(hmac), context.now.wall_ms);
    let expiry_ms = period_ms.map(|period| now_ms.saturating_add(period));
    let request = LoginRequest::ChangeToken {
        fingerprint,
        by: context.client.principal.clone(),
        expiry_ms,
    };
    Ok(Outcome::Controller(
        ControllerRequest::Login(request),
        Box::new(move |context, reply| {
            let code = code_of(reply)?;
            if !code.is_none() {
                return respond(code, NO_TIME);
            }
            let token = context.view.image.logins().token_of(fingerprint);
            let latest = token.map_or(i64::MAX, |token| token.max_ms);
            let expiry_ms = expiry_ms.unwrap_or(now_ms).min(latest);
            respond(code, expiry_ms)
        }),
    ))
}

/// What the controller says to a request about one token.
pub(super) fn code_of(reply: ControllerReply) -> Result<ErrorCode, HandlerError> {
    let decided = partition_results(reply, 1)?.and_then(|all| all.into_iter().collect());
    Ok(decided.map_or_else(|error| error.code, |()| ErrorCode::None))
}

pub(super) fn principal(kind: &StrBytes, name: &StrBytes) -> Principal {
    Principal {
        kind: kind.to_string().into(),
        name: name.to_string().into(),
    }
}

fn bounded(view: &ClusterView, key: &str, asked_ms: i64) -> i64 {
    let set = view.static_broker.get(key).map(String::as_str);
    let most = set.or_else(|| broker_key(key)?.default);
    let most = most.and_then(|text| text.parse().ok()).unwrap_or(0);
    if asked_ms > 0 {
        asked_ms.min(most)
    } else {
        most
    }
}
