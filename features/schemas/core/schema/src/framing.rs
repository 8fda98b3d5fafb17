//! How a record names its schema, as Confluent's serializers write it.
//!
//! ```text
//! 0 | id: 4 bytes    | Protobuf only: count of indexes, indexes (zigzag varints) | payload
//! 1 | guid: 16 bytes | the same                                                  | payload
//! ```
//!
//! All but the payload can stand in a header instead. A count of 0 stands for the indexes `[0]`.

use std::borrow::Cow;
use std::fmt;

use crate::avro::binary::{Reader, write_long};
use crate::error::PayloadError;
use crate::schema::{Format, Schema};
use crate::walk::MAX_DEPTH;

/// The header with the framing of the key. The last one counts.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header with the framing of the value. The last one counts.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// A record of one of the first messages of a file borrows its indexes here.
static FIRST_INDEXES: [u32; 16] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];

/// A key or value that names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Framed<'a> {
    id: SchemaId,
    /// What follows the id.
    rest: &'a [u8],
    /// The key or value, if the id is in a header.
    apart: Option<&'a [u8]>,
}

/// A payload without its framing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Body<'a> {
    /// Protobuf's message indexes. Empty in the other formats.
    pub message: Cow<'static, [u32]>,
    /// The encoded value.
    pub payload: &'a [u8],
}

/// How a record names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    /// The number within a context.
    Id(i32),
    /// The hash, which is the same in every registry.
    Guid(Guid),
}

/// Sixteen bytes, written as a UUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

impl<'a> Framed<'a> {
    /// The framing of `data`. `header` is the value of its last [`KEY_HEADER`] or [`VALUE_HEADER`]. `None` if it has none.
    #[inline]
    #[must_use]
    pub fn find(header: Option<&'a [u8]>, data: &'a [u8]) -> Option<Self> {
        let (id, rest) = match header.unwrap_or(data).split_first()? {
            (0, rest) => {
                let (id, rest) = rest.split_first_chunk()?;
                (SchemaId::Id(i32::from_be_bytes(*id)), rest)
            }
            (1, rest) => {
                let (guid, rest) = rest.split_first_chunk()?;
                (SchemaId::Guid(Guid(*guid)), rest)
            }
            _ => return None,
        };
        let apart = header.map(|_| data);
        Some(Self { id, rest, apart })
    }

    /// The schema that it was written with.
    #[must_use]
    pub const fn id(&self) -> SchemaId {
        self.id
    }

    /// The rest, once the schema's format is known.
    ///
    /// # Errors
    /// Protobuf's message indexes are cut off, negative or too many.
    #[inline]
    pub fn body(&self, format: Format) -> Result<Body<'a>, PayloadError> {
        let mut reader = Reader(self.rest);
        let message = match format {
            Format::Protobuf => indexes(&mut reader)
                .ok_or_else(|| PayloadError::new("no message indexes follow the schema's id"))?,
            Format::Avro | Format::Json => Cow::Borrowed(&[][..]),
        };
        let payload = self.apart.unwrap_or(reader.0);
        Ok(Body { message, payload })
    }

    /// The same for a reader, which also takes Protobuf without message indexes as the first message. KafkaJS's registry
    /// client writes that. The tag of its first field reads as a count that is negative, or 4 and more.
    ///
    /// # Errors
    /// Those of [`Self::body`], if the framing is in a header.
    #[inline]
    pub fn lenient_body(&self, schema: &Schema) -> Result<Body<'a>, PayloadError> {
        let body = self.body(schema.format());
        let is_named =
            |it: &Body<'_>| it.message.len() < 4 || schema.record_name(&it.message).is_some();
        if self.apart.is_some() || body.as_ref().is_ok_and(is_named) {
            return body;
        }
        let (message, payload) = (Cow::Borrowed(&[0][..]), self.rest);
        Ok(Body { message, payload })
    }
}

impl SchemaId {
    /// Appends the framing to `out`, which is a header's value, or gets the payload next.
    pub fn write(self, format: Format, message: &[u32], out: &mut Vec<u8>) {
        match self {
            Self::Id(id) => out.extend([0].into_iter().chain(id.to_be_bytes())),
            Self::Guid(guid) => out.extend([1].into_iter().chain(guid.0)),
        }
        if format == Format::Protobuf {
            let message = if message == [0] { &[] } else { message };
            write_long(i64::try_from(message.len()).unwrap_or(i64::MAX), out);
            for index in message {
                write_long((*index).into(), out);
            }
        }
    }
}

impl Guid {
    /// The bytes of `123e4567-e89b-12d3-a456-426614174000`, in either case.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let number = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
        Some(Self(number.to_be_bytes())).filter(|it| it.to_string().eq_ignore_ascii_case(text))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, byte)| {
            let dash = if matches!(at, 4 | 6 | 8 | 10) {
                "-"
            } else {
                ""
            };
            write!(out, "{dash}{byte:02x}")
        })
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(out),
            Self::Guid(guid) => guid.fmt(out),
        }
    }
}

fn indexes(reader: &mut Reader<'_>) -> Option<Cow<'static, [u32]>> {
    let mut next = || u32::try_from(reader.long().ok()?).ok();
    match next()? as usize {
        0 => Some(Cow::Borrowed(&[0])),
        1 => {
            let index = next()?;
            let known = FIRST_INDEXES.get(index as usize).map(std::slice::from_ref);
            Some(known.map_or_else(|| Cow::Owned(vec![index]), Cow::Borrowed))
        }
        count @ 2..=MAX_DEPTH => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}
