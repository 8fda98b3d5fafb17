//! A cluster in Kafka's words: `controller.quorum.voters`, `controller.quorum.bootstrap.servers` and `process.roles`.

use chronik_model::NodeId;
use chronik_node::{Listed, MAX_MEMBERS, PeerAddress, Roles};
use chronik_runtime::waiting::is_this_machine;

use super::cluster::{BROKER_LISTENER, ClusterConfig, SharedHost};
use super::failure::ConfigFailure;
use super::listeners::{self, items};
use super::providers::World;
use super::settings::{Setting, Settings};
use super::{DEFAULT_NODE_ID, Given, HostPort, Listener, host_name};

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

/// The nodes that Kafka's keys name.
#[derive(Debug)]
pub(super) struct List {
    nodes: Vec<Listed>,
    /// Set if that is one node, and this one has both roles and no `--found`.
    single: Option<Single>,
}

/// Who the one node of a list is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Single {
    Own,
    Other,
}

impl List {
    /// See [`super::only_voter`].
    pub(super) fn is_only_voter(&self) -> bool {
        self.single == Some(Single::Own)
    }

    /// Kafka's files say nothing of metrics. Where all nodes are on one host, each takes the port of its id.
    pub(super) fn shared_host(&self, node_id: Option<NodeId>) -> Option<SharedHost> {
        let NodeId(node_id) = node_id.filter(|_| !self.is_only_voter())?;
        let first = HostPort::new(&self.nodes.first()?.quorum.host, 0);
        let is_one_host = self.nodes.iter().all(|it| it.quorum.host == first.host)
            && (self.nodes.len() > 1 || first.is_loopback());
        is_one_host.then_some(SharedHost {
            // A standalone server may have left its data in the default directory, which must not be passed over.
            node_id: self.single.is_none().then_some(node_id),
            place: u16::try_from(node_id).ok()?,
        })
    }
}

/// `None` if the settings name no node. `founds` is `--found`.
pub(super) fn list(settings: &Settings, founds: bool, failure: &mut ConfigFailure) -> Option<List> {
    let written = || {
        [VOTERS, BOOTSTRAP]
            .map(|key| settings.get(key))
            .into_iter()
            .flatten()
    };
    let has_both_roles = roles(settings) == Roles::Both;
    let Some(setting) = written().find(|it| items(&it.value).next().is_some()) else {
        // A value without any character is refused with the other empty ones.
        if let Some(empty) = written().find(|it| !it.value.is_empty()) {
            failure.add(empty.problem(
                "it names no node: list the controllers, or remove it to have a standalone server",
            ));
        } else if !has_both_roles {
            failure.add(format!("process.roles: a node with one role needs others: set {VOTERS}, or write broker,controller"));
        }
        return None;
    };
    let nodes = nodes(setting, failure);
    let own_id = super::node_id(settings, &mut ConfigFailure::default()).unwrap_or(DEFAULT_NODE_ID);
    let single = match nodes.as_slice() {
        [only] if has_both_roles && !founds => Some(match only.node_id {
            Some(id) if id == own_id => Single::Own,
            Some(NodeId(id)) => {
                failure.add(setting.problem(&format!(
                    "it names only node {id}, and this is node {} with the role of a controller. To join node {id}, list this node too, or set process.roles=broker. To run alone, name this node",
                    own_id.0
                )));
                Single::Other
            }
            None if is_own_address(settings, &only.quorum) => Single::Own,
            None => Single::Other,
        }),
        _ => None,
    };
    Some(List { nodes, single })
}

/// Whether an address leads to this node's quorum, and to no other. It may look the name up.
fn is_own_address(settings: &Settings, address: &PeerAddress) -> bool {
    let address = HostPort::new(&address.host, address.port);
    let (bind, advertised) = listeners::of_controller(settings);
    let is_same =
        |it: &HostPort| it.port == address.port && it.host.eq_ignore_ascii_case(&address.host);
    if bind.iter().chain(&advertised).any(is_same) {
        return true;
    }
    if bind.as_ref().is_some_and(|it| it.port != address.port) {
        return false;
    }
    let found = address.bind_addresses().unwrap_or_default();
    let is_bound = |bind: HostPort| {
        let bound = bind.bind_addresses().unwrap_or_default();
        found.iter().any(|it| bound.contains(it))
    };
    !found.is_empty()
        && found.iter().all(|it| is_this_machine(it.ip()))
        && bind.filter(|it| !it.is_wildcard()).is_none_or(is_bound)
}

fn nodes(setting: &Setting, failure: &mut ConfigFailure) -> Vec<Listed> {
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
    list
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

/// Finds where this node serves the quorum and other brokers.
///
/// # Errors
/// The settings do not say it, or contradict each other.
pub(super) fn resolve(
    given: &Given<'_>,
    listeners: &mut [Listener],
    list: List,
) -> Result<ClusterConfig, ConfigFailure> {
    let (settings, world) = (given.settings, &given.world);
    let (is_only_voter, mut list) = (list.is_only_voter(), list.nodes);
    let node_id = given.node_id.ok_or_else(|| {
        ConfigFailure::invalid("node.id is missing: give each node of a cluster an id of its own")
    })?;
    let brokers = broker_listener(settings, listeners)?;
    let is_remote = |it: &Listed| !HostPort::new(&it.quorum.host, 0).is_loopback();
    let is_spread = list.iter().any(is_remote);
    let is_local = brokers.is_some_and(|index| listeners[index].local_only);
    // Clients of the only voter keep `localhost`, as those of any single server.
    if is_local && is_spread && !is_only_voter {
        advertise_host_name(listeners, world);
    }
    let for_brokers = brokers.and_then(|index| listeners.get(index));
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
        .or_else(|| {
            let named = list.first().filter(|_| is_only_voter && is_spread);
            let host = named.map(|it| &it.quorum.host).or_else(|| Some(&for_brokers?.advertised.host));
            let host = host.cloned().or_else(|| host_name::of(world))?;
            Some(HostPort::new(&host, bind.port))
        })
        .ok_or_else(|| ConfigFailure::invalid(
            "advertised.listeners does not say where other nodes reach this controller: add CONTROLLER://HOST:PORT",
        ))?;
    if let Some(local) = for_brokers.filter(|it| it.local_only && is_spread) {
        return Err(ConfigFailure::invalid(format!(
            "advertised.listeners does not say where other brokers reach this one: add {}://HOST:{}",
            local.name, local.bind.port
        )));
    }
    if is_only_voter {
        list = vec![Listed {
            node_id: Some(node_id),
            quorum: advertised.clone().into(),
            brokers: None,
        }];
    }
    Ok(ClusterConfig::new(given, list, (bind, advertised), brokers))
}

/// As in Kafka, a listener without a host is advertised under the name of this machine, if others can use that.
fn advertise_host_name(listeners: &mut [Listener], world: &World<'_>) {
    let Some(host) = host_name::of(world).filter(|it| !HostPort::new(it, 0).is_loopback()) else {
        return;
    };
    for listener in listeners {
        if listener.local_only && listener.bind.host.is_empty() {
            listener.advertised.host.clone_from(&host);
            listener.local_only = false;
        }
    }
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
