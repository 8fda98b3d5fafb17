//! Our tables beside those of Kafka 4.4.0.

use std::collections::BTreeSet;

use super::*;

/// The keys of Kafka 4.4.0, one a line: scope (B for broker, T for topic), name, type, default, rule, update mode,
/// and whether the key is internal.
const KAFKA: &str = include_str!("../../testdata/kafka-4.4.0-keys.tsv");

/// What is not as in Kafka, and why.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("default.replication.factor", "rule", NO_REPLICAS),
    ("flush.messages", "default", SYNCED),
    ("follower.fetch.last.tiered.offset.enable", "default", TAIL),
    ("group.consumer.assignors", "rule", BESIDE_THE_RULES),
    ("listener.security.protocol.map", "update", AT_THE_START),
    ("listeners", "update", AT_THE_START),
    ("log.flush.interval.messages", "default", SYNCED),
    ("log.retention.hours", "rule", BESIDE_THE_RULES),
    ("log.retention.minutes", "rule", BESIDE_THE_RULES),
    ("log.retention.ms", "rule", BESIDE_THE_RULES),
    ("log.roll.jitter.ms", "rule", BESIDE_THE_RULES),
    ("log.roll.ms", "rule", BESIDE_THE_RULES),
    ("log.segment.bytes", "rule", SMALL_SEGMENTS),
    ("metadata.log.segment.bytes", "rule", SMALL_SEGMENTS),
    ("node.id", "default", CHOSEN),
    ("node.id", "rule", CHOSEN),
    ("sasl.enabled.mechanisms", "update", AT_THE_START),
    ("sasl.jaas.config", "update", AT_THE_START),
    (
        "sasl.mechanism.inter.broker.protocol",
        "update",
        AT_THE_START,
    ),
    ("segment.bytes", "rule", SMALL_SEGMENTS),
    (
        "share.coordinator.state.topic.segment.bytes",
        "default",
        SHORT_LOAD,
    ),
];
const AT_THE_START: &str = "sockets are opened once";
const BESIDE_THE_RULES: &str = "Kafka has this rule too, in code that its tables do not show";
const CHOSEN: &str = "-1 takes the number of the data directory";
const NO_REPLICAS: &str = "Kafka takes 0 and then creates no topic";
const SHORT_LOAD: &str = "the open segment is not compacted, and a new coordinator reads all of it";
const SMALL_SEGMENTS: &str = "Kafka 3 took smaller ones, and so do suites made for it";
const SYNCED: &str = "what is acknowledged is on disk";
const TAIL: &str = "a new replica needs only what the bucket lacks";

#[test]
fn keys_are_those_of_kafka() {
    let mut found = BTreeSet::new();
    for line in KAFKA.lines().skip(1) {
        let columns: Vec<&str> = line.split('\t').collect();
        let [scope, name, kind, default, rule, update, internal] = columns[..] else {
            panic!("{line}");
        };
        let key = if scope == "T" {
            topic_key(name)
        } else {
            broker_key(name)
        };
        let key = key.filter(|key| key.name == name);
        let key = key.unwrap_or_else(|| panic!("{name} is unknown"));
        // Java prints that a class is one. A key without a default is one that Kafka asks for.
        let default = match default.trim_start_matches("class ") {
            "<none>" if key.default.is_none_or(str::is_empty) => key.default.unwrap_or("<null>"),
            default => default,
        };
        for (aspect, ours, kafkas) in [
            ("type", key.kind.name(), kind),
            ("default", key.default.unwrap_or("<null>"), default),
            ("rule", &*rule_of(key), rule_in_words(rule)),
            ("update", update_of(key), update),
            (
                "internal",
                if key.internal { "true" } else { "false" },
                internal,
            ),
        ] {
            // Keys that have an effect here change live also where Kafka needs a restart.
            let is_live_here = (aspect, ours, kafkas) == ("update", "cluster-wide", "read-only")
                && key.effect == Effect::Honoured;
            if ours != kafkas && !is_live_here {
                found.insert((name, aspect));
            }
        }
    }
    let expected = DIFFERENCES
        .iter()
        .map(|(name, aspect, _reason)| (*name, *aspect));
    assert_eq!(found, expected.collect());
}

/// The rule of a key as Kafka prints it.
fn rule_of(key: &ConfigKey) -> String {
    match key.validator {
        Validator::Any | Validator::PartitionSpec | Validator::RackNetworks => String::new(),
        Validator::Range { min, max: i64::MAX } => format!("[{min},...]"),
        Validator::Range { min, max } => format!("[{min},...,{max}]"),
        Validator::RangeOr { min, max, or } => format!("[{min},...,{max}] or {or}"),
        Validator::Limit => "negative, or [1,...]".to_owned(),
        Validator::Fraction { min, max } => format!("[{min},...,{max}]"),
        Validator::OneOf(words) | Validator::ListOf(words) => format!("[{}]", words.join(", ")),
        Validator::OneOfIgnoreCase(words) => format!("(case insensitive) [{}]", words.join(", ")),
        Validator::NotEmpty => "non-empty string".to_owned(),
        Validator::ThrottledReplicas => {
            "[partitionId]:[brokerId],[partitionId]:[brokerId],...".to_owned()
        }
    }
}

/// Two rules of Kafka only sound like some: the one holds for every text, and the other lets the default pass, which
/// is an empty list.
fn rule_in_words(rule: &str) -> &str {
    match rule {
        "non-null string" | "non-empty list" => "",
        other => other,
    }
}

fn update_of(key: &ConfigKey) -> &'static str {
    match key.update {
        UpdateMode::ReadOnly => "read-only",
        UpdateMode::PerBroker => "per-broker",
        UpdateMode::ClusterWide => "cluster-wide",
        UpdateMode::PerTopic => "",
    }
}
