//! Requests of Chronik's own, from API key 10005 on. They have version 0 and Kafka's headers without tagged fields.
//!
//! ApiVersions names them only to [`OWN_CLIENT`], so Kafka's tools never meet a key that they do not know.

pub mod clients;
pub mod handover;
pub mod mirror;
pub mod registry;
pub mod remote;
pub mod restore;
pub mod shares;
pub mod table;
pub mod traffic;
pub mod turn;

use bytes::Bytes;
use proto_kafka::protocol::buf::{ByteBuf, ByteBufMut};

use crate::messages::{Decodable, Encodable, HeaderVersion, ProtoError};
use crate::wire::{Reader, WireError, Writer};

/// The software name with which a client asks ApiVersions for these requests, too.
pub const OWN_CLIENT: &str = "chronik-cli";

/// The encoded body of a request with this API key, for a client that sends generated messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnRequest<const KEY: i16>(pub Bytes);

/// The encoded body of the answer to an [`OwnRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnResponse(pub Bytes);

impl<const KEY: i16> Encodable for OwnRequest<KEY> {
    fn encode<B: ByteBufMut>(&self, buffer: &mut B, _version: i16) -> Result<(), ProtoError> {
        buffer.put_slice(&self.0);
        Ok(())
    }

    fn compute_size(&self, _version: i16) -> Result<usize, ProtoError> {
        Ok(self.0.len())
    }
}

impl<const KEY: i16> HeaderVersion for OwnRequest<KEY> {
    fn header_version(_version: i16) -> i16 {
        1
    }
}

impl Decodable for OwnResponse {
    fn decode<B: ByteBuf>(buffer: &mut B, _version: i16) -> Result<Self, ProtoError> {
        Ok(Self(buffer.get_bytes(buffer.remaining())))
    }
}

impl HeaderVersion for OwnResponse {
    fn header_version(_version: i16) -> i16 {
        0
    }
}

/// Adapter for a message to a person. It is sent as bytes or null, so it may be longer than a string.
struct LongText;

impl LongText {
    fn write(self, text: &Option<String>, out: &mut Writer<'_>) {
        out.nullable_bytes(text.as_deref().map(str::as_bytes));
    }

    fn read(self, input: &mut Reader<'_>) -> Result<Option<String>, WireError> {
        Ok((input.nullable_slice()?).map(|text| String::from_utf8_lossy(text).into_owned()))
    }
}
