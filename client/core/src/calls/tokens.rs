//! Delegation tokens (KIP-48). A principal is a pair of type and name.

use bytes::Bytes;
use chronik_protocol::messages::create_delegation_token_request::CreatableRenewers;
pub use chronik_protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use chronik_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

use super::text;
use crate::error::check;
use crate::{Answer, TypedCall};

/// Creates a token for `owner`, or for the client. The answer names no renewers. A lifetime of -1 is the broker's longest.
pub fn create_token(
    owner: Option<(&str, &str)>,
    renewers: &[(&str, &str)],
    max_lifetime_ms: i64,
) -> TypedCall<CreateDelegationTokenRequest, Answer<DescribedDelegationToken>> {
    let renewers = renewers.iter().map(|(kind, name)| {
        CreatableRenewers::default()
            .with_principal_type(text(kind))
            .with_principal_name(text(name))
    });
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(owner.map(|it| text(it.0)))
        .with_owner_principal_name(owner.map(|it| text(it.1)))
        .with_renewers(renewers.collect())
        .with_max_lifetime_ms(max_lifetime_ms);
    TypedCall::new(request, |it| {
        check(it.error_code, None)?;
        Ok(DescribedDelegationToken::default()
            .with_token_id(it.token_id)
            .with_hmac(it.hmac)
            .with_principal_type(it.principal_type)
            .with_principal_name(it.principal_name)
            .with_expiry_timestamp(it.expiry_timestamp_ms)
            .with_max_timestamp(it.max_timestamp_ms))
    })
}

/// The tokens that the client is shown.
pub fn describe_tokens()
-> TypedCall<DescribeDelegationTokenRequest, Answer<Vec<DescribedDelegationToken>>> {
    let request = DescribeDelegationTokenRequest::default().with_owners(None);
    TypedCall::new(request, |it| check(it.error_code, None).map(|()| it.tokens))
}

/// Puts off the expiry of a token, by the broker's period if this one is -1. The answer is the new expiry, in ms since 1970.
pub fn renew_token(
    hmac: Bytes,
    period_ms: i64,
) -> TypedCall<RenewDelegationTokenRequest, Answer<i64>> {
    let request = RenewDelegationTokenRequest::default().with_hmac(hmac);
    TypedCall::new(request.with_renew_period_ms(period_ms), |it| {
        check(it.error_code, None).map(|()| it.expiry_timestamp_ms)
    })
}

/// Ends a token at once.
pub fn expire_token(hmac: Bytes) -> TypedCall<ExpireDelegationTokenRequest, Answer> {
    let request = ExpireDelegationTokenRequest::default().with_hmac(hmac);
    TypedCall::new(request.with_expiry_time_period_ms(-1), |it| {
        check(it.error_code, None)
    })
}
