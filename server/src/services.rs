//! The list of services.

use std::sync::Arc;

use chronik_console::Console;
use chronik_http::{Health, Monitors, Node, Port, Service, StatusService};
use chronik_metrics::{Metrics, MetricsView};
use chronik_mirror_service::Mirrors;
use chronik_registry_service::Registry;
use chronik_rest::Rest;
use chronik_search_service::Search;
use chronik_settings::ServerConfig;
use chronik_table_service::Tables;

/// All services of a node, by their ports.
pub(crate) fn ports(node: &Arc<dyn Node>, config: &ServerConfig) -> Vec<Port> {
    let view = MetricsView {
        kafka_names: config.metrics.kafka_names,
        partitions: config.metrics.partitions,
    };
    let status = Arc::new(StatusService::new(node));
    let mut health = Health {
        metrics: Metrics::new(node.sources().clone(), view),
        statuses: Arc::<StatusService>::clone(&status),
        monitors: Some(Monitors::new(node, config)),
        more_index: "",
    };
    let mut first: Vec<Arc<dyn Service>> = Vec::new();
    if config.console.is_on {
        first.push(Arc::new(Console::new(node, config)));
        health.more_index = Console::INDEX;
    }
    first.push(Arc::new(health));
    first.push(status);
    first.push(Arc::new(Mirrors::new(node, config)));
    let rest = config.rest.iter();
    let rest = rest.map(|it| -> Arc<dyn Service> { Arc::new(Rest::new(node, config, it)) });
    vec![
        Port::for_metrics(config, first),
        Port::for_search(config, vec![Arc::new(Search::new(node, config))]),
        Port::for_registry(config, vec![Arc::new(Registry::new(node, config))]),
        Port::for_rest(config, rest.collect()),
        Port::for_catalog(config, vec![Arc::new(Tables::new(node, config))]),
    ]
}
