mod pairs;
mod payloads;
mod spellings;
mod texts;

use crate::{Format, Import, Rules, Schema, SchemaError};

fn parse(text: &str, imports: &[(&str, &str)], rules: Rules) -> Result<Schema, SchemaError> {
    let imports: Vec<_> = imports
        .iter()
        .map(|&(name, text)| Import { name, text })
        .collect();
    Schema::parse(Format::Protobuf, text, &imports, rules)
}

/// A new schema. It is proto3 unless it says otherwise.
#[track_caller]
fn schema(text: &str) -> Schema {
    parse(&with_syntax(text), &[], Rules::New).unwrap_or_else(|it| panic!("{it} in {text}"))
}

fn with_syntax(text: &str) -> String {
    match text.starts_with("syntax") {
        true => text.to_owned(),
        false => format!("syntax = \"proto3\"; {text}"),
    }
}

fn decoded(schema: &Schema, payload: &[u8]) -> Result<String, String> {
    let mut out = Vec::new();
    let result = schema
        .decode(&[0], payload, &mut out)
        .map_err(|it| it.to_string());
    assert_eq!(result.is_ok(), schema.validate(&[0], payload).is_ok());
    result.map(|()| String::from_utf8(out).unwrap())
}

fn encoded(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    schema
        .encode(&[0], json, &mut out)
        .map_err(|it| it.to_string())?;
    Ok(out)
}
