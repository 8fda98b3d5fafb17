//! What the listeners for clients say about the callers of the ports for HTTP. None is easier to reach than
//! the listener whose logins it takes.

use axum::extract::ConnectInfo;
use axum::http::Version;
use axum::http::request::Parts;
use chronik_model::Principal;
use chronik_model::config::Layers;
use chronik_security::sasl::Mechanism;
use chronik_settings::{HostPort, Place, ServerConfig};

use crate::inside::{HttpCaller, Inside};
use crate::server::Remote;
use crate::{Head, Need, Rules};

/// Two ports with the same values accept the same certificates.
const KEYS_OF_TRUST: [&str; 2] = ["ssl.truststore.location", "ssl.truststore.certificates"];
/// With the same rules too, they give them the same principals.
const MAPPING_RULES: &str = "ssl.principal.mapping.rules";

/// The guard of one port.
#[derive(Debug, Default)]
pub struct Guard {
    rules: Rules,
    /// A certificate of this port counts as a name, or beside a login.
    trusts_certificates: bool,
}

impl Guard {
    /// Monitoring reaches this port, and the certificate of a scraper may come from another authority than those of clients.
    pub(crate) fn of_console(config: &ServerConfig) -> Self {
        let mut guard = Self::of_logins(config, Place::Metrics, "METRICS");
        let is_open = |it: usize| is_public(config, it) && !config.asks_for_name(it);
        let for_strangers = match config.console.shows_records {
            true => Need::Read,
            false => Need::Look,
        };
        guard.rules.for_strangers = config.for_clients().any(is_open).then_some(for_strangers);
        if !guard.rules.takes_logins() {
            let why = "clients reach this node on loopback only, and so does this API";
            let is_local = !config.for_clients().any(|it| is_public(config, it));
            guard.rules.closed_to_network = is_local.then(|| why.to_owned());
            guard.trusts_certificates = config.for_clients().map(Place::Listener).any(|it| {
                let client_auth = tls_value(config, it, "ssl.client.auth");
                let is_alike = |key| is_alike(config, it, Place::Metrics, key);
                matches!(client_auth.as_deref(), Some("required" | "requested"))
                    && KEYS_OF_TRUST.into_iter().all(is_alike)
                    && is_alike(MAPPING_RULES)
            });
        }
        guard
    }

    /// This port is opened only to give out records. [`Inside`] says where a caller needs a name for that.
    pub fn of_search(config: &ServerConfig) -> Self {
        let mut guard = Self::of_logins(config, Place::Search, "SEARCH");
        guard.rules.has_no_pages = true;
        guard.rules.for_strangers = Some(Need::Read);
        guard
    }

    /// Producers register their schemas here. [`Inside`] says where a caller needs a name for that.
    pub fn of_registry(config: &ServerConfig) -> Self {
        let mut guard = Self::of_logins(config, Place::Registry, "REGISTRY");
        guard
            .rules
            .origins
            .clone_from(&config.console.registry_origins);
        guard.rules.has_no_pages = true;
        guard.rules.for_strangers = Some(Need::Change);
        guard
    }

    /// This port is opened to take records and to give them out. [`Inside`] says where a caller needs a name for that.
    pub fn of_rest(config: &ServerConfig) -> Self {
        let mut guard = Self::of_logins(config, Place::Rest, "REST");
        guard.rules.origins.clone_from(&config.console.rest_origins);
        guard.rules.has_no_pages = true;
        guard.rules.for_strangers = Some(Need::Change);
        guard
    }

    /// This port tells the columns and the files of tables. [`Inside`] says where a caller needs a name for that.
    pub fn of_catalog(config: &ServerConfig) -> Self {
        let mut guard = Self::of_logins(config, Place::Catalog, "CATALOG");
        guard.rules.has_no_pages = true;
        guard.rules.for_strangers = Some(Need::Read);
        guard
    }

    /// Why the port `name` at `address` serves fewer callers than that suggests, if it does.
    pub fn warning(&self, name: &str, address: &HostPort) -> Option<String> {
        if let Some(why) = &self.rules.closed {
            return Some(format!("the {name} port serves nobody: {why}"));
        }
        let why = self.rules.closed_to_network.as_ref();
        let why = why.filter(|_| !address.is_loopback())?;
        Some(format!("the {name} port serves only this machine: {why}"))
    }

    /// What the settings say about the port.
    pub const fn rules(&self) -> &Rules {
        &self.rules
    }

    /// A request as the rules see it, and who asks.
    pub(crate) fn read<'a>(&self, request: &'a Parts) -> (Head<'a>, HttpCaller) {
        let remote = request.extensions.get::<ConnectInfo<Remote>>();
        let ConnectInfo(remote) = remote.expect("the port names each caller");
        let mut caller = HttpCaller::new(remote, &request.headers);
        if !self.trusts_certificates {
            caller.principal = Principal::ANONYMOUS;
        }
        let headers = request.headers.iter();
        let headers = headers.map(|(name, it)| (name.as_str(), it.to_str().unwrap_or_default()));
        let head = Head {
            method: request.method.as_str(),
            path: request.uri.path(),
            query: request.uri.query().unwrap_or_default(),
            is_http_1_0: request.version == Version::HTTP_10,
            headers: headers.collect(),
            address: remote.address,
            has_certificate: caller.principal != Principal::ANONYMOUS,
        };
        caller.set_local(self.rules.is_local(&head));
        (head, caller)
    }

    /// What holds for all ports. `name` is that of `port` in `listener.security.protocol.map`.
    fn of_logins(config: &ServerConfig, port: Place, name: &str) -> Self {
        let has_tls = |place| config.tls.iter().any(|it| it.places.contains(&place));
        let mut rules = Rules {
            host_names: host_names(config),
            distrusts_localhost: !config.console.trusts_localhost,
            is_encrypted: has_tls(port),
            ..Rules::default()
        };
        let add_tls = format!("add {name}:SSL to listener.security.protocol.map");
        match Inside::listener(config).map(|it| (it, config.mechanisms(it))) {
            None => {
                let why = "this node has no listener for clients: open the console of a broker";
                rules.closed = Some(why.to_owned());
            }
            Some((_, mechanisms)) if mechanisms.is_empty() => {}
            Some((index, mechanisms)) => {
                let listener = Place::Listener(index);
                let client_auth = |place| tls_value(config, place, "ssl.client.auth");
                rules.takes_passwords = mechanisms.iter().any(|it| *it != Mechanism::OAuthBearer);
                rules.takes_tokens = mechanisms.contains(&Mechanism::OAuthBearer);
                rules.needs_certificate = client_auth(listener).as_deref() == Some("required");
                let asks = matches!(client_auth(port).as_deref(), Some("required" | "requested"));
                let is_alike = |key| is_alike(config, listener, port, key);
                if rules.needs_certificate && !(asks && KEYS_OF_TRUST.into_iter().all(is_alike)) {
                    rules.closed = Some(format!(
                        "the listener {} wants a certificate beside SASL authentication, and this port does not ask for the same: {add_tls}, give it the truststore of that listener, and set listener.name.{}.ssl.client.auth=requested",
                        config.listeners[index].name,
                        name.to_ascii_lowercase()
                    ));
                }
                if !is_public(config, index) {
                    let why = "clients authenticate to this node on loopback only, and so do the callers of this API";
                    rules.closed_to_network = Some(why.to_owned());
                } else if has_tls(listener) && !has_tls(port) {
                    let why = "clients authenticate through TLS, and this port has none";
                    rules.closed_to_network = Some(format!("{why}: {add_tls}"));
                }
            }
        }
        Self {
            rules,
            trusts_certificates: true,
        }
    }
}

/// The names that the settings give this node, and that of its machine.
fn host_names(config: &ServerConfig) -> Vec<String> {
    let listeners = config.listeners.iter();
    let addresses = listeners.flat_map(|it| [&it.advertised, &it.bind]);
    let addresses = addresses
        .chain([&config.metrics.address])
        .chain(&config.search)
        .chain(&config.registry)
        .chain(&config.rest)
        .chain(&config.catalog)
        .chain(config.cluster.iter().map(|it| &it.advertised));
    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let names = addresses.map(|it| &it.host).chain(&config.console.hosts);
    let names = names.chain([&machine]).map(|it| it.trim().to_owned());
    names.filter(|it| !it.is_empty()).collect()
}

fn is_public(config: &ServerConfig, listener: usize) -> bool {
    !config.listeners[listener].bind.is_loopback()
}

fn is_alike(config: &ServerConfig, one: Place, other: Place, key: &str) -> bool {
    tls_value(config, one, key) == tls_value(config, other, key)
}

fn tls_value(config: &ServerConfig, place: Place, key: &str) -> Option<String> {
    let port = config.tls.iter().find(|it| it.places.contains(&place))?;
    port.value(&Layers::of_static(&config.static_broker), key)
}
