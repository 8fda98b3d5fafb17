//! Values of Kafka's flexible versions (KIP-482) that know their own bytes. A struct gets them from one list of its fields.

use super::wire::{Reader, WireError, Writer};
use crate::ErrorCode;

/// The list elements that one message may still have. An element takes more room in memory than on the wire.
#[derive(Debug)]
pub struct Budget(pub usize);

/// A field of a flexible message. Tagged fields are passed over, and none is written.
pub trait Flexible: Sized {
    /// Appends the bytes.
    fn write(&self, out: &mut Writer<'_>);

    /// Reads what [`Flexible::write`] wrote.
    ///
    /// # Errors
    /// The bytes are malformed, or have more elements than `budget`.
    fn read(it: &mut Reader<'_>, budget: &mut Budget) -> Result<Self, WireError>;

    /// Appends a field that may be null. A struct has a byte before it that says so.
    fn write_nullable(value: Option<&Self>, out: &mut Writer<'_>) {
        out.i8(if value.is_some() { 1 } else { -1 });
        if let Some(value) = value {
            value.write(out);
        }
    }

    /// Reads what [`Flexible::write_nullable`] wrote.
    ///
    /// # Errors
    /// As [`Flexible::read`].
    fn read_nullable(it: &mut Reader<'_>, budget: &mut Budget) -> Result<Option<Self>, WireError> {
        (it.i8()? >= 0).then(|| Self::read(it, budget)).transpose()
    }
}

/// Implements [`Flexible`]: a struct is its fields in this order, and its tagged fields.
#[macro_export]
macro_rules! flexible {
    ($name:ident { $($field:ident),* $(,)? }) => {
        impl $crate::codec::flexible::Flexible for $name {
            fn write(&self, out: &mut $crate::codec::wire::Writer<'_>) {
                $($crate::codec::flexible::Flexible::write(&self.$field, out);)*
                out.tag_count(0);
            }

            fn read(
                it: &mut $crate::codec::wire::Reader<'_>,
                budget: &mut $crate::codec::flexible::Budget,
            ) -> Result<Self, $crate::codec::wire::WireError> {
                let value = Self { $($field: $crate::codec::flexible::Flexible::read(it, budget)?,)* };
                it.skip_tags().map(|()| value)
            }
        }
    };
}

macro_rules! primitives {
    ($($type:ty: $method:ident, $to_wire:expr, $from_wire:expr;)*) => {$(
        impl Flexible for $type {
            fn write(&self, out: &mut Writer<'_>) {
                out.$method($to_wire(*self));
            }

            fn read(it: &mut Reader<'_>, _budget: &mut Budget) -> Result<Self, WireError> {
                it.$method().map($from_wire)
            }
        }
    )*};
}

primitives! {
    i8: i8, std::convert::identity, std::convert::identity;
    i16: i16, std::convert::identity, std::convert::identity;
    i32: i32, std::convert::identity, std::convert::identity;
    i64: i64, std::convert::identity, std::convert::identity;
    u16: i16, u16::cast_signed, i16::cast_unsigned;
    bool: i8, i8::from, |byte| byte != 0;
    ErrorCode: i16, ErrorCode::code, |code| Self::from_code(code).unwrap_or(Self::UnknownServerError);
}

impl Flexible for String {
    fn write(&self, out: &mut Writer<'_>) {
        out.string(self);
    }

    fn read(it: &mut Reader<'_>, _budget: &mut Budget) -> Result<Self, WireError> {
        it.string().map(str::to_owned)
    }

    fn write_nullable(value: Option<&Self>, out: &mut Writer<'_>) {
        out.nullable_string(value.map(Self::as_str));
    }

    fn read_nullable(it: &mut Reader<'_>, _budget: &mut Budget) -> Result<Option<Self>, WireError> {
        Ok(it.nullable_string()?.map(str::to_owned))
    }
}

impl<T: Flexible> Flexible for Vec<T> {
    fn write(&self, out: &mut Writer<'_>) {
        out.long_length(self.len());
        self.iter().for_each(|element| element.write(out));
    }

    fn read(it: &mut Reader<'_>, budget: &mut Budget) -> Result<Self, WireError> {
        Self::read_nullable(it, budget)?.ok_or(WireError::UnexpectedNull)
    }

    fn write_nullable(value: Option<&Self>, out: &mut Writer<'_>) {
        match value {
            Some(value) => value.write(out),
            None => out.null_array(),
        }
    }

    fn read_nullable(it: &mut Reader<'_>, budget: &mut Budget) -> Result<Option<Self>, WireError> {
        let Some(count) = it.nullable_array_len(1)? else {
            return Ok(None);
        };
        let limit = budget.0;
        budget.0 = (limit.checked_sub(count)).ok_or(WireError::TooManyElements { count, limit })?;
        let elements = (0..count).map(|_| T::read(it, budget));
        elements.collect::<Result<_, _>>().map(Some)
    }
}

impl<T: Flexible> Flexible for Option<T> {
    fn write(&self, out: &mut Writer<'_>) {
        T::write_nullable(self.as_ref(), out);
    }

    fn read(it: &mut Reader<'_>, budget: &mut Budget) -> Result<Self, WireError> {
        T::read_nullable(it, budget)
    }
}

/// A struct of two fields.
impl<A: Flexible, B: Flexible> Flexible for (A, B) {
    fn write(&self, out: &mut Writer<'_>) {
        self.0.write(out);
        self.1.write(out);
        out.tag_count(0);
    }

    fn read(it: &mut Reader<'_>, budget: &mut Budget) -> Result<Self, WireError> {
        let pair = (A::read(it, budget)?, B::read(it, budget)?);
        it.skip_tags().map(|()| pair)
    }
}
