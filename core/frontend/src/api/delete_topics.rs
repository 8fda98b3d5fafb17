//! DeleteTopics (API 20), v1 to v6: each topic succeeds or fails on its own.
//!
//! - By name; v6 also by id (KIP-516), and then it answers with both. A topic that is named both
//!   ways, or neither, is INVALID_REQUEST.
//! - `delete.topic.enable=false` is TOPIC_DELETION_DISABLED, a code that v3 brought; before that it
//!   is INVALID_REQUEST. v5 adds messages.
//! - The topic of the schema registry is POLICY_VIOLATION, unless `chronik.registry.topic.delete.enable` is true.
//! - So is a topic whose table does not get all its records. The answer waits for the table's writer.

use chronik_controller::{
    ControllerReply, ControllerRequest, DeleteTopics, DeletedTopic, RequestError, TopicRef,
};
use chronik_messages::error_code::refusal;
use chronik_model::rights::Operation::{Delete, Describe};
use chronik_model::{ErrorCode, TopicId};
use chronik_protocol::messages::delete_topics_request::DeleteTopicState;
use chronik_protocol::messages::delete_topics_response::DeletableTopicResult;
use chronik_protocol::messages::{
    DeleteTopicsRequest, DeleteTopicsResponse, TopicName, topic_id, uuid,
};
use chronik_security::authorizer::Resource;

use super::access::not_allowed;
use super::support::{ReplyTo, decode, results, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

const FIRST_VERSION_BY_ID: i16 = 6;
const FIRST_VERSION_WITH_DELETION_DISABLED: i16 = 3;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DeleteTopicsRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let (mut topics, mut refused): (Vec<TopicRef>, _) = if reply_to.version >= FIRST_VERSION_BY_ID {
        sort_out(body.topics)
    } else {
        let names = body
            .topic_names
            .into_iter()
            .map(|name| TopicRef::Name(name.to_string()));
        (names.collect(), Vec::new())
    };
    topics.retain(|topic| {
        let answer = forbidden(context, topic);
        answer.map(|answer| refused.push(answer)).is_none()
    });
    let delete = DeleteTopics {
        topics: topics.clone(),
    };
    Ok(Outcome::Controller(
        ControllerRequest::DeleteTopics(delete),
        Box::new(move |context, reply| {
            let deleted = results(reply, topics, |reply| {
                if let ControllerReply::DeleteTopics(results) = reply {
                    Some(results)
                } else {
                    None
                }
            })?;
            let deleted = deleted.into_iter().map(|(topic, result)| {
                let result = result.map_err(|error| with_table_reason(context, &topic, error));
                answer(reply_to.version, topic, result)
            });
            let responses = refused.into_iter().chain(deleted).collect();
            reply_to.encode(&DeleteTopicsResponse::default().with_responses(responses))
        }),
    ))
}

/// The answer for a topic that the client may not delete. It tells of the topic only if the client may describe it.
fn forbidden(context: &Context<'_>, topic: &TopicRef) -> Option<DeletableTopicResult> {
    let image = &context.view.image;
    let may_delete_all = context.has(Delete, Resource::CLUSTER);
    let may_describe = |name: &str| may_delete_all || context.has(Describe, Resource::topic(name));
    let refused = not_allowed(ErrorCode::TopicAuthorizationFailed);
    let (name, id, error) = match topic {
        TopicRef::Name(name) => {
            if !may_delete_all && !context.allows(Describe, Resource::topic(name)) {
                (Some(name.as_str()), TopicId::ZERO, refused)
            } else if context.allows_by_cluster(Delete, name) {
                return None;
            } else if image.topic_by_name(name).is_some() {
                (Some(name.as_str()), TopicId::ZERO, refused)
            } else {
                let unknown = refusal(ErrorCode::UnknownTopicOrPartition, "there is no such topic");
                (Some(name.as_str()), TopicId::ZERO, unknown)
            }
        }
        TopicRef::Id(id) => match image.topic(*id).map(|topic| topic.name.as_str()) {
            Some(name) if context.allows_by_cluster(Delete, name) => return None,
            Some(name) => (may_describe(name).then_some(name), *id, refused),
            None if may_delete_all => return None,
            // The controller may know a topic that this node could not check.
            None => {
                let unknown = refusal(ErrorCode::UnknownTopicId, "no topic has this id");
                (None, *id, unknown)
            }
        },
    };
    let name = name.map(|name| TopicName(text(name)));
    Some(respond(name, id, &Err::<(), _>(error)))
}

/// Adds what the writer of the topic's table has answered, which the controller may not tell everybody.
fn with_table_reason(
    context: &Context<'_>,
    topic: &TopicRef,
    mut error: RequestError,
) -> RequestError {
    let image = &context.view.image;
    let topic = match topic {
        TopicRef::Name(name) => image.topic_by_name(name),
        TopicRef::Id(id) => image.topic(*id),
    };
    let state = topic.map(|it| super::table::visible(context, it));
    let state =
        state.filter(|it| error.code == ErrorCode::PolicyViolation && it.answered == it.asked);
    if let Some(refusal) = state.and_then(|it| it.refusal) {
        error.message = format!("{}. The cause: {}", error.message, refusal.reason);
    }
    error
}

/// The topics to ask for, and the answers to those that are named both ways.
fn sort_out(topics: Vec<DeleteTopicState>) -> (Vec<TopicRef>, Vec<DeletableTopicResult>) {
    let mut clear = Vec::with_capacity(topics.len());
    let mut ambiguous = Vec::new();
    for topic in topics {
        match (topic.name, topic_id(topic.topic_id)) {
            (Some(name), TopicId::ZERO) => clear.push(TopicRef::Name(name.to_string())),
            (None, id) => clear.push(TopicRef::Id(id)),
            (Some(name), id) => {
                let error = refusal(ErrorCode::InvalidRequest, "give a topic's name or its id");
                ambiguous.push(respond(Some(name), id, &Err::<(), _>(error)));
            }
        }
    }
    (clear, ambiguous)
}

fn answer(
    version: i16,
    topic: TopicRef,
    result: Result<DeletedTopic, RequestError>,
) -> DeletableTopicResult {
    let (name, id) = match (&result, topic) {
        (Ok(deleted), _) => (Some(deleted.name.clone()), deleted.topic_id),
        (Err(_), TopicRef::Name(name)) => (Some(name), TopicId::ZERO),
        (Err(_), TopicRef::Id(id)) => (None, id),
    };
    let result = result.map_err(|error| known_to(version, error));
    respond(name.map(|name| TopicName(text(name))), id, &result)
}

fn known_to(version: i16, mut error: RequestError) -> RequestError {
    let too_new = version < FIRST_VERSION_WITH_DELETION_DISABLED;
    if too_new && error.code == ErrorCode::TopicDeletionDisabled {
        error.code = ErrorCode::InvalidRequest;
    }
    error
}

fn respond<T>(
    name: Option<TopicName>,
    id: TopicId,
    result: &Result<T, RequestError>,
) -> DeletableTopicResult {
    let (code, message) = verdict(result);
    DeletableTopicResult::default()
        .with_name(name)
        .with_topic_id(uuid(id))
        .with_error_code(code)
        .with_error_message(message)
}
