//! What stands against a promotion until the operator acts.

use std::sync::Arc;

use chronik_controller::{ControllerSettings, TopicImage};
use chronik_messages::ClusterView;
use chronik_model::config::ValidationLevel;
use chronik_protocol::own::mirror::Field;

use super::Obstacle::Unmet;
use super::ends::{self, LocatedPartition};
use super::fence::Fences;
use super::state::Promotion;
use super::watch::Watch;
use super::{Attempt, MirrorCoordinator, listed};
use crate::document::is_written_by_brokers;
use crate::progress::{Progress, State};

/// Refuses topics whose fence would harm the source, and topics that would take no record here.
pub(super) fn check(
    mirror: &MirrorCoordinator,
    asked: &Promotion,
    topics: &[Arc<TopicImage>],
) -> Attempt {
    let (stored, view, mirror) = (mirror.stored(), mirror.handle.view(), &mirror.name);
    let named = || {
        stored
            .document
            .topics
            .included
            .iter()
            .chain(&asked.patterns)
    };
    let mut names = topics.iter().map(|it| it.name.as_str());
    // A mirror of an earlier release may have copied it.
    if let Some(name) =
        names.find(|name| is_written_by_brokers(name) && !named().any(|it| it == name))
    {
        return Err(Unmet(format!(
            "the source's brokers write topic {name}, and its fence would stop them. Delete the copy here with `topic delete {name} --internal`, or run `mirror promote {mirror} --topic {name}`"
        )));
    }
    let (validated, schemas) = (validated(&view, topics), view.registry_topic());
    if validated.is_empty()
        || asked.is_without_schemas
        || view.image.topic_by_name(schemas).is_some()
    {
        return Ok(());
    }
    let source = &stored.document.source;
    let login = source
        .config
        .as_ref()
        .map(|it| format!(" --from-config {it}"));
    Err(Unmet(format!(
        "schema validation would refuse every record of {}, because this cluster has no schemas. Copy them with `mirror create {mirror}-schemas --from {}{} --topic {schemas}`, import them, or set registry.url. To promote all the same, add --without-schemas",
        listed(&validated),
        source.bootstrap.join(","),
        login.unwrap_or_default()
    )))
}

/// Refuses a promotion whose last step would not fit the mirror's document, or one entry of the metadata.
pub(super) fn check_size(
    mirror: &MirrorCoordinator,
    topics: &[Arc<TopicImage>],
    fences: &Fences,
) -> Attempt {
    let (mut document, now_ms) = (
        mirror.stored().document.clone(),
        mirror.handle.now().wall_ms,
    );
    document.state.fences.extend(fences.clone());
    let opened = topics
        .iter()
        .map(|it| (it.name.to_string(), Watch::beginning(now_ms)));
    document.state.opened.extend(opened);
    super::put(&document)?;
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let records = partitions.map(|it| RECORD_BYTES + REPLICA_BYTES * it.replicas.len());
    let bytes = records.sum::<usize>() + RECORD_BYTES * topics.len() + document.encode().len();
    if bytes > ControllerSettings::default().max_entry_bytes {
        let size = super::promotion::size(topics);
        return Err(Unmet(format!(
            "{size} are too many to open at once. Promote them in parts, with --topic"
        )));
    }
    Ok(())
}

/// A line for the report, if these topics need schemas and no mirror has brought them.
pub(super) fn note(mirror: &MirrorCoordinator, topics: &[Arc<TopicImage>]) -> Option<String> {
    let view = mirror.handle.view();
    let (validated, schemas) = (
        validated(&view, topics),
        view.image.topic_by_name(view.registry_topic()),
    );
    (!validated.is_empty() && schemas.is_none_or(|it| it.mirrored.is_none())).then(|| format!(
        "schema validation refuses the records of {} unless this cluster has their schemas under the source's ids", listed(&validated)
    ))
}

/// Why a partition of these topics has stopped, if one has.
pub(super) async fn stopped(
    mirror: &MirrorCoordinator,
    topics: &[Arc<TopicImage>],
) -> Option<String> {
    let partitions = LocatedPartition::here(topics);
    let ends = ends::exact(&mirror.here, &partitions).await;
    partitions.iter().zip(ends).find_map(|(partition, ends)| {
        let progress = Progress::decode(&ends.ok()?.progress).ok()?;
        (progress.state >= State::Stopped)
            .then(|| format!("{partition} is not being copied: {}", progress.reason))
    })
}

/// The topics that refuse a record unless this cluster's own registry has its schema.
fn validated<'a>(view: &ClusterView, topics: &'a [Arc<TopicImage>]) -> Vec<&'a str> {
    let is_own = view
        .static_broker
        .get("registry.url")
        .is_none_or(|it| it.trim().is_empty());
    let validated = topics.iter().filter(|topic| {
        let validation = &view.topic_config(topic.id).schema_validation;
        is_own && validation.is_on() && validation.level != ValidationLevel::Audit
    });
    validated.map(|it| it.name.as_str()).collect()
}

/// About what the opening of a topic or a partition takes in the metadata, and what each replica adds.
const RECORD_BYTES: usize = 80;
const REPLICA_BYTES: usize = 8;
