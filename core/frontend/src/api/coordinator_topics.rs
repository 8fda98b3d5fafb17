//! Creates the topic of a coordinator when a request first needs it.

use bytes::Bytes;
use chronik_controller::{ControllerReply, ControllerRequest, CreateTopics, NewTopic};

use super::support::results;
use super::{Context, HandlerError, Outcome};

/// Has the topic created. `finish` sees in the view whether it was created now, by somebody else, or not at all.
pub(super) fn create(
    topic: NewTopic,
    finish: impl FnOnce(&Context<'_>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Outcome {
    let name = topic.name.clone();
    let create = ControllerRequest::CreateTopics(CreateTopics {
        topics: vec![topic],
        validate_only: false,
    });
    let finish = move |context: &Context<'_>, reply: ControllerReply| {
        results(reply, [name], |reply| {
            if let ControllerReply::CreateTopics(results) = reply {
                Some(results)
            } else {
                None
            }
        })?;
        finish(context)
    };
    Outcome::Controller(create, Box::new(finish))
}
