//! A cluster in Kafka's words: `controller.quorum.voters`, `controller.quorum.bootstrap.servers` and `process.roles`.

use chronik_model::NodeId;
use chronik_node::{Listed, MAX_MEMBERS, Roles};

use super::cluster::{BROKER_LISTENER, ClusterConfig, SharedHost};
use super::failure::ConfigFailure;
use super::listeners::{self, items};
use super::settings::Settings;
use super::{HostPort, Listener, ServerConfig};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const INTER_BROKER: &str = "inter.broker.listener.name";

pub(super) fn roles(settings: &Settings) -> Roles {
    let has = |role| items(settings.text("process.roles").unwrap_or_default()).any(|it| it == role);
    match (has("broker"), has("controller")) {
        (true, false) => Roles::Broker,
        (false, true) => Roles::Controller,
        _ => Roles::Both,
    }
}

/// The nodes that the settings name; `None` for a single server, which has both roles and names one node at most.
pub(super) fn list(
    settings: &Settings,
    founds: bool,
    failure: &mut ConfigFailure,
) -> Option<Vec<Listed>> {
    let key = [VOTERS, BOOTSTRAP]
        .into_iter()
        .find(|key| settings.text(key).is_some());
    let needs_others = roles(settings) != Roles::Both;
    let Some(setting) = key.and_then(|key| settings.get(key)) else {
        if needs_others {
            failure.add(format!("process.roles: a node with one role needs others: set {VOTERS}, or write broker,controller"));
        }
        return None;
    };
    if items(&setting.value).count() < 2 && !needs_others && !founds {
        return None;
    }
    let mut list: Vec<Listed> = Vec::new();
    for item in items(&setting.value) {
        let is_twin = |a: &Listed, b: &Listed| {
            a.quorum == b.quorum || (a.node_id.is_some() && a.node_id == b.node_id)
        };
        match listed(item, setting.name == VOTERS) {
            Ok(new) if list.iter().any(|it| is_twin(it, &new)) => {
                failure.add(setting.problem_with_value(&format!(
                    "{item}: give each node an id and an address of its own"
                )));
            }
            Ok(new) => list.push(new),
            Err(reason) => failure.add(setting.problem_with_value(&reason)),
        }
    }
    if list.len() > MAX_MEMBERS {
        failure.add(setting.problem(&format!("a cluster has {MAX_MEMBERS} nodes at most")));
    }
    Some(list)
}

/// A warning for a single server whose only voter is another node: somebody may have meant it to join that node.
pub(super) fn foreign_voter(settings: &Settings, config: &ServerConfig) -> Option<String> {
    let voter = listed(settings.text(VOTERS)?, true).ok()?.node_id?;
    (config.cluster.is_none() && config.node_id? != voter).then(|| format!(
        "{VOTERS} names only node {}, so this is a standalone server. To join that node's cluster, list this node too, and start it with an empty data directory",
        voter.0
    ))
}

fn listed(item: &str, has_id: bool) -> Result<Listed, String> {
    let (node_id, address) = if has_id {
        let parts = item
            .split_once('@')
            .and_then(|(id, address)| Some((id.parse().ok().filter(|id| *id >= 0)?, address)));
        let (id, address) = parts.ok_or_else(|| format!("{item:?} is not ID@HOST:PORT"))?;
        (Some(NodeId(id)), address)
    } else {
        (None, item)
    };
    let address: HostPort = address
        .parse()
        .map_err(|reason| format!("{item:?}: {reason}"))?;
    if address.is_wildcard() || address.port == 0 {
        return Err(format!(
            "nobody can connect to {item}: write a name or address of that node, and its port"
        ));
    }
    Ok(Listed {
        node_id,
        quorum: address.into(),
        brokers: None,
    })
}

/// Kafka's files say nothing of metrics. Where all nodes are on one host, each takes the port of its id.
pub(super) fn shared_host(list: &[Listed], node_id: Option<NodeId>) -> Option<SharedHost> {
    let NodeId(node_id) = node_id?;
    let first = HostPort::new(&list.first()?.quorum.host, 0);
    let is_one_host = list.iter().all(|it| it.quorum.host == first.host)
        && (list.len() > 1 || first.is_loopback());
    let place = u16::try_from(node_id).ok()?;
    is_one_host.then_some(SharedHost { node_id, place })
}

/// Finds where this node serves the quorum and other brokers.
///
/// # Errors
/// The settings do not say it, or contradict each other.
pub(super) fn resolve(
    settings: &Settings,
    config: &ServerConfig,
    list: Vec<Listed>,
) -> Result<ClusterConfig, ConfigFailure> {
    let node_id = config.node_id.ok_or_else(|| {
        ConfigFailure::invalid("node.id is missing: give each node of a cluster an id of its own")
    })?;
    let brokers = broker_listener(settings, &config.listeners)?;
    let for_brokers = brokers.and_then(|index| config.listeners.get(index));
    let (bind, advertised) = listeners::of_controller(settings);
    // Kafka's brokers call their controllers. Here the leader calls them, at any free port.
    let any_port = for_brokers
        .filter(|_| roles(settings) == Roles::Broker)
        .map(|it| HostPort::new(&it.bind.host, 0));
    let bind = bind.or(any_port).ok_or_else(|| ConfigFailure::invalid(
        "listeners has none for the quorum: add CONTROLLER://:9093, or name one in controller.listener.names",
    ))?;
    let own = list.iter().find(|it| it.node_id == Some(node_id));
    let advertised = own
        .map(|it| HostPort::new(&it.quorum.host, it.quorum.port))
        .or_else(|| advertised.into_iter().chain([bind.clone()]).find(|it| !it.is_wildcard()))
        .or_else(|| for_brokers.map(|it| HostPort::new(&it.advertised.host, bind.port)))
        .ok_or_else(|| ConfigFailure::invalid(
            "advertised.listeners does not say where other nodes reach this controller: add CONTROLLER://HOST:PORT",
        ))?;
    let is_remote = |it: &Listed| !HostPort::new(&it.quorum.host, 0).is_loopback();
    if let Some(local) = for_brokers.filter(|it| it.local_only && list.iter().any(is_remote)) {
        return Err(ConfigFailure::invalid(format!(
            "advertised.listeners does not say where other brokers reach this one: add {}://HOST:{}",
            local.name, local.bind.port
        )));
    }
    Ok(ClusterConfig::new(
        settings,
        list,
        (bind, advertised),
        brokers,
    ))
}

/// Followers are served on the listener called BROKER, if there is one, and else on any.
fn broker_listener(
    settings: &Settings,
    listeners: &[Listener],
) -> Result<Option<usize>, ConfigFailure> {
    if listeners.is_empty() {
        return Ok(None);
    }
    let find = |name: &str| {
        listeners
            .iter()
            .position(|it| it.name.eq_ignore_ascii_case(name))
    };
    // As in Kafka, the protocol between brokers is the name of their listener unless that has a key of its own.
    let protocol = settings
        .get("security.inter.broker.protocol")
        .filter(|it| it.value != "PLAINTEXT");
    let named = settings
        .get(INTER_BROKER)
        .into_iter()
        .chain(protocol)
        .find(|it| !it.value.is_empty());
    let chosen = match named.map(|it| (&it.name, &it.value)) {
        Some((key, name)) => find(name).ok_or_else(|| {
            ConfigFailure::invalid(format!("{key} names {name}, which listeners does not have"))
        })?,
        None => find("PLAINTEXT").unwrap_or(0),
    };
    let used = find(BROKER_LISTENER).unwrap_or(chosen);
    let protocols = listeners::protocols(settings);
    // With SSL, BROKER requires certificates, which stand in for a login.
    let protection = |index: usize| match protocols.get(&listeners[index].name).map(String::as_str)
    {
        Some("SSL" | "SASL_SSL") => 2,
        Some("SASL_PLAINTEXT") => 1,
        _ => 0,
    };
    if let Some(named) = named.filter(|_| protection(used) < protection(chosen)) {
        return Err(ConfigFailure::invalid(format!(
            "{} names {}, but followers fetch through the listener called {BROKER_LISTENER}, which is less protected: rename that listener, or give it the same protocol",
            named.name, named.value
        )));
    }
    Ok(Some(used))
}
