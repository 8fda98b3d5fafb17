//! Schemas in files.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use chronik_client::{ClientError, ClientResult};
use chronik_registry_client::{Definition, Reference};
use chronik_schema::json::Json;
use chronik_schema::{Format, MAX_SCHEMA_BYTES};

use super::args::Language;
use crate::text;

/// The schema in a file, or on standard input for `-`. `advice` is for a file whose language is not clear.
pub(super) fn read(
    path: &Path,
    language: Option<Language>,
    references: &[Reference],
    advice: &str,
) -> ClientResult<Definition> {
    let wrong = |why: String| {
        ClientError::Usage(format!(
            "cannot read a schema from {}: {why}",
            path.display()
        ))
    };
    let mut bytes = Vec::new();
    let read =
        open(path).and_then(|it| it.take(MAX_SCHEMA_BYTES as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| wrong(error.to_string()))? > MAX_SCHEMA_BYTES {
        return Err(wrong(format!(
            "it has more than {MAX_SCHEMA_BYTES} bytes. Divide it with --reference"
        )));
    }
    let text = text::checked(&bytes).map_err(|(line, why)| wrong(format!("line {line}: {why}")))?;
    // Protobuf is stored as it is written, and the ends of its lines must not give it another id.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if text.trim().is_empty() {
        return Err(wrong("it is empty".to_owned()));
    }
    let wrapped = unwrapped(&text);
    let named = wrapped.as_ref().map(|it| Format::from_name(it.type_name()));
    let mut definition = wrapped.unwrap_or_else(|| Definition {
        schema: text,
        ..Definition::default()
    });
    let ending = path
        .extension()
        .map(|it| it.to_string_lossy().to_lowercase());
    let format = match language {
        Some(Language::Avro) => Format::Avro,
        Some(Language::Protobuf) => Format::Protobuf,
        Some(Language::Json) => Format::Json,
        None => named
            .unwrap_or_else(|| guess(ending.as_deref(), &definition.schema))
            .ok_or_else(|| wrong(format!("its language is not clear. {advice}")))?,
    };
    definition.schema_type = Some(format.name().to_owned());
    if !references.is_empty() {
        definition.references = Some(references.to_vec());
    }
    Ok(definition)
}

/// A file, or standard input for `-`, in UTF-8.
pub(super) fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    match path == Path::new("-") {
        true => text::unmarked(io::stdin().lock()),
        false => text::unmarked(File::open(path)?),
    }
}

/// The schema in a body for a registry, or in its answer. As a JSON Schema such a file would accept anything.
fn unwrapped(text: &str) -> Option<Definition> {
    let json = Json::parse(text).ok()?;
    json.get("schema")?.as_str()?;
    let is_schema = ["type", "$schema", "properties"]
        .iter()
        .any(|it| json.get(it).is_some());
    serde_json::from_str(text).ok().filter(|_| !is_schema)
}

/// Avro is often kept in files that end with `.json`. As a JSON Schema it would be refused, or would accept anything.
fn guess(ending: Option<&str>, text: &str) -> Option<Format> {
    match (ending, Json::parse(text)) {
        (Some("avsc"), _) => Some(Format::Avro),
        (Some("proto"), _) => Some(Format::Protobuf),
        (_, Ok(Json::Text(_) | Json::Array(_))) => Some(Format::Avro),
        (_, Ok(json)) => match json.get("type").and_then(Json::as_str) {
            _ if is_avro(&json) => Some(Format::Avro),
            Some("object") => Some(Format::Json),
            _ => (ending == Some("json") || json.get("$schema").is_some()).then_some(Format::Json),
        },
        (Some("json"), Err(_)) => Some(Format::Json),
        (_, Err(_)) => (text.contains("message") && !text.trim_start().starts_with('{'))
            .then_some(Format::Protobuf),
    }
}

/// Whether it is a type that only Avro has, or an array of one.
fn is_avro(json: &Json) -> bool {
    match json.get("type").and_then(Json::as_str) {
        Some("record" | "enum" | "fixed" | "map") => true,
        Some("int" | "long" | "float" | "double" | "bytes") => true,
        Some("array") => (json.get("items")).is_some_and(|it| it.as_str().is_some() || is_avro(it)),
        Some("object") => false,
        // A record whose type is misspelled or missing.
        _ => json.get("fields").is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Format, guess};

    #[test]
    fn the_language_follows_from_the_ending_and_the_content() {
        let record = r#"{"type":"record","name":"R","fields":[]}"#;
        assert_eq!(guess(Some("json"), record), Some(Format::Avro));
        let array = |items| {
            guess(
                Some("json"),
                &format!(r#"{{"type":"array","items":{items}}}"#),
            )
        };
        assert_eq!(array(record), Some(Format::Avro));
        assert_eq!(array(r#"{"type":"string"}"#), Some(Format::Json));
        let untyped = r#"{"name":"R","fields":[]}"#;
        assert_eq!(guess(Some("json"), untyped), Some(Format::Avro));
        assert_eq!(guess(Some("avsc"), "{"), Some(Format::Avro));
        assert_eq!(guess(None, r#"{"type":"object"}"#), Some(Format::Json));
        assert_eq!(guess(None, "message M {}"), Some(Format::Protobuf));
        assert_eq!(guess(None, r#"{"type":"string"}"#), None);
    }
}
