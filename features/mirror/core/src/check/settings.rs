//! Settings that the target refuses, ignores, or does not get.

use chronik_model::config::{
    Effect, TopicTiering, UpdateScope, check_dynamic_update, check_topic_update, topic_key,
};

use super::{Findings, Settings, Survey, Trial};

/// Keys of brokers that clients notice, or that decide about new topics.
const NOTICED_KEYS: [&str; 32] = [
    "allow.everyone.if.no.acl.found",
    "auto.create.topics.enable",
    "compression.type",
    "default.replication.factor",
    "delete.topic.enable",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "log.roll.hours",
    "log.roll.ms",
    "log.segment.bytes",
    "max.connections.per.ip",
    "message.max.bytes",
    "min.insync.replicas",
    "num.partitions",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "replica.selector.class",
    "ssl.principal.mapping.rules",
    "transaction.max.timeout.ms",
    "transactional.id.expiration.ms",
    "unclean.leader.election.enable",
];

/// The settings of a topic about which only the target can judge. It names one refusal at a time, so it is not asked about
/// those that the checks find themselves.
#[must_use]
pub fn settings_to_try(settings: &Settings) -> Settings {
    let mut tried = settings.clone();
    let is_found = |key: &str| key == "max.message.bytes" || key == TopicTiering::KEY;
    tried.retain(|key, value| !is_found(key) && check_topic_update(key, value).is_ok());
    tried
}

pub(super) fn of_topics(survey: &Survey, found: &mut Findings) -> String {
    let has_schemas = survey.source.topics.iter().any(|it| it.name == "_schemas");
    for topic in &survey.source.topics {
        let settings = found.needed(&topic.settings, "the settings of some topics");
        for (key, value) in settings.into_iter().flatten() {
            let known = topic_key(key);
            let is_idle = known.is_some_and(|it| {
                it.effect == Effect::AcceptedNoEffect && it.default != Some(value.as_str())
            });
            let refusal = check_topic_update(key, value).err();
            let is_switch = key.ends_with(".schema.validation") || key.ends_with(".id.validation");
            let finding = if is_switch && value == "true" && refusal.is_none() && !has_schemas {
                found.warning(
                    "schema validation refuses the records of producers unless Chronik has their schemas",
                    "Bring the topic _schemas along, import the schemas, or set registry.url.",
                )
            } else if key == TopicTiering::KEY && value == "true" {
                let advice = survey.words(
                    "A mirror copies all their records to the disks, unless you create it with --tier.",
                    "Set chronik.remote.url first, or restore with --unset remote.storage.enable.",
                );
                found.warning("topics use tiered storage", advice)
            } else if !survey.is_by_backup {
                match refusal {
                    Some(error) => found.warning(
                        &format!("a mirror leaves out a setting that Chronik refuses ({error})"),
                        "Check that no application depends on it.",
                    ),
                    None if is_idle => {
                        found.warning(&format!("{key} has no effect in Chronik"), "Nothing fails.")
                    }
                    None => continue,
                }
            } else if let Some(error) = refusal {
                let advice = format!("Restore with --unset {key}, or with --set {key}=VALUE.");
                found.problem(&format!("Chronik refuses a setting ({error})"), &advice)
            } else if is_idle {
                let advice = format!("Nothing fails. To leave it out, restore with --unset {key}.");
                found.warning(&format!("{key} has no effect in Chronik"), &advice)
            } else if key == "flush.messages" && value != "1" {
                found.warning(
                    "flush.messages above 1 lets Chronik acknowledge records before they are synced",
                    "Restore with --unset flush.messages, unless you want that.",
                )
            } else {
                continue;
            };
            finding.about(&topic.name);
        }
        if let Some(Trial::BadSetting(why)) = survey.target.trials.get(&topic.name) {
            let advice = survey.words(
                "Change it at the source, or leave the topics out with --exclude.",
                "Restore with --unset KEY, or with --set KEY=VALUE.",
            );
            found
                .problem(&format!("this cluster refuses a setting ({why})"), advice)
                .about(&topic.name);
        }
    }
    "Chronik takes the settings of all topics".to_owned()
}

pub(super) fn of_brokers(survey: &Survey, found: &mut Findings) -> String {
    let defaults = found.needed(&survey.source.defaults, "the defaults of the source");
    for (key, value) in defaults
        .into_iter()
        .flatten()
        .filter(|_| survey.is_by_backup)
    {
        if check_dynamic_update(key, value, UpdateScope::ClusterDefault).is_err() {
            found.warning(
                "defaults for all brokers are left out, because Chronik does not take them while it runs",
                "Look each up in the reference of settings. Put those that you need into the nodes' files.",
            ).about(format!("{key}={value}"));
        }
    }
    let there = found.seen(
        &survey.source.broker,
        "the settings of the source's brokers",
    );
    let here = found.seen(
        &survey.target.broker,
        "the settings of this cluster's brokers",
    );
    if let (Some(there), Some(here)) = (there, here) {
        let exceptions = there.get("max.connections.per.ip.overrides");
        if !exceptions.is_empty() {
            found.warning(
                "max.connections.per.ip.overrides has no effect in Chronik, so max.connections.per.ip holds for every address",
                "Set max.connections.per.ip here to the highest of these limits.",
            ).about(exceptions);
        }
        let is_restored = |key| {
            is_alone(survey)
                && !here.changed.contains(key)
                && defaults.is_some_and(|it| it.contains_key(key))
        };
        for key in NOTICED_KEYS {
            let (old, new) = (there.get(key), here.get(key));
            if there.changed.contains(key) && !old.is_empty() && old != new && !is_restored(key) {
                let new = if new.is_empty() { "not set" } else { new };
                found.warning(
                    "settings of the source's brokers do not move, and differ here",
                    "Set those that you need in the nodes' files, or with: chronik config set --broker-default KEY=VALUE",
                ).about(format!("{key}={old} (here {new})"));
            }
        }
    }
    "no setting that clients notice stays behind".to_owned()
}

/// Whether a restore brings what concerns all topics: defaults, ACLs and quotas.
pub(super) fn is_alone(survey: &Survey) -> bool {
    let moves = |name| survey.target.trials.contains_key(name);
    survey.is_by_backup && survey.is_whole && survey.target.topics.iter().all(moves)
}
