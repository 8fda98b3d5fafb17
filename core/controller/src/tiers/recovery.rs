//! The steps of `remote recover`, by which a stopped cluster takes the state of a catalog over.
//!
//! The heads count as unpublished, so nothing is uploaded or deleted before a catalog of this cluster has fenced the other one.

use bytes::Bytes;
use chronik_model::config::Teams;
use chronik_model::config::TopicTiering;
use chronik_model::gap::Gap;
use chronik_model::rng::Rng;
use chronik_model::tier::{
    CatalogPartitions, CatalogToken, CatalogTopic, Catalogs, Head, Heads, Recovery,
};
use chronik_model::{
    ErrorCode, IntoBTree, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};

use super::TierRecord;
use crate::configs::difference;
use crate::controller::Context;
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, TopicImage};
use crate::mirrors::{LogCut, MirrorRecord};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord, decode_batch};
use crate::request::{NewPartitions, NewTopic, RequestError};
use crate::topics::add_partitions;
use crate::topics_create::{check_configs, create_topic};

/// Leader epochs of a catalog lie below this one, so that they have room to rise.
pub(super) const MAX_EPOCH: i32 = i32::MAX / 2;
/// The same for its offsets, sizes and counts.
const MAX_COUNT: u64 = 1 << 61;
/// The cluster may have had elections after its last catalog, and clients and mirrors remember their epochs.
const LEADER_EPOCH_LEAP: i32 = 1_000;

pub(super) type Decided<T = Vec<MetadataRecord>> = Result<T, RequestError>;

/// `at` is where the records will be.
pub(super) fn decide(context: &Context<'_>, rng: &mut Rng, step: &Recovery, at: Offset) -> Decided {
    let catalogs = context.image.catalogs();
    let set = |catalogs| Ok(vec![MetadataRecord::Tier(TierRecord::Catalogs(catalogs))]);
    match step {
        Recovery::Begin => {
            let checked = context.validator.topic(TopicTiering::KEY, "true");
            checked.map_err(|why| RequestError::new(ErrorCode::InvalidConfig, why))?;
            let stop = TierRecord::Catalogs(Catalogs {
                is_stopped: true,
                ..catalogs.clone()
            });
            let leap = crate::producer_ids::leap(context, rng);
            let has_gaps = context.image.level() >= Gap::FORM.level();
            let records = std::iter::once(stop).chain(has_gaps.then_some(TierRecord::Recovering));
            Ok(records.map(MetadataRecord::Tier).chain(leap).collect())
        }
        Recovery::Gaps(gaps) => super::gaps::plan(context.image, gaps),
        // The answer to this step was lost.
        Recovery::Finish { number, token, .. }
            if !catalogs.is_stopped && catalogs.published == Some((*number, *token)) =>
        {
            set(catalogs.clone())
        }
        _ if !catalogs.is_stopped => invalid("no recovery is under way".to_owned()),
        Recovery::Records(entries) => records(context, entries),
        Recovery::Topic(topic) => take_topic(context, rng, topic, at),
        Recovery::Partitions(partitions) => {
            let mut draft = Draft::on(context.image);
            take_partitions(context, rng, &mut draft, partitions, at)?;
            Ok(draft.into_records())
        }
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
    // The command plans new gaps behind these.
    records.retain(|it| !matches!(it, MetadataRecord::Tier(TierRecord::Gaps { .. })));
    let mut teams = Teams::clone(context.image.teams());
    for record in &records {
        if let MetadataRecord::ConfigSet(ConfigSet { target, key, value }) = record {
            let checked = match (target, value) {
                (ConfigTarget::Broker(None), Some(value)) => {
                    context.validator.broker(None, key, value)
                }
                (ConfigTarget::Group(_) | ConfigTarget::Subscription(_), Some(_)) => Ok(()),
                (ConfigTarget::Team(name), Some(value)) => {
                    crate::teams::check_level(context.image)?;
                    teams.set(name, key, Some(value));
                    Ok(())
                }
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
    let mut checked = Teams::default();
    (teams.iter().try_for_each(|it| checked.put(it.clone()))).or_else(invalid)?;
    records.retain(|it| !crate::registry::lowers_floor(context.image, it));
    Ok(records)
}

fn take_topic(context: &Context<'_>, rng: &mut Rng, wanted: &CatalogTopic, at: Offset) -> Decided {
    let mut draft = Draft::on(context.image);
    let topic_id = match context.image.topic_by_name(&wanted.name) {
        // Any client may have caused an internal topic by now. It only needs the epochs, which name the groups' objects.
        Some(topic) if wanted.is(topic.id) || topic.name.is_internal() => {
            take_settings(context, topic, wanted, &mut draft)?;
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
    let partitions = CatalogPartitions {
        topic_id,
        first: PartitionIndex(0),
        partitions: wanted.partitions.clone(),
        replaced: Vec::new(),
    };
    take_partitions(context, rng, &mut draft, &partitions, at)?;
    Ok(draft.into_records())
}

/// A tiered topic gets the settings of the catalog. An older, shorter retention would delete what the bucket has.
fn take_settings(
    context: &Context<'_>,
    topic: &TopicImage,
    wanted: &CatalogTopic,
    draft: &mut Draft,
) -> Decided<()> {
    let (name, key) = (&topic.name, TopicTiering::KEY);
    if !TopicTiering::is_on(&wanted.configs.iter().cloned().into_btree()) {
        // Its heads are empty, and would cut the log of a tiered topic.
        let has_heads = wanted.partitions.iter().any(|it| it.1.is_some());
        if has_heads && context.image.is_tiered(topic) {
            return invalid(format!(
                "in the bucket, topic {name} has {key}=false: make it so here first"
            ));
        }
        return Ok(());
    }
    if topic.name.is_internal() {
        return invalid(format!(
            "topic {name} is tiered in the bucket, and here it is internal"
        ));
    }
    // What its replicas have reported was about other heads.
    if context.image.leaving(topic.id).is_some() {
        draft.add(super::leaving::cancel(topic));
    }
    let configs = check_configs(context, &new_topic(wanted))?;
    for set in difference(&ConfigTarget::Topic(topic.id), &topic.configs, &configs) {
        draft.add(MetadataRecord::ConfigSet(set));
    }
    Ok(())
}

fn take_partitions(
    context: &Context<'_>,
    rng: &mut Rng,
    draft: &mut Draft,
    wanted: &CatalogPartitions,
    at: Offset,
) -> Decided<()> {
    let ids = [wanted.topic_id, wanted.topic_id.successor()];
    let Some(topic) = ids.into_iter().find_map(|it| draft.image().topic(it)) else {
        return invalid(format!("there is no topic with the id {}", wanted.topic_id));
    };
    let (topic_id, first) = (topic.id, wanted.first.0);
    let is_tiered = TopicTiering::is_on(&topic.configs);
    let fits = |(epoch, head): &(LeaderEpoch, Option<Head>)| {
        let is_written_before = |it: Head| it.floor.epoch.max(it.last_epoch) <= *epoch;
        (0..MAX_EPOCH).contains(&epoch.0)
            && head.is_none_or(|it| is_possible(&it) && is_written_before(it))
    };
    let is_attached = draft.image().attachment(topic_id).is_some();
    if first < 0 || is_attached || !wanted.partitions.iter().all(fits) {
        let name = &topic.name;
        return invalid(format!(
            "topic {name} has impossible leader epochs or heads"
        ));
    }
    if !topic.name.is_internal() {
        let count = i32::try_from(wanted.partitions.len()).unwrap_or(i32::MAX);
        grow(context, rng, draft, topic_id, first.saturating_add(count))?;
    }
    for (index, (epoch, head)) in (first..i32::MAX).zip(&wanted.partitions) {
        let partition = TopicPartition {
            topic_id,
            partition: PartitionIndex(index),
        };
        let Some(state) = draft.image().partition(partition) else {
            break;
        };
        let next = state.leader_epoch.0.saturating_add(1);
        let leader_epoch = LeaderEpoch(next.max(epoch.0 + LEADER_EPOCH_LEAP));
        draft.change(partition, |state, _| state.leader_epoch = leader_epoch);
        if let Some(head) = head {
            let is_replaced = is_tiered && wanted.replaced.contains(&partition.partition);
            let cut_in = is_replaced.then_some(leader_epoch);
            take_head(draft, partition, *head, cut_in, at);
        }
    }
    Ok(())
}

/// With `cut_in` every replica gives up its log. A copy of a cluster writes other records under the same leader epochs, which
/// no follower would notice.
fn take_head(
    draft: &mut Draft,
    partition: TopicPartition,
    mut head: Head,
    cut_in: Option<LeaderEpoch>,
    at: Offset,
) {
    if let Some(leader_epoch) = cut_in {
        let end = Offset::ZERO;
        let cut = LogCut { leader_epoch, end };
        draft.add(MetadataRecord::Mirror(MirrorRecord::Cut { partition, cut }));
        if let Some(record) = super::gaps::behind_bucket(draft.image(), partition, head.end()) {
            draft.add(record);
        }
    } else if let Some(known) = draft.image().heads(partition) {
        // Replicas have deleted what is below the start that they know.
        head.start = head.start.max(known.committed.start);
    }
    let heads = Box::new(Heads {
        committed: head,
        committed_at: at,
        published: None,
    });
    draft.add(MetadataRecord::Tier(TierRecord::Heads { partition, heads }));
}

/// Adds partitions to a topic of the draft that has fewer than `new_total`.
pub(super) fn grow(
    context: &Context<'_>,
    rng: &mut Rng,
    draft: &mut Draft,
    topic_id: TopicId,
    new_total: i32,
) -> Decided<()> {
    let image = draft.image();
    let topic = image.topic(topic_id).expect("the caller has found it");
    if usize::try_from(new_total).unwrap_or(0) <= topic.partitions.len() {
        return Ok(());
    }
    let request = NewPartitions {
        name: topic.name.to_string(),
        new_total,
        assignments: None,
    };
    let context = Context { image, ..*context };
    let records = Vec::from_iter(add_partitions(&context, rng, &request, 0)?);
    for record in records {
        draft.add(record);
    }
    Ok(())
}

fn new_topic(wanted: &CatalogTopic) -> NewTopic {
    let configs = wanted.configs.iter().cloned();
    NewTopic {
        name: wanted.name.clone(),
        partitions: i32::try_from(wanted.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: wanted.replication_factor,
        assignments: Vec::new(),
        configs: configs.map(|(key, value)| (key, Some(value))).collect(),
    }
}

fn create(
    context: &Context<'_>,
    rng: &mut Rng,
    wanted: &CatalogTopic,
    draft: &mut Draft,
) -> Decided<TopicId> {
    let is_taken = |id| id == TopicId::ZERO || context.image.has_had_topic_id(id);
    if is_taken(wanted.id) || is_taken(wanted.id.successor()) {
        let message = format!(
            "this cluster has had a topic with the id of {}: recover into a new cluster",
            wanted.name
        );
        return Err(RequestError::new(ErrorCode::DuplicateResource, message));
    }
    let (topic, id) = (new_topic(wanted), wanted.recovered_id());
    for mut record in create_topic(context, rng, &topic)?.1 {
        if let MetadataRecord::PartitionCreated(partition) = &mut record {
            partition.topic_id = id;
        } else if let MetadataRecord::TopicCreated { topic_id, .. }
        | MetadataRecord::ConfigSet(ConfigSet {
            target: ConfigTarget::Topic(topic_id),
            ..
        }) = &mut record
        {
            *topic_id = id;
        }
        draft.add(record);
    }
    Ok(id)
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

/// Whether a log can have this head, and go on from it. Anybody with the bucket's keys can write a catalog.
pub(super) fn is_possible(head: &Head) -> bool {
    let (all, oldest) = (head.all, head.oldest);
    let offsets = [
        head.start,
        all.end,
        oldest.end,
        head.clean_end,
        head.exclusive_end,
    ];
    let counts = [head.revision, all.bytes, oldest.bytes, head.floor.number];
    let counts = offsets
        .map(|it| it.0.cast_unsigned())
        .into_iter()
        .chain(counts);
    counts.max() < Some(MAX_COUNT) && (-1..MAX_EPOCH).contains(&head.last_epoch.0)
}

pub(super) fn invalid<T>(message: String) -> Decided<T> {
    Err(RequestError::new(ErrorCode::InvalidRequest, message))
}
