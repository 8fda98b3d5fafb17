//! DeleteGroups (API 42), v0 to v3 (KIP-229): deletes groups without members, and their offsets.
//!
//! - NON_EMPTY_GROUP where there are members, GROUP_ID_NOT_FOUND where there is no group.
//! - A group that is named several times is deleted, and answered for, once.
//! - v3 has room for a message, which Kafka fills only when a plug-in fails.

use chronik_coordinator::{GroupRequest, GroupResponse};
use chronik_model::rights::Operation::Delete;
use chronik_protocol::delete_groups::{
    DeleteRequest, DeleteResponse, DeletedGroup, MESSAGE_VERSION,
};
use chronik_protocol::messages::delete_groups_response::DeletableGroupResult;
use chronik_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use super::groups::{ask_each, once};
use super::support::{ReplyTo, decode, pick, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let group_ids = if request.version >= MESSAGE_VERSION {
        let ids = decode::<DeleteRequest>(request)?.group_ids.into_iter();
        ids.map(|id| GroupId(text(id))).collect()
    } else {
        decode::<DeleteGroupsRequest>(request)?.groups_names
    };
    let reply = ReplyTo::new(request);
    let questions = once(group_ids).map(|group_id| {
        let delete = GroupRequest::Delete {
            group_id: group_id.to_string(),
        };
        (group_id, Ok(delete))
    });
    let pick = pick!(GroupResponse::Delete(error) => error);
    ask_each(context, Delete, questions.collect(), pick, move |answers| {
        let results = answers.into_iter().map(|(group_id, answer)| {
            let error = match answer {
                Ok(error) | Err(error) => error,
            };
            DeletableGroupResult::default()
                .with_group_id(group_id)
                .with_error_code(error.code())
        });
        if reply.version < MESSAGE_VERSION {
            return reply.encode(&DeleteGroupsResponse::default().with_results(results.collect()));
        }
        let results = results.map(|it| DeletedGroup {
            group_id: it.group_id.to_string(),
            error_code: it.error_code,
            error_message: None,
        });
        reply.encode(&DeleteResponse {
            throttle_time_ms: 0,
            results: results.collect(),
        })
    })
}
