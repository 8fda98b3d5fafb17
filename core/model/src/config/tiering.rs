//! The values of tiered storage for a broker and for one topic (KIP-405, KIP-950), and the rules between them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::topic_config::Topic;
use super::{ConfigError, Layers};

/// A local retention with this value is the topic's whole retention.
const AS_WHOLE: i64 = -2;
/// Each local retention, with the retention that bounds it.
const RETENTIONS: [(&str, &str); 2] = [
    ("local.retention.ms", "retention.ms"),
    ("local.retention.bytes", "retention.bytes"),
];

/// The effective values of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteSettings {
    /// `remote.log.storage.system.enable`. A process sets it exactly if it has a bucket, and then hosts the remote machine.
    pub has_bucket: bool,
    /// Time between two rounds of a partition.
    pub task_interval: Duration,
    /// Records that fill no object wait at most so long, in ms.
    pub upload_ms: i64,
    /// The rate of uploads; `None` for no limit.
    pub copy_bytes_per_second: Option<u64>,
    /// The rate of reads; `None` for no limit.
    pub fetch_bytes_per_second: Option<u64>,
    /// Time that a Fetch with nothing else to give waits for the bucket.
    pub fetch_max_wait: Duration,
    /// Time that ListOffsets waits for the bucket.
    pub list_offsets_timeout: Duration,
    /// An empty follower begins at the end of the bucket, and not at the leader's local start (KIP-1023).
    pub followers_skip_tiered: bool,
}

/// The effective values of a topic with `remote.storage.enable`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicTiering {
    /// Time in ms that a replica keeps what the bucket has; `None` for no limit.
    pub local_retention_ms: Option<i64>,
    /// Bytes that a replica keeps; `None` for no limit.
    pub local_retention_bytes: Option<u64>,
    /// The opposite of `remote.log.copy.disable`.
    pub copies: bool,
    /// `file.delete.delay.ms`.
    pub delete_delay: Duration,
    /// `remote.log.delete.on.disable`.
    pub may_be_switched_off: bool,
}

impl TopicTiering {
    /// The key that tiers a topic.
    pub const KEY: &str = "remote.storage.enable";

    /// Whether a topic with these overrides is tiered. No key of a broker has a part in that.
    #[must_use]
    pub fn is_on(overrides: &BTreeMap<String, String>) -> bool {
        (overrides.get(Self::KEY)).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    /// `None` for a topic that is not tiered. The arguments are those of [`TopicConfig::resolve`](super::TopicConfig::resolve).
    #[must_use]
    pub fn resolve(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Option<Self> {
        let topic = Topic { overrides, layers };
        Self::is_on(overrides).then(|| {
            let [ms, bytes] = RETENTIONS.map(|keys| local_limit(&topic, keys));
            Self {
                local_retention_ms: ms,
                local_retention_bytes: bytes.map(i64::unsigned_abs),
                copies: !topic.is_on("remote.log.copy.disable"),
                delete_delay: Duration::from_millis(topic.number("file.delete.delay.ms")),
                may_be_switched_off: topic.is_on("remote.log.delete.on.disable"),
            }
        })
    }

    /// Checks that a topic may go from the overrides `before` to those `after`.
    ///
    /// # Errors
    /// The change would switch tiering off and lose the records in the bucket, which it does not say.
    pub fn check_change(
        before: &BTreeMap<String, String>,
        after: &BTreeMap<String, String>,
        layers: &Layers<'_>,
    ) -> Result<(), ConfigError> {
        let is_switched_off = Self::is_on(before) && !Self::is_on(after);
        let after = Topic {
            overrides: after,
            layers,
        };
        if is_switched_off && !after.is_on("remote.log.delete.on.disable") {
            let reason = "to end the tiering and keep all records, run `chronik remote return` with the name of the topic. Or set remote.log.delete.on.disable=true to give up the records in the bucket, or remote.log.copy.disable=true to pause the uploads";
            return Err(refusal(&after, Self::KEY, reason.to_owned()));
        }
        Ok(())
    }

    /// The rules between the values of a tiered topic. They do not bind any other.
    pub(super) fn check(
        overrides: &BTreeMap<String, String>,
        layers: &Layers<'_>,
    ) -> Result<(), ConfigError> {
        let Some(tiering) = Self::resolve(overrides, layers) else {
            return Ok(());
        };
        let topic = Topic { overrides, layers };
        for (key, whole_key) in RETENTIONS {
            let (local, whole) = (
                local_limit(&topic, (key, whole_key)),
                topic.limit(whole_key),
            );
            if whole.is_some_and(|whole| local.is_none_or(|local| local > whole)) {
                return Err(refusal(
                    &topic,
                    key,
                    format!("it must not be more than {whole_key}"),
                ));
            }
            if !tiering.copies && local != whole {
                let reason =
                    format!("with remote.log.copy.disable it must be -2, or equal to {whole_key}");
                return Err(refusal(&topic, key, reason));
            }
        }
        if !tiering.copies && topic.items("cleanup.policy").contains("compact") {
            let reason =
                "a tiered topic is compacted in the bucket, so this would end its compaction";
            return Err(refusal(
                &topic,
                "remote.log.copy.disable",
                reason.to_owned(),
            ));
        }
        Ok(())
    }
}

fn local_limit(topic: &Topic<'_>, (key, whole_key): (&str, &str)) -> Option<i64> {
    let follows = topic.number::<i64>(key) == AS_WHOLE;
    topic.limit(if follows { whole_key } else { key })
}

fn refusal(topic: &Topic<'_>, key: &str, reason: String) -> ConfigError {
    ConfigError::Invalid {
        name: key.to_owned(),
        value: topic.text(key).into_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::validate_topic;

    const ON: &str = "remote.storage.enable=true";

    fn map(pairs: &str) -> BTreeMap<String, String> {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }

    #[test]
    fn a_local_retention_is_the_topics_then_the_brokers_then_the_whole() {
        let check = |topic: &str, broker: &str, expected| {
            let found = TopicTiering::resolve(&map(topic), &Layers::of_static(&map(broker)));
            assert_eq!(
                found.map(|it| (it.local_retention_ms, it.local_retention_bytes)),
                expected
            );
        };
        check("local.retention.ms=5", "", None);
        check(ON, "", Some((Some(604_800_000), None)));
        check(
            ON,
            "log.local.retention.ms=9 log.retention.bytes=7",
            Some((Some(9), Some(7))),
        );
        check(
            &format!("{ON} local.retention.ms=-1"),
            "log.local.retention.ms=9",
            Some((None, None)),
        );
    }

    #[test]
    fn values_that_contradict_each_other_are_refused_by_name() {
        let empty = BTreeMap::new();
        let layers = Layers::of_static(&empty);
        let check = |pairs: &str, key: Option<&str>| {
            assert_eq!(validate_topic(&map(pairs), &layers), Ok(()));
            let error = validate_topic(&map(&format!("{ON} {pairs}")), &layers).err();
            let is_named =
                |key| matches!(&error, Some(ConfigError::Invalid { name, .. }) if name == key);
            assert!(
                key.map_or_else(|| error.is_none(), is_named),
                "{pairs}: {error:?}"
            );
        };
        let (ms, bytes) = (Some("local.retention.ms"), Some("local.retention.bytes"));
        check("retention.ms=5 local.retention.ms=5", None);
        check("retention.ms=-1 local.retention.ms=-1", None);
        check("retention.ms=5 local.retention.ms=6", ms);
        check("retention.bytes=5 local.retention.bytes=-1", bytes);
        check("remote.log.copy.disable=true", None);
        check("remote.log.copy.disable=true local.retention.ms=5", ms);
        check("cleanup.policy=compact", None);
        check(
            "cleanup.policy=compact remote.log.copy.disable=true",
            Some("remote.log.copy.disable"),
        );
        let may_become = |after| TopicTiering::check_change(&map(ON), &map(after), &layers).is_ok();
        assert!(may_become(ON) && may_become("remote.log.delete.on.disable=true"));
        assert!(!may_become("remote.storage.enable=false") && !may_become(""));
    }
}
