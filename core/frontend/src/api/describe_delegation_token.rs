//! DescribeDelegationToken (API 41), v1 to v3 (KIP-48): the tokens that a client may see, with their HMACs.
//!
//! - A client sees the tokens that it owns, has created or may renew. Others need Describe on the token, or
//!   DescribeTokens on its owner (KIP-373).
//! - The principals of the request leave only their own tokens; null leaves all.
//! - Tokens that have expired are left out.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_controller::DelegationToken;
use chronik_model::rights::Operation::{Describe, DescribeTokens};
use chronik_model::rights::ResourceType;
use chronik_model::{IntoBTree, Principal};
use chronik_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use chronik_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use chronik_security::authorizer::Resource;
use chronik_security::sasl::TokenKey;

use super::support::{ReplyTo, decode, text};
use super::{Context, HandlerError, Outcome, Request, tokens};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeDelegationTokenRequest = decode(request)?;
    let wanted: Option<BTreeSet<(&str, &str)>> = body.owners.as_ref().map(|owners| {
        let owners = owners.iter();
        (owners.map(|it| (it.principal_type.as_str(), it.principal_name.as_str()))).into_btree()
    });
    let is_wanted = |token: &DelegationToken| {
        let mut named = principals(token).map(|it| (&*it.kind, &*it.name));
        (wanted.as_ref()).is_none_or(|wanted| named.any(|it| wanted.contains(&it)))
    };
    let response = DescribeDelegationTokenResponse::default();
    let response = match tokens::admit(context) {
        Err(code) => response.with_error_code(code.code()),
        Ok(key) => {
            let all = context.view.image.logins().tokens();
            let valid = all.filter(|token| token.expiry_ms > context.now.wall_ms);
            let seen = valid.filter(|token| is_wanted(token) && may_see(context, token));
            let described = seen.map(|token| describe(token, &key, request.version));
            response.with_tokens(described.collect())
        }
    };
    Ok(Outcome::Reply(ReplyTo::new(request).encode(&response)?))
}

fn principals(token: &DelegationToken) -> impl Iterator<Item = &Principal> {
    token
        .renewers
        .iter()
        .chain([&token.owner, &token.requester])
}

fn may_see(context: &Context<'_>, token: &DelegationToken) -> bool {
    let has = |operation, kind, name: &str| context.has(operation, Resource { kind, name });
    principals(token).any(|it| *it == context.client.principal)
        || has(Describe, ResourceType::DelegationToken, &token.id)
        || has(DescribeTokens, ResourceType::User, &token.owner.to_string())
}

fn describe(token: &DelegationToken, key: &TokenKey, version: i16) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| {
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(text(&*renewer.kind))
            .with_principal_name(text(&*renewer.name))
    });
    let described = DescribedDelegationToken::default()
        .with_principal_type(text(&*token.owner.kind))
        .with_principal_name(text(&*token.owner.name))
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expiry_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(text(&*token.id))
        .with_hmac(Bytes::copy_from_slice(key.hmac(&token.id).expose()))
        .with_renewers(renewers.collect());
    if version < 3 {
        return described;
    }
    described
        .with_token_requester_principal_type(text(&*token.requester.kind))
        .with_token_requester_principal_name(text(&*token.requester.name))
}
