//! Values that know their own bytes, in Kafka's primitive types. A struct or an enum gets them from one list of its fields.

use bytes::{Bytes, BytesMut};

use super::wire::{Reader, WireError, Writer};
use crate::{
    ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId,
    TopicPartition,
};

/// Of one list: as many as a topic may have partitions.
const MAX_ELEMENTS: usize = 100_000;

/// A value with one form in bytes. A list is its length (i32) and its elements, and an option a flag (i8) and its value.
pub trait Field: Sized {
    /// Appends the bytes.
    fn write(&self, out: &mut Writer<'_>);

    /// Reads what [`Field::write`] wrote.
    ///
    /// # Errors
    /// The bytes are malformed.
    fn read(it: &mut Reader<'_>) -> Result<Self, WireError>;

    /// The bytes of this value alone.
    fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        self.write(&mut Writer::new(&mut body, false));
        body.freeze()
    }

    /// The value that fills `body`.
    ///
    /// # Errors
    /// The bytes are malformed, or some are left.
    fn decode(body: &Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(body, false);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

/// Implements [`Field`]: a struct is its fields in this order, and an enum its kind (i8) and the fields of the variant.
#[macro_export]
macro_rules! fields {
    (struct $name:ident { $($field:tt),* $(,)? }) => {
        impl $crate::codec::field::Field for $name {
            fn write(&self, out: &mut $crate::codec::wire::Writer<'_>) {
                $($crate::codec::field::Field::write(&self.$field, out);)*
            }

            fn read(
                it: &mut $crate::codec::wire::Reader<'_>,
            ) -> Result<Self, $crate::codec::wire::WireError> {
                Ok(Self { $($field: $crate::codec::field::Field::read(it)?,)* })
            }
        }
    };
    (enum $name:ident {
        $($kind:literal => $variant:ident $(($only:ident))? $({ $($field:ident),* })?),* $(,)?
    }) => {
        impl $crate::codec::field::Field for $name {
            fn write(&self, out: &mut $crate::codec::wire::Writer<'_>) {
                match self {
                    $(Self::$variant $(($only))? $({ $($field),* })? => {
                        out.i8($kind);
                        $($crate::codec::field::Field::write($only, out);)?
                        $($($crate::codec::field::Field::write($field, out);)*)?
                    })*
                }
            }

            fn read(
                it: &mut $crate::codec::wire::Reader<'_>,
            ) -> Result<Self, $crate::codec::wire::WireError> {
                match it.i8()? {
                    $($kind => {
                        $(let $only = $crate::codec::field::Field::read(it)?;)?
                        $($(let $field = $crate::codec::field::Field::read(it)?;)*)?
                        Ok(Self::$variant $(($only))? $({ $($field),* })?)
                    })*
                    kind => Err($crate::codec::wire::WireError::InvalidValue {
                        field: stringify!($name),
                        value: kind.into(),
                    }),
                }
            }
        }
    };
}

macro_rules! primitives {
    ($($type:ty: $method:ident),*) => {$(
        impl Field for $type {
            fn write(&self, out: &mut Writer<'_>) {
                out.$method(*self);
            }

            fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
                it.$method()
            }
        }
    )*};
}

primitives!(i16: i16, i32: i32, i64: i64, [u8; 16]: uuid);
fields!(struct LeaderEpoch { 0 });
fields!(struct NodeId { 0 });
fields!(struct Offset { 0 });
fields!(struct PartitionIndex { 0 });
fields!(struct ProducerEpoch { 0 });
fields!(struct ProducerId { 0 });
fields!(struct TopicId { 0 });
fields!(struct TopicPartition { topic_id, partition });

macro_rules! unsigned {
    ($($type:ty: $signed:ty),*) => {$(
        impl Field for $type {
            fn write(&self, out: &mut Writer<'_>) {
                self.cast_signed().write(out);
            }

            fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
                <$signed>::read(it).map(<$signed>::cast_unsigned)
            }
        }
    )*};
}

unsigned!(u32: i32, u64: i64);

impl Field for bool {
    fn write(&self, out: &mut Writer<'_>) {
        out.i8((*self).into());
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(it.i8()? != 0)
    }
}

impl Field for ErrorCode {
    fn write(&self, out: &mut Writer<'_>) {
        out.i16(self.code());
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self::from_code(it.i16()?).unwrap_or(Self::UnknownServerError))
    }
}

impl Field for String {
    fn write(&self, out: &mut Writer<'_>) {
        out.string(self);
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        it.string().map(str::to_owned)
    }
}

impl Field for Bytes {
    fn write(&self, out: &mut Writer<'_>) {
        out.bytes(self);
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        it.bytes()
    }
}

impl<T: Field> Field for Box<T> {
    fn write(&self, out: &mut Writer<'_>) {
        T::write(self, out);
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        T::read(it).map(Self::new)
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, out: &mut Writer<'_>) {
        self.is_some().write(out);
        self.iter().for_each(|value| value.write(out));
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        bool::read(it)?.then(|| T::read(it)).transpose()
    }
}

impl<T: Field, E: Field> Field for Result<T, E> {
    fn write(&self, out: &mut Writer<'_>) {
        self.is_ok().write(out);
        match self {
            Ok(value) => value.write(out),
            Err(error) => error.write(out),
        }
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        if bool::read(it)? {
            T::read(it).map(Ok)
        } else {
            E::read(it).map(Err)
        }
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn write(&self, out: &mut Writer<'_>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok((A::read(it)?, B::read(it)?))
    }
}

impl<T: Field> Field for Vec<T> {
    fn write(&self, out: &mut Writer<'_>) {
        out.long_length(self.len());
        self.iter().for_each(|element| element.write(out));
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        let count = it.array_len(1)?;
        if count > MAX_ELEMENTS {
            let limit = MAX_ELEMENTS;
            return Err(WireError::TooManyElements { count, limit });
        }
        (0..count).map(|_| T::read(it)).collect()
    }
}
