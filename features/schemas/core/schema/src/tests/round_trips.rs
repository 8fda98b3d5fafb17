//! What `consume` or REST prints, `produce` or REST takes, and stores the same bytes.
//!
//! Schemas and payloads are random. The payloads are written here, as a client's library writes them.

use chronik_model::rng::Rng;
use prost::encoding::encode_varint;

use super::{pick, seeded};
use crate::json::Json;
use crate::{Format, Rules, Schema};

const TEXTS: [&str; 10] = [
    "",
    "A",
    "abcd",
    "12.50",
    "NaN",
    "2026-12-24",
    "int",
    "@int",
    "\"\\/\n\0",
    "Zo\u{eb}\u{1f600}",
];
const INTEGERS: [i64; 8] = [
    0,
    1,
    -1,
    300,
    86_400_000,
    1_770_318_882_123,
    i64::MAX,
    i64::MIN,
];
const FLOATS: [f32; 8] = [
    0.0,
    -0.0,
    1.0,
    0.1,
    f32::MAX,
    1e-40,
    f32::NAN,
    f32::NEG_INFINITY,
];
const IMPORTS: [&str; 6] = [
    "any",
    "duration",
    "field_mask",
    "struct",
    "timestamp",
    "wrappers",
];

#[test]
fn avro_comes_back() {
    seeded(600, |rng| {
        let (kind, payload) = avro(rng, 3, None);
        let text =
            format!("{{'type':'record','name':'a.Root','fields':[{{'name':'f','type':{kind}}}]}}");
        check(rng, Format::Avro, &text.replace('\'', "\""), &payload);
    });
}

#[test]
fn protobuf_comes_back() {
    seeded(60, |rng| {
        let mut messages = Vec::new();
        let (_, payload) = message(rng, 2, &mut messages);
        messages.reverse();
        check(rng, Format::Protobuf, &proto3(&messages.concat()), &payload);
    });
}

#[test]
fn json_comes_back() {
    seeded(100, |rng| {
        let number = Json::Number(
            pick(rng, &["1.50", "-0", "1E+400", "12345678901234567890123"]).to_string(),
        );
        let items = Json::Array(vec![number, (*pick(rng, &TEXTS)).into(), Json::Null]);
        let value = Json::Object(vec![
            ("z".to_owned(), items.clone()),
            (pick(rng, &TEXTS).to_string(), items),
        ]);
        let text = r#"{"required":["z"],"properties":{"z":{"default":1},"A":{"default":2}}}"#;
        check(rng, Format::Json, text, value.to_string().as_bytes());
    });
}

#[test]
fn protobufs_own_json_has_field_masks_and_the_types_in_an_any() {
    let text = proto3(
        "message M { google.protobuf.FieldMask mask = 1; google.protobuf.Any any = 2; optional int64 user_id = 3; }",
    );
    let schema = Schema::parse(Format::Protobuf, &text, &[], Rules::New).unwrap();
    let encode = |json: &str| written(|out| schema.encode(&[0], json, out));
    for json in [
        r#"{"mask":"a,userId.b","any":{}}"#,
        r#"{"mask":{"paths":["user_1"]}}"#,
        r#"{"any":{"@type":"x/M","any":{"@type":"x/google.protobuf.Duration","value":"1s"},"userId":"7"}}"#,
        r#"{"any":{"typeUrl":"x/Unknown","value":"CAE="}}"#,
        r#"{"any":{"typeUrl":"x/M","value":"CAE="}}"#,
    ] {
        let printed = written(|out| schema.decode_native(&[0], &encode(json).unwrap(), out));
        assert_eq!(String::from_utf8(printed.unwrap()).unwrap(), json);
    }
    assert_eq!(
        encode(r#"{"mask":"userId"}"#).unwrap(),
        b"\x0a\x09\x0a\x07user_id"
    );
    assert!(
        encode(r#"{"any":{"@type":"x/Unknown"}}"#)
            .unwrap_err()
            .starts_with("any.@type: expected")
    );
}

#[test]
fn the_characters_of_a_decimal_are_not_stored_as_another_number() {
    let text = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    let schema = Schema::parse(Format::Avro, text, &[], Rules::New).unwrap();
    let encode = |json: &str| written(|out| schema.encode_avro_json(json, out));
    for right in ["12.5", r#""\u0004\u00e2""#] {
        assert_eq!(encode(right), Ok(vec![4, 0xe2]));
    }
    for wrong in [r#""12.50""#, r#""BOI=""#] {
        assert!(
            encode(wrong)
                .unwrap_err()
                .contains("as a number without quotes")
        );
    }
}

/// One spelling of the schema prints the payload, and another takes each spelling of that JSON.
fn check(rng: &mut Rng, format: Format, text: &str, payload: &[u8]) {
    let parse = |text: &str| {
        Schema::parse(format, text, &[], Rules::New).unwrap_or_else(|it| panic!("{it} in {text}"))
    };
    let reader = parse(text);
    let spellings = [
        reader.normalized(),
        reader.serialized().unwrap_or_else(|| reader.text()),
    ];
    let writer = parse(pick::<String>(rng, &spellings));
    assert_eq!(writer.canonical(), reader.canonical());
    let wrapped = reader.decode_wrapped(payload, usize::MAX).unwrap();
    let plain = wrapped.map_or_else(
        || written(|out| reader.decode(&[0], payload, out)),
        |it| Ok(it.into()),
    );
    let native = written(|out| reader.decode_native(&[0], payload, out));
    for (printed, is_avro_json) in [(plain, false), (native, format == Format::Avro)] {
        let printed = String::from_utf8(printed.unwrap()).unwrap();
        // As Python and PHP write it.
        let escaped = printed.encode_utf16().map(|unit| match u8::try_from(unit) {
            Ok(b'/') => "\\/".to_owned(),
            Ok(byte @ ..0x7f) => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        });
        for json in [
            escaped.collect(),
            format!("{:#}", Json::parse(&printed).unwrap()),
            printed,
        ] {
            let stored = written(|out| match is_avro_json {
                true => writer.encode_avro_json(&json, out),
                false => writer.encode(&[0], &json, out),
            });
            assert_eq!(stored.as_deref(), Ok(payload), "{json} of {text}");
        }
    }
}

fn written(
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), crate::PayloadError>,
) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    write(&mut out).map(|()| out).map_err(|it| it.to_string())
}

/// A type, and a value of it. Types of different `kind` can be branches of one union.
fn avro(rng: &mut Rng, depth: u32, kind: Option<u64>) -> (String, Vec<u8>) {
    let name = format!("'name':'{}N{}'", pick(rng, &["", "b."]), rng.next_u64());
    let (text, integer, float) = scalars(rng);
    let logical = |kind: &str, logical: &str| {
        format!("{{'type':'{kind}','logicalType':'{logical}','precision':5,'scale':2}}")
    };
    let fixed =
        |size: usize, it| logical("fixed", it).replace('}', &format!(",{name},'size':{size}}}"));
    match kind.unwrap_or_else(|| rng.below(if depth == 0 { 11 } else { 30 })) {
        0 => ("'null'".to_owned(), Vec::new()),
        1 => ("'boolean'".to_owned(), vec![(integer > 0).into()]),
        2 => (
            logical("int", pick::<&str>(rng, &["none", "date", "time-millis"])),
            zigzag(integer % (1 << 31)),
        ),
        3 => {
            let all = [
                "none",
                "time-micros",
                "timestamp-millis",
                "timestamp-nanos",
                "local-timestamp-micros",
            ];
            (logical("long", pick::<&str>(rng, &all)), zigzag(integer))
        }
        4 => ("'float'".to_owned(), float.to_le_bytes().into()),
        5 => (
            "{'type':'double'}".to_owned(),
            f64::from(float).to_le_bytes().into(),
        ),
        6 => (
            pick(
                rng,
                &["'string'", "{'type':'string','avro.java.string':'String'}"],
            )
            .to_string(),
            sized(text),
        ),
        7 => match rng.below(3) {
            0 => ("'bytes'".to_owned(), sized(text)),
            1 => (
                logical("bytes", "decimal"),
                sized(pick::<&[u8]>(rng, &[b"\0", b"12", b"\xff", b"\0\x80"])),
            ),
            _ => (
                logical("bytes", "big-decimal"),
                sized(&[sized(b"12"), zigzag(integer % 7)].concat()),
            ),
        },
        8 => (
            format!("{{'type':'enum',{name},'symbols':['A','abcd']}}"),
            zigzag(integer & 1),
        ),
        9 => (
            fixed(3, "decimal"),
            (integer % 100_000).to_be_bytes()[5..].into(),
        ),
        10 => {
            let (size, logical) = *pick(rng, &[(3, "none"), (12, "duration"), (16, "uuid")]);
            (fixed(size, logical), rng.bytes16()[..size].into())
        }
        kind => avro_container(rng, depth, kind, &name),
    }
}

fn avro_container(rng: &mut Rng, depth: u32, kind: u64, name: &str) -> (String, Vec<u8>) {
    let inner = |rng: &mut Rng| avro(rng, depth.saturating_sub(1), None);
    match kind {
        11 => {
            let (items, item) = inner(rng);
            (
                format!("{{'type':'array','items':{items}}}"),
                [vec![4], item.repeat(2), vec![0]].concat(),
            )
        }
        12 => {
            let (values, value) = inner(rng);
            (
                format!("{{'type':'map','values':{values}}}"),
                [vec![2], sized(pick(rng, &TEXTS).as_bytes()), value, vec![0]].concat(),
            )
        }
        13..18 => {
            let names = *pick::<&[&str]>(rng, &[&[], &["A"], &["int"], &["A", "b"], &["A", "b"]]);
            let fields = names.iter().map(|it| (it, inner(rng)));
            let (fields, values): (Vec<_>, Vec<_>) = fields
                .map(|(name, it)| (format!("{{'name':'{name}','type':{}}}", it.0), it.1))
                .unzip();
            (
                format!("{{'type':'record',{name},'fields':[{}]}}", fields.join(",")),
                values.concat(),
            )
        }
        _ => {
            let mut kinds = Vec::from_iter(0..18);
            kinds.sort_by_cached_key(|_| rng.next_u64());
            kinds.truncate(*pick(rng, &[1, 2, 2, 3, 6]));
            let (branches, values): (Vec<_>, Vec<_>) = kinds
                .iter()
                .map(|it| avro(rng, depth - 1, Some(*it)))
                .unzip();
            let (index, value) = pick(rng, &Vec::from_iter((0..).zip(values))).clone();
            (
                format!("[{}]", branches.join(",")),
                [zigzag(index), value].concat(),
            )
        }
    }
}

fn proto3(messages: &str) -> String {
    let imports = IMPORTS.map(|it| format!("import 'google/protobuf/{it}.proto';"));
    format!(
        "syntax = 'proto3'; {} {messages} enum E {{ Z = 0; A = 1; }}",
        imports.concat()
    )
}

/// Declares a message. Gives its name, and a value of it.
fn message(rng: &mut Rng, depth: u32, declared: &mut Vec<String>) -> (String, Vec<u8>) {
    let (mut fields, mut payload) = (String::new(), Vec::new());
    for number in 1..=rng.below(8) {
        let (kind, wire_type, value) = protobuf(rng, depth, declared);
        let record = |number: u64| [varint(number << 3 | wire_type), value.clone()].concat();
        let name = format!("my_field{number} = {number};");
        let is_zero = value.iter().all(|it| *it == 0) && !kind.starts_with(['M', 'g']);
        let (field, bytes) = match rng.below(6) {
            0 if wire_type != 2 => (
                format!("repeated {kind} {name}"),
                nested(number, &value.repeat(2)),
            ),
            0 => (format!("repeated {kind} {name}"), record(number).repeat(2)),
            1 => {
                let keys = [
                    ("string", nested(1, pick(rng, &TEXTS).as_bytes())),
                    ("sint64", vec![8, 1]),
                    ("bool", vec![8, 0]),
                ];
                let (key, bytes) = pick(rng, &keys).clone();
                (
                    format!("map<{key}, {kind}> {name}"),
                    nested(number, &[bytes, record(2)].concat()),
                )
            }
            2 => (
                format!("oneof o{number} {{ {kind} {name} }}"),
                record(number),
            ),
            3 => (
                format!("optional {kind} {name}"),
                record(number).repeat(*pick(rng, &[0, 1])),
            ),
            _ => (
                format!("{kind} {name}"),
                record(number).repeat((!is_zero).into()),
            ),
        };
        fields += &field;
        payload.extend(bytes);
    }
    let name = format!("M{}", declared.len());
    declared.push(format!("message {name} {{ {fields} }}"));
    (name, payload)
}

/// A type, its wire type, and a value without a tag.
fn protobuf(rng: &mut Rng, depth: u32, declared: &mut Vec<String>) -> (String, u64, Vec<u8>) {
    let (text, integer, float) = scalars(rng);
    let (kinds, wire_type, value): (&[&str], _, _) =
        match rng.below(if depth == 0 { 6 } else { 12 }) {
            0 => (
                &["int64", "uint64", "sint64"],
                0,
                varint(integer.cast_unsigned()),
            ),
            1 => (
                &["int32", "E"],
                0,
                varint((integer % (1 << 31)).cast_unsigned()),
            ),
            2 => (&["bool", "uint32", "sint32"], 0, vec![(integer > 0).into()]),
            3 => (
                &["float", "fixed32", "sfixed32"],
                5,
                float.to_le_bytes().into(),
            ),
            4 => (
                &["double", "fixed64", "sfixed64"],
                1,
                f64::from(float).to_le_bytes().into(),
            ),
            5 => (&["string", "bytes"], 2, nested(0, text).split_off(1)),
            _ => {
                let (kind, value) = any_message(rng, depth - 1, declared);
                return (kind, 2, nested(0, &value).split_off(1));
            }
        };
    (pick(rng, kinds).to_string(), wire_type, value)
}

/// A new message or a well-known one, and a value of it.
fn any_message(rng: &mut Rng, depth: u32, declared: &mut Vec<String>) -> (String, Vec<u8>) {
    let (text, integer) = (pick(rng, &TEXTS).as_bytes(), *pick(rng, &INTEGERS));
    let field = |tag: u8, value: i64| {
        [vec![tag], varint(value.cast_unsigned())]
            .concat()
            .repeat((value != 0).into())
    };
    let (kind, value) = match rng.below(9) {
        0 => (
            *pick(rng, &["Timestamp", "Duration"]),
            [
                field(8, integer),
                field(16, *pick(rng, &[0, 1, -1, 5_000_000])),
            ]
            .concat(),
        ),
        1 => ("Int64Value", field(8, integer)),
        2 => (
            "FieldMask",
            [nested(1, b"a.user_id"), nested(1, text)].concat(),
        ),
        3 => (
            "Value",
            pick(
                rng,
                &[vec![8, 0], nested(3, text), nested(6, &nested(1, &[32, 1]))],
            )
            .clone(),
        ),
        4 => (
            "Struct",
            nested(1, &[nested(1, text), nested(2, &[8, 0])].concat()),
        ),
        5 | 6 => {
            let (kind, value) = any_message(rng, depth, declared);
            let url = format!(
                "type.googleapis.com/{kind}{}",
                pick(rng, &["", "", "Unknown"])
            );
            (
                "Any",
                [
                    nested(1, url.as_bytes()),
                    nested(2, &value).repeat((!value.is_empty()).into()),
                ]
                .concat(),
            )
        }
        _ => return message(rng, depth, declared),
    };
    (format!("google.protobuf.{kind}"), value)
}

fn nested(number: u64, bytes: &[u8]) -> Vec<u8> {
    [&varint(number << 3 | 2), &varint(bytes.len() as u64), bytes].concat()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&zigzag(bytes.len().try_into().unwrap()), bytes].concat()
}

/// A text, an integer and a float.
fn scalars(rng: &mut Rng) -> (&'static [u8], i64, f32) {
    (
        pick(rng, &TEXTS).as_bytes(),
        *pick(rng, &INTEGERS),
        *pick(rng, &FLOATS),
    )
}

fn zigzag(number: i64) -> Vec<u8> {
    varint((number << 1 ^ number >> 63).cast_unsigned())
}

fn varint(number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(number, &mut out);
    out
}
