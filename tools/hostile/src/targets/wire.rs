//! Bodies by API: how requests are read by the broker, and replies by clients.

use bytes::Bytes;
use chronik_protocol::fetch::FetchRequest;
use chronik_protocol::offsets::{self, BY_ID_VERSION, TXN_BY_ID_VERSION};
use chronik_protocol::own::handover::HandoverResponse;
use chronik_protocol::own::mirror::{Field, MirrorResponse};
use chronik_protocol::own::remote::RemoteResponse;
use chronik_protocol::produce::ProduceRequest;
use chronik_protocol::{ApiKey, Reader, WireError, streams};
use chronik_share::state::StateApi;

/// The generated messages, and those that are written by hand in their place.
mod bodies {
    pub(super) use chronik_protocol::delete_groups::{DeleteRequest, DeleteResponse};
    pub(super) use chronik_protocol::messages::*;
    pub(super) use chronik_protocol::share::{
        DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
        ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    };
    pub(super) use chronik_protocol::streams::{DescribeRequest, DescribeResponse};
}

macro_rules! generated {
    ($($api:ident $request:ident $response:ident $(from $first:literal)?,)*) => {
        fn generated_request(key: ApiKey, version: i16, body: &Bytes) -> Option<Result<(), String>> {
            Some(match key {
                $(ApiKey::$api $(if version >= $first)? => {
                    let decoded = bodies::decode_request::<bodies::$request>(body, version);
                    decoded.map(drop).map_err(|error| error.to_string())
                })*
                _ => return None,
            })
        }

        fn generated_reply(key: ApiKey, version: i16, frame: &Bytes) -> Option<Result<i32, String>> {
            Some(match key {
                $(ApiKey::$api $(if version >= $first)? => {
                    let decoded = bodies::decode_response::<bodies::$response>(frame, key.code(), version);
                    decoded.map(|(id, _)| id).map_err(|error| error.to_string())
                })*
                _ => return None,
            })
        }
    };
}

generated! {
    ListOffsets ListOffsetsRequest ListOffsetsResponse,
    Metadata MetadataRequest MetadataResponse,
    OffsetCommit OffsetCommitRequest OffsetCommitResponse,
    OffsetFetch OffsetFetchRequest OffsetFetchResponse,
    FindCoordinator FindCoordinatorRequest FindCoordinatorResponse,
    JoinGroup JoinGroupRequest JoinGroupResponse,
    Heartbeat HeartbeatRequest HeartbeatResponse,
    LeaveGroup LeaveGroupRequest LeaveGroupResponse,
    SyncGroup SyncGroupRequest SyncGroupResponse,
    DescribeGroups DescribeGroupsRequest DescribeGroupsResponse,
    ListGroups ListGroupsRequest ListGroupsResponse,
    ApiVersions ApiVersionsRequest ApiVersionsResponse,
    CreateTopics CreateTopicsRequest CreateTopicsResponse,
    DeleteTopics DeleteTopicsRequest DeleteTopicsResponse,
    DeleteRecords DeleteRecordsRequest DeleteRecordsResponse,
    InitProducerId InitProducerIdRequest InitProducerIdResponse,
    OffsetForLeaderEpoch OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse,
    AddPartitionsToTxn AddPartitionsToTxnRequest AddPartitionsToTxnResponse,
    AddOffsetsToTxn AddOffsetsToTxnRequest AddOffsetsToTxnResponse,
    EndTxn EndTxnRequest EndTxnResponse,
    WriteTxnMarkers WriteTxnMarkersRequest WriteTxnMarkersResponse,
    TxnOffsetCommit TxnOffsetCommitRequest TxnOffsetCommitResponse,
    DescribeAcls DescribeAclsRequest DescribeAclsResponse,
    CreateAcls CreateAclsRequest CreateAclsResponse,
    DeleteAcls DeleteAclsRequest DeleteAclsResponse,
    DescribeConfigs DescribeConfigsRequest DescribeConfigsResponse,
    AlterConfigs AlterConfigsRequest AlterConfigsResponse,
    AlterReplicaLogDirs AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse,
    DescribeLogDirs DescribeLogDirsRequest DescribeLogDirsResponse,
    CreatePartitions CreatePartitionsRequest CreatePartitionsResponse,
    DeleteGroups DeleteRequest DeleteResponse from 3,
    DeleteGroups DeleteGroupsRequest DeleteGroupsResponse,
    ElectLeaders ElectLeadersRequest ElectLeadersResponse,
    IncrementalAlterConfigs IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse,
    AlterPartitionReassignments AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse,
    ListPartitionReassignments ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse,
    OffsetDelete OffsetDeleteRequest OffsetDeleteResponse,
    DescribeClientQuotas DescribeClientQuotasRequest DescribeClientQuotasResponse,
    AlterClientQuotas AlterClientQuotasRequest AlterClientQuotasResponse,
    SaslHandshake SaslHandshakeRequest SaslHandshakeResponse,
    SaslAuthenticate SaslAuthenticateRequest SaslAuthenticateResponse,
    CreateDelegationToken CreateDelegationTokenRequest CreateDelegationTokenResponse,
    RenewDelegationToken RenewDelegationTokenRequest RenewDelegationTokenResponse,
    ExpireDelegationToken ExpireDelegationTokenRequest ExpireDelegationTokenResponse,
    DescribeDelegationToken DescribeDelegationTokenRequest DescribeDelegationTokenResponse,
    AlterUserScramCredentials AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse,
    DescribeUserScramCredentials DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse,
    DescribeQuorum DescribeQuorumRequest DescribeQuorumResponse,
    UpdateFeatures UpdateFeaturesRequest UpdateFeaturesResponse,
    DescribeCluster DescribeClusterRequest DescribeClusterResponse,
    DescribeProducers DescribeProducersRequest DescribeProducersResponse,
    StreamsGroupDescribe DescribeRequest DescribeResponse,
    UnregisterController UnregisterBrokerRequest UnregisterBrokerResponse,
    UnregisterBroker UnregisterBrokerRequest UnregisterBrokerResponse,
    DescribeTransactions DescribeTransactionsRequest DescribeTransactionsResponse,
    ListTransactions ListTransactionsRequest ListTransactionsResponse,
    ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse,
    ConsumerGroupDescribe ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse,
    ListConfigResources ListConfigResourcesRequest ListConfigResourcesResponse,
    DescribeTopicPartitions DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse,
    GetTelemetrySubscriptions GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse,
    PushTelemetry PushTelemetryRequest PushTelemetryResponse,
    ShareGroupHeartbeat ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse,
    ShareGroupDescribe ShareGroupDescribeRequest ShareGroupDescribeResponse,
    ShareFetch ShareFetchRequest ShareFetchResponse,
    ShareAcknowledge ShareAcknowledgeRequest ShareAcknowledgeResponse,
    InitializeShareGroupState InitializeShareGroupStateRequest InitializeShareGroupStateResponse,
    ReadShareGroupState ReadShareGroupStateRequest ReadShareGroupStateResponse,
    DeleteShareGroupState DeleteShareGroupStateRequest DeleteShareGroupStateResponse,
    DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse,
    AlterShareGroupOffsets AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse,
    DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse,
}

/// The first version of Produce whose reply clients of today can read.
const FIRST_KNOWN_PRODUCE: i16 = 3;

/// Reads the body of a request as its handler does, every part of it.
///
/// # Errors
/// Why it is no such body.
pub(super) fn read_request(key: ApiKey, version: i16, body: &Bytes) -> Result<(), String> {
    if key == ApiKey::Produce {
        let request = ProduceRequest::decode(body, version).map_err(|error| error.to_string())?;
        let counted = |topics: usize| {
            if topics == request.topics.len() {
                Ok(())
            } else {
                Err(())
            }
        };
        let partitions = request.topics.clone().inspect(|topic| {
            let parts = topic.partitions.clone().count();
            assert_eq!(
                parts,
                topic.partitions.len(),
                "partitions that can not be read again"
            );
        });
        return counted(partitions.count())
            .map_err(|()| "topics that can not be read again".to_owned());
    }
    if key == ApiKey::Fetch {
        let request = FetchRequest::decode(body, version).map_err(|error| error.to_string())?;
        for topic in request.topics.clone() {
            let parts = topic.partitions.clone().count();
            assert_eq!(
                parts,
                topic.partitions.len(),
                "partitions that can not be read again"
            );
        }
        for topic in request.forgotten_topics.clone() {
            topic.partitions.clone().for_each(drop);
        }
        return Ok(());
    }
    if key == ApiKey::OffsetCommit && version >= BY_ID_VERSION {
        let decoded = offsets::CommitRequest::decode(body);
        return decoded.map(drop).map_err(|error| error.to_string());
    }
    if key == ApiKey::OffsetFetch && version >= BY_ID_VERSION {
        let decoded = offsets::FetchRequest::decode(body);
        return decoded.map(drop).map_err(|error| error.to_string());
    }
    if key == ApiKey::WriteTxnMarkers {
        let decoded = chronik_protocol::markers::decode(body, version);
        return decoded.map(drop).map_err(|error| error.to_string());
    }
    if key == ApiKey::ApiVersions && version >= 5 {
        return read_api_versions(body).map_err(|error| error.to_string());
    }
    if let Some(read) = read_by_own_codec(key, version, body) {
        return read.map_err(|error| error.to_string());
    }
    let version = bodies::generated_version(key.code(), version);
    generated_request(key, version, body).unwrap_or_else(|| Err("not served".to_owned()))
}

/// Reads a request that has no struct with the traits of a generated one.
fn read_by_own_codec(key: ApiKey, version: i16, body: &Bytes) -> Option<Result<(), WireError>> {
    if key == ApiKey::StreamsGroupHeartbeat {
        return Some(streams::decode::<chronik_model::streams::Heartbeat>(body).map(drop));
    }
    if key == ApiKey::StreamsGroupTopologyDescriptionUpdate {
        return Some(Reader::new(body, true).string().map(drop));
    }
    if key == ApiKey::TxnOffsetCommit && version >= TXN_BY_ID_VERSION {
        return Some(offsets::TxnCommitRequest::decode(body).map(drop));
    }
    StateApi::from_key(key.code()).map(|api| api.decode_request(version, body).map(drop))
}

fn read_api_versions(body: &Bytes) -> Result<(), WireError> {
    let mut reader = Reader::new(body, true);
    let (_software, _version) = (reader.string()?, reader.string()?);
    let (_cluster_id, _node_id) = (reader.nullable_string()?, reader.i32()?);
    reader.skip_tags()
}

/// Reads a reply without its length prefix as a client does, and returns its correlation id.
///
/// # Errors
/// Why no client could read it.
pub(super) fn read_reply(key: ApiKey, version: i16, frame: &Bytes) -> Result<i32, String> {
    if key == ApiKey::Produce && version >= FIRST_KNOWN_PRODUCE {
        let decoded =
            bodies::decode_response::<bodies::ProduceResponse>(frame, key.code(), version);
        return decoded.map(|(id, _)| id).map_err(|error| error.to_string());
    }
    if key == ApiKey::Fetch {
        let decoded = bodies::decode_response::<bodies::FetchResponse>(frame, key.code(), version);
        return decoded.map(|(id, _)| id).map_err(|error| error.to_string());
    }
    if version >= BY_ID_VERSION && matches!(key, ApiKey::OffsetCommit | ApiKey::OffsetFetch) {
        return read_offsets(key, frame).map_err(|error| error.to_string());
    }
    if key == ApiKey::TxnOffsetCommit && version >= TXN_BY_ID_VERSION {
        return read_offsets(ApiKey::OffsetCommit, frame).map_err(|error| error.to_string());
    }
    if matches!(key, ApiKey::Mirror | ApiKey::Handover | ApiKey::Remote) {
        let (id, body) = (correlation_id(frame)?, frame.slice(4..));
        let decoded = if key == ApiKey::Mirror {
            MirrorResponse::decode(&body).map(drop)
        } else if key == ApiKey::Remote {
            RemoteResponse::decode(&body).map(drop)
        } else {
            HandoverResponse::decode(&body).map(drop)
        };
        return decoded.map(|()| id).map_err(|error| error.to_string());
    }
    generated_reply(key, version, frame).unwrap_or_else(|| correlation_id(frame))
}

/// Reads a reply about offsets that names topics by id.
fn read_offsets(key: ApiKey, frame: &Bytes) -> Result<i32, WireError> {
    let mut reader = Reader::new(frame, true);
    let id = reader.i32()?;
    reader.skip_tags()?;
    let _throttle_ms = reader.i32()?;
    if key == ApiKey::OffsetCommit {
        read_topics(&mut reader, |reader| reader.i32().map(drop))?;
    } else {
        for _ in 0..reader.array_len(1)? {
            reader.string()?;
            read_topics(&mut reader, |reader| {
                reader.take(4 + 8 + 4)?;
                reader.nullable_string().map(drop)
            })?;
            reader.i16()?;
            reader.skip_tags()?;
        }
    }
    reader.skip_tags()?;
    reader.finish()?;
    Ok(id)
}

/// Reads topics with their partitions, of which `start` reads what is before the error.
fn read_topics<'a>(
    reader: &mut Reader<'a>,
    start: impl Fn(&mut Reader<'a>) -> Result<(), WireError>,
) -> Result<(), WireError> {
    for _ in 0..reader.array_len(16)? {
        reader.uuid()?;
        for _ in 0..reader.array_len(4)? {
            start(reader)?;
            reader.i16()?;
            reader.skip_tags()?;
        }
        reader.skip_tags()?;
    }
    Ok(())
}

/// The correlation id in front of any reply.
///
/// # Errors
/// It is not there.
pub(super) fn correlation_id(frame: &Bytes) -> Result<i32, String> {
    let id = frame.first_chunk().copied().map(i32::from_be_bytes);
    id.ok_or_else(|| "a reply of fewer than four bytes".to_owned())
}
