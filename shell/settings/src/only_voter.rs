//! A node with both roles whose list names only itself: Kafka's file for one node, and for the first of several.
//!
//! It is a cluster of one that others can join. A single server does not need what nodes need to talk to each other, so
//! where that is missing it runs standalone, and says so.

use std::fmt::Display;

use chronik_model::config::Layers;

use super::failure::ConfigFailure;
use super::{Place, ServerConfig};

/// Chooses between the same settings as a standalone server and as a node.
pub(super) fn choose(
    alone: ServerConfig,
    node: Result<ServerConfig, ConfigFailure>,
) -> ServerConfig {
    match node.and_then(|node| keeps_clients(&alone, node)) {
        Ok(node) => ServerConfig {
            alone: Some(Box::new(alone)),
            ..node
        },
        Err(cause) => {
            let mut alone = alone;
            alone.warnings.push(stays_alone(&cause));
            alone
        }
    }
}

/// The warning of a server that could not become a node.
pub fn stays_alone(cause: &dyn Display) -> String {
    let cause = cause.to_string().replace('\n', "; ");
    format!("this server runs standalone, and no other node can join it: {cause}")
}

/// In a cluster the listener called BROKER asks for certificates, which clients of a single server need not have.
fn keeps_clients(alone: &ServerConfig, node: ServerConfig) -> Result<ServerConfig, ConfigFailure> {
    let asks = |config: &ServerConfig| {
        let place = Place::Listener(node.broker_listener()?);
        let port = config.tls.iter().find(|it| it.places.contains(&place))?;
        port.value(&Layers::of_static(&config.static_broker), "ssl.client.auth")
    };
    if asks(alone) != asks(&node) {
        return Err(ConfigFailure::invalid(
            "say with listener.name.broker.ssl.client.auth whether that listener asks for certificates",
        ));
    }
    Ok(node)
}
