//! The nodes that a cluster file lists, and what that means for this one.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::NodeId;
use chronik_model::ids::base64_url;
pub(super) use chronik_node::BROKER_LISTENER;
use chronik_node::{ClusterStart, Listed, MAX_MEMBERS, PeerAddress, Roles};

use super::cluster_file::{Addresses, ListedNode, Parsed};
use super::failure::ConfigFailure;
use super::{Given, HostPort, Listener, kraft, parsed};

const TIMEOUT: &str = "formation.timeout.ms";

/// What makes a server a node of a cluster, from a cluster file or from Kafka's keys.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// The nodes that the configuration names.
    pub list: Vec<Listed>,
    /// Where this node listens for the quorum.
    pub bind: HostPort,
    /// Where others reach that listener; port 0 until the socket is bound.
    pub advertised: HostPort,
    /// The listener through which other brokers fetch; a node that is no broker has none.
    pub broker_listener: Option<usize>,
    /// `process.roles`.
    pub roles: Roles,
    /// `formation.timeout.ms`.
    pub timeout: Option<Duration>,
    /// `--found`.
    pub founds: bool,
}

impl ClusterConfig {
    pub(super) fn new(
        given: &Given<'_>,
        list: Vec<Listed>,
        (bind, advertised): (HostPort, HostPort),
        broker_listener: Option<usize>,
    ) -> Self {
        let settings = given.settings;
        let timeout = parsed(settings, TIMEOUT).and_then(|ms: i64| u64::try_from(ms).ok());
        Self {
            list,
            bind,
            advertised,
            broker_listener,
            roles: kraft::roles(settings),
            timeout: timeout.map(Duration::from_millis),
            founds: given.flags.found,
        }
    }

    /// The id of a cluster that is founded with this list, if nobody chose one.
    pub(crate) fn default_id(&self) -> String {
        cluster_id(&self.list)
    }

    /// What the node is started with, once its listeners are bound.
    pub fn start(&self, listeners: &[Listener], is_id_chosen: bool) -> ClusterStart {
        let brokers = self.broker_listener.and_then(|index| listeners.get(index));
        ClusterStart {
            list: self.list.clone(),
            quorum: self.advertised.clone().into(),
            brokers: brokers.map(|it| it.advertised.clone().into()),
            roles: self.roles,
            is_id_chosen,
            timeout: self.timeout,
            founds: self.founds,
        }
    }
}

/// What a cluster file says of the cluster.
#[derive(Debug, Clone)]
pub(super) struct Cluster {
    /// All nodes, this one included.
    pub(super) list: Vec<Listed>,
    /// Where others reach this node's quorum.
    pub(super) advertised: HostPort,
    /// Where this node listens for the quorum.
    pub(super) quorum: HostPort,
    /// Where it listens for brokers.
    pub(super) brokers: Listener,
    /// What the list says of its address for clients.
    pub(super) kafka: Option<String>,
    /// Set if other nodes have the same host.
    pub(super) shared_host: Option<SharedHost>,
}

/// A node among several on one host. Each needs a default data directory and metrics port of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SharedHost {
    /// What the name of the default data directory ends with.
    pub(super) node_id: Option<i32>,
    /// What is added to the default metrics port.
    pub(super) place: u16,
}

/// An entry of the list that has all it needs.
#[derive(Debug, Clone)]
struct Node {
    id: i32,
    brokers: HostPort,
    quorum: HostPort,
}

/// Reads the list. `node_id` says which of its nodes this one is.
pub(super) fn resolve(
    file: &str,
    parsed: &Parsed,
    node_id: Option<i32>,
    failure: &mut ConfigFailure,
) -> Option<Cluster> {
    let listed = parsed.peers.as_slice();
    let nodes = listed.iter().map(|entry| node(file, entry, failure));
    let nodes: Vec<Option<Node>> = nodes.collect();
    check_distinct(file, listed, failure);
    if listed.len() > MAX_MEMBERS {
        failure.add(format!("{file}: a cluster has {MAX_MEMBERS} nodes at most"));
    }
    check_ports(file, &parsed.bind, failure);
    let ids: Vec<String> = listed.iter().map(|entry| entry.id.to_string()).collect();
    let ids = ids.join(", ");
    let Some(node_id) = node_id else {
        failure.add(format!(
            "{file}: node_id is missing: write which of the nodes {ids} in [[peers]] this one is"
        ));
        return None;
    };
    let Some(own) = listed.iter().find(|entry| entry.id == node_id) else {
        failure.add(format!(
            "{file}: node_id is {node_id}, but [[peers]] lists the nodes {ids}: add this node there, or correct node_id"
        ));
        return None;
    };
    let nodes: Vec<Node> = nodes.into_iter().collect::<Option<_>>()?;
    let (own_node, others): (Vec<Node>, Vec<Node>) =
        nodes.iter().cloned().partition(|node| node.id == node_id);
    let own_node = own_node.into_iter().next()?;
    let written = |address: &Option<String>| address.as_ref()?.parse::<HostPort>().ok();
    Some(Cluster {
        shared_host: shared_host(&own_node, &others),
        list: nodes.into_iter().map(Listed::from).collect(),
        advertised: written(&parsed.advertise.raft).unwrap_or_else(|| own_node.quorum.clone()),
        quorum: written(&parsed.bind.raft).unwrap_or(own_node.quorum),
        brokers: Listener {
            name: BROKER_LISTENER.to_owned(),
            bind: written(&parsed.bind.wal).unwrap_or_else(|| own_node.brokers.clone()),
            advertised: written(&parsed.advertise.wal).unwrap_or(own_node.brokers),
            local_only: false,
        },
        kafka: own.addresses.kafka.clone(),
    })
}

fn shared_host(own: &Node, others: &[Node]) -> Option<SharedHost> {
    let is_near = |other: &&Node| {
        let (own, other) = (&own.quorum, &other.quorum);
        own.host.eq_ignore_ascii_case(&other.host) || (own.is_loopback() && other.is_loopback())
    };
    let near = || others.iter().filter(is_near);
    near().next()?;
    let place = near().filter(|other| other.id < own.id).count();
    Some(SharedHost {
        node_id: Some(own.id),
        place: u16::try_from(place).ok()?,
    })
}

impl From<Node> for Listed {
    fn from(node: Node) -> Self {
        Self {
            node_id: Some(NodeId(node.id)),
            brokers: Some(node.brokers.into()),
            quorum: node.quorum.into(),
        }
    }
}

impl From<HostPort> for PeerAddress {
    fn from(HostPort { host, port }: HostPort) -> Self {
        Self { host, port }
    }
}

fn node(file: &str, entry: &ListedNode, failure: &mut ConfigFailure) -> Option<Node> {
    let id = entry.id;
    if id < 0 {
        failure.add(format!("{file}: peers.id is {id}: ids of nodes begin at 0"));
    }
    let mut address = |name: &str, written: &Option<String>| {
        let Some(written) = written else {
            failure.add(format!(
                "{file}: node {id} in [[peers]] has no {name}: write where other nodes reach it, as {name} = \"host:port\""
            ));
            return None;
        };
        // What can not be read has been told already.
        let address: HostPort = written.parse().ok()?;
        if address.is_wildcard() || address.port == 0 {
            failure.add(format!(
                "{file}: peers.{name} of node {id}: nobody can connect to {written}: write a name or address of that node, and its port"
            ));
            return None;
        }
        Some(address)
    };
    let brokers = address("wal", &entry.addresses.wal);
    let quorum = address("raft", &entry.addresses.raft);
    Some(Node {
        id,
        brokers: brokers?,
        quorum: quorum?,
    })
}

fn check_distinct(file: &str, listed: &[ListedNode], failure: &mut ConfigFailure) {
    let mut ids: BTreeMap<i32, usize> = BTreeMap::new();
    let mut uses: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for entry in listed {
        *ids.entry(entry.id).or_default() += 1;
        for (name, address) in entry.addresses.named() {
            let place = format!("{name} of node {}", entry.id);
            uses.entry(address.trim()).or_default().push(place);
        }
    }
    for (id, _) in ids.into_iter().filter(|(_, count)| *count > 1) {
        failure.add(format!(
            "{file}: several of [[peers]] have id {id}: give each node an id of its own"
        ));
    }
    for (address, places) in uses.into_iter().filter(|(_, places)| places.len() > 1) {
        failure.add(format!(
            "{file}: [[peers]] has {address} as {}: give each an address of its own",
            places.join(" and ")
        ));
    }
}

/// Two listeners on one port would look as if another process had taken it.
fn check_ports(file: &str, bind: &Addresses, failure: &mut ConfigFailure) {
    let mut by_port: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for (name, address) in bind.named() {
        if let Ok(HostPort { port, .. }) = address.parse()
            && port != 0
        {
            by_port
                .entry(port)
                .or_default()
                .push(format!("bind.{name}"));
        }
    }
    for (port, names) in by_port.into_iter().filter(|(_, names)| names.len() > 1) {
        failure.add(format!(
            "{file}: {} have port {port}: give each a port of its own",
            names.join(" and ")
        ));
    }
}

/// The id that all nodes arrive at: FNV-1a over the list of voters as Kafka writes it, `1@host:port,2@host:port`, in the
/// order of the ids, in the form of Kafka's ids.
fn cluster_id(nodes: &[Listed]) -> String {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let mut voters: Vec<(i32, String)> = nodes
        .iter()
        .map(|node| {
            (
                node.node_id.map_or(-1, |id| id.0),
                node.quorum.to_string().to_ascii_lowercase(),
            )
        })
        .collect();
    voters.sort();
    let voters = voters.iter().map(|(id, address)| format!("{id}@{address}"));
    let voters = voters.collect::<Vec<_>>().join(",");
    let hash = voters.bytes().fold(OFFSET, |hash, byte| {
        (hash ^ u128::from(byte)).wrapping_mul(PRIME)
    });
    base64_url(&hash.to_be_bytes())
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
