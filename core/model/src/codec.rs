//! Values as bytes. [`fields!`](crate::fields) makes [`Encode`] and [`Decode`] from one list of a type's fields.
//!
//! A *dialect* says how numbers, strings, lists and options look. It is a module with a `Reader` and a `Writer`:
//!
//! | Dialect | Used for |
//! |---|---|
//! | [`kafka`] | Kafka's messages and the values of its records, in classic and flexible versions |
//! | [`own`] | Chronik's own requests, and the objects of tiered storage |
//! | `metadata`, in the controller | metadata records, and messages to the controller |
//! | `record`, in the coordinator | a key and a value together |
//!
//! Reading never panics, and believes no count that the remaining bytes can not hold.

#![warn(clippy::indexing_slicing)]

pub mod field;
pub mod kafka;
pub mod own;
mod values;
pub mod wire;

pub use values::{NoneAs, Present};

/// A value that the writer `W` of a dialect can write.
pub trait Encode<W> {
    /// Appends the bytes.
    fn write(&self, out: &mut W);
}

/// A value that the reader `R` of a dialect can read.
pub trait Decode<R: Input>: Sized {
    /// Reads what [`Encode::write`] wrote.
    ///
    /// # Errors
    /// The bytes are malformed, or exceed a limit of the reader.
    fn read(input: &mut R) -> Result<Self, R::Error>;
}

/// The reader of a dialect.
pub trait Input: Sized {
    /// Why bytes are refused.
    type Error;

    /// The next value.
    ///
    /// # Errors
    /// As [`Decode::read`].
    fn read<T: Decode<Self>>(&mut self) -> Result<T, Self::Error> {
        T::read(self)
    }

    /// Tells which field is next, for a dialect whose errors name it.
    fn begin_field(&mut self, _name: &'static str) {}
}

/// The primitives from which a dialect gets [`Encode`] for numbers, ids, strings, lists and pairs.
pub trait WritePrimitives {
    /// The byte order of numbers.
    const IS_BIG_ENDIAN: bool = true;

    /// Bytes as they are.
    fn raw(&mut self, bytes: &[u8]);
    /// A string with its length.
    fn text(&mut self, text: &str);
    /// The number of elements of a list.
    fn count(&mut self, count: usize);
    /// What follows the fields of a struct.
    fn end_struct(&mut self) {}
}

/// Reads what [`WritePrimitives`] writes. Each method fails as [`Decode::read`] does.
pub trait ReadPrimitives: Input {
    /// The byte order of numbers.
    const IS_BIG_ENDIAN: bool = true;

    /// Bytes as they are.
    fn raw<const N: usize>(&mut self) -> Result<[u8; N], Self::Error>;
    /// A string with its length.
    fn text(&mut self) -> Result<&str, Self::Error>;
    /// The number of elements of a list. It is no larger than the number of bytes that remain.
    fn count(&mut self) -> Result<usize, Self::Error>;
    /// The error for a kind that the enum `name` does not have.
    fn unknown_kind(name: &'static str, kind: u8) -> Self::Error;

    /// A boolean.
    fn flag(&mut self) -> Result<bool, Self::Error> {
        Ok(self.raw()? != [0])
    }

    /// What follows the fields of a struct.
    fn end_struct(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }
}
