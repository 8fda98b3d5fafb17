//! The dialect of Kafka's schemas. It adds a version and a limit to the [primitive types](wire).
//!
//! An optional string or list may be null. In a flexible version (KIP-482) each struct ends in tagged fields, of which
//! unknown ones are passed over.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::values::read_elements;
use super::wire::{self, WireError};
use super::{Decode, Encode, Input, Present, ReadPrimitives, WritePrimitives};

/// Writes one message or value.
#[derive(Debug)]
pub struct Writer<'a> {
    wire: wire::Writer<'a>,
    version: i16,
    gaps: Option<std::slice::IterMut<'a, (usize, usize)>>,
}

/// Reads one message or value.
#[derive(Debug)]
pub struct Reader<'a> {
    wire: wire::Reader<'a>,
    version: i16,
    left: Limit,
}

/// How many parts a whole message may have. Each takes much more memory than it needs bytes on the wire.
#[derive(Debug, Clone, Copy)]
pub enum Limit {
    /// Only each list has one: [`wire::MAX_ELEMENTS`].
    PerList,
    /// The elements of all lists together.
    Elements(usize),
    /// Structs, and tagged fields that are kept.
    Structs(usize),
}

impl<'a> Writer<'a> {
    /// A writer that appends to `out`.
    #[must_use]
    pub fn new(out: &'a mut BytesMut, version: i16, flexible: bool) -> Self {
        Self {
            wire: wire::Writer::new(out, flexible),
            version,
            gaps: None,
        }
    }

    /// For a caller that sends the [`Records`] itself. `gaps` has a position and a length in bytes for each such field,
    /// in order. The writer takes the lengths, and sets the positions.
    pub fn leave_out_records(&mut self, gaps: &'a mut [(usize, usize)]) {
        self.gaps = Some(gaps.iter_mut());
    }

    /// The version that is written.
    #[must_use]
    pub const fn version(&self) -> i16 {
        self.version
    }

    /// Whether a tagged field with this value is written.
    pub fn writes_tagged<T: Default + PartialEq>(&self, value: &T) -> bool {
        self.is_flexible() && *value != T::default()
    }

    /// One tagged field, whose value `write` produces.
    pub fn tag(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        let start = self.begin_tag(tag);
        write(self);
        self.end_tag(start);
    }
}

impl<'a> Reader<'a> {
    /// Reads on from where `wire` stands.
    #[must_use]
    pub const fn new(wire: wire::Reader<'a>, version: i16, limit: Limit) -> Self {
        Self {
            wire,
            version,
            left: limit,
        }
    }

    /// The version that is read.
    #[must_use]
    pub const fn version(&self) -> i16 {
        self.version
    }

    /// Ends a struct, and shows each of its tagged fields to `visit`, with a reader that is bounded to its value.
    ///
    /// # Errors
    /// As [`wire::Reader::visit_tags`] and [`Self::count_struct`].
    pub fn tagged_fields(
        &mut self,
        mut visit: impl FnMut(u32, &mut Self) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        let mut outer = self.wire;
        outer.visit_tags(|tag, value| {
            self.wire = value;
            visit(tag, self)
        })?;
        self.wire = outer;
        self.count_struct()
    }

    /// Counts one towards [`Limit::Structs`].
    ///
    /// # Errors
    /// [`WireError::TooManyElements`].
    pub fn count_struct(&mut self) -> Result<(), WireError> {
        match &mut self.left {
            Limit::Structs(left) => subtract(1, left),
            Limit::PerList | Limit::Elements(_) => Ok(()),
        }
    }

    fn nullable_count(&mut self) -> Result<Option<usize>, WireError> {
        let count = self.nullable_array_len(1)?;
        if let Limit::Elements(left) = &mut self.left {
            subtract(count.unwrap_or(0), left)?;
        }
        Ok(count)
    }
}

/// Adapter for a struct that may be null. A byte before it says so.
#[derive(Debug)]
pub struct Nullable;

impl Nullable {
    /// As [`Encode::write`].
    pub fn write<'a, T: Encode<Writer<'a>>>(self, value: &Option<T>, out: &mut Writer<'a>) {
        out.i8(if value.is_some() { 1 } else { -1 });
        Present.write(value, out);
    }

    /// As [`Decode::read`].
    pub fn read<'a, T: Decode<Reader<'a>>>(
        self,
        input: &mut Reader<'a>,
    ) -> Result<Option<T>, WireError> {
        (input.i8()? >= 0).then(|| input.read()).transpose()
    }
}

/// Adapter for record batches. They share the memory of their frame, and null reads as empty.
#[derive(Debug)]
pub struct Records;

impl Records {
    /// As [`Encode::write`], but see [`Writer::leave_out_records`].
    pub fn write(self, records: &Bytes, out: &mut Writer<'_>) {
        match out.gaps.as_mut().map(Iterator::next) {
            None => out.bytes(records),
            Some(None) => out.long_length(0),
            Some(Some((position, length))) => {
                out.long_length(*length);
                *position = out.position();
            }
        }
    }

    /// As [`Decode::read`].
    pub fn read(self, input: &mut Reader<'_>) -> Result<Bytes, WireError> {
        Ok(input.nullable_bytes()?.unwrap_or_default())
    }
}

impl<'a> Deref for Writer<'a> {
    type Target = wire::Writer<'a>;

    fn deref(&self) -> &Self::Target {
        &self.wire
    }
}

impl DerefMut for Writer<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.wire
    }
}

impl<'a> Deref for Reader<'a> {
    type Target = wire::Reader<'a>;

    fn deref(&self) -> &Self::Target {
        &self.wire
    }
}

impl DerefMut for Reader<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.wire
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

    fn end_struct(&mut self) {
        self.tag_count(0);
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
        self.nullable_count()?.ok_or(WireError::UnexpectedNull)
    }

    fn unknown_kind(name: &'static str, kind: u8) -> WireError {
        wire::Reader::unknown_kind(name, kind)
    }

    fn end_struct(&mut self) -> Result<(), WireError> {
        self.tagged_fields(|_, _| Ok(()))
    }
}

impl<'a> Decode<Reader<'a>> for &'a str {
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        input.string()
    }
}

macro_rules! nullable_strings {
    ($($type:ty),*) => {$(
        #[allow(unused_lifetimes, clippy::extra_unused_lifetimes, reason = "only one type borrows")]
        impl<'a> Encode<Writer<'_>> for Option<$type> {
            fn write(&self, out: &mut Writer<'_>) {
                out.nullable_string(self.as_deref());
            }
        }

        impl<'a> Decode<Reader<'a>> for Option<$type> {
            fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
                Ok(input.nullable_string()?.map(Into::into))
            }
        }
    )*};
}

nullable_strings!(&'a str, String, Arc<str>);

impl<'a, T: Encode<Writer<'a>>> Encode<Writer<'a>> for Option<Vec<T>> {
    fn write(&self, out: &mut Writer<'a>) {
        match self {
            Some(list) => list.write(out),
            None => out.null_array(),
        }
    }
}

impl<'a, T: Decode<Reader<'a>>> Decode<Reader<'a>> for Option<Vec<T>> {
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let count = input.nullable_count()?;
        count.map(|count| read_elements(count, input)).transpose()
    }
}

impl Encode<Writer<'_>> for Bytes {
    fn write(&self, out: &mut Writer<'_>) {
        out.bytes(self);
    }
}

/// A copy, so that whoever keeps it does not keep the whole frame or record in memory.
impl Decode<Reader<'_>> for Bytes {
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let bytes = input.nullable_slice()?.ok_or(WireError::UnexpectedNull)?;
        Ok(Self::copy_from_slice(bytes))
    }
}

fn subtract(count: usize, left: &mut usize) -> Result<(), WireError> {
    let limit = *left;
    *left = (limit.checked_sub(count)).ok_or(WireError::TooManyElements { count, limit })?;
    Ok(())
}
