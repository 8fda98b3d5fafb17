//! Each request with its API, its reply, and the places of the error codes in that reply.

use chronik_model::ErrorCode;
use chronik_protocol::messages::*;
use chronik_protocol::own::restore::RestoreResponse;
use chronik_protocol::own::shares::Field;
use chronik_protocol::own::{OwnRequest, OwnResponse};
use chronik_protocol::{ApiKey, share, streams};

/// A request that a script can send.
pub(crate) trait Request: Encodable {
    type Reply: Decodable;
    const API: ApiKey;

    /// The error codes of the whole reply and of its parts, also those that are 0.
    fn codes(reply: &Self::Reply) -> Vec<i16>;

    /// The first of them that is an error, or 0.
    fn error(reply: &Self::Reply) -> i16 {
        Self::codes(reply)
            .into_iter()
            .find(|it| *it != 0)
            .unwrap_or(0)
    }
}

pub(crate) fn is_among(code: i16, errors: &[ErrorCode]) -> bool {
    errors.iter().any(|it| it.code() == code)
}

/// Each path in the brackets leads through lists to an error code.
macro_rules! requests {
    (@ $codes:ident $it:ident $code:ident) => { $codes.push($it.$code) };
    (@ $codes:ident $it:ident $list:ident $($rest:ident)+) => {
        for it in &$it.$list { requests!(@ $codes it $($rest)+); }
    };
    ($($api:ident: $request:ty => $reply:ty [$($($path:ident).+),*];)*) => {
        $(impl Request for $request {
            type Reply = $reply;
            const API: ApiKey = ApiKey::$api;

            fn codes(_reply: &$reply) -> Vec<i16> {
                let codes = &mut Vec::new();
                $(requests!(@ codes _reply $($path)+);)*
                std::mem::take(codes)
            }
        })*
    };
}

requests! {
    AddOffsetsToTxn: AddOffsetsToTxnRequest => AddOffsetsToTxnResponse [error_code];
    AddPartitionsToTxn: AddPartitionsToTxnRequest => AddPartitionsToTxnResponse
        [results_by_topic_v3_and_below.results_by_partition.partition_error_code];
    AlterClientQuotas: AlterClientQuotasRequest => AlterClientQuotasResponse [entries.error_code];
    AlterConfigs: AlterConfigsRequest => AlterConfigsResponse [responses.error_code];
    AlterPartitionReassignments: AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse
        [error_code, responses.partitions.error_code];
    AlterShareGroupOffsets: AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse
        [error_code, responses.partitions.error_code];
    AlterUserScramCredentials: AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse [results.error_code];
    ApiVersions: ApiVersionsRequest => ApiVersionsResponse [error_code];
    ConsumerGroupDescribe: ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse [groups.error_code];
    ConsumerGroupHeartbeat: ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse [error_code];
    CreateAcls: CreateAclsRequest => CreateAclsResponse [results.error_code];
    CreatePartitions: CreatePartitionsRequest => CreatePartitionsResponse [results.error_code];
    CreateTopics: CreateTopicsRequest => CreateTopicsResponse [topics.error_code];
    DeleteAcls: DeleteAclsRequest => DeleteAclsResponse [filter_results.error_code];
    DeleteGroups: DeleteGroupsRequest => DeleteGroupsResponse [results.error_code];
    DeleteRecords: DeleteRecordsRequest => DeleteRecordsResponse [topics.partitions.error_code];
    DeleteShareGroupOffsets: DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse
        [error_code, responses.error_code];
    DeleteTopics: DeleteTopicsRequest => DeleteTopicsResponse [responses.error_code];
    DescribeCluster: DescribeClusterRequest => DescribeClusterResponse [error_code];
    DescribeConfigs: DescribeConfigsRequest => DescribeConfigsResponse [results.error_code];
    DescribeGroups: DescribeGroupsRequest => DescribeGroupsResponse [groups.error_code];
    DescribeLogDirs: DescribeLogDirsRequest => DescribeLogDirsResponse [error_code];
    DescribeProducers: DescribeProducersRequest => DescribeProducersResponse [topics.partitions.error_code];
    DescribeShareGroupOffsets: share::DescribeShareGroupOffsetsRequest => share::DescribeShareGroupOffsetsResponse
        [groups.error_code];
    EndTxn: EndTxnRequest => EndTxnResponse [error_code];
    Fetch: FetchRequest => FetchResponse [error_code, responses.partitions.error_code];
    FindCoordinator: FindCoordinatorRequest => FindCoordinatorResponse [error_code, coordinators.error_code];
    Heartbeat: HeartbeatRequest => HeartbeatResponse [error_code];
    IncrementalAlterConfigs: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse [responses.error_code];
    InitProducerId: InitProducerIdRequest => InitProducerIdResponse [error_code];
    JoinGroup: JoinGroupRequest => JoinGroupResponse [error_code];
    LeaveGroup: LeaveGroupRequest => LeaveGroupResponse [error_code];
    ListGroups: ListGroupsRequest => ListGroupsResponse [error_code];
    ListOffsets: ListOffsetsRequest => ListOffsetsResponse [topics.partitions.error_code];
    ListTransactions: ListTransactionsRequest => ListTransactionsResponse [error_code];
    Metadata: MetadataRequest => MetadataResponse [topics.error_code];
    OffsetCommit: OffsetCommitRequest => OffsetCommitResponse [topics.partitions.error_code];
    OffsetDelete: OffsetDeleteRequest => OffsetDeleteResponse [error_code, topics.partitions.error_code];
    OffsetFetch: OffsetFetchRequest => OffsetFetchResponse
        [error_code, topics.partitions.error_code, groups.error_code, groups.topics.partitions.error_code];
    OffsetForLeaderEpoch: OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse [topics.partitions.error_code];
    Produce: ProduceRequest => ProduceResponse [responses.partition_responses.error_code];
    SaslAuthenticate: SaslAuthenticateRequest => SaslAuthenticateResponse [error_code];
    SaslHandshake: SaslHandshakeRequest => SaslHandshakeResponse [error_code];
    ShareAcknowledge: share::ShareAcknowledgeRequest => share::ShareAcknowledgeResponse [error_code];
    ShareFetch: share::ShareFetchRequest => share::ShareFetchResponse [error_code];
    ShareGroupHeartbeat: ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse [error_code];
    SyncGroup: SyncGroupRequest => SyncGroupResponse [error_code];
    TxnOffsetCommit: TxnOffsetCommitRequest => TxnOffsetCommitResponse [topics.partitions.error_code];
    WriteTxnMarkers: WriteTxnMarkersRequest => WriteTxnMarkersResponse [markers.topics.partitions.error_code];
    Registry: OwnRequest<{ ApiKey::Registry.code() }> => OwnResponse [];
}

impl Request for OwnRequest<{ ApiKey::Restore.code() }> {
    type Reply = OwnResponse;
    const API: ApiKey = ApiKey::Restore;

    fn codes(reply: &OwnResponse) -> Vec<i16> {
        Vec::from_iter(RestoreResponse::decode(&reply.0).map(|it| it.error_code))
    }
}

impl Request for OwnRequest<{ ApiKey::CancelRecords.code() }> {
    type Reply = OwnResponse;
    const API: ApiKey = ApiKey::CancelRecords;

    fn codes(reply: &OwnResponse) -> Vec<i16> {
        let error: ErrorCode = Field::decode(&reply.0).expect("a broker has written it");
        vec![error.code()]
    }
}

impl Request for OwnRequest<{ ApiKey::StreamsGroupHeartbeat.code() }> {
    type Reply = OwnResponse;
    const API: ApiKey = ApiKey::StreamsGroupHeartbeat;

    fn codes(reply: &OwnResponse) -> Vec<i16> {
        let reply: streams::HeartbeatResponse =
            streams::decode(&reply.0).expect("a broker has written it");
        Vec::from_iter(reply.into_answer().err().map(|(error, _)| error.code()))
    }
}
