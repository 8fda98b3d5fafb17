//! The dialect of metadata records, snapshots, and messages to the controller.
//!
//! ```text
//! number   little-endian
//! flag     u8, 0 or 1
//! string   length u32, UTF-8
//! list     count u32, elements
//! option   u8 = 0, or u8 = 1 and the value
//! result   u8 = 0 and the value, or u8 = 1 and the error
//! ```

use bytes::Bytes;
use chronik_model::codec::field::Field;
use chronik_model::codec::{Decode, Encode, Input, Present, ReadPrimitives, WritePrimitives};
use chronik_model::{ErrorCode, Form, Level, TopicName, TopicPartition, fields};

use super::{DecodeError, metadata};

/// Bytes, and the level that their reader must know.
#[derive(Debug)]
pub(crate) struct Encoded {
    pub(crate) bytes: Bytes,
    pub(crate) level: Level,
}

/// Appends fields to a buffer.
#[derive(Debug)]
pub(crate) struct Writer<'a> {
    bytes: &'a mut Vec<u8>,
    version: u8,
    level: Level,
}

/// Takes fields from the front of a slice.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    version: u8,
    /// The last one that was begun, for errors.
    field: &'static str,
}

/// What `write` writes.
pub(crate) fn encode(write: impl FnOnce(&mut Writer<'_>)) -> Encoded {
    let mut bytes = Vec::new();
    let mut out = Writer {
        bytes: &mut bytes,
        version: 0,
        level: Level::ZERO,
    };
    write(&mut out);
    Encoded {
        level: out.level,
        bytes: bytes.into(),
    }
}

impl Writer<'_> {
    /// Notes that the bytes have this form.
    pub(crate) fn uses(&mut self, form: Form<'_>) {
        self.level = self.level.max(form.level());
    }

    /// Of the record that is written.
    pub(crate) const fn version(&self) -> u8 {
        self.version
    }

    /// Writes bytes behind their length.
    pub(crate) fn framed(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.raw(bytes);
    }

    /// Writes the version of a record, and its body behind its length.
    pub(crate) fn versioned(&mut self, version: u8, body: impl FnOnce(&mut Self)) {
        self.version = version;
        version.write(self);
        let at = self.bytes.len();
        self.count(0);
        let start = self.bytes.len();
        body(self);
        let length = length_u32(self.bytes.len() - start);
        self.bytes[at..start].copy_from_slice(&length.to_le_bytes());
    }
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            version: 0,
            field: "",
        }
    }

    /// Of the record that is read.
    pub(crate) const fn version(&self) -> u8 {
        self.version
    }

    /// The bytes that are not read yet.
    pub(crate) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Checks that everything is read.
    pub(crate) const fn finish(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            count => Err(DecodeError::TrailingBytes(count)),
        }
    }

    /// Bytes behind their length.
    pub(crate) fn framed(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.count()?;
        self.rest.split_off(..length).ok_or(DecodeError::Truncated)
    }

    /// A reader of the body that [`Writer::versioned`] wrote.
    pub(crate) fn versioned(&mut self) -> Result<Self, DecodeError> {
        Ok(Self {
            version: self.read()?,
            rest: self.framed()?,
            field: "",
        })
    }

    /// The clause `valid if` of the struct `name`.
    pub(crate) fn require<T>(
        value: &T,
        is_valid: fn(&T) -> bool,
        name: &'static str,
    ) -> Result<(), DecodeError> {
        match is_valid(value) {
            true => Ok(()),
            false => Err(DecodeError::Invalid(name)),
        }
    }
}

/// Adapter for the rest of a record or request that has the big-endian dialect of Chronik's own APIs.
pub(crate) struct OwnDialect;

impl OwnDialect {
    pub(crate) fn write(self, value: &impl Field, out: &mut Writer<'_>) {
        out.raw(&value.encode());
    }

    pub(crate) fn read<T: Field>(self, input: &mut Reader<'_>) -> Result<T, DecodeError> {
        let rest = Bytes::copy_from_slice(std::mem::take(&mut input.rest));
        // As all metadata, it has one form only.
        let value = T::decode(&rest).ok().filter(|it| it.encode() == rest);
        value.ok_or(DecodeError::Invalid("body"))
    }
}

impl WritePrimitives for Writer<'_> {
    const IS_BIG_ENDIAN: bool = false;

    fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    fn text(&mut self, text: &str) {
        self.framed(text.as_bytes());
    }

    fn count(&mut self, count: usize) {
        length_u32(count).write(self);
    }
}

impl Input for Reader<'_> {
    type Error = DecodeError;

    fn begin_field(&mut self, name: &'static str) {
        self.field = name;
    }
}

impl ReadPrimitives for Reader<'_> {
    const IS_BIG_ENDIAN: bool = false;

    fn raw<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (head, rest) = (self.rest.split_first_chunk()).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }

    fn text(&mut self) -> Result<&str, DecodeError> {
        self.read()
    }

    fn count(&mut self) -> Result<usize, DecodeError> {
        let count = usize::try_from(self.read::<u32>()?).ok();
        (count.filter(|count| *count <= self.rest.len())).ok_or(DecodeError::Truncated)
    }

    fn unknown_kind(name: &'static str, _kind: u8) -> DecodeError {
        DecodeError::Invalid(name)
    }

    fn flag(&mut self) -> Result<bool, DecodeError> {
        match self.raw()? {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => Err(DecodeError::Invalid(self.field)),
        }
    }
}

fields! { metadata: struct TopicPartition { topic_id, partition } }

impl<'a> Decode<Reader<'a>> for &'a str {
    fn read(input: &mut Reader<'a>) -> Result<Self, DecodeError> {
        std::str::from_utf8(input.framed()?).or(Err(DecodeError::NotUtf8))
    }
}

impl Decode<Reader<'_>> for ErrorCode {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::from_code(input.read()?).ok_or(DecodeError::Invalid("error code"))
    }
}

impl Encode<Writer<'_>> for TopicName {
    fn write(&self, out: &mut Writer<'_>) {
        out.text(self.as_str());
    }
}

impl Decode<Reader<'_>> for TopicName {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::new(input.read()?).or(Err(DecodeError::Invalid("topic name")))
    }
}

impl Encode<Writer<'_>> for Bytes {
    fn write(&self, out: &mut Writer<'_>) {
        out.framed(self);
    }
}

impl Decode<Reader<'_>> for Bytes {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        input.framed().map(Self::copy_from_slice)
    }
}

impl Encode<Writer<'_>> for () {
    fn write(&self, _: &mut Writer<'_>) {}
}

impl Decode<Reader<'_>> for () {
    fn read(_: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(())
    }
}

impl<'a, T: Encode<Writer<'a>>> Encode<Writer<'a>> for Option<T> {
    fn write(&self, out: &mut Writer<'a>) {
        self.is_some().write(out);
        Present.write(self, out);
    }
}

impl<'a, T: Decode<Reader<'a>>> Decode<Reader<'a>> for Option<T> {
    fn read(input: &mut Reader<'a>) -> Result<Self, DecodeError> {
        input.flag()?.then(|| input.read()).transpose()
    }
}

impl<'a, T: Encode<Writer<'a>>, E: Encode<Writer<'a>>> Encode<Writer<'a>> for Result<T, E> {
    fn write(&self, out: &mut Writer<'a>) {
        match self {
            Ok(value) => (false, value).write(out),
            Err(error) => (true, error).write(out),
        }
    }
}

impl<'a, T: Decode<Reader<'a>>, E: Decode<Reader<'a>>> Decode<Reader<'a>> for Result<T, E> {
    fn read(input: &mut Reader<'a>) -> Result<Self, DecodeError> {
        input.begin_field("result");
        match input.flag()? {
            false => input.read().map(Ok),
            true => input.read().map(Err),
        }
    }
}

fn length_u32(length: usize) -> u32 {
    u32::try_from(length).expect("metadata is bounded by the request frame, far below 4 GiB")
}
