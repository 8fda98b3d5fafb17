//! Records name their schemas by id. Restored without their registry, they may meet another one that means other schemas.

use std::collections::BTreeSet;

use chronik_client::{EARLIEST, LATEST};
use chronik_model::{Offset, TopicName};
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use chronik_registry::Image;

use super::plan::{Plan, Planned};
use crate::backup::Backup;
use crate::cluster::{Cluster, Read};
use crate::snapshot::Topic;

/// Ids that a note names.
const MAX_NAMED: usize = 5;

/// What to know about schemas, if the snapshot has a registry that this restore does not make that of the cluster.
pub(super) fn note(plan: &Plan<'_>, backup: &Backup, cluster: &mut Cluster) -> Option<String> {
    let theirs = plan
        .snapshot
        .registry_topic
        .as_deref()
        .unwrap_or(DEFAULT_TOPIC);
    let source = plan.snapshot.topics.iter().find(|it| it.name == theirs)?;
    let ours = TopicName::new(&cluster.registry_topic()).ok()?;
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
    let mut named: Vec<_> = ids.iter().take(MAX_NAMED).map(i32::to_string).collect();
    named.extend((ids.len() > MAX_NAMED).then(|| format!("and {} more", ids.len() - MAX_NAMED)));
    let named = named.join(", ");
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

fn present(name: &TopicName, cluster: &mut Cluster) -> Result<Image, String> {
    let (mut image, named) = (Image::default(), (name, 0));
    let topic = cluster
        .describe(name.as_str())
        .map_err(|it| it.to_string())?;
    if topic.is_none_or(|it| it.is_restoring) {
        return Ok(image);
    }
    let mut offset = |mark| cluster.offset(named, mark).map_err(|it| it.to_string());
    let (mut next, end) = (offset(EARLIEST)?, offset(LATEST)?);
    while next < end {
        let read = cluster
            .fetch(named, next, false)
            .map_err(|it| it.to_string())?;
        let Read::Batches(bytes, _) = read else {
            return Err(format!("{name} has changed meanwhile"));
        };
        next = image.replay_batches(&bytes, Offset(next))?.0;
    }
    Ok(image)
}
