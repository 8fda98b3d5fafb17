//! Checks of the settings that decide where the requests of clients go.

use chronik_node::tunnel_listener;

use super::Given;
use super::failure::ConfigFailure;
use super::network::Network;

const FORWARDING: &str = "chronik.forwarding.listeners";
const SELECTOR: &str = "replica.selector.class";

/// A selector of one's own is only warned of: consumers still get their records.
pub(super) fn warning(given: &Given<'_>) -> Option<String> {
    let class = given.static_broker.get(SELECTOR)?;
    (!class.is_empty() && !given.broker.selects_replica_by_rack).then(|| {
        format!(
            "{SELECTOR}: {class} is not known, so consumers read from leaders: write \
             org.apache.kafka.common.replica.RackAwareReplicaSelector"
        )
    })
}

/// # Errors
/// A forwarding listener does not exist, or is the one through which nodes forward to each other.
pub(super) fn check(given: &Given<'_>, network: &Network) -> Result<(), ConfigFailure> {
    let names: Vec<&str> = network
        .listeners
        .iter()
        .map(|it| it.name.as_str())
        .collect();
    let for_brokers = tunnel_listener(names.iter().copied(), &given.static_broker);
    let mut failure = ConfigFailure::default();
    for name in given
        .broker
        .forwarding_listeners
        .iter()
        .map(|name| name.to_ascii_uppercase())
    {
        if !names.contains(&name.as_str()) {
            failure.add(format!(
                "{FORWARDING}: there is no listener {name}: the listeners are {}",
                names.join(", ")
            ));
        } else if network.cluster.is_some() && name.eq_ignore_ascii_case(for_brokers) {
            failure.add(format!(
                "{FORWARDING}: brokers reach each other through {name}, so it can not forward: add a listener for these clients"
            ));
        }
    }
    failure.unless_any(())
}
