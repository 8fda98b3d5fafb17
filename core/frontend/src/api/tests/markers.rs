//! WriteTxnMarkers, whose request is written by hand.

use chronik_model::batch::{ControlKind, Marker};
use chronik_model::{ProducerEpoch, ProducerId};
use chronik_protocol::markers::{self, AddressedMarker};
use chronik_protocol::messages::WriteTxnMarkersResponse;
use chronik_protocol::{ApiKey, RequestHeader};

use super::{CORRELATION_ID, Cluster, INVALID_REQUEST, NONE, UNKNOWN_TOPIC, handle, read_reply};
use crate::api::write_txn_markers::results;

/// Each partition of each marker is answered in its place, also one that is named twice.
pub(super) fn exercise(cluster: &mut Cluster, version: i16) {
    const KEY: ApiKey = ApiKey::WriteTxnMarkers;
    cluster.create("marked", &[1, 2], &[]);
    let marker = |producer_id, topics| AddressedMarker {
        marker: Marker {
            producer_id: ProducerId(producer_id),
            producer_epoch: ProducerEpoch(0),
            kind: ControlKind::Abort,
            coordinator_epoch: 0,
            transaction_version: 0,
        },
        dispatch: None,
        topics,
    };
    let all = [
        marker(1, vec![("marked", vec![1, 0, 9]), ("unknown", vec![0])]),
        marker(-1, vec![("marked", vec![0])]),
        marker(2, vec![("marked", vec![0])]),
    ];
    let header = RequestHeader {
        api_key: KEY.code(),
        api_version: version,
        correlation_id: CORRELATION_ID,
        client_id: None,
    };
    let sent = markers::encode(&header, &all).unwrap().slice(4..);
    let (_, body) = RequestHeader::decode(&sent).unwrap();
    let outcome = handle(&cluster.view, &cluster.identity, KEY, version, &body);
    let frame = cluster.finish(outcome).unwrap();
    let mut response: WriteTxnMarkersResponse = read_reply(&frame, KEY, version);
    let codes: Vec<_> = results(&mut response).map(|it| it.error_code).collect();
    let elsewhere = chronik_model::ErrorCode::NotLeaderOrFollower.code();
    assert_eq!(
        codes,
        [
            elsewhere,
            NONE,
            UNKNOWN_TOPIC,
            UNKNOWN_TOPIC,
            INVALID_REQUEST,
            NONE
        ]
    );
}
