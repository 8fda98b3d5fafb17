//! The keys without effect here that somebody sets for a purpose, and what serves that purpose instead.
//!
//! Those that protect something are refused, and the others get a warning.
//! The remaining keys without effect tune threads, buffers and timers of Kafka's implementation. Nobody misses those.

use super::broker_key;

/// What to change, if this value of a broker's or a topic's key asks for something that does not happen.
#[must_use]
pub fn unmet_need(name: &str, value: &str) -> Option<&'static str> {
    let key = broker_key(name);
    let value = value.trim();
    let default = key.and_then(|it| it.default);
    if value.is_empty() || default.is_some_and(|it| it.eq_ignore_ascii_case(value)) {
        return None;
    }
    // The same key can be set for one listener.
    let base = key.map(|it| it.name).filter(|it| !it.ends_with('.'));
    Some(match base.unwrap_or(name) {
        "advertised.host.name" | "advertised.port" => {
            "write the address for clients as advertised.listeners=PLAINTEXT://HOST:PORT"
        }
        "host.name" | "port" => "write the address to listen on as listeners=PLAINTEXT://HOST:PORT",
        "alter.config.policy.class.name" | "create.topic.policy.class.name" => {
            "no Java class is loaded, so give each team limits and bounds for its topics, under `teams` in a file for `chronik apply`"
        }
        "confluent.schema.registry.url" => "name the schema registry in registry.url",
        "control.plane.listener.name" => {
            "that listener serves clients like any other, so remove it from listeners"
        }
        "create.topics" => "create the topics with `chronik topic create` or `chronik apply`",
        "delegation.token.master.key" => "rename it to delegation.token.secret.key",
        "group.coordinator.rebalance.protocols" if !value.contains("consumer") => {
            "every protocol is served, so keep group.protocol=classic in the applications that need it"
        }
        "group.streams.rack.aware.assignment.tags" | "streams.rack.aware.assignment.tags" => {
            "standby tasks are not spread by tags, so keep group.protocol=classic in the applications that need it"
        }
        "kafka.metrics.reporters" | "metric.reporters" => {
            "no Java class is loaded, so let Prometheus read /metrics on the metrics port"
        }
        "log.message.timestamp.difference.max.ms" if value.parse() != Ok(i64::MAX) => {
            "set log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"
        }
        "max.connection.creation.rate" => {
            "limit new connections of each address with the quota connection_creation_rate, by `chronik quota set`"
        }
        "max.connections" if name.starts_with("listener.name.") => {
            "a listener has no limit of its own, so set max.connections for all, or max.connections.per.ip"
        }
        "max.connections.per.ip.overrides" => {
            "max.connections.per.ip holds for those hosts too, so set it to the most that any host needs"
        }
        "max.decompressed.message.bytes" => {
            "limit the compressed size with message.max.bytes, or max.message.bytes of the topic"
        }
        "queued.max.request.bytes" => "limit the memory for requests with chronik.memory.bytes",
        "quota.consumer.default" | "quota.producer.default" if value.parse() != Ok(i64::MAX) => {
            "set consumer_byte_rate or producer_byte_rate with `chronik quota set --client-id-default`"
        }
        "security.providers" | "ssl.provider" => {
            "no Java provider is loaded, so end TLS at a proxy if it needs a certified module"
        }
        "ssl.keymanager.algorithm" | "ssl.trustmanager.algorithm" if !is_of_java(value) => {
            "no Java provider is loaded, so name the certificates in ssl.keystore.* and ssl.truststore.*"
        }
        "zookeeper.metadata.migration.enable" if value.eq_ignore_ascii_case("true") => {
            "this server can not join a Kafka cluster, so copy the topics with `chronik mirror create`"
        }
        _ => return None,
    })
}

/// Why this value is refused, if the protection that it asks for would be missing.
#[must_use]
pub fn unmet_protection(name: &str, value: &str) -> Option<String> {
    let base = broker_key(name).map(|it| it.name);
    let base = base.filter(|it| !it.ends_with('.')).unwrap_or(name);
    let advice = unmet_need(name, value).filter(|_| PROTECTING.contains(&base))?;
    Some(format!(
        "it would protect nothing here. Remove it: {advice}"
    ))
}

/// These keep somebody out, bound what a client can take or store, or keep records in one cluster.
const PROTECTING: [&str; 13] = [
    "alter.config.policy.class.name",
    "create.topic.policy.class.name",
    "host.name",
    "log.message.timestamp.difference.max.ms",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip.overrides",
    "max.decompressed.message.bytes",
    "security.providers",
    "ssl.keymanager.algorithm",
    "ssl.provider",
    "ssl.trustmanager.algorithm",
    "zookeeper.metadata.migration.enable",
];

/// [`unmet_need`] for a broker, in whose file a key of topics is found too.
#[must_use]
pub fn unmet_need_of_broker(name: &str, value: &str) -> Option<&'static str> {
    if name == super::TopicTiering::KEY && value.trim().eq_ignore_ascii_case("true") {
        return Some("set it for each topic, with `chronik config set --topic`");
    }
    unmet_need(name, value)
}

/// Whether a key manager or trust manager is one that Java has itself, whose checks are the ones here.
fn is_of_java(algorithm: &str) -> bool {
    let known = ["NewSunX509", "PKIX", "SunPKIX", "SunX509", "X.509", "X509"];
    known.iter().any(|it| it.eq_ignore_ascii_case(algorithm))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_value_that_asks_for_something_is_a_need() {
        let check = |name, value, expected: bool| {
            let found = unmet_need_of_broker(name, value);
            assert_eq!(found.is_some(), expected, "{name}={value}");
        };
        let jmx = "org.apache.kafka.common.metrics.JmxReporter";
        check("metric.reporters", jmx, false);
        check("metric.reporters", "", false);
        check("metric.reporters", "a.B", true);
        check("num.io.threads", "64", false);
        check("remote.storage.enable", "false", false);
        check("remote.storage.enable", "true", true);
        check("listener.name.a.max.connection.creation.rate", "5", true);
        check("listener.name.a.max.connections", "5", true);
        check("max.connections", "5", false);
        check("group.coordinator.rebalance.protocols", "classic", true);
        check("group.coordinator.rebalance.protocols", "consumer", false);
        check("log.message.timestamp.difference.max.ms", "1000", true);
        check("zookeeper.metadata.migration.enable", "true", true);
        check("zookeeper.session.timeout.ms", "1", false);
        assert_eq!(unmet_need("remote.storage.enable", "true"), None);
    }

    #[test]
    fn only_a_protection_that_would_be_missing_is_refused() {
        let check = |name, value, expected: bool| {
            assert_eq!(
                unmet_protection(name, value).is_some(),
                expected,
                "{name}={value}"
            );
        };
        check("create.topic.policy.class.name", "a.B", true);
        check("create.topic.policy.class.name", "", false);
        check("listener.name.a.max.connections", "5", true);
        check("max.connections", "5", false);
        check("listener.name.a.ssl.trustmanager.algorithm", "Spiffe", true);
        check("ssl.trustmanager.algorithm", "SunX509", false);
        check("zookeeper.metadata.migration.enable", "true", true);
        check("metric.reporters", "a.B", false);
    }
}
