//! The macro that declares bytes.

use bytes::{Bytes, BytesMut};

use super::wire::WireError;
use super::{Decode, Encode, own};

/// Implements [`Encode`] and [`Decode`] in a [dialect](super), from lists of fields in the order of their bytes.
///
/// ```text
/// fields! { kafka:
///     struct Commit {
///         offset,
///         leader_epoch (versions 3.., else -1),    other versions lack it, and read this default
///         expire_ms with NoneAs(-1);               an adapter writes and reads it, and not its type
///         tagged 0 => topic_id                     left out while it has the default of its type
///     }
///     bare Dispatch { epoch, number }              without the tagged fields that end a flexible struct
/// }
/// fields! { metadata:
///     struct Member { node_id, rack; valid if |it| it.node_id.0 >= 0 }
///     struct Entry { term, index; ..Self::default() }
///     enum Resource {                              a kind (u8), then the fields of the variant
///         0 => Topic(name),
///         1 => Broker(Some(id)) as [id],           a nested pattern lists its fields; the first match is written
///         2 => Broker(None) as [],
///         3 => Group { id } uses Form::Field("group");    it needs the level of this form
///         each uses Form::Question;                and each kind needs the level of its own
///         otherwise Unknown                        what other kinds are read as, instead of being refused
///     }
/// }
/// ```
///
/// An *adapter* is a value with the methods `write` and `read`, such as [`NoneAs`](super::NoneAs). The fields of a variant
/// take one in their list: `as [id with Present]`.
///
/// Where the kind does not stand right before the fields, write `variants Name: KindType` for `enum Name`. The type then
/// gets only the methods `stored_kind`, `write_fields` and `read_fields`.
///
/// A clause that the dialect has no method for, such as `tagged` in `metadata`, does not compile. A type that borrows from
/// the bytes calls its lifetime `'a`.
#[macro_export]
macro_rules! fields {
    ($dialect:ident: $($keyword:ident $type:ty $(: $kind_type:ty)? { $($body:tt)* })+) => {
        const _: () = {
            #[allow(unused_imports, reason = "not every list needs each")]
            use $crate::codec::{Decode, Encode, Input, ReadPrimitives, WritePrimitives};
            use self::$dialect::{Reader, Writer};
            $($crate::fields!(@item $keyword $type $(: $kind_type)? { $($body)* });)+
        };
    };

    (@item enum $type:ty { $($body:tt)* }) => {
        $crate::fields!(@item variants $type: u8 { $($body)* });

        impl Encode<Writer<'_>> for $type {
            fn write(&self, out: &mut Writer<'_>) {
                self.stored_kind().write(out);
                self.write_fields(out);
            }
        }

        impl<'a> Decode<Reader<'a>> for $type {
            fn read(input: &mut Reader<'a>) -> Result<Self, <Reader<'a> as Input>::Error> {
                let kind = input.read()?;
                Self::read_fields(kind, input)?.ok_or_else(|| Reader::unknown_kind(stringify!($type), kind))
            }
        }
    };

    // A variant with its fields is a pattern in writing, and an expression in reading.
    (@item variants $type:ty: $kind_type:ty {
        $($kind:tt => $variant:ident $(($($tuple:tt)*))? $({$($named:tt)*})? $(as $list:tt)? $(uses $form:expr)?),+ $(,)?
        $(; each uses $form_of:expr)?
        $(; otherwise $other:ident)?
    }) => {
        impl $type {
            #[allow(unused_variables, reason = "the patterns bind the fields")]
            pub(crate) const fn stored_kind(&self) -> $kind_type {
                match self {
                    $(Self::$variant $(($($tuple)*))? $({$($named)*})? => $kind,)+
                }
            }

            pub(crate) fn write_fields(&self, _out: &mut Writer<'_>) {
                $(_out.uses($form_of(self.stored_kind()));)?
                match self {
                    $(Self::$variant $(($($tuple)*))? $({$($named)*})? => {
                        $(_out.uses($form);)?
                        $crate::fields!(@write_variant _out $($list)? [$($($tuple)*)? $($($named)*)?]);
                    })+
                }
            }

            /// `None` for an unknown kind.
            pub(crate) fn read_fields<'a>(
                kind: $kind_type,
                _input: &mut Reader<'a>,
            ) -> Result<Option<Self>, <Reader<'a> as Input>::Error> {
                Ok(match kind {
                    $($kind => {
                        $crate::fields!(@read_variant _input $($list)? [$($($tuple)*)? $($($named)*)?]);
                        Some(Self::$variant $(($($tuple)*))? $({$($named)*})?)
                    })+
                    _ => None $(.or(Some(Self::$other)))?,
                })
            }
        }
    };

    // The keyword is `struct` or `bare`. Rust evaluates the fields of a literal in the order in which they stand.
    (@item $keyword:ident $type:ty {
        $($field:tt $((versions $versions:pat, else $default:expr))? $(with $adapter:expr)?),+ $(,)?
        $(; tagged $($tag:tt => $tagged:ident $(with $tag_adapter:expr)?),+)?
        $(; valid if $is_valid:expr)?
        $(; ..$rest:expr)?
    }) => {
        #[allow(unused_lifetimes, clippy::extra_unused_lifetimes, reason = "only some types borrow")]
        impl<'a> Encode<Writer<'_>> for $type {
            fn write(&self, out: &mut Writer<'_>) {
                $($(if matches!(out.version(), $versions))? {
                    $crate::fields!(@write out, &self.$field $(, $adapter)?);
                })+
                $crate::fields!(@write_end $keyword out self $($([$tag $tagged $($tag_adapter)?])+)?);
            }
        }

        impl<'a> Decode<Reader<'a>> for $type {
            fn read(input: &mut Reader<'a>) -> Result<Self, <Reader<'a> as Input>::Error> {
                let value = Self {
                    $($field: $(if !matches!(input.version(), $versions) { $default } else)? {
                        input.begin_field(stringify!($field));
                        $crate::fields!(@read input $(, $adapter)?)
                    },)+
                    $($($tagged: Default::default(),)+)?
                    $(..$rest)?
                };
                $crate::fields!(@read_end $keyword input value $($([$tag $tagged $($tag_adapter)?])+)?);
                $(Reader::require(&value, $is_valid, stringify!($type))?;)?
                Ok(value)
            }
        }
    };

    // One field.
    (@write $out:ident, $value:expr) => { Encode::write($value, $out) };
    (@write $out:ident, $value:expr, $adapter:expr) => { $adapter.write($value, $out) };
    (@read $input:ident) => { Decode::read($input)? };
    (@read $input:ident, $adapter:expr) => { $adapter.read($input)? };

    // The fields of a variant are the first list: the one behind `as`, or else that of the pattern.
    (@write_variant $out:ident [$($field:ident $(with $adapter:expr)?),*] $($pattern:tt)?) => {
        $($crate::fields!(@write $out, $field $(, $adapter)?);)*
    };
    (@read_variant $input:ident [$($field:ident $(with $adapter:expr)?),*] $($pattern:tt)?) => {$(
        $input.begin_field(stringify!($field));
        let $field = $crate::fields!(@read $input $(, $adapter)?);
    )*};

    // What follows the fields of a struct.
    (@write_end bare $out:ident $value:ident) => {};
    (@write_end struct $out:ident $value:ident) => { $out.end_struct() };
    (@write_end struct $out:ident $value:ident $([$tag:tt $field:ident $($adapter:expr)?])+) => {
        $(let $field = $out.writes_tagged(&$value.$field);)+
        $out.tag_count(0 $(+ u32::from($field))+);
        $(if $field {
            $out.tag($tag, |out| $crate::fields!(@write out, &$value.$field $(, $adapter)?));
        })+
    };
    (@read_end bare $input:ident $value:ident) => {};
    (@read_end struct $input:ident $value:ident) => { $input.end_struct()? };
    (@read_end struct $input:ident $value:ident $([$tag:tt $field:ident $($adapter:expr)?])+) => {
        let mut $value = $value;
        $input.tagged_fields(|tag, input| {
            $(if tag == $tag {
                $value.$field = $crate::fields!(@read input $(, $adapter)?);
            })+
            Ok(())
        })?;
    };
}

/// A value of the dialect [`own`], as the whole body of a message or an object.
pub trait Field: for<'a> Encode<own::Writer<'a>> + for<'a> Decode<own::Reader<'a>> {
    /// The bytes of this value alone.
    fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        self.write(&mut own::Writer::new(&mut body, false));
        body.freeze()
    }

    /// The value that fills `body`.
    ///
    /// # Errors
    /// The bytes are malformed, or some are left.
    fn decode(body: &Bytes) -> Result<Self, WireError> {
        let mut reader = own::Reader::new(body, false);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

impl<T: for<'a> Encode<own::Writer<'a>> + for<'a> Decode<own::Reader<'a>>> Field for T {}
