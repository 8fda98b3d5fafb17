//! ListGroups (API 16), v0 to v5: all groups that this broker coordinates.
//!
//! - v4 adds states and a filter by them (KIP-518), v5 the same for types (KIP-848).
//! - Every partition of `__consumer_offsets` that this broker leads is asked. While one of them
//!   loads, the answer is COORDINATOR_LOAD_IN_PROGRESS, for a list that lacks groups would look
//!   like a whole one; partitions that are not here any more, or can not be read, have nothing to add.

use chronik_coordinator::{GroupRequest, GroupResponse, ListGroups, ListedGroup};
use chronik_model::rights::Operation::Describe;
use chronik_protocol::messages::{
    GroupId, ListGroupsRequest, ListGroupsResponse, StrBytes, list_groups_response,
};
use chronik_security::authorizer::Resource;

use super::groups::{merge, to_all};
use super::support::{ReplyTo, decode, pick, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: ListGroupsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let strings = |texts: Vec<StrBytes>| texts.iter().map(ToString::to_string).collect();
    let list = ListGroups {
        states: strings(body.states_filter),
        types: strings(body.types_filter),
    };
    let requests = to_all(context.view, &GroupRequest::List(list));
    if requests.is_empty() {
        return Ok(Outcome::Reply(
            reply.encode(&ListGroupsResponse::default())?,
        ));
    }
    let pick = pick!(GroupResponse::List(groups) => groups);
    let after = move |context: &Context<'_>, answers| {
        let response = match merge(answers, pick)? {
            Ok(mut groups) => {
                if !context.has(Describe, Resource::CLUSTER) {
                    groups.retain(|it| context.has(Describe, Resource::group(&it.group_id)));
                }
                listed(groups, reply.version)
            }
            Err(error) => ListGroupsResponse::default().with_error_code(error.code()),
        };
        reply.encode(&response)
    };
    Ok(Outcome::Groups(requests, Box::new(after)))
}

fn listed(groups: Vec<ListedGroup>, version: i16) -> ListGroupsResponse {
    let groups = groups.into_iter().map(|group| {
        let listed = list_groups_response::ListedGroup::default()
            .with_group_id(GroupId(text(group.group_id)))
            .with_protocol_type(text(group.protocol_type));
        match version {
            ..=3 => listed,
            4 => listed.with_group_state(text(group.state)),
            5.. => listed
                .with_group_state(text(group.state))
                .with_group_type(text(group.group_type)),
        }
    });
    ListGroupsResponse::default().with_groups(groups.collect())
}
