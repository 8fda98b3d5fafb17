//! Settings at a restore: a topic keeps its records as it did before, whatever the new brokers would do.

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{Cluster, Owner};
use chronik_cli::transfer::state::Settings;
use chronik_client::now_ms;
use chronik_model::schema_ids::FLOOR_KEY;
use chronik_model::{Form, IntoBTree};

use super::plan::{Plan, Planned};
use crate::snapshot::Topic;

const RETENTION: &str = "retention.ms";
/// What retention deletes of a younger snapshot, the old cluster would have deleted as well.
const FRESH_MS: i64 = 3_600_000;

/// Sets the old cluster's defaults, where they can touch no other topic and replace no value. Returns notes.
pub(super) fn restore_defaults(
    plan: &Plan<'_>,
    cluster: &mut Cluster,
) -> Result<Vec<String>, CommandError> {
    if plan.options.keeps_defaults || !plan.options.topics.is_everything() {
        return Ok(Vec::new());
    }
    let (is_alone, brokers) = (plan.was_alone(), plan.destination.brokers);
    let present = match plan.destination.defaults.clone() {
        Some(present) => present,
        None => cluster.settings(Owner::AllBrokers)?.0,
    };
    // No topic could be created with such a default.
    let needs_more = |key: &str, value: &str| {
        key == "default.replication.factor" && value.parse().is_ok_and(|it: usize| it > brokers)
    };
    let mut notes = Vec::new();
    // The floor of schema ids comes back with a gap.
    let defaults = plan.snapshot.cluster_settings.iter();
    for (key, value) in defaults.filter(|it| it.0 != FLOOR_KEY) {
        let refusal = match present.get(key) {
            Some(own) if own == value => None,
            Some(own) => Some(format!("this cluster has {own}")),
            None if !is_alone => Some("this cluster has other topics".to_owned()),
            None if needs_more(key, value) => Some("this cluster has fewer brokers".to_owned()),
            None => {
                let set = cluster.set(
                    Owner::AllBrokers,
                    &[(key.clone(), value.clone())].into_btree(),
                );
                set.err().map(|error| error.to_string())
            }
        };
        notes
            .extend(refusal.map(|why| format!("the default {key}={value} is not restored: {why}")));
    }
    Ok(notes)
}

/// Gives a closed topic the values that it should have and has not. Returns notes.
pub(super) fn settle(
    plan: &Plan<'_>,
    topic: &Planned<'_>,
    cluster: &mut Cluster,
) -> Result<Vec<String>, CommandError> {
    let (name, options) = (&topic.name, plan.options);
    let (own, inherited) = cluster.settings(Owner::Topic(name))?;
    let mut wanted: Settings = topic.begin.configs.iter().cloned().into_btree();
    let mut notes = Vec::new();
    for (key, value) in &topic.source.inherited {
        let is_decided = wanted.contains_key(key) || options.unset.contains(key);
        if !is_decided && inherited.get(key) != Some(value) {
            wanted.insert(key.clone(), value.clone());
            notes.push(format!(
                "topic {name} has {key}={value}, which was the default of the old cluster"
            ));
        }
    }
    let effective = |key: &str| wanted.get(key).or_else(|| inherited.get(key));
    let deletes = effective("cleanup.policy").is_some_and(|it| it.contains("delete"));
    let retention_ms = effective(RETENTION)
        .and_then(|it| it.parse().ok())
        .filter(|_| deletes);
    let is_given = options.set.iter().any(|it| it.key == RETENTION);
    let loses =
        |ms: &i64| !is_given && would_lose(topic.source, *ms, plan.snapshot.time_ms, now_ms());
    // A cluster that stores arrivals keeps expired records for a whole retention.
    if let Some(retention_ms) = retention_ms.filter(loses)
        && !cluster.has_form(Form::File("checkpoint", 7))?
    {
        wanted.insert(RETENTION.to_owned(), "-1".to_owned());
        notes.push(format!(
            "topic {name} has {RETENTION}=-1, or its old records would be deleted at once. Undo that with: config set --topic {name} {RETENTION}={retention_ms}"
        ));
    }
    wanted.retain(|key, value| own.get(key) != Some(value));
    if !wanted.is_empty() {
        cluster.set(Owner::Topic(name), &wanted)?;
    }
    Ok(notes)
}

/// Whether retention would delete records only because the snapshot of `snapshot_ms` is restored as late as `now_ms`.
fn would_lose(topic: &Topic, retention_ms: i64, snapshot_ms: i64, now_ms: i64) -> bool {
    let files = topic.partitions.iter().flat_map(|it| &it.files);
    let oldest_ms = files.filter_map(|it| it.oldest_ms).min();
    let is_due = |oldest_ms| (0..now_ms.saturating_sub(oldest_ms)).contains(&retention_ms);
    now_ms.saturating_sub(snapshot_ms) > FRESH_MS && oldest_ms.is_some_and(is_due)
}
