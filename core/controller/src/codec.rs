//! What the bytes of records and messages share: their dialect, their errors, and the first byte of a message.

pub(crate) mod metadata;

use chronik_model::Level;
use chronik_model::codec::{Decode, Encode, Input};

use metadata::{Encoded, Reader, Writer};

/// The first byte of requests, replies, heartbeats and greetings.
pub(crate) const REQUEST_FORMAT: u8 = 1;

/// Why bytes are no metadata.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A field reaches past the end.
    #[error("the bytes end inside a field")]
    Truncated,
    /// Bytes are left over after the last field.
    #[error("{0} bytes follow the last field")]
    TrailingBytes(usize),
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// A field holds a value that no writer produces.
    #[error("the field {0} has an impossible value")]
    Invalid(&'static str),
    /// The batch of records has a layout that this version does not know.
    #[error("record batch format {0} is not known to this version")]
    UnknownFormat(u8),
    /// The request or reply has a layout that this version does not know.
    #[error("controller request format {0} is not known to this version")]
    UnknownRequestFormat(u8),
    /// A record that may not be skipped has a kind that this version does not know.
    #[error("record kind {0} is not known to this version and may not be skipped")]
    UnknownKind(u8),
    /// The cluster is at a level that this version does not know.
    #[error("chronik.version {0} is not known to this version")]
    UnknownLevel(Level),
    /// A known record has a version that this version does not know.
    #[error("version {version} of record kind {kind} is not known to this version")]
    UnknownVersion {
        /// The record's kind.
        kind: u8,
        /// The record's version.
        version: u8,
    },
}

/// A message behind [`REQUEST_FORMAT`].
pub(crate) fn encode_message(message: &impl for<'a> Encode<Writer<'a>>) -> Encoded {
    metadata::encode(|out| (REQUEST_FORMAT, message).write(out))
}

/// The message that fills `bytes`.
pub(crate) fn decode_message<'a, T: Decode<Reader<'a>>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    let mut input = Reader::new(bytes);
    let message = match input.read()? {
        REQUEST_FORMAT => input.read()?,
        unknown => return Err(DecodeError::UnknownRequestFormat(unknown)),
    };
    input.finish().map(|()| message)
}
