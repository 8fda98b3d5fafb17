//! Search (API 10005, Chronik's own), v0: asks the search index of a partition which offsets may have a hit.
//!
//! The host has the index. Both bodies are its business: `chronik_search::index::Question` and `Answer`.

use bytes::Bytes;

use super::support::ReplyTo;
use super::{Context, HandlerError, Outcome, Request};
use crate::messages::PartitionAnswer;

pub(super) fn handle(
    _context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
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
