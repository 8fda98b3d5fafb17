//! The types and adapters that are built from primitives alike in every dialect.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::wire::WireError;
use super::{Decode, Encode, Input, ReadPrimitives, WritePrimitives};
use crate::{
    BrokerEpoch, ErrorCode, LeaderEpoch, Level, NodeId, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, TopicId,
};

/// Adapter for an option without a flag: this value stands for `None`.
#[derive(Debug)]
pub struct NoneAs<T>(pub T);

impl<T: PartialEq> NoneAs<T> {
    /// As [`Encode::write`].
    pub fn write<W>(self, value: &Option<T>, out: &mut W)
    where
        T: Encode<W>,
    {
        value.as_ref().unwrap_or(&self.0).write(out);
    }

    /// As [`Decode::read`].
    pub fn read<R: Input>(self, input: &mut R) -> Result<Option<T>, R::Error>
    where
        T: Decode<R>,
    {
        Ok(Some(input.read()?).filter(|value| *value != self.0))
    }
}

/// Adapter for an option without a flag: a tag or a version says that the value is there.
#[derive(Debug)]
pub struct Present;

impl Present {
    /// As [`Encode::write`].
    pub fn write<W, T: Encode<W>>(self, value: &Option<T>, out: &mut W) {
        if let Some(value) = value {
            value.write(out);
        }
    }

    /// As [`Decode::read`].
    pub fn read<R: Input, T: Decode<R>>(self, input: &mut R) -> Result<Option<T>, R::Error> {
        input.read().map(Some)
    }
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl<W: WritePrimitives> Encode<W> for $type {
            fn write(&self, out: &mut W) {
                out.raw(&if W::IS_BIG_ENDIAN { self.to_be_bytes() } else { self.to_le_bytes() });
            }
        }

        impl<R: ReadPrimitives> Decode<R> for $type {
            fn read(input: &mut R) -> Result<Self, R::Error> {
                let bytes = input.raw()?;
                Ok(if R::IS_BIG_ENDIAN { Self::from_be_bytes(bytes) } else { Self::from_le_bytes(bytes) })
            }
        }
    )*};
}

macro_rules! newtypes {
    ($($type:ty),*) => {$(
        impl<W: WritePrimitives> Encode<W> for $type {
            fn write(&self, out: &mut W) {
                self.0.write(out);
            }
        }

        impl<R: ReadPrimitives> Decode<R> for $type {
            fn read(input: &mut R) -> Result<Self, R::Error> {
                input.read().map(Self)
            }
        }
    )*};
}

macro_rules! strings {
    ($($type:ty),*) => {$(
        impl<W: WritePrimitives> Encode<W> for $type {
            fn write(&self, out: &mut W) {
                out.text(self);
            }
        }

        impl<R: ReadPrimitives> Decode<R> for $type {
            fn read(input: &mut R) -> Result<Self, R::Error> {
                input.text().map(Self::from)
            }
        }
    )*};
}

macro_rules! pointers {
    ($($type:ty),*) => {$(
        impl<W, T: Encode<W>> Encode<W> for $type {
            fn write(&self, out: &mut W) {
                T::write(self, out);
            }
        }

        impl<R: Input, T: Decode<R>> Decode<R> for $type {
            fn read(input: &mut R) -> Result<Self, R::Error> {
                input.read().map(Self::new)
            }
        }
    )*};
}

numbers!(i8, i16, i32, i64, u8, u16, u32, u64);
newtypes! { BrokerEpoch, LeaderEpoch, Level, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId }
strings!(String, Box<str>, Arc<str>);
pointers!(Box<T>, Arc<T>);

impl<W: WritePrimitives> Encode<W> for bool {
    fn write(&self, out: &mut W) {
        u8::from(*self).write(out);
    }
}

impl<R: ReadPrimitives> Decode<R> for bool {
    fn read(input: &mut R) -> Result<Self, R::Error> {
        input.flag()
    }
}

impl<W: WritePrimitives, const N: usize> Encode<W> for [u8; N] {
    fn write(&self, out: &mut W) {
        out.raw(self);
    }
}

impl<R: ReadPrimitives, const N: usize> Decode<R> for [u8; N] {
    fn read(input: &mut R) -> Result<Self, R::Error> {
        input.raw()
    }
}

impl<W: WritePrimitives> Encode<W> for ErrorCode {
    fn write(&self, out: &mut W) {
        self.code().write(out);
    }
}

/// On Kafka's wire, the sender may know more codes.
impl<R: ReadPrimitives<Error = WireError>> Decode<R> for ErrorCode {
    fn read(input: &mut R) -> Result<Self, WireError> {
        Ok(Self::from_code(input.read()?).unwrap_or(Self::UnknownServerError))
    }
}

impl<W: WritePrimitives> Encode<W> for str {
    fn write(&self, out: &mut W) {
        out.text(self);
    }
}

impl<W, T: Encode<W> + ?Sized> Encode<W> for &T {
    fn write(&self, out: &mut W) {
        T::write(self, out);
    }
}

impl<W, T: Encode<W> + ToOwned + ?Sized> Encode<W> for Cow<'_, T> {
    fn write(&self, out: &mut W) {
        T::write(self, out);
    }
}

impl<R: Input, T: ToOwned<Owned: Decode<R>> + ?Sized> Decode<R> for Cow<'_, T> {
    fn read(input: &mut R) -> Result<Self, R::Error> {
        input.read().map(Self::Owned)
    }
}

/// A pair is a struct of two fields.
impl<W: WritePrimitives, A: Encode<W>, B: Encode<W>> Encode<W> for (A, B) {
    fn write(&self, out: &mut W) {
        self.0.write(out);
        self.1.write(out);
        out.end_struct();
    }
}

impl<R: ReadPrimitives, A: Decode<R>, B: Decode<R>> Decode<R> for (A, B) {
    fn read(input: &mut R) -> Result<Self, R::Error> {
        let pair = (input.read()?, input.read()?);
        input.end_struct().map(|()| pair)
    }
}

impl<W: WritePrimitives, T: Encode<W>> Encode<W> for [T] {
    fn write(&self, out: &mut W) {
        write_list(self.iter(), out);
    }
}

impl<W: WritePrimitives, T: Encode<W>> Encode<W> for Vec<T> {
    fn write(&self, out: &mut W) {
        write_list(self.iter(), out);
    }
}

impl<R: ReadPrimitives, T: Decode<R>> Decode<R> for Vec<T> {
    fn read(input: &mut R) -> Result<Self, R::Error> {
        read_elements(input.count()?, input)
    }
}

impl<W: WritePrimitives, T: Encode<W>> Encode<W> for BTreeSet<T> {
    fn write(&self, out: &mut W) {
        write_list(self.iter(), out);
    }
}

impl<R: ReadPrimitives, T: Decode<R> + Ord> Decode<R> for BTreeSet<T> {
    fn read(input: &mut R) -> Result<Self, R::Error> {
        input.read::<Vec<T>>().map(Self::from_iter)
    }
}

/// A list of pairs. It is read as one, because each format has its own rule for a repeated key.
impl<W: WritePrimitives, K: Encode<W>, V: Encode<W>> Encode<W> for BTreeMap<K, V> {
    fn write(&self, out: &mut W) {
        write_list(self.iter(), out);
    }
}

fn write_list<W: WritePrimitives>(list: impl ExactSizeIterator<Item: Encode<W>>, out: &mut W) {
    out.count(list.len());
    for element in list {
        element.write(out);
    }
}

/// The elements of a list whose count is read.
pub(super) fn read_elements<R: Input, T: Decode<R>>(
    count: usize,
    input: &mut R,
) -> Result<Vec<T>, R::Error> {
    /// Beyond this many elements, memory is taken as they come, whatever the count claims.
    const RESERVED: usize = 16;
    let mut elements = Vec::with_capacity(count.min(RESERVED));
    for _ in 0..count {
        elements.push(input.read()?);
    }
    Ok(elements)
}
