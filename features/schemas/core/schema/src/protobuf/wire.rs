//! Protobuf's bytes: records of a field number and a value, and the scalars that they hold.

use smallvec::SmallVec;

use crate::{Leaf, MAX_DEPTH, PayloadError};

/// The highest number of a field.
pub(super) const MAX_NUMBER: u32 = (1 << 29) - 1;

const BEGIN_GROUP: u32 = 3;
const END_GROUP: u32 = 4;

/// The value of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wire<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    /// The records between the two tags of a group.
    Group(&'a [u8]),
    Fixed32(u32),
}

/// Gives the records of a message. It ends after an error.
#[derive(Debug)]
pub(super) struct Reader<'a>(pub &'a [u8]);

/// A type without parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scalar {
    Double,
    Float,
    Int64,
    Uint64,
    Int32,
    Fixed64,
    Fixed32,
    Bool,
    String,
    Bytes,
    Uint32,
    Sfixed32,
    Sfixed64,
    Sint32,
    Sint64,
}

/// Each with its number in a descriptor, and its name in text.
const SCALARS: [(Scalar, i32, &str); 15] = [
    (Scalar::Double, 1, "double"),
    (Scalar::Float, 2, "float"),
    (Scalar::Int64, 3, "int64"),
    (Scalar::Uint64, 4, "uint64"),
    (Scalar::Int32, 5, "int32"),
    (Scalar::Fixed64, 6, "fixed64"),
    (Scalar::Fixed32, 7, "fixed32"),
    (Scalar::Bool, 8, "bool"),
    (Scalar::String, 9, "string"),
    (Scalar::Bytes, 12, "bytes"),
    (Scalar::Uint32, 13, "uint32"),
    (Scalar::Sfixed32, 15, "sfixed32"),
    (Scalar::Sfixed64, 16, "sfixed64"),
    (Scalar::Sint32, 17, "sint32"),
    (Scalar::Sint64, 18, "sint64"),
];

impl<'a> Wire<'a> {
    /// What a string, a message or a group holds. Empty for a number.
    #[inline]
    pub(super) const fn bytes(self) -> &'a [u8] {
        match self {
            Self::Bytes(bytes) | Self::Group(bytes) => bytes,
            Self::Varint(_) | Self::Fixed64(_) | Self::Fixed32(_) => &[],
        }
    }

    /// The low three bits of a tag.
    #[inline]
    pub(super) const fn wire_type(self) -> u32 {
        match self {
            Self::Varint(_) => 0,
            Self::Fixed64(_) => 1,
            Self::Bytes(_) => 2,
            Self::Group(_) => BEGIN_GROUP,
            Self::Fixed32(_) => 5,
        }
    }

    /// Whether a field without presence leaves this value out.
    pub(super) const fn is_zero(self) -> bool {
        matches!(
            self,
            Self::Varint(0) | Self::Fixed64(0) | Self::Fixed32(0) | Self::Bytes([])
        )
    }

    /// Appends the record of field `number`.
    pub(super) fn write(self, number: u32, out: &mut Vec<u8>) {
        write_varint((number << 3 | self.wire_type()).into(), out);
        self.write_value(out);
        if let Self::Group(_) = self {
            write_varint((number << 3 | END_GROUP).into(), out);
        }
    }

    /// Appends the value without a tag, as in a packed list.
    pub(super) fn write_value(self, out: &mut Vec<u8>) {
        match self {
            Self::Varint(it) => write_varint(it, out),
            Self::Fixed64(it) => out.extend(it.to_le_bytes()),
            Self::Fixed32(it) => out.extend(it.to_le_bytes()),
            Self::Bytes(bytes) => {
                write_varint(bytes.len() as u64, out);
                out.extend_from_slice(bytes);
            }
            Self::Group(bytes) => out.extend_from_slice(bytes),
        }
    }

    #[inline]
    const fn bits(self) -> u64 {
        match self {
            Self::Varint(it) | Self::Fixed64(it) => it,
            Self::Fixed32(it) => it as u64,
            Self::Bytes(_) | Self::Group(_) => 0,
        }
    }
}

impl<'a> Iterator for Reader<'a> {
    type Item = Result<(u32, Wire<'a>), PayloadError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let record = self.tag().and_then(|(number, wire_type)| match wire_type {
            BEGIN_GROUP => Ok((number, self.group(number)?)),
            _ => Ok((number, self.value(wire_type)?)),
        });
        if record.is_err() {
            self.0 = &[];
        }
        Some(record)
    }
}

impl<'a> Reader<'a> {
    /// A value without a tag. It is no group.
    #[inline]
    pub(super) fn value(&mut self, wire_type: u32) -> Result<Wire<'a>, PayloadError> {
        Ok(match wire_type {
            0 => Wire::Varint(self.varint()?),
            1 => Wire::Fixed64(u64::from_le_bytes(self.fixed()?)),
            2 => {
                let length = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
                let (bytes, rest) = self.0.split_at_checked(length).ok_or_else(ends_early)?;
                self.0 = rest;
                Wire::Bytes(bytes)
            }
            5 => Wire::Fixed32(u32::from_le_bytes(self.fixed()?)),
            _ => {
                return Err(PayloadError::new(format!(
                    "a field has the wire type {wire_type}"
                )));
            }
        })
    }

    #[inline]
    fn tag(&mut self) -> Result<(u32, u32), PayloadError> {
        match u32::try_from(self.varint()?) {
            Ok(tag @ 8..) => Ok((tag >> 3, tag & 7)),
            _ => Err(PayloadError::new(
                "a field has the number 0, or one that is too high",
            )),
        }
    }

    fn group(&mut self, number: u32) -> Result<Wire<'a>, PayloadError> {
        let (start, mut open) = (self.0, SmallVec::<u32, 8>::from([number]));
        loop {
            let body = start.split_at(start.len() - self.0.len()).0;
            match self.tag()? {
                (_, BEGIN_GROUP) if open.len() == MAX_DEPTH => {
                    let reason = format!("the payload has more than {MAX_DEPTH} levels");
                    return Err(PayloadError::over_budget(reason));
                }
                (number, BEGIN_GROUP) => open.push(number),
                (number, END_GROUP) if open.pop() != Some(number) => {
                    return Err(PayloadError::new("a group ends that has not begun"));
                }
                (_, END_GROUP) if open.is_empty() => return Ok(Wire::Group(body)),
                (_, END_GROUP) => {}
                (_, wire_type) => _ = self.value(wire_type)?,
            }
        }
    }

    #[inline]
    fn varint(&mut self) -> Result<u64, PayloadError> {
        let (mut value, mut shift) = (0, 0);
        while shift < 70 {
            let (byte, rest) = self.0.split_first().ok_or_else(ends_early)?;
            self.0 = rest;
            value |= u64::from(byte & 0x7f) << shift;
            if *byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(PayloadError::new("a number has more than ten bytes"))
    }

    #[inline]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], PayloadError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(*bytes)
    }
}

impl Scalar {
    /// The scalar of a type's number in a descriptor.
    pub(super) fn of(kind: i32) -> Option<Self> {
        SCALARS.iter().find(|it| it.1 == kind).map(|it| it.0)
    }

    /// The number in a descriptor of the scalar with this name.
    pub(super) fn kind_of(name: &str) -> Option<i32> {
        SCALARS.iter().find(|it| it.2 == name).map(|it| it.1)
    }

    pub(super) fn name(self) -> &'static str {
        SCALARS.iter().find(|it| it.0 == self).map_or("", |it| it.2)
    }

    /// The value of a field that is not there.
    #[inline]
    pub(super) const fn zero(self) -> Wire<'static> {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => Wire::Fixed64(0),
            Self::Float | Self::Fixed32 | Self::Sfixed32 => Wire::Fixed32(0),
            Self::String | Self::Bytes => Wire::Bytes(&[]),
            Self::Int32 | Self::Int64 | Self::Uint32 | Self::Uint64 => Wire::Varint(0),
            Self::Sint32 | Self::Sint64 | Self::Bool => Wire::Varint(0),
        }
    }

    /// What `wire` means. A string that is not UTF-8 gives bytes.
    #[inline]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "types of 32 bits ignore the others"
    )]
    pub(super) fn leaf(self, wire: Wire<'_>) -> Leaf<'_> {
        let (bits, low) = (wire.bits(), wire.bits() as u32);
        let zigzag = |it: u64| Leaf::Int((it >> 1).cast_signed() ^ -(it & 1).cast_signed());
        match self {
            Self::Double => Leaf::Double(f64::from_bits(bits)),
            Self::Float => Leaf::Float(f32::from_bits(low)),
            Self::Int64 | Self::Sfixed64 => Leaf::Int(bits.cast_signed()),
            Self::Int32 | Self::Sfixed32 => Leaf::Int(low.cast_signed().into()),
            Self::Uint64 | Self::Fixed64 => Leaf::Unsigned(bits),
            Self::Uint32 | Self::Fixed32 => Leaf::Unsigned(low.into()),
            Self::Sint64 => zigzag(bits),
            Self::Sint32 => zigzag(low.into()),
            Self::Bool => Leaf::Bool(bits != 0),
            Self::String => match str::from_utf8(wire.bytes()) {
                Ok(text) => Leaf::Text(text),
                Err(_) => Leaf::Bytes(wire.bytes()),
            },
            Self::Bytes => Leaf::Bytes(wire.bytes()),
        }
    }

    /// The number that `text` spells. `None` if this type can not hold it.
    pub(super) fn number(self, text: &str) -> Option<Wire<'static>> {
        let integer = || crate::decimal::integer(text);
        let signed = || i64::try_from(integer()?).ok();
        let narrow = || i32::try_from(integer()?).ok();
        let zigzag = |it: i64| Wire::Varint((it << 1 ^ it >> 63).cast_unsigned());
        // A word such as `inf` may be infinite. Digits may not.
        let fits = |finite: bool| finite || !text.ends_with(|it: char| it.is_ascii_digit());
        Some(match self {
            Self::Double => {
                let number = text.parse::<f64>().ok().filter(|it| fits(it.is_finite()))?;
                Wire::Fixed64(number.to_bits())
            }
            Self::Float => {
                let number = text.parse::<f32>().ok().filter(|it| fits(it.is_finite()))?;
                Wire::Fixed32(number.to_bits())
            }
            Self::Int64 => Wire::Varint(signed()?.cast_unsigned()),
            Self::Int32 => Wire::Varint(i64::from(narrow()?).cast_unsigned()),
            Self::Uint64 => Wire::Varint(integer()?.try_into().ok()?),
            Self::Uint32 => Wire::Varint(u32::try_from(integer()?).ok()?.into()),
            Self::Fixed64 => Wire::Fixed64(integer()?.try_into().ok()?),
            Self::Fixed32 => Wire::Fixed32(integer()?.try_into().ok()?),
            Self::Sfixed64 => Wire::Fixed64(signed()?.cast_unsigned()),
            Self::Sfixed32 => Wire::Fixed32(narrow()?.cast_unsigned()),
            Self::Sint64 => zigzag(signed()?),
            Self::Sint32 => zigzag(narrow()?.into()),
            Self::Bool | Self::String | Self::Bytes => return None,
        })
    }
}

fn write_varint(value: u64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(value, out);
}

#[cold]
fn ends_early() -> PayloadError {
    PayloadError::new("the payload ends early")
}
