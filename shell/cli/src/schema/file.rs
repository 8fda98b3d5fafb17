//! Schemas in files, and on the screen.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use chronik_client::registry::{Definition, Reference};
use chronik_client::{ClientError, ClientResult, plain};
use chronik_schema::json::Json;
use chronik_schema::{Format, MAX_SCHEMA_BYTES};

use super::args::Language;

/// The schema in a file, or on standard input for `-`.
pub(super) fn read(
    path: &Path,
    language: Option<Language>,
    references: &[Reference],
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
    let text = str::from_utf8(&bytes).map_err(|error| wrong(error.to_string()))?;
    let text = text.trim_start_matches('\u{feff}');
    let format = match language {
        Some(Language::Avro) => Format::Avro,
        Some(Language::Protobuf) => Format::Protobuf,
        Some(Language::Json) => Format::Json,
        None => guess(path.extension().and_then(|it| it.to_str()), text).ok_or_else(|| {
            wrong("its language is not clear. Add --type avro, protobuf or json".to_owned())
        })?,
    };
    Ok(Definition {
        schema_type: Some(format.name().to_owned()),
        schema: text.to_owned(),
        references: (!references.is_empty()).then(|| references.to_vec()),
        ..Definition::default()
    })
}

/// A file, or standard input for `-`.
pub(super) fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    Ok(match path == Path::new("-") {
        true => Box::new(io::stdin().lock()),
        false => Box::new(File::open(path)?),
    })
}

/// The text for people. JSON is indented.
pub(super) fn lines(definition: &Definition) -> Vec<String> {
    let indented = Json::parse(&definition.schema).map(|it| format!("{it:#}"));
    let text = indented.as_deref().unwrap_or(&definition.schema);
    let harmless = |line: &str| line.split('\t').map(plain).collect::<Vec<_>>().join("\t");
    text.lines().map(harmless).collect()
}

/// Avro is often kept in files that end with `.json`. As a JSON Schema it would be refused, or would accept anything.
fn guess(ending: Option<&str>, text: &str) -> Option<Format> {
    match (ending, Json::parse(text)) {
        (Some("avsc"), _) => Some(Format::Avro),
        (Some("proto"), _) => Some(Format::Protobuf),
        (_, Ok(Json::Text(_) | Json::Array(_))) => Some(Format::Avro),
        (_, Ok(json)) => match json.get("type").and_then(Json::as_str) {
            Some("record" | "enum" | "fixed" | "map") => Some(Format::Avro),
            Some("object") => Some(Format::Json),
            _ => (ending == Some("json") || json.get("$schema").is_some()).then_some(Format::Json),
        },
        (Some("json"), Err(_)) => Some(Format::Json),
        (_, Err(_)) => (text.contains("message") && !text.trim_start().starts_with('{'))
            .then_some(Format::Protobuf),
    }
}

#[cfg(test)]
mod tests {
    use super::{Format, guess};

    #[test]
    fn the_language_follows_from_the_ending_and_the_content() {
        let record = r#"{"type":"record","name":"R","fields":[]}"#;
        assert_eq!(guess(Some("json"), record), Some(Format::Avro));
        assert_eq!(guess(Some("avsc"), "{"), Some(Format::Avro));
        assert_eq!(guess(None, r#"{"type":"object"}"#), Some(Format::Json));
        assert_eq!(guess(None, "message M {}"), Some(Format::Protobuf));
        assert_eq!(guess(None, r#"{"type":"string"}"#), None);
    }
}
