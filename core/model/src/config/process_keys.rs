//! The keys of the process around a broker: its threads, its log, its ports for HTTP, the console, and how it starts and stops.
//!
//! They are read from the start's settings alone, never from the metadata. So they need no level, and
//! [`broker_key`](super::broker_key) does not find them.

use super::ConfigKey;
use super::key::{ANY, Validator, between, config_keys};

/// The key of the process with this name.
#[must_use]
pub fn process_key(name: &str) -> Option<&'static ConfigKey> {
    process_keys().find(|key| key.name == name)
}

/// All keys of the process in alphabetical order.
pub fn process_keys() -> impl Iterator<Item = &'static ConfigKey> {
    PROCESS.iter()
}

const LOG_FORMATS: &[&str] = &["auto", "text", "json"];
const MOST_MS: i64 = u32::MAX as i64;

config_keys! { PROCESS:
    "chronik.cores" Int ["0"] between(0, 1024), ReadOnly Honoured
        "Cores for which the server starts threads. 0 means all that its CPU affinity and the CPU limit of its cgroup allow.";
    "chronik.mirror.config.dir" String [] ANY, ReadOnly Honoured
        "Directory with the files of client properties, for TLS and logins, that mirrors may name. If it is unset, mirrors reach only sources without either.";
    "chronik.removed.exit.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Ends the process of a node that was removed from its cluster. With false it stays up and ready without serving, for supervisors that would start it again.";
    "cluster.id" String [] ANY, ReadOnly Honoured
        "Id of the cluster. If it is unset, the node takes the id in its data directory, or a new cluster chooses one.";
    "console.anonymous.records.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Shows records in the console to callers on other machines without a login, if a listener without logins would give them those records.";
    "console.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Serves the console and its API on the metrics port.";
    "console.hosts" List [""] ANY, ReadOnly Honoured
        "More host names under which callers may reach the console, the search port and the registry port, such as that of a load balancer.";
    "console.localhost.trust.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Trusts callers of the console, the search port and the registry port on localhost. Set it to false behind a proxy or sidecar on the same machine.";
    "formation.timeout.ms" Long ["10000"] between(-1, MOST_MS), ReadOnly Honoured
        "Milliseconds that a majority of the listed nodes waits for the rest before it forms a new cluster. -1 waits for all, and is the default under Kubernetes.";
    "log.format" String ["auto"] Validator::OneOf(LOG_FORMATS), ReadOnly Honoured
        "Format of the server's log on stderr; auto is text on a terminal and JSON elsewhere.";
    "log.level" String ["info"] ANY, ReadOnly Honoured
        "Level of the server's log at the start: error, warn, info, debug or trace, or target=level pairs.";
    "metrics.kafka.names.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Also exports metrics under the names that Kafka's exporters use.";
    "metrics.listener" String [] ANY, ReadOnly Honoured
        "Address for metrics, health checks and the console, as host:port.";
    "metrics.partition.level" Boolean ["true"] ANY, ReadOnly Honoured
        "Exports metrics of single partitions.";
    "org.apache.kafka.sasl.oauthbearer.allowed.urls" Password [] ANY, ReadOnly Honoured
        "URLs that sasl.oauthbearer.jwks.endpoint.url may name, separated by commas. The value is hidden, as a URL can hold a password.";
    "registry.listener" String [] ANY, ReadOnly Honoured
        "Address for the schema registry's REST API, as host:port. If it is unset, there is no registry port.";
    "registry.topic" String ["_schemas"] ANY, ReadOnly Honoured
        "Topic in which the schema registry is kept. It must be the same on all nodes.";
    "search.listener" String [] ANY, ReadOnly Honoured
        "Address for search over HTTP, as host:port. If it is unset, there is no search port.";
    "shutdown.timeout.ms" Long ["30000"] between(0, MOST_MS), ReadOnly Honoured
        "Milliseconds that a graceful shutdown may take. The next start recovers what is left.";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{broker_key, validate};

    #[test]
    fn the_table_is_sorted_documented_and_apart_from_the_broker() {
        assert!(PROCESS.is_sorted_by(|left, right| left.name < right.name));
        for key in process_keys() {
            let is_valid = key.default.is_none_or(|it| validate(key, it).is_ok());
            assert!(is_valid && key.doc.ends_with('.'), "{}", key.name);
            assert!(key.read_only(), "{}", key.name);
            assert_eq!(broker_key(key.name), None);
        }
    }
}
