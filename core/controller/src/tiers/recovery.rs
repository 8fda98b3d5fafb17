//! The steps of `remote recover`, by which a stopped cluster takes the state of a catalog over.
//!
//! The heads count as unpublished, so nothing is uploaded or deleted before a catalog of this cluster has fenced the other one.

use bytes::Bytes;
use chronik_model::config::TopicTiering;
use chronik_model::rng::Rng;
use chronik_model::tier::{CatalogToken, CatalogTopic, Catalogs, Head, Heads, Recovery};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, TopicId};

use super::TierRecord;
use crate::controller::Context;
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, TopicImage};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord, decode_batch};
use crate::request::{NewTopic, RequestError};
use crate::topics_create::create_topic;

/// Leader epochs of a catalog lie below this one, so that they have room to rise.
const MAX_EPOCH: i32 = i32::MAX / 2;

type Decided<T = Vec<MetadataRecord>> = Result<T, RequestError>;

/// `at` is where the records will be.
pub(super) fn decide(context: &Context<'_>, rng: &mut Rng, step: &Recovery, at: Offset) -> Decided {
    let catalogs = context.image.catalogs();
    let set = |catalogs| Ok(vec![MetadataRecord::Tier(TierRecord::Catalogs(catalogs))]);
    match step {
        Recovery::Begin => {
            let checked = context.validator.topic(TopicTiering::KEY, "true");
            checked.map_err(|why| RequestError::new(ErrorCode::InvalidConfig, why))?;
            set(Catalogs {
                is_stopped: true,
                ..catalogs.clone()
            })
        }
        // The answer to this step was lost.
        Recovery::Finish { number, token, .. }
            if !catalogs.is_stopped && catalogs.published == Some((*number, *token)) =>
        {
            set(catalogs.clone())
        }
        _ if !catalogs.is_stopped => invalid("no recovery is under way".to_owned()),
        Recovery::Records(entries) => records(context, entries),
        Recovery::Topic(topic) => take_topic(context, rng, topic, at),
        Recovery::Finish {
            number,
            token,
            newest_number,
            deleted,
        } => {
            let published = (*number, *token);
            Ok(finish(
                context.image,
                published,
                *newest_number,
                deleted,
                at,
            ))
        }
    }
}

/// Only what a catalog has is taken, and settings are checked as in any other request.
fn records(context: &Context<'_>, entries: &[Bytes]) -> Decided {
    let mut records = Vec::new();
    for entry in entries {
        let damaged = |error| invalid(format!("a record of the catalog is damaged: {error}"));
        records.extend(decode_batch(entry).or_else(damaged)?);
    }
    for record in &records {
        if let MetadataRecord::ConfigSet(ConfigSet { target, key, value }) = record {
            let checked = match (target, value) {
                (ConfigTarget::Broker(None), Some(value)) => {
                    context.validator.broker(None, key, value)
                }
                (ConfigTarget::Group(_), Some(_)) => Ok(()),
                _ => Err(format!("no catalog has this setting of {key}")),
            };
            checked.map_err(|why| RequestError::new(ErrorCode::InvalidConfig, why))?;
        } else if !matches!(
            record,
            MetadataRecord::AclCreated(_) | MetadataRecord::Quota(_)
        ) {
            return invalid("a catalog has no such record".to_owned());
        }
    }
    Ok(records)
}

fn take_topic(context: &Context<'_>, rng: &mut Rng, wanted: &CatalogTopic, at: Offset) -> Decided {
    let image = context.image;
    check_epochs(wanted)?;
    let mut draft = Draft::on(image);
    let topic_id = match image.topic_by_name(&wanted.name) {
        // Any client may have caused an internal topic by now. It only needs the epochs, which name the groups' objects.
        Some(topic) if topic.id == wanted.id || topic.name.is_internal() => {
            check_fit(topic, wanted)?;
            topic.id
        }
        Some(_) => {
            let message = format!(
                "topic {} exists, and is not the one of the bucket: delete it first",
                wanted.name
            );
            return Err(RequestError::new(ErrorCode::TopicAlreadyExists, message));
        }
        None => create(context, rng, wanted, &mut draft)?,
    };
    let topic = draft.image().topic(topic_id).expect("it is there by now");
    let partitions = Vec::from_iter(topic.identities());
    for (partition, (epoch, head)) in partitions.into_iter().zip(&wanted.partitions) {
        draft.change(partition, |state, _| {
            let highest = state.leader_epoch.max(*epoch);
            state.leader_epoch = LeaderEpoch(highest.0.saturating_add(1));
        });
        let Some(head) = head else { continue };
        // Replicas have deleted what is below the start that they know.
        let known = image.heads(partition).map(|it| it.committed.start);
        let start = known.map_or(head.start, |known| known.max(head.start));
        let heads = Box::new(Heads {
            committed: Head { start, ..*head },
            committed_at: at,
            published: None,
        });
        draft.add(MetadataRecord::Tier(TierRecord::Heads { partition, heads }));
    }
    Ok(draft.into_records())
}

fn check_epochs(wanted: &CatalogTopic) -> Decided<()> {
    let fits = |(epoch, head): &(LeaderEpoch, Option<Head>)| {
        let is_written_before = |it: Head| it.floor.epoch.max(it.last_epoch) <= *epoch;
        (0..MAX_EPOCH).contains(&epoch.0) && head.is_none_or(is_written_before)
    };
    if wanted.partitions.iter().all(fits) {
        return Ok(());
    }
    let name = &wanted.name;
    invalid(format!("topic {name} has impossible leader epochs"))
}

/// Whether a topic that exists can take the heads of `wanted`.
fn check_fit(topic: &TopicImage, wanted: &CatalogTopic) -> Decided<()> {
    let name = &topic.name;
    let Some(last) = wanted.partitions.iter().rposition(|it| it.1.is_some()) else {
        return Ok(());
    };
    if last >= topic.partitions.len() {
        let count = wanted.partitions.len();
        return invalid(format!("give topic {name} {count} partitions first"));
    }
    // The heads of a topic that is not tiered are swept, and empty heads would cut the log of one that is.
    let is_tiered = TopicTiering::is_on(&wanted.configs.iter().cloned().collect());
    if TopicTiering::is_on(&topic.configs) != is_tiered || topic.is_mirrored() {
        let key = TopicTiering::KEY;
        return invalid(format!(
            "in the bucket, topic {name} has {key}={is_tiered} and no mirror: make it so here first"
        ));
    }
    Ok(())
}

fn create(
    context: &Context<'_>,
    rng: &mut Rng,
    wanted: &CatalogTopic,
    draft: &mut Draft,
) -> Decided<TopicId> {
    if wanted.id == TopicId::ZERO || context.image.has_had_topic_id(wanted.id) {
        return invalid(format!(
            "this cluster has had a topic with the id of {}: recover into a new cluster",
            wanted.name
        ));
    }
    let configs = wanted.configs.iter().cloned();
    let topic = NewTopic {
        name: wanted.name.clone(),
        partitions: i32::try_from(wanted.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: wanted.replication_factor,
        assignments: Vec::new(),
        configs: configs.map(|(key, value)| (key, Some(value))).collect(),
    };
    for mut record in create_topic(context, rng, &topic)?.1 {
        if let MetadataRecord::PartitionCreated(partition) = &mut record {
            partition.topic_id = wanted.id;
        } else if let MetadataRecord::TopicCreated { topic_id, .. }
        | MetadataRecord::ConfigSet(ConfigSet {
            target: ConfigTarget::Topic(topic_id),
            ..
        }) = &mut record
        {
            *topic_id = wanted.id;
        }
        draft.add(record);
    }
    Ok(wanted.id)
}

fn finish(
    image: &MetadataImage,
    published: (u64, CatalogToken),
    newest_number: u64,
    deleted: &[TopicId],
    at: Offset,
) -> Vec<MetadataRecord> {
    let catalogs = TierRecord::Catalogs(Catalogs {
        number: published.0.max(newest_number),
        published: Some(published),
        ..Catalogs::default()
    });
    // The folder of a topic that lives here is never emptied.
    let gone = deleted.iter().filter(|it| image.topic(**it).is_none());
    let tombstones = gone.map(|topic_id| TierRecord::Deleted {
        topic_id: *topic_id,
        at: Some(at),
    });
    let records = std::iter::once(catalogs).chain(tombstones);
    records.map(MetadataRecord::Tier).collect()
}

fn invalid<T>(message: String) -> Decided<T> {
    Err(RequestError::new(ErrorCode::InvalidRequest, message))
}
