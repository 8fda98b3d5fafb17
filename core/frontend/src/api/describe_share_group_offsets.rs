//! DescribeShareGroupOffsets (API 90), v0 to v1 (KIP-932): the start offsets of share groups.
//!
//! - v1 adds the lag (KIP-1226). A partition whose leader does not answer has an error, and still its start offset.
//! - An unknown group, topic or partition has the start offset -1 and no error.
//! - Without topics the request stands for all that the group has and the client may describe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_controller::MetadataImage;
use chronik_coordinator::{GroupResponse, ShareGroupRequest, ShareGroupResponse, SharePosition};
use chronik_messages::Permissions;
use chronik_model::rights::Operation::Describe;
use chronik_model::{ErrorCode, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::GroupId;
use chronik_protocol::share::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, DescribedGroup,
    DescribedPartition, DescribedTopic, OffsetsTopic,
};
use chronik_security::authorizer::Resource;

use super::groups::ask_each;
use super::share_groups::{explain, question};
use super::support::{ReplyTo, decode, pick, text};
use super::{Context, HandlerError, Outcome, Request};

type Positions = BTreeMap<TopicPartition, SharePosition>;

/// A topic of the request, with its id or why it has none.
type Named = (OffsetsTopic, Result<TopicId, ErrorCode>);

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let mut body: DescribeShareGroupOffsetsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    // A small request would get very large answers otherwise.
    let mut seen = BTreeSet::new();
    body.groups.retain(|it| seen.insert(it.group_id.clone()));
    let (mut questions, mut named) = (Vec::new(), Vec::new());
    for group in body.groups {
        let topics = group.topics.map(|topics| resolve(context, topics));
        let wanted = topics.as_deref().map(partitions);
        let describe = Ok(ShareGroupRequest::DescribeOffsets(wanted));
        let group_id = GroupId(text(group.group_id));
        questions.push(question(context.view, group_id, describe));
        named.push(topics);
    }
    let (image, permissions) = (Arc::clone(&context.view.image), context.permissions());
    let pick = pick!(GroupResponse::Share(ShareGroupResponse::Offsets(found)) => found);
    ask_each(context, Describe, questions, pick, move |answers| {
        let groups = answers.into_iter().zip(named);
        let groups = groups.map(|((group_id, answer), named)| {
            let error = answer.as_ref().err().copied().unwrap_or(ErrorCode::None);
            let topics = answer.map(|found| match named {
                Some(named) => named.into_iter().map(|it| topic(it, &found)).collect(),
                None => all_topics(&image, &permissions, &found),
            });
            DescribedGroup {
                group_id: group_id.to_string(),
                topics: topics.unwrap_or_default(),
                error_code: error.code(),
                error_message: explain(error),
            }
        });
        reply.encode(&DescribeShareGroupOffsetsResponse {
            throttle_time_ms: 0,
            groups: groups.collect(),
        })
    })
}

/// As in Kafka, unknown topics follow the known ones, and refused ones come last.
fn resolve(context: &Context<'_>, topics: Vec<OffsetsTopic>) -> Vec<Named> {
    let named = topics.into_iter().map(|topic| {
        let found = context.topic(Describe, TopicRef::Name(&topic.topic_name));
        (topic, found.map(|it| it.id))
    });
    let mut named: Vec<Named> = named.collect();
    named.sort_by_key(|(_, id)| id.err().map(ErrorCode::code));
    named
}

fn partitions(named: &[Named]) -> Vec<TopicPartition> {
    let known = named.iter().filter_map(|(it, id)| Some((it, id.ok()?)));
    let all = known.flat_map(|(it, id)| it.partitions.iter().map(move |at| partition(id, *at)));
    all.collect()
}

fn all_topics(
    image: &MetadataImage,
    rights: &Permissions,
    found: &Positions,
) -> Vec<DescribedTopic> {
    let mut by_id: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for it in found.keys() {
        by_id.entry(it.topic_id).or_default().push(it.partition.0);
    }
    let topics = by_id.into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = image.topic(topic_id)?.name.to_string();
        let is_visible = rights.has(Describe, Resource::topic(&topic_name));
        let wanted = OffsetsTopic {
            topic_name,
            partitions,
        };
        is_visible.then(|| topic((wanted, Ok(topic_id)), found))
    });
    let mut topics: Vec<DescribedTopic> = topics.collect();
    topics.sort_unstable_by(|one, other| one.topic_name.cmp(&other.topic_name));
    topics
}

fn topic((wanted, id): Named, found: &Positions) -> DescribedTopic {
    let refusal = id.err();
    let refusal = refusal.filter(|error| *error == ErrorCode::TopicAuthorizationFailed);
    let topic_id = id.unwrap_or(TopicId::ZERO);
    let partitions = wanted.partitions.into_iter().map(|index| {
        let position = found.get(&partition(topic_id, index));
        let lag = position.and_then(|it| it.lag).unwrap_or(Ok(-1));
        let error = refusal.or_else(|| lag.err()).unwrap_or(ErrorCode::None);
        DescribedPartition {
            partition_index: index,
            start_offset: (position.and_then(|it| it.start_offset)).map_or(-1, |it| it.0),
            // Kafka says 0 where no leader has read the state.
            leader_epoch: position.map_or(0, |it| it.leader_epoch.0.max(0)),
            lag: lag.unwrap_or(-1),
            error_code: error.code(),
            error_message: explain(error),
            ..DescribedPartition::default()
        }
    });
    DescribedTopic {
        topic_name: wanted.topic_name,
        topic_id,
        partitions: partitions.collect(),
    }
}

const fn partition(topic_id: TopicId, index: i32) -> TopicPartition {
    TopicPartition {
        topic_id,
        partition: PartitionIndex(index),
    }
}
