//! Records and partitions in the words of Elasticsearch.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_model::calendar;
use chronik_schema::json::RawJson;
use serde_json::{Map, Value, json};

use crate::decoding::{Decoded, Part};
use crate::json::json_of_value;
use crate::walk::{Coverage, Hit};

/// A larger record is only named. As JSON it could take many times its size.
pub(super) const MAX_RECORD_BYTES: usize = 4 << 20;
/// So is a record with more headers.
const MAX_HEADERS: usize = 1_024;

/// A hit as a JSON object. A value that is a JSON object is its `_source`, byte for byte.
pub(super) fn hit(hit: &Hit, decoded: &[(Part, Decoded)], has_source: bool) -> String {
    let record = hit.record.view();
    let json_of = |part| {
        let (_, Decoded { json, bare, .. }) = decoded.iter().find(|it| it.0 == part)?;
        Some(json.as_deref().map(|it| bare.as_deref().unwrap_or(it)))
    };
    let time = json!([calendar::format(record.timestamp)]);
    let mut fields = Map::from_iter([("@timestamp".to_owned(), time)]);
    let id = format!("{}:{}", hit.partition.0, record.offset);
    let topic = hit.topic.as_str();
    if hit.record.size_bytes() > MAX_RECORD_BYTES || record.headers.len() > MAX_HEADERS {
        let source = json!({ "_too_large": hit.record.size_bytes() });
        let cut = json!({ "_index": topic, "_id": id, "_score": null, "fields": fields, "_source": source });
        return cut.to_string();
    }
    let mut add = |named| add_to(&mut fields, named);
    if record.key.is_some() {
        add(named("_key", record.key));
    }
    if let Some(Ok(key)) = json_of(Part::Key) {
        add(("_key_decoded".to_owned(), json!(key)));
    }
    for header in record.headers {
        let name = format!("_headers.{}", String::from_utf8_lossy(header.key));
        add(named(&name, header.value));
    }
    let about = json!({ "_index": topic, "_id": id, "_score": null, "fields": fields });
    if !has_source {
        return about.to_string();
    }
    with_raw(
        &about.to_string(),
        "_source",
        &source(record.value, json_of(Part::Value)),
    )
}

/// An object behind a frame, or one that was decoded, has its fields beside the whole value.
fn source(value: Option<&[u8]>, decoded: Option<Result<&str, &String>>) -> String {
    let text = decoded.and_then(Result::ok).map(RawJson::trusted);
    let plain = value
        .and_then(|it| RawJson::parse(it).ok())
        .map(RawJson::as_str);
    // With its schema in a header, a small number of Avro can look like one of JSON.
    let is_itself =
        |it: &&str| it.starts_with(['{', '[']) || text.is_none_or(|text| text.as_str() == *it);
    match plain.filter(is_itself) {
        Some(object) if object.starts_with('{') => return object.to_owned(),
        Some(other) => return format!(r#"{{"_value":{other}}}"#),
        None => {}
    }
    let whole = Value::from_iter([named("_value", value)]).to_string();
    let json = text.or_else(|| json_of_value(value?)).map(RawJson::as_str);
    let fields = json.and_then(|it| it.strip_prefix('{'));
    match (whole.strip_suffix('}'), fields, decoded) {
        (Some(open), Some(fields), _) if fields.trim_start() != "}" => format!("{open},{fields}"),
        (_, None, Some(Ok(other))) => with_raw(&whole, "_value_decoded", other),
        (_, None, Some(Err(why))) => with_raw(&whole, "_value_error", &json!(why).to_string()),
        _ => whole,
    }
}

fn add_to(fields: &mut Map<String, Value>, (name, value): (String, Value)) {
    if let Value::Array(values) = fields.entry(name).or_insert_with(|| json!([])) {
        values.push(value);
    }
}

/// Text as a string. Other bytes are in base64 under `NAME_base64`, so that nothing is lost.
fn named(name: &str, bytes: Option<&[u8]>) -> (String, Value) {
    match bytes.map(|bytes| (bytes, str::from_utf8(bytes))) {
        None => (name.to_owned(), Value::Null),
        Some((_, Ok(text))) => (name.to_owned(), json!(text)),
        Some((bytes, Err(_))) => (format!("{name}_base64"), json!(STANDARD.encode(bytes))),
    }
}

/// `_shards`: the partitions that have failed.
pub(super) fn shards(coverage: &Coverage) -> Value {
    let failures = coverage.failures().map(|(covered, failure)| {
        let kind = match covered.failure.as_ref().is_some_and(|it| it.is_denied) {
            true => "security_exception",
            false => "no_shard_available_action_exception",
        };
        let reason = json!({ "type": kind, "reason": failure });
        json!({ "index": covered.topic.as_str(), "shard": covered.partition.0, "reason": reason })
    });
    let (total, failures) = (coverage.partitions.len(), failures.collect::<Vec<_>>());
    json!({
        "total": total,
        "successful": total - failures.len(),
        "skipped": 0,
        "failed": failures.len(),
        "failures": failures,
    })
}

/// A JSON object that has keys, with one more whose value is JSON already. A `Value` would round large numbers.
pub(super) fn with_raw(object: &str, key: &str, raw: &str) -> String {
    let open = object.strip_suffix('}').expect("an object ends");
    format!(r#"{open},"{key}":{raw}}}"#)
}

/// Rows as a list of objects.
pub(super) fn objects<const N: usize>(
    names: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Value {
    rows.map(|row| Value::from_iter(names.into_iter().zip(row)))
        .collect()
}

/// Rows as aligned columns.
pub(super) fn columns<const N: usize>(rows: &[[String; N]]) -> String {
    let widths = rows.iter().fold([0; N], |mut widths, row| {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.len().max(*width);
        }
        widths
    });
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths);
        let cells: Vec<_> = cells
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        cells.join(" ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}
