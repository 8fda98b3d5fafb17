//! The configuration registry as the controller asks it.

use std::collections::BTreeMap;

use chronik_model::config::{
    BrokerConfig, ConfigKey, ConfigType, Layers, RegistrySettings, StagingSettings, TopicConfig,
    TopicTiering, UpdateScope, broker_key, check_dynamic_update, check_live_values,
    check_topic_update, group_key, is_one_for_a_cluster, max_request_bytes, process_key,
    subscription_key, topic_key, topic_value, validate_group, validate_topic,
};
use chronik_model::usage::{PARTITIONS_SHARE, REPLICA_BYTES, STATE_LIMIT_KEY};
use chronik_model::{ErrorCode, Level, NodeId};

use crate::near_miss::near_miss;
use crate::{
    ConfigMap, ConfigScope, ConfigValidator, ControllerSettings, FailoverSettings, MetadataImage,
    RequestError, SnapshotPolicy,
};

/// Knows every key of [`chronik_model::config`].
#[derive(Debug, Clone)]
pub struct RegistryValidator {
    /// What the broker was started with.
    static_broker: BTreeMap<String, String>,
    /// What is set for this broker while it runs.
    dynamic_broker: ConfigMap,
    /// What is set for all brokers while they run.
    dynamic_default: ConfigMap,
    /// Largest request that the broker took at its start.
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
            dynamic_broker: ConfigMap::new(),
            dynamic_default: ConfigMap::new(),
            max_request_bytes,
        }
    }

    const fn layers(&self) -> Layers<'_> {
        Layers {
            dynamic_broker: &self.dynamic_broker,
            dynamic_default: &self.dynamic_default,
            static_broker: &self.static_broker,
        }
    }

    /// Largest request in bytes, which no batch can exceed.
    fn request_bytes(&self, layers: &Layers<'_>) -> usize {
        if REQUEST_LIMITS.iter().any(|key| layers.is_live(key)) {
            max_request_bytes(&BrokerConfig::resolve(layers), layers)
        } else {
            self.max_request_bytes
        }
    }

    /// Refuses a limit of requests under which a batch that is allowed could not come.
    fn check_requests(&self, image: &MetadataImage, layers: &Layers<'_>) -> Result<(), String> {
        let most = self.request_bytes(layers);
        let of_brokers = TopicConfig::resolve(&ConfigMap::new(), layers).max_message_bytes;
        let of_topics = image.topics().filter_map(|topic| {
            let bytes = topic
                .configs
                .get("max.message.bytes")?
                .trim()
                .parse()
                .ok()?;
            Some((bytes, Some(&topic.name)))
        });
        let mut limits = std::iter::once((of_brokers, None)).chain(of_topics);
        let Some((bytes, topic)) = limits.find(|(bytes, _)| *bytes > most) else {
            return Ok(());
        };
        let key = topic.map_or_else(
            || "message.max.bytes".to_owned(),
            |topic| format!("max.message.bytes of topic {topic}"),
        );
        Err(format!(
            "a request would have at most {most} bytes, and a batch comes in one: lower {key} ({bytes}) first"
        ))
    }

    /// Refuses batches that no request could bring.
    fn check_batches(&self, key: &str, value: &str) -> Result<(), String> {
        let is_limit = matches!(key, "max.message.bytes" | "message.max.bytes");
        if let Some(most) = is_limit.then(|| self.request_bytes(&self.layers()))
            && value.trim().parse().is_ok_and(|bytes: usize| bytes > most)
        {
            return Err(format!(
                "Invalid value {value} for configuration {key}: a request has at most {most} bytes \
                 (socket.request.max.bytes), and a batch comes in one: raise that first"
            ));
        }
        Ok(())
    }
}

/// The keys that bound a request.
const REQUEST_LIMITS: [&str; 2] = ["socket.request.max.bytes", "chronik.memory.bytes"];

/// Refuses defaults with which no topic could be tiered, as Kafka does. The way back to the values of the start stays open.
fn check_local_retention(layers: &Layers<'_>, changed: &[&str]) -> Result<(), String> {
    const KEYS: [&str; 6] = [
        "log.local.retention.bytes",
        "log.local.retention.ms",
        "log.retention.bytes",
        "log.retention.hours",
        "log.retention.minutes",
        "log.retention.ms",
    ];
    let counts = KEYS.iter().any(|key| changed.contains(key))
        && KEYS.iter().any(|key| layers.is_live(key))
        && BrokerConfig::resolve(layers).remote.has_bucket;
    let tiered = ConfigMap::from([(TopicTiering::KEY.to_owned(), "true".to_owned())]);
    match counts.then(|| validate_topic(&tiered, layers)) {
        Some(Err(error)) => Err(format!(
            "no topic could be tiered with these defaults. {error}"
        )),
        Some(Ok(())) | None => Ok(()),
    }
}

fn key_of(scope: ConfigScope, key: &str) -> Option<&'static ConfigKey> {
    match scope {
        ConfigScope::Topic => topic_key(key),
        ConfigScope::Broker => broker_key(key),
        ConfigScope::Group => group_key(key),
        ConfigScope::Subscription => subscription_key(key),
        ConfigScope::Team => None,
    }
}

impl ConfigValidator for RegistryValidator {
    fn topic(&self, key: &str, value: &str) -> Result<(), String> {
        check_topic_update(key, value).map_err(|error| error.to_string())?;
        let tiers = key == TopicTiering::KEY && value.trim().eq_ignore_ascii_case("true");
        if tiers && !BrokerConfig::resolve(&self.layers()).remote.has_bucket {
            return Err(format!(
                "{key} can not be true: tiered storage is not set up. Set chronik.remote.url on all nodes"
            ));
        }
        let stages = key == StagingSettings::TOPIC_KEY && value.trim().eq_ignore_ascii_case("true");
        if stages && !BrokerConfig::resolve(&self.layers()).staging.has_bucket {
            let url = StagingSettings::URL_KEY;
            return Err(format!(
                "{key} can not be true: staging is not set up. Set {url} on all nodes"
            ));
        }
        self.check_batches(key, value)
    }

    fn topic_as_a_whole(&self, configs: &BTreeMap<String, String>) -> Result<(), String> {
        let of_broker = BTreeMap::new();
        // A local retention is bounded by a retention that may be the brokers'.
        let layers = match TopicTiering::is_on(configs) {
            true => self.layers(),
            false => Layers::of_static(&of_broker),
        };
        let checked = validate_topic(configs, &layers);
        checked.map_err(|error| error.to_string())
    }

    fn topic_value(&self, configs: &ConfigMap, key: &str) -> Option<String> {
        topic_value(key, configs, &self.layers())
    }

    fn broker(&self, node: Option<NodeId>, key: &str, value: &str) -> Result<(), String> {
        // It would pass for the key of a plug-in, and the value that it is meant to replace would stay.
        let is_unknown = broker_key(key).or_else(|| process_key(key)).is_none();
        if is_unknown && let Some(reason) = near_miss(key, value) {
            return Err(reason);
        }
        let scope = node.map_or(UpdateScope::ClusterDefault, |_| UpdateScope::Broker);
        check_dynamic_update(key, value, scope).map_err(|error| error.to_string())?;
        self.check_batches(key, value)
    }

    fn broker_as_a_whole(
        &self,
        image: &MetadataImage,
        node: Option<NodeId>,
        altered: &ConfigMap,
    ) -> Result<(), RequestError> {
        let invalid = |message| RequestError::new(ErrorCode::InvalidConfig, message);
        let none = ConfigMap::new();
        let of = |node| image.broker_configs(node).unwrap_or(&none);
        let (current, keys) = (of(node), of(node).keys().chain(altered.keys()));
        let changed = keys.filter(|key| current.get(*key) != altered.get(*key));
        let changed: Vec<&str> = changed.map(String::as_str).collect();
        let is_shared = |key: &&&str| is_one_for_a_cluster(key) && altered.contains_key(**key);
        if node.is_some()
            && image.members().is_some()
            && let Some(key) = changed.iter().find(is_shared)
        {
            return Err(invalid(format!(
                "{key} can not be set for one broker of a cluster: set it for all brokers"
            )));
        }
        let check = |dynamic_broker, dynamic_default| {
            let layers = Layers {
                dynamic_broker,
                dynamic_default,
                static_broker: &self.static_broker,
            };
            check_live_values(&layers, &changed).map_err(|error| invalid(error.to_string()))?;
            // Kafka has this rule too, with this code.
            check_local_retention(&layers, &changed)
                .map_err(|message| RequestError::new(ErrorCode::InvalidRequest, message))?;
            if REQUEST_LIMITS
                .iter()
                .any(|key| changed.contains(key) && layers.is_live(key))
            {
                self.check_requests(image, &layers).map_err(invalid)?;
            }
            Ok(())
        };
        if node.is_some() {
            return check(altered, of(None));
        }
        let own = image
            .brokers()
            .filter_map(|it| image.broker_configs(Some(it.node_id)));
        std::iter::once(&none)
            .chain(own)
            .try_for_each(|own| check(own, altered))
    }

    fn follow(
        &mut self,
        (own, of_all): (&ConfigMap, &ConfigMap),
        settings: &mut ControllerSettings,
        snapshots: &mut SnapshotPolicy,
    ) {
        (self.dynamic_broker, self.dynamic_default) = (own.clone(), of_all.clone());
        let layers = self.layers();
        let live = BrokerConfig::resolve(&layers);
        // Settings without an override stay as they were given.
        macro_rules! take {
            ($($key:literal: $setting:expr => $value:expr;)*) => {
                $(if layers.is_live($key) { $setting = $value; })*
            };
        }
        take! {
            "num.partitions": settings.num_partitions => live.num_partitions;
            "default.replication.factor": settings.default_replication_factor => live.default_replication_factor;
            "offsets.topic.replication.factor": settings.offsets_replication_factor => live.groups.offsets_topic_replication_factor;
            "delete.topic.enable": settings.delete_topic_enable => live.delete_topic_enable;
            "chronik.registry.topic.delete.enable": settings.is_registry_deletable => live.registry.is_topic_deletable;
            "metadata.log.max.record.bytes.between.snapshots": snapshots.bytes => live.metadata_snapshot_bytes;
            "metadata.log.max.snapshot.interval.ms": snapshots.interval_ms => live.metadata_snapshot_interval_ms;
        }
        if let Some(failover) = &mut settings.failover {
            take! {
                "broker.session.timeout.ms": failover.session_timeout => live.cluster.session_timeout;
                "unclean.recovery.timeout.ms": failover.recovery_timeout => live.cluster.recovery_timeout;
                "chronik.slow.node.detection.enable": failover.demotes_nodes => live.cluster.demotes_nodes;
                "chronik.balance.mode": failover.balance_mode => live.cluster.balance_mode;
                "leader.imbalance.check.interval.seconds": failover.balance_mode => live.cluster.balance_mode;
                "auto.leader.rebalance.enable": failover.rebalance_interval => live.cluster.rebalance_interval;
                "leader.imbalance.check.interval.seconds": failover.rebalance_interval => live.cluster.rebalance_interval;
            }
        }
    }

    fn group(&self, configs: &BTreeMap<String, String>) -> Result<(), String> {
        let checked = validate_group(configs, &self.layers());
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
    let broker = BrokerConfig::resolve(&layers);
    SnapshotPolicy {
        entries: u64::MAX,
        bytes: broker.metadata_snapshot_bytes,
        interval_ms: broker.metadata_snapshot_interval_ms,
    }
}

/// Settings of the cluster that decide requests, from what a broker was started with.
#[must_use]
pub fn controller_settings(static_broker: &BTreeMap<String, String>) -> ControllerSettings {
    let layers = Layers::of_static(static_broker);
    let broker = BrokerConfig::resolve(&layers);
    let initial = static_broker.get("chronik.version.initial");
    let initial = initial.and_then(|level| level.trim().parse().ok());
    let limit_bytes = static_broker
        .get(STATE_LIMIT_KEY)
        .and_then(|it| it.parse::<usize>().ok())
        .map(|bytes| bytes / PARTITIONS_SHARE);
    ControllerSettings {
        initial_level: initial
            .map_or(Level::NEWEST, Level)
            .clamp(Level::OLDEST, Level::NEWEST),
        num_partitions: broker.num_partitions,
        default_replication_factor: broker.default_replication_factor,
        omits_replication_factor: !static_broker.contains_key("default.replication.factor"),
        omits_min_isr: !static_broker.contains_key("min.insync.replicas"),
        offsets_replication_factor: broker.groups.offsets_topic_replication_factor,
        transactions_replication_factor: broker.transactions.topic_replication_factor,
        shares_replication_factor: broker.shares.topic_replication_factor,
        delete_topic_enable: broker.delete_topic_enable,
        registry_topic: RegistrySettings::topic(static_broker).to_owned(),
        max_replicas_per_broker: limit_bytes.map(|it| it / REPLICA_BYTES),
        is_registry_deletable: broker.registry.is_topic_deletable,
        ..Default::default()
    }
}

/// Settings of failover, from what a member of a cluster was started with.
pub fn failover_settings(static_broker: &BTreeMap<String, String>) -> FailoverSettings {
    let layers = Layers::of_static(static_broker);
    let cluster = BrokerConfig::resolve(&layers).cluster;
    let topic = TopicConfig::resolve(&BTreeMap::new(), &layers);
    FailoverSettings {
        session_timeout: cluster.session_timeout,
        recovery_timeout: cluster.recovery_timeout,
        rebalance_interval: cluster.rebalance_interval,
        min_insync_replicas: topic.min_insync_replicas,
        unclean_leader_election: topic.unclean_leader_election,
        demotes_nodes: cluster.demotes_nodes,
        balance_mode: cluster.balance_mode,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_tiered_with_a_bucket_and_within_the_brokers_retention() {
        let map = |pairs: &[(&str, &str)]| -> ConfigMap {
            pairs.iter().map(|it| (it.0.into(), it.1.into())).collect()
        };
        let refusal = RegistryValidator::default().topic(TopicTiering::KEY, " True ");
        assert!(refusal.unwrap_err().contains("chronik.remote.url"));
        let of_broker = [
            ("remote.log.storage.system.enable", "true"),
            ("log.retention.ms", "5"),
        ];
        let validator = RegistryValidator::new(&map(&of_broker), usize::MAX);
        assert_eq!(validator.topic(TopicTiering::KEY, "true"), Ok(()));
        let keeps = |ms| map(&[(TopicTiering::KEY, "true"), ("local.retention.ms", ms)]);
        assert_eq!(validator.topic_as_a_whole(&keeps("5")), Ok(()));
        assert!(validator.topic_as_a_whole(&keeps("6")).is_err());
    }

    #[test]
    fn a_broker_with_a_bucket_keeps_its_local_retention_within_the_whole() {
        let check = |has_bucket: bool, key: &str, value: &str, allowed: bool| {
            let enable = "remote.log.storage.system.enable".to_owned();
            let file = ConfigMap::from([(enable, has_bucket.to_string())]);
            let live = ConfigMap::from([(key.to_owned(), value.to_owned())]);
            let layers = Layers {
                dynamic_default: &live,
                ..Layers::of_static(&file)
            };
            let checked = check_local_retention(&layers, &[key]);
            assert_eq!(checked.is_ok(), allowed, "{key}={value}");
        };
        check(true, "log.local.retention.ms", "604800000", true);
        check(true, "log.local.retention.ms", "604800001", false);
        check(true, "log.local.retention.ms", "-1", false);
        check(false, "log.local.retention.ms", "-1", true);
        check(true, "log.local.retention.bytes", "-1", true);
    }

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
