//! The replication stream: a connection on which a leader sends batches without being asked (rule T9).
//!
//! The follower opens it, and sends reports. The leader sends pushes. Neither is the answer to the other.
//!
//! ```text
//! report   request header v1 with key 10021 | node id | broker epoch | window | is ping | changes
//! change   topic id | partition | subscription | 0 | leader epoch | end | last epoch | log start | durable end
//!                                              | 1 | log start | durable end
//!                                              | 2
//! push     version, in place of a correlation id | entries to the end of the frame
//! entry    topic id | partition | subscription | error code | high watermark | log start | continued offset | batches
//! ```
//!
//! Version 1 of both is that of level 4. Only it has the continued offset, and only in entries without an error. Its numbers
//! are varints, and one of 64 bits is two of them, the upper half first. For a staged topic they are most of what is sent.

use bytes::{Bytes, BytesMut};
use chronik_model::{
    BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition,
};

use crate::fetch::replica::{ReplicaPosition, ReplicaRecords};
use crate::frame::{seal_frame, start_frame};
use crate::{Reader, RequestHeader, WireError, Writer};

/// The API key of a report.
pub const REPORT: i16 = 10_021;

/// Batches up to this size are copied into a push. Larger ones are sent from where they are.
const COPIED_BYTES: usize = 4096;
/// Room for a report of a few changes, and for a push of a few small records.
const REPORT_BYTES: usize = 250;
const PUSH_BYTES: usize = 4_000;

/// The version of a report or a push.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Version {
    /// Numbers have their full length.
    #[default]
    Fixed = 0,
    /// They are varints.
    Compact = 1,
}

/// What a follower tells its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub follower: (NodeId, BrokerEpoch),
    /// The leader sends nothing more while so many bytes of its batches are not reported as durable.
    pub window_bytes: usize,
    /// The leader sends a push, also if it has no news.
    pub is_ping: bool,
    pub changes: Vec<Change>,
}

/// What has become of one partition at the follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    pub partition: TopicPartition,
    /// Chosen by the follower. It tells a subscription from earlier ones of the partition.
    pub subscription: i32,
    pub kind: ChangeKind,
}

/// The beginning of a subscription, its progress, or its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The follower wants all batches from the end of this log on.
    Subscribe(ReplicaPosition),
    /// This much of the log is on the follower's disk.
    Durable {
        log_start: Offset,
        end: Offset,
    },
    Unsubscribe,
}

impl Report {
    /// The whole frame.
    ///
    /// # Panics
    /// It has 2 GiB.
    #[must_use]
    pub fn encode(&self, version: Version) -> Bytes {
        let header = RequestHeader {
            api_key: REPORT,
            api_version: version as i16,
            correlation_id: 0,
            client_id: None,
        };
        let mut frame = start_frame(REPORT_BYTES);
        header.write(&mut frame);
        let mut out = Out::new(&mut frame, version);
        out.int(self.follower.0.0);
        out.long(self.follower.1.0);
        out.int(i32::try_from(self.window_bytes).unwrap_or(i32::MAX));
        out.writer.i8(self.is_ping.into());
        for change in &self.changes {
            out.subscription(change.partition, change.subscription);
            match change.kind {
                ChangeKind::Subscribe(position) => {
                    out.writer.i8(0);
                    out.int(position.leader_epoch.0);
                    out.long(position.end.0);
                    out.int(position.last_epoch.0);
                    out.long(position.log_start.0);
                    out.long(position.durable_end.0);
                }
                ChangeKind::Durable { log_start, end } => {
                    out.writer.i8(1);
                    out.long(log_start.0);
                    out.long(end.0);
                }
                ChangeKind::Unsubscribe => out.writer.i8(2),
            }
        }
        seal_frame(&mut frame, 0).expect("a node has fewer partitions");
        frame.freeze()
    }

    /// Reads what follows the request header, which has named the `version`.
    ///
    /// # Errors
    /// The bytes are no report.
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, WireError> {
        let mut input = In::new(body, version.into())?;
        let mut report = Self {
            follower: (NodeId(input.int()?), BrokerEpoch(input.long()?)),
            window_bytes: usize::try_from(input.int()?).unwrap_or(0),
            is_ping: input.reader.i8()? != 0,
            changes: Vec::new(),
        };
        while input.reader.remaining() > 0 {
            let (partition, subscription) = input.subscription()?;
            let kind = match input.reader.i8()?.cast_unsigned() {
                0 => ChangeKind::Subscribe(ReplicaPosition {
                    partition,
                    leader_epoch: LeaderEpoch(input.int()?),
                    end: Offset(input.long()?),
                    last_epoch: LeaderEpoch(input.int()?),
                    log_start: Offset(input.long()?),
                    durable_end: Offset(input.long()?),
                }),
                1 => ChangeKind::Durable {
                    log_start: Offset(input.long()?),
                    end: Offset(input.long()?),
                },
                2 => ChangeKind::Unsubscribe,
                tag => return Err(WireError::UnexpectedTag { tag: tag.into() }),
            };
            report.changes.push(Change {
                partition,
                subscription,
                kind,
            });
        }
        Ok(report)
    }
}

/// Where an entry of a push belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub subscription: i32,
    /// The end of the batches that were sent before it, from level 4 on.
    pub continues: Option<Offset>,
}

/// A push while it is put together.
#[derive(Debug, Default)]
pub struct PushWriter {
    /// Empty until the first entry.
    own: BytesMut,
    /// Large batches, each with its place in `own`.
    shared: Vec<(usize, Bytes)>,
    /// The first entry without an error decides it.
    version: Option<Version>,
    /// The subscriptions that end. They are written last, when the version is known.
    ended: Vec<(TopicPartition, i32)>,
}

impl PushWriter {
    /// Whether it has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.own.is_empty() && self.ended.is_empty()
    }

    /// Adds the leader's offsets, and the batches that follow those it has sent. There may be none.
    ///
    /// # Panics
    /// Only some entries name the offset that they continue.
    pub fn records(
        &mut self,
        partition: TopicPartition,
        place: Place,
        [high_watermark, log_start]: [Offset; 2],
        pieces: Vec<Bytes>,
    ) {
        let version = place.continues.map_or(Version::Fixed, |_| Version::Compact);
        assert_eq!(*self.version.get_or_insert(version), version);
        let mut out = self.entry(partition, place.subscription, ErrorCode::None);
        out.long(high_watermark.0);
        out.long(log_start.0);
        if let Some(offset) = place.continues {
            out.long(offset.0);
        }
        out.writer.long_length(pieces.iter().map(Bytes::len).sum());
        for piece in pieces {
            match piece.len() <= COPIED_BYTES {
                true => self.own.extend_from_slice(&piece),
                false => self.shared.push((self.own.len(), piece)),
            }
        }
    }

    /// Ends a subscription. The follower finds out why with a Fetch.
    pub fn end(&mut self, partition: TopicPartition, subscription: i32) {
        self.ended.push((partition, subscription));
    }

    /// The whole frame, in pieces that are sent one after the other.
    ///
    /// # Panics
    /// It has 2 GiB.
    #[must_use]
    pub fn finish(mut self) -> Vec<Bytes> {
        self.begin();
        for (partition, subscription) in std::mem::take(&mut self.ended) {
            let mut out = self.entry(partition, subscription, ErrorCode::NotLeaderOrFollower);
            out.long(-1);
            out.long(-1);
            out.writer.long_length(0);
        }
        let shared_bytes = self.shared.iter().map(|(_, it)| it.len()).sum();
        seal_frame(&mut self.own, shared_bytes).expect("a window and a batch are smaller");
        let (mut own, mut taken) = (self.own.freeze(), 0);
        let mut pieces = Vec::with_capacity(2 * self.shared.len() + 1);
        for (place, batches) in self.shared {
            let before = own.split_to(place - std::mem::replace(&mut taken, place));
            pieces.extend((!before.is_empty()).then_some(before));
            pieces.push(batches);
        }
        pieces.extend((!own.is_empty()).then_some(own));
        pieces
    }

    fn begin(&mut self) {
        if self.own.is_empty() {
            self.own = start_frame(PUSH_BYTES);
            Writer::new(&mut self.own, false).i32(self.version.unwrap_or_default() as i32);
        }
    }

    fn entry(&mut self, partition: TopicPartition, number: i32, error: ErrorCode) -> Out<'_> {
        self.begin();
        let mut out = Out::new(&mut self.own, self.version.unwrap_or_default());
        out.subscription(partition, number);
        out.writer.i16(error.code());
        out
    }
}

/// The entries of a push, whose frame comes without its length prefix, and the place of each.
///
/// # Errors
/// The frame is something else.
pub fn decode_push(frame: &Bytes) -> Result<(Vec<ReplicaRecords>, Vec<Place>), WireError> {
    let mut input = In::new(frame, Reader::new(frame, false).i32()?)?;
    let (mut entries, mut places) = (Vec::new(), Vec::new());
    input.reader.i32()?;
    while input.reader.remaining() > 0 {
        let (partition, subscription) = input.subscription()?;
        let error_code = input.reader.i16()?;
        let (high_watermark, log_start) = (Offset(input.long()?), Offset(input.long()?));
        let is_named = input.version == Version::Compact && error_code == 0;
        places.push(Place {
            subscription,
            continues: is_named.then(|| input.long().map(Offset)).transpose()?,
        });
        entries.push(ReplicaRecords {
            partition,
            error_code,
            high_watermark,
            log_start,
            diverging: None,
            records: input.reader.bytes()?,
        });
    }
    Ok((entries, places))
}

/// Writes numbers as its version has them.
struct Out<'a> {
    writer: Writer<'a>,
    version: Version,
}

/// Reads them.
struct In<'a> {
    reader: Reader<'a>,
    version: Version,
}

impl<'a> Out<'a> {
    fn new(bytes: &'a mut BytesMut, version: Version) -> Self {
        let writer = Writer::new(bytes, version == Version::Compact);
        Self { writer, version }
    }

    fn int(&mut self, number: i32) {
        match self.version {
            Version::Fixed => self.writer.i32(number),
            Version::Compact => self.writer.varint(number),
        }
    }

    fn long(&mut self, number: i64) {
        let [a, b, c, d, e, f, g, h] = number.to_be_bytes();
        self.int(i32::from_be_bytes([a, b, c, d]));
        self.int(i32::from_be_bytes([e, f, g, h]));
    }

    fn subscription(&mut self, partition: TopicPartition, number: i32) {
        self.writer.uuid(partition.topic_id.0);
        self.int(partition.partition.0);
        self.int(number);
    }
}

impl<'a> In<'a> {
    fn new(bytes: &'a Bytes, version: i32) -> Result<Self, WireError> {
        let version = match version.cast_unsigned() {
            0 => Version::Fixed,
            1 => Version::Compact,
            tag => return Err(WireError::UnexpectedTag { tag }),
        };
        let reader = Reader::new(bytes, version == Version::Compact);
        Ok(Self { reader, version })
    }

    fn int(&mut self) -> Result<i32, WireError> {
        match self.version {
            Version::Fixed => self.reader.i32(),
            Version::Compact => self.reader.varint(),
        }
    }

    fn long(&mut self) -> Result<i64, WireError> {
        let (upper, lower) = (self.int()?, self.int()?);
        Ok(i64::from(upper) << 32 | i64::from(lower.cast_unsigned()))
    }

    fn subscription(&mut self) -> Result<(TopicPartition, i32), WireError> {
        let partition = TopicPartition {
            topic_id: TopicId(self.reader.uuid()?),
            partition: PartitionIndex(self.int()?),
        };
        Ok((partition, self.int()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: TopicPartition = TopicPartition {
        topic_id: TopicId([1; 16]),
        partition: PartitionIndex(2),
    };

    #[test]
    fn a_report_is_read_as_it_was_written_and_no_part_of_a_change_is_taken() {
        let (log_start, end) = (Offset(3), Offset(3 << 31));
        let position = ReplicaPosition {
            partition: PARTITION,
            leader_epoch: LeaderEpoch(5),
            end: Offset(6),
            durable_end: end,
            last_epoch: LeaderEpoch(7),
            log_start,
        };
        let kinds = [
            ChangeKind::Subscribe(position),
            ChangeKind::Durable { log_start, end },
            ChangeKind::Unsubscribe,
        ];
        let change = |kind| Change {
            partition: PARTITION,
            subscription: 8,
            kind,
        };
        let report = Report {
            follower: (NodeId(9), BrokerEpoch(10)),
            window_bytes: 11,
            is_ping: true,
            changes: kinds.map(change).into(),
        };
        let ends = [
            (Version::Fixed, [17, 74, 115, 140]),
            (Version::Compact, [5, 36, 63, 82]),
        ];
        for (version, ends) in ends {
            let frame = report.encode(version).slice(4..);
            let (header, body) = RequestHeader::decode(&frame).unwrap();
            let decode = |end| Report::decode(&body.slice(..end), header.api_version);
            assert_eq!(header.api_key, REPORT);
            assert_eq!(decode(body.len()), Ok(report.clone()));
            let whole = (0..=body.len()).filter(|end| decode(*end).is_ok());
            assert_eq!(Vec::from_iter(whole), ends);
        }
    }

    #[test]
    fn a_push_without_a_continued_offset_has_the_bytes_of_level_3() {
        let body = |continues| {
            let place = Place {
                subscription: 3,
                continues,
            };
            let mut push = PushWriter::default();
            push.records(PARTITION, place, [Offset(5), Offset(4)], vec!["a".into()]);
            let frame = Bytes::from(push.finish().concat()).slice(4..);
            assert_eq!(decode_push(&frame).unwrap().1, [place]);
            frame
        };
        let [four, five] = [4_i64, 5].map(i64::to_be_bytes);
        let entry = [&[1; 16][..], &[0, 0, 0, 2, 0, 0, 0, 3, 0, 0], &five, &four].concat();
        let batches = b"\0\0\0\x01a";
        assert_eq!(body(None), [&[0; 4][..], &entry, batches].concat());
        let numbers = [4, 6, 0, 0, 0, 10, 0, 8, 0, 12, 2];
        let continuing = [&[0, 0, 0, 1][..], &[1; 16], &numbers, b"a"].concat();
        assert_eq!(body(Some(Offset(6))), continuing);
    }

    #[test]
    fn a_push_shares_large_batches_and_keeps_their_order() {
        let large = Bytes::from(vec![7; COPIED_BYTES + 1]);
        let sent = vec!["a".into(), large.clone(), large.clone(), "b".into()];
        let mut push = PushWriter::default();
        let place = Place {
            subscription: 1,
            continues: Some(Offset(4)),
        };
        push.end(PARTITION, 2);
        push.records(PARTITION, place, [Offset(5), Offset(3)], sent.clone());
        let pieces = push.finish();
        let shared = pieces.iter().filter(|it| it.as_ptr() == large.as_ptr());
        assert_eq!((pieces.len(), shared.count()), (4, 2));
        let mut frame = Bytes::from(pieces.concat());
        let prefix = frame.split_to(4);
        assert_eq!(
            prefix,
            u32::try_from(frame.len()).unwrap().to_be_bytes()[..]
        );
        let (entries, places) = decode_push(&frame).unwrap();
        let [records, end] = &entries[..] else {
            panic!("{entries:?}")
        };
        assert_eq!((places[0], places[1].subscription), (place, 2));
        assert_eq!((records.high_watermark.0, records.log_start.0), (5, 3));
        assert_eq!(records.records, sent.concat());
        assert!(records.error_code == 0 && end.error_code != 0);
    }
}
