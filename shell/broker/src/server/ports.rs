//! Gives the services their node, starts them, and opens their ports.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use chronik_disk::filesystem::is_volatile;
use chronik_http::{Node, Port, Service};
use chronik_metrics::{JournalCounters, LoopCounters, Sources};
use chronik_model::NodeId;
use chronik_node::Identity;
use chronik_settings::{Place, ServerConfig};
use chronik_storage::meta_properties::MetaProperties;

use super::lags::Lags;
use super::{Failure, Program, groups, health};
use crate::hub::Hub;
use crate::report::Reporter;
use crate::services::OwnNode;

/// Where metrics are counted and sampled.
pub(super) struct Metrics {
    pub(super) sources: Sources,
    /// It is registered as a service, to hear the notes of other nodes.
    lags: Arc<dyn Service>,
}

/// `seed` is another number with every start.
pub(super) fn metrics(
    hub: &Arc<Hub>,
    config: &ServerConfig,
    meta: &MetaProperties,
    loops: u16,
    seed: u64,
) -> Metrics {
    let lags = Arc::new(Lags::new(hub, seed));
    let (clock, listeners) = (hub.clock, &config.listeners);
    let of_loop = |_| Arc::new(LoopCounters::new(listeners.len()));
    let sources = Sources {
        loops: (0..loops).map(of_loop).collect(),
        listeners: listeners.iter().map(|it| it.name.clone()).collect(),
        journal: Arc::new(JournalCounters::default()),
        partitions: Arc::new(health::Partitions(Arc::clone(hub))),
        groups: Arc::new(groups::Groups {
            hub: Arc::clone(hub),
            lags: Arc::clone(&lags),
        }),
        store: health::store_sampler(hub, config, meta),
        clock: Arc::new(move || clock.mono()),
    };
    Metrics { sources, lags }
}

/// Has the program make its services, and registers them with the broker's own. `seed` is another number with every start.
pub(super) fn register_services(
    hub: &Arc<Hub>,
    config: &ServerConfig,
    program: &Program,
    Metrics { sources, lags }: Metrics,
    id: NodeId,
    seed: u64,
) -> Vec<Port> {
    let reporter = Mutex::new(Reporter {
        hub: Arc::clone(hub),
        node_id: id,
        commit: program.commit,
        process: format!("{:08x}", seed >> 32),
        data_dir: config.data_dir.clone(),
        is_disk_volatile: !config.is_ephemeral && is_volatile(&config.data_dir),
        journal: Arc::clone(&sources.journal),
        vitals: Default::default(),
        offline: None,
    });
    let node: Arc<dyn Node> = Arc::new(OwnNode {
        hub: Arc::clone(hub),
        id,
        seed,
        sources,
        reporter,
    });
    let ports = (program.ports)(&node, config);
    let services = ports.iter().flat_map(|it| it.services.clone());
    let teams: Arc<dyn Service> = Arc::new(super::teams::TeamService::new(hub));
    hub.services
        .register(services.chain([lags, teams]).collect());
    ports
}

/// Open files beyond the usual reserve: those of the journal, and the callers of the registry and of REST.
/// Their ways into the node count as connections. The 64 are for the ends of those that the node has closed.
pub(super) fn own_files(config: &ServerConfig, meta: &MetaProperties) -> usize {
    let of_registry = config
        .registry
        .as_ref()
        .map(|_| Port::REGISTRY_CONNECTIONS + 64);
    let of_rest = config.rest.as_ref().map(|_| Port::REST_CONNECTIONS + 64);
    meta.journal_files + of_registry.unwrap_or(0) + of_rest.unwrap_or(0)
}

/// Returns the addresses that were bound.
pub(super) fn open(
    hub: &Hub,
    ports: Vec<Port>,
    identity: &Identity,
) -> Result<Vec<(Place, SocketAddr)>, Failure> {
    let mut bound = Vec::new();
    for port in ports {
        for service in port.services.clone() {
            (service.start(identity)).map_err(|why| Failure::new(Failure::RUNTIME, why))?;
        }
        let (name, place) = (port.name, port.place);
        let Some(address) = port.address.clone() else {
            continue;
        };
        let opened = port.open(&address, hub.tls.at(place).cloned()).map_err(|error| {
            let message = format!(
                "E0108 cannot serve {name} on {address}: {error}. Stop what listens there, or choose another port with --{name}-port."
            );
            Failure::new(Failure::PORT_IN_USE, message)
        });
        bound.push((place, opened?));
    }
    Ok(bound)
}
