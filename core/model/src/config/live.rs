//! Broker values that are set while brokers run: which are refused, and which values of the start they overrule.
//!
//! A live value outlasts every restart. So one with which nobody could reach the broker, and change it back, is refused.

use std::collections::BTreeMap;

use super::layers::lookup;
use super::{BrokerConfig, ConfigError, ConfigSource, Counts, Layers, broker_key, topic_keys};

const MEMORY: &str = "chronik.memory.bytes";
/// Stands among the values of the start if the process has chosen `chronik.memory.bytes` there, and nobody has set it.
pub const MEMORY_IS_DERIVED: &str = "chronik.memory.bytes is derived";

/// Stands among the settings of all brokers. It lists the keys whose values there the controller chooses, as no request has
/// set them.
pub const UNSET_DEFAULTS: &str = "chronik.unset.defaults";

/// Whether [`UNSET_DEFAULTS`] lists this key.
#[must_use]
pub fn is_unset_default(of_all: &BTreeMap<String, String>, key: &str) -> bool {
    let names = of_all.get(UNSET_DEFAULTS);
    names.is_some_and(|it| it.split(',').any(|name| name == key))
}

/// A value of the start that does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overruled<'a> {
    /// Its key.
    pub key: &'a str,
    /// The key of the live value: the same, or that of the same setting in another unit.
    pub by: &'a str,
    /// The live value.
    pub value: &'a str,
    /// Where that is set.
    pub source: ConfigSource,
}

/// The values of the start for which another value was set while brokers ran.
#[must_use]
pub fn overruled<'a>(layers: &Layers<'a>) -> Vec<Overruled<'a>> {
    let of_start = layers.static_broker.iter();
    let of_start = of_start.filter(|it| !is_derived(layers, it.0));
    let found = of_start.filter_map(|(name, started)| {
        broker_key(name).filter(|key| !matches!(key.counts, Counts::Restart | Counts::Never))?;
        let names = units_of(name);
        let mut live = layers.sources().into_iter().filter(|it| it.1.is_live());
        let winner = live.find_map(|(map, source)| {
            names.iter().find_map(|by| {
                let value = lookup(map, by)?;
                Some(Overruled {
                    key: name,
                    by,
                    value,
                    source,
                })
            })
        });
        winner.filter(|it| (it.by, it.value.trim()) != (it.key, started.trim()))
    });
    found.collect()
}

/// Whether the value of the start is a default that the process has chosen.
fn is_derived(layers: &Layers<'_>, name: &str) -> bool {
    name == MEMORY && layers.static_broker.contains_key(MEMORY_IS_DERIVED)
}

/// The names of one setting, the winning one first.
fn units_of(name: &str) -> Vec<&str> {
    let mut families = topic_keys().map(|key| key.synonyms);
    match families.find(|family| family.iter().any(|it| it.name == name)) {
        Some(family) => family.iter().map(|it| it.name).collect(),
        None => vec![name],
    }
}

/// The largest request in bytes: `socket.request.max.bytes`, but no more than a memory budget that somebody has set.
/// `broker` is resolved from `layers`.
#[must_use]
pub fn max_request_bytes(broker: &BrokerConfig, layers: &Layers<'_>) -> usize {
    let memory = layers.get(MEMORY);
    let memory = memory.filter(|it| it.1.is_live() || !is_derived(layers, MEMORY));
    let memory = memory.and_then(|_| usize::try_from(broker.memory_bytes).ok());
    let asked = broker.network.socket_request_max_bytes;
    memory.map_or(asked, |memory| memory.min(asked))
}

/// Whether the nodes of a cluster must agree on a key, or the controller reads it. A value for one broker would count only
/// while that broker is the controller.
#[must_use]
pub fn is_one_for_a_cluster(name: &str) -> bool {
    name.starts_with("offsets.topic.") || ONE_FOR_A_CLUSTER.contains(&name)
}

/// Checks whether a broker can work with `layers`, as far as the keys in `changed` have a part in it.
///
/// # Errors
/// [`ConfigError::Invalid`] with the value that is too small or too large, and what it has to be.
pub fn check_live_values(layers: &Layers<'_>, changed: &[&str]) -> Result<(), ConfigError> {
    let number = |name: &str| {
        let value = layers.get(name).map(|(value, _source)| value);
        let value = value.or_else(|| broker_key(name)?.default)?;
        value.trim().parse::<i64>().ok()
    };
    let refuse = |name: &str, value: i64, reason| {
        let (name, value) = (name.to_owned(), value.to_string());
        Err(ConfigError::Invalid {
            name,
            value,
            reason,
        })
    };
    for (name, least) in FLOORS {
        let is_never = |value| value < 0 && name == "connections.max.idle.ms";
        if changed.contains(&name)
            && layers.is_live(name)
            && let Some(value) = number(name).filter(|it| *it < least && !is_never(*it))
        {
            return refuse(
                name,
                value,
                format!("a live value must be at least {least}"),
            );
        }
    }
    for (name, most) in CEILINGS {
        if changed.contains(&name)
            && layers.is_live(name)
            && let Some(value) = number(name).filter(|it| *it > most)
        {
            return refuse(name, value, format!("a live value must be at most {most}"));
        }
    }
    for (low, factor, high) in ORDERS {
        // The way back to the values of the start is always open.
        if (changed.contains(&low) || changed.contains(&high))
            && (layers.is_live(low) || layers.is_live(high))
            && let Some((small, large)) = number(low).zip(number(high))
            && large < small.saturating_mul(factor)
        {
            let times = if factor == 1 { "" } else { "twice " };
            let reason =
                format!("it must be at least {times}{low} ({small}); change both in one request");
            return refuse(high, large, reason);
        }
    }
    Ok(())
}

const ONE_FOR_A_CLUSTER: [&str; 16] = [
    "auto.leader.rebalance.enable",
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "chronik.balance.mode",
    "chronik.registry.id.floor",
    "chronik.registry.topic.delete.enable",
    "chronik.slow.node.detection.enable",
    "default.replication.factor",
    "delete.topic.enable",
    "group.share.max.delivery.count.limit",
    "group.share.max.partition.max.record.locks",
    "group.share.max.record.lock.duration.ms",
    "leader.imbalance.check.interval.seconds",
    "num.partitions",
    "socket.request.max.bytes",
    "unclean.recovery.timeout.ms",
];

/// The least live values, in the unit of each key.
const FLOORS: [(&str, i64); 6] = [
    ("broker.heartbeat.interval.ms", 50),
    ("broker.session.timeout.ms", 1_000),
    ("connections.max.idle.ms", 1_000),
    ("offsets.topic.segment.bytes", super::key::MIN_SEGMENT_BYTES),
    ("replica.lag.time.max.ms", 1_000),
    ("socket.request.max.bytes", 64 << 10),
];

/// The largest live values: no topic could be created with more.
const CEILINGS: [(&str, i64); 2] = [
    ("default.replication.factor", 32_767),
    ("num.partitions", 100_000),
];

/// The value of the first key, times 1 or 2, is at most that of the second.
#[rustfmt::skip] // A table has one line for each row.
const ORDERS: [(&str, i64, &str); 6] = [
    ("broker.heartbeat.interval.ms", 2, "broker.session.timeout.ms"),
    ("group.consumer.heartbeat.interval.ms", 2, "group.consumer.session.timeout.ms"),
    ("group.consumer.min.assignment.interval.ms", 1, "group.consumer.max.assignment.interval.ms"),
    ("group.consumer.min.heartbeat.interval.ms", 1, "group.consumer.max.heartbeat.interval.ms"),
    ("group.consumer.min.session.timeout.ms", 1, "group.consumer.max.session.timeout.ms"),
    ("group.min.session.timeout.ms", 1, "group.max.session.timeout.ms"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::TopicConfig;

    /// `key=value` with spaces between them.
    fn map(pairs: &str) -> BTreeMap<String, String> {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn a_live_value_overrules_the_file_in_any_unit() {
        let own = map("num.partitions=3");
        let all = map("num.partitions=2 log.retention.hours=1 fetch.max.bytes=2000");
        let file = map("num.partitions=1 log.retention.ms=5 fetch.max.bytes=2000 log.roll.ms=9");
        let layers = Layers {
            dynamic_broker: &own,
            dynamic_default: &all,
            static_broker: &file,
        };
        let found = overruled(&layers)
            .into_iter()
            .map(|it| (it.key, it.by, it.value));
        let expected = [
            ("log.retention.ms", "log.retention.hours", "1"),
            ("num.partitions", "num.partitions", "3"),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        let topic = TopicConfig::resolve(&BTreeMap::new(), &layers);
        assert_eq!(topic.retention_ms, Some(3_600_000));
    }

    #[test]
    fn values_are_refused_that_a_broker_can_not_work_with() {
        let check = |live: &str, allowed: bool| {
            let (live, none) = (map(live), BTreeMap::new());
            let layers = Layers {
                dynamic_default: &live,
                ..Layers::of_static(&none)
            };
            let changed: Vec<&str> = live.keys().map(String::as_str).collect();
            assert_eq!(
                check_live_values(&layers, &changed).is_ok(),
                allowed,
                "{live:?}"
            );
        };
        check("connections.max.idle.ms=0", false);
        check("default.replication.factor=40000", false);
        check("connections.max.idle.ms=-1", true);
        check("socket.request.max.bytes=100", false);
        check("broker.session.timeout.ms=3000", false);
        check(
            "broker.session.timeout.ms=3000 broker.heartbeat.interval.ms=1500",
            true,
        );
        check("group.max.session.timeout.ms=5999", false);
        check("group.max.session.timeout.ms=6000", true);
    }
}
