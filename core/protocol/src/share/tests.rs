//! The older version of each message is compared with the generated structs.

use std::fmt::Debug;

use bytes::Bytes;
use chronik_model::TopicId;

use super::*;
use crate::fetch::FetchPiece;
use crate::messages::{
    self as generated, Decodable, Encodable, MAX_FIELDS, decode_request, encode_body,
    encode_response,
};

const TOPIC: TopicId = TopicId([7; 16]);

/// `Theirs` reads and writes the same bytes in version `old`, and the next version has `added` more bytes.
fn check<Theirs, Ours>(ours: &Ours, old: i16, added: usize)
where
    Theirs: Decodable + Encodable,
    Ours: Decodable + Encodable + PartialEq + Debug,
{
    let body = encode_body(old, ours).unwrap();
    let theirs: Theirs = decode_request(&body, old).unwrap();
    assert_eq!(encode_body(old, &theirs).unwrap(), body);
    let newer = encode_body(old + 1, ours).unwrap();
    assert_eq!(newer.len(), body.len() + added);
    assert_eq!(&decode_request::<Ours>(&newer, old + 1).unwrap(), ours);
    for length in 0..newer.len() {
        assert!(decode_request::<Ours>(&newer.slice(..length), old + 1).is_err());
    }
    assert!(encode_body(old + 2, ours).is_err());
}

fn topics(partitions: usize) -> Vec<ShareTopic> {
    let partition = SharePartition {
        partition_index: 3,
        acknowledgement_batches: vec![AcknowledgementBatch {
            first_offset: 5,
            last_offset: 6,
            acknowledge_types: vec![1, 3],
        }],
    };
    vec![ShareTopic {
        topic_id: TOPIC,
        partitions: vec![partition; partitions],
    }]
}

fn fetched() -> ShareFetchResponse {
    let partition = |records| FetchedPartition {
        records: Bytes::from_static(records),
        acquired_records: vec![AcquiredRecords::default()],
        ..FetchedPartition::default()
    };
    ShareFetchResponse {
        responses: vec![FetchedTopic {
            topic_id: TOPIC,
            partitions: vec![partition(b"rr"), partition(b""), partition(b"rrr")],
        }],
        node_endpoints: vec![ShareEndpoint::default()],
        ..ShareFetchResponse::default()
    }
}

#[test]
fn the_requests_of_members_have_kafkas_form() {
    let fetch = ShareFetchRequest {
        group_id: Some("g".into()),
        share_acquire_mode: RECORD_LIMIT,
        topics: topics(2),
        forgotten_topics_data: vec![ForgottenTopic::default()],
        ..ShareFetchRequest::default()
    };
    check::<generated::ShareFetchRequest, _>(&fetch, 1, 2);
    check::<generated::ShareFetchResponse, _>(&fetched(), 1, 0);
    let acknowledge = ShareAcknowledgeRequest {
        is_renew_ack: true,
        topics: topics(2),
        ..ShareAcknowledgeRequest::default()
    };
    check::<generated::ShareAcknowledgeRequest, _>(&acknowledge, 1, 1);
    let acknowledged = ShareAcknowledgeResponse {
        responses: vec![AcknowledgedTopic {
            topic_id: TOPIC,
            partitions: vec![AcknowledgedPartition::default()],
        }],
        ..ShareAcknowledgeResponse::default()
    };
    check::<generated::ShareAcknowledgeResponse, _>(&acknowledged, 1, 4);
}

#[test]
fn the_offsets_of_a_group_have_kafkas_form() {
    let (mut group, mut topic) = (DescribedGroup::default(), DescribedTopic::default());
    topic.partitions.push(DescribedPartition::default());
    group.topics.push(topic);
    let described = DescribeShareGroupOffsetsResponse {
        throttle_time_ms: 1,
        groups: vec![group],
    };
    check::<generated::DescribeShareGroupOffsetsResponse, _>(&described, 0, 8);
}

#[test]
fn records_that_are_sent_apart_give_the_same_frame() {
    let frame = fetched().frame(2, 9, [2, 0, 3].into_iter()).unwrap();
    let pieces = frame.pieces().flat_map(|piece| match piece {
        FetchPiece::Own(bytes) => bytes.to_vec(),
        FetchPiece::Records(length) => vec![b'r'; length],
    });
    let whole = encode_response(1, 9, 2, &fetched()).unwrap();
    assert_eq!(pieces.collect::<Vec<u8>>(), whole);
}

#[test]
fn a_large_request_is_read_up_to_a_limit_of_parts() {
    let read = |partitions| {
        let request = ShareAcknowledgeRequest {
            topics: topics(partitions),
            ..ShareAcknowledgeRequest::default()
        };
        decode_request::<ShareAcknowledgeRequest>(&encode_body(2, &request).unwrap(), 2)
    };
    assert_eq!(read(1_000).unwrap().topics, topics(1_000));
    assert!(read(MAX_FIELDS / 2).is_err());
}
