//! The request of WriteTxnMarkers, versions 1 and 2. The generated structs end at version 1, and the response is the same
//! in both.

use std::borrow::Cow;

use bytes::Bytes;
use chronik_model::batch::{ControlKind, Marker};
use chronik_model::codec::{Encode, Present, kafka};
use chronik_model::{LeaderEpoch, ProducerEpoch, ProducerId, fields};

use crate::frame::{FrameTooLong, seal_frame, start_frame};
use crate::header::RequestHeader;
use crate::schema;
use crate::wire::WireError;

/// The first version that names the protocol of the transaction (KIP-1228).
pub const PROTOCOL_VERSION: i16 = 2;

/// A tagged field of Chronik's own in each marker: its [`Dispatch`]. Kafka ignores it.
const DISPATCH_TAG: u32 = 10_000;

/// One marker of a request, and where it is to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressedMarker<'a> {
    /// The marker.
    pub marker: Marker,
    /// `None` if an administrator sends it.
    pub dispatch: Option<Dispatch>,
    /// Names of topics, each with partition indexes.
    pub topics: Vec<(&'a str, Vec<i32>)>,
}

/// One try of a coordinator to have a marker written. The leader tells by it a copy that was delayed on its way, and that
/// would end a later transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dispatch {
    /// The marker is for the leader of this epoch only.
    pub leader_epoch: LeaderEpoch,
    /// Rises with each try, as long as the coordinator's epoch lasts.
    pub number: u64,
}

struct Request<'a> {
    markers: Vec<WritableTxnMarker<'a>>,
}

/// An [`AddressedMarker`] in the shape of Kafka's schema.
struct WritableTxnMarker<'a> {
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    is_commit: bool,
    topics: Cow<'a, [(&'a str, Vec<i32>)]>,
    coordinator_epoch: i32,
    transaction_version: i8,
    dispatch: Option<Dispatch>,
}

fields! { kafka:
    struct Request<'a> { markers }
    struct WritableTxnMarker<'a> {
        producer_id, producer_epoch, is_commit, topics, coordinator_epoch,
        transaction_version (versions PROTOCOL_VERSION.., else 0);
        tagged DISPATCH_TAG => dispatch with Present
    }
    bare Dispatch { leader_epoch, number }
}

/// Reads the body of a request. Bytes behind its end are passed over.
///
/// # Errors
/// The first malformed field, or more markers, topics and partitions than anybody sends at once.
pub fn decode(body: &Bytes, version: i16) -> Result<Vec<AddressedMarker<'_>>, WireError> {
    let Request { markers } = schema::decode(body, version)?;
    let markers = markers.into_iter().map(|it| AddressedMarker {
        marker: Marker {
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            kind: match it.is_commit {
                true => ControlKind::Commit,
                false => ControlKind::Abort,
            },
            coordinator_epoch: it.coordinator_epoch,
            transaction_version: it.transaction_version,
        },
        dispatch: it.dispatch,
        topics: it.topics.into_owned(),
    });
    Ok(markers.collect())
}

/// Writes a whole request frame, length prefix included.
///
/// # Errors
/// [`FrameTooLong`] beyond 2 GiB.
pub fn encode(
    header: &RequestHeader<'_>,
    markers: &[AddressedMarker<'_>],
) -> Result<Bytes, FrameTooLong> {
    const USUAL_MARKER_BYTES: usize = 96;
    let mut frame = start_frame(USUAL_MARKER_BYTES * (markers.len() + 1));
    header.write(&mut frame);
    let markers = markers.iter().map(|it| WritableTxnMarker {
        producer_id: it.marker.producer_id,
        producer_epoch: it.marker.producer_epoch,
        is_commit: it.marker.kind == ControlKind::Commit,
        topics: Cow::Borrowed(&it.topics),
        coordinator_epoch: it.marker.coordinator_epoch,
        transaction_version: it.marker.transaction_version,
        dispatch: it.dispatch,
    });
    let markers = markers.collect();
    let out = &mut kafka::Writer::new(&mut frame, header.api_version, true);
    Request { markers }.write(out);
    seal_frame(&mut frame, 0)?;
    Ok(frame.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ApiKey;
    use crate::messages::{WriteTxnMarkersRequest, decode_request};

    fn sample(transaction_version: i8) -> AddressedMarker<'static> {
        AddressedMarker {
            marker: Marker {
                producer_id: ProducerId(7),
                producer_epoch: ProducerEpoch(3),
                kind: ControlKind::Commit,
                coordinator_epoch: 5,
                transaction_version,
            },
            dispatch: Some(Dispatch {
                leader_epoch: LeaderEpoch(2),
                number: 1 << 40,
            }),
            topics: vec![("t", vec![0, 4])],
        }
    }

    fn body(api_version: i16) -> Bytes {
        let header = RequestHeader {
            api_key: ApiKey::WriteTxnMarkers.code(),
            api_version,
            correlation_id: 1,
            client_id: None,
        };
        let frame = encode(&header, &[sample(2)]).unwrap().slice(4..);
        RequestHeader::decode(&frame).unwrap().1
    }

    #[test]
    fn version_1_is_that_of_the_generated_structs() {
        let read: WriteTxnMarkersRequest = decode_request(&body(1), 1).unwrap();
        let marker = &read.markers[0];
        assert_eq!((marker.producer_id.0, marker.producer_epoch), (7, 3));
        assert!(marker.transaction_result);
        assert_eq!(marker.coordinator_epoch, 5);
        assert_eq!(marker.topics[0].partition_indexes, [0, 4]);
    }

    #[test]
    fn only_version_2_names_the_protocol() {
        assert_eq!(decode(&body(1), 1).unwrap(), [sample(0)]);
        assert_eq!(decode(&body(2), 2).unwrap(), [sample(2)]);
    }

    #[test]
    fn a_request_that_ends_early_is_refused() {
        let whole = body(2);
        for length in 0..whole.len() {
            assert!(decode(&whole.slice(..length), 2).is_err(), "{length}");
        }
    }
}
