//! DescribeCluster (API 60), v0 to v2 (KIP-700): cluster id, controller and brokers.
//!
//! - v1 asks for endpoints of brokers or of controllers (KIP-919); as in Kafka, those of
//!   controllers are told only on the [listener of the quorum](super::controller_endpoint).
//! - v2 also lists fenced brokers when asked (KIP-1073).
//! - The controller is this broker: it hands requests on to the active one. A broker that stops names another.
//! - A request with the tagged field 10004 gets the cluster's status in the same field, as JSON. Only that needs a right.
//!   If the field asks for a [`TeamList`], a member of a team needs none for its own teams.

use bytes::Bytes;
use chronik_messages::PartitionAnswer;
use chronik_model::ErrorCode;
use chronik_model::config::Team;
use chronik_model::rights::Operation::Describe;
use chronik_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use chronik_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use chronik_security::authorizer::Resource;
use chronik_status::{ClusterStatus, STATUS_TAG, TeamList};

use super::access::NOT_ALLOWED;
use super::support::{ReplyTo, cluster_operations, decode, text};
use super::{Context, HandlerError, Outcome, Request};

pub(super) const BROKERS: i8 = 1;
pub(super) const CONTROLLERS: i8 = 2;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeClusterRequest = decode(request)?;
    let mut response = match body.endpoint_type {
        BROKERS => describe(context, &body),
        CONTROLLERS => refuse(
            ErrorCode::MismatchedEndpointType,
            "this is an endpoint of a broker, not of a controller".to_owned(),
        ),
        unknown => refuse(
            ErrorCode::UnsupportedEndpointType,
            format!("unknown endpoint type {unknown}"),
        ),
    };
    let reply_to = ReplyTo::new(request);
    let Some(question) = body.unknown_tagged_fields.get(&STATUS_TAG) else {
        return Ok(Outcome::Reply(reply_to.encode(&response)?));
    };
    let is_of_teams = **question == *TeamList::QUESTION;
    let mut teams = context.view.image.teams().iter();
    if !(is_of_teams && teams.any(|it| is_member(context, it)))
        && let Err(error) = context.require(Describe, Resource::CLUSTER)
    {
        let refused = refuse(error, NOT_ALLOWED.to_owned());
        return Ok(Outcome::Reply(reply_to.encode(&refused)?));
    }
    let finish = move |context: &Context<'_>, mut answers: Vec<PartitionAnswer>| {
        if let Some(PartitionAnswer::Status(json)) = answers.pop() {
            let json = if is_of_teams {
                teams_in(context, &json)
            } else {
                Some(*json)
            };
            (response.unknown_tagged_fields).extend(json.map(|it| (STATUS_TAG, it)));
        }
        reply_to.encode(&response)
    };
    Ok(Outcome::Status(None, Box::new(finish)))
}

fn teams_in(context: &Context<'_>, status: &[u8]) -> Option<Bytes> {
    let ClusterStatus {
        mut teams, nodes, ..
    } = serde_json::from_slice(status).ok()?;
    if !context.has(Describe, Resource::CLUSTER) {
        let all = context.view.image.teams();
        teams.retain(|it| all.get(&it.name).is_some_and(|it| is_member(context, it)));
        // An ACL may hide these topics from a member.
        teams.iter_mut().for_each(|it| it.outside_bounds.clear());
    }
    let is_partial = !teams.is_empty() && nodes.iter().any(|it| it.report.is_none());
    Some(
        serde_json::to_vec(&TeamList { teams, is_partial })
            .ok()?
            .into(),
    )
}

fn is_member(context: &Context<'_>, team: &Team) -> bool {
    let who = context.client.subject();
    who.principal.kind == "User" && team.has_member(&who.principal.name, who.groups.names())
}

fn describe(context: &Context<'_>, body: &DescribeClusterRequest) -> DescribeClusterResponse {
    let brokers: Vec<_> = if body.include_fenced_brokers {
        context.addresses().registered().collect()
    } else {
        context.addresses().live().collect()
    };
    let brokers = brokers.into_iter().map(|broker| {
        let is_fenced =
            body.include_fenced_brokers && context.view.image.live_epoch(broker.node_id).is_none();
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.node_id.0))
            .with_host(text(broker.host))
            .with_port(broker.port)
            .with_rack(broker.rack.map(text))
            .with_is_fenced(is_fenced)
    });
    let operations = cluster_operations(context, body.include_cluster_authorized_operations);
    DescribeClusterResponse::default()
        .with_error_message(None)
        .with_cluster_id(text(context.identity.cluster_id.as_str()))
        .with_controller_id(BrokerId(context.addresses().controller().0))
        .with_brokers(brokers.collect())
        .with_cluster_authorized_operations(operations)
}

pub(super) fn refuse(error: ErrorCode, message: String) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(message)))
}
