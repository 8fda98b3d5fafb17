//! The recorded bytes of the messages that are not generated. A decoder's name ends with the version.

mod recorded;

use std::fmt::Debug;

use bytes::Bytes;
use chronik_model::codec::field::Field;
use chronik_model::streams::Heartbeat;

use self::recorded::Accepted;
use crate::messages::{Decodable, Encodable};
use crate::own::clients::ClientsResponse;
use crate::own::handover::{HandoverRequest, HandoverResponse};
use crate::own::restore::{RestoreRequest, RestoreResponse};
use crate::own::turn::{TurnRequest, TurnResponse};
use crate::{ApiKey, RequestHeader, delete_groups, markers, offsets, share, streams};

#[test]
fn recorded_bytes_are_read_written_and_refused_as_ever() {
    recorded::check(include_str!("../testdata/bytes.txt"), decode);
}

fn decode(decoder: &str, bytes: &Bytes) -> Option<Accepted> {
    let (name, version) = decoder.rsplit_once('-').unwrap();
    let version = version.parse().unwrap();
    match name {
        "markers" => markers(bytes, version),
        "commit" => Some(Accepted::new(
            &offsets::CommitRequest::decode(bytes).ok()?,
            &[],
        )),
        "txn-commit" => Some(Accepted::new(
            &offsets::TxnCommitRequest::decode(bytes).ok()?,
            &[],
        )),
        "delete-groups-response" => message::<delete_groups::DeleteResponse>(bytes, version),
        "offsets" => Some(Accepted::new(
            &offsets::FetchRequest::decode(bytes).ok()?,
            &[],
        )),
        "share-fetch" => message::<share::ShareFetchRequest>(bytes, version),
        "share-fetch-response" => message::<share::ShareFetchResponse>(bytes, version),
        "acknowledge" => message::<share::ShareAcknowledgeRequest>(bytes, version),
        "acknowledge-response" => message::<share::ShareAcknowledgeResponse>(bytes, version),
        "share-offsets" => message::<share::DescribeShareGroupOffsetsRequest>(bytes, version),
        "share-offsets-response" => {
            message::<share::DescribeShareGroupOffsetsResponse>(bytes, version)
        }
        "streams-describe" => message::<streams::DescribeRequest>(bytes, version),
        "streams-describe-response" => message::<streams::DescribeResponse>(bytes, version),
        "streams-heartbeat" => {
            let it: Heartbeat = streams::decode(bytes).ok()?;
            Some(Accepted::new(&it, &streams::encode(&it)))
        }
        "streams-heartbeat-response" => {
            let it: streams::HeartbeatResponse = streams::decode(bytes).ok()?;
            Some(Accepted::new(&it, &streams::encode(&it)))
        }
        _ => own(name, bytes),
    }
}

fn own(name: &str, bytes: &Bytes) -> Option<Accepted> {
    let accepted = match name {
        "restore" => RestoreRequest::decode(bytes).map(|it| {
            let encoded = it.as_ref().map(RestoreRequest::encode);
            Accepted::new(&it, &encoded.unwrap_or_default())
        }),
        "turn" => TurnRequest::decode(bytes)
            .map(|it| Accepted::new(&it, &it.map(TurnRequest::encode).unwrap_or_default())),
        "restore-response" => {
            RestoreResponse::decode(bytes).map(|it| Accepted::new(&it, &it.encode()))
        }
        "turn-response" => TurnResponse::decode(bytes).map(|it| Accepted::new(&it, &it.encode())),
        "handover" => HandoverRequest::decode(bytes).map(|it| Accepted::new(&it, &it.encode())),
        "handover-response" => {
            HandoverResponse::decode(bytes).map(|it| Accepted::new(&it, &it.encode()))
        }
        "clients-response" => {
            ClientsResponse::decode(bytes).map(|it| Accepted::new(&it, &it.encode()))
        }
        _ => panic!("no decoder {name}"),
    };
    accepted.ok()
}

fn message<T: Decodable + Encodable + Debug>(bytes: &Bytes, version: i16) -> Option<Accepted> {
    let (mut rest, mut encoded) = (bytes.clone(), Vec::new());
    let message = T::decode(&mut rest, version).ok()?;
    message.encode(&mut encoded, version).unwrap();
    Some(Accepted::new(&(message, rest.len()), &encoded))
}

fn markers(bytes: &Bytes, api_version: i16) -> Option<Accepted> {
    let markers = markers::decode(bytes, api_version).ok()?;
    let header = RequestHeader {
        api_key: ApiKey::WriteTxnMarkers.code(),
        api_version,
        correlation_id: 1,
        client_id: None,
    };
    let frame = markers::encode(&header, &markers).unwrap().slice(4..);
    let (_, body) = RequestHeader::decode(&frame).unwrap();
    Some(Accepted::new(&markers, &body))
}
