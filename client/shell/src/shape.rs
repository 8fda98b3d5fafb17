//! The shapes of JSON values. A result that is declared with [`described!`](crate::described) knows its own, so its JSON,
//! the columns of its command and its description in the console's API all follow from one struct.

/// The type of a JSON value.
#[derive(Debug, Clone, Copy)]
pub enum Shape {
    /// A string.
    Text,
    /// A string that only the size of a request limits.
    LongText,
    /// One of these strings.
    Word(&'static [&'static str]),
    /// A whole number.
    Integer,
    /// Any number.
    Number,
    /// `true` or `false`.
    Flag,
    /// Described elsewhere.
    Any,
    /// This or `null`.
    OrNull(&'static Self),
    /// An array.
    List(&'static Self),
    /// An object with any names.
    Table(&'static Self),
    /// An object with the fields of all these lists.
    Object(&'static [&'static [Field]]),
}

/// A part of an object, or a parameter.
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// Its key. A field without one stands for the fields of its shape: see [`flattened`].
    pub name: &'static str,
    /// Of its value.
    pub shape: Shape,
    /// Whether it is always there, and never null.
    pub is_required: bool,
    /// A sentence for people.
    pub about: &'static str,
}

/// A type whose JSON has a known shape.
pub trait Described {
    /// That shape.
    const SHAPE: Shape;
    /// Whether it is never null.
    const IS_REQUIRED: bool = true;
}

/// Declares a struct that is [`Described`]. The comment of each field is its description for users, in one line.
/// `as SHAPE` behind a type replaces the shape of that type. `#[serde(skip)]` and `#[serde(flatten)]` are honoured.
#[macro_export]
macro_rules! described {
    ($(#[$meta:meta])* pub struct $name:ident {
        $(#[doc = $about:literal] $(#[serde($($serde:tt)*)])? pub $field:ident: $type:ty $(as $shape:expr)?,)*
    }) => {
        $(#[$meta])*
        pub struct $name {
            $(#[doc = $about] $(#[serde($($serde)*)])? pub $field: $type,)*
        }

        impl $name {
            /// The fields of its JSON.
            pub const FIELDS: &[$crate::shape::Field] =
                &[$($crate::described!(@[$($($serde)*)?] stringify!($field), $about, $type $(as $shape)?)),*];
        }

        impl $crate::shape::Described for $name {
            const SHAPE: $crate::shape::Shape = $crate::shape::Shape::Object(&[Self::FIELDS]);
        }
    };
    (@[skip] $($rest:tt)*) => { $crate::shape::Field::of::<()>("", "") };
    (@[flatten] $name:expr, $about:expr, $type:ty) => { $crate::shape::Field::of::<$type>("", "") };
    (@[] $name:expr, $about:expr, $type:ty) => { $crate::shape::Field::of::<$type>($name, $about) };
    (@[$(serialize_with = $with:tt)?] $name:expr, $about:expr, $type:ty as $shape:expr) => {
        $crate::shape::Field { shape: $shape, ..$crate::shape::Field::of::<()>($name, $about) }
    };
}

/// The fields of all these lists, with those of a flattened struct in its place.
pub fn flattened(lists: &[&[Field]]) -> Vec<Field> {
    let mut all = Vec::new();
    for field in lists.concat() {
        if field.name.is_empty() {
            all.extend(field.shape.fields().into_iter().map(|inner| Field {
                is_required: inner.is_required && field.is_required,
                ..inner
            }));
        } else {
            all.push(field);
        }
    }
    all
}

impl Shape {
    /// Those of the object that this is or holds.
    pub fn fields(self) -> Vec<Field> {
        match self {
            Self::Object(lists) => flattened(lists),
            Self::OrNull(inner) | Self::List(inner) | Self::Table(inner) => inner.fields(),
            Self::Text
            | Self::LongText
            | Self::Word(_)
            | Self::Integer
            | Self::Number
            | Self::Flag
            | Self::Any => Vec::new(),
        }
    }
}

impl Field {
    /// The field of a struct that has this identifier and this comment.
    pub const fn of<T: Described>(identifier: &'static str, comment: &'static str) -> Self {
        Self {
            name: match identifier.as_bytes() {
                [b'r', b'#', ..] => identifier.split_at(2).1,
                _ => identifier,
            },
            shape: T::SHAPE,
            is_required: T::IS_REQUIRED,
            about: comment.trim_ascii(),
        }
    }
}

impl<T: Described> Described for Option<T> {
    const SHAPE: Shape = T::SHAPE;
    const IS_REQUIRED: bool = false;
}

impl<T: Described> Described for Vec<T> {
    const SHAPE: Shape = Shape::List(&T::SHAPE);
}

macro_rules! scalars {
    ($($shape:ident: $($type:ty),*;)*) => {
        $($(impl Described for $type { const SHAPE: Shape = Shape::$shape; })*)*
    };
}
scalars! {
    Text: String, &str;
    Integer: i16, i32, i64, u32, u64;
    Number: f64, serde_json::Number;
    Flag: bool;
    Any: ();
}
