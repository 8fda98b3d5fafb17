//! For each API a request that needs a right.

use bytes::{Bytes, BytesMut};
use chronik_controller::{AlterAcls, ControllerRequest};
use chronik_messages::FrontendInput;
use chronik_model::codec::field::Field;
use chronik_protocol::messages::*;
use chronik_protocol::own::clients::ClientsRequest;
use chronik_protocol::own::handover::{HandoverRequest, HandoverStep};
use chronik_protocol::own::mirror::MirrorRequest;
use chronik_protocol::own::registry::RegistryRequest;
use chronik_protocol::own::restore::RestoreRequest;
use chronik_protocol::own::shares::{CancelRequest, ChangeRequest, SharesRequest};
use chronik_protocol::own::turn::{TurnRequest, TurnStep};
use chronik_protocol::{ApiKey, RequestHeader, streams};
use chronik_security::acl::{AclFields, AclFilter};
use chronik_test_cluster::Cluster;

use crate::api::Row;
use crate::api::tests::replicated::{VERSION, frame, produce};
use crate::api::tests::{CORRELATION_ID, name};

/// A struct of the protocol with these fields.
macro_rules! of {
    ($type:ty $(, $field:ident: $value:expr)*) => {{
        #[allow(unused_mut, reason = "some have no fields")]
        let mut made = <$type>::default();
        $(made.$field = $value;)*
        made
    }};
}

const WORD: StrBytes = StrBytes::from_static_str("t");
const GROUP: GroupId = GroupId(WORD);

/// The frame of a request, without its length. `None`: the API only lists what the client may see.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a new row without a sample must fail"
)]
#[expect(clippy::too_many_lines, reason = "one line for each API")]
#[rustfmt::skip] // A table has one line for each row.
pub(super) fn of(cluster: &Cluster, row: &Row) -> Option<Bytes> {
    let (key, oldest) = (row.key, row.min_version);
    macro_rules! ask {
        ($($request:tt)*) => { frame(key, oldest, &of!($($request)*)) };
    }
    let input = match key {
        ApiKey::ListGroups | ApiKey::ListTransactions => return None,
        ApiKey::Produce => produce("t", &[0], 1),
        ApiKey::Fetch => frame(key, VERSION, &fetch(-1)),
        ApiKey::ListOffsets => ask!(ListOffsetsRequest, topics: vec![of!(list_offsets_request::ListOffsetsTopic, name: name("t"), partitions: one())]),
        ApiKey::Metadata => ask!(MetadataRequest, topics: Some(vec![of!(metadata_request::MetadataRequestTopic, name: Some(name("new")))])),
        ApiKey::OffsetCommit => ask!(OffsetCommitRequest, group_id: GROUP, topics: vec![of!(offset_commit_request::OffsetCommitRequestTopic, name: name("t"), partitions: one())]),
        ApiKey::TxnOffsetCommit => ask!(TxnOffsetCommitRequest, group_id: GROUP, topics: vec![of!(txn_offset_commit_request::TxnOffsetCommitRequestTopic, name: name("t"), partitions: one())]),
        ApiKey::OffsetFetch => ask!(OffsetFetchRequest, group_id: GROUP),
        ApiKey::FindCoordinator => ask!(FindCoordinatorRequest, key: WORD),
        ApiKey::JoinGroup => ask!(JoinGroupRequest, group_id: GROUP),
        ApiKey::Heartbeat => ask!(HeartbeatRequest, group_id: GROUP),
        ApiKey::LeaveGroup => ask!(LeaveGroupRequest, group_id: GROUP),
        ApiKey::SyncGroup => ask!(SyncGroupRequest, group_id: GROUP),
        ApiKey::DescribeGroups => ask!(DescribeGroupsRequest, groups: vec![GROUP]),
        ApiKey::DeleteGroups => ask!(DeleteGroupsRequest, groups_names: vec![GROUP]),
        ApiKey::OffsetDelete => ask!(OffsetDeleteRequest, group_id: GROUP),
        ApiKey::ConsumerGroupHeartbeat => ask!(ConsumerGroupHeartbeatRequest, group_id: GROUP),
        ApiKey::ConsumerGroupDescribe => ask!(ConsumerGroupDescribeRequest, group_ids: vec![GROUP]),
        ApiKey::ShareGroupHeartbeat => ask!(ShareGroupHeartbeatRequest, group_id: GROUP),
        ApiKey::ShareGroupDescribe => ask!(ShareGroupDescribeRequest, group_ids: vec![GROUP]),
        ApiKey::DescribeShareGroupOffsets => ask!(DescribeShareGroupOffsetsRequest, groups: one()),
        ApiKey::AlterShareGroupOffsets => ask!(AlterShareGroupOffsetsRequest, group_id: GROUP),
        ApiKey::DeleteShareGroupOffsets => ask!(DeleteShareGroupOffsetsRequest, group_id: GROUP),
        ApiKey::ShareFetch => ask!(ShareFetchRequest, group_id: Some(GROUP)),
        ApiKey::ShareAcknowledge => ask!(ShareAcknowledgeRequest, group_id: Some(GROUP)),
        ApiKey::StreamsGroupHeartbeat => return Some(raw(row, &streams::encode(&chronik_model::streams::Heartbeat::default()))),
        ApiKey::StreamsGroupDescribe => return Some(raw(row, &streams::encode(&streams::DescribeRequest { group_ids: vec!["t".into()], include_authorized_operations: false, include_description: false }))),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => return Some(raw(row, b"\x02t")),
        ApiKey::InitializeShareGroupState => ask!(InitializeShareGroupStateRequest, topics: vec![of!(initialize_share_group_state_request::InitializeStateData, partitions: one())]),
        ApiKey::ReadShareGroupState => ask!(ReadShareGroupStateRequest, topics: vec![of!(read_share_group_state_request::ReadStateData, partitions: one())]),
        ApiKey::WriteShareGroupState => ask!(WriteShareGroupStateRequest, topics: vec![of!(write_share_group_state_request::WriteStateData, partitions: one())]),
        ApiKey::DeleteShareGroupState => ask!(DeleteShareGroupStateRequest, topics: vec![of!(delete_share_group_state_request::DeleteStateData, partitions: one())]),
        ApiKey::ReadShareGroupStateSummary => ask!(ReadShareGroupStateSummaryRequest, topics: vec![of!(read_share_group_state_summary_request::ReadStateSummaryData, partitions: one())]),
        ApiKey::CreateTopics => ask!(CreateTopicsRequest, topics: vec![of!(create_topics_request::CreatableTopic, name: name("new"), num_partitions: 1, replication_factor: 1)]),
        ApiKey::DeleteTopics => ask!(DeleteTopicsRequest, topic_names: vec![name("t")]),
        ApiKey::CreatePartitions => ask!(CreatePartitionsRequest, topics: vec![of!(create_partitions_request::CreatePartitionsTopic, name: name("t"), count: 9, assignments: None)]),
        ApiKey::DeleteRecords => ask!(DeleteRecordsRequest, topics: vec![of!(delete_records_request::DeleteRecordsTopic, name: name("t"), partitions: one())]),
        ApiKey::OffsetForLeaderEpoch => ask!(OffsetForLeaderEpochRequest, topics: vec![of!(offset_for_leader_epoch_request::OffsetForLeaderTopic, topic: name("t"), partitions: one())]),
        ApiKey::DescribeProducers => ask!(DescribeProducersRequest, topics: vec![of!(describe_producers_request::TopicRequest, name: name("t"), partition_indexes: one())]),
        ApiKey::WriteTxnMarkers => ask!(WriteTxnMarkersRequest, markers: vec![of!(write_txn_markers_request::WritableTxnMarker,
            topics: vec![of!(write_txn_markers_request::WritableTxnMarkerTopic, name: name("t"), partition_indexes: one())])]),
        ApiKey::DescribeTopicPartitions => ask!(DescribeTopicPartitionsRequest, topics: vec![of!(describe_topic_partitions_request::TopicRequest, name: name("t"))]),
        ApiKey::InitProducerId => ask!(InitProducerIdRequest, transactional_id: None),
        ApiKey::AddPartitionsToTxn => ask!(AddPartitionsToTxnRequest, v3_and_below_transactional_id: TransactionalId(WORD)),
        ApiKey::AddOffsetsToTxn => ask!(AddOffsetsToTxnRequest, transactional_id: TransactionalId(WORD), group_id: GROUP),
        ApiKey::EndTxn => ask!(EndTxnRequest, transactional_id: TransactionalId(WORD)),
        ApiKey::DescribeTransactions => ask!(DescribeTransactionsRequest, transactional_ids: vec![TransactionalId(WORD)]),
        ApiKey::DescribeConfigs => ask!(DescribeConfigsRequest, resources: vec![of!(describe_configs_request::DescribeConfigsResource, resource_type: 2, resource_name: WORD)]),
        ApiKey::AlterConfigs => ask!(AlterConfigsRequest, resources: vec![of!(alter_configs_request::AlterConfigsResource, resource_type: 2, resource_name: WORD,
            configs: vec![of!(alter_configs_request::AlterableConfig, name: "retention.ms".into(), value: Some("1".into()))])]),
        ApiKey::IncrementalAlterConfigs => ask!(IncrementalAlterConfigsRequest, resources: vec![of!(incremental_alter_configs_request::AlterConfigsResource, resource_type: 8, resource_name: "1".into(),
            configs: vec![of!(incremental_alter_configs_request::AlterableConfig, name: "root".into(), value: Some("WARN".into()))])]),
        ApiKey::DescribeCluster => ask!(DescribeClusterRequest, unknown_tagged_fields: [(chronik_status::STATUS_TAG, Bytes::new())].into()),
        ApiKey::Search => return Some(raw(row, format!("{{\"topic_id\":{:?}}}", topic_t(cluster).0).as_bytes())),
        ApiKey::Restore => return Some(raw(row, &RestoreRequest::Finish(vec![topic_t(cluster)]).encode())),
        ApiKey::Mirror => return Some(raw(row, &MirrorRequest::Append(Vec::new()).encode())),
        ApiKey::Turn => return Some(raw(row, &TurnRequest { node_id: chronik_model::NodeId(1), step: TurnStep::Wait }.encode())),
        ApiKey::Handover => return Some(raw(row, &HandoverRequest { mirror: "m".into(), step: HandoverStep::List }.encode())),
        ApiKey::Registry => return Some(raw(row, &RegistryRequest::End.encode())),
        ApiKey::Remote => return Some(raw(row, &chronik_protocol::own::remote::RemoteRequest::Describe.encode())),
        ApiKey::Shares | ApiKey::ShareDetails => return Some(raw(row, &SharesRequest { node: chronik_model::NodeId(1), group: "t".into(), partitions: Vec::new(), max_ranges: 0 }.encode())),
        ApiKey::ChangeRecords => return Some(raw(row, &ChangeRequest { group: "t".into(), topic: "t".into(), topic_id: chronik_model::TopicId::ZERO, partition: 0, action: chronik_model::share_change::RecordAction::Look, spans: Vec::new() }.encode())),
        ApiKey::CancelRecords => return Some(raw(row, &CancelRequest { group: "t".into(), topic: "t".into(), partition: 0, start: chronik_model::Offset(0), end: chronik_model::Offset(1) }.encode())),
        ApiKey::Table => return Some(raw(row, &chronik_protocol::own::table::TableRequest { topic: "t".into(), step: chronik_protocol::own::table::TableStep::Describe }.encode())),
        ApiKey::Traffic => return Some(raw(row, &(chronik_model::NodeId(1), chronik_protocol::own::traffic::Subject::Users).encode())),
        ApiKey::Clients => return Some(raw(row, &ClientsRequest { node: chronik_model::NodeId(1), instance: None }.encode())),
        ApiKey::DescribeAcls => ask!(DescribeAclsRequest),
        ApiKey::CreateAcls => ask!(CreateAclsRequest, creations: one()),
        ApiKey::DeleteAcls => ask!(DeleteAclsRequest, filters: one()),
        ApiKey::AlterReplicaLogDirs => ask!(AlterReplicaLogDirsRequest),
        ApiKey::DescribeLogDirs => ask!(DescribeLogDirsRequest),
        ApiKey::ElectLeaders => ask!(ElectLeadersRequest),
        ApiKey::AlterPartitionReassignments => ask!(AlterPartitionReassignmentsRequest),
        ApiKey::ListPartitionReassignments => ask!(ListPartitionReassignmentsRequest),
        ApiKey::DescribeClientQuotas => ask!(DescribeClientQuotasRequest),
        ApiKey::AlterClientQuotas => ask!(AlterClientQuotasRequest, entries: one()),
        ApiKey::DescribeUserScramCredentials => ask!(DescribeUserScramCredentialsRequest),
        ApiKey::AlterUserScramCredentials => ask!(AlterUserScramCredentialsRequest, deletions: one()),
        ApiKey::DescribeQuorum => ask!(DescribeQuorumRequest),
        ApiKey::UpdateFeatures => ask!(UpdateFeaturesRequest),
        ApiKey::UnregisterBroker | ApiKey::UnregisterController => ask!(UnregisterBrokerRequest),
        ApiKey::ListConfigResources => ask!(ListConfigResourcesRequest),
        // They need a login first. The tests of logins ask for the tokens of others.
        ApiKey::CreateDelegationToken | ApiKey::DescribeDelegationToken => return None,
        unsampled => panic!("no sample for {unsampled}"),
    };
    let FrontendInput::Frame(_, bytes) = input else {
        panic!("a request is a frame");
    };
    Some(bytes)
}

/// Of partition 0 of "t".
pub(super) fn fetch(replica_id: i32) -> FetchRequest {
    let topic = of!(fetch_request::FetchTopic, topic: name("t"), partitions: one());
    of!(FetchRequest, replica_id: BrokerId(replica_id), topics: vec![topic])
}

pub(super) fn delete_all_acls() -> ControllerRequest {
    let any = AclFilter::new(AclFields {
        resource: 1,
        name: None,
        pattern: 1,
        principal: None,
        host: None,
        operation: 1,
        permission: 1,
    });
    ControllerRequest::Acls(AlterAcls::Delete(vec![any.unwrap()]))
}

fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

fn topic_t(cluster: &Cluster) -> chronik_model::TopicId {
    cluster.view.image.topic_by_name("t").unwrap().id
}

pub(super) fn raw(row: &Row, body: &[u8]) -> Bytes {
    let header = RequestHeader {
        api_key: row.key.code(),
        api_version: row.min_version,
        correlation_id: CORRELATION_ID,
        client_id: None,
    };
    let mut frame = BytesMut::new();
    header.write(&mut frame);
    frame.extend_from_slice(body);
    frame.freeze()
}
