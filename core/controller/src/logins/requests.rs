//! Changes of users and tokens. The node that a client asks has checked the fields and the client's rights.

use std::sync::Arc;

use chronik_model::{ErrorCode, Principal};
use chronik_security::acl::Acl;
use chronik_security::sasl::{Accounts, Fingerprint, ScramCredential, ScramHash, Secret};

use super::{DelegationToken, LoginRecord, Logins, Origin, UserChange};
use crate::controller::{Context, Outcome};
use crate::record::MetadataRecord;
use crate::request::{ControllerReply, RequestError};

/// Expired tokens that go with one new token.
const MAX_SWEPT: usize = 1_000;

/// The reply is [`ControllerReply::Partitions`]: a result for each change of a user, and else one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginRequest {
    /// AlterUserScramCredentials, and random bytes for [`Origin::decoy_key`]. Without changes it only makes that key.
    AlterUsers(Vec<UserChange>, Secret),
    /// The first administrator, with a credential for each of [`ScramHash::ALL`], and ACLs that allow everything.
    /// The random bytes are for [`Origin::decoy_key`].
    Bootstrap(String, Box<[ScramCredential; 2]>, Secret),
    /// CreateDelegationToken.
    CreateToken(Arc<DelegationToken>),
    /// RenewDelegationToken and ExpireDelegationToken.
    ChangeToken {
        /// Of the HMAC in the request.
        fingerprint: Fingerprint,
        /// Who asks.
        by: Principal,
        /// The new expiry, as far as the token's life allows; `None` removes the token.
        expiry_ms: Option<i64>,
    },
}

pub(crate) fn decide(context: &Context<'_>, request: &LoginRequest) -> Outcome {
    let (logins, now_ms) = (context.image.logins(), context.now.wall_ms);
    let mut records = Vec::new();
    let results = match request {
        LoginRequest::AlterUsers(changes, random) => {
            let needs_key = changes.is_empty() || changes.iter().any(|it| it.credential.is_some());
            if logins.origin.is_none() && needs_key {
                records.push(origin(logins, random, false));
            }
            let results = changes.iter().map(|it| alter(logins, it, &mut records));
            let results: Vec<_> = results.collect();
            let orphans = orphaned_tokens(logins, &records);
            records.extend(orphans);
            results
        }
        LoginRequest::Bootstrap(name, credentials, random) => {
            return bootstrap(context, name, credentials, random);
        }
        LoginRequest::CreateToken(token) => vec![create(logins, now_ms, token, &mut records)],
        LoginRequest::ChangeToken {
            fingerprint,
            by,
            expiry_ms,
        } => {
            let changed = change(logins, now_ms, *fingerprint, by, *expiry_ms);
            vec![changed.map(|record| records.push(record))]
        }
    };
    Outcome {
        records: records.into_iter().map(MetadataRecord::Login).collect(),
        reply: ControllerReply::Partitions(results),
    }
}

fn alter(
    logins: &Logins,
    change: &UserChange,
    records: &mut Vec<LoginRecord>,
) -> Result<(), RequestError> {
    if change.credential.is_none() && logins.user(change.hash, &change.name).is_none() {
        let message = "the user has no credential for this mechanism";
        return Err(RequestError::new(ErrorCode::ResourceNotFound, message));
    }
    records.push(LoginRecord::User(change.clone()));
    Ok(())
}

/// A user that loses its last credential by these records takes its tokens along, which would still log in as that user.
fn orphaned_tokens(logins: &Logins, records: &[LoginRecord]) -> Vec<LoginRecord> {
    let mut after = logins.clone();
    records.iter().for_each(|it| after.replay(it));
    let is_gone = |owner: &Principal| {
        let is_in = |it: &Logins| {
            (ScramHash::ALL.into_iter()).any(|hash| it.user(hash, &owner.name).is_some())
        };
        owner.kind == "User" && is_in(logins) && !is_in(&after)
    };
    let orphans = logins.tokens().filter(|it| is_gone(&it.owner));
    (orphans.map(|it| LoginRecord::TokenRemoved(it.id.clone()))).collect()
}

fn bootstrap(
    context: &Context<'_>,
    name: &str,
    credentials: &[ScramCredential; 2],
    random: &Secret,
) -> Outcome {
    let (logins, reply) = (
        context.image.logins(),
        ControllerReply::Partitions(vec![Ok(())]),
    );
    if logins.is_bootstrapped() {
        return Outcome::unchanged(reply);
    }
    let users = ScramHash::ALL.into_iter().zip(credentials);
    let users = users.map(|(hash, credential)| {
        LoginRecord::User(UserChange {
            name: name.to_owned(),
            hash,
            credential: Some(credential.clone()),
        })
    });
    let own = users.chain([origin(logins, random, true)]);
    let acls = Acl::allow_everything(&Principal::user(name)).into_iter();
    let acls = acls.filter(|acl| !context.image.acls.contains(acl));
    Outcome {
        records: (own.map(MetadataRecord::Login))
            .chain(acls.map(MetadataRecord::AclCreated))
            .collect(),
        reply,
    }
}

/// The first key of the decoys stays. It must not follow from a password: strangers could test guesses against a decoy.
fn origin(logins: &Logins, random: &Secret, is_bootstrapped: bool) -> LoginRecord {
    let known = logins.origin.as_ref().map(|it| it.decoy_key.clone());
    LoginRecord::Origin(Origin {
        decoy_key: known.unwrap_or_else(|| random.clone()),
        is_bootstrapped,
    })
}

/// No timer looks for tokens that have expired: they go when a new one comes.
fn create(
    logins: &Logins,
    now_ms: i64,
    token: &Arc<DelegationToken>,
    records: &mut Vec<LoginRecord>,
) -> Result<(), RequestError> {
    if logins.tokens.contains_key(&token.id) {
        let message = "a token with this id exists";
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let expired = logins.tokens().filter(|it| it.expiry_ms <= now_ms);
    let expired = expired.take(MAX_SWEPT).map(|it| it.id.clone());
    records.extend(expired.map(LoginRecord::TokenRemoved));
    records.push(LoginRecord::Token(Arc::clone(token)));
    Ok(())
}

fn change(
    logins: &Logins,
    now_ms: i64,
    fingerprint: Fingerprint,
    by: &Principal,
    expiry_ms: Option<i64>,
) -> Result<LoginRecord, RequestError> {
    let refused = |code, message| Err(RequestError::new(code, message));
    let Some(token) = logins.token_of(fingerprint) else {
        return refused(ErrorCode::DelegationTokenNotFound, "no token has this HMAC");
    };
    if token.owner != *by && !token.renewers.contains(by) {
        let message = "only the owner and the renewers change a token";
        return refused(ErrorCode::DelegationTokenOwnerMismatch, message);
    }
    let Some(expiry_ms) = expiry_ms else {
        return Ok(LoginRecord::TokenRemoved(token.id.clone()));
    };
    if token.expiry_ms <= now_ms {
        return refused(ErrorCode::DelegationTokenExpired, "the token has expired");
    }
    Ok(LoginRecord::Token(Arc::new(DelegationToken {
        expiry_ms: expiry_ms.min(token.max_ms),
        ..DelegationToken::clone(token)
    })))
}
