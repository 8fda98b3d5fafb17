//! Search (API 10005, Chronik's own), v0: asks the search index of a partition which offsets may have a hit.
//!
//! The host has the index. Both bodies are its business, but for the topic, which the client must be allowed to read:
//! `chronik_search::index::Question` and `Answer`.

use bytes::Bytes;
use chronik_messages::PartitionAnswer;
use chronik_model::TopicId;
use chronik_model::rights::Operation::Read;
use chronik_protocol::TopicRef;

use super::support::ReplyTo;
use super::{Context, HandlerError, Outcome, Request};

/// The host reads no longer question.
const MAX_QUESTION_BYTES: usize = 256 << 10;

/// The part of a question that decides who may ask it.
#[derive(serde::Deserialize)]
struct About {
    topic_id: [u8; 16],
}

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    if context.view.authorizer.is_some() && !may_read(context, request.body) {
        // The client scans instead, and its Fetch is refused in words that it knows.
        return reply.frame(&Bytes::new()).map(Outcome::Reply);
    }
    let finish = move |_: &Context<'_>, mut answers: Vec<PartitionAnswer>| {
        // A host without an index says nothing, and is scanned.
        if let Some(PartitionAnswer::Search(answer)) = answers.pop() {
            reply.frame(&answer)
        } else {
            reply.frame(&Bytes::new())
        }
    };
    Ok(Outcome::Search(request.body.clone(), Box::new(finish)))
}

fn may_read(context: &Context<'_>, question: &[u8]) -> bool {
    // Serde also reads a struct from an array. The host would find the topic at another place of it.
    let is_object = question.starts_with(b"{") && question.len() <= MAX_QUESTION_BYTES;
    let about = is_object.then(|| serde_json::from_slice::<About>(question).ok());
    let topic = about.flatten().map(|it| TopicRef::Id(TopicId(it.topic_id)));
    topic.is_some_and(|topic| context.topic(Read, topic).is_ok())
}
