//! One spelling for each JSON key, because its bytes decide its partition and what compaction keeps.
//!
//! It is the spelling of Confluent's REST Proxy, which parses a key and prints it again with Jackson.

use chronik_registry_client::Part;
use chronik_schema::json::RawJson;

use crate::format::Format;

/// Calls `encode` with `data`, in that spelling if it is a key that is stored as JSON. A value keeps all its digits.
pub(crate) fn respelled<T>(
    part: Part,
    format: Format,
    data: RawJson<'_>,
    encode: impl FnOnce(RawJson<'_>) -> T,
) -> T {
    match (part, format) {
        (Part::Key, Format::Json | Format::Schema(chronik_schema::Format::Json)) => {
            encode(RawJson::trusted(&canonical(data)))
        }
        _ => encode(data),
    }
}

fn canonical(json: RawJson<'_>) -> String {
    let mut out = String::with_capacity(json.as_str().len());
    for token in json.tokens() {
        if out.ends_with('"') && !matches!(token, "," | "]" | "}") {
            out.push(':');
        }
        match token.as_bytes() {
            [b'"', ..] => push_string(token, &mut out),
            b"-0" => out.push('0'),
            [b'-' | b'0'..=b'9', ..] if token.contains(['.', 'e', 'E']) => {
                out.push_str(double(token).as_deref().unwrap_or(token))
            }
            _ => out.push_str(token),
        }
    }
    out
}

fn push_string(token: &str, out: &mut String) {
    // Half of a surrogate pair can not be decoded.
    let Some(text) = RawJson::trusted(token).string() else {
        return out.push_str(token);
    };
    out.push('"');
    for unit in text.encode_utf16() {
        match char::from_u32(unit.into()) {
            Some(it @ ('"' | '\\' | '\n' | '\r' | '\t')) => out.extend(it.escape_default()),
            Some('\u{8}') => out.push_str("\\b"),
            Some('\u{c}') => out.push_str("\\f"),
            Some(it @ ' '..) => out.push(it),
            Some(_) | None => out.push_str(&format!("\\u{unit:04X}")),
        }
    }
    out.push('"');
}

/// As Java's `Double.toString`. `None` for a number that is too large for it.
fn double(token: &str) -> Option<String> {
    let number = token.parse::<f64>().ok().filter(|it| it.is_finite())?;
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return Some(format!("{number:?}"));
    }
    let text = format!("{number:E}");
    Some(if text.contains('.') {
        text
    } else {
        text.replace('E', ".0E")
    })
}

#[cfg(test)]
mod tests {
    use super::{RawJson, canonical};

    #[test]
    fn a_key_is_spelled_as_jackson_prints_it() {
        for (sent, stored) in [
            (r#""Zo\u00eb \u0026 \/""#, "\"Zo\u{eb} & /\""),
            (
                "\"\u{1f600}\\ud83d\\ude00\"",
                r#""\uD83D\uDE00\uD83D\uDE00""#,
            ),
            (r#""\u0022\\\u000a\b\f\u001f""#, r#""\"\\\n\b\f\u001F""#),
            (r#""\ud83d""#, r#""\ud83d""#),
            (
                r#"{ "b" : "", "a": {"\u0063": ["x", true]}}"#,
                r#"{"b":"","a":{"c":["x",true]}}"#,
            ),
            (
                "[1.50, 1e2, 1e7, 0.00012, 0.001, -0, -0.00]",
                "[1.5,100.0,1.0E7,1.2E-4,0.001,0,-0.0]",
            ),
            (
                "[123456789012345678901, 1e400]",
                "[123456789012345678901,1e400]",
            ),
        ] {
            for text in [sent, stored] {
                assert_eq!(canonical(RawJson::parse(text.as_bytes()).unwrap()), stored);
            }
        }
    }
}
