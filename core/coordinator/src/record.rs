//! What the records of both coordinators share: a key and a value each open with their version.

use bytes::{Bytes, BytesMut};
use chronik_model::codec::wire::{Reader, WireError, Writer};

use crate::outcome::Record;

/// Why a record can not be taken in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordError {
    /// Its key has a version that this broker does not know.
    #[error("key version {0} is not known")]
    UnknownKey(i16),
    /// Its value has a version that this broker does not know.
    #[error("value version {version} under key version {key} is not known")]
    UnknownValue {
        /// Version of the key.
        key: i16,
        /// Version of the value.
        version: i16,
    },
    /// Its key can not be read.
    #[error("the key can not be read: {0}")]
    Key(WireError),
    /// Its value can not be read.
    #[error("the value under key version {key} can not be read: {error}")]
    Value {
        /// Version of the key.
        key: i16,
        /// What is wrong.
        error: WireError,
    },
}

/// Writes a key or a value: its version, and then the fields that `write` adds.
pub(crate) fn versioned(
    version: i16,
    flexible: bool,
    write: impl FnOnce(&mut Writer<'_>),
) -> Bytes {
    let mut bytes = BytesMut::new();
    let mut writer = Writer::new(&mut bytes, flexible);
    writer.i16(version);
    write(&mut writer);
    bytes.freeze()
}

/// Reads bytes as a copy, so that a group does not keep the whole record in memory.
pub(crate) fn copied_bytes(reader: &mut Reader<'_>) -> Result<Bytes, WireError> {
    let bytes = reader.nullable_slice()?.ok_or(WireError::UnexpectedNull)?;
    Ok(Bytes::copy_from_slice(bytes))
}

/// Reads the value of `record`, if it has one. `decode` gets the value's version, and says none to
/// versions that it does not know.
pub(crate) fn decode_value<T>(
    key: i16,
    record: &Record,
    decode: impl FnOnce(i16, &mut Reader<'_>) -> Result<Option<T>, WireError>,
) -> Result<Option<T>, RecordError> {
    let Some(value) = &record.value else {
        return Ok(None);
    };
    let mut reader = Reader::new(value, false);
    let bad = |error| RecordError::Value { key, error };
    let version = reader.i16().map_err(bad)?;
    let value = decode(version, &mut reader).map_err(bad)?;
    value
        .ok_or(RecordError::UnknownValue { key, version })
        .map(Some)
}
