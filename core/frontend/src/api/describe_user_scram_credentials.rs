//! DescribeUserScramCredentials (API 50), v0 (KIP-554): who may log in by SCRAM, and how.
//!
//! - A request that names nobody means all users.
//! - A user without credentials is RESOURCE_NOT_FOUND, and one who is named twice DUPLICATE_RESOURCE.

use std::collections::BTreeMap;

use chronik_model::ErrorCode;
use chronik_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use chronik_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, StrBytes,
};
use chronik_security::sasl::{Accounts, ScramHash};

use super::support::{ReplyTo, decode, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeUserScramCredentialsRequest = decode(request)?;
    let logins = context.view.image.logins();
    let mut times: BTreeMap<StrBytes, usize> = BTreeMap::new();
    for user in body.users.unwrap_or_default() {
        *times.entry(user.name).or_default() += 1;
    }
    if times.is_empty() {
        let all = ScramHash::ALL.into_iter().flat_map(|it| logins.users(it));
        times.extend(all.map(|user| (text(user), 1)));
    }
    let results = times.into_iter().map(|(user, times)| {
        let result = DescribeUserScramCredentialsResult::default().with_user(user.clone());
        let infos = credentials(logins, &user);
        let (error, message) = if times > 1 {
            let message = format!("the request names user {user} more than once");
            (ErrorCode::DuplicateResource, message)
        } else if infos.is_empty() {
            let message = format!("user {user} has no SCRAM credentials");
            (ErrorCode::ResourceNotFound, message)
        } else {
            return result.with_error_message(None).with_credential_infos(infos);
        };
        result
            .with_error_code(error.code())
            .with_error_message(Some(text(message)))
    });
    let response = DescribeUserScramCredentialsResponse::default()
        .with_error_message(None)
        .with_results(results.collect());
    Ok(Outcome::Reply(ReplyTo::new(request).encode(&response)?))
}

fn credentials(accounts: &impl Accounts, user: &str) -> Vec<CredentialInfo> {
    let infos = ScramHash::ALL.into_iter().filter_map(|hash| {
        let iterations = accounts.user(hash, user)?.iterations;
        let info = CredentialInfo::default().with_mechanism(hash.code());
        Some(info.with_iterations(iterations.cast_signed()))
    });
    infos.collect()
}
