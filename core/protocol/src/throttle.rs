//! `throttle_time_ms` of a reply that is already written. Handlers write 0, and know nothing of quotas.

use bytes::{Bytes, BytesMut};

use crate::api_key::{ApiKey, is_flexible};
use crate::header::response_header_version;
use crate::wire::{Reader, WireError};

const PREFIX_BYTES: usize = 4;

/// A copy of a reply that names the delay. `frame` begins with the length prefix; of a Fetch its first piece is enough.
/// `None` if that version of the API has no such field.
#[must_use]
pub fn with_throttle_time(frame: &Bytes, key: ApiKey, version: i16, ms: i32) -> Option<Bytes> {
    let at = PREFIX_BYTES + position(&frame.slice(PREFIX_BYTES..), key, version)?;
    let mut copy = BytesMut::from(frame.as_ref());
    *copy.get_mut(at..)?.first_chunk_mut()? = ms.to_be_bytes();
    Some(copy.freeze())
}

/// The delay that a reply names, in ms. `frame` is without its length prefix.
#[must_use]
pub fn throttle_time(frame: &Bytes, key: ApiKey, version: i16) -> Option<i32> {
    let field = frame.get(position(frame, key, version)?..)?.first_chunk()?;
    Some(i32::from_be_bytes(*field))
}

/// Where the field is in a reply without its length prefix.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the replies of all newer APIs begin with the field"
)]
fn position(frame: &Bytes, key: ApiKey, version: i16) -> Option<usize> {
    let flexible = is_flexible(key.code(), version);
    // A correlation id, and an empty set of tags.
    let body = 4 + usize::from(response_header_version(key.code(), version) >= 1);
    let last = frame.len().checked_sub(4 + usize::from(flexible));
    let (since, at) = match key {
        ApiKey::Produce if flexible => (0, behind_produced_topics(frame, version).ok()),
        ApiKey::Produce => (1, last),
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => (0, last),
        ApiKey::OffsetDelete => (0, Some(body + 2)),
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => (3, Some(body)),
        ApiKey::ListOffsets
        | ApiKey::JoinGroup
        | ApiKey::CreateTopics
        | ApiKey::OffsetForLeaderEpoch => (2, Some(body)),
        ApiKey::Fetch
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups
        | ApiKey::DeleteTopics => (1, Some(body)),
        ApiKey::ApiVersions
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::WriteTxnMarkers
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary
        | ApiKey::DescribeQuorum
        | ApiKey::Envelope => (0, None),
        _ => (0, (!key.is_own()).then_some(body)),
    };
    at.filter(|_| version >= since)
}

/// In a flexible Produce response the field stands between the topics and tags of any length.
fn behind_produced_topics(frame: &Bytes, version: i16) -> Result<usize, WireError> {
    const TOPIC_ID_VERSION: i16 = 13;
    let mut reader = Reader::new(frame, true);
    reader.i32()?;
    reader.skip_tags()?;
    for _ in 0..reader.array_len(1)? {
        if version >= TOPIC_ID_VERSION {
            reader.uuid()?;
        } else {
            reader.string()?;
        }
        for _ in 0..reader.array_len(1)? {
            // Index, error, base offset, append time and log start.
            let _ = (reader.i32()?, reader.i16()?);
            let _ = (reader.i64()?, reader.i64()?, reader.i64()?);
            for _ in 0..reader.array_len(1)? {
                let _ = (reader.i32()?, reader.nullable_string()?);
                reader.skip_tags()?;
            }
            reader.nullable_string()?;
            reader.skip_tags()?;
        }
        reader.skip_tags()?;
    }
    Ok(frame.len() - reader.remaining())
}

#[cfg(test)]
mod tests {
    use super::{ApiKey, response_header_version, with_throttle_time};
    use crate::messages::produce_response::{
        BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
    };
    use crate::messages::*;

    /// For every version, to write the field afterwards gives the bytes of a reply that had it from the start.
    macro_rules! check {
        ($key:ident, $response:ident) => {
            check!($key, $response, |_| $response::default())
        };
        ($key:ident, $response:ident, $sample:expr) => {
            for version in $response::VERSIONS.min..=$response::VERSIONS.max {
                let header = response_header_version(ApiKey::$key.code(), version);
                let encode = |ms| {
                    let response = ($sample)(version).with_throttle_time_ms(ms);
                    encode_response(header, 7, version, &response)
                };
                let plain = encode(0).unwrap();
                let written = with_throttle_time(&plain, ApiKey::$key, version, 1234);
                let expected = encode(1234).ok().filter(|it| *it != plain);
                assert_eq!(written, expected, "{} v{version}", ApiKey::$key);
            }
        };
    }

    #[test]
    fn the_delay_is_where_the_schema_has_it() {
        check!(Produce, ProduceResponse, |version| {
            let (mut response, mut part) = (
                ProduceResponse::default(),
                PartitionProduceResponse::default(),
            );
            if version >= 8 {
                part.record_errors
                    .push(BatchIndexAndErrorMessage::default());
            }
            if version >= 10 {
                response.node_endpoints.push(NodeEndpoint::default());
                part.current_leader.leader_epoch = 3;
            }
            let topic = TopicProduceResponse::default().with_partition_responses(vec![part; 2]);
            response.with_responses(vec![topic; 2])
        });
        check!(Fetch, FetchResponse);
        check!(ListOffsets, ListOffsetsResponse);
        check!(Metadata, MetadataResponse);
        check!(OffsetCommit, OffsetCommitResponse);
        check!(OffsetFetch, OffsetFetchResponse);
        check!(FindCoordinator, FindCoordinatorResponse);
        check!(JoinGroup, JoinGroupResponse);
        check!(Heartbeat, HeartbeatResponse);
        check!(LeaveGroup, LeaveGroupResponse);
        check!(SyncGroup, SyncGroupResponse);
        check!(DescribeGroups, DescribeGroupsResponse);
        check!(ListGroups, ListGroupsResponse);
        check!(CreateTopics, CreateTopicsResponse);
        check!(DeleteTopics, DeleteTopicsResponse);
        check!(OffsetDelete, OffsetDeleteResponse);
        check!(RenewDelegationToken, RenewDelegationTokenResponse);
        check!(DescribeConfigs, DescribeConfigsResponse);
    }
}
