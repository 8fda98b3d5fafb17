//! Ports beyond loopback that would undo the logins or ACLs which the settings ask for.
//!
//! A port that the settings call PLAINTEXT is open on purpose, as in many files of Kafka.

use chronik_model::Principal;
use chronik_security::authorizer::Authorizer;

use super::failure::ConfigFailure;
use super::settings::Settings;
use super::{HostPort, Place, ServerConfig, listeners};

/// Refuses such ports.
pub(super) fn check(
    settings: &Settings,
    config: &ServerConfig,
    has_cluster_file: bool,
) -> Result<(), ConfigFailure> {
    let mut failure = ConfigFailure::default();
    let (of_nodes, protocols) = (
        anonymous_nodes(settings, config),
        listeners::protocols(settings),
    );
    let clients_log_in = config.for_clients().any(|it| config.asks_for_name(it));
    for (name, bind) in &of_nodes {
        if clients_log_in && !bind.is_loopback() && !protocols.contains_key(name) {
            failure.add(format!(
                "clients authenticate, and anybody who reaches {bind} could act as a node: give the nodes certificates with the ssl.* keys, or {name} SASL. If only nodes can reach it, write {name}:PLAINTEXT in listener.security.protocol.map"
            ));
        }
    }
    let anonymous = config.for_clients().filter(|it| !config.asks_for_name(*it));
    let mut anonymous = anonymous.map(|it| &config.listeners[it]);
    let Some(open) = anonymous.find(|it| !it.bind.is_loopback()) else {
        return failure.unless_any(());
    };
    let name = &open.name;
    if config.logins.bootstrap.is_some() && config.logins.listeners.is_empty() {
        failure.add(format!(
            "--bootstrap-user is set, and no listener has SASL, so no client is asked for a password: write {name}:SASL_SSL in listener.security.protocol.map, or remove the flag"
        ));
    }
    // With Kafka's keys, brokers may share the listener of clients, and all its callers are trusted.
    let authorizer = Authorizer::of(&config.static_broker);
    if has_cluster_file
        && !of_nodes.is_empty()
        && authorizer.is_some_and(|it| it.is_super_user(&Principal::ANONYMOUS))
    {
        failure.add(format!(
            "super.users has User:ANONYMOUS for the nodes, so no ACL would hold for the clients of {name}: give that listener SASL, or give the nodes certificates and name those in super.users"
        ));
    }
    failure.unless_any(())
}

/// The ports between nodes that have neither TLS nor SASL, with their names.
fn anonymous_nodes<'a>(
    settings: &Settings,
    config: &'a ServerConfig,
) -> Vec<(String, &'a HostPort)> {
    let Some(cluster) = &config.cluster else {
        return Vec::new();
    };
    let has_tls = |place: Place| config.tls.iter().any(|it| it.places.contains(&place));
    let mut ports = Vec::new();
    if config.logins.quorum.is_none() && !has_tls(Place::Quorum) {
        ports.push((listeners::controller_name(settings), &cluster.bind));
    }
    if let Some(index) = cluster.broker_listener
        && config.logins.brokers.is_none()
        && !has_tls(Place::Brokers)
    {
        let listener = &config.listeners[index];
        ports.push((listener.name.clone(), &listener.bind));
    }
    ports
}
