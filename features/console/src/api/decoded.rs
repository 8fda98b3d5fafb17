//! Keys and values that name a schema, as JSON.

use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Any, Integer, Object, Text};
use chronik_search::{Decoded, Hit, Logs, Part, Walk};
use serde_json::{Map, Value};

/// A key or value stays bytes if its JSON is longer.
pub(super) const DECODED_BYTES: usize = 256 << 10;

pub(super) const DECODED: &[Field] = fields! {
    may "key_schema": Object(&[SCHEMA]), "As value_schema.";
    may "key_decoded": Any, "As value_decoded.";
    may "key_json": Text, "As value_json.";
    may "key_error": Text, "As value_error.";
    may "value_schema": Object(&[SCHEMA]), "The schema that the value names.";
    may "value_decoded": Any, "The value, decoded with that schema. Its numbers have all their digits.";
    may "value_json": Text, "The same as text, for a parser that would round the numbers.";
    may "value_error": Text, "Why the value is not decoded. Its JSON may have 256 KiB.";
};
const SCHEMA: &[Field] = fields! {
    may "id": Integer, "If the record names an id.";
    may "guid": Text, "If it names a guid.";
    may "type": Text, "AVRO, PROTOBUF or JSON.";
    may "name": Text, "Of the record type or message.";
};

/// The fields of [`DECODED`], but for those that [`text`] adds. The schemas are read with the caller's rights.
pub(super) fn fields(walk: &mut Walk, hit: &Hit, logs: &mut dyn Logs) -> Value {
    let mut fields = Map::new();
    for (part, Decoded { schema, json, .. }) in walk.decoded(hit, logs, DECODED_BYTES) {
        let (part, kind) = (part.name(), if json.is_ok() { "json" } else { "error" });
        let (Ok(text) | Err(text)) = json;
        fields.insert(format!("{part}_schema"), schema);
        fields.insert(format!("{part}_{kind}"), text.into());
    }
    fields.into()
}

/// An answer as text. Each of its records gets its decoded JSON as it is: a `Value` would round numbers and sort fields.
pub(crate) fn text(mut answer: Value) -> String {
    let Some(records) = answer.get("records").and_then(Value::as_array) else {
        return answer.to_string();
    };
    let record = |record: &Value| {
        let decoded = [Part::Key, Part::Value].map(Part::name).map(|part| {
            let json = record.get(format!("{part}_json"))?.as_str()?;
            Some(format!(r#""{part}_decoded":{json}"#))
        });
        with_fields(record, decoded.into_iter().flatten())
    };
    let records: Vec<_> = records.iter().map(record).collect();
    if let Some(fields) = answer.as_object_mut() {
        fields.remove("records");
    }
    with_fields(
        &answer,
        [format!(r#""records":[{}]"#, records.join(","))].into_iter(),
    )
}

/// An object that has fields, with more of them.
fn with_fields(object: &Value, more: impl Iterator<Item = String>) -> String {
    let mut text = object.to_string();
    text.pop();
    text.extend(more.flat_map(|it| [",".to_owned(), it]));
    text + "}"
}
