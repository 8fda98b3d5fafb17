//! What the listeners for clients say about the callers of the console. It is never easier to reach than they are.

use chronik_console::{Need, Rules};
use chronik_model::config::Layers;
use chronik_security::sasl::Mechanism;

use crate::config::{ConsoleConfig, Place, ServerConfig};
use crate::inside::Inside;

/// Two ports with the same values give a certificate the same principal.
const KEYS_OF_TRUST: [&str; 3] = [
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.principal.mapping.rules",
];

pub(super) fn of(config: &ServerConfig, console: &ConsoleConfig) -> Rules {
    let Some(listener) = Inside::listener(config) else {
        return Rules {
            closed: Some("this node has no listener for clients: open the console of a broker"),
            ..Rules::default()
        };
    };
    let mechanisms = config.mechanisms(listener);
    let has_tls = |place| config.tls.iter().any(|it| it.places.contains(&place));
    let is_public = |index: usize| !config.listeners[index].bind.is_loopback();
    let closed_to_network = if mechanisms.is_empty() {
        let why = "clients reach this node on loopback only, and so does this API";
        (!config.for_clients().any(is_public)).then_some(why)
    } else if !is_public(listener) {
        Some("clients log in to this node on loopback only, and so do the callers of this API")
    } else if has_tls(Place::Listener(listener)) && !has_tls(Place::Metrics) {
        Some(
            "clients log in through TLS, and this port has none: add METRICS:SSL to listener.security.protocol.map",
        )
    } else {
        None
    };
    let is_open = config
        .for_clients()
        .any(|it| is_public(it) && !config.asks_for_name(it));
    let for_strangers = if console.shows_records {
        Need::Read
    } else {
        Need::Look
    };
    let client_auth = tls_value(config, Place::Listener(listener), "ssl.client.auth");
    let advertised = config.listeners.iter().map(|it| &it.advertised.host);
    let host_names = advertised
        .chain([&config.metrics.host])
        .chain(&console.hosts);
    Rules {
        host_names: host_names.filter(|it| !it.is_empty()).cloned().collect(),
        distrusts_localhost: !console.trusts_localhost,
        is_encrypted: has_tls(Place::Metrics),
        takes_passwords: mechanisms.iter().any(|it| *it != Mechanism::OAuthBearer),
        takes_tokens: mechanisms.contains(&Mechanism::OAuthBearer),
        needs_certificate: !mechanisms.is_empty() && client_auth.as_deref() == Some("required"),
        closed: None,
        closed_to_network,
        for_strangers: is_open.then_some(for_strangers),
    }
}

/// Whether a listener for clients takes the certificates of this port. That of a scraper may come from another authority.
pub(super) fn trusts_certificates(config: &ServerConfig) -> bool {
    config.for_clients().map(Place::Listener).any(|listener| {
        let client_auth = tls_value(config, listener, "ssl.client.auth");
        let is_alike =
            |key: &&str| tls_value(config, listener, key) == tls_value(config, Place::Metrics, key);
        matches!(client_auth.as_deref(), Some("required" | "requested"))
            && KEYS_OF_TRUST.iter().all(is_alike)
    })
}

fn tls_value(config: &ServerConfig, place: Place, key: &str) -> Option<String> {
    let port = config.tls.iter().find(|it| it.places.contains(&place))?;
    port.value(&Layers::of_static(&config.static_broker), key)
}
