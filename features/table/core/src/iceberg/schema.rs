//! Iceberg's types, and their JSON.

use std::fmt;

use serde_json::{Map, Value, json};

/// A field of a struct, the element of a list, or the key or value of a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// Unique in its table. Readers find a column in a file by it.
    pub id: i32,
    /// Unique among its siblings.
    pub name: String,
    /// Only keys of maps are, unless another engine says so.
    pub is_required: bool,
    /// Its type.
    pub kind: Type,
    /// Keys such as `doc`.
    pub other: Map<String, Value>,
}

/// The type of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Type {
    /// One column of a file.
    Primitive(Primitive),
    /// With its fields.
    Struct(Vec<Field>),
    /// With its element.
    List(Box<Field>),
    /// With its key and its value.
    Map(Box<[Field; 2]>),
}

/// A type without parts. Times are in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Primitive {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// With its precision and its scale.
    Decimal(u8, u8),
    Date,
    Time,
    Timestamp,
    Timestamptz,
    String,
    Uuid,
    Fixed(u16),
    Binary,
}

impl Field {
    /// One that may be null.
    #[must_use]
    pub fn optional(id: i32, name: &str, kind: Type) -> Self {
        Self {
            id,
            name: name.to_owned(),
            is_required: false,
            kind,
            other: Map::new(),
        }
    }

    /// The same field, never null.
    #[must_use]
    pub fn required(self) -> Self {
        Self {
            is_required: true,
            ..self
        }
    }

    /// The columns of a position delete file, with the ids that are reserved for them.
    #[must_use]
    pub fn of_position_deletes() -> [Self; 2] {
        [
            Self::optional(
                2_147_483_546,
                "file_path",
                Type::Primitive(Primitive::String),
            )
            .required(),
            Self::optional(2_147_483_545, "pos", Type::Primitive(Primitive::Long)).required(),
        ]
    }

    /// The fields of a struct or a schema.
    pub(super) fn all_of(json: &Value) -> Option<Vec<Self>> {
        json["fields"].as_array()?.iter().map(Self::parse).collect()
    }

    /// The reverse.
    pub(crate) fn struct_json(fields: &[Self]) -> Value {
        let field = |it: &Self| {
            let mut json = Value::Object(it.other.clone());
            (json["id"], json["name"]) = (json!(it.id), json!(it.name));
            (json["required"], json["type"]) = (json!(it.is_required), it.kind.to_json());
            json
        };
        json!({"type": "struct", "fields": Value::from_iter(fields.iter().map(field))})
    }

    fn parse(json: &Value) -> Option<Self> {
        let mut other = json.as_object()?.clone();
        Some(Self {
            id: other.remove("id")?.as_i64()?.try_into().ok()?,
            name: other.remove("name")?.as_str()?.to_owned(),
            is_required: other.remove("required")?.as_bool()?,
            kind: Type::parse(&other.remove("type")?)?,
            other,
        })
    }
}

impl Type {
    /// The fields directly inside it.
    #[must_use]
    pub fn children(&self) -> &[Field] {
        match self {
            Self::Primitive(_) => &[],
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_ref(element),
            Self::Map(entry) => &entry[..],
        }
    }

    fn parse(json: &Value) -> Option<Self> {
        let part = |name: &str| {
            let id = json[format!("{name}-id")].as_i64()?.try_into().ok()?;
            Some(Field {
                is_required: json[format!("{name}-required")] != false,
                ..Field::optional(id, name, Self::parse(&json[name])?)
            })
        };
        Some(match json["type"].as_str() {
            Some("struct") => Self::Struct(Field::all_of(json)?),
            Some("list") => Self::List(part("element")?.into()),
            Some("map") => Self::Map([part("key")?, part("value")?].into()),
            _ => Self::Primitive(Primitive::parse(json.as_str()?)?),
        })
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Primitive(it) => json!(it.to_string()),
            Self::Struct(fields) => Field::struct_json(fields),
            Self::List(it) => json!({
                "type": "list", "element-id": it.id, "element": it.kind.to_json(), "element-required": it.is_required,
            }),
            Self::Map(entry) => {
                let [key, value] = &**entry;
                json!({
                    "type": "map", "key-id": key.id, "key": key.kind.to_json(),
                    "value-id": value.id, "value": value.kind.to_json(), "value-required": value.is_required,
                })
            }
        }
    }
}

impl Primitive {
    /// A decimal, if Iceberg has one with so many digits.
    pub(crate) fn decimal(precision: u32, scale: u32) -> Option<Self> {
        let (precision, scale) = (precision.try_into().ok()?, scale.try_into().ok()?);
        ((1..=38).contains(&precision) && scale <= precision)
            .then_some(Self::Decimal(precision, scale))
    }

    /// The length of each value, if Parquet has this type as bytes of a fixed length.
    #[must_use]
    pub fn fixed_bytes(self) -> Option<u16> {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "the others are numbers, or have any length"
        )]
        match self {
            Self::Uuid => Some(16),
            Self::Fixed(bytes) => Some(bytes),
            Self::Decimal(digits @ 19.., _) => {
                (9..=16).find(|bytes| 10_u128.pow(digits.into()) <= 1 << (8 * bytes - 1))
            }
            _ => None,
        }
    }

    fn parse(text: &str) -> Option<Self> {
        use Primitive::{
            Binary, Boolean, Date, Double, Float, Int, Long, String, Time, Timestamp, Timestamptz,
            Uuid,
        };
        if let Some(digits) = text.strip_prefix("decimal(") {
            let (precision, scale) = digits.strip_suffix(')')?.split_once(',')?;
            return Self::decimal(precision.trim().parse().ok()?, scale.trim().parse().ok()?);
        }
        if let Some(bytes) = text.strip_prefix("fixed[") {
            return bytes
                .strip_suffix(']')?
                .trim()
                .parse()
                .ok()
                .filter(|it| *it > 0)
                .map(Self::Fixed);
        }
        let plain = [
            Boolean,
            Int,
            Long,
            Float,
            Double,
            Date,
            Time,
            Timestamp,
            Timestamptz,
            String,
            Uuid,
            Binary,
        ];
        plain.into_iter().find(|it| it.to_string() == text)
    }
}

impl fmt::Display for Primitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Decimal(precision, scale) => return write!(f, "decimal({precision}, {scale})"),
            Self::Fixed(bytes) => return write!(f, "fixed[{bytes}]"),
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Date => "date",
            Self::Time => "time",
            Self::Timestamp => "timestamp",
            Self::Timestamptz => "timestamptz",
            Self::String => "string",
            Self::Uuid => "uuid",
            Self::Binary => "binary",
        })
    }
}
