//! The dialect of Chronik's own requests and objects: Kafka's classic primitive types, without versions and nulls.
//!
//! An option is a flag (i8) and its value. A result is 1 and its value, or 0 and its error.

use bytes::Bytes;

use super::values::read_elements;
use super::wire::WireError;
pub use super::wire::{Reader, Writer};
use super::{Decode, Encode, Input, Present, ReadPrimitives, WritePrimitives, own};
use crate::{TopicPartition, fields};

/// Of one list: as many as a topic may have partitions.
const MAX_ELEMENTS: usize = 100_000;

/// Adapter for a list that may have more elements than a topic has partitions: up to a million.
#[derive(Debug)]
pub struct LongList;

impl LongList {
    /// As [`Encode::write`].
    pub fn write<'a, T: Encode<Writer<'a>>>(self, list: &[T], out: &mut Writer<'a>) {
        list.write(out);
    }

    /// As [`Decode::read`].
    pub fn read<'a, T: Decode<Reader<'a>>>(
        self,
        input: &mut Reader<'a>,
    ) -> Result<Vec<T>, WireError> {
        read_elements(input.array_len(1)?, input)
    }
}

impl WritePrimitives for Writer<'_> {
    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.put(bytes);
    }

    fn text(&mut self, text: &str) {
        self.string(text);
    }

    fn count(&mut self, count: usize) {
        self.long_length(count);
    }
}

impl Input for Reader<'_> {
    type Error = WireError;
}

impl ReadPrimitives for Reader<'_> {
    fn raw<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        self.take_array()
    }

    fn text(&mut self) -> Result<&str, WireError> {
        self.string()
    }

    fn count(&mut self) -> Result<usize, WireError> {
        let (count, limit) = (self.array_len(1)?, MAX_ELEMENTS);
        if count > limit {
            return Err(WireError::TooManyElements { count, limit });
        }
        Ok(count)
    }

    fn unknown_kind(field: &'static str, kind: u8) -> WireError {
        let value = kind.cast_signed().into();
        WireError::InvalidValue { field, value }
    }
}

fields! { own: struct TopicPartition { topic_id, partition } }

impl Encode<Writer<'_>> for Bytes {
    fn write(&self, out: &mut Writer<'_>) {
        out.bytes(self);
    }
}

impl Decode<Reader<'_>> for Bytes {
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        input.bytes()
    }
}

impl<'a, T: Encode<Writer<'a>>> Encode<Writer<'a>> for Option<T> {
    fn write(&self, out: &mut Writer<'a>) {
        self.is_some().write(out);
        Present.write(self, out);
    }
}

impl<'a, T: Decode<Reader<'a>>> Decode<Reader<'a>> for Option<T> {
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        input.flag()?.then(|| input.read()).transpose()
    }
}

impl<'a, T: Encode<Writer<'a>>, E: Encode<Writer<'a>>> Encode<Writer<'a>> for Result<T, E> {
    fn write(&self, out: &mut Writer<'a>) {
        self.is_ok().write(out);
        match self {
            Ok(value) => value.write(out),
            Err(error) => error.write(out),
        }
    }
}

impl<'a, T: Decode<Reader<'a>>, E: Decode<Reader<'a>>> Decode<Reader<'a>> for Result<T, E> {
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        match input.flag()? {
            true => input.read().map(Ok),
            false => input.read().map(Err),
        }
    }
}
