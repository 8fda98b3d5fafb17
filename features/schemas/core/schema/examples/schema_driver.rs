//! Lets `tests/schemas` compare this crate with other libraries. Each line of the input is a case in JSON, and gets one line.
//!
//! | Key of a case | Key of its answer |
//! |---|---|
//! | `format`, `schema`, `imports` as pairs of name and text, `stored` | `error`, or `text`, `normalized` and `serialized` |
//! | `earlier`, which is a case itself, and `policy` | `backward` and `forward`: the refusals |
//! | `payloads` in base64, and `message` | `decoded` and `validated` |
//! | `values` and `avro_values`: texts of JSON | `encoded` and `avro_encoded`, in base64 |
//!
//! The answers about payloads and values are lists of `{"ok": ...}` and `{"error": ...}`.

use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_schema::{Direction, Format, Import, PayloadError, Policy, Rules, Schema, SchemaError};
use serde_json::{Value, json};

fn main() -> io::Result<()> {
    let mut out = io::stdout().lock();
    for line in io::stdin().lines() {
        let answer = answer(&serde_json::from_str(&line?)?);
        writeln!(
            out,
            "{}",
            answer.unwrap_or_else(|it| json!({"error": it.0}))
        )?;
    }
    Ok(())
}

fn answer(case: &Value) -> Result<Value, SchemaError> {
    let schema = parse(case)?;
    let message: Vec<u32> =
        serde_json::from_value(case["message"].clone()).unwrap_or_else(|_| vec![0]);
    let bytes = |text: &str| STANDARD.decode(text).expect("a payload is in base64");
    let as_text = |out: Vec<u8>| String::from_utf8(out).expect("JSON is UTF-8");
    let as_base64 = |out: Vec<u8>| STANDARD.encode(out);
    let mut answer = json!({
        "text": schema.text(),
        "normalized": schema.normalized(),
        "serialized": schema.serialized(),
        "decoded": each(&case["payloads"], as_text, |it, out| schema.decode(&message, &bytes(it), out)),
        "validated": each(&case["payloads"], as_text, |it, _| schema.validate(&message, &bytes(it))),
        "encoded": each(&case["values"], as_base64, |it, out| schema.encode(&message, it, out)),
        "avro_encoded": each(&case["avro_values"], as_base64, |it, out| schema.encode_avro_json(it, out)),
    });
    if let Some(earlier) = case.get("earlier").map(parse).transpose()? {
        let policy = Policy::from_name(text(&case["policy"])).unwrap_or_default();
        for (key, direction) in [
            ("backward", Direction::Backward),
            ("forward", Direction::Forward),
        ] {
            let findings = schema.refusals(&earlier, direction, policy);
            answer[key] = findings.iter().map(ToString::to_string).collect();
        }
    }
    Ok(answer)
}

fn parse(case: &Value) -> Result<Schema, SchemaError> {
    let imports = items(&case["imports"]).map(|it| Import {
        name: text(&it[0]),
        text: text(&it[1]),
    });
    let rules = if case["stored"] == true {
        Rules::Stored
    } else {
        Rules::New
    };
    let format = Format::from_name(text(&case["format"])).unwrap_or_default();
    Schema::parse(
        format,
        text(&case["schema"]),
        &imports.collect::<Vec<_>>(),
        rules,
    )
}

fn each(
    inputs: &Value,
    show: impl Fn(Vec<u8>) -> String,
    work: impl Fn(&str, &mut Vec<u8>) -> Result<(), PayloadError>,
) -> Value {
    let one = |input| {
        let mut out = Vec::new();
        match work(text(input), &mut out) {
            Ok(()) => json!({"ok": show(out)}),
            Err(error) => json!({"error": error.to_string()}),
        }
    };
    items(inputs).map(one).collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
