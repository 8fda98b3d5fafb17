//! CreateDelegationToken (API 38), v1 to v3 (KIP-48): a password for SCRAM that stands for its owner for a while.
//!
//! - v3 may name another owner (KIP-373), which needs CreateTokens on that user.
//! - Owner and renewers must be of the type `User`.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{ControllerRequest, DelegationToken, LoginRequest};
use chronik_model::rights::Operation::CreateTokens;
use chronik_model::rights::ResourceType;
use chronik_model::{ErrorCode, Principal, TopicId};
use chronik_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use chronik_security::authorizer::Resource;
use chronik_security::sasl::{ScramHash, TokenKey};

use super::support::{ReplyTo, decode, text};
use super::tokens::{self, NO_TIME};
use super::{Context, HandlerError, Outcome, Request};

/// Bytes of all names in one token. Every user may make tokens, and every node keeps them in memory.
const MAX_NAME_BYTES: usize = 16 << 10;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: CreateDelegationTokenRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let requester = context.client.principal.clone();
    let owner = match body.owner_principal_name.filter(|name| !name.is_empty()) {
        Some(name) => tokens::principal(&body.owner_principal_type.unwrap_or_default(), &name),
        None => requester.clone(),
    };
    let renewers = body.renewers.iter();
    let renewers = renewers.map(|it| tokens::principal(&it.principal_type, &it.principal_name));
    let renewers: Vec<Principal> = renewers.collect();
    let refused = response(reply_to.version, &owner, &requester);
    let key = match check(context, &owner, &renewers) {
        Ok(key) => key,
        Err(code) => {
            let reply = reply_to.encode(&refused.with_error_code(code.code()));
            return reply.map(Outcome::Reply);
        }
    };
    let issued_ms = context.now.wall_ms;
    let max_ms = issued_ms.saturating_add(tokens::lifetime_ms(context.view, body.max_lifetime_ms));
    let expiry_ms = max_ms.min(issued_ms.saturating_add(tokens::renewal_ms(context.view, 0)));
    Ok(Outcome::Random(Box::new(move |mut random| {
        // The id is written as Kafka writes a UUID. With a dash in front, tools would take it for a flag.
        random[0] &= 0x7f;
        let id = TopicId(random).to_string();
        let token = DelegationToken {
            fingerprint: key.fingerprint(&id),
            credentials: ScramHash::ALL.map(|hash| key.credential(&id, hash)),
            id,
            owner,
            requester,
            renewers,
            issued_ms,
            expiry_ms,
            max_ms,
        };
        create(Arc::new(token), key, (reply_to, refused))
    })))
}

fn check(
    context: &Context<'_>,
    owner: &Principal,
    renewers: &[Principal],
) -> Result<TokenKey, ErrorCode> {
    let key = tokens::admit(context);
    if key == Err(ErrorCode::DelegationTokenRequestNotAllowed) {
        return key;
    }
    let user = Resource {
        kind: ResourceType::User,
        name: &owner.to_string(),
    };
    if *owner != context.client.principal && !context.allows(CreateTokens, user) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    let named = || renewers.iter().chain([owner]);
    if named().any(|principal| principal.kind != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let bytes = named().map(|principal| principal.kind.len() + principal.name.len());
    if bytes.sum::<usize>() > MAX_NAME_BYTES {
        return Err(ErrorCode::InvalidRequest);
    }
    key
}

fn create(
    token: Arc<DelegationToken>,
    key: TokenKey,
    (reply_to, refused): (ReplyTo, CreateDelegationTokenResponse),
) -> Outcome {
    Outcome::Controller(
        ControllerRequest::Login(LoginRequest::CreateToken(Arc::clone(&token))),
        Box::new(move |_context, reply| {
            let code = tokens::code_of(reply)?;
            if !code.is_none() {
                return reply_to.encode(&refused.with_error_code(code.code()));
            }
            let created = refused
                .with_issue_timestamp_ms(token.issued_ms)
                .with_expiry_timestamp_ms(token.expiry_ms)
                .with_max_timestamp_ms(token.max_ms)
                .with_token_id(text(&*token.id))
                .with_hmac(Bytes::copy_from_slice(key.hmac(&token.id).expose()));
            reply_to.encode(&created)
        }),
    )
}

/// An answer without a token.
fn response(
    version: i16,
    owner: &Principal,
    requester: &Principal,
) -> CreateDelegationTokenResponse {
    let response = CreateDelegationTokenResponse::default()
        .with_principal_type(text(&*owner.kind))
        .with_principal_name(text(&*owner.name))
        .with_issue_timestamp_ms(NO_TIME)
        .with_expiry_timestamp_ms(NO_TIME)
        .with_max_timestamp_ms(NO_TIME);
    if version < 3 {
        return response;
    }
    response
        .with_token_requester_principal_type(text(&*requester.kind))
        .with_token_requester_principal_name(text(&*requester.name))
}
