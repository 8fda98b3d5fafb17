//! APIs whose only right is on the cluster are checked before their handler runs. Here are the answers to those who lack it.
//!
//! Each answer has CLUSTER_AUTHORIZATION_FAILED wherever Kafka's has it. An API without an answer here closes the connection.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_model::rights::ResourceType;
use chronik_model::{ErrorCode, IntoBTree};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::{
    self as wire, StrBytes, alter_client_quotas_response as quotas,
    alter_partition_reassignments_response as moves, alter_replica_log_dirs_response as dirs,
    alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
    describe_user_scram_credentials_response::DescribeUserScramCredentialsResult,
    list_partition_reassignments_response as listed_moves,
};
use chronik_protocol::own::clients::{ClientsResponse, Field};
use chronik_protocol::own::traffic::TrafficResponse;
use chronik_security::authorizer::Resource;

use super::access::{NOT_ALLOWED, not_allowed};
use super::support::{ReplyTo, decode};
use super::{Context, Handler, HandlerError, Outcome, Request, Row};
use super::{create_acls, delete_acls, elect_leaders, turn};

const REFUSED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
const CODE: i16 = REFUSED.code();
const WORDS: Option<StrBytes> = Some(StrBytes::from_static_str(NOT_ALLOWED));

/// Runs the handler of a row, unless the client lacks the only right of the row.
pub(crate) fn serve(
    row: &Row,
    handler: Handler,
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    // DescribeCluster answers everybody, and needs its right for parts of the answer.
    if let [right] = row.rights
        && right.resource == ResourceType::Cluster
        && row.key != ApiKey::DescribeCluster
        && !context.allows(right.operation, Resource::CLUSTER)
    {
        return refuse(request).map(Outcome::Reply);
    }
    handler(context, request)
}

/// A response with the code and the words at its top.
macro_rules! refused {
    ($response:ty) => {
        <$response>::default()
            .with_error_code(CODE)
            .with_error_message(WORDS)
    };
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test finds a row that lacks its answer"
)]
fn refuse(request: &Request<'_>) -> Result<Bytes, HandlerError> {
    let (reply, error) = (ReplyTo::new(request), not_allowed(REFUSED));
    match request.api_key {
        ApiKey::DescribeAcls => reply.encode(&refused!(wire::DescribeAclsResponse)),
        ApiKey::CreateAcls => create_acls::refuse(request, &error),
        ApiKey::DeleteAcls => delete_acls::refuse(request, &error),
        ApiKey::AlterReplicaLogDirs => reply.encode(&log_dirs(decode(request)?)),
        ApiKey::DescribeLogDirs => {
            reply.encode(&wire::DescribeLogDirsResponse::default().with_error_code(CODE))
        }
        ApiKey::ElectLeaders => {
            let asked: wire::ElectLeadersRequest = decode(request)?;
            let topics = asked.topic_partitions.unwrap_or_default();
            elect_leaders::respond(reply, topics, &Err(error))
        }
        ApiKey::AlterPartitionReassignments => reply.encode(&reassignments(decode(request)?)),
        ApiKey::ListPartitionReassignments => reply.encode(&listed(decode(request)?)),
        ApiKey::DescribeClientQuotas => {
            reply.encode(&refused!(wire::DescribeClientQuotasResponse).with_entries(None))
        }
        ApiKey::AlterClientQuotas => reply.encode(&altered_quotas(decode(request)?)),
        ApiKey::DescribeUserScramCredentials => {
            let asked: wire::DescribeUserScramCredentialsRequest = decode(request)?;
            let users = asked.users.iter().flatten();
            let results = users.map(|_| refused!(DescribeUserScramCredentialsResult));
            let response = refused!(wire::DescribeUserScramCredentialsResponse);
            reply.encode(&response.with_results(results.collect()))
        }
        ApiKey::AlterUserScramCredentials => reply.encode(&altered_users(decode(request)?)),
        ApiKey::DescribeQuorum => reply.encode(&refused!(wire::DescribeQuorumResponse)),
        ApiKey::UpdateFeatures => reply.encode(&refused!(wire::UpdateFeaturesResponse)),
        ApiKey::UnregisterBroker | ApiKey::UnregisterController => {
            reply.error(REFUSED, NOT_ALLOWED)
        }
        ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => super::share_group_state::refuse(request, REFUSED),
        ApiKey::Turn => turn::answer(reply, Err(error)),
        ApiKey::Clients => reply.frame(&ClientsResponse::Err(REFUSED).encode()),
        ApiKey::Traffic => reply.frame(&TrafficResponse::Err(REFUSED).encode()),
        ApiKey::ListConfigResources => {
            reply.encode(&wire::ListConfigResourcesResponse::default().with_error_code(CODE))
        }
        _ => Err(HandlerError::NotAllowed),
    }
}

fn log_dirs(asked: wire::AlterReplicaLogDirsRequest) -> wire::AlterReplicaLogDirsResponse {
    let topics = asked.dirs.into_iter().flat_map(|dir| dir.topics);
    let topics = topics.map(|topic| {
        let partitions = topic.partitions.into_iter().map(|index| {
            dirs::AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(CODE)
        });
        dirs::AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name)
            .with_partitions(partitions.collect())
    });
    wire::AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}

/// The partitions have no words: they would make a large answer of a small request.
fn reassignments(
    asked: wire::AlterPartitionReassignmentsRequest,
) -> wire::AlterPartitionReassignmentsResponse {
    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            moves::ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(CODE)
                .with_error_message(None)
        });
        moves::ReassignableTopicResponse::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    refused!(wire::AlterPartitionReassignmentsResponse).with_responses(topics.collect())
}

fn listed(
    asked: wire::ListPartitionReassignmentsRequest,
) -> wire::ListPartitionReassignmentsResponse {
    let topics = asked.topics.into_iter().flatten().map(|topic| {
        let partitions = topic.partition_indexes.into_iter().map(|index| {
            listed_moves::OngoingPartitionReassignment::default().with_partition_index(index)
        });
        listed_moves::OngoingTopicReassignment::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    refused!(wire::ListPartitionReassignmentsResponse).with_topics(topics.collect())
}

fn altered_quotas(asked: wire::AlterClientQuotasRequest) -> wire::AlterClientQuotasResponse {
    let entries = asked.entries.into_iter().map(|entry| {
        let entity = entry.entity.into_iter().map(|part| {
            quotas::EntityData::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        });
        refused!(quotas::EntryData).with_entity(entity.collect())
    });
    wire::AlterClientQuotasResponse::default().with_entries(entries.collect())
}

fn altered_users(
    asked: wire::AlterUserScramCredentialsRequest,
) -> wire::AlterUserScramCredentialsResponse {
    let deleted = asked.deletions.into_iter().map(|it| it.name);
    let users: BTreeSet<StrBytes> = deleted
        .chain(asked.upsertions.into_iter().map(|it| it.name))
        .into_btree();
    let results = users.into_iter();
    let results = results.map(|user| refused!(AlterUserScramCredentialsResult).with_user(user));
    wire::AlterUserScramCredentialsResponse::default().with_results(results.collect())
}
