//! Checks input against a [`Shape`], and describes one for people and as JSON Schema.

use chronik_client::shape::{Field, Shape, flattened};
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
        &[$(chronik_client::shape::Field {
            name: $name,
            shape: $shape,
            is_required: fields!(@ $presence),
            about: $about,
        }),*]
    };
}

/// # Errors
/// What is wrong with the value, which is called `name`.
pub(crate) fn check(shape: Shape, name: &str, value: &Value) -> Result<(), String> {
    let at_most = |most: usize, count: usize, unit: &str| match count <= most {
        true => Ok(()),
        false => Err(format!(
            "{name:.60} has {count} {unit}: give {most} at most"
        )),
    };
    match (shape, value) {
        (Shape::Text, Value::String(text)) => at_most(TEXT_BYTES, text.len(), "bytes"),
        (Shape::Any, _)
        | (Shape::OrNull(_), Value::Null)
        | (Shape::LongText, Value::String(_))
        | (Shape::Number, Value::Number(_))
        | (Shape::Flag, Value::Bool(_)) => Ok(()),
        (Shape::Integer, _) if value.is_i64() => Ok(()),
        (Shape::Word(words), Value::String(word)) if words.contains(&word.as_str()) => Ok(()),
        (Shape::OrNull(inner), _) => check(*inner, name, value),
        (Shape::List(item), Value::Array(items)) => {
            let most = if matches!(item, Shape::Text) {
                MOST_TEXTS
            } else {
                MOST_ITEMS
            };
            at_most(most, items.len(), "items")?;
            items.iter().try_for_each(|it| check(*item, name, it))
        }
        (Shape::Table(item), Value::Object(items)) => {
            at_most(MOST_TEXTS, items.len(), "items")?;
            let longest = items.keys().map(String::len).max().unwrap_or(0);
            at_most(TEXT_BYTES, longest, "bytes in a name")?;
            items
                .iter()
                .try_for_each(|(name, it)| check(*item, name, it))
        }
        (Shape::Object(lists), Value::Object(given)) => check_fields(&flattened(lists), given),
        _ => Err(format!("{name:.60} must be: {}", type_name(shape))),
    }
}

/// The value of a parameter in a URL. What does not fit stays text, and fails the check.
pub(crate) fn parse(shape: Shape, text: String) -> Value {
    let is_text = matches!(shape, Shape::Text | Shape::LongText | Shape::Word(_));
    let parsed = (!is_text).then(|| serde_json::from_str(&text).ok());
    parsed.flatten().unwrap_or(Value::String(text))
}

/// For people.
pub(crate) fn type_name(shape: Shape) -> String {
    match shape {
        Shape::Text | Shape::LongText => "text".to_owned(),
        Shape::Word(words) => words.join(" | "),
        Shape::Integer => "integer".to_owned(),
        Shape::Number => "number".to_owned(),
        Shape::Flag => "true | false".to_owned(),
        Shape::Any => "any".to_owned(),
        Shape::OrNull(inner) => format!("{} or null", type_name(*inner)),
        Shape::List(item) => format!("list of {}", type_name(*item)),
        Shape::Table(item) => format!("map to {}", type_name(*item)),
        Shape::Object(_) => "object".to_owned(),
    }
}

/// As JSON Schema.
pub(crate) fn schema(shape: Shape) -> Value {
    match shape {
        Shape::Text | Shape::LongText => json!({ "type": "string" }),
        Shape::Word(words) => json!({ "type": "string", "enum": words }),
        Shape::Integer => json!({ "type": "integer" }),
        Shape::Number => json!({ "type": "number" }),
        Shape::Flag => json!({ "type": "boolean" }),
        Shape::Any => json!({}),
        Shape::OrNull(inner) => json!({ "anyOf": [schema(*inner), { "type": "null" }] }),
        Shape::List(item) => json!({ "type": "array", "items": schema(*item) }),
        Shape::Table(item) => json!({ "type": "object", "additionalProperties": schema(*item) }),
        Shape::Object(lists) => object_schema(&flattened(lists)),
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
            Some(value) => check(field.shape, field.name, value),
            None if field.is_required => Err(format!("{} is missing", field.name)),
            None => Ok(()),
        },
    )
}

pub(crate) fn object_schema(fields: &[Field]) -> Value {
    let property = |field: &Field| {
        let mut schema = match field.is_required {
            true => schema(field.shape),
            false => json!({ "anyOf": [schema(field.shape), { "type": "null" }] }),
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
