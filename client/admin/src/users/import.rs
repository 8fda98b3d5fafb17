//! Users with the keys that another cluster has stored. Only Chronik takes them.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_client::{Client, ClientError, ClientResult, check, plain};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, SCRAM_KEYS_TAG,
};
use chronik_protocol::own::OWN_CLIENT;
use chronik_security::sasl::{ITERATIONS, ScramCredential, ScramHash};

use super::{Edit, MECHANISMS, alter};
use crate::batches::{Results, after};
use crate::text;
use crate::words::Word;

/// The credentials of one user.
pub type Keys = BTreeMap<ScramHash, ScramCredential>;

/// The names of their mechanisms.
#[must_use]
pub fn mechanisms_of(keys: &Keys) -> Vec<Word> {
    keys.keys().map(|it| MECHANISMS.name(it.code())).collect()
}

/// Asks whether the cluster takes imports, and changes nothing.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Refused`] if it is no Chronik.
pub fn check_import(client: &mut Client) -> ClientResult<()> {
    const WHAT: &str = "import users";
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text(OWN_CLIENT))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    let answer = client.ask_any(&request)?;
    check(answer.error_code, None, WHAT)?;
    let mut keys = answer.api_keys.iter();
    if !keys.any(|it| ApiKey::from_i16(it.api_key).is_some_and(ApiKey::is_own)) {
        let error = ClientError::cannot(WHAT, "only a cluster of Chronik takes stored keys");
        return Err(error.advising(". Check --brokers, or upgrade it"));
    }
    Ok(())
}

/// Checks what a broker would refuse of one credential, while it stored the other.
///
/// # Errors
/// [`ClientError::Refused`] for iterations that no user may have.
pub fn check_keys(user: &str, keys: &Keys) -> ClientResult<()> {
    let Some(odd) = keys
        .values()
        .find(|it| !ITERATIONS.contains(&it.iterations))
    else {
        return Ok(());
    };
    let (least, most) = ITERATIONS.into_inner();
    let why = format!(
        "it has {} iterations, and they must be from {least} to {most}",
        odd.iterations
    );
    let error = ClientError::cannot(format!("import user {}", plain(user)), why);
    Err(error.advising(". Give it its password with: user create"))
}

/// Gives each user exactly these credentials, in one change.
///
/// # Errors
/// Those of [`Client::call`]. For each, those of [`check_keys`], and [`ClientError::Refused`] without Alter on the cluster.
pub fn import(client: &mut Client, users: &[(&String, &Keys)]) -> Results {
    let checked = users.iter().map(|(user, keys)| check_keys(user, keys));
    after(checked.collect(), users, |valid| {
        let edits = valid
            .iter()
            .map(|(user, keys)| vec![replacement(user, keys)]);
        alter(client, &Vec::from_iter(edits))
    })
}

fn replacement(user: &str, keys: &Keys) -> Edit {
    let mut request = AlterUserScramCredentialsRequest::default();
    for hash in ScramHash::ALL {
        let code = hash.code();
        match keys.get(&hash) {
            Some(it) => request
                .upsertions
                .push(upsertion(it).with_name(text(user)).with_mechanism(code)),
            None => {
                let deletion = ScramCredentialDeletion::default().with_name(text(user));
                request.deletions.push(deletion.with_mechanism(code));
            }
        }
    }
    Edit {
        user: user.to_owned(),
        what: format!("import user {}", plain(user)),
        request,
    }
}

/// Its own iterations stay 0. So a broker that skips the tagged field refuses it, and stores no empty password.
fn upsertion(credential: &ScramCredential) -> ScramCredentialUpsertion {
    let field = [
        &credential.iterations.to_be_bytes(),
        credential.stored_key.expose(),
        credential.server_key.expose(),
    ];
    ScramCredentialUpsertion::default()
        .with_iterations(0)
        .with_salt(Bytes::copy_from_slice(credential.salt.expose()))
        .with_unknown_tagged_field(SCRAM_KEYS_TAG, field.concat().into())
}
