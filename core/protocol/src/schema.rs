//! Messages of flexible versions that the generated structs lack, declared field by field.
//!
//! [`structs!`] declares the parts of a message, and [`messages!`] makes a part a whole message. That has the traits of a
//! generated one, so the functions of [`crate::messages`] read and write it.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_model::TopicId;
use proto_kafka::protocol::buf::{ByteBuf, NotEnoughBytesError};

use crate::messages::{MAX_FIELDS, ProtoError};
use crate::wire::{Reader, WireError, Writer};

/// The tagged fields of a struct, by tag.
pub type Tags = BTreeMap<u32, Bytes>;

/// A type with a form on the wire.
pub(crate) trait Wire: Sized {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError>;
    fn write(&self, output: &mut Output<'_>);
}

/// A body that is being read.
pub(crate) struct Input<'a> {
    pub(crate) reader: Reader<'a>,
    pub(crate) version: i16,
    parts: usize,
}

/// A body that is being written.
pub(crate) struct Output<'a> {
    pub(crate) writer: Writer<'a>,
    pub(crate) version: i16,
    /// If the caller sends the fields of bytes itself: their lengths, in the order of the wire.
    pub(crate) apart: Option<&'a mut dyn Iterator<Item = usize>>,
    /// The position and the length of each of those that is not empty.
    pub(crate) cuts: Vec<(usize, usize)>,
}

impl Input<'_> {
    /// Counts a struct or a tagged field. Each takes much more memory than it needs bytes on the wire.
    pub(crate) fn count(&mut self) -> Result<(), WireError> {
        self.parts += 1;
        if self.parts <= MAX_FIELDS {
            return Ok(());
        }
        let (count, limit) = (self.parts, MAX_FIELDS);
        Err(WireError::TooManyElements { count, limit })
    }
}

impl<'a> Output<'a> {
    pub(crate) fn new(buffer: &'a mut BytesMut, version: i16) -> Self {
        Self {
            writer: Writer::new(buffer, true),
            version,
            apart: None,
            cuts: Vec::new(),
        }
    }
}

/// Declares structs. A field is `name: Type`, then perhaps `= DEFAULT`, then perhaps `; since VERSION`. A last entry
/// `..name` keeps the tagged fields, which are otherwise passed over.
macro_rules! structs {
    ($($(#[$doc:meta])* $name:ident {
        $($field:ident: $type:ty $(= $default:expr)? $(; since $since:literal)?,)* $(..$tags:ident)?
    })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            $(#[doc = concat!("As in Kafka's schema", $(", from version ", $since, " on",)? ".")] pub $field: $type,)*
            $(#[doc = "The tagged fields."] pub $tags: $crate::schema::Tags,)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::schema::structs!(@default $($default)?),)*
                    $($tags: $crate::schema::Tags::new(),)?
                }
            }
        }

        impl $crate::schema::Wire for $name {
            fn read(input: &mut $crate::schema::Input<'_>) -> Result<Self, $crate::WireError> {
                input.count()?;
                let mut read = Self::default();
                $($crate::schema::structs!(@since input $($since)? {
                    read.$field = $crate::schema::Wire::read(input)?;
                });)*
                $crate::schema::structs!(@read_tags input read $($tags)?);
                Ok(read)
            }

            fn write(&self, output: &mut $crate::schema::Output<'_>) {
                $($crate::schema::structs!(@since output $($since)? {
                    $crate::schema::Wire::write(&self.$field, output);
                });)*
                $crate::schema::structs!(@write_tags output self $($tags)?);
            }
        }
    )*};
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (@since $body:ident $since:literal $then:block) => { if $body.version >= $since $then };
    (@since $body:ident $then:block) => { $then };
    (@read_tags $input:ident $read:ident) => { $input.reader.skip_tags()? };
    (@read_tags $input:ident $read:ident $tags:ident) => { $read.$tags = $crate::schema::Wire::read($input)? };
    (@write_tags $output:ident $this:ident) => { $output.writer.tag_count(0) };
    (@write_tags $output:ident $this:ident $tags:ident) => { $crate::schema::Wire::write(&$this.$tags, $output) };
}

/// Makes pairs of structs the request and the response of an API.
macro_rules! messages {
    ($($request:ident => $response:ident, $min:literal..=$max:literal;)*) => {$(
        $crate::schema::messages!(@one $request 2 $min $max);
        $crate::schema::messages!(@one $response 1 $min $max);
    )*};
    (@one $name:ident $header:literal $min:literal $max:literal) => {
        impl $crate::messages::Message for $name {
            const VERSIONS: proto_kafka::protocol::VersionRange =
                proto_kafka::protocol::VersionRange { min: $min, max: $max };
            const DEPRECATED_VERSIONS: Option<proto_kafka::protocol::VersionRange> = None;
        }

        impl $crate::messages::HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl $crate::messages::Encodable for $name {
            fn encode<B: proto_kafka::protocol::buf::ByteBufMut>(
                &self,
                buffer: &mut B,
                version: i16,
            ) -> Result<(), $crate::messages::ProtoError> {
                $crate::schema::check_version(stringify!($name), version, $min, $max)?;
                $crate::schema::encode(self, version, buffer);
                Ok(())
            }

            fn compute_size(&self, version: i16) -> Result<usize, $crate::messages::ProtoError> {
                let mut body = Vec::new();
                self.encode(&mut body, version).map(|()| body.len())
            }
        }

        impl $crate::messages::Decodable for $name {
            fn decode<B: proto_kafka::protocol::buf::ByteBuf>(
                buffer: &mut B,
                version: i16,
            ) -> Result<Self, $crate::messages::ProtoError> {
                $crate::schema::check_version(stringify!($name), version, $min, $max)?;
                $crate::schema::decode(buffer, version)
            }
        }
    };
}

pub(crate) use {messages, structs};

pub(crate) fn check_version(
    message_type: &'static str,
    version: i16,
    min: i16,
    max: i16,
) -> Result<(), ProtoError> {
    if (min..=max).contains(&version) {
        return Ok(());
    }
    Err(ProtoError::UnsupportedVersion {
        version,
        message_type,
    })
}

pub(crate) fn encode(message: &impl Wire, version: i16, buffer: &mut impl BufMut) {
    const USUAL_BYTES: usize = 256;
    let mut body = BytesMut::with_capacity(USUAL_BYTES);
    message.write(&mut Output::new(&mut body, version));
    buffer.put_slice(&body);
}

pub(crate) fn decode<T: Wire>(buffer: &mut impl ByteBuf, version: i16) -> Result<T, ProtoError> {
    let body = peek_all(buffer);
    let mut input = Input {
        reader: Reader::new(&body, true),
        version,
        parts: 0,
    };
    let message = T::read(&mut input).map_err(|_malformed| NotEnoughBytesError)?;
    buffer.advance(body.len() - input.reader.remaining());
    Ok(message)
}

/// The buffer of an untrusted body understates what remains, so the true end is searched for.
fn peek_all(buffer: &mut impl ByteBuf) -> Bytes {
    let (mut end, mut step) = (buffer.remaining(), 1);
    while step > 0 {
        if buffer.try_peek_bytes(end + step..end + step).is_ok() {
            (end, step) = (end + step, step * 2);
        } else {
            step /= 2;
        }
    }
    buffer.peek_bytes(0..end)
}

macro_rules! numbers {
    ($($type:ident)*) => {$(
        impl Wire for $type {
            fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
                input.reader.$type()
            }

            fn write(&self, output: &mut Output<'_>) {
                output.writer.$type(*self);
            }
        }
    )*};
}

numbers!(i8 i16 i32 i64);

impl Wire for bool {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        Ok(input.reader.i8()? != 0)
    }

    fn write(&self, output: &mut Output<'_>) {
        output.writer.i8((*self).into());
    }
}

impl Wire for TopicId {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        input.reader.uuid().map(Self)
    }

    fn write(&self, output: &mut Output<'_>) {
        output.writer.uuid(self.0);
    }
}

impl Wire for String {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        input.reader.string().map(Self::from)
    }

    fn write(&self, output: &mut Output<'_>) {
        output.writer.string(self);
    }
}

impl Wire for Option<String> {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        Ok(input.reader.nullable_string()?.map(String::from))
    }

    fn write(&self, output: &mut Output<'_>) {
        output.writer.nullable_string(self.as_deref());
    }
}

/// Null reads as empty.
impl Wire for Bytes {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        Ok(input.reader.nullable_bytes()?.unwrap_or_default())
    }

    fn write(&self, output: &mut Output<'_>) {
        let Some(lengths) = &mut output.apart else {
            return output.writer.bytes(self);
        };
        let length = lengths.next().unwrap_or(0);
        output.writer.long_length(length);
        if length > 0 {
            output.cuts.push((output.writer.position(), length));
        }
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        Option::<Self>::read(input)?.ok_or(WireError::UnexpectedNull)
    }

    fn write(&self, output: &mut Output<'_>) {
        output.writer.long_length(self.len());
        for element in self {
            element.write(output);
        }
    }
}

impl<T: Wire> Wire for Option<Vec<T>> {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        /// Beyond this many elements, memory is taken as they come.
        const RESERVED: usize = 16;
        let Some(count) = input.reader.nullable_array_len(1)? else {
            return Ok(None);
        };
        let mut elements = Vec::with_capacity(count.min(RESERVED));
        for _ in 0..count {
            elements.push(T::read(input)?);
        }
        Ok(Some(elements))
    }

    fn write(&self, output: &mut Output<'_>) {
        match self {
            Some(elements) => elements.write(output),
            None => output.writer.null_array(),
        }
    }
}

impl Wire for Tags {
    fn read(input: &mut Input<'_>) -> Result<Self, WireError> {
        let (mut tags, mut reader) = (Self::new(), input.reader);
        reader.visit_tags(|tag, value| {
            tags.insert(tag, value.into_rest());
            input.count()
        })?;
        input.reader = reader;
        Ok(tags)
    }

    fn write(&self, output: &mut Output<'_>) {
        let writer = &mut output.writer;
        writer.tag_count(u32::try_from(self.len()).unwrap_or(u32::MAX));
        for (tag, value) in self {
            writer.unsigned_varint(*tag);
            writer.unsigned_varint(u32::try_from(value.len()).unwrap_or(u32::MAX));
            for byte in value {
                writer.i8(byte.cast_signed());
            }
        }
    }
}
