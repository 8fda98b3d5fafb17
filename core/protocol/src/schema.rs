//! Whole messages of flexible versions that the generated structs lack. `fields!` declares their bytes.
//!
//! [`messages!`] gives such a message the traits of a generated one, so the functions of [`crate::messages`] read and
//! write it.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use chronik_model::codec::kafka::{Limit, Reader, Writer};
use chronik_model::codec::{Decode, Encode, Input, WritePrimitives};
use proto_kafka::protocol::buf::{ByteBuf, NotEnoughBytesError};

use crate::messages::ProtoError;
use crate::wire::{self, MAX_PARTITIONS, WireError};

/// The tagged fields of a struct, by tag.
pub type Tags = BTreeMap<u32, Bytes>;

/// Adapter for the last field of a `bare` struct that keeps all its tagged fields.
pub(crate) struct AllTags;

impl AllTags {
    pub(crate) fn write(self, tags: &Tags, out: &mut Writer<'_>) {
        out.tag_count(u32::try_from(tags.len()).unwrap_or(u32::MAX));
        for (tag, value) in tags {
            out.tag(*tag, |out| out.raw(value));
        }
    }

    pub(crate) fn read(self, input: &mut Reader<'_>) -> Result<Tags, WireError> {
        let mut tags = Tags::new();
        input.tagged_fields(|tag, value| {
            tags.insert(tag, value.into_rest());
            value.count_struct()
        })?;
        Ok(tags)
    }
}

/// Makes pairs of structs the request and the response of an API, with its versions and its [`Limit`].
macro_rules! messages {
    ($($request:ident => $response:ident, $min:literal..=$max:literal, $limit:expr;)*) => {$(
        $crate::schema::messages!(@one $request 2 $min $max $limit);
        $crate::schema::messages!(@one $response 1 $min $max $limit);
    )*};
    (@one $name:ident $header:literal $min:literal $max:literal $limit:expr) => {
        impl $crate::messages::Message for $name {
            const VERSIONS: proto_kafka::protocol::VersionRange =
                proto_kafka::protocol::VersionRange { min: $min, max: $max };
            const DEPRECATED_VERSIONS: Option<proto_kafka::protocol::VersionRange> = None;
        }

        impl $crate::messages::HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl $crate::messages::Encodable for $name {
            fn encode<B: proto_kafka::protocol::buf::ByteBufMut>(
                &self,
                buffer: &mut B,
                version: i16,
            ) -> Result<(), $crate::messages::ProtoError> {
                $crate::schema::check_version(stringify!($name), version, $min, $max)?;
                buffer.put_slice(&$crate::schema::encode(self, version));
                Ok(())
            }

            fn compute_size(&self, version: i16) -> Result<usize, $crate::messages::ProtoError> {
                let mut body = Vec::new();
                self.encode(&mut body, version).map(|()| body.len())
            }
        }

        impl $crate::messages::Decodable for $name {
            fn decode<B: proto_kafka::protocol::buf::ByteBuf>(
                buffer: &mut B,
                version: i16,
            ) -> Result<Self, $crate::messages::ProtoError> {
                $crate::schema::check_version(stringify!($name), version, $min, $max)?;
                $crate::schema::decode_buffer(buffer, version, $limit)
            }
        }
    };
}

pub(crate) use messages;

pub(crate) fn check_version(
    message_type: &'static str,
    version: i16,
    min: i16,
    max: i16,
) -> Result<(), ProtoError> {
    if (min..=max).contains(&version) {
        return Ok(());
    }
    Err(ProtoError::UnsupportedVersion {
        version,
        message_type,
    })
}

/// The body of a message.
pub(crate) fn encode(message: &impl for<'a> Encode<Writer<'a>>, version: i16) -> BytesMut {
    const USUAL_BYTES: usize = 256;
    let mut body = BytesMut::with_capacity(USUAL_BYTES);
    message.write(&mut Writer::new(&mut body, version, true));
    body
}

/// Reads a body with at most [`MAX_PARTITIONS`] elements in all its lists. Bytes behind its end are passed over.
pub(crate) fn decode<'a, T: Decode<Reader<'a>>>(
    body: &'a Bytes,
    version: i16,
) -> Result<T, WireError> {
    let limit = Limit::Elements(MAX_PARTITIONS);
    Reader::new(wire::Reader::new(body, true), version, limit).read()
}

/// Takes a message from the front of `buffer`.
pub(crate) fn decode_buffer<T: for<'a> Decode<Reader<'a>>>(
    buffer: &mut impl ByteBuf,
    version: i16,
    limit: Limit,
) -> Result<T, ProtoError> {
    let body = peek_all(buffer);
    let mut input = Reader::new(wire::Reader::new(&body, true), version, limit);
    let message = input.read().map_err(|_malformed| NotEnoughBytesError)?;
    buffer.advance(body.len() - input.remaining());
    Ok(message)
}

/// The buffer of an untrusted body understates what remains, so the true end is searched for.
fn peek_all(buffer: &mut impl ByteBuf) -> Bytes {
    let (mut end, mut step) = (buffer.remaining(), 1);
    while step > 0 {
        if buffer.try_peek_bytes(end + step..end + step).is_ok() {
            (end, step) = (end + step, step * 2);
        } else {
            step /= 2;
        }
    }
    buffer.peek_bytes(0..end)
}
