//! The requests that Chronik's own clients send, the versions they speak, and how a version is chosen.

use std::fmt;

use crate::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, ApiKey, ApiVersionsRequest, ApiVersionsResponse,
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, CreateAclsRequest,
    CreateAclsResponse, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, Decodable, DeleteAclsRequest, DeleteAclsResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, DescribeAclsRequest, DescribeAclsResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, DescribeClusterRequest, DescribeClusterResponse,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeProducersRequest,
    DescribeProducersResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, ElectLeadersRequest, ElectLeadersResponse, Encodable,
    EndTxnRequest, EndTxnResponse, FetchRequest, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, HeaderVersion, HeartbeatRequest, HeartbeatResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, InitProducerIdRequest,
    InitProducerIdResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, ListOffsetsRequest,
    ListOffsetsResponse, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    ListTransactionsRequest, ListTransactionsResponse, MetadataRequest, MetadataResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest, ProduceResponse,
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
    SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse, UpdateFeaturesRequest,
    UpdateFeaturesResponse,
};
use crate::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse, ListConfigResourcesRequest, ListConfigResourcesResponse,
    PushTelemetryRequest, PushTelemetryResponse, ReadShareGroupStateRequest,
    ReadShareGroupStateResponse, ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use crate::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use crate::own::{OwnRequest, OwnResponse};
use crate::share::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};

/// A request together with its answer.
pub trait Api: Encodable + HeaderVersion {
    /// The answer.
    type Response: Decodable + HeaderVersion;
    /// The number on the wire.
    const KEY: i16;
    /// Kafka's name, for error messages.
    const NAME: &'static str;
    /// Whether carrying it out twice differs from once.
    const CHANGES: bool;
    /// Versions that this client fills in completely.
    const VERSIONS: Versions;
}

/// An inclusive range of API versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    /// Lowest.
    pub min: i16,
    /// Highest.
    pub max: i16,
}

impl Versions {
    /// The highest version that both sides speak.
    #[must_use]
    pub fn highest_common(self, other: Self) -> Option<i16> {
        let highest = self.max.min(other.max);
        (highest >= self.min.max(other.min)).then_some(highest)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

macro_rules! apis {
    (@ reads) => { false };
    (@ changes) => { true };
    ($($request:ident => $response:ident, $changes:ident $name:ident $min:literal..=$max:literal;)*) => {
        $(impl Api for $request {
            type Response = $response;
            const KEY: i16 = ApiKey::$name as i16;
            const NAME: &'static str = stringify!($name);
            const CHANGES: bool = apis!(@ $changes);
            const VERSIONS: Versions = Versions { min: $min, max: $max };
        })*
    };
}

// Produce 13, Fetch 13 and DeleteTopics 6 replace topic names by ids (KIP-516). People type names,
// and a name is enough for brokers from 2.5 up to at least 4.3, so the client stays below those. From
// FindCoordinator 4 and OffsetFetch 8 on, a request asks for many groups; this client asks for one.
apis! {
    ApiVersionsRequest => ApiVersionsResponse, reads ApiVersions 0..=3;
    SaslHandshakeRequest => SaslHandshakeResponse, reads SaslHandshake 1..=1;
    SaslAuthenticateRequest => SaslAuthenticateResponse, reads SaslAuthenticate 1..=1;
    MetadataRequest => MetadataResponse, reads Metadata 4..=12;
    ProduceRequest => ProduceResponse, changes Produce 3..=12;
    FetchRequest => FetchResponse, reads Fetch 4..=12;
    ListOffsetsRequest => ListOffsetsResponse, reads ListOffsets 1..=9;
    OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse, reads OffsetForLeaderEpoch 2..=4;
    CreateTopicsRequest => CreateTopicsResponse, changes CreateTopics 4..=7;
    CreatePartitionsRequest => CreatePartitionsResponse, changes CreatePartitions 0..=3;
    DeleteTopicsRequest => DeleteTopicsResponse, changes DeleteTopics 1..=5;
    DeleteRecordsRequest => DeleteRecordsResponse, changes DeleteRecords 0..=2;
    DescribeClusterRequest => DescribeClusterResponse, reads DescribeCluster 2..=2;
    AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse, changes AlterPartitionReassignments 1..=1;
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse, reads ListPartitionReassignments 0..=0;
    DescribeQuorumRequest => DescribeQuorumResponse, reads DescribeQuorum 0..=2;
    ElectLeadersRequest => ElectLeadersResponse, changes ElectLeaders 1..=2;
    UnregisterBrokerRequest => UnregisterBrokerResponse, changes UnregisterBroker 0..=0;
    UpdateFeaturesRequest => UpdateFeaturesResponse, changes UpdateFeatures 1..=2;
    FindCoordinatorRequest => FindCoordinatorResponse, reads FindCoordinator 0..=3;
    ListGroupsRequest => ListGroupsResponse, reads ListGroups 0..=5;
    DescribeGroupsRequest => DescribeGroupsResponse, reads DescribeGroups 0..=6;
    ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, reads ConsumerGroupDescribe 0..=1;
    DeleteGroupsRequest => DeleteGroupsResponse, changes DeleteGroups 0..=2;
    OffsetFetchRequest => OffsetFetchResponse, reads OffsetFetch 1..=7;
    OffsetCommitRequest => OffsetCommitResponse, changes OffsetCommit 2..=8;
    OffsetDeleteRequest => OffsetDeleteResponse, changes OffsetDelete 0..=0;
    JoinGroupRequest => JoinGroupResponse, reads JoinGroup 1..=7;
    SyncGroupRequest => SyncGroupResponse, reads SyncGroup 0..=5;
    HeartbeatRequest => HeartbeatResponse, reads Heartbeat 0..=4;
    LeaveGroupRequest => LeaveGroupResponse, reads LeaveGroup 0..=2;
    InitProducerIdRequest => InitProducerIdResponse, changes InitProducerId 0..=4;
    EndTxnRequest => EndTxnResponse, changes EndTxn 5..=5;
    TxnOffsetCommitRequest => TxnOffsetCommitResponse, changes TxnOffsetCommit 5..=5;
    DescribeProducersRequest => DescribeProducersResponse, reads DescribeProducers 0..=0;
    ListTransactionsRequest => ListTransactionsResponse, reads ListTransactions 0..=0;
    DescribeTransactionsRequest => DescribeTransactionsResponse, reads DescribeTransactions 0..=0;
    WriteTxnMarkersRequest => WriteTxnMarkersResponse, changes WriteTxnMarkers 1..=1;
    CreateDelegationTokenRequest => CreateDelegationTokenResponse, changes CreateDelegationToken 3..=3;
    RenewDelegationTokenRequest => RenewDelegationTokenResponse, changes RenewDelegationToken 1..=2;
    ExpireDelegationTokenRequest => ExpireDelegationTokenResponse, changes ExpireDelegationToken 1..=2;
    DescribeDelegationTokenRequest => DescribeDelegationTokenResponse, reads DescribeDelegationToken 1..=3;
    DescribeAclsRequest => DescribeAclsResponse, reads DescribeAcls 1..=3;
    CreateAclsRequest => CreateAclsResponse, changes CreateAcls 1..=3;
    DeleteAclsRequest => DeleteAclsResponse, changes DeleteAcls 1..=3;
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse, reads DescribeUserScramCredentials 0..=0;
    AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse, changes AlterUserScramCredentials 0..=0;
    DescribeClientQuotasRequest => DescribeClientQuotasResponse, reads DescribeClientQuotas 0..=1;
    AlterClientQuotasRequest => AlterClientQuotasResponse, changes AlterClientQuotas 0..=1;
    DescribeLogDirsRequest => DescribeLogDirsResponse, reads DescribeLogDirs 1..=4;
    DescribeConfigsRequest => DescribeConfigsResponse, reads DescribeConfigs 1..=4;
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, changes IncrementalAlterConfigs 0..=1;
    ListConfigResourcesRequest => ListConfigResourcesResponse, reads ListConfigResources 1..=1;
    GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse, reads GetTelemetrySubscriptions 0..=0;
    PushTelemetryRequest => PushTelemetryResponse, changes PushTelemetry 0..=0;
    ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse, reads ShareGroupHeartbeat 1..=1;
    ShareGroupDescribeRequest => ShareGroupDescribeResponse, reads ShareGroupDescribe 1..=1;
    ShareFetchRequest => ShareFetchResponse, changes ShareFetch 1..=2;
    ShareAcknowledgeRequest => ShareAcknowledgeResponse, changes ShareAcknowledge 1..=2;
    ReadShareGroupStateRequest => ReadShareGroupStateResponse, reads ReadShareGroupState 0..=0;
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, reads ReadShareGroupStateSummary 0..=0;
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, reads DescribeShareGroupOffsets 0..=1;
    AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse, changes AlterShareGroupOffsets 0..=0;
    DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse, changes DeleteShareGroupOffsets 0..=0;
}

/// Chronik's own requests may all be repeated.
impl<const KEY: i16> Api for OwnRequest<KEY> {
    type Response = OwnResponse;
    const KEY: i16 = KEY;
    const NAME: &'static str = crate::ApiKey::from_i16(KEY)
        .expect("the key is in the table")
        .name();
    const CHANGES: bool = false;
    const VERSIONS: Versions = Versions { min: 0, max: 0 };
}

#[cfg(test)]
mod tests {
    use super::Versions;

    #[test]
    fn the_highest_version_of_both_is_chosen() {
        let check = |ours: (i16, i16), theirs: (i16, i16), expected| {
            let ours = Versions {
                min: ours.0,
                max: ours.1,
            };
            let theirs = Versions {
                min: theirs.0,
                max: theirs.1,
            };
            assert_eq!(ours.highest_common(theirs), expected, "{ours} and {theirs}");
            assert_eq!(theirs.highest_common(ours), expected, "{theirs} and {ours}");
        };
        check((4, 12), (4, 18), Some(12));
        check((4, 12), (0, 7), Some(7));
        check((4, 12), (12, 13), Some(12));
        check((4, 12), (13, 18), None);
        check((4, 12), (0, 3), None);
        check((0, 0), (0, 0), Some(0));
    }
}
