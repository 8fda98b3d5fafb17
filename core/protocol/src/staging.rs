//! What nodes send each other for staged topics (`docs/internals/staging.md`). None of it is stored.
//!
//! ```text
//! stub        reference | 0x7f | number of holders (int8) | their ids | the batch's header, or the whole batch
//! reference   object | position
//! object      incarnation (int64) | number (int32)
//! note        object | 0 | topic id, partition, position, length and CRC-32C of each batch to load
//!                    | 1, 2 or 3: loaded, no memory, failed
//! ```
//!
//! A stub stands in the place of a batch, in a push or in a forwarded Produce. Its `0x7f` is where a batch has its magic
//! byte, so whatever expects a batch refuses it.

use bytes::{Bytes, BytesMut};
use chronik_model::batch::{BatchHeader, HEADER_BYTES};
use chronik_model::staging::{ObjectId, Reference};
use chronik_model::{NodeId, PartitionIndex, TopicId, TopicPartition};

use crate::{Reader, WireError, Writer};

const MARK: u8 = 0x7f;
const MARK_AT: usize = 16;

/// A batch by reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stub {
    pub reference: Reference,
    /// For the leader: the nodes that have the records. A push names none.
    pub holders: Vec<NodeId>,
    /// The header, and with it the records if the receiver lacks them. A push has only headers.
    pub batch: Bytes,
}

impl Stub {
    /// Whether these bytes begin with one.
    #[must_use]
    #[inline]
    pub fn begins(bytes: &[u8]) -> bool {
        bytes.get(MARK_AT) == Some(&MARK)
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let count = i8::try_from(self.holders.len()).unwrap_or(i8::MAX);
        let mut bytes = BytesMut::with_capacity(32 + self.batch.len());
        let mut writer = Writer::new(&mut bytes, false);
        write_object(&mut writer, self.reference.object);
        writer.i32(self.reference.position.cast_signed());
        writer.i8(MARK.cast_signed());
        writer.i8(count);
        (self.holders.iter().zip(0..count)).for_each(|(holder, _)| writer.i32(holder.0));
        bytes.extend_from_slice(&self.batch);
        bytes.freeze()
    }

    /// The one that these bytes begin with. Its `batch` has all that follows its holders.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(bytes, false);
        let reference = Reference {
            object: read_object(&mut reader).ok()?,
            position: reader.i32().ok()?.cast_unsigned(),
        };
        reader.i8().ok().filter(|it| it.cast_unsigned() == MARK)?;
        let holders = (0..reader.i8().ok()?).map(|_| reader.i32().ok().map(NodeId));
        let holders = Option::from_iter(holders)?;
        let batch = bytes.slice(bytes.len() - reader.remaining()..);
        (batch.len() >= HEADER_BYTES).then_some(Self {
            reference,
            holders,
            batch,
        })
    }
}

/// The batches of a push, with the records that `take` gives for each stub. `None` if it lacks any, or if there is no stub.
///
/// The result has memory of its own. Its checksums are not checked.
pub fn join_stubs(
    pushed: &Bytes,
    mut take: impl FnMut(Reference) -> Option<Bytes>,
) -> Option<Bytes> {
    let (mut rest, mut pieces, mut has_stub) = (pushed.clone(), Vec::new(), false);
    while !rest.is_empty() {
        if Stub::begins(&rest) {
            let stub = Stub::decode(&rest)?;
            (rest, has_stub) = (stub.batch, true);
            pieces.extend([rest.split_to(HEADER_BYTES), take(stub.reference)?]);
        } else {
            let size = BatchHeader::parse(&rest).ok()?.size_bytes();
            pieces.push(rest.split_to(size.min(rest.len())));
        }
    }
    has_stub.then(|| pieces.concat().into())
}

/// What the staging machines of two nodes tell each other. A note may get lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// Read these batches of the object, which are in the order of their positions (rule Z3).
    Load(ObjectId, Vec<Piece>),
    /// The answer to that.
    Answer(ObjectId, LoadAnswer),
}

/// The records of one batch in an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Piece {
    pub partition: TopicPartition,
    pub position: u32,
    pub length: u32,
    /// The entry node has computed it. The one in the header is the producer's, and may be wrong.
    pub crc: u32,
}

/// What has come of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadAnswer {
    /// The node has all pieces.
    Loaded = 1,
    /// It has not tried.
    NoMemory = 2,
    /// It could not read a piece, or one was damaged.
    Failed = 3,
}

impl Note {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        let mut writer = Writer::new(&mut bytes, false);
        let (object, kind, pieces) = match self {
            Self::Load(object, pieces) => (object, 0, pieces.as_slice()),
            Self::Answer(object, answer) => (object, *answer as i8, &[][..]),
        };
        write_object(&mut writer, *object);
        writer.i8(kind);
        for piece in pieces {
            writer.uuid(piece.partition.topic_id.0);
            writer.i32(piece.partition.partition.0);
            for number in [piece.position, piece.length, piece.crc] {
                writer.i32(number.cast_signed());
            }
        }
        bytes.freeze()
    }

    /// # Errors
    /// The bytes are no note.
    pub fn decode(bytes: &Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes, false);
        let object = read_object(&mut reader)?;
        let answer = match reader.i8()?.cast_unsigned() {
            0 => return Ok(Self::Load(object, read_pieces(&mut reader)?)),
            1 => LoadAnswer::Loaded,
            2 => LoadAnswer::NoMemory,
            3 => LoadAnswer::Failed,
            tag => return Err(WireError::UnexpectedTag { tag: tag.into() }),
        };
        Ok(Self::Answer(object, answer))
    }
}

impl Piece {
    /// Its bytes in the object.
    #[must_use]
    pub fn range(&self) -> std::ops::Range<u64> {
        let start = u64::from(self.position);
        start..start + u64::from(self.length)
    }
}

fn read_pieces(reader: &mut Reader<'_>) -> Result<Vec<Piece>, WireError> {
    let mut pieces = Vec::new();
    while reader.remaining() > 0 {
        pieces.push(Piece {
            partition: TopicPartition {
                topic_id: TopicId(reader.uuid()?),
                partition: PartitionIndex(reader.i32()?),
            },
            position: reader.i32()?.cast_unsigned(),
            length: reader.i32()?.cast_unsigned(),
            crc: reader.i32()?.cast_unsigned(),
        });
    }
    Ok(pieces)
}

fn write_object(writer: &mut Writer<'_>, object: ObjectId) {
    writer.i64(object.incarnation.cast_signed());
    writer.i32(object.number.cast_signed());
}

fn read_object(reader: &mut Reader<'_>) -> Result<ObjectId, WireError> {
    Ok(ObjectId {
        incarnation: reader.i64()?.cast_unsigned(),
        number: reader.i32()?.cast_unsigned(),
    })
}

#[cfg(test)]
mod tests {
    use chronik_model::batch::{BatchBuilder, BatchSpec};

    use super::*;

    const OBJECT: ObjectId = ObjectId {
        incarnation: u64::MAX - 1,
        number: 7,
    };

    fn batch(value: &[u8]) -> Bytes {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        builder.append(1, None, Some(value), &[]).unwrap();
        builder.finish().unwrap().into()
    }

    fn stub(position: u32, batch: &Bytes) -> Bytes {
        let object = OBJECT;
        let stub = Stub {
            reference: Reference { object, position },
            holders: Vec::new(),
            batch: batch.slice(..HEADER_BYTES),
        };
        stub.encode()
    }

    #[test]
    fn a_push_is_joined_only_if_the_records_of_all_its_stubs_are_there() {
        let all = [batch(b"first"), batch(b"sent whole"), batch(b"third")];
        let pushed = Bytes::from([stub(0, &all[0]), all[1].clone(), stub(2, &all[2])].concat());
        let take = |it: Reference| Some(all[it.position as usize].slice(HEADER_BYTES..));
        assert_eq!(join_stubs(&pushed, take).unwrap(), all.concat());
        let lacking = |it: Reference| take(it).filter(|_| it.position == 0);
        assert_eq!(join_stubs(&pushed, lacking), None);
        assert_eq!(join_stubs(&all[1], take), None);
        assert!(BatchHeader::parse(&pushed).is_err());
        for end in 0..pushed.len() {
            assert_ne!(
                join_stubs(&pushed.slice(..end), take),
                Some(all.concat().into())
            );
        }
    }

    #[test]
    fn notes_and_stubs_are_read_as_they_were_written() {
        let piece = Piece {
            partition: TopicPartition {
                topic_id: TopicId([1; 16]),
                partition: PartitionIndex(2),
            },
            position: 3,
            length: 4,
            crc: u32::MAX,
        };
        let answers = [LoadAnswer::Loaded, LoadAnswer::NoMemory, LoadAnswer::Failed];
        let answers = answers.map(|it| Note::Answer(OBJECT, it));
        for note in answers
            .into_iter()
            .chain([Note::Load(OBJECT, vec![piece; 2])])
        {
            assert_eq!(Note::decode(&note.encode()), Ok(note));
        }
        let whole = Stub {
            reference: Stub::decode(&stub(9, &batch(b""))).unwrap().reference,
            holders: vec![NodeId(1), NodeId(3)],
            batch: batch(b"records"),
        };
        assert_eq!(Stub::decode(&whole.encode()), Some(whole));
        assert_eq!(ObjectId::parse(&OBJECT.to_string()), Some(OBJECT));
        assert_eq!(ObjectId::parse("staging/1-2"), None);
    }
}
