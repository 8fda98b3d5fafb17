//! AlterUserScramCredentials (API 51), v0 (KIP-554): sets and removes the credentials of users.
//!
//! - The client salts the password. Only the keys that follow from that leave this node.
//! - A request changes one credential of a user. As in Kafka, a second one is DUPLICATE_RESOURCE, also for the other
//!   mechanism.
//! - An upsertion with the tagged field [`SCRAM_KEYS_TAG`] brings the keys that another cluster has stored.
//!   One request may bring those of both mechanisms, so that a user arrives whole. It gets a result for each.
//! - Connections that are logged in stay so until their session ends.
//!
//! An upsertion with imported keys has 0 in its own field of iterations. So a broker that skips the
//! tag refuses it, and does not store an empty salted password.

use std::collections::BTreeMap;

use chronik_controller::{ControllerRequest, LoginRequest, RequestError, UserChange};
use chronik_messages::error_code::refusal;
use chronik_model::ErrorCode;
use chronik_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use chronik_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use chronik_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, SCRAM_KEYS_TAG, StrBytes,
};
use chronik_security::sasl::{ITERATIONS, ScramCredential, ScramHash, Secret};

use super::support::{Decided, ReplyTo, decode, partition_results, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

/// Anybody who begins a login is sent the salt.
const MAX_SALT_BYTES: usize = 1024;

pub(super) fn handle(
    _context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: AlterUserScramCredentialsRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let deletions = body
        .deletions
        .iter()
        .map(|it| (&it.name, it.mechanism, None));
    let upsertions = body.upsertions.iter();
    let upsertions = upsertions.map(|it| (&it.name, it.mechanism, Some(it)));
    let mut asked: BTreeMap<_, Result<UserChange, RequestError>> = BTreeMap::new();
    for (name, mechanism, new) in deletions.chain(upsertions) {
        let key = (name, new.and_then(imported_keys).map(|_| mechanism));
        let change = match asked.get(&key) {
            None => change(name, mechanism, new),
            Some(Ok(_)) => Err(refusal(
                ErrorCode::DuplicateResource,
                "a request changes one credential of a user: send one for each mechanism",
            )),
            Some(Err(_)) => continue,
        };
        asked.insert(key, change);
    }
    let (mut changes, mut results) = (Vec::new(), Vec::new());
    for ((name, _), change) in asked {
        match change {
            Ok(change) => changes.push(change),
            Err(error) => results.push(result(name.clone(), &Err(error))),
        }
    }
    let asked = Vec::from_iter(changes.iter().map(|it| it.name.clone()));
    Ok(Outcome::Random(Box::new(move |random| {
        Outcome::Controller(
            ControllerRequest::Login(LoginRequest::AlterUsers(changes, Secret::new(random))),
            Box::new(move |_context, reply| {
                let decided = partition_results(reply, asked.len())?;
                let decided = decided.unwrap_or_else(|error| vec![Err(error); asked.len()]);
                let users = asked.into_iter().zip(decided);
                results.extend(users.map(|(name, decided)| result(text(name), &decided)));
                reply_to.encode(&AlterUserScramCredentialsResponse::default().with_results(results))
            }),
        )
    })))
}

fn change(
    name: &str,
    mechanism: i8,
    new: Option<&ScramCredentialUpsertion>,
) -> Result<UserChange, RequestError> {
    let unacceptable = |words| refusal(ErrorCode::UnacceptableCredential, words);
    if name.is_empty() {
        return Err(unacceptable("the name of a user must not be empty"));
    }
    let hash = ScramHash::from_code(mechanism).ok_or_else(|| {
        let words = "the mechanisms are SCRAM-SHA-256 and SCRAM-SHA-512";
        refusal(ErrorCode::UnsupportedSaslMechanism, words)
    })?;
    let credential = new.map(|new| {
        let credential = match imported_keys(new) {
            Some(keys) => imported(hash, &new.salt, keys)?,
            None => {
                let iterations = new.iterations.cast_unsigned();
                ScramCredential::of_salted(hash, &new.salted_password, &new.salt, iterations)
            }
        };
        if !ITERATIONS.contains(&credential.iterations) {
            return Err(unacceptable("iterations must be from 4096 to 16384"));
        }
        if new.salt.len() > MAX_SALT_BYTES {
            return Err(unacceptable("a salt has 1024 bytes at most"));
        }
        Ok(credential)
    });
    Ok(UserChange {
        name: name.to_owned(),
        hash,
        credential: credential.transpose()?,
    })
}

fn imported_keys(new: &ScramCredentialUpsertion) -> Option<&[u8]> {
    new.unknown_tagged_fields
        .get(&SCRAM_KEYS_TAG)
        .map(|it| &**it)
}

fn imported(hash: ScramHash, salt: &[u8], field: &[u8]) -> Result<ScramCredential, RequestError> {
    let key_bytes = match hash {
        ScramHash::Sha256 => 32,
        ScramHash::Sha512 => 64,
    };
    let parts = field
        .split_first_chunk()
        .filter(|it| it.1.len() == 2 * key_bytes);
    let (iterations, keys) = parts.ok_or_else(|| {
        let words = "the keys do not have the length of their mechanism";
        refusal(ErrorCode::UnacceptableCredential, words)
    })?;
    let (stored_key, server_key) = keys.split_at(key_bytes);
    Ok(ScramCredential {
        salt: Secret::new(salt),
        iterations: u32::from_be_bytes(*iterations),
        stored_key: Secret::new(stored_key),
        server_key: Secret::new(server_key),
    })
}

fn result(user: StrBytes, decided: &Decided) -> AlterUserScramCredentialsResult {
    let (code, message) = verdict(decided);
    AlterUserScramCredentialsResult::default()
        .with_user(user)
        .with_error_code(code)
        .with_error_message(message)
}
