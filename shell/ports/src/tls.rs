//! The certificates of all ports, and the threads' way to them.
//!
//! A connection takes what is current when it opens, and keeps it. [`renewal`] puts new stores in place of old ones.

mod channel;
pub mod renewal;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use chronik_metrics::TlsSample;
use chronik_model::Principal;
use chronik_model::config::Layers;
use chronik_node::ClusterView;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_settings::{Place, ServerConfig, TlsPort};
use chronik_tls::{
    Acceptor, ClientAuth, Session, TlsContext, TlsError, TlsFailure, TlsFiles, TlsSettings,
    try_handshake,
};
use rustls::ClientConfig;

pub use channel::{Channel, failure_of};

/// A handshake that takes longer is ended.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Largest store. Java's own list of all public authorities has 200 kB.
const MAX_STORE_BYTES: u64 = 16 << 20;

/// The current certificates of all ports. Without TLS it stays empty.
#[derive(Debug, Default)]
pub struct TlsStore {
    loaded: OnceLock<Loaded>,
    /// The newest view, whose settings may name other stores.
    view: Mutex<Option<Arc<ClusterView>>>,
    /// Wakes the thread of renewals.
    waker: OnceLock<mio::Waker>,
}

/// What [`load`] has read. Its `Debug` shows no settings: some are secrets.
pub struct Loaded {
    ports: Vec<Arc<Port>>,
    /// Those of the start.
    settings: BTreeMap<String, String>,
}

impl std::fmt::Debug for Loaded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.ports).finish()
    }
}

/// One listener name with TLS.
#[derive(Debug)]
pub struct Port {
    plan: TlsPort,
    current: Mutex<Arc<Current>>,
    /// Why the stores that the settings name now are not in use.
    refusal: Mutex<Option<TlsError>>,
    renewals: AtomicU64,
    failed_renewals: AtomicU64,
    failed_handshakes: AtomicU64,
}

/// Stores that have passed their checks.
#[derive(Debug)]
struct Current {
    source: (TlsSettings, TlsFiles),
    context: TlsContext,
    acceptor: Arc<Acceptor>,
    /// Set if this node dials others with these stores.
    client: Option<Arc<ClientConfig>>,
}

/// Reads the stores of all ports. `now` is in seconds since 1970.
///
/// # Errors
/// A line about each port whose stores can not be used.
pub fn load(config: &ServerConfig, now: i64) -> Result<Loaded, String> {
    let layers = Layers::of_static(&config.static_broker);
    let load = |plan: &TlsPort| {
        let source = TlsSettings::read(&|key| plan.value(&layers, key)).and_then(with_files);
        let current = source.and_then(|source| Current::first(plan, source));
        let current = current.map_err(|error| format!("listener {}: {error}", plan.name))?;
        // As in Kafka it starts: clients that do not verify are served, and a renewal can follow.
        if let Err(error) = current.context.check_dates(now) {
            log!(
                WARN,
                "listener {}: {error}: clients will refuse it",
                plan.name
            );
        }
        Ok(Arc::new(Port {
            plan: plan.clone(),
            current: Mutex::new(Arc::new(current)),
            refusal: Mutex::default(),
            renewals: AtomicU64::new(0),
            failed_renewals: AtomicU64::new(0),
            failed_handshakes: AtomicU64::new(0),
        }))
    };
    let (mut ports, mut problems) = (Vec::new(), Vec::<String>::new());
    for plan in &config.tls {
        match load(plan) {
            Ok(port) => ports.push(port),
            Err(problem) => problems.push(problem),
        }
    }
    if !problems.is_empty() {
        return Err(problems.join("\n"));
    }
    Ok(Loaded {
        ports,
        settings: config.static_broker.clone(),
    })
}

impl Loaded {
    /// Who this node is to a node with the same settings that it dials there; `None` for plain text.
    pub fn own_principal(&self, place: Place) -> Option<Principal> {
        let port = self
            .ports
            .iter()
            .find(|it| it.plan.places.contains(&place))?;
        let current = port.current();
        let own = current.context.chain().first();
        let shown = own.filter(|_| current.source.0.client_auth() != ClientAuth::None);
        let mapped = shown.and_then(|it| current.acceptor.principal_of(&it.subject).ok());
        Some(mapped.unwrap_or(Principal::ANONYMOUS))
    }
}

impl TlsStore {
    /// Takes what [`load`] has read, before any port is served.
    pub fn set(&self, loaded: Loaded) {
        assert!(self.loaded.set(loaded).is_ok(), "stores are loaded once");
    }

    /// `None` where plain text is spoken.
    pub fn at(&self, place: Place) -> Option<&Arc<Port>> {
        self.ports()
            .iter()
            .find(|it| it.plan.places.contains(&place))
    }

    /// Has settings and files looked at again.
    pub fn on_view(&self, view: &Arc<ClusterView>) {
        *lock(&self.view) = Some(Arc::clone(view));
        drop(self.waker.get().map(mio::Waker::wake));
    }

    /// The certificates and counts of all ports.
    pub fn sample(&self) -> Vec<TlsSample> {
        self.ports().iter().map(|port| port.sample()).collect()
    }

    fn ports(&self) -> &[Arc<Port>] {
        &self.loaded().ports
    }

    /// What [`Self::set`] has taken.
    pub fn loaded(&self) -> &Loaded {
        self.loaded
            .get()
            .expect("stores are loaded before threads start")
    }
}

impl Port {
    /// The TLS of a connection that was accepted.
    pub fn accept(&self) -> Result<Channel, TlsFailure> {
        let acceptor = Arc::clone(&self.current().acceptor);
        Ok(Channel::new(acceptor.accept()?, Some(acceptor)))
    }

    /// What this node dials the same listener of others with, if it does.
    pub fn client(&self) -> Option<Arc<ClientConfig>> {
        self.current().client.clone()
    }

    /// The TLS of a connection to the same listener of another node.
    pub fn dial(&self, host: &str) -> Result<Channel, TlsFailure> {
        let client = self.client().expect("only listeners for nodes are dialled");
        Ok(Channel::new(Session::client(client, host)?, None))
    }

    /// Its listener name.
    pub fn name(&self) -> &str {
        &self.plan.name
    }

    /// Counts a handshake that has failed.
    pub fn count_failed_handshake(&self) {
        self.failed_handshakes.fetch_add(1, Ordering::Relaxed);
    }

    fn current(&self) -> Arc<Current> {
        Arc::clone(&lock(&self.current))
    }

    fn sample(&self) -> TlsSample {
        let context = &self.current().context;
        let own = context.chain().iter().cloned().map(|it| ("key", it));
        let trusted = context.trusted().into_iter().min_by_key(|it| it.not_after);
        let all = own.chain(trusted.map(|it| ("trust", it)));
        let mut certificates: Vec<_> = all
            .map(|(store, it)| (store, it.subject, it.not_after))
            .collect();
        certificates.sort();
        certificates.dedup_by(|later, first| (later.0, &later.1) == (first.0, &first.1));
        TlsSample {
            listener: self.plan.name.clone(),
            certificates,
            renewals: self.renewals.load(Ordering::Relaxed),
            failed_renewals: self.failed_renewals.load(Ordering::Relaxed),
            is_stale: lock(&self.refusal).is_some(),
            failed_handshakes: self.failed_handshakes.load(Ordering::Relaxed),
        }
    }
}

impl Current {
    /// Those of the start. Where only the certificate that nodes show as clients is in the way, the error names the key for that.
    fn first(plan: &TlsPort, source: (TlsSettings, TlsFiles)) -> Result<Self, TlsError> {
        let lenient = (source.0.without_client_auth(), source.1.clone());
        Self::new(plan, source).map_err(|error| {
            if plan.dialled_as.is_none() || Self::new(plan, lenient).is_err() {
                return error;
            }
            TlsError(format!(
                "{error}. Or set {}=none: then whoever reaches this port may act as a node, unless it has SASL authentication",
                plan.own_key("ssl.client.auth")
            ))
        })
    }

    /// Stores with which nodes reach each other have to pass a handshake with themselves, as in Kafka.
    fn new(plan: &TlsPort, source: (TlsSettings, TlsFiles)) -> Result<Self, TlsError> {
        let context = TlsContext::new(source.0.clone(), &source.1)?;
        let acceptor = Arc::new(context.acceptor(plan.dialled_as.is_none())?);
        let mut client = None;
        if let Some(host) = &plan.dialled_as {
            let config = context.client()?;
            match try_handshake(Arc::clone(&config), &acceptor, host) {
                Ok(()) => {}
                // Others may know this node by another name.
                Err(failure) if failure.cause == TlsFailure::WRONG_HOST => log!(
                    WARN,
                    "listener {}: other nodes will refuse this one at {host}, because its certificate is for another host ({})",
                    plan.name,
                    failure.detail
                ),
                Err(failure) => {
                    return Err(TlsError(format!(
                        "a node with these keystores could not connect to this one: {failure}"
                    )));
                }
            }
            client = Some(config);
        }
        Ok(Self {
            source,
            context,
            acceptor,
            client,
        })
    }
}

fn with_files(settings: TlsSettings) -> Result<(TlsSettings, TlsFiles), TlsError> {
    let files = TlsFiles::read(&settings, &|path| {
        read_store(Path::new(path)).map_err(|it| it.to_string())
    })?;
    Ok((settings, files))
}

/// A live setting can name any path: a pipe or a device must not hold the reader up.
fn read_store(path: &Path) -> std::io::Result<Vec<u8>> {
    let about = std::fs::metadata(path)?;
    if !about.is_file() || about.len() > MAX_STORE_BYTES {
        return Err(std::io::Error::other(
            "it is no regular file of up to 16 MiB",
        ));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(MAX_STORE_BYTES)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}
