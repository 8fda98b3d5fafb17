//! Records name their schemas by id. Restored without their registry, they may meet another one that means other schemas.

use std::collections::BTreeSet;

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::Cluster;
use chronik_cli::transfer::schema_ids::{self, present};
use chronik_model::batch::{batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::schema_ids::{FLOOR_KEY, floor_of};
use chronik_model::{IntoBTree, Offset, TopicName};
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use chronik_registry::Image;

use super::plan::{Plan, Planned};
use crate::backup::Backup;
use crate::snapshot::Topic;

/// Ids that a note names.
const MAX_NAMED: usize = 5;

/// What to know about schemas, if the old cluster had a registry that this restore does not bring.
pub(super) fn note(plan: &Plan<'_>, backup: &Backup, cluster: &mut Cluster) -> Option<String> {
    let Some(source) = registry_of(plan) else {
        return note_without_registry(plan, backup, cluster);
    };
    let theirs = source.name.as_str();
    let ours = TopicName::new(&plan.destination.registry_topic).ok()?;
    let is_registry = |it: &Planned<'_>| it.source.name == theirs && it.name == ours;
    if plan.topics.is_empty() || plan.topics.iter().any(is_registry) {
        return None;
    }
    let remedy = match ours.as_str() == theirs {
        true => format!("restore the topic {theirs} too"),
        false => format!("restore them with --topic {theirs} --as {ours}"),
    };
    match stored(source, backup).and_then(|it| Ok((it, present(&ours, cluster)?))) {
        Ok((stored, present)) => difference(&stored, &present, &remedy),
        Err(why) => Some(format!(
            "the schemas of the snapshot and of the cluster were not compared: {why}"
        )),
    }
}

/// Leaves a gap for the schemas that the snapshot lacks, if the restore brings the registry or fills an empty cluster. Returns a note.
pub(super) fn leave_gap(
    plan: &Plan<'_>,
    backup: &Backup,
    cluster: &mut Cluster,
) -> Result<Option<String>, CommandError> {
    let ours = plan.destination.registry_topic.as_str();
    let restored = plan.topics.iter().find(|it| it.name.as_str() == ours);
    // Where single topics are restored every night, a gap each time would use the ids up.
    if restored.is_none() && !plan.was_alone() {
        return Ok(None);
    }
    let source = restored.map(|it| it.source).or_else(|| registry_of(plan));
    // A file that can not be read fails the restore of its topic, or has a note already.
    let highest = source.map(|it| stored(it, backup).map_or(0, |it| it.highest_id_of_all()));
    let floor = Some(floor_of(plan.snapshot.cluster_settings.get(FLOOR_KEY))).filter(|it| *it > 0);
    let note = schema_ids::leave_gap(cluster, highest.max(floor))?;
    Ok(note.filter(|_| source.is_some()))
}

/// The snapshot has left the registry out, so only the records tell which schemas they need.
fn note_without_registry(
    plan: &Plan<'_>,
    backup: &Backup,
    cluster: &mut Cluster,
) -> Option<String> {
    let theirs = plan
        .snapshot
        .registry_topic
        .as_deref()
        .unwrap_or(DEFAULT_TOPIC);
    plan.snapshot.unselected.iter().find(|it| *it == theirs)?;
    let ours = TopicName::new(&plan.destination.registry_topic).ok()?;
    let present = present(&ours, cluster).unwrap_or_default();
    let (topic, missing) = plan.topics.iter().find_map(|topic| {
        let mut ids = sampled_ids(topic.source, backup)?;
        ids.retain(|id| present.with_id(*id).next().is_none());
        (!ids.is_empty()).then_some((&topic.name, ids))
    })?;
    Some(format!(
        "records of {topic} seem to have the schema ids {}, which the schema registry of this cluster lacks. The snapshot leaves out {theirs}: restore it from another one, or import the schemas",
        named(&missing)
    ))
}

/// The ids in front of the keys and values of a topic's newest batch, in one partition.
fn sampled_ids(topic: &Topic, backup: &Backup) -> Option<BTreeSet<i32>> {
    let (key, file) = topic.files().filter(|it| it.1.records > 0).last()?;
    let (bytes, mut scratch) = (backup.read(&key, file).ok()?, Decompressor::default());
    let batches = batches(&bytes).flatten();
    let batch = batches
        .filter(|it| !it.header().is_control() && it.header().record_count() > 0)
        .last()?;
    let all = records(
        &batch,
        &mut scratch,
        DecompressLimits::of_topic(bytes.len()),
    )
    .ok()?;
    let fields = all.map_while(Result::ok).flat_map(|it| [it.key, it.value]);
    let ids =
        fields.filter_map(|it| Some(i32::from_be_bytes(*it?.strip_prefix(&[0])?.first_chunk()?)));
    Some(ids.filter(|id| *id > 0).into_btree())
}

fn named(ids: &BTreeSet<i32>) -> String {
    let mut named: Vec<_> = ids.iter().take(MAX_NAMED).map(i32::to_string).collect();
    named.extend((ids.len() > MAX_NAMED).then(|| format!("and {} more", ids.len() - MAX_NAMED)));
    named.join(", ")
}

fn registry_of<'a>(plan: &Plan<'a>) -> Option<&'a Topic> {
    let snapshot = plan.snapshot;
    let name = snapshot.registry_topic.as_deref().unwrap_or(DEFAULT_TOPIC);
    snapshot.topics.iter().find(|it| it.name == name)
}

fn difference(stored: &Image, present: &Image, remedy: &str) -> Option<String> {
    let (mut other, mut missing) = (BTreeSet::new(), BTreeSet::new());
    for version in stored.all() {
        match present
            .with_id(version.id)
            .find(|it| it.context() == version.context())
        {
            Some(it) if it.definition.text == version.definition.text => {}
            Some(_) => drop(other.insert(version.id)),
            None => drop(missing.insert(version.id)),
        }
    }
    let (ids, what) = match other.is_empty() {
        false => (other, "has other schemas than the snapshot under the ids"),
        true => (missing, "lacks the snapshot's schemas with the ids"),
    };
    let named = named(&ids);
    (!ids.is_empty()).then(|| format!(
        "the schema registry of this cluster {what} {named}. Restored records that name them can not be read rightly: {remedy}, or import the schemas into a context"
    ))
}

fn stored(topic: &Topic, backup: &Backup) -> Result<Image, String> {
    let mut image = Image::default();
    for (key, file) in topic.files() {
        let bytes = backup.read(&key, file).map_err(|it| it.to_string())?;
        image.replay_batches(&bytes, Offset::ZERO)?;
    }
    Ok(image)
}
