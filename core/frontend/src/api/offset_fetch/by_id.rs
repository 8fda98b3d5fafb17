//! Versions that name topics by id.

use std::collections::BTreeSet;

use chronik_coordinator::{FetchOffsets, FetchedTopic, GroupRequest};
use chronik_model::rights::Operation::Describe;
use chronik_model::{ErrorCode, TopicId};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::GroupId;
use chronik_protocol::offsets::{
    ById, FetchGroup, FetchRequest, FetchedGroup, FetchedPartition, encode_fetch_response,
};

use super::{NO_EPOCH, NO_OFFSET, PICK, Sight, Wanted, fence};
use crate::api::groups::{GroupQuestion, ask_each};
use crate::api::support::{ReplyTo, find_topic, text};
use crate::api::{Context, HandlerError, Outcome, Request};

/// A topic of a request by id, and whether the coordinator is asked for it.
struct Identified {
    topic_id: TopicId,
    partitions: Vec<i32>,
    is_known: bool,
}

pub(super) fn many(context: &Context<'_>, request: &Request<'_>) -> Result<Outcome, HandlerError> {
    let body = FetchRequest::decode(request.body)?;
    let reply = ReplyTo::new(request);
    let require_stable = body.require_stable;
    let mut whole = BTreeSet::new();
    let groups = body.groups.into_iter();
    let (questions, asked): (Vec<_>, Vec<_>) = groups
        .filter(|group| group.topics.is_some() || whole.insert(group.group_id))
        .map(|group| question(context, group, require_stable, reply.version))
        .unzip();
    let sights = Sight::of_each(context, &questions);
    ask_each(context, Describe, questions, PICK, move |answers| {
        let groups = answers.into_iter().zip(asked).zip(sights);
        let groups = groups.map(|(((group_id, answer), asked), sight)| {
            let (error, found) = sight.found(answer);
            let topics = error.is_none().then(|| topics(found, asked));
            FetchedGroup {
                group_id: group_id.to_string(),
                error,
                topics: topics.unwrap_or_default(),
            }
        });
        reply.frame(&encode_fetch_response(&groups.collect::<Vec<_>>()))
    })
}

fn question(
    context: &Context<'_>,
    group: FetchGroup<'_>,
    require_stable: bool,
    api_version: i16,
) -> (GroupQuestion, Option<Vec<Identified>>) {
    let mut wanted: Wanted = group.topics.is_some().then(Vec::new);
    let asked = group.topics.map(|topics| {
        let topics = topics.into_iter().map(|(topic_id, partitions)| {
            let topic = find_topic(context.view, TopicRef::Id(topic_id)).ok();
            if let (Some(topic), Some(wanted)) = (topic, &mut wanted) {
                wanted.push((topic.name.to_string(), partitions.clone()));
            }
            Identified {
                topic_id,
                partitions,
                is_known: topic.is_some(),
            }
        });
        topics.collect()
    });
    let fetch = FetchOffsets {
        group_id: group.group_id.to_owned(),
        fence: fence(group.member_id.map(str::to_owned), group.member_epoch),
        topics: wanted,
        require_stable,
        api_version,
    };
    let group_id = GroupId(text(group.group_id));
    ((group_id, Ok(GroupRequest::FetchOffsets(fetch))), asked)
}

/// The topics that were asked for, in their order, or all that there are. A topic that was deleted meanwhile is as
/// unknown as one that was deleted before.
fn topics(found: Vec<FetchedTopic>, asked: Option<Vec<Identified>>) -> Vec<ById<FetchedPartition>> {
    let of = |topic: FetchedTopic| {
        let partitions = topic.partitions.into_iter().map(|found| FetchedPartition {
            index: found.partition,
            offset: found.offset.0,
            leader_epoch: found.leader_epoch,
            metadata: found.metadata,
            error: found.error,
        });
        (topic.topic_id, partitions.collect())
    };
    let mut found = found.into_iter();
    let Some(asked) = asked else {
        // Without an id there is no way to name it.
        let found = found.filter(|topic| topic.topic_id != TopicId::ZERO);
        return found.map(of).collect();
    };
    let topics = asked.into_iter().map(|asked| {
        let topic = if asked.is_known { found.next() } else { None };
        match topic {
            Some(topic) if topic.topic_id == asked.topic_id => of(topic),
            Some(_) | None => {
                let unknown = asked.partitions.into_iter().map(|index| FetchedPartition {
                    index,
                    offset: NO_OFFSET.0,
                    leader_epoch: NO_EPOCH,
                    metadata: String::new(),
                    error: ErrorCode::UnknownTopicId,
                });
                (asked.topic_id, unknown.collect())
            }
        }
    });
    topics.collect()
}
