//! The forms of JSON values. Input is checked against them, and the descriptions of the API are made of them.

use serde_json::{Map, Value, json};

/// Of a text or a name in the input. Kafka's strings end at 32 KiB, and a refusal may quote one.
const TEXT_BYTES: usize = 16 << 10;
/// Of a list of texts or a map in the input.
const MOST_TEXTS: usize = 1_000;
/// Of any other list in the input. Those have an item for each partition.
const MOST_ITEMS: usize = 100_000;

/// A list of [`Field`]s. One with `may` can be missing or null.
macro_rules! fields {
    (@ has) => { true };
    (@ may) => { false };
    ($($presence:ident $name:literal: $shape:expr, $about:literal;)*) => {
        &[$($crate::shape::Field {
            name: $name,
            shape: $shape,
            is_required: fields!(@ $presence),
            about: $about,
        }),*]
    };
}

/// The type of a JSON value in a request or an answer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shape {
    Text,
    /// A text that only the size of the body limits.
    LongText,
    /// One of these texts.
    Word(&'static [&'static str]),
    Integer,
    Number,
    Flag,
    /// Described elsewhere.
    Any,
    OrNull(&'static Self),
    List(&'static Self),
    /// An object with any names.
    Table(&'static Self),
    /// An object with the fields of all these lists.
    Object(&'static [&'static [Field]]),
}

/// A part of an object, or a parameter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    pub(crate) is_required: bool,
    pub(crate) about: &'static str,
}

impl Shape {
    /// # Errors
    /// What is wrong with the value, which is called `name`.
    pub(crate) fn check(self, name: &str, value: &Value) -> Result<(), String> {
        let at_most = |most: usize, count: usize, unit: &str| match count <= most {
            true => Ok(()),
            false => Err(format!(
                "{name:.60} has {count} {unit}: give {most} at most"
            )),
        };
        match (self, value) {
            (Self::Text, Value::String(text)) => at_most(TEXT_BYTES, text.len(), "bytes"),
            (Self::Any, _)
            | (Self::OrNull(_), Value::Null)
            | (Self::LongText, Value::String(_))
            | (Self::Number, Value::Number(_))
            | (Self::Flag, Value::Bool(_)) => Ok(()),
            (Self::Integer, _) if value.is_i64() => Ok(()),
            (Self::Word(words), Value::String(word)) if words.contains(&word.as_str()) => Ok(()),
            (Self::OrNull(inner), _) => inner.check(name, value),
            (Self::List(item), Value::Array(items)) => {
                let most = if matches!(item, Self::Text) {
                    MOST_TEXTS
                } else {
                    MOST_ITEMS
                };
                at_most(most, items.len(), "items")?;
                items.iter().try_for_each(|it| item.check(name, it))
            }
            (Self::Table(item), Value::Object(items)) => {
                at_most(MOST_TEXTS, items.len(), "items")?;
                let longest = items.keys().map(String::len).max().unwrap_or(0);
                at_most(TEXT_BYTES, longest, "bytes in a name")?;
                items.iter().try_for_each(|(name, it)| item.check(name, it))
            }
            (Self::Object(lists), Value::Object(given)) => check_fields(&lists.concat(), given),
            _ => Err(format!("{name:.60} must be: {}", self.name())),
        }
    }

    /// The value of a parameter in a URL. What does not fit stays text, and fails the check.
    pub(crate) fn parse(self, text: String) -> Value {
        let is_text = matches!(self, Self::Text | Self::LongText | Self::Word(_));
        let parsed = (!is_text).then(|| serde_json::from_str(&text).ok());
        parsed.flatten().unwrap_or(Value::String(text))
    }

    /// For people.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Text | Self::LongText => "text".to_owned(),
            Self::Word(words) => words.join(" | "),
            Self::Integer => "integer".to_owned(),
            Self::Number => "number".to_owned(),
            Self::Flag => "true | false".to_owned(),
            Self::Any => "any".to_owned(),
            Self::OrNull(inner) => format!("{} or null", inner.name()),
            Self::List(item) => format!("list of {}", item.name()),
            Self::Table(item) => format!("map to {}", item.name()),
            Self::Object(_) => "object".to_owned(),
        }
    }

    /// Those of the object that this is or holds.
    pub(crate) fn fields(self) -> Vec<Field> {
        match self {
            Self::Object(lists) => lists.concat(),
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

    /// As JSON Schema.
    pub(crate) fn schema(self) -> Value {
        match self {
            Self::Text | Self::LongText => json!({ "type": "string" }),
            Self::Word(words) => json!({ "type": "string", "enum": words }),
            Self::Integer => json!({ "type": "integer" }),
            Self::Number => json!({ "type": "number" }),
            Self::Flag => json!({ "type": "boolean" }),
            Self::Any => json!({}),
            Self::OrNull(inner) => json!({ "anyOf": [inner.schema(), { "type": "null" }] }),
            Self::List(item) => json!({ "type": "array", "items": item.schema() }),
            Self::Table(item) => json!({ "type": "object", "additionalProperties": item.schema() }),
            Self::Object(lists) => object_schema(&lists.concat()),
        }
    }
}

/// # Errors
/// A field is unknown, is missing, or has another shape.
pub(crate) fn check_fields(fields: &[Field], given: &Map<String, Value>) -> Result<(), String> {
    let names: Vec<&str> = fields.iter().map(|it| it.name).collect();
    if let Some(unknown) = given.keys().find(|it| !names.contains(&it.as_str())) {
        return Err(format!(
            "{unknown:.60} is not known here; there are: [{}]",
            names.join(", ")
        ));
    }
    fields.iter().try_for_each(
        |field| match given.get(field.name).filter(|it| !it.is_null()) {
            Some(value) => field.shape.check(field.name, value),
            None if field.is_required => Err(format!("{} is missing", field.name)),
            None => Ok(()),
        },
    )
}

pub(crate) fn object_schema(fields: &[Field]) -> Value {
    let property = |field: &Field| {
        let mut schema = match field.is_required {
            true => field.shape.schema(),
            false => json!({ "anyOf": [field.shape.schema(), { "type": "null" }] }),
        };
        if let Some(schema) = schema.as_object_mut() {
            schema.insert("description".to_owned(), json!(field.about));
        }
        (field.name.to_owned(), schema)
    };
    let required = fields.iter().filter(|it| it.is_required).map(|it| it.name);
    json!({
        "type": "object",
        "properties": fields.iter().map(property).collect::<Map<_, _>>(),
        "required": required.collect::<Vec<_>>(),
    })
}
