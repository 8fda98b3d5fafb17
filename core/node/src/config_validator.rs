//! The configuration registry as the controller asks it.

use std::collections::BTreeMap;

use chronik_controller::{ConfigScope, ConfigValidator, FailoverSettings, SnapshotPolicy};
use chronik_model::NodeId;
use chronik_model::config::{
    ConfigKey, ConfigType, Layers, TopicConfig, UpdateScope, broker_key, check_dynamic_update,
    check_topic_update, group_key, topic_key, validate_group, validate_topic,
};

/// Knows every key of [`chronik_model::config`].
#[derive(Debug, Clone)]
pub struct RegistryValidator {
    /// What the broker was started with.
    static_broker: BTreeMap<String, String>,
    /// Largest request that the broker takes, which no batch can exceed.
    max_request_bytes: usize,
}

impl Default for RegistryValidator {
    fn default() -> Self {
        Self::new(&BTreeMap::new(), usize::MAX)
    }
}

impl RegistryValidator {
    /// The validator of a broker that was started with these settings, and takes requests of so many bytes.
    #[must_use]
    pub fn new(static_broker: &BTreeMap<String, String>, max_request_bytes: usize) -> Self {
        Self {
            static_broker: static_broker.clone(),
            max_request_bytes,
        }
    }

    /// Refuses batches that no request could bring.
    fn check_batches(&self, key: &str, value: &str) -> Result<(), String> {
        let is_limit = matches!(key, "max.message.bytes" | "message.max.bytes");
        let most = self.max_request_bytes;
        if is_limit && value.trim().parse().is_ok_and(|bytes: usize| bytes > most) {
            return Err(format!(
                "Invalid value {value} for configuration {key}: a request has at most {most} bytes \
                 (socket.request.max.bytes, which is set at the start), and a batch comes in one"
            ));
        }
        Ok(())
    }
}

fn key_of(scope: ConfigScope, key: &str) -> Option<&'static ConfigKey> {
    match scope {
        ConfigScope::Topic => topic_key(key),
        ConfigScope::Broker => broker_key(key),
        ConfigScope::Group => group_key(key),
    }
}

impl ConfigValidator for RegistryValidator {
    fn topic(&self, key: &str, value: &str) -> Result<(), String> {
        check_topic_update(key, value).map_err(|error| error.to_string())?;
        self.check_batches(key, value)
    }

    fn topic_as_a_whole(&self, configs: &BTreeMap<String, String>) -> Result<(), String> {
        let of_broker = BTreeMap::new();
        let checked = validate_topic(configs, &Layers::of_static(&of_broker));
        checked.map_err(|error| error.to_string())
    }

    fn broker(&self, node: Option<NodeId>, key: &str, value: &str) -> Result<(), String> {
        let scope = node.map_or(UpdateScope::ClusterDefault, |_| UpdateScope::Broker);
        check_dynamic_update(key, value, scope).map_err(|error| error.to_string())?;
        self.check_batches(key, value)
    }

    fn group(&self, configs: &BTreeMap<String, String>) -> Result<(), String> {
        let checked = validate_group(configs, &Layers::of_static(&self.static_broker));
        checked.map_err(|error| error.to_string())
    }

    fn is_list(&self, scope: ConfigScope, key: &str) -> bool {
        key_of(scope, key).is_some_and(|known| known.kind == ConfigType::List)
    }

    fn default_value(&self, scope: ConfigScope, key: &str) -> Option<String> {
        key_of(scope, key)?.default.map(str::to_owned)
    }
}

/// When the metadata is written down as a whole, by what a broker was started with.
#[must_use]
pub fn snapshot_policy(static_broker: &BTreeMap<String, String>) -> SnapshotPolicy {
    let layers = Layers::of_static(static_broker);
    let broker = chronik_model::config::BrokerConfig::resolve(&layers);
    SnapshotPolicy {
        entries: u64::MAX,
        bytes: broker.metadata_snapshot_bytes,
        interval_ms: broker.metadata_snapshot_interval_ms,
    }
}

/// Settings of the cluster that decide requests, from what a broker was started with.
#[must_use]
pub fn controller_settings(
    static_broker: &BTreeMap<String, String>,
) -> chronik_controller::ControllerSettings {
    let layers = Layers::of_static(static_broker);
    let broker = chronik_model::config::BrokerConfig::resolve(&layers);
    chronik_controller::ControllerSettings {
        num_partitions: broker.num_partitions,
        default_replication_factor: broker.default_replication_factor,
        offsets_replication_factor: broker.groups.offsets_topic_replication_factor,
        delete_topic_enable: broker.delete_topic_enable,
        ..Default::default()
    }
}

/// Settings of failover, from what a member of a cluster was started with.
pub(crate) fn failover_settings(static_broker: &BTreeMap<String, String>) -> FailoverSettings {
    let layers = Layers::of_static(static_broker);
    let cluster = chronik_model::config::BrokerConfig::resolve(&layers).cluster;
    let topic = TopicConfig::resolve(&BTreeMap::new(), &layers);
    FailoverSettings {
        session_timeout: cluster.session_timeout,
        recovery_timeout: cluster.recovery_timeout,
        rebalance_interval: cluster.rebalance_interval,
        min_insync_replicas: topic.min_insync_replicas,
        unclean_leader_election: topic.unclean_leader_election,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_not_allowed_to_be_larger_than_a_request() {
        let validator = RegistryValidator::new(&BTreeMap::new(), 1_000);
        let check = |value: &str, allowed: bool| {
            let topic = validator.topic("max.message.bytes", value);
            let broker = validator.broker(None, "message.max.bytes", value);
            assert_eq!(
                (topic.is_ok(), broker.is_ok()),
                (allowed, allowed),
                "{value}"
            );
        };
        check("1000", true);
        check("1001", false);
        assert_eq!(validator.topic("segment.bytes", "2000000"), Ok(()));
    }
}
