//! Text and records from the cluster, in a form that is safe to show.

use std::borrow::Cow;

use chronik_model::batch::RecordView;
use chronik_model::{PartitionIndex, TopicName, calendar};
use serde_json::{Map, Value, json};

/// Text without control characters, which could rewrite the reader's terminal.
pub fn plain(text: &str) -> Cow<'_, str> {
    if !text.contains(char::is_control) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if c.is_control() {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    Cow::Owned(out)
}

/// The same for a line of JSON, which stays JSON.
pub fn plain_json(line: &str) -> Cow<'_, str> {
    if !line.contains(char::is_control) {
        return Cow::Borrowed(line);
    }
    let escaped = |it: char| match it.is_control() {
        true => format!("\\u{:04x}", u32::from(it)),
        false => it.to_string(),
    };
    Cow::Owned(line.chars().map(escaped).collect())
}

/// One word of a command, as a shell takes it, and safe to paste.
pub fn quoted(word: &str) -> Cow<'_, str> {
    // zsh expands a word that begins with an equals sign.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.into();
    }
    // A page shows a run of spaces as one.
    let has_run = word.contains("  ");
    if !has_run && !word.contains(is_hidden) {
        return format!("'{}'", word.replace('\'', r"'\''")).into();
    }
    // No quote stays inside, so a shell that lacks this form runs nothing of the word either.
    let escaped = |it: char| match it {
        '\n' => r"\n".to_owned(),
        _ if is_hidden(it) || r"'\!".contains(it) || (has_run && it == ' ') => {
            let bytes = it.to_string().into_bytes().into_iter();
            bytes.map(|byte| format!(r"\{byte:03o}")).collect()
        }
        _ => it.to_string(),
    };
    format!("$'{}'", word.chars().map(escaped).collect::<String>()).into()
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_.,:=/".contains(letter)
}

/// A terminal obeys it, or a reader can not tell it: controls, other spaces, and marks without width or of direction.
fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || (letter.is_whitespace() && letter != ' ')
        || matches!(letter, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// A record as JSON. Its key and its value are each cut after `most_bytes`, and so are its headers together. What was cut
/// has its whole size under `NAME_bytes`; `headers_left_out` counts the headers that had no room.
#[must_use]
pub fn record_json(
    topic: &TopicName,
    partition: PartitionIndex,
    record: &RecordView<'_>,
    most_bytes: usize,
) -> Value {
    let mut fields = record_fields(record, most_bytes);
    fields["topic"] = json!(topic.as_str());
    fields["partition"] = json!(partition.0);
    fields
}

/// The same without its topic and partition.
#[must_use]
pub fn record_fields(record: &RecordView<'_>, most_bytes: usize) -> Value {
    /// What a header counts beside its bytes.
    const HEADER_BYTES: usize = 32;
    let mut fields = Map::new();
    let mut put = |name: &str, value| drop(fields.insert(name.to_owned(), value));
    put("offset", json!(record.offset.0));
    put("timestamp", json!(calendar::format(record.timestamp)));
    let (mut headers, mut left_out, mut room) = (Vec::new(), 0_u64, most_bytes);
    for header in record.headers {
        if room == 0 {
            left_out += 1;
            continue;
        }
        let mut fields = Map::new();
        put_bytes(&mut fields, "name", Some(header.key), room);
        put_bytes(&mut fields, "value", header.value, room);
        headers.push(Value::Object(fields));
        let bytes = header.key.len() + header.value.map_or(0, <[u8]>::len);
        room = room.saturating_sub(bytes + HEADER_BYTES);
    }
    put("headers", Value::Array(headers));
    if left_out > 0 {
        put("headers_left_out", json!(left_out));
    }
    put_bytes(&mut fields, "key", record.key, most_bytes);
    put_bytes(&mut fields, "value", record.value, most_bytes);
    Value::Object(fields)
}

/// Text as a string; other bytes in hexadecimal under `NAME_hex`, so that nothing is lost.
fn put_bytes(fields: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>, most: usize) {
    let Some(bytes) = bytes else {
        fields.insert(name.to_owned(), Value::Null);
        return;
    };
    if bytes.len() > most {
        fields.insert(format!("{name}_bytes"), json!(bytes.len()));
    }
    let (name, value) = match str::from_utf8(bytes) {
        Ok(text) => (
            name.to_owned(),
            json!(text[..text.floor_char_boundary(most)]),
        ),
        Err(_) => (
            format!("{name}_hex"),
            json!(hex(&bytes[..most.min(bytes.len())])),
        ),
    };
    fields.insert(name, value);
}

fn hex(bytes: &[u8]) -> String {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    (halves.filter_map(|half| char::from_digit(half.into(), 16))).collect()
}
