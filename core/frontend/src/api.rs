//! One file per API. `TABLE` is the only place that knows which APIs and versions are served:
//! requests are dispatched by it and ApiVersions is answered from it.

use bytes::Bytes;
use chronik_controller::{ControllerReply, ControllerRequest};
use chronik_coordinator::{GroupRequest, TxnRequest};
use chronik_messages::{
    Client, ClusterView, Identity, LoggerChange, Loggers, PartitionAnswer, PartitionOp,
    RegistryQuestion,
};
use chronik_model::rights::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
    DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
};
use chronik_model::rights::ResourceType::{
    Cluster, DelegationToken, Group, Topic, TransactionalId, User,
};
use chronik_model::rights::Right;
use chronik_model::{ErrorCode, NodeId, Now, TopicPartition};
use chronik_protocol::messages::{self as wire, DecodeError, EncodeError};
use chronik_protocol::streams::DescribeResponse as StreamsGroups;
use chronik_protocol::{ApiKey, ApiVersionRange, WireError};
use chronik_share::state::StateRequest;
use chronik_status::Wish;

pub(crate) use cluster_rights::serve;
use forward::{
    Answerer, all_coordinators, any_node, deleting_coordinators, fetch_leaders, group_coordinator,
    named_node, node_first, offset_coordinators, owners, produce_leaders, registry_leader,
    txn_coordinator,
};

pub(crate) mod access;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
pub(crate) mod addresses;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod change_records;
mod clients;
mod cluster_rights;
mod config_resources;
mod consumer_group_describe;
mod consumer_group_heartbeat;
pub mod controller_endpoint;
pub(crate) mod coordinator_topics;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
mod find_coordinator;
pub(crate) mod forward;
mod get_telemetry_subscriptions;
pub(crate) mod groups;
mod handover;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod metadata;
mod mirror;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod partitions;
mod push_telemetry;
mod registry;
mod remote;
mod renew_delegation_token;
mod restore;
mod sasl_authenticate;
mod sasl_handshake;
mod search;
mod share_group_describe;
pub(crate) mod share_group_heartbeat;
mod share_group_state;
mod share_groups;
mod shares;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
pub(crate) mod support;
mod sync_group;
mod table;
pub(crate) mod tokens;
mod traffic;
pub(crate) mod transactions;
mod turn;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod write_txn_markers;

#[cfg(test)]
mod tests;

/// One request as its handler sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    /// The API.
    pub(crate) api_key: ApiKey,
    /// A version within the table's range.
    pub(crate) version: i16,
    /// Echoed in the reply.
    pub(crate) correlation_id: i32,
    /// What the client calls itself.
    pub(crate) client_id: Option<&'a str>,
    /// What is behind the header.
    pub(crate) body: &'a Bytes,
}

/// What handlers may read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'a> {
    /// The cluster.
    pub(crate) view: &'a ClusterView,
    /// This broker.
    pub(crate) identity: &'a Identity,
    /// Levels of its log.
    pub(crate) loggers: &'a Loggers,
    /// Who asks.
    pub(crate) client: &'a Client,
    /// Where refusals and changes are noted.
    pub(crate) trail: access::Trail<'a>,
    /// Brokers that were fenced a moment ago. Metadata still lists them for this client.
    pub(crate) departed: &'a [NodeId],
    /// Partitions whose [successors](ClusterView::successors) Metadata names as leaders, sorted.
    pub(crate) refusals: &'a [TopicPartition],
    /// The time of this step.
    pub(crate) now: Now,
}

/// Finishes a reply once the controller has answered and this node's view holds the answer.
pub(crate) type AfterController =
    Box<dyn FnOnce(&Context<'_>, ControllerReply) -> Result<Bytes, HandlerError> + Send>;
/// The same, but it may also go on with [`Outcome::Partitions`].
pub(crate) type ThenPartitions =
    Box<dyn FnOnce(&Context<'_>, ControllerReply) -> Result<Outcome, HandlerError> + Send>;
/// Finishes a reply once every partition has answered, in the order of the operations.
pub(crate) type AfterPartitions =
    Box<dyn FnOnce(&Context<'_>, Vec<PartitionAnswer>) -> Result<Bytes, HandlerError> + Send>;

/// Decides how a request goes on once its group has answered.
pub(crate) type AfterGroup =
    Box<dyn FnOnce(&Context<'_>, PartitionAnswer) -> Result<Next, HandlerError> + Send>;

/// What follows the answer of a group.
pub(crate) enum Next {
    /// The whole reply frame, length prefix included.
    Reply(Bytes),
    /// Ask the controller.
    Controller(Box<ControllerRequest>, AfterController),
}

/// Makes the reply of a producer id.
pub(crate) type AfterProducerId =
    Box<dyn FnOnce(Result<i64, ErrorCode>) -> Result<Bytes, HandlerError> + Send>;

/// Makes the reply with the client metrics of the connection and of the node.
pub(crate) type WithTelemetry =
    Box<dyn FnOnce(crate::telemetry::TelemetryContext<'_>) -> Result<Bytes, HandlerError> + Send>;

/// What a handler wants done with its request.
pub(crate) enum Outcome {
    /// The whole reply frame, length prefix included.
    Reply(Bytes),
    /// The same for a refusal that no retry mends, with what the operator is told.
    Refusal(Bytes, crate::Notice),
    /// Ask the controller; later requests of this connection wait.
    Controller(ControllerRequest, AfterController),
    /// The same, and then perhaps the shards.
    ControllerThen(ControllerRequest, ThenPartitions),
    /// Ask the shards that own the partitions.
    Partitions(Vec<(TopicPartition, PartitionOp)>, AfterPartitions),
    /// The same, and how large the volume is that they are on: that is the last answer.
    PartitionsAndVolume(Vec<(TopicPartition, PartitionOp)>, AfterPartitions),
    /// Ask the shards, and then wait until this node's view has all that the controller has. If no controller says what
    /// that is, the answers become failures. Later requests of this connection wait.
    PartitionsThenMetadata(Vec<(TopicPartition, PartitionOp)>, AfterPartitions),
    /// Ask each shard what it has counted between racks.
    RackBytes(AfterPartitions),
    /// Ask the host for the cluster's status, after it has passed the wish on: that is the only answer.
    Status(Option<Wish>, AfterPartitions),
    /// Put this question to the host's search index: that is the only answer.
    Search(Bytes, AfterPartitions),
    /// Put this question to the host's schema registry: that is the only answer.
    Registry(Box<RegistryQuestion>, AfterPartitions),
    /// Ask the group coordinators of these partitions of `__consumer_offsets`.
    Groups(Vec<(TopicPartition, Box<GroupRequest>)>, AfterPartitions),
    /// Ask the group coordinator of this partition, and then perhaps the controller. Later requests of this connection wait.
    GroupThen(TopicPartition, Box<GroupRequest>, AfterGroup),
    /// Ask the transaction coordinators of these partitions of `__transaction_state`.
    Transactions(Vec<(TopicPartition, Box<TxnRequest>)>, AfterPartitions),
    /// Ask the state coordinators of these partitions of `__share_group_state`.
    ShareState(Vec<(TopicPartition, Box<StateRequest>)>, AfterPartitions),
    /// Take an id from this node's block of producer ids; the function makes the reply of the id.
    ProducerId(AfterProducerId),
    /// Answer at once, with what the frontend has of client metrics.
    Telemetry(WithTelemetry),
    /// Draw random bytes, and go on.
    Random(Box<dyn FnOnce([u8; 16]) -> Self + Send>),
    /// Change levels of the log, and go on.
    Loggers(Vec<LoggerChange>, Box<Self>),
}

/// Why a request has no reply: the connection is closed with one line in the log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandlerError {
    /// The body is malformed.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The body of a generated message is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The reply can not be encoded: a bug of the handler.
    #[error("the reply can not be encoded: {0}")]
    Encode(#[from] EncodeError),
    /// The reply is larger than a frame can be.
    #[error(transparent)]
    TooLong(#[from] chronik_protocol::frame::FrameTooLong),
    /// The controller answered another question: a bug.
    #[error("the controller answered another question")]
    UnexpectedAnswer,
    /// The client lacks a right, and the API has no way to say so.
    #[error("the client is not allowed to ask this")]
    NotAllowed,
}

type Handler = fn(&Context<'_>, &Request<'_>) -> Result<Outcome, HandlerError>;

/// One row of the table.
pub(crate) struct Row {
    pub(crate) key: ApiKey,
    pub(crate) min_version: i16,
    pub(crate) max_version: i16,
    pub(crate) way: Way,
    /// Which nodes can answer it. A forwarding listener asks them.
    pub(crate) answerer: Answerer,
    /// All that its requests may be checked for. Which of these one request needs depends on what it names.
    /// A single right on the cluster is checked before the handler runs. The handler asks its [`Context`] for all others.
    pub(crate) rights: &'static [Right],
}

impl Row {
    /// Whether a version is served: one of the row, or one that a setting adds.
    pub(crate) fn serves(&self, view: &ClusterView, version: i16) -> bool {
        (self.min_version..=self.max_version).contains(&version)
            || init_producer_id::opted_version(view, self.key) == Some(version)
    }
}

/// Who serves an API.
#[derive(Clone, Copy)]
pub(crate) enum Way {
    /// A function that decides from the request and the metadata.
    Handler(Handler),
    /// [`crate::produce`].
    Produce,
    /// [`crate::fetch`].
    Fetch,
    /// [`crate::fetch::share`]. It forwards a request itself, once it knows the partitions of its session.
    Share,
}

const fn row(
    key: ApiKey,
    min_version: i16,
    max_version: i16,
    answerer: Answerer,
    handler: Handler,
    rights: &'static [Right],
) -> Row {
    let way = Way::Handler(handler);
    woven(key, min_version, max_version, answerer, way, rights)
}

/// An API on the hot path, which is a part of the frontend.
const fn woven(
    key: ApiKey,
    min_version: i16,
    max_version: i16,
    answerer: Answerer,
    way: Way,
    rights: &'static [Right],
) -> Row {
    Row {
        key,
        min_version,
        max_version,
        way,
        answerer,
        rights,
    }
}

/// Everything that is served: versions, which nodes answer, the handler, and what somebody must be allowed to do.
#[rustfmt::skip] // A table has one line for each row.
pub(crate) const TABLE: &[Row] = &[
    woven(ApiKey::Produce, 0, 13, produce_leaders, Way::Produce, &[Write.on(Topic), Write.on(TransactionalId)]),
    woven(ApiKey::Fetch, 4, 18, fetch_leaders, Way::Fetch, &[Read.on(Topic), ClusterAction.on(Cluster)]),
    row(ApiKey::ListOffsets, 1, 11, owners::<wire::ListOffsetsResponse>, list_offsets::handle,
        &[Describe.on(Topic), ClusterAction.on(Cluster)]),
    row(ApiKey::Metadata, 0, 13, any_node, metadata::handle,
        &[Describe.on(Topic), Describe.on(Cluster), Create.on(Cluster), Create.on(Topic)]),
    row(ApiKey::OffsetCommit, 2, 10, group_coordinator, offset_commit::handle, &[Read.on(Group), Read.on(Topic)]),
    row(ApiKey::OffsetFetch, 1, 10, offset_coordinators, offset_fetch::handle, &[Describe.on(Group), Describe.on(Topic)]),
    row(ApiKey::FindCoordinator, 0, 6, any_node, find_coordinator::handle,
        &[Describe.on(Group), Describe.on(TransactionalId), ClusterAction.on(Cluster)]),
    row(ApiKey::JoinGroup, 0, 9, group_coordinator, join_group::handle, &[Read.on(Group)]),
    row(ApiKey::Heartbeat, 0, 4, group_coordinator, heartbeat::handle, &[Read.on(Group)]),
    row(ApiKey::LeaveGroup, 0, 5, group_coordinator, leave_group::handle, &[Read.on(Group)]),
    row(ApiKey::SyncGroup, 0, 5, group_coordinator, sync_group::handle, &[Read.on(Group)]),
    row(ApiKey::DescribeGroups, 0, 6, owners::<wire::DescribeGroupsResponse>, describe_groups::handle,
        &[Describe.on(Group)]),
    row(ApiKey::ListGroups, 0, 5, all_coordinators::<wire::ListGroupsResponse>, list_groups::handle,
        &[Describe.on(Cluster), Describe.on(Group)]),
    row(ApiKey::SaslHandshake, 0, 1, any_node, sasl_handshake::handle, &[]),
    row(ApiKey::ApiVersions, 0, 5, any_node, api_versions::handle, &[]),
    row(ApiKey::CreateTopics, 2, 7, any_node, create_topics::handle,
        &[Create.on(Cluster), Create.on(Topic), DescribeConfigs.on(Topic)]),
    row(ApiKey::DeleteTopics, 1, 6, any_node, delete_topics::handle,
        &[Delete.on(Cluster), Delete.on(Topic), Describe.on(Topic)]),
    row(ApiKey::DeleteRecords, 0, 2, owners::<wire::DeleteRecordsResponse>, delete_records::handle, &[Delete.on(Topic)]),
    row(ApiKey::InitProducerId, 0, 5, txn_coordinator, init_producer_id::handle,
        &[Write.on(TransactionalId), IdempotentWrite.on(Cluster), Write.on(Topic), TwoPhaseCommit.on(TransactionalId)]),
    row(ApiKey::OffsetForLeaderEpoch, 2, 4, owners::<wire::OffsetForLeaderEpochResponse>, offset_for_leader_epoch::handle,
        &[ClusterAction.on(Cluster), Describe.on(Topic)]),
    row(ApiKey::AddPartitionsToTxn, 0, 5, txn_coordinator, add_partitions_to_txn::handle,
        &[Write.on(TransactionalId), Write.on(Topic), ClusterAction.on(Cluster)]),
    row(ApiKey::AddOffsetsToTxn, 0, 4, txn_coordinator, add_offsets_to_txn::handle,
        &[Write.on(TransactionalId), Read.on(Group)]),
    row(ApiKey::EndTxn, 0, 5, txn_coordinator, end_txn::handle, &[Write.on(TransactionalId)]),
    row(ApiKey::WriteTxnMarkers, 1, 2, owners::<wire::WriteTxnMarkersResponse>, write_txn_markers::handle,
        &[ClusterAction.on(Cluster), Alter.on(Cluster)]),
    row(ApiKey::TxnOffsetCommit, 0, 6, group_coordinator, txn_offset_commit::handle,
        &[Write.on(TransactionalId), Read.on(Group), Read.on(Topic)]),
    row(ApiKey::DescribeAcls, 1, 3, any_node, describe_acls::handle, &[Describe.on(Cluster)]),
    row(ApiKey::CreateAcls, 1, 3, any_node, create_acls::handle, &[Alter.on(Cluster)]),
    row(ApiKey::DeleteAcls, 1, 3, any_node, delete_acls::handle, &[Alter.on(Cluster)]),
    row(ApiKey::DescribeConfigs, 1, 4, named_node, describe_configs::handle,
        &[DescribeConfigs.on(Cluster), DescribeConfigs.on(Topic), DescribeConfigs.on(Group)]),
    row(ApiKey::AlterConfigs, 0, 2, any_node, alter_configs::handle,
        &[AlterConfigs.on(Cluster), AlterConfigs.on(Topic), AlterConfigs.on(Group), Write.on(Topic)]),
    row(ApiKey::AlterReplicaLogDirs, 1, 2, any_node, alter_replica_log_dirs::handle, &[Alter.on(Cluster)]),
    row(ApiKey::DescribeLogDirs, 1, 5, any_node, describe_log_dirs::handle, &[Describe.on(Cluster)]),
    row(ApiKey::SaslAuthenticate, 0, 2, any_node, sasl_authenticate::handle, &[]),
    row(ApiKey::CreatePartitions, 0, 3, any_node, create_partitions::handle, &[Alter.on(Topic)]),
    row(ApiKey::CreateDelegationToken, 1, 3, any_node, create_delegation_token::handle, &[CreateTokens.on(User)]),
    row(ApiKey::RenewDelegationToken, 1, 2, any_node, renew_delegation_token::handle, &[]),
    row(ApiKey::ExpireDelegationToken, 1, 2, any_node, expire_delegation_token::handle, &[]),
    row(ApiKey::DescribeDelegationToken, 1, 3, any_node, describe_delegation_token::handle,
        &[Describe.on(DelegationToken), DescribeTokens.on(User)]),
    row(ApiKey::DeleteGroups, 0, 3, deleting_coordinators, delete_groups::handle, &[Delete.on(Group)]),
    row(ApiKey::ElectLeaders, 0, 2, any_node, elect_leaders::handle, &[Alter.on(Cluster)]),
    row(ApiKey::IncrementalAlterConfigs, 0, 1, any_node, incremental_alter_configs::handle,
        &[AlterConfigs.on(Cluster), AlterConfigs.on(Topic), AlterConfigs.on(Group), Write.on(Topic)]),
    row(ApiKey::AlterPartitionReassignments, 0, 1, any_node, alter_partition_reassignments::handle, &[Alter.on(Cluster)]),
    row(ApiKey::ListPartitionReassignments, 0, 0, any_node, list_partition_reassignments::handle, &[Describe.on(Cluster)]),
    row(ApiKey::OffsetDelete, 0, 0, group_coordinator, offset_delete::handle, &[Delete.on(Group), Read.on(Topic)]),
    row(ApiKey::DescribeClientQuotas, 0, 1, any_node, describe_client_quotas::handle, &[DescribeConfigs.on(Cluster)]),
    row(ApiKey::AlterClientQuotas, 0, 1, any_node, alter_client_quotas::handle, &[AlterConfigs.on(Cluster)]),
    row(ApiKey::DescribeUserScramCredentials, 0, 0, any_node, describe_user_scram_credentials::handle,
        &[Describe.on(Cluster)]),
    row(ApiKey::AlterUserScramCredentials, 0, 0, any_node, alter_user_scram_credentials::handle, &[Alter.on(Cluster)]),
    row(ApiKey::DescribeQuorum, 0, 2, any_node, describe_quorum::handle, &[Describe.on(Cluster)]),
    row(ApiKey::UpdateFeatures, 0, 2, any_node, update_features::handle, &[Alter.on(Cluster)]),
    row(ApiKey::DescribeCluster, 0, 2, any_node, describe_cluster::handle, &[Describe.on(Cluster)]),
    row(ApiKey::DescribeProducers, 0, 0, owners::<wire::DescribeProducersResponse>, describe_producers::handle,
        &[Read.on(Topic)]),
    row(ApiKey::UnregisterBroker, 0, 0, any_node, unregister_broker::handle, &[Alter.on(Cluster)]),
    row(ApiKey::DescribeTransactions, 0, 0, owners::<wire::DescribeTransactionsResponse>, describe_transactions::handle,
        &[Describe.on(TransactionalId), Describe.on(Topic)]),
    row(ApiKey::ListTransactions, 0, 2, all_coordinators::<wire::ListTransactionsResponse>, list_transactions::handle,
        &[Describe.on(TransactionalId)]),
    row(ApiKey::ConsumerGroupHeartbeat, 0, 1, group_coordinator, consumer_group_heartbeat::handle,
        &[Read.on(Group), Describe.on(Topic)]),
    row(ApiKey::ConsumerGroupDescribe, 0, 1, owners::<wire::ConsumerGroupDescribeResponse>, consumer_group_describe::handle,
        &[Describe.on(Group), Describe.on(Topic)]),
    row(ApiKey::GetTelemetrySubscriptions, 0, 0, any_node, get_telemetry_subscriptions::handle, &[]),
    row(ApiKey::PushTelemetry, 0, 0, any_node, push_telemetry::handle, &[]),
    row(ApiKey::ListConfigResources, 0, 1, any_node, list_config_resources::handle, &[DescribeConfigs.on(Cluster)]),
    row(ApiKey::DescribeTopicPartitions, 0, 0, any_node, describe_topic_partitions::handle, &[Describe.on(Topic)]),
    row(ApiKey::ShareGroupHeartbeat, 1, 1, group_coordinator, share_group_heartbeat::handle,
        &[Read.on(Group), Describe.on(Topic), Read.on(Topic)]),
    row(ApiKey::ShareGroupDescribe, 1, 1, owners::<wire::ShareGroupDescribeResponse>, share_group_describe::handle,
        &[Describe.on(Group), Describe.on(Topic)]),
    woven(ApiKey::ShareFetch, 1, 2, any_node, Way::Share, &[Read.on(Group), Read.on(Topic)]),
    woven(ApiKey::ShareAcknowledge, 1, 2, any_node, Way::Share, &[Read.on(Group), Read.on(Topic)]),
    row(ApiKey::InitializeShareGroupState, 0, 0, any_node, share_group_state::handle, &[ClusterAction.on(Cluster)]),
    row(ApiKey::ReadShareGroupState, 0, 0, any_node, share_group_state::handle, &[ClusterAction.on(Cluster)]),
    row(ApiKey::WriteShareGroupState, 0, 1, any_node, share_group_state::handle, &[ClusterAction.on(Cluster)]),
    row(ApiKey::DeleteShareGroupState, 0, 0, any_node, share_group_state::handle, &[ClusterAction.on(Cluster)]),
    row(ApiKey::ReadShareGroupStateSummary, 0, 1, any_node, share_group_state::handle, &[ClusterAction.on(Cluster)]),
    row(ApiKey::StreamsGroupHeartbeat, 0, 1, group_coordinator, streams_group_heartbeat::handle,
        &[Read.on(Group), Describe.on(Topic), Create.on(Cluster), Create.on(Topic)]),
    row(ApiKey::StreamsGroupDescribe, 0, 1, owners::<StreamsGroups>, streams_group_describe::handle,
        &[Describe.on(Group), Describe.on(Topic)]),
    row(ApiKey::DescribeShareGroupOffsets, 0, 1, owners::<chronik_protocol::share::DescribeShareGroupOffsetsResponse>,
        describe_share_group_offsets::handle, &[Describe.on(Group), Describe.on(Topic)]),
    row(ApiKey::AlterShareGroupOffsets, 0, 0, group_coordinator, alter_share_group_offsets::handle,
        &[Read.on(Group), Read.on(Topic)]),
    row(ApiKey::DeleteShareGroupOffsets, 0, 0, group_coordinator, delete_share_group_offsets::handle,
        &[Delete.on(Group), Read.on(Topic)]),
    row(ApiKey::StreamsGroupTopologyDescriptionUpdate, 0, 0, any_node, streams_group_topology_description_update::handle,
        &[Read.on(Group)]),
    row(ApiKey::UnregisterController, 0, 0, any_node, unregister_controller::handle, &[Alter.on(Cluster)]),
    row(ApiKey::Search, 0, 0, any_node, search::handle, &[Read.on(Topic)]),
    row(ApiKey::Restore, 0, 0, any_node, restore::handle,
        &[Describe.on(Topic), Alter.on(Cluster), Create.on(Cluster), Create.on(Topic)]),
    row(ApiKey::Turn, 0, 0, any_node, turn::handle, &[Alter.on(Cluster)]),
    row(ApiKey::Mirror, 0, 0, any_node, mirror::handle, &[Describe.on(Cluster), Alter.on(Cluster)]),
    row(ApiKey::Handover, 0, 0, any_node, handover::handle, &[Describe.on(Cluster), Alter.on(Cluster)]),
    row(ApiKey::Registry, 0, 0, registry_leader, registry::handle,
        &[Describe.on(Topic), Write.on(Topic), Delete.on(Topic), AlterConfigs.on(Topic), Alter.on(Cluster), ClusterAction.on(Cluster)]),
    row(ApiKey::Remote, 0, 0, any_node, remote::handle, &[Describe.on(Cluster), Alter.on(Cluster)]),
    row(ApiKey::Shares, 0, 0, node_first, shares::handle, &[Describe.on(Group), Describe.on(Topic)]),
    row(ApiKey::Clients, 0, 0, node_first, clients::handle, &[Describe.on(Cluster)]),
    row(ApiKey::ShareDetails, 0, 0, forward::share_leaders, shares::handle_details, &[Describe.on(Group), Describe.on(Topic)]),
    row(ApiKey::CancelRecords, 0, 0, forward::cancelling_leader, change_records::handle_cancel, &[Read.on(Group), Read.on(Topic)]),
    row(ApiKey::Table, 0, 0, forward::table_leader, table::handle,
        &[DescribeConfigs.on(Topic), AlterConfigs.on(Topic), ClusterAction.on(Cluster), Describe.on(Cluster)]),
    row(ApiKey::ChangeRecords, 0, 0, forward::changing_leader, change_records::handle, &[Read.on(Group), Read.on(Topic)]),
    row(ApiKey::Traffic, 0, 0, node_first, traffic::handle, &[Describe.on(Cluster)]),
];

/// The row of an API.
pub(crate) fn find(key: i16) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.key.code() == key)
}

/// What somebody must be allowed to do for the requests of an API, if it is served.
#[must_use]
pub fn rights(key: ApiKey) -> Option<&'static [Right]> {
    find(key.code()).map(|row| row.rights)
}

/// The version ranges that ApiVersions advertises to clients.
#[must_use]
pub fn served_versions() -> Vec<ApiVersionRange> {
    let of_kafka = all_versions().filter(|range| !range.api_key.is_own());
    of_kafka.collect()
}

/// The same with Chronik's own requests.
fn all_versions() -> impl Iterator<Item = ApiVersionRange> {
    TABLE.iter().map(|row| ApiVersionRange {
        api_key: row.key,
        min_version: row.min_version,
        max_version: row.max_version,
    })
}
