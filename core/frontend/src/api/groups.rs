//! What the APIs of groups share: which partition of `__consumer_offsets` a group belongs to, and
//! the way of a question to the coordinator of that partition.
//!
//! - Without the topic, and where another broker leads the partition, the answer is
//!   NOT_COORDINATOR, which every client takes for "look the coordinator up again"; FindCoordinator
//!   then creates the topic.
//! - Ids are at most 32,767 bytes long, which the decoder sees to: keys of records hold no more.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_coordinator::{GroupRequest, GroupResponse};
use chronik_messages::{ClusterView, OFFSETS_TOPIC, PartitionAnswer, Permissions, error_code};
use chronik_model::batch::partition_for_group;
use chronik_model::rights::Operation;
use chronik_model::{ErrorCode, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::{GroupId, StrBytes};
use chronik_security::authorizer::Resource;

use super::{Context, HandlerError, Outcome, support};

/// The partition of `__consumer_offsets` that owns a group, if this broker leads it.
///
/// # Errors
/// NOT_COORDINATOR.
pub(super) fn owner(view: &ClusterView, group_id: &str) -> Result<TopicPartition, ErrorCode> {
    let led = || {
        let topic = support::find_topic(view, TopicRef::Name(OFFSETS_TOPIC))?;
        let index = partition_for_group(group_id, topic.partitions.len());
        support::led_partition(view, topic, index)
    };
    led().map_err(error_code::of_coordinator)
}

/// Takes the response that fits a request.
pub(super) type Pick<T> = fn(GroupResponse) -> Option<T>;

/// A code with its message, which may be empty.
pub(super) type Refusal = (ErrorCode, String);

/// A question about one group, or the code that refuses it.
pub(super) type GroupQuestion = (GroupId, Result<GroupRequest, ErrorCode>);

/// Asks about one group, on which the client must have `needed`.
pub(super) fn ask<T: 'static>(
    context: &Context<'_>,
    needed: Operation,
    question: GroupQuestion,
    pick: Pick<T>,
    finish: impl FnOnce(Result<T, ErrorCode>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    ask_each(context, needed, vec![question], pick, move |answers| {
        let answer = answers.into_iter().next();
        finish(answer.ok_or(HandlerError::UnexpectedAnswer)?.1)
    })
}

/// The groups of a request, each once: a small request would get very large answers otherwise.
pub(super) fn once(group_ids: Vec<GroupId>) -> impl Iterator<Item = GroupId> {
    let mut seen = BTreeSet::new();
    let groups = group_ids.into_iter();
    groups.filter(move |group_id| seen.insert(group_id.clone()))
}

/// Asks about several groups; `finish` gets one answer for each, in their order. The client must have `needed` on each.
pub(super) fn ask_each<T: 'static>(
    context: &Context<'_>,
    needed: Operation,
    questions: Vec<GroupQuestion>,
    pick: Pick<T>,
    finish: impl FnOnce(Vec<(GroupId, Result<T, ErrorCode>)>) -> Result<Bytes, HandlerError>
    + Send
    + 'static,
) -> Result<Outcome, HandlerError> {
    let checked = questions.into_iter().map(|(group_id, request)| {
        let allowed = context.require(needed, Resource::group(&group_id));
        (group_id, allowed.and(request))
    });
    ask_allowed(context, checked.collect(), pick, finish)
}

/// The same for a client whose rights are checked.
pub(super) fn ask_allowed<T: 'static>(
    context: &Context<'_>,
    questions: Vec<GroupQuestion>,
    pick: Pick<T>,
    finish: impl FnOnce(Vec<(GroupId, Result<T, ErrorCode>)>) -> Result<Bytes, HandlerError>
    + Send
    + 'static,
) -> Result<Outcome, HandlerError> {
    let mut requests = Vec::new();
    let mut slots = Vec::with_capacity(questions.len());
    for (group_id, request) in questions {
        let request = request.and_then(|request| {
            let partition = owner(context.view, &group_id)?;
            Ok((partition, Box::new(request)))
        });
        slots.push((group_id, request.map(|request| requests.push(request))));
    }
    let after = move |answers: Vec<PartitionAnswer>| {
        let mut answers = answers.into_iter();
        let mut answered = Vec::with_capacity(slots.len());
        for (group_id, slot) in slots {
            let answer = match slot {
                Err(refused) => Err(refused),
                Ok(()) => read(answers.next(), pick)?,
            };
            answered.push((group_id, answer));
        }
        assert!(answers.next().is_none(), "more answers than questions");
        finish(answered)
    };
    if requests.is_empty() {
        return Ok(Outcome::Reply(after(Vec::new())?));
    }
    Ok(Outcome::Groups(
        requests,
        Box::new(move |_, answers| after(answers)),
    ))
}

/// One question for each coordinator of this broker.
pub(super) fn to_all(
    view: &ClusterView,
    request: &GroupRequest,
) -> Vec<(TopicPartition, Box<GroupRequest>)> {
    support::to_each_led(view, OFFSETS_TOPIC, request)
}

/// The lists of all coordinators as one, or why one is missing. A coordinator that is not here any more has nothing to add.
pub(super) fn merge<T>(
    answers: Vec<PartitionAnswer>,
    pick: Pick<Vec<T>>,
) -> Result<Result<Vec<T>, ErrorCode>, HandlerError> {
    let mut all = Vec::new();
    for answer in answers {
        match read(Some(answer), pick)? {
            Ok(groups) => all.extend(groups),
            Err(ErrorCode::NotCoordinator) => {}
            Err(error) => return Ok(Err(error)),
        }
    }
    Ok(Ok(all))
}

/// What a coordinator said, or why it said nothing.
pub(super) fn read<T>(
    answer: Option<PartitionAnswer>,
    pick: Pick<T>,
) -> Result<Result<T, ErrorCode>, HandlerError> {
    let answer = answer.ok_or(HandlerError::UnexpectedAnswer)?;
    if let PartitionAnswer::Failed(error) = answer {
        assert!(!error.is_none(), "a refusal would read as a success");
        return Ok(Err(error_code::of_coordinator(error)));
    }
    let PartitionAnswer::Group(response) = answer else {
        return Err(HandlerError::UnexpectedAnswer);
    };
    if let GroupResponse::Unavailable(error) = *response {
        return Ok(Err(error));
    }
    pick(*response)
        .map(Ok)
        .ok_or(HandlerError::UnexpectedAnswer)
}

/// What the coordinator has said, or why it has said nothing.
pub(super) fn flatten<T>(answer: Result<Result<T, Refusal>, ErrorCode>) -> Result<T, Refusal> {
    answer.unwrap_or_else(|error| Err((error, String::new())))
}

/// A group is described only to those who may describe all of its topics.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED.
pub(super) fn check_visible<'a>(
    permissions: &Permissions,
    mut topics: impl Iterator<Item = &'a str>,
) -> Result<(), Refusal> {
    if topics.all(|topic| permissions.has(Operation::Describe, Resource::topic(topic))) {
        return Ok(());
    }
    let message = "the group has topics that the client may not describe".to_owned();
    Err((ErrorCode::TopicAuthorizationFailed, message))
}

/// `authorized_operations` of a group.
pub(super) fn operations(permissions: &Permissions, is_asked: bool, group_id: &str) -> i32 {
    if is_asked {
        permissions.operations(Resource::group(group_id))
    } else {
        support::OPERATIONS_NOT_ASKED
    }
}

/// Refuses the empty group id, which is no group but for offsets without members.
pub(super) fn named(group_id: &GroupId, request: GroupRequest) -> Result<GroupRequest, ErrorCode> {
    if group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(request)
}

/// Client id and host of whoever asks, as groups describe their members.
pub(super) fn client_of(context: &Context<'_>, client_id: Option<&str>) -> (String, String) {
    let host = format!("/{}", context.client.host);
    (client_id.unwrap_or_default().to_owned(), host)
}

/// A string that the generated structs share with the request's frame, on its own.
pub(super) fn owned(text: Option<StrBytes>) -> Option<String> {
    text.map(|text| text.to_string())
}
