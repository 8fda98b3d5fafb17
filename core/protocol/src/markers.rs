//! The request of WriteTxnMarkers, versions 1 and 2. The generated structs end at version 1, and the response is the same
//! in both.

use bytes::Bytes;
use chronik_model::batch::{ControlKind, Marker};
use chronik_model::{LeaderEpoch, ProducerEpoch, ProducerId};

use crate::frame::{FrameTooLong, seal_frame, start_frame};
use crate::header::RequestHeader;
use crate::wire::{PartitionCount, Reader, WireError, Writer};

/// The first version that names the protocol of the transaction (KIP-1228).
pub const PROTOCOL_VERSION: i16 = 2;

/// A tagged field of Chronik's own in each marker: its [`Dispatch`]. Kafka ignores it.
const DISPATCH_TAG: u32 = 10_000;
/// Producer, result, topic count, coordinator epoch, tagged fields.
const MIN_MARKER_BYTES: usize = 17;
/// Name, partition count, tagged fields.
const MIN_TOPIC_BYTES: usize = 3;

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

/// Reads the body of a request. Bytes behind its end are passed over.
///
/// # Errors
/// The first malformed field, or more markers, topics and partitions than anybody sends at once.
pub fn decode(body: &Bytes, version: i16) -> Result<Vec<AddressedMarker<'_>>, WireError> {
    let mut reader = Reader::new(body, true);
    let mut parts = PartitionCount::default();
    let count = reader.array_len(MIN_MARKER_BYTES)?;
    parts.add(count)?;
    let markers = (0..count).map(|_| read_marker(&mut reader, version, &mut parts));
    let markers = markers.collect::<Result<_, _>>()?;
    reader.skip_tags()?;
    Ok(markers)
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
    let mut writer = Writer::new(&mut frame, true);
    writer.long_length(markers.len());
    for marker in markers {
        write_marker(&mut writer, header.api_version, marker);
    }
    writer.tag_count(0);
    seal_frame(&mut frame, 0)?;
    Ok(frame.freeze())
}

fn read_marker<'a>(
    reader: &mut Reader<'a>,
    version: i16,
    parts: &mut PartitionCount,
) -> Result<AddressedMarker<'a>, WireError> {
    let (producer_id, producer_epoch) = (ProducerId(reader.i64()?), ProducerEpoch(reader.i16()?));
    let kind = match reader.i8()? {
        0 => ControlKind::Abort,
        _ => ControlKind::Commit,
    };
    let count = reader.array_len(MIN_TOPIC_BYTES)?;
    parts.add(count)?;
    let topics = (0..count).map(|_| read_topic(reader, parts));
    let topics = topics.collect::<Result<_, _>>()?;
    let coordinator_epoch = reader.i32()?;
    let transaction_version = match version {
        PROTOCOL_VERSION.. => reader.i8()?,
        _ => 0,
    };
    let mut dispatch = None;
    reader.visit_tags(|tag, mut field| {
        if tag == DISPATCH_TAG {
            dispatch = Some(Dispatch {
                leader_epoch: LeaderEpoch(field.i32()?),
                number: field.i64()?.cast_unsigned(),
            });
        }
        Ok(())
    })?;
    let marker = Marker {
        producer_id,
        producer_epoch,
        kind,
        coordinator_epoch,
        transaction_version,
    };
    Ok(AddressedMarker {
        marker,
        dispatch,
        topics,
    })
}

fn read_topic<'a>(
    reader: &mut Reader<'a>,
    parts: &mut PartitionCount,
) -> Result<(&'a str, Vec<i32>), WireError> {
    let name = reader.string()?;
    let count = reader.array_len(size_of::<i32>())?;
    parts.add(count)?;
    let indexes = (0..count).map(|_| reader.i32());
    let indexes = indexes.collect::<Result<_, _>>()?;
    reader.skip_tags()?;
    Ok((name, indexes))
}

fn write_marker(writer: &mut Writer<'_>, version: i16, addressed: &AddressedMarker<'_>) {
    let marker = &addressed.marker;
    writer.i64(marker.producer_id.0);
    writer.i16(marker.producer_epoch.0);
    writer.i8((marker.kind == ControlKind::Commit).into());
    writer.long_length(addressed.topics.len());
    for (name, indexes) in &addressed.topics {
        writer.string(name);
        writer.long_length(indexes.len());
        for index in indexes {
            writer.i32(*index);
        }
        writer.tag_count(0);
    }
    writer.i32(marker.coordinator_epoch);
    if version >= PROTOCOL_VERSION {
        writer.i8(marker.transaction_version);
    }
    writer.tag_count(addressed.dispatch.is_some().into());
    if let Some(dispatch) = addressed.dispatch {
        writer.tag(DISPATCH_TAG, |field| {
            field.i32(dispatch.leader_epoch.0);
            field.i64(dispatch.number.cast_signed());
        });
    }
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
