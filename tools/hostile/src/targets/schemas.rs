//! Schemas of the three formats, their payloads, and JSON that is to become a payload.

use chronik_model::rng::Rng;
use chronik_schema::json::Json;
use chronik_schema::{Budget, Direction, Format, Policy, Rules, Schema};

use crate::chance::{index, one_in, pick};
use crate::mutate::mutate;
use crate::target::{Failure, Handled, Target, handled};

/// A value of two bytes is a node of a tree, which is copied to be printed and is parsed again.
pub(super) const TREE_FACTOR: u64 = 256;
/// A Protobuf schema brings the descriptors of the files that every schema may import.
pub(super) const TREE_BYTES: u64 = 4 << 20;
/// A longer output is not parsed again: the tree of that check would count as memory of the input.
const MAX_REREAD_BYTES: usize = 64 << 10;
/// No UTF-8 has this byte.
const END_OF_TEXT: u8 = 0xff;
/// Put in place of a word, these damage a text and keep its syntax.
const WORDS: [&str; 16] = [
    "null",
    "0",
    "-1",
    "1e999",
    "2147483647",
    "18446744073709551616",
    "true",
    "Order",
    "bytes",
    "string",
    "fixed",
    "array",
    "object",
    "repeated",
    "ref",
    "",
];

/// Each format with a schema, and a value that fits it.
const SAMPLES: [(Format, &str, &str); 6] = [
    (
        Format::Avro,
        r#"{"type":"record","name":"Order","namespace":"shop","aliases":["Old"],"fields":[
        {"name":"id","type":"long","default":1},{"name":"note","type":["null","string","double"],"default":null},
        {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"],"default":"NEW"}},
        {"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2},"default":"a"},
        {"name":"at","type":{"type":"long","logicalType":"timestamp-micros"},"default":0},
        {"name":"hash","type":{"type":"fixed","name":"Hash","size":3},"default":"abc"},
        {"name":"nulls","type":{"type":"array","items":"null"},"default":[]},
        {"name":"parts","type":{"type":"map","values":"Order"},"default":{}}]}"#,
        r#"{"id":7,"note":"a","state":"PAID","total":-12.5,"at":"2026-12-24T10:00:00Z","hash":"AAEC",
        "nulls":[null],"parts":{"k":{"state":"NEW","note":1.5}}}"#,
    ),
    (
        Format::Protobuf,
        r#"syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
        message Order { enum State { NEW = 0; PAID = 1; } int64 id = 1; State state = 2; repeated sint32 counts = 3;
        oneof note { string text = 4; double weight = 5; } map<string, Order> parts = 6; bytes hash = 7;
        google.protobuf.Timestamp at = 8; reserved 9 to 11; }"#,
        r#"{"id":7,"state":"PAID","counts":[1,-2],"text":"a","parts":{"k":{"weight":1.5}},"hash":"AAEC",
        "at":"2026-12-24T10:00:00Z"}"#,
    ),
    (
        Format::Json,
        r##"{"type":"object","title":"Order","required":["id"],"additionalProperties":false,"properties":{
        "id":{"type":"integer","minimum":1},"note":{"oneOf":[{"type":"null"},{"type":"string","pattern":"^a+$"}]},
        "state":{"enum":["NEW","PAID"]},"parts":{"type":"array","maxItems":3,"items":{"$ref":"#"}}}}"##,
        r#"{"id":7,"note":"a","state":"PAID","parts":[{"id":8,"note":null}]}"#,
    ),
    (
        Format::Avro,
        r#"{"type":"array","items":["null","bytes","string","float",{"type":"int","logicalType":"date"},{"type":"map","values":"long"},
        {"type":"record","name":"A","fields":[{"name":"id","type":["long","A"],"confluent:tags":["PII"]}]},
        {"type":"fixed","name":"D","size":12,"logicalType":"duration"},{"type":"array","items":{"type":"bytes","logicalType":"big-decimal"}}]}"#,
        r#"[null,{"@bytes":"/wA="},"a",1.5,{"@int":"2026-12-24"},{"k":1},{"@A":{"id":7}},[0.050]]"#,
    ),
    (
        Format::Protobuf,
        r#"package my-db.t; import "google/protobuf/any.proto"; import "google/protobuf/field_mask.proto";
        import "google/protobuf/struct.proto"; option (a).b.(c) = { d < e: [-0x1, 1e+5] > };
        message M { optional google.protobuf.Any any = 1 [(confluent.field_meta).tags = ["PII"]]; extensions 9 to max;
        optional google.protobuf.FieldMask mask = 2; repeated group G = 3 { required bytes b = 1 [default = "\0"]; }
        optional google.protobuf.Value v = 4; } extend M { repeated float f = 9 [packed = true]; }
        service S { rpc R(M) returns (stream M); }"#,
        r#"{"any":{"@type":"x/my-db.t.M","mask":"a,userId"},"g":[{"b":"AA=="}],"v":{"a":[1,null]},"[my-db.t.f]":[1.5]}"#,
    ),
    (
        Format::Json,
        r##"{"$schema":"https://json-schema.org/draft/2020-12/schema","$dynamicAnchor":"n","unevaluatedProperties":false,
        "properties":{"a":{"prefixItems":[{"multipleOf":0.5}],"contains":{"$dynamicRef":"#n"},"confluent:tags":["PII"]},
        "b":{"$id":"b","$schema":"http://json-schema.org/draft-07/schema#","required":["c"],"properties":{"c":{"default":1}}}},
        "patternProperties":{"^(?<x>[x-z]\\d{1,2})$":{"if":{"const":1},"else":{"not":{"type":["null","string"]}}}}}"##,
        r#"{"a":[1.5,{}],"b":{},"x1":2}"#,
    ),
];

/// What follows the first byte of an input, which chooses a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Input {
    Text,
    Payload,
    Value,
    /// The text of a schema, the byte [`END_OF_TEXT`], and a payload for that schema.
    Record,
}

/// The target for one kind of input.
#[derive(Debug)]
pub(super) struct Schemas {
    input: Input,
    /// Each sample's schema, and its valid input.
    samples: Vec<(Schema, Vec<u8>)>,
}

impl Schemas {
    pub(super) fn new(input: Input) -> Self {
        let sample = |(format, text, value): (Format, &str, &str)| {
            let schema =
                Schema::parse(format, text, &[], Rules::New).expect("the sample is a schema");
            let mut payload = Vec::new();
            schema
                .encode(&[0], value, &mut payload)
                .expect("the sample fits");
            let valid = match input {
                Input::Text => text.into(),
                Input::Payload => payload,
                Input::Value => value.into(),
                Input::Record => {
                    let text = schema.serialized().unwrap_or_else(|| schema.text());
                    [text.into(), vec![END_OF_TEXT], payload].concat()
                }
            };
            (schema, valid)
        };
        let samples = SAMPLES.map(sample).into();
        Self { input, samples }
    }
}

impl Target for Schemas {
    fn name(&self) -> &'static str {
        match self.input {
            Input::Text => "schema-texts",
            Input::Payload => "schema-payloads",
            Input::Value => "schema-values",
            Input::Record => "schema-records",
        }
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let which = index(rng, self.samples.len());
        let valid = &self.samples[which].1;
        let mut bytes = valid.clone();
        if self.input != Input::Payload && !one_in(rng, 3) {
            bytes = with_other_words(rng, valid);
        } else if !one_in(rng, 8) {
            mutate(rng, &mut bytes, valid);
        }
        bytes.insert(0, which.to_le_bytes()[0]);
        bytes
    }

    fn allowance(&self, length: usize) -> u64 {
        // The buffer of the output doubles.
        let output = 2 * Budget::for_payload(length).output_bytes() as u64;
        TREE_FACTOR * length as u64 + TREE_BYTES + output
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        let (which, rest) = input.split_first().unwrap_or((&0, &[]));
        let which = usize::from(*which) % self.samples.len();
        let (schema, text) = (&self.samples[which].0, String::from_utf8_lossy(rest));
        handled(|| match self.input {
            Input::Text => parse(schema, &text, SAMPLES[which].2),
            Input::Payload => decode(schema, rest),
            Input::Value => encode(schema, &text),
            Input::Record => {
                let mut parts = rest.splitn(2, |it| *it == END_OF_TEXT);
                let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
                let own = Schema::parse(schema.format(), &text, &[], Rules::Stored);
                own.map_or(Ok(false), |it| {
                    decode(&it, parts.next().unwrap_or_default())
                })
            }
        })
    }
}

/// What a registry stores of a schema is that schema again. It can be compared, and used.
fn parse(sample: &Schema, text: &str, value: &str) -> Result<bool, Failure> {
    let parse = |text: &str, rules| Schema::parse(sample.format(), text, &[], rules);
    let new = parse(text, Rules::New).ok();
    let is_new = new.is_some();
    let schema = match parse(text, Rules::Stored) {
        Ok(schema) => schema,
        Err(error) if is_new => {
            return Err(format!("it can be registered, and not loaded: {error}"));
        }
        Err(_) => return Ok(false),
    };
    let stored = new.map_or_else(|| schema.text(), |it| it.text());
    let again = parse(&stored, Rules::Stored).map_err(|it| format!("its text: {it}"))?;
    if again.identity() != schema.identity() {
        return Err(format!("its text is another schema: {stored}"));
    }
    if is_new {
        parse(&schema.normalized(), Rules::Stored).map_err(|it| format!("normalized: {it}"))?;
        if let Ok(untagged) = schema.own_tags().and_then(|it| schema.with_tags(&[], &it)) {
            let left = parse(&untagged, Rules::Stored).and_then(|it| it.own_tags());
            if left != Ok(Vec::new()) {
                return Err(format!("without its tags: {left:?}"));
            }
        }
    }
    for direction in [Direction::Backward, Direction::Forward] {
        drop(schema.refusals(sample, direction, Policy::Strict));
    }
    drop(schema.warnings(sample));
    encode(&schema, value).map(|_| is_new)
}

/// What is valid can be decoded, and what is decoded is JSON.
fn decode(schema: &Schema, payload: &[u8]) -> Result<bool, Failure> {
    let mut out = Vec::new();
    match (
        schema.validate(&[0], payload),
        schema.decode(&[0], payload, &mut out),
    ) {
        (Ok(()), Err(error)) if !error.is_over_budget() => Err(format!("valid, and yet: {error}")),
        (valid, Ok(())) => {
            let text = String::from_utf8(out).map_err(|it| it.to_string())?;
            if text.len() <= MAX_REREAD_BYTES {
                Json::parse(&text).map_err(|it| format!("{text}: {it}"))?;
            }
            native(schema, payload)?;
            Ok(valid.is_ok())
        }
        (_, Err(_)) => Ok(false),
    }
}

/// The format's own JSON is JSON too, and so is the text with wrappers. What is made of them is valid.
fn native(schema: &Schema, payload: &[u8]) -> Result<(), Failure> {
    let mut out = Vec::new();
    let own = schema.decode_native(&[0], payload, &mut out);
    let own = own.map(|()| Some(String::from_utf8_lossy(&out).into_owned()));
    for printed in [own, schema.decode_wrapped(payload, usize::MAX)] {
        match printed {
            Err(error) if !error.is_over_budget() => {
                return Err(format!("decoded, and yet: {error}"));
            }
            Ok(Some(text)) if text.len() <= MAX_REREAD_BYTES => {
                Json::parse(&text).map_err(|it| format!("{text}: {it}"))?;
                encode(schema, &text)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// What is encoded is valid.
fn encode(schema: &Schema, json: &str) -> Result<bool, Failure> {
    let mut payload = Vec::new();
    if schema.encode(&[0], json, &mut payload).is_err() {
        return Ok(false);
    }
    match schema.validate(&[0], &payload) {
        Err(error) if !error.is_over_budget() => Err(format!("encoded, and yet: {error}")),
        _ => Ok(true),
    }
}

/// The text with one or two words replaced, by another of its own or by one of [`WORDS`].
pub(super) fn with_other_words(rng: &mut Rng, text: &[u8]) -> Vec<u8> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric();
    let mut parts: Vec<&[u8]> = text.chunk_by(|a, b| is_word(a) == is_word(b)).collect();
    let words: Vec<_> = (0..parts.len())
        .filter(|at| parts[*at].iter().all(is_word))
        .collect();
    for _ in 0..=rng.below(2) {
        let other = match one_in(rng, 2) {
            true => parts[*pick(rng, &words)],
            false => pick(rng, &WORDS).as_bytes(),
        };
        parts[*pick(rng, &words)] = other;
    }
    parts.concat()
}
