//! Reads the keys of the issuers of bearer tokens: once at the start, and then on a thread for each listener.
//!
//! Only the configured address is ever read, and those that it redirects to. No token names an address.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use chronik_node::FrontendInput;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_security::sasl::KeySet;
use chronik_settings::{Issuer, KeySource};
use chronik_tls::{Http, system_roots, without_password};

use crate::hub::{Hub, LoopMessage};

/// Of a JWKS file.
const MAX_BYTES: u64 = 1 << 20;

/// Wakes the threads, by the index of their listener.
#[derive(Debug, Default)]
pub(crate) struct Reminders(Mutex<BTreeMap<usize, SyncSender<()>>>);

impl Reminders {
    /// No known key has signed a token. The issuer may have a new one.
    pub(crate) fn remind(&self, listener: usize) {
        if let Some(thread) = lock(&self.0).get(&listener) {
            let _is_reminded_already = thread.try_send(());
        }
    }

    pub(crate) fn add(&self, listener: usize) -> Receiver<()> {
        let (sender, receiver) = sync_channel(1);
        lock(&self.0).insert(listener, sender);
        receiver
    }
}

/// What the status says of the keys, by the index of their listener.
#[derive(Debug, Default)]
pub(crate) struct KeyStates(Mutex<BTreeMap<usize, KeyState>>);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct KeyState {
    pub(crate) is_empty: bool,
    /// The last attempt to read them has failed.
    pub(crate) is_stale: bool,
}

impl KeyStates {
    /// Notes keys that were just read, and returns the state before.
    pub(crate) fn read(&self, listener: usize, keys: &KeySet) -> KeyState {
        let state = KeyState {
            is_empty: keys.is_empty(),
            is_stale: false,
        };
        lock(&self.0).insert(listener, state).unwrap_or_default()
    }

    fn failed(&self, listener: usize) {
        lock(&self.0).entry(listener).or_default().is_stale = true;
    }

    pub(crate) fn count(&self, holds: fn(&KeyState) -> bool) -> usize {
        lock(&self.0).values().filter(|it| holds(it)).count()
    }
}

/// The keys for the start. A server is asked until the longest wait has passed.
///
/// # Errors
/// Why they can not be read.
pub(crate) fn first_keys(issuer: &Issuer) -> Result<Arc<KeySet>, String> {
    let (began, mut wait) = (Instant::now(), issuer.backoff);
    loop {
        let keys = read(&issuer.source);
        let is_file = matches!(issuer.source, KeySource::File(_));
        if keys.is_ok() || is_file || began.elapsed() + wait > issuer.max_backoff {
            return keys.inspect(|keys| warn_if_empty(keys));
        }
        std::thread::sleep(wait);
        wait *= 2;
    }
}

/// Runs until the process ends. While the keys can not be read, the last ones stay.
pub(crate) fn refresh(hub: &Hub, (listener, issuer): (usize, &Issuer), reminders: &Receiver<()>) {
    let (mut last, states) = (Instant::now(), &hub.logins.keys);
    loop {
        if reminders.recv_timeout(issuer.refresh).is_ok() {
            // Anybody can send such tokens, and must not make this node flood the issuer.
            std::thread::sleep(issuer.max_backoff.saturating_sub(last.elapsed()));
        }
        let keys = fetch_with_retries(issuer, || states.failed(listener));
        if !states.read(listener, &keys).is_empty {
            warn_if_empty(&keys);
        }
        last = Instant::now();
        for handle in hub.loops() {
            let keys = FrontendInput::Keys(listener, Arc::clone(&keys));
            handle.send([LoopMessage::Frontend(keys)]);
        }
    }
}

fn fetch_with_retries(issuer: &Issuer, note_failure: impl Fn()) -> Arc<KeySet> {
    let (mut wait, mut told) = (issuer.backoff, None);
    loop {
        match read(&issuer.source) {
            Ok(keys) => {
                if told.is_some() {
                    log!(INFO, "the keys for OAUTHBEARER are read again");
                }
                return keys;
            }
            Err(reason) if told.as_ref() != Some(&reason) => {
                note_failure();
                log!(WARN, "{reason}. The last keys stay in use");
                told = Some(reason);
            }
            Err(_same) => {}
        }
        std::thread::sleep(wait);
        wait = (wait * 2).min(issuer.max_backoff);
    }
}

fn read(source: &KeySource) -> Result<Arc<KeySet>, String> {
    let (name, document) = match source {
        KeySource::File(path) => {
            let file = std::fs::File::open(path).map_err(|error| error.to_string());
            (path.display().to_string(), file.and_then(bounded))
        }
        KeySource::Http(url) => {
            let http = Http::to(url, || Ok(system_roots()));
            (without_password(url), http.and_then(|it| it.get()))
        }
    };
    let keys = document.and_then(|it| KeySet::parse(&it).map_err(|error| error.to_string()));
    keys.map(Arc::new)
        .map_err(|reason| format!("the keys for OAUTHBEARER can not be read from {name}: {reason}"))
}

/// An issuer may withdraw all its keys, so that is no failure.
fn warn_if_empty(keys: &KeySet) {
    if keys.is_empty() {
        log!(
            WARN,
            "the issuer for OAUTHBEARER has no key for signatures of type RSA (from 2048 bits), P-256, P-384 or Ed25519. Every token is refused until it has one"
        );
    }
}

fn bounded(from: impl Read) -> Result<Vec<u8>, String> {
    let mut document = Vec::new();
    let read = from.take(MAX_BYTES + 1).read_to_end(&mut document);
    if read.map_err(|error| error.to_string())? as u64 > MAX_BYTES {
        return Err("it is larger than 1 MiB".to_owned());
    }
    Ok(document)
}
