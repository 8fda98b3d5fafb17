//! The settings of topics follow those of the source, except for the ones that belong to a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client_core::BrokerError;
use chronik_client_core::calls::{self, ConfigEdits, ConfigResource, ConfigValues};
use chronik_model::config::{TopicTiering, check_topic_update, describe_topic};
use chronik_model::{IntoBTree, TopicName, mutant};
use chronik_protocol::own::mirror::Phase;

use super::fence::{MARKER_BYTES, SIZE_KEY};
use super::state::State;
use super::{Attempt, MirrorCoordinator, listed};
use crate::check::Settings;
use crate::runtime::{Cluster, Failure, Target};

/// The keys that decide which records a topic takes and keeps. Their values move with it even if they are defaults.
pub const INHERITED_KEYS: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// The keys that decide how long a tombstone stays.
const TOMBSTONE_KEYS: [&str; 2] = ["cleanup.policy", "delete.retention.ms"];

pub(super) const PERIOD: Duration = Duration::from_secs(3);

/// The settings of a topic.
#[derive(Debug, Clone, Default)]
pub(super) struct Described {
    /// Those that are set on it.
    pub(super) own: Settings,
    /// The other [`INHERITED_KEYS`].
    inherited: Settings,
}

/// One pass. Returns what is left out.
pub(super) async fn follow(mirror: &MirrorCoordinator) -> Attempt<Vec<String>> {
    let stored = mirror.stored();
    if stored.document.is_paused {
        return Ok(Vec::new());
    }
    let mut topics = mirror.topics(&[Phase::Following]);
    topics
        .retain(|it| !stored.document.state.is_leaving(it.name.as_str()) || mutant!(FenceIsCopied));
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    let described = describe(&mirror.source, &Target::Any, &names).await?;
    // The name may be that of a new topic by now, whose retention is not meant for the old records.
    let seen = match names.is_empty() {
        true => Vec::new(),
        false => mirror.source.topics(Some(&names)).await?,
    };
    let seen: BTreeMap<_, _> = seen.iter().map(|it| (&it.name, it)).into_btree();
    let (defaults, view) = (defaults(mirror), mirror.handle.view());
    let (mut notes, mut changes, mut purged) = (Vec::new(), Vec::new(), Vec::new());
    let mut left_out: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (topic, described) in topics.iter().zip(described) {
        let there = seen.get(&topic.name);
        let is_same =
            there.is_some_and(|it| it.error_code == 0 && super::topics::is_same(topic, it));
        let now = view.image.topic(topic.id);
        let Some(now) = now.filter(|it| is_same && mirror.phase(it) == Some(Phase::Following))
        else {
            continue;
        };
        let Ok(described) = described.map_err(|why| notes.push(why.to_string())) else {
            continue;
        };
        let (wanted, keys) = described.wanted(&defaults);
        for key in keys
            .into_iter()
            .filter(|it| now.configs.get(it) != described.own.get(it))
        {
            left_out.entry(key).or_default().push(topic.name.as_str());
        }
        let edits = edits(&now.configs, &wanted, described.is_fenced());
        let old = view.topic_config(topic.id);
        if old.cleanup_compact && edits.iter().any(|it| TOMBSTONE_KEYS.contains(&&*it.0)) {
            purged.push((&topic.name, old.delete_retention_ms));
        }
        changes.extend((!edits.is_empty()).then(|| (topic.name.clone(), edits)));
    }
    note_purges(mirror, &purged).await?;
    let results = alter(&mirror.here, &changes, false).await?;
    notes.extend(
        results
            .into_iter()
            .filter_map(|it| Some(it.err()?.to_string())),
    );
    let left_out = left_out.iter();
    notes.extend(
        left_out.map(|(key, topics)| format!("{key} is not copied, of {}", listed(topics))),
    );
    Ok(notes)
}

/// Comes before these topics lose this `delete.retention.ms`. A copier that lags would judge by the new value what the source has
/// removed under the old one.
async fn note_purges(mirror: &MirrorCoordinator, topics: &[(&TopicName, i64)]) -> Attempt {
    if topics.is_empty() {
        return Ok(());
    }
    let (view, now_ms) = (mirror.handle.view(), mirror.handle.now().wall_ms);
    let note = |state: &mut State| {
        let topic = |name: &str| view.image.topic_by_name(name);
        (state.purged_ms)
            .retain(|name, _| topic(name).is_some_and(|it| it.phase() != Some(Phase::Open)));
        for (name, kept_ms) in topics {
            let known = state.purged_ms.entry(name.to_string()).or_default();
            *known = (*known).max(now_ms.saturating_sub(*kept_ms));
        }
        Ok(Vec::new())
    };
    mirror.change(note).await
}

/// The values of the [`INHERITED_KEYS`] for a topic here that sets none.
pub(super) fn defaults(mirror: &MirrorCoordinator) -> Settings {
    let view = mirror.handle.view();
    let all = describe_topic(&Settings::new(), &view.layers()).into_iter();
    let all = all.filter(|it| is_inherited(it.key.name));
    all.filter_map(|it| Some((it.name.into_owned(), it.value?)))
        .into_btree()
}

/// The settings of these topics as one broker has them, in order.
pub(super) async fn describe(
    cluster: &Cluster,
    broker: &Target,
    topics: &[TopicName],
) -> Attempt<Vec<Attempt<Described>>> {
    let mut found = BTreeMap::new();
    for some in topics.chunks(AT_ONCE) {
        let resources = Vec::from_iter(some.iter().cloned().map(ConfigResource::Topic));
        let call = calls::describe_configs(&resources, &[]);
        found.extend(cluster.call(broker, &call).await?);
    }
    let answers = topics.iter().map(|name| {
        let what = format_args!("read the settings of topic {name} at the source");
        let answer = (found.remove(name.as_str())).unwrap_or(Err(BrokerError::LEFT_OUT));
        let ConfigValues { own, mut inherited } =
            answer.map_err(|it| Failure::refused(it.code, what))?;
        inherited.retain(|key, _| is_inherited(key));
        Ok(Described { own, inherited })
    });
    Ok(answers.collect())
}

/// Changes settings, or with `is_trial` only asks whether it could. Returns a result for each topic, in order.
pub(super) async fn alter(
    cluster: &Cluster,
    changes: &[(TopicName, ConfigEdits)],
    is_trial: bool,
) -> Result<Vec<Result<(), Failure>>, Failure> {
    let mut found = BTreeMap::new();
    for some in changes.chunks(AT_ONCE) {
        let some = some.iter().cloned();
        let some = Vec::from_iter(some.map(|(name, edits)| (ConfigResource::Topic(name), edits)));
        let call = calls::alter_configs(&some, is_trial);
        found.extend(cluster.call(&Target::Any, &call).await?);
    }
    let results = changes.iter().map(|(name, _)| {
        let what = format_args!("change the settings of topic {name}");
        let answer = (found.remove(name.as_str())).unwrap_or(Err(BrokerError::LEFT_OUT));
        answer.map_err(|it| Failure::refused(it.code, what))
    });
    Ok(results.collect())
}

impl Described {
    /// What the copy is to have set, and the keys that it does not get.
    pub(super) fn wanted(&self, defaults: &Settings) -> (Settings, BTreeSet<String>) {
        let inherited = self.inherited.iter();
        let differing = inherited.filter(|(key, value)| defaults.get(*key) != Some(value));
        let (mut wanted, mut left_out) = (Settings::new(), BTreeSet::new());
        for (key, value) in differing.chain(&self.own) {
            if key == MIN_ISR {
                wanted.extend(is_above(value, defaults).then(|| (key.clone(), value.clone())));
            } else if is_local(key) || check_topic_update(key, value).is_err() {
                left_out.insert(key.clone());
            } else if key != SIZE_KEY || !self.is_fenced() {
                wanted.insert(key.clone(), value.clone());
            }
        }
        (wanted, left_out)
    }

    /// What a new copy needs beside that to be tiered. It begins with the local retention that the source's topic has set.
    pub(super) fn tiering(&self) -> Settings {
        let mut settings = self.own.clone();
        settings.retain(|key, _| key.starts_with("local.retention."));
        settings.insert(TopicTiering::KEY.to_owned(), "true".to_owned());
        settings
    }

    /// Whether some mirror has set its fence, which hides the topic's real limit.
    pub(super) fn is_fenced(&self) -> bool {
        self.own.get(SIZE_KEY).is_some_and(|it| it == MARKER_BYTES) && !mutant!(FenceIsCopied)
    }
}

fn edits(present: &Settings, wanted: &Settings, is_fenced: bool) -> ConfigEdits {
    let new = wanted
        .iter()
        .filter(|(key, value)| present.get(*key) != Some(value))
        .filter(|(key, value)| *key != MIN_ISR || is_above(value, present));
    let stays =
        |key: &str| wanted.contains_key(key) || is_local(key) || (is_fenced && key == SIZE_KEY);
    let old = present.keys().filter(|key| !stays(key));
    let new = new.map(|(key, value)| (key.clone(), Some(value.clone())));
    new.chain(old.map(|key| (key.clone(), None))).collect()
}

fn is_inherited(key: &str) -> bool {
    key == MIN_ISR || INHERITED_KEYS.contains(&key)
}

/// A copy gets the source's `min.insync.replicas` only where that asks for more.
fn is_above(min_isr: &str, here: &Settings) -> bool {
    let number = |text: &str| text.trim().parse::<u32>().ok();
    number(min_isr) > here.get(MIN_ISR).and_then(|it| number(it))
}

/// Whether a key is about the brokers of one cluster. A move must not switch syncing off, for one.
fn is_local(key: &str) -> bool {
    const PREFIXES: [&str; 5] = [
        "chronik.staging.",
        "flush.",
        "local.retention.",
        "remote.",
        "min.insync.",
    ];
    key.ends_with(".throttled.replicas") || PREFIXES.iter().any(|it| key.starts_with(it))
}

const MIN_ISR: &str = "min.insync.replicas";
/// Topics in one request.
const AT_ONCE: usize = 200;

#[cfg(test)]
mod tests {
    use super::{Described, Settings, edits};

    fn settings(text: &str) -> Settings {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[track_caller]
    fn check(own: &str, inherited: &str, present: &str, expected: &str) {
        let described = Described {
            own: settings(own),
            inherited: settings(inherited),
        };
        let (wanted, _) = described.wanted(&settings(
            "retention.ms=7 cleanup.policy=delete min.insync.replicas=2",
        ));
        let edits = edits(&settings(present), &wanted, described.is_fenced());
        let words = edits
            .into_iter()
            .map(|(key, value)| format!("{key}={}", value.unwrap_or_default()));
        assert_eq!(words.collect::<Vec<_>>().join(" "), expected);
    }

    #[test]
    fn of_the_settings_of_vendors_only_validation_is_copied() {
        let on = "confluent.value.schema.validation=true";
        let own = format!("{on} confluent.tier.enable=true redpanda.remote.read=true");
        check(&own, "", "", on);
    }

    #[test]
    fn a_default_of_the_source_is_set_only_where_ours_differs() {
        check(
            "",
            "retention.ms=9 cleanup.policy=delete",
            "",
            "retention.ms=9",
        );
        check("", "retention.ms=7", "retention.ms=9", "retention.ms=");
        check("retention.ms=7", "", "", "retention.ms=7");
    }

    #[test]
    fn the_settings_of_a_cluster_are_neither_copied_nor_removed() {
        check("flush.messages=9 confluent.x=1 unknown=1", "", "", "");
        check(
            "",
            "",
            "min.insync.replicas=3 leader.replication.throttled.replicas=*",
            "",
        );
    }

    #[test]
    fn the_min_isr_of_a_copy_only_rises() {
        let [one, three, four] = [1, 3, 4].map(|it| format!("min.insync.replicas={it}"));
        check(&three, "", "", &three);
        check("", &three, &one, &three);
        check(&one, "", "", "");
        check(&three, "", &four, "");
    }

    #[test]
    fn a_fence_is_not_copied_and_keeps_the_limit_that_it_hides() {
        check("max.message.bytes=78", "", "max.message.bytes=5000000", "");
        check(
            "max.message.bytes=79",
            "",
            "max.message.bytes=5000000",
            "max.message.bytes=79",
        );
    }
}
