//! Logins at the start: the keys of issuers, the first user, and whether anybody can get in.

use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_node::{Asker, ControllerRequest, LoginRequest, LoginRules, Logins, QuorumInput};
use chronik_runtime::log;
use chronik_security::sasl::{
    Accounts, DEFAULT_ITERATIONS, KeySet, Mechanism, ScramCredential, ScramHash, Secret,
};
use chronik_settings::{Issuer, KeySource, ServerConfig};

use super::process::{Process, spawn};
use super::{Failure, Program};
use crate::hub::Hub;
use crate::logins::{issuers, seed};

/// The controller is asked again after this.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How long a node waits for another one to make the first user.
const WAIT_FOR_OTHERS: Duration = Duration::from_secs(10);

/// For each listener with SASL, its rules and the keys of its issuer.
pub(super) type Listeners = Vec<Option<(Arc<LoginRules>, Arc<KeySet>)>>;

/// # Errors
/// The keys of an issuer can not be read.
pub(super) fn load(config: &ServerConfig) -> Result<Listeners, Failure> {
    let mut listeners = vec![None; config.listeners.len()];
    for (index, (rules, issuer)) in &config.logins.listeners {
        let keys = issuer.as_ref().map(first_keys).transpose()?;
        listeners[*index] = Some((Arc::clone(rules), keys.unwrap_or_default()));
    }
    Ok(listeners)
}

/// No answer of a server proves a setting wrong: its outage may pass, so a supervisor has to try again.
fn first_keys(issuer: &Issuer) -> Result<Arc<KeySet>, Failure> {
    let status = match issuer.source {
        KeySource::File(_) => Failure::CONFIG,
        KeySource::Http(_) => Failure::SHORTAGE,
    };
    issuers::first_keys(issuer).map_err(|reason| Failure::new(status, reason))
}

/// Starts the threads that tell the event loops of new keys.
pub(super) fn refresh_keys(
    hub: &Arc<Hub>,
    config: &ServerConfig,
    first: &Listeners,
) -> Result<(), Failure> {
    for (index, (_, issuer)) in config.logins.listeners.clone() {
        if let (Some(issuer), Some((_, keys))) = (issuer, &first[index]) {
            hub.logins.keys.read(index, keys);
            let (hub, reminders) = (Arc::clone(hub), hub.logins.issuers.add(index));
            spawn("issuer", move || {
                issuers::refresh(&hub, (index, &issuer), &reminders)
            })?;
        }
    }
    Ok(())
}

/// Makes the first user if that is asked for, and sees to it that somebody can get in. A node that can not do so stops:
/// then the result is `false`, and [`Process::run`] finishes the stop.
pub(super) fn settle(
    hub: &Hub,
    config: &ServerConfig,
    program: &Program,
    process: &mut Process,
) -> bool {
    let holds =
        |test: &dyn Fn(&Logins) -> bool| hub.view().is_some_and(|it| test(it.image.logins()));
    let is_bootstrapped = || holds(&Logins::is_bootstrapped);
    match &config.logins.bootstrap {
        Some(_) if is_bootstrapped() => {
            log!(
                INFO,
                "--bootstrap-user changes nothing: it has made its user before"
            );
        }
        Some((user, file)) => {
            let request = match first_user(program, user, file.as_deref()) {
                Ok(request) => request,
                Err(reason) => return give_up(process, reason),
            };
            while !is_bootstrapped() {
                let (asker, request) = (Asker::Quorum, request.clone());
                hub.step_quorum(QuorumInput::Request { asker, request });
                if !process.wait_for(is_bootstrapped, Instant::now() + ASK_AGAIN) {
                    return false;
                }
            }
            log!(
                INFO,
                user,
                "the first user is there, with ACLs that allow everything"
            );
        }
        None => {}
    }
    let has_key = || holds(&|logins| !logins.decoy_key().is_empty());
    let mut mechanisms = config.logins.listeners.values().map(|it| &it.0.mechanisms);
    // The users of PLAIN are in files. Without a key, a guess at their password could be tested against a sealed one.
    if mechanisms.any(|it| it.contains_key(&Mechanism::Plain)) && !has_key() {
        let request = LoginRequest::AlterUsers(Vec::new(), Secret::new(seed()));
        let (asker, request) = (Asker::Nobody, ControllerRequest::Login(request));
        hub.step_quorum(QuorumInput::Request { asker, request });
        if !process.wait_for(has_key, Instant::now() + ASK_AGAIN) {
            return false;
        }
    }
    let has_way_in = || holds(&|logins| has_way_in(config, logins));
    if config.cluster.is_some() && !process.wait_for(has_way_in, Instant::now() + WAIT_FOR_OTHERS) {
        return false;
    }
    if has_way_in() {
        return true;
    }
    let remedy = if is_bootstrapped() {
        "--bootstrap-user works only once. Enable PLAIN with a user in super.users, or add a listener on localhost without SASL, and create a user through it"
    } else {
        "Make the first one with --bootstrap-user admin --bootstrap-password-file FILE"
    };
    let message = format!(
        "nobody could authenticate: every listener needs SCRAM, and there is no user for its mechanisms. {remedy}."
    );
    give_up(process, message)
}

fn give_up(process: &mut Process, reason: String) -> bool {
    process.give_up(Failure::new(Failure::CONFIG, reason));
    false
}

/// PLAIN has users, or the configuration would have been refused. A node that is no broker has no clients.
fn has_way_in(config: &ServerConfig, logins: &Logins) -> bool {
    let guarded = &config.logins.listeners;
    let mut mechanisms = guarded.values().flat_map(|it| it.0.mechanisms.keys());
    guarded.is_empty()
        || guarded.len() < config.listeners.len()
        || mechanisms.any(|mechanism| match mechanism {
            Mechanism::Plain | Mechanism::OAuthBearer => true,
            Mechanism::Scram(hash) => logins.users(*hash).next().is_some(),
        })
}

fn first_user(
    program: &Program,
    user: &str,
    file: Option<&Path>,
) -> Result<ControllerRequest, String> {
    let password = match file {
        Some(path) => std::fs::File::open(path)
            .and_then(|mut file| (program.read_password)(&mut file))
            .map_err(|error| format!("--bootstrap-password-file {}: {error}", path.display()))?,
        // A terminal would show it.
        None if std::io::stdin().is_terminal() => String::new(),
        None => (program.read_password)(&mut std::io::stdin())
            .map_err(|error| format!("standard input: {error}"))?,
    };
    if password.is_empty() {
        return Err("--bootstrap-user has no password: write it into the first line of --bootstrap-password-file, or pipe it to standard input".to_owned());
    }
    let credentials = ScramHash::ALL.map(|hash| {
        ScramCredential::of_password(hash, password.as_bytes(), &seed(), DEFAULT_ITERATIONS)
    });
    let request =
        LoginRequest::Bootstrap(user.to_owned(), Box::new(credentials), Secret::new(seed()));
    Ok(ControllerRequest::Login(request))
}
