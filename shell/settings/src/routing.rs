//! Checks of the settings that decide where the requests of clients go.

use chronik_model::config::{BrokerConfig, Layers};
use chronik_node::tunnel_listener;

use super::ServerConfig;
use super::failure::ConfigFailure;

const FORWARDING: &str = "chronik.forwarding.listeners";
const SELECTOR: &str = "replica.selector.class";

/// A selector of one's own is only warned of: consumers still get their records.
///
/// # Errors
/// A forwarding listener does not exist, or is the one through which nodes forward to each other.
pub(super) fn check(mut config: ServerConfig) -> Result<ServerConfig, ConfigFailure> {
    let broker = BrokerConfig::resolve(&Layers::of_static(&config.static_broker));
    let selector = config.static_broker.get(SELECTOR);
    if let Some(class) =
        selector.filter(|class| !class.is_empty() && !broker.selects_replica_by_rack)
    {
        config.warnings.push(format!(
            "{SELECTOR}: {class} is not known, so consumers read from leaders: write \
             org.apache.kafka.common.replica.RackAwareReplicaSelector"
        ));
    }
    let names: Vec<&str> = config.listeners.iter().map(|it| it.name.as_str()).collect();
    let for_brokers = tunnel_listener(names.iter().copied(), &config.static_broker);
    let mut failure = ConfigFailure::default();
    for name in broker
        .forwarding_listeners
        .iter()
        .map(|name| name.to_ascii_uppercase())
    {
        if !names.contains(&name.as_str()) {
            failure.add(format!(
                "{FORWARDING}: there is no listener {name}: the listeners are {}",
                names.join(", ")
            ));
        } else if config.cluster.is_some() && name.eq_ignore_ascii_case(for_brokers) {
            failure.add(format!(
                "{FORWARDING}: brokers reach each other through {name}, so it can not forward: add a listener for these clients"
            ));
        }
    }
    failure.unless_any(config)
}
