//! Reading the little-endian values of our own formats: storage's files and the controller's records.

use std::marker::PhantomData;

use crate::{NodeId, TopicId};

/// What differs between two families of formats: their error, and the length of a string.
pub trait Dialect {
    /// The error of its readers.
    type Error: From<Malformed>;

    /// Whether the length of a string has two bytes. Otherwise it has four.
    const SHORT_STRINGS: bool;
}

/// Why bytes are not the value that was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Malformed {
    /// The bytes end inside the value, or a count promises more than there is.
    Truncated,
    /// So many bytes follow the last value.
    TrailingBytes(usize),
    /// A string is not UTF-8.
    NotUtf8,
    /// The field of this name holds a value that no writer produces.
    Invalid(&'static str),
}

/// Reads values off the front of a slice.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a, D> {
    rest: &'a [u8],
    dialect: PhantomData<D>,
}

macro_rules! numbers {
    ($($name:ident)*) => {
        $(
            /// A number.
            ///
            /// # Errors
            /// Fewer bytes are left.
            pub fn $name(&mut self) -> Result<$name, D::Error> {
                self.array().map($name::from_le_bytes)
            }
        )*
    };
}

impl<'a, D: Dialect> Reader<'a, D> {
    /// Starts at the front of `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            dialect: PhantomData,
        }
    }

    /// The bytes that are not read yet.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Whether everything is read.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Checks that everything is read.
    ///
    /// # Errors
    /// Bytes are left.
    pub fn finish(self) -> Result<(), D::Error> {
        match self.rest.len() {
            0 => Ok(()),
            count => Err(Malformed::TrailingBytes(count).into()),
        }
    }

    numbers!(u8 u16 u32 u64 i16 i32 i64);

    /// The next `count` bytes.
    ///
    /// # Errors
    /// Fewer bytes are left.
    pub fn bytes(&mut self, count: usize) -> Result<&'a [u8], D::Error> {
        let (head, rest) = (self.rest.split_at_checked(count)).ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(head)
    }

    /// The sixteen bytes of an id.
    ///
    /// # Errors
    /// Fewer bytes are left.
    pub fn id(&mut self) -> Result<[u8; 16], D::Error> {
        self.array()
    }

    /// A topic id.
    ///
    /// # Errors
    /// Fewer bytes are left.
    pub fn topic_id(&mut self) -> Result<TopicId, D::Error> {
        self.id().map(TopicId)
    }

    /// A byte that is 0 or 1. The error names `field`.
    ///
    /// # Errors
    /// No byte is left, or it has another value.
    pub fn bool(&mut self, field: &'static str) -> Result<bool, D::Error> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed::Invalid(field).into()),
        }
    }

    /// A four-byte count of elements that take at least `min_bytes` each.
    ///
    /// # Errors
    /// The remaining bytes can not hold so many elements.
    pub fn count(&mut self, min_bytes: usize) -> Result<usize, D::Error> {
        let count = usize::try_from(self.u32()?).unwrap_or(usize::MAX);
        if count > self.rest.len() / min_bytes.max(1) {
            return Err(Malformed::Truncated.into());
        }
        Ok(count)
    }

    /// Bytes behind a four-byte length.
    ///
    /// # Errors
    /// Fewer bytes are left.
    pub fn framed(&mut self) -> Result<&'a [u8], D::Error> {
        let count = self.count(1)?;
        self.bytes(count)
    }

    /// A string behind its length; see [`Dialect::SHORT_STRINGS`].
    ///
    /// # Errors
    /// Fewer bytes are left, or they are not UTF-8.
    pub fn string(&mut self) -> Result<&'a str, D::Error> {
        let length = if D::SHORT_STRINGS {
            usize::from(self.u16()?)
        } else {
            self.count(1)?
        };
        std::str::from_utf8(self.bytes(length)?).map_err(|_position| Malformed::NotUtf8.into())
    }

    /// A flag, and a string if the flag is set.
    ///
    /// # Errors
    /// As [`Self::bool`] and [`Self::string`].
    pub fn optional_string(&mut self, field: &'static str) -> Result<Option<&'a str>, D::Error> {
        self.bool(field)?.then(|| self.string()).transpose()
    }

    /// Elements behind their count. The list grows with the elements that are there, whatever the count claims.
    ///
    /// # Errors
    /// As [`Self::count`], or the error of `read`.
    pub fn list<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, D::Error>,
    ) -> Result<Vec<T>, D::Error> {
        let count = self.count(1)?;
        (0..count).map(|_| read(self)).collect()
    }

    /// Node ids behind their count.
    ///
    /// # Errors
    /// As [`Self::count`].
    pub fn node_ids(&mut self) -> Result<Vec<NodeId>, D::Error> {
        let count = self.count(size_of::<i32>())?;
        (0..count).map(|_| self.i32().map(NodeId)).collect()
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], D::Error> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }
}
