//! `listeners`, `advertised.listeners` and the keys around them, read as Kafka reads them.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;

use super::failure::ConfigFailure;
use super::providers::World;
use super::settings::{Setting, Settings};
use super::{Advertise, HostPort, host_name};

/// An address that clients connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// Name in capitals, such as `PLAINTEXT`.
    pub name: String,
    /// What to listen on.
    pub bind: HostPort,
    /// What clients of this listener are told; port 0 until the socket is bound.
    pub advertised: HostPort,
    /// Whether only clients on this machine can connect because nobody said what to advertise: `localhost` is what they
    /// are told, and for want of a listener what is listened on.
    pub local_only: bool,
}

/// What flags and their variables say about the first listener; it beats every file.
#[derive(Debug, Clone, Default)]
pub(super) struct Overrides {
    /// Port to listen on.
    pub(super) kafka_port: Option<u16>,
    /// What clients are told.
    pub(super) advertise: Option<Advertise>,
    /// Host to listen on where `listeners` is unset.
    pub(super) host: &'static str,
    /// Whether Kafka's keys make this server a node of a cluster.
    pub(super) has_quorum: bool,
}

/// The listeners for clients, at least one, in the order in which they are written.
///
/// # Errors
/// The addresses can not be read, contradict each other, can not be connected to, or have no
/// security protocol.
pub(super) fn resolve(
    settings: &Settings,
    overrides: &Overrides,
    notes: &mut Vec<String>,
) -> Result<Vec<Listener>, ConfigFailure> {
    let mut failure = ConfigFailure::default();
    let protocols = Protocols::of(settings, &mut failure);
    let bound = bound(settings, &protocols, overrides, notes, &mut failure);
    let advertised = advertised(settings, &protocols, &bound, &mut failure);
    let mut listeners: Vec<Listener> = bound
        .iter()
        .map(|bound| listener(bound, advertised.get(&bound.endpoint.name)))
        .collect();
    if let Some(first) = listeners.first_mut()
        && settings.text("listeners").is_none()
    {
        first.local_only |= first.bind.is_localhost();
    }
    if let (Some(first), Some(advertise)) = (listeners.first_mut(), &overrides.advertise) {
        let port = advertise.port.unwrap_or(first.bind.port);
        first.advertised = HostPort::new(&advertise.host, port);
        first.local_only = false;
    }
    failure.unless_any(listeners)
}

/// Writes the name of this machine where `advertised.listeners` gives clients a port without a host, as Kafka does.
pub(super) fn fill_in_host(settings: &mut Settings, world: &World<'_>) {
    let setting = settings.get(ADVERTISED);
    let Some(mut setting) = setting.filter(|it| it.value.contains("://:")).cloned() else {
        return;
    };
    let Some(host) = host_name::of(world) else {
        return;
    };
    let protocols = Protocols::of(settings, &mut ConfigFailure::default());
    let filled = items(&setting.value).map(|item| match item.split_once("://:") {
        Some((name, port)) if !protocols.is_controller(&name.to_ascii_uppercase()) => {
            format!("{name}://{host}:{port}")
        }
        _ => item.to_owned(),
    });
    setting.value = filled.collect::<Vec<_>>().join(",");
    settings.set(setting);
}

/// What the first listener for the quorum listens on, and what it advertises. [`resolve`] reports their mistakes.
pub(super) fn of_controller(settings: &Settings) -> (Option<HostPort>, Option<HostPort>) {
    let reported = &mut ConfigFailure::default();
    let protocols = Protocols::of(settings, reported);
    let mut find = |key| {
        let mut all = endpoints(settings, key, "", reported).into_iter();
        all.find(|it| protocols.controllers.first() == Some(&it.name))
            .map(|it| it.address)
    };
    (find("listeners"), find(ADVERTISED))
}

/// The security protocol of each listener name that has one.
pub(super) fn protocols(settings: &Settings) -> BTreeMap<String, String> {
    Protocols::of(settings, &mut ConfigFailure::default()).by_listener
}

/// The name of the listener for the quorum.
pub(super) fn controller_name(settings: &Settings) -> String {
    let names = Protocols::of(settings, &mut ConfigFailure::default()).controllers;
    names
        .into_iter()
        .next()
        .unwrap_or_else(|| "CONTROLLER".to_owned())
}

/// `NAME://host:port`
#[derive(Debug, Clone, PartialEq, Eq)]
struct Endpoint {
    name: String,
    address: HostPort,
}

/// A listener whose port may have been replaced by a flag.
#[derive(Debug)]
struct Bound {
    endpoint: Endpoint,
    /// Port before it was replaced.
    written_port: u16,
}

fn listener(bound: &Bound, advertised: Option<&HostPort>) -> Listener {
    let Endpoint { name, address } = &bound.endpoint;
    let advertised_address = match advertised {
        // A port that is the same inside and outside stays the same when a flag moves it.
        Some(said) if said.port == bound.written_port => HostPort::new(&said.host, address.port),
        Some(said) => said.clone(),
        None if address.is_wildcard() => HostPort::new("localhost", address.port),
        None => address.clone(),
    };
    Listener {
        name: name.clone(),
        bind: address.clone(),
        advertised: advertised_address,
        local_only: advertised.is_none() && address.is_wildcard(),
    }
}

fn bound(
    settings: &Settings,
    protocols: &Protocols,
    overrides: &Overrides,
    notes: &mut Vec<String>,
    failure: &mut ConfigFailure,
) -> Vec<Bound> {
    let mut listeners = Vec::new();
    let default = format!(
        "PLAINTEXT://{}",
        HostPort::new(overrides.host, DEFAULT_PORT)
    );
    for endpoint in endpoints(settings, "listeners", &default, failure) {
        if protocols.is_controller(&endpoint.name) && overrides.has_quorum {
            // As in Kafka, it is PLAINTEXT unless the map says otherwise.
            if protocols.by_listener.contains_key(&endpoint.name) {
                protocols.check(&endpoint.name, failure);
            }
            continue;
        }
        if protocols.is_controller(&endpoint.name) {
            notes.push(format!(
                "listener {} serves the controller quorum, which a single server does not need: \
                 it stays closed",
                endpoint.name
            ));
            continue;
        }
        protocols.check(&endpoint.name, failure);
        let written_port = endpoint.address.port;
        listeners.push(Bound {
            endpoint,
            written_port,
        });
    }
    match (listeners.first_mut(), overrides.kafka_port) {
        (Some(first), Some(port)) => first.endpoint.address.port = port,
        (Some(_), None) => {}
        (None, _) if super::kraft::roles(settings) == chronik_node::Roles::Controller => {}
        (None, _) => failure.add("listeners: no listener for clients is left"),
    }
    check_distinct(&listeners, failure);
    listeners
}

fn check_distinct(listeners: &[Bound], failure: &mut ConfigFailure) {
    let mut names = BTreeSet::new();
    let mut by_port: BTreeMap<u16, Vec<&HostPort>> = BTreeMap::new();
    for Endpoint { name, address } in listeners.iter().map(|bound| &bound.endpoint) {
        if !names.insert(name) {
            failure.add(format!("listeners: there are two listeners called {name}"));
        }
        if address.port != 0 {
            by_port.entry(address.port).or_default().push(address);
        }
    }
    for (port, addresses) in by_port {
        let distinct = match addresses.as_slice() {
            [_] => true,
            // As in Kafka, one may be for IPv4 and the other for IPv6.
            [one, other] => one.is_ipv4() && other.is_ipv6() || one.is_ipv6() && other.is_ipv4(),
            _ => false,
        };
        if !distinct {
            failure.add(format!(
                "listeners: two listeners have port {port}: give each a port of its own"
            ));
        }
    }
}

fn advertised(
    settings: &Settings,
    protocols: &Protocols,
    bound: &[Bound],
    failure: &mut ConfigFailure,
) -> BTreeMap<String, HostPort> {
    let mut addresses = BTreeMap::new();
    for Endpoint { name, address } in endpoints(settings, ADVERTISED, "", failure) {
        if protocols.is_controller(&name) {
            continue;
        }
        if address.is_wildcard() {
            failure.add(format!(
                "{ADVERTISED}: clients can not connect to {name}://{address}: write a name or \
                 address of this machine"
            ));
        }
        if !bound.iter().any(|bound| bound.endpoint.name == name) {
            failure.add(format!(
                "{ADVERTISED} names {name}, which listeners does not have"
            ));
        }
        if addresses.insert(name.clone(), address).is_some() {
            failure.add(format!("{ADVERTISED} names {name} twice"));
        }
    }
    addresses
}

fn endpoints(
    settings: &Settings,
    key: &str,
    default: &str,
    failure: &mut ConfigFailure,
) -> Vec<Endpoint> {
    let mut found = Vec::new();
    for item in items(settings.text(key).unwrap_or(default)) {
        match endpoint(item) {
            Ok(endpoint) => found.push(endpoint),
            Err(reason) => failure.add(match settings.get(key) {
                Some(setting) => setting.problem_with_value(&reason),
                None => reason,
            }),
        }
    }
    found
}

fn endpoint(text: &str) -> Result<Endpoint, String> {
    let form = || format!("{text:?} is not NAME://HOST:PORT");
    let (name, address) = text.split_once("://").ok_or_else(form)?;
    if name.is_empty() {
        return Err(form());
    }
    let address = address
        .parse()
        .map_err(|reason: String| format!("{text:?}: {reason}"))?;
    Ok(Endpoint {
        name: name.to_ascii_uppercase(),
        address,
    })
}

/// Which listener speaks what, and which ones belong to the controller.
#[derive(Debug)]
struct Protocols {
    by_listener: BTreeMap<String, String>,
    controllers: Vec<String>,
}

impl Protocols {
    fn of(settings: &Settings, failure: &mut ConfigFailure) -> Self {
        let controllers = match settings.text("controller.listener.names") {
            Some(names) => items(names).map(str::to_ascii_uppercase).collect(),
            None => vec!["CONTROLLER".to_owned()],
        };
        let by_listener = match settings.get(PROTOCOL_MAP) {
            Some(setting) => protocol_map(setting, failure),
            None => PROTOCOLS
                .iter()
                .map(|name| (name.to_string(), name.to_string()))
                .into_btree(),
        };
        Self {
            by_listener,
            controllers,
        }
    }

    fn is_controller(&self, listener: &str) -> bool {
        self.controllers.iter().any(|name| name == listener)
    }

    fn check(&self, listener: &str, failure: &mut ConfigFailure) {
        if !self.by_listener.contains_key(listener) {
            failure.add(format!(
                "listener {listener} has no security protocol: add {listener}:PLAINTEXT to \
                 {PROTOCOL_MAP}"
            ));
        }
    }
}

fn protocol_map(setting: &Setting, failure: &mut ConfigFailure) -> BTreeMap<String, String> {
    let mut map = BTreeMap::new();
    for item in items(&setting.value) {
        let Some((name, protocol)) = item.split_once(':') else {
            let reason = format!("{item:?} is not NAME:PROTOCOL");
            failure.add(setting.problem_with_value(&reason));
            continue;
        };
        let (name, protocol) = (name.trim().to_ascii_uppercase(), protocol.trim());
        let protocol = protocol.to_ascii_uppercase();
        if !PROTOCOLS.contains(&protocol.as_str()) {
            let reason = format!("{protocol:?} is none of {}", PROTOCOLS.join(", "));
            failure.add(setting.problem_with_value(&reason));
        }
        map.insert(name, protocol);
    }
    map
}

/// Items of a list, which are separated by commas.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

const ADVERTISED: &str = "advertised.listeners";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const DEFAULT_PORT: u16 = 9092;
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

#[cfg(test)]
#[path = "listeners_tests.rs"]
mod tests;
