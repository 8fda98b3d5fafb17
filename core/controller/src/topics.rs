//! DeleteTopics and CreatePartitions.

use std::collections::BTreeSet;

use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicId};

use crate::controller::{Context, Outcome};
use crate::image::TopicImage;
use crate::placement::{check_assignment, partition_records, place};
use crate::record::MetadataRecord;
use crate::registry;
use crate::replica_room::ReplicaRoom;
use crate::request::{
    ControllerReply, CreatePartitions, DeleteTopics, DeletedTopic, NewPartitions, RequestError,
    TopicRef,
};
use crate::tables::before_growth;
use crate::teams::TeamRoom;
use crate::topics_create::{MAX_PARTITIONS_PER_REQUEST, check_partition_limit, once_each};

/// Deletes what can be deleted; each topic succeeds or fails on its own.
pub(crate) fn delete_topics(context: &Context<'_>, request: &DeleteTopics) -> Outcome {
    let mut deleted = BTreeSet::new();
    let mut results = Vec::with_capacity(request.topics.len());
    for (topic, is_repeated) in once_each(&request.topics, |topic| topic) {
        let result = if is_repeated {
            Err(RequestError::new(
                ErrorCode::InvalidRequest,
                "the topic is named more than once",
            ))
        } else {
            delete_topic(context, topic, &mut deleted)
        };
        results.push((topic.clone(), result));
    }
    let gap = deleted.iter().find_map(|it| registry::gap(context, *it));
    let records = deleted
        .into_iter()
        .map(|topic_id| MetadataRecord::TopicDeleted { topic_id });
    Outcome {
        records: records.chain(gap).collect(),
        reply: ControllerReply::DeleteTopics(results),
    }
}

fn delete_topic(
    context: &Context<'_>,
    topic: &TopicRef,
    deleted: &mut BTreeSet<TopicId>,
) -> Result<DeletedTopic, RequestError> {
    if !context.settings.delete_topic_enable {
        let message = "topics can not be deleted: delete.topic.enable is false";
        return Err(RequestError::new(ErrorCode::TopicDeletionDisabled, message));
    }
    let topic = find(context, topic)?;
    registry::check_deletion(context, topic)?;
    if !deleted.insert(topic.id) {
        let message = format!("topic {} is named both by name and by id", topic.name);
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(DeletedTopic {
        name: topic.name.to_string(),
        topic_id: topic.id,
    })
}

fn find<'a>(context: &Context<'a>, topic: &TopicRef) -> Result<&'a TopicImage, RequestError> {
    let (found, code, what) = match topic {
        TopicRef::Name(name) => (
            context.image.topic_by_name(name),
            ErrorCode::UnknownTopicOrPartition,
            format!("topic {name} does not exist"),
        ),
        TopicRef::Id(TopicId::ZERO) => {
            let message = "neither a topic name nor a topic id is given";
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        TopicRef::Id(topic_id) => (
            context.image.topic(*topic_id),
            ErrorCode::UnknownTopicId,
            format!("there is no topic with id {topic_id}"),
        ),
    };
    found
        .map(|topic| &**topic)
        .ok_or_else(|| RequestError::new(code, what))
}

/// Adds partitions where that is possible; each topic succeeds or fails on its own.
pub(crate) fn create_partitions(
    context: &Context<'_>,
    rng: &mut Rng,
    request: &CreatePartitions,
) -> Outcome {
    let (mut records, mut partitions) = (Vec::new(), 0);
    let mut results = Vec::with_capacity(request.topics.len());
    let (mut room, mut teams) = (ReplicaRoom::OF_BROKERS, TeamRoom::default());
    for (topic, is_repeated) in once_each(&request.topics, |topic| &topic.name) {
        let added = if is_repeated {
            let message = format!("topic {} is named more than once", topic.name);
            Err(RequestError::new(ErrorCode::InvalidRequest, message))
        } else {
            check_own(context, &topic.name)
                .and_then(|()| add_partitions(context, rng, topic, partitions))
        };
        let result = added.and_then(|added| {
            let added = Vec::from_iter(added);
            let nodes = added.iter().filter_map(|record| {
                let MetadataRecord::PartitionCreated(created) = record else {
                    return None;
                };
                Some(&created.state.replicas)
            });
            let total = |key: &str| (key == "partitions").then(|| topic.new_total.to_string());
            teams.check(context.image, &topic.name, added.len(), total)?;
            room.take(context, nodes.flatten())?;
            teams.take(context.image, &topic.name, added.len());
            partitions += added.len();
            if !request.validate_only {
                records.extend(before_growth(context.image, &topic.name));
                records.extend(added);
            }
            Ok(())
        });
        results.push((topic.name.clone(), result));
    }
    Outcome {
        records,
        reply: ControllerReply::CreatePartitions(results),
    }
}

fn check_own(context: &Context<'_>, name: &str) -> Result<(), RequestError> {
    let topic = context.image.topic_by_name(name);
    if topic.is_some_and(|it| context.image.attachment(it.id).is_some()) {
        let message = format!("topic {name} is attached: add partitions at its source");
        return Err(RequestError::new(ErrorCode::PolicyViolation, message));
    }
    if !topic.is_some_and(|it| it.is_mirrored()) {
        return Ok(());
    }
    let message = format!("topic {name} is mirrored: add partitions at its source, or promote it");
    Err(RequestError::new(ErrorCode::PolicyViolation, message))
}

/// The records of the new partitions; `before` of them the request creates already.
pub(crate) fn add_partitions<'a>(
    context: &Context<'a>,
    rng: &mut Rng,
    request: &NewPartitions,
    before: usize,
) -> Result<impl ExactSizeIterator<Item = MetadataRecord> + use<'a>, RequestError> {
    let topic = context.image.topic_by_name(&request.name).ok_or_else(|| {
        let message = format!("topic {} does not exist", request.name);
        RequestError::new(ErrorCode::UnknownTopicOrPartition, message)
    })?;
    if topic.name.is_internal() {
        // Kafka takes it, and loses what it coordinates with its next restart.
        let message = "its partitions can not be more: their number says which of them has a group or a transactional id";
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let current = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let added = check_total(topic, current, request.new_total)?;
    let before = i32::try_from(before).unwrap_or(i32::MAX);
    if before.saturating_add(added) > MAX_PARTITIONS_PER_REQUEST {
        let message = format!("a request can create {MAX_PARTITIONS_PER_REQUEST} partitions");
        return Err(RequestError::new(ErrorCode::PolicyViolation, message));
    }
    // As many replicas as the first partition has.
    let first = topic.partitions.first();
    let (replicas, is_short) = first.map_or((1, false), |it| (it.target().len(), it.is_short));
    let assignments = match &request.assignments {
        None => place(
            context,
            rng,
            added,
            i16::try_from(replicas).unwrap_or(i16::MAX),
        )?,
        Some(chosen) => {
            check_assignments(context, current, added, replicas, chosen)?;
            chosen.clone()
        }
    };
    assert_eq!(
        i32::try_from(assignments.len()),
        Ok(added),
        "each new partition has replicas"
    );
    Ok(partition_records(
        context.image,
        topic.id,
        current,
        assignments,
        is_short,
        context.image.wanted_isr(topic),
    ))
}

/// How many partitions are to be added.
fn check_total(topic: &TopicImage, current: i32, new_total: i32) -> Result<i32, RequestError> {
    check_partition_limit(new_total)?;
    let invalid = |message| Err(RequestError::new(ErrorCode::InvalidPartitions, message));
    if new_total == current {
        return invalid(format!(
            "topic {} has {current} partitions already",
            topic.name
        ));
    }
    if new_total < current {
        return invalid(format!(
            "topic {} has {current} partitions, which can not be reduced to {new_total}",
            topic.name
        ));
    }
    Ok(new_total - current)
}

fn check_assignments(
    context: &Context<'_>,
    current: i32,
    added: i32,
    replicas: usize,
    chosen: &[Vec<NodeId>],
) -> Result<(), RequestError> {
    if i32::try_from(chosen.len()) != Ok(added) {
        let message = format!("{} assignments for {added} new partitions", chosen.len());
        return Err(RequestError::new(
            ErrorCode::InvalidReplicaAssignment,
            message,
        ));
    }
    for (partition, nodes) in (current..).map(PartitionIndex).zip(chosen) {
        check_assignment(context.image, partition, nodes, replicas)?;
    }
    Ok(())
}
