//! Which settings of a topic let records go that others would keep.

use std::collections::BTreeMap;

use chronik_client::{Client, ClientResult};
use chronik_client_core::calls::{self, ConfigResource, ConfigValues};
use chronik_model::TopicName;

use crate::AT_ONCE;

const HOLD: &str = "chronik.retention.hold.offsets";

/// The keys for which [`Settings::harm`] can find any.
pub(super) const KEYS: [&str; 9] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "chronik.retention.hold.ms",
    "chronik.retention.hold.bytes",
    "remote.storage.enable",
    "unclean.leader.election.enable",
];

/// The settings of one topic. A key without a value has a default that the broker does not tell, which may be any value.
#[derive(Debug, Clone, Default)]
pub(super) struct Settings {
    own: BTreeMap<String, String>,
    inherited: BTreeMap<String, String>,
}

/// What becomes of stored records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harm {
    /// All expire at this age in ms, if that is known.
    Expires(Option<i64>),
    /// The oldest go when a partition has this many bytes, likewise.
    Trims(Option<i64>),
    /// Anything else, as the end of a sentence about them.
    Other(&'static str),
}

impl Settings {
    /// One for each name. `None` for a topic that is not there, or whose settings the client may not read.
    pub(super) fn read(
        client: &mut Client,
        names: &[TopicName],
    ) -> ClientResult<Vec<Option<Self>>> {
        let mut all = Vec::with_capacity(names.len());
        for some in names.chunks(AT_ONCE) {
            let resources = Vec::from_iter(some.iter().cloned().map(ConfigResource::Topic));
            let answers = client.ask_any(&calls::describe_configs(&resources, &[]))?;
            // A hold is shown only to who names it.
            let held = client.ask_any(&calls::describe_configs(&resources, &[HOLD.to_owned()]))?;
            all.extend(some.iter().map(|name| {
                let ConfigValues { own, inherited } = answers.get(name.as_str())?.as_ref().ok()?;
                let (mut own, inherited) = (own.clone(), inherited.clone());
                let hold = held.get(name.as_str()).and_then(|it| it.as_ref().ok());
                own.extend(hold.into_iter().flat_map(|it| it.own.clone()));
                Some(Self { own, inherited })
            }));
        }
        Ok(all)
    }

    pub(super) fn inherits(&self, key: &str) -> bool {
        !self.own.contains_key(key)
    }

    pub(super) fn set(&mut self, key: &str, value: Option<&str>) {
        self.inherited.remove(key);
        self.own.remove(key);
        (self.own).extend(value.map(|it| (key.to_owned(), it.to_owned())));
    }

    pub(super) fn has_policy(&self, policy: &str) -> bool {
        (self.value("cleanup.policy")).is_none_or(|it| it.split(',').any(|it| it.trim() == policy))
    }

    /// The age in ms at which the timestamp of a producer makes a record expire.
    pub(super) fn expiry_ms(&self) -> Option<i64> {
        let is_stamped = self.value("message.timestamp.type") == Some("LogAppendTime");
        (self.retention("retention.ms")).filter(|it| *it < i64::MAX && !is_stamped)
    }

    /// What `new` does to records that would stay under these settings.
    pub(super) fn harm(&self, new: &Self) -> Vec<Harm> {
        let differs = |key: &str| self.value(key) != new.value(key);
        let is_shorter = |key: &str| {
            let old = self.retention(key).unwrap_or(i64::MAX);
            (differs(key) || differs("cleanup.policy")) && new.retention(key) < Some(old)
        };
        let is_lower = |key: &str| differs(key) && new.limit(key) < self.limit(key);
        let turns = |key: &str, from: &str| {
            let [old, new] = [self, new].map(|it| it.value(key).map(str::to_ascii_lowercase));
            old.as_deref() == Some(from) && new != old
        };
        let (compacted, compacts) = (self.has_policy("compact"), new.has_policy("compact"));
        let holds = new.value(HOLD).is_some_and(|it| !it.is_empty());
        let holds_less =
            is_lower("chronik.retention.hold.ms") || is_lower("chronik.retention.hold.bytes");
        let rules = [
            (
                holds && holds_less,
                Harm::Other("may go before their table has them"),
            ),
            (
                is_shorter("retention.ms"),
                Harm::Expires(new.limit("retention.ms")),
            ),
            (
                is_shorter("retention.bytes"),
                Harm::Trims(new.limit("retention.bytes")),
            ),
            (
                compacts && !compacted,
                Harm::Other("are compacted: only the newest of each key stays"),
            ),
            (
                compacts && is_lower("min.compaction.lag.ms"),
                Harm::Other("are compacted sooner"),
            ),
            (
                compacts && is_lower("delete.retention.ms"),
                Harm::Other("lose their tombstones sooner, so a slow reader keeps deleted keys"),
            ),
            (
                turns("remote.storage.enable", "true"),
                Harm::Other("go if only the bucket has them"),
            ),
            (
                turns("unclean.leader.election.enable", "false"),
                Harm::Other("go if a replica that lacks them is elected"),
            ),
        ];
        rules.into_iter().filter(|it| it.0).map(|it| it.1).collect()
    }

    /// A limit of retention as it works under the cleanup policy.
    pub(super) fn retention(&self, key: &str) -> Option<i64> {
        match self.has_policy("delete") {
            true => self.limit(key),
            false => Some(i64::MAX),
        }
    }

    /// A negative limit is none.
    fn limit(&self, key: &str) -> Option<i64> {
        let limit: i64 = self.value(key)?.parse().ok()?;
        Some(if limit < 0 { i64::MAX } else { limit })
    }

    fn value(&self, key: &str) -> Option<&str> {
        let value = self.own.get(key).or_else(|| self.inherited.get(key));
        value.map(|it| it.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::{Harm, Settings};

    /// A key without `=` has no known value.
    fn settings(text: &str) -> Settings {
        let usual =
            "cleanup.policy=delete retention.ms=10 retention.bytes=-1 delete.retention.ms=10";
        let mut settings = Settings::default();
        for word in usual.split(' ').chain(text.split_whitespace()) {
            let (key, value) = word.split_once('=').unzip();
            settings.set(key.unwrap_or(word), value);
        }
        settings
    }

    #[test]
    fn only_settings_that_keep_less_do_harm() {
        let harm = |old: &str, new: &str| settings(old).harm(&settings(&format!("{old} {new}")));
        let compact = "cleanup.policy=compact";
        assert_eq!(harm("", "retention.ms=9"), [Harm::Expires(Some(9))]);
        assert_eq!(harm("", "retention.ms"), [Harm::Expires(None)]);
        assert_eq!(harm("", "retention.bytes=5"), [Harm::Trims(Some(5))]);
        assert_eq!(
            harm(compact, "cleanup.policy=delete"),
            [Harm::Expires(Some(10))]
        );
        for (old, new, count) in [
            ("", "retention.ms=-1", 0),
            ("", "retention.ms=11", 0),
            ("", "delete.retention.ms=1", 0),
            ("", compact, 1),
            (compact, "retention.ms=1", 0),
            (compact, "delete.retention.ms=1", 1),
            (compact, "cleanup.policy=delete retention.ms=-1", 0),
            ("cleanup.policy=compact,delete", compact, 0),
            ("remote.storage.enable=true", "remote.storage.enable", 1),
            (
                "remote.storage.enable=true",
                "remote.storage.enable=True",
                0,
            ),
            ("", "local.retention.ms=1", 0),
        ] {
            assert_eq!(harm(old, new).len(), count, "{old} -> {new}");
        }
    }
}
