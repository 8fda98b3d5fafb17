//! Which ports speak TLS, and whom each asks for a certificate.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::config::{Layers, broker_key};
use chronik_tls::{TlsError, TlsSettings};

use super::cluster::BROKER_LISTENER;
use super::failure::ConfigFailure;
use super::network::Network;
use super::provided::{Provided, ReadFile};
use super::settings::Settings;
use super::{Given, ServerConfig, listeners};

/// Names of the HTTP ports in `listener.security.protocol.map` and in prefixes, unless listeners for clients have them.
const METRICS: &str = "METRICS";
const SEARCH: &str = "SEARCH";
const REGISTRY: &str = "REGISTRY";
const REST: &str = "REST";
const CATALOG: &str = "CATALOG";

/// A listener name with TLS.
#[derive(Debug, Clone)]
#[expect(clippy::partial_pub_fields, reason = "only this crate makes one")]
pub struct TlsPort {
    /// In capitals.
    pub name: String,
    /// What it is used for.
    pub places: Vec<Place>,
    /// Stands in for `ssl.client.auth` without a prefix.
    client_auth: Option<&'static str>,
    /// The host under which other nodes dial it. This node dials theirs with the same stores.
    pub dialled_as: Option<String>,
    provided: Arc<Provided>,
}

/// A use of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// By its index.
    Listener(usize),
    /// The listener through which brokers reach each other.
    Brokers,
    /// The port of Raft and heartbeats.
    Quorum,
    /// The port of metrics, health and the console.
    Metrics,
    /// The search port.
    Search,
    /// The registry port.
    Registry,
    /// The REST port.
    Rest,
    /// The catalog port.
    Catalog,
}

impl TlsPort {
    /// The value of an `ssl.*` key here. The listener's prefix wins, from whichever source.
    pub fn value(&self, layers: &Layers<'_>, key: &str) -> Option<String> {
        let own = layers.get(&self.own_key(key));
        let fixed = self.client_auth.filter(|_| key == CLIENT_AUTH);
        let value = own.map(|it| it.0).or(fixed);
        value
            .or_else(|| Some(layers.get(key)?.0))
            .map(str::to_owned)
    }

    /// Its settings, with the values that config providers and variables with `_FILE` have now.
    ///
    /// # Errors
    /// A file can not be read, or the keys are wrong.
    pub fn settings_now(
        &self,
        layers: &Layers<'_>,
        read_file: ReadFile<'_>,
    ) -> Result<TlsSettings, TlsError> {
        let unread = OnceCell::new();
        let settings = TlsSettings::read(&|key| {
            let own = self.own_key(key);
            let name = layers.get(&own).map_or(key, |_| &own);
            let provided = match layers.is_live(name) {
                true => Ok(None),
                false => self.provided.read(name, read_file),
            };
            // A password may have been there for the start only. If it no longer fits, the store says so.
            if let Err(why) = &provided
                && !key.ends_with(".password")
            {
                unread.get_or_init(|| TlsError(why.clone()));
            }
            provided.ok().flatten().or_else(|| self.value(layers, key))
        });
        unread.into_inner().map_or(settings, Err)
    }

    /// A key with the prefix of this listener.
    pub fn own_key(&self, key: &str) -> String {
        format!("{}{key}", prefix(&self.name))
    }

    /// As in Kafka, `ssl.client.auth` without a prefix is not meant for SASL_SSL.
    fn of(name: &str, protocol: Option<&str>, place: Place, is_for_nodes: bool) -> Option<Self> {
        let client_auth = match protocol? {
            "SSL" => is_for_nodes.then_some("required"),
            "SASL_SSL" => Some("none"),
            _ => return None,
        };
        Some(Self {
            name: name.to_owned(),
            places: vec![place],
            client_auth,
            dialled_as: None,
            provided: Arc::default(),
        })
    }
}

/// The ports that speak TLS.
///
/// # Errors
/// A port would be less safe than the settings say.
pub(super) fn resolve(given: &Given<'_>, network: &Network) -> Result<Vec<TlsPort>, ConfigFailure> {
    let settings = given.settings;
    let mut failure = ConfigFailure::default();
    check_builders(settings, &mut failure);
    let mut protocols = listeners::protocols(settings);
    let quorum = listeners::controller_name(settings);
    if network.has_cluster_file
        && has_keys(settings, &["", &prefix(BROKER_LISTENER), &prefix(&quorum)])
    {
        for name in [BROKER_LISTENER, &quorum] {
            protocols
                .entry(name.to_owned())
                .or_insert_with(|| "SSL".to_owned());
        }
    }
    let protocol = |name: &str| protocols.get(name).map(String::as_str);
    let brokers = network.cluster.as_ref().and_then(|it| it.broker_listener);
    let mut ports = Vec::new();
    for (index, listener) in network.listeners.iter().enumerate() {
        let (name, is_for_nodes) = (&listener.name, network.broker_listener() == Some(index));
        let port = TlsPort::of(name, protocol(name), Place::Listener(index), is_for_nodes);
        let Some(mut port) = port else { continue };
        if brokers == Some(index) {
            port.places.push(Place::Brokers);
            port.dialled_as = Some(listener.advertised.host.clone());
        }
        ports.push(port);
    }
    if let Some(cluster) = &network.cluster {
        let port = TlsPort::of(&quorum, protocol(&quorum), Place::Quorum, true);
        ports.extend(port.map(|port| TlsPort {
            dialled_as: Some(cluster.advertised.host.clone()),
            ..port
        }));
    }
    let between = settings.get("security.inter.broker.protocol");
    if let Some(setting) = between.filter(|it| it.value.ends_with("SSL") && brokers.is_some())
        && !ports.iter().any(|it| it.places.contains(&Place::Brokers))
    {
        failure.add(setting.problem("the listener between brokers speaks plain text: give it a keystore, and this protocol in listener.security.protocol.map"));
    }
    add_http(given, network, &protocols, &mut ports, &mut failure);
    for port in &mut ports {
        port.provided = Arc::clone(&given.provided);
    }
    failure.unless_any(ports)
}

/// Another class gives other principals, so that ACLs would apply to other clients than they were written for.
fn check_builders(settings: &Settings, failure: &mut ConfigFailure) {
    for setting in settings.iter().filter(|it| !it.value.is_empty()) {
        let key = broker_key(&setting.name).filter(|key| key.name == "principal.builder.class");
        if key.is_some_and(|key| key.default != Some(&setting.value)) {
            failure.add_not_built(setting.problem(
                "no Java class is loaded here: remove it, and name the users of certificates with ssl.principal.mapping.rules",
            ));
        }
    }
}

/// Unless the map names them, the ports beside that of metrics are as well protected as the first listener: they give out its records.
fn add_http(
    given: &Given<'_>,
    network: &Network,
    protocols: &BTreeMap<String, String>,
    ports: &mut Vec<TlsPort>,
    failure: &mut ConfigFailure,
) {
    let search = given.search.as_ref().map(|_| (SEARCH, Place::Search));
    let registry = given.registry.as_ref().map(|_| (REGISTRY, Place::Registry));
    let rest = given.rest.as_ref().map(|_| (REST, Place::Rest));
    let catalog = given.catalog.as_ref().map(|_| (CATALOG, Place::Catalog));
    let metrics = Some((METRICS, Place::Metrics));
    for (name, place) in [search, registry, rest, catalog, metrics]
        .into_iter()
        .flatten()
    {
        let is_taken = network.listeners.iter().any(|it| it.name == name);
        match protocols.get(name).filter(|_| !is_taken).map(String::as_str) {
            Some("PLAINTEXT") => {}
            Some("SSL") => ports.extend(TlsPort::of(name, Some("SSL"), place, false)),
            Some(other) => failure.add(format!(
                "listener.security.protocol.map: {name} is a port for HTTP, and can not be {other}: write PLAINTEXT or SSL"
            )),
            None if place != Place::Metrics => {
                let first = ports.iter_mut().find(|it| it.places.contains(&Place::Listener(0)));
                first.into_iter().for_each(|it| it.places.push(place));
            }
            None => {}
        }
    }
}

/// Warns of what stays open.
pub(super) fn warnings(settings: &Settings, config: &ServerConfig) -> Vec<String> {
    let at = |place| config.tls.iter().find(|it| it.places.contains(&place));
    let mut warnings = Vec::new();
    let is_for_clients = |index: &usize| config.broker_listener() != Some(*index);
    let mut for_clients = (0..config.listeners.len()).filter(is_for_clients);
    if has_keys(settings, &[""])
        && let Some(first) = config.listeners.first()
        && !for_clients.any(|index| at(Place::Listener(index)).is_some())
    {
        warnings.push(format!(
            "ssl.* keys are set, and clients connect in plain text: to encrypt, write {}:SSL in listener.security.protocol.map",
            first.name
        ));
    }
    let Some(cluster) = &config.cluster else {
        return warnings;
    };
    let brokers = cluster.broker_listener.map(|_| at(Place::Brokers));
    let of_nodes: Vec<_> = brokers.into_iter().chain([at(Place::Quorum)]).collect();
    if of_nodes.iter().any(Option::is_none) && !cluster.bind.is_loopback() {
        warnings.push("the nodes talk to each other in plain text: keep their ports in a private network, or give them certificates with the ssl.* keys".to_owned());
    }
    let layers = Layers::of_static(&config.static_broker);
    for port in of_nodes.into_iter().flatten() {
        let has_login = port.client_auth == Some("none");
        if !has_login && port.value(&layers, CLIENT_AUTH).as_deref() != Some("required") {
            warnings.push(format!(
                "other nodes get in through {} without a certificate: set {}{CLIENT_AUTH}=required",
                port.name,
                prefix(&port.name)
            ));
        }
    }
    warnings
}

/// Whether a store is named behind one of these prefixes.
fn has_keys(settings: &Settings, prefixes: &[&str]) -> bool {
    let mut set = settings.iter().filter(|it| !it.value.is_empty());
    set.any(|setting| {
        let mut keys = prefixes
            .iter()
            .filter_map(|it| setting.name.strip_prefix(it));
        keys.any(|key| key.starts_with("ssl.keystore.") || key.starts_with("ssl.truststore."))
    })
}

fn prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_ascii_lowercase())
}

const CLIENT_AUTH: &str = "ssl.client.auth";
