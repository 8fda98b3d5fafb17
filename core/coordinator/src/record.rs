//! What the records of both coordinators share: a key and a value each open with their version.
//!
//! This is also the dialect in which `fields!` lists the records of a group: the kind is the version of the key, a string is
//! a part of the key, and an option is the value or a tombstone. Such a value is flexible and of version 0.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_model::codec::kafka::{self, Limit};
use chronik_model::codec::wire::{self, WireError};
use chronik_model::codec::{Decode, Encode, Input};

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

/// The versions of a value that can be read, from 0 on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Versions {
    pub(crate) newest: i16,
    pub(crate) first_flexible: i16,
}

/// Writes one record.
pub(crate) struct Writer<'a> {
    key: wire::Writer<'a>,
    value: Option<Bytes>,
}

/// Reads one record. Bytes behind the last field of its key or value are passed over.
pub(crate) struct Reader<'a> {
    key_version: i16,
    key: wire::Reader<'a>,
    value: Option<&'a Bytes>,
}

/// Adapter for a value that these functions write and read.
pub(crate) struct Value<T>(
    pub(crate) fn(&T, &mut kafka::Writer<'_>),
    pub(crate) fn(&mut kafka::Reader<'_>) -> Result<T, WireError>,
);

/// Writes a key or a value: its version, and then the fields that `write` adds.
pub(crate) fn versioned(
    version: i16,
    flexible: bool,
    write: impl FnOnce(&mut kafka::Writer<'_>),
) -> Bytes {
    let mut bytes = BytesMut::new();
    let mut writer = kafka::Writer::new(&mut bytes, version, flexible);
    writer.i16(version);
    write(&mut writer);
    bytes.freeze()
}

/// A record of a group. `write` adds the rest of the key, and the value.
pub(crate) fn of_group(
    key_version: i16,
    group_id: &str,
    write: impl FnOnce(&mut Writer<'_>),
) -> Record {
    let mut key = BytesMut::new();
    let mut out = Writer {
        key: wire::Writer::new(&mut key, false),
        value: None,
    };
    (key_version, group_id).write(&mut out.key);
    write(&mut out);
    Record {
        value: out.value,
        key: key.freeze(),
    }
}

impl<'a> Reader<'a> {
    /// Reads the version of the key.
    pub(crate) fn new(record: &'a Record) -> Result<Self, RecordError> {
        let mut key = wire::Reader::new(&record.key, false);
        Ok(Self {
            key_version: key.i16().map_err(RecordError::Key)?,
            key,
            value: record.value.as_ref(),
        })
    }

    pub(crate) const fn key_version(&self) -> i16 {
        self.key_version
    }

    pub(crate) const fn has_value(&self) -> bool {
        self.value.is_some()
    }

    /// The next part of the key.
    pub(crate) fn key<T: Decode<wire::Reader<'a>>>(&mut self) -> Result<T, RecordError> {
        self.key.read().map_err(RecordError::Key)
    }

    /// The value, if there is one. `read` takes what follows its version.
    pub(crate) fn value<T>(
        &self,
        versions: Versions,
        read: impl FnOnce(&mut kafka::Reader<'a>) -> Result<T, WireError>,
    ) -> Result<Option<T>, RecordError> {
        let Some(value) = self.value else {
            return Ok(None);
        };
        let (key, mut reader) = (self.key_version, wire::Reader::new(value, false));
        let bad = |error| RecordError::Value { key, error };
        let version = reader.i16().map_err(bad)?;
        if !(0..=versions.newest).contains(&version) {
            return Err(RecordError::UnknownValue { key, version });
        }
        let reader = reader.with_flexible(version >= versions.first_flexible);
        let value = read(&mut kafka::Reader::new(reader, version, Limit::PerList));
        value.map(Some).map_err(bad)
    }
}

impl<T> Value<T> {
    pub(crate) fn write(self, value: &Option<T>, out: &mut Writer<'_>) {
        out.value = (value.as_ref()).map(|it| versioned(0, true, |out| self.0(it, out)));
    }

    pub(crate) fn read(self, input: &Reader<'_>) -> Result<Option<T>, RecordError> {
        input.value(FLEXIBLE_0, self.1)
    }
}

impl Input for Reader<'_> {
    type Error = RecordError;
}

impl Encode<Writer<'_>> for Arc<str> {
    fn write(&self, out: &mut Writer<'_>) {
        out.key.string(self);
    }
}

impl Decode<Reader<'_>> for Arc<str> {
    fn read(input: &mut Reader<'_>) -> Result<Self, RecordError> {
        input.key()
    }
}

impl<T: for<'a> Encode<kafka::Writer<'a>>> Encode<Writer<'_>> for Option<T> {
    fn write(&self, out: &mut Writer<'_>) {
        out.value = (self.as_ref()).map(|it| versioned(0, true, |out| it.write(out)));
    }
}

impl<'a, T: Decode<kafka::Reader<'a>>> Decode<Reader<'a>> for Option<T> {
    fn read(input: &mut Reader<'a>) -> Result<Self, RecordError> {
        input.value(FLEXIBLE_0, T::read)
    }
}

const FLEXIBLE_0: Versions = Versions {
    newest: 0,
    first_flexible: 0,
};
