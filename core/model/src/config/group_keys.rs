//! The keys of a group (KIP-848, KIP-932, KIP-1071), and the bounds that brokers set them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::IntoBTree;

use super::key::{ANY, Validator, at_least, config_keys};
use super::topic_config::effective;
use super::{ConfigError, ConfigKey, Layers, broker_key, validate};

/// The group key with this name.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static ConfigKey> {
    BY_NAME.get(name).copied()
}

/// All group keys in alphabetical order.
pub fn group_keys() -> impl Iterator<Item = &'static ConfigKey> {
    BY_NAME.values().copied()
}

/// Checks the names and values of all overrides of one group, and whether the broker allows them.
///
/// # Errors
/// The first override that is unknown, invalid or out of bounds, or a session that ends before a heartbeat is due.
pub fn validate_group(
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> Result<(), ConfigError> {
    for (name, value) in overrides {
        let key = group_key(name).ok_or_else(|| ConfigError::UnknownGroupKey(name.clone()))?;
        validate(key, value)?;
        super::share::check_group_value(name, value)?;
        let value: i64 = value.trim().parse().unwrap_or_default();
        for (bound, broker) in bounds(key, layers) {
            let (rule, limit) = match bound {
                Bound::Least(least) if value < least => ("greater than or equal to", least),
                Bound::Most(most) if value > most => ("less than or equal to", most),
                Bound::Least(_) | Bound::Most(_) => continue,
            };
            return Err(ConfigError::OutOfBounds {
                name: name.clone(),
                rule,
                other: format!(
                    "{}, which is {limit}. {}",
                    broker.name,
                    remedy(broker, value)
                ),
            });
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        if group_number(&session, overrides, layers) <= group_number(&heartbeat, overrides, layers)
        {
            return Err(ConfigError::OutOfBounds {
                name: session,
                rule: "greater than",
                other: heartbeat,
            });
        }
    }
    Ok(())
}

/// How to move a bound of the broker to the value that a group wants.
fn remedy(bound: &ConfigKey, wanted: i64) -> String {
    let name = bound.name;
    if let Validator::Range { min, max } = bound.validator
        && !(min..=max).contains(&wanted)
    {
        let side = if wanted > max { "most" } else { "least" };
        format!("That can be at {side} {}", wanted.clamp(min, max))
    } else if bound.read_only() {
        format!("To allow it, restart all nodes with {name}={wanted}")
    } else {
        format!("To allow it, run `chronik config set --broker-default {name}={wanted}`")
    }
}

/// The number that counts for a group: its own, or that of all groups. One that was set before the broker had its bounds is
/// moved into them.
pub(super) fn group_number(
    name: &str,
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> i64 {
    let Some(key) = group_key(name) else {
        return 0;
    };
    let value = effective(key, overrides, layers).parse().unwrap_or(0);
    if !overrides.contains_key(name) {
        return value;
    }
    let bounds = bounds(key, layers).into_iter();
    bounds.fold(value, |value, (bound, _)| match bound {
        Bound::Least(least) => value.max(least),
        Bound::Most(most) => value.min(most),
    })
}

/// A bound that the broker sets.
enum Bound {
    Least(i64),
    Most(i64),
}

/// The bounds of a group key, with the broker keys that say them.
fn bounds(key: &ConfigKey, layers: &Layers<'_>) -> Vec<(Bound, &'static ConfigKey)> {
    let Some((_, least, most)) = BOUNDS.iter().find(|(name, ..)| *name == key.name) else {
        return Vec::new();
    };
    let bound = |name: &'static str, of: fn(i64) -> Bound| {
        let known = broker_key(name)?;
        let set = layers.get(name).map(|(value, _source)| value);
        let valid = set.filter(|value| validate(known, value).is_ok());
        let value = valid.or(known.default)?.trim().parse().ok()?;
        Some((of(value), known))
    };
    let bounds = [bound(least, Bound::Least), bound(most, Bound::Most)];
    bounds.into_iter().flatten().collect()
}

/// Group keys with the broker keys that say the least and the most that they may be.
const BOUNDS: &[(&str, &str, &str)] = &[
    (
        "consumer.assignment.interval.ms",
        "group.consumer.min.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
    ),
    (
        "consumer.heartbeat.interval.ms",
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
    ),
    (
        "consumer.session.timeout.ms",
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
    ),
    (
        "share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
    ),
    (
        "share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ),
    (
        "share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ),
    (
        "share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ),
    (
        "share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ),
    (
        "share.session.timeout.ms",
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ),
    (
        "streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
    ),
    (
        "streams.heartbeat.interval.ms",
        "group.streams.min.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
    ),
    (
        "streams.num.standby.replicas",
        "",
        "group.streams.max.standby.replicas",
    ),
    (
        "streams.session.timeout.ms",
        "group.streams.min.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
    ),
];

static BY_NAME: LazyLock<BTreeMap<&'static str, &'static ConfigKey>> =
    LazyLock::new(|| KEYS.iter().map(|key| (key.name, key)).into_btree());

const ISOLATION_LEVELS: &[&str] = &["read_committed", "read_uncommitted"];

config_keys! { KEYS:
    "chronik.share.delay.ms" Long ["-1"] at_least(-1), PerTopic Honoured
        "A share group gets no record before its timestamp plus so many milliseconds; -1 ignores timestamps.";
    "chronik.share.order" String ["none"] Validator::OneOf(&["none", "key"]), PerTopic Honoured
        "With key, a share group gets the records of each key one at a time, in the order of their offsets.";
    "chronik.share.redelivery.backoff.max.ms" Int ["60000"] at_least(0), PerTopic Honoured
        "Milliseconds at which the back-off of a record stops doubling. It never shortens the first wait, and unless it is set, it is at least eight times that.";
    "chronik.share.redelivery.backoff.ms" Int ["0"] at_least(0), PerTopic Honoured
        "Milliseconds that a record waits for its second delivery to a share group, after a release or an expired lock. The time doubles with each attempt.";
    "consumer.assignment.interval.ms" Int ["1000"] at_least(0), PerTopic Honoured(NextHeartbeat)
        "Minimum milliseconds between two assignments of the group."
        <- "group.consumer.assignment.interval.ms" Same;
    "consumer.assignor.offload.enable" Boolean ["true"] ANY, PerTopic AcceptedNoEffect Internal
        "Computes assignments on background threads."
        <- "group.consumer.assignor.offload.enable" Same;
    "consumer.heartbeat.interval.ms" Int ["5000"] at_least(1), PerTopic Honoured(NextHeartbeat)
        "Milliseconds between heartbeats of the group's members."
        <- "group.consumer.heartbeat.interval.ms" Same;
    "consumer.session.timeout.ms" Int ["45000"] at_least(1), PerTopic Honoured(NextHeartbeat)
        "Milliseconds without a heartbeat after which a member of the group is removed."
        <- "group.consumer.session.timeout.ms" Same;
    "errors.deadletterqueue.copy.record.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Whether a dead letter has the key, the value and the headers of its record.";
    "errors.deadletterqueue.topic.name" String [""] ANY, PerTopic Honoured
        "The topic that takes the records which a share group rejects or gives up; empty for none.";
    "share.assignment.interval.ms" Int ["1000"] at_least(0), PerTopic Honoured(NextHeartbeat)
        "Milliseconds between two assignments of a share group (KIP-932)."
        <- "group.share.assignment.interval.ms" Same;
    "share.assignor.offload.enable" Boolean ["true"] ANY, PerTopic AcceptedNoEffect Internal
        "Computes assignments on background threads."
        <- "group.share.assignor.offload.enable" Same;
    "share.auto.offset.reset" String ["latest"] ANY, PerTopic Honoured
        "Where a share group begins to read: latest, earliest, or by_duration: with a duration such as PT1H.";
    "share.delivery.count.limit" Int ["5"] at_least(2), PerTopic Honoured
        "How often a record is delivered to a share group at most."
        <- "group.share.delivery.count.limit" Same;
    "share.heartbeat.interval.ms" Int ["5000"] at_least(1), PerTopic Honoured(NextHeartbeat)
        "Milliseconds between heartbeats in a share group."
        <- "group.share.heartbeat.interval.ms" Same;
    "share.isolation.level" String ["read_uncommitted"] Validator::OneOf(ISOLATION_LEVELS), PerTopic Honoured
        "Whether a share group reads records of open transactions.";
    "share.partition.max.record.locks" Int ["2000"] at_least(100), PerTopic Honoured
        "Unfinished records of one partition that a share group may have in flight."
        <- "group.share.partition.max.record.locks" Same;
    "share.record.lock.duration.ms" Int ["30000"] at_least(1000), PerTopic Honoured
        "Milliseconds for which a share group may hold a record."
        <- "group.share.record.lock.duration.ms" Same;
    "share.renew.acknowledge.enable" Boolean ["true"] ANY, PerTopic Honoured
        "Whether members of a share group may hold a record for longer.";
    "share.session.timeout.ms" Int ["45000"] at_least(1), PerTopic Honoured(NextHeartbeat)
        "Milliseconds without heartbeat after which a share member is dropped."
        <- "group.share.session.timeout.ms" Same;
    "streams.acceptable.recovery.lag" Long ["10000"] at_least(0), PerTopic AcceptedNoEffect Internal
        "Offsets that a warm-up task may lack when it becomes active."
        <- "group.streams.acceptable.recovery.lag" Same;
    "streams.assignment.interval.ms" Int ["1000"] at_least(0), PerTopic Honoured(NextHeartbeat)
        "Milliseconds between two assignments of a streams group (KIP-1071)."
        <- "group.streams.assignment.interval.ms" Same;
    "streams.assignor.name" String ["sticky"] Validator::OneOf(&["sticky"]), PerTopic AcceptedNoEffect
        "Assignor of a streams group."
        <- "group.streams.assignors" Same;
    "streams.assignor.offload.enable" Boolean ["true"] ANY, PerTopic AcceptedNoEffect Internal
        "Computes assignments on background threads."
        <- "group.streams.assignor.offload.enable" Same;
    "streams.heartbeat.interval.ms" Int ["5000"] at_least(1), PerTopic Honoured(NextHeartbeat)
        "Milliseconds between heartbeats in a streams group."
        <- "group.streams.heartbeat.interval.ms" Same;
    "streams.initial.rebalance.delay.ms" Int ["3000"] at_least(0), PerTopic Honoured(NextHeartbeat)
        "Milliseconds that a new streams group waits for more members."
        <- "group.streams.initial.rebalance.delay.ms" Same;
    "streams.num.standby.replicas" Int ["0"] at_least(0), PerTopic Honoured(NextHeartbeat)
        "Standby replicas of each task of a streams group."
        <- "group.streams.num.standby.replicas" Same;
    "streams.num.warmup.replicas" Int ["2"] at_least(0), PerTopic AcceptedNoEffect Internal
        "Warm-up tasks of a streams group."
        <- "group.streams.num.warmup.replicas" Same;
    "streams.rack.aware.assignment.tags" List [""] ANY, PerTopic AcceptedNoEffect
        "Client tags over which standby tasks are spread."
        <- "group.streams.rack.aware.assignment.tags" Same;
    "streams.session.timeout.ms" Int ["45000"] at_least(1), PerTopic Honoured(NextHeartbeat)
        "Milliseconds without heartbeat after which a streams member is dropped."
        <- "group.streams.session.timeout.ms" Same;
    "streams.task.offset.interval.ms" Int ["60000"] at_least(1), PerTopic AcceptedNoEffect Internal
        "Milliseconds between two reports of a member's task offsets."
        <- "group.streams.task.offset.interval.ms" Same;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn the_table_is_sorted_documented_and_valid() {
        assert!(KEYS.is_sorted_by(|left, right| left.name < right.name));
        for key in group_keys() {
            assert!(key.doc.ends_with('.'), "{}", key.name);
            assert_eq!(validate(key, key.default.unwrap()), Ok(()), "{}", key.name);
        }
        let none = BTreeMap::new();
        assert_eq!(validate_group(&none, &Layers::of_static(&none)), Ok(()));
    }

    #[test]
    fn groups_keep_to_the_bounds_of_the_broker() {
        let file = map(&[("group.consumer.max.session.timeout.ms", "50000")]);
        let layers = Layers::of_static(&file);
        let check = |overrides: &[(&str, &str)], expected: &str| {
            let checked = validate_group(&map(overrides), &layers);
            let error = checked.map_or_else(|error| error.to_string(), |()| String::new());
            assert_eq!(error, expected, "{overrides:?}");
        };
        check(&[("consumer.session.timeout.ms", "50000")], "");
        check(
            &[("consumer.session.timeout.ms", "50001")],
            "consumer.session.timeout.ms must be less than or equal to \
             group.consumer.max.session.timeout.ms, which is 50000. To allow it, run \
             `chronik config set --broker-default group.consumer.max.session.timeout.ms=50001`",
        );
        check(
            &[("share.heartbeat.interval.ms", "4999")],
            "share.heartbeat.interval.ms must be greater than or equal to \
             group.share.min.heartbeat.interval.ms, which is 5000. To allow it, restart all \
             nodes with group.share.min.heartbeat.interval.ms=4999",
        );
        check(
            &[("share.delivery.count.limit", "26")],
            "share.delivery.count.limit must be less than or equal to \
             group.share.max.delivery.count.limit, which is 10. That can be at most 25",
        );
        check(
            &[("session.timeout.ms", "50000")],
            "Unknown group config name: session.timeout.ms",
        );
        let short = map(&[("group.consumer.min.session.timeout.ms", "1")]);
        let overrides = map(&[("consumer.session.timeout.ms", "5000")]);
        let error = validate_group(&overrides, &Layers::of_static(&short)).unwrap_err();
        let expected =
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms";
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn what_was_set_before_the_bounds_is_moved_into_them() {
        let file = map(&[
            ("group.consumer.session.timeout.ms", "46000"),
            ("group.consumer.max.session.timeout.ms", "50000"),
        ]);
        let layers = Layers::of_static(&file);
        let check = |overrides: &[(&str, &str)], expected: i64| {
            let found = group_number("consumer.session.timeout.ms", &map(overrides), &layers);
            assert_eq!(found, expected, "{overrides:?}");
        };
        check(&[], 46_000);
        check(&[("consumer.session.timeout.ms", "48000")], 48_000);
        check(&[("consumer.session.timeout.ms", "60000")], 50_000);
        check(&[("consumer.session.timeout.ms", "1")], 45_000);
    }
}
