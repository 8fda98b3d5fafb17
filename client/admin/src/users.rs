//! Users of SCRAM (KIP-554). A password is salted here, and is never sent.

mod import;

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use bytes::Bytes;
use chronik_client::{Client, ClientError, ClientResult, described, plain};
use chronik_client_core::{Answer, BrokerError, Target, check, is_transient};
use chronik_model::ErrorCode;
use chronik_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
pub use chronik_security::sasl::{DEFAULT_ITERATIONS, ITERATIONS};
use chronik_security::sasl::{Mechanism, ScramCredential, ScramHash};
use clap::Args;
use ring::{digest, pbkdf2};
use serde::Serialize;

use super::words::{Word, Words};
use super::{not_found, settle, text};
use crate::batches::{Results, send_all};

pub use import::{Keys, check_import, check_keys, import, mechanisms_of};

/// Kafka's `ScramMechanism`.
pub const MECHANISMS: Words = Words {
    first: ScramHash::Sha256.code(),
    names: &[
        Mechanism::Scram(ScramHash::Sha256).name(),
        Mechanism::Scram(ScramHash::Sha512).name(),
    ],
};

described! {
    /// One way for a user to log in.
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
    pub struct Credential {
        /// The name, without `User:`.
        pub user: String,
        /// One of [`MECHANISMS`].
        pub mechanism: Word,
        /// Rounds of PBKDF2.
        pub iterations: u32,
    }
}

/// How a password is stored.
#[derive(Debug, Clone, Default, Args)]
pub struct Salting {
    /// Let the user authenticate by this mechanism only, repeatable; without it a new user gets both, and another keeps its own.
    #[arg(long, value_parser = MECHANISMS)]
    pub mechanism: Vec<Word>,
    /// Rounds of hashing, from 4096 to 16384; without it a new user gets 8192, and another keeps its own.
    #[arg(long, value_name = "COUNT")]
    pub iterations: Option<u32>,
}

/// The credentials of all users, by name.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] without Describe on the cluster.
pub fn list(client: &mut Client) -> ClientResult<Vec<Credential>> {
    // Null also means all users, but Kafka does not answer when it refuses that.
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(Vec::new()));
    let answer = settle(client, "list the users", &request, |it| {
        check(it.error_code, it.error_message.as_deref()).map(|()| it)
    })?;
    let all = answer.results.iter().flat_map(|result| {
        result.credential_infos.iter().map(|it| Credential {
            user: result.user.to_string(),
            mechanism: MECHANISMS.name(it.mechanism),
            iterations: it.iterations.unsigned_abs(),
        })
    });
    let mut all: Vec<_> = all.collect();
    all.sort_unstable();
    Ok(all)
}

/// Makes a new user.
///
/// # Errors
/// As [`set_password`], but `DUPLICATE_RESOURCE` for a user that exists.
pub fn create(
    client: &mut Client,
    user: &str,
    password: &str,
    salting: &Salting,
) -> ClientResult<()> {
    check_name(user)?;
    let what = format!("create user {}", plain(user));
    if !credentials_of(client, user)?.is_empty() {
        let code = ErrorCode::DuplicateResource.code();
        let error = ClientError::refused(what, code, Some("it exists already"));
        return Err(error.advising(". Change its password with: user set-password"));
    }
    store(client, &what, (user, password), salting, &[])
}

/// Gives a user a new password. The old one is valid under no mechanism afterwards.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Usage`] for an empty password or wrong iterations; [`ClientError::Refused`] without
/// Alter on the cluster, and with `RESOURCE_NOT_FOUND`. A request changes one mechanism: the error names the first that failed.
pub fn set_password(
    client: &mut Client,
    user: &str,
    password: &str,
    salting: &Salting,
) -> ClientResult<()> {
    let what = format!("set the password of user {}", plain(user));
    let old = existing(client, &what, user)?;
    store(client, &what, (user, password), salting, &old)
}

/// Removes all credentials of a user, with which Chronik ends its delegation tokens. Its ACLs and quotas stay.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Refused`] without Alter on the cluster, and with `RESOURCE_NOT_FOUND`.
/// [`ClientError::Usage`] for the client's own user, who may be the only administrator.
pub fn delete(client: &mut Client, user: &str) -> ClientResult<()> {
    delete_or_check(client, user, false)
}

/// The same, but with `dry_run` it only checks that the user is there.
pub fn delete_or_check(client: &mut Client, user: &str, dry_run: bool) -> ClientResult<()> {
    if client.login().scram_user() == Some(user) {
        let user = plain(user);
        let why = format!(
            "you are authenticated as {user}: authenticate as another user to delete this one"
        );
        return Err(ClientError::Usage(why));
    }
    let what = format!("delete user {}", plain(user));
    let old = existing(client, &what, user)?;
    if dry_run {
        return Ok(());
    }
    let edits = Vec::from_iter(old.iter().map(|it| removal(&what, it)));
    alter(client, &[edits])?.into_iter().collect()
}

/// ACLs name a principal. Users and quotas take the bare name, and one with the type before it would match nobody.
///
/// # Errors
/// [`ClientError::Usage`] for such a name.
pub fn check_name(user: &str) -> ClientResult<()> {
    user.strip_prefix("User:").map_or(Ok(()), |name| {
        let why = format!("only ACLs have User: before a name: write {}", plain(name));
        Err(ClientError::Usage(why))
    })
}

fn credentials_of(client: &mut Client, user: &str) -> ClientResult<Vec<Credential>> {
    let all = list(client)?.into_iter();
    Ok(all.filter(|it| it.user == user).collect())
}

fn existing(client: &mut Client, what: &str, user: &str) -> ClientResult<Vec<Credential>> {
    let found = credentials_of(client, user)?;
    if found.is_empty() {
        let next = ". See the users of SCRAM with: user list";
        return Err(not_found(what, "there is no such user", next));
    }
    Ok(found)
}

fn store(
    client: &mut Client,
    what: &str,
    (user, password): (&str, &str),
    salting: &Salting,
    old: &[Credential],
) -> ClientResult<()> {
    if password.is_empty() {
        return Err(ClientError::Usage("the password is empty".to_owned()));
    }
    if salting
        .iterations
        .is_some_and(|it| !ITERATIONS.contains(&it))
    {
        let (least, most) = ITERATIONS.into_inner();
        return Err(ClientError::Usage(format!(
            "iterations must be from {least} to {most}"
        )));
    }
    let (mut stored, mut edits) = (Vec::new(), Vec::new());
    for hash in ScramHash::ALL {
        let mechanism = MECHANISMS.name(hash.code());
        let before = old.iter().find(|it| it.mechanism == mechanism);
        let is_wanted = match salting.mechanism.is_empty() {
            true => old.is_empty() || before.is_some(),
            false => salting.mechanism.contains(&mechanism),
        };
        if is_wanted {
            let kept = before
                .map(|it| it.iterations)
                .filter(|it| ITERATIONS.contains(it));
            let iterations = salting.iterations.or(kept).unwrap_or(DEFAULT_ITERATIONS);
            let new = Credential {
                user: user.to_owned(),
                mechanism,
                iterations,
            };
            edits.push(upsertion(what, &new, password)?);
            stored.push(mechanism);
        }
    }
    let others = old.iter().filter(|it| !stored.contains(&it.mechanism));
    edits.extend(others.map(|it| removal(what, it)));
    alter(client, &[edits])?.into_iter().collect()
}

/// Stores each user's password for these mechanisms, each with its iterations, and leaves other mechanisms.
///
/// # Errors
/// Those of [`Client::call`]. For each, [`ClientError::Refused`] without Alter on the cluster.
pub fn store_passwords(
    client: &mut Client,
    users: &[(&str, &BTreeMap<Word, u32>, &str)],
) -> Results {
    let (mut firsts, mut rests) = (Vec::new(), Vec::new());
    for &(user, mechanisms, password) in users {
        let what = format!("set the password of user {}", plain(user));
        let mut edits = mechanisms.iter().map(|(&mechanism, &iterations)| {
            let new = Credential {
                user: user.to_owned(),
                mechanism,
                iterations,
            };
            upsertion(&what, &new, password)
        });
        firsts.push(Vec::from_iter(edits.next().transpose()?));
        rests.push(edits.collect::<ClientResult<Vec<_>>>()?);
    }
    // A request whose answer is lost may have been carried out.
    let firsts = alter(client, &firsts).map_err(|error| unfinished(error, &rests))?;
    let refused = rests.iter_mut().zip(&firsts).filter(|it| it.1.is_err());
    refused.for_each(|(edits, _)| edits.clear());
    let lasts = alter(client, &rests).map_err(|error| unfinished(error, &rests))?;
    let done = rests.iter_mut().zip(&lasts).filter(|it| it.1.is_ok());
    done.for_each(|(edits, _)| edits.clear());
    let lasts = lasts
        .into_iter()
        .map(|it| it.map_err(|error| unfinished(error, &rests)));
    Ok(firsts
        .into_iter()
        .zip(lasts)
        .map(|(first, last)| first.and(last))
        .collect())
}

/// Adds to an error the users who have edits `left`. A later run can not tell them from users who are to have one mechanism.
fn unfinished(error: ClientError, left: &[Vec<Edit>]) -> ClientError {
    let users = left.iter().filter_map(|it| it.first());
    let names = Vec::from_iter(users.map(|it| plain(&it.user).to_string()));
    if names.is_empty() {
        return error;
    }
    let all = "--mechanism SCRAM-SHA-256 --mechanism SCRAM-SHA-512";
    ClientError::cannot("store all passwords", error).advising(format!(
        ". These users may lack a mechanism: {}. Finish each that exists with: user set-password USER {all}",
        names.join(", ")
    ))
}

/// Removes credentials of different users.
///
/// # Errors
/// As [`store_passwords`].
pub fn remove(client: &mut Client, old: &[&Credential]) -> Results {
    let edits = |it: &&Credential| vec![removal(&format!("delete user {}", plain(&it.user)), it)];
    alter(client, &Vec::from_iter(old.iter().map(edits)))
}

/// What one request says about one user.
#[derive(Debug)]
struct Edit {
    user: String,
    /// It ends the word "cannot" in an error.
    what: String,
    request: AlterUserScramCredentialsRequest,
}

fn upsertion(what: &str, new: &Credential, password: &str) -> ClientResult<Edit> {
    let what = format!("{what} for {}", new.mechanism);
    let hash = ScramHash::ALL
        .into_iter()
        .find(|it| it.code() == MECHANISMS.code(new.mechanism));
    let hash = hash.ok_or_else(|| ClientError::cannot(&what, "there is no such mechanism"))?;
    let upsertion = salted(hash, password, new.iterations)?.with_name(text(&new.user));
    Ok(Edit {
        user: new.user.clone(),
        what,
        request: AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]),
    })
}

fn salted(
    hash: ScramHash,
    password: &str,
    iterations: u32,
) -> ClientResult<ScramCredentialUpsertion> {
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|error| ClientError::cannot("make a salt", error))?;
    // A salt of another form than the server's own would tell a stranger that this user exists.
    let salt = ScramCredential::of_password(hash, &[], &random, 1).salt;
    let (algorithm, length) = match hash {
        ScramHash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
        ScramHash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
    };
    let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut salted = vec![0; length];
    pbkdf2::derive(
        algorithm,
        rounds,
        salt.expose(),
        password.as_bytes(),
        &mut salted,
    );
    Ok(ScramCredentialUpsertion::default()
        .with_mechanism(hash.code())
        .with_iterations(iterations.cast_signed())
        .with_salt(Bytes::copy_from_slice(salt.expose()))
        .with_salted_password(salted.into()))
}

fn removal(what: &str, old: &Credential) -> Edit {
    let deletion = ScramCredentialDeletion::default()
        .with_name(text(&old.user))
        .with_mechanism(MECHANISMS.code(old.mechanism));
    Edit {
        user: old.user.clone(),
        what: format!("{what} for {}", old.mechanism),
        request: AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]),
    }
}

/// Makes the edits of each user until one fails. A request takes one edit of a user, so it has the next of all.
///
/// All requests take one connection, so a user may change its own login in several steps.
fn alter(client: &mut Client, users: &[Vec<Edit>]) -> Results {
    let mut results = Vec::from_iter(users.iter().map(|_| Ok(())));
    for turn in 0..users.iter().map(Vec::len).max().unwrap_or(0) {
        let open = users.iter().zip(&mut results).filter(|it| it.1.is_ok());
        let open = open.filter_map(|(edits, result)| Some((edits.get(turn)?, result)));
        let (edits, open): (Vec<_>, Vec<_>) = open.unzip();
        let told = send_all(client, &edits, |it| it.what.clone(), is_transient, send)?;
        open.into_iter()
            .zip(told)
            .for_each(|(result, told)| *result = told);
    }
    Ok(results)
}

fn send(client: &mut Client, edits: &[&&Edit]) -> ClientResult<Vec<Answer>> {
    let mut request = AlterUserScramCredentialsRequest::default();
    for edit in edits {
        request.deletions.extend_from_slice(&edit.request.deletions);
        request
            .upsertions
            .extend_from_slice(&edit.request.upsertions);
    }
    let results = client.call(Target::Any, &request)?.results;
    let answers = edits.iter().map(|edit| {
        let own = results.iter().filter(|it| it.user.as_str() == edit.user);
        own.clone().next().ok_or(BrokerError::LEFT_OUT)?;
        // A deletion may have taken effect in an attempt whose answer was lost.
        let mut own = own.filter(|it| it.error_code != ErrorCode::ResourceNotFound.code());
        own.try_for_each(|it| check(it.error_code, it.error_message.as_deref()))
    });
    Ok(answers.collect())
}

#[cfg(test)]
mod tests;
