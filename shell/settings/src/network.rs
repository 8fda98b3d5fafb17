//! The listeners of a node, and its place among other nodes.

use chronik_node::Roles;

use crate::cluster::{BROKER_LISTENER, Cluster};
use crate::failure::ConfigFailure;
use crate::{ClusterConfig, Given, Listener, kraft};

/// Who names the other nodes.
pub(crate) enum Peers {
    /// Nobody: this is a single server.
    None,
    /// A cluster file.
    File(Box<Cluster>),
    /// Kafka's keys.
    Keys(kraft::List),
}

/// The ports for Kafka's protocol and for the quorum.
pub(crate) struct Network {
    pub(crate) listeners: Vec<Listener>,
    pub(crate) cluster: Option<ClusterConfig>,
    pub(crate) has_cluster_file: bool,
}

impl Network {
    /// Only a node that may vote founds a cluster, and only a broker serves clients.
    ///
    /// # Errors
    /// The settings do not say where this node is reached, or contradict its roles.
    pub(crate) fn of(given: &Given<'_>, peers: Peers) -> Result<Self, ConfigFailure> {
        let has_cluster_file = matches!(peers, Peers::File(_));
        let mut listeners = given.listeners.clone();
        let mut cluster = match peers {
            Peers::None => None,
            Peers::File(cluster) => Some(join(given, &mut listeners, *cluster)?),
            Peers::Keys(list) => Some(kraft::resolve(given, &mut listeners, list)?),
        };
        if given.flags.found && cluster.as_ref().is_none_or(|it| it.roles == Roles::Broker) {
            return Err(ConfigFailure::invalid(
                "--found is for a node of a cluster that may vote: list the nodes in [[peers]] or controller.quorum.voters, and have controller in process.roles",
            ));
        }
        if let Some(cluster) = cluster.as_mut().filter(|it| it.roles == Roles::Controller) {
            if given.search.is_some() {
                return Err(ConfigFailure::invalid(
                    "a node that is only a controller does not search: open the search port on a broker",
                ));
            }
            if given.registry.is_some() {
                return Err(ConfigFailure::invalid(
                    "a node that is only a controller has no schema registry: open the registry port on a broker",
                ));
            }
            if given.rest.is_some() {
                return Err(ConfigFailure::invalid(
                    "a node that is only a controller has no records: open the REST port on a broker",
                ));
            }
            if given.catalog.is_some() {
                return Err(ConfigFailure::invalid(
                    "a node that is only a controller has no tables: open the catalog port on a broker",
                ));
            }
            listeners.clear();
            cluster.broker_listener = None;
        }
        Ok(Self {
            listeners,
            cluster,
            has_cluster_file,
        })
    }

    pub(crate) fn broker_listener(&self) -> Option<usize> {
        broker_listener(&self.listeners, self.cluster.as_ref())
    }
}

/// Which listener is only for other brokers; a single server has none.
pub(crate) fn broker_listener(
    listeners: &[Listener],
    cluster: Option<&ClusterConfig>,
) -> Option<usize> {
    cluster.and_then(|_| listeners.iter().position(|it| it.name == BROKER_LISTENER))
}

/// Adds the listener that a cluster file has for other brokers.
fn join(
    given: &Given<'_>,
    listeners: &mut Vec<Listener>,
    cluster: Cluster,
) -> Result<ClusterConfig, ConfigFailure> {
    let name = &cluster.brokers.name;
    if listeners.iter().any(|one| one.name == *name) {
        return Err(ConfigFailure::invalid(format!(
            "listeners: {name} is the listener for other nodes, which bind.wal stands for: choose another name"
        )));
    }
    let (quorum, brokers) = ((cluster.quorum, cluster.advertised), listeners.len());
    listeners.push(cluster.brokers);
    Ok(ClusterConfig::new(
        given,
        cluster.list,
        quorum,
        Some(brokers),
    ))
}
