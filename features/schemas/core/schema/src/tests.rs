//! What all formats share: JSON, numbers, times, framing and levels.

mod levels;
mod round_trips;

use chronik_model::rng::Rng;
use proptest::prelude::*;

use crate::json::Json;
use crate::{Format, Framed, Guid, Import, Rules, Schema, SchemaId, Unit, decimal, time};

/// Runs `check` with each of the first seeds. `PROPTEST_CASES=2560` runs ten times as many.
pub(crate) fn seeded(cases: usize, mut check: impl FnMut(&mut Rng)) {
    let cases = cases as u64 * u64::from(ProptestConfig::default().cases) / 256;
    (0..cases).for_each(|seed| check(&mut Rng::new(seed)));
}

pub(crate) fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> &'a T {
    &all[usize::try_from(rng.below(all.len() as u64)).unwrap()]
}

/// The columns of a table in `testdata`.
pub(crate) fn rows(table: &str) -> Vec<[&str; 3]> {
    let lines = table.lines().filter(|it| !it.starts_with('#'));
    lines
        .map(|it| Vec::from_iter(it.splitn(3, " | ")).try_into().unwrap())
        .collect()
}

/// What `write` appends. If it refuses, it appends nothing.
fn written(write: impl FnOnce(&mut Vec<u8>) -> Option<()>) -> Option<String> {
    let mut out = Vec::new();
    let done = write(&mut out);
    assert_eq!(done.is_none(), out.is_empty());
    done.map(|()| String::from_utf8(out).unwrap())
}

fn digits(unscaled: &[u8], scale: u32) -> Option<String> {
    written(|out| decimal::write(unscaled, scale, out))
}

#[test]
fn json_keeps_order_and_digits() {
    let check = |text: &str, expected: &str| {
        let printed = Json::parse(text).map_or_else(|it| it.to_string(), |it| it.to_string());
        assert_eq!(printed, expected);
    };
    check(
        r#" {"b": 1.50, "a": [ ], "b": 12345678901234567890123} "#,
        r#"{"b":12345678901234567890123,"a":[]}"#,
    );
    check(r#""\u001f\/\ud83d\ude00\n""#, "\"\\u001F/\u{1f600}\\n\"");
    check("[1,]", "no JSON at line 1, column 4: expected a value");
    check(
        "{\n \"a\": 01}",
        "no JSON at line 2, column 8: expected , or }",
    );
    check(
        "{\"a\":1,}",
        "no JSON at line 1, column 8: expected a key in double quotes",
    );
    check(r#""\ud83d""#, "no JSON at line 1, column 8: a wrong escape");
    check(
        "1 // no",
        "no JSON at line 1, column 3: text follows the value",
    );
    check("", "no JSON at line 1, column 1: the text ends early");
    check(
        &"[".repeat(10_000),
        "no JSON at line 1, column 266: it has too many levels",
    );
    let indented = format!("{:#}", Json::parse(r#"{"a":[1,{}]}"#).unwrap());
    assert_eq!(indented, "{\n  \"a\": [\n    1,\n    {}\n  ]\n}");
}

#[test]
fn numbers_are_scaled_only_without_loss() {
    let scaled = |number, scale| decimal::scaled(number, scale).map(|it| it.1);
    assert_eq!(scaled("12.3", 2).unwrap(), "1230");
    assert_eq!(scaled("0.0120e2", 1).unwrap(), "12");
    assert_eq!(scaled("-0.00", 0).unwrap(), "");
    for wrong in ["1.234", "1e-3", "1e2000000000", "", "-", "1x", "+1"] {
        assert_eq!(scaled(wrong, 2), None, "{wrong}");
    }
    assert_eq!(decimal::integer("-1.0e3"), Some(-1_000));
    assert_eq!(digits(&[0xfb], 3).unwrap(), "-0.005");
    assert_eq!(digits(&[1; 513], 0), None);
}

#[test]
fn times_have_the_digits_of_their_unit() {
    let micros = |count| written(|out| time::write_timestamp(count, Unit::Micros, out));
    assert_eq!(micros(-1).unwrap(), "1969-12-31T23:59:59.999999");
    assert_eq!(micros(i64::MAX.into()), None);
    assert_eq!(
        written(|out| time::write_date(-719_162, out)).unwrap(),
        "0001-01-01"
    );
    assert_eq!(written(|out| time::write_date(-719_163, out)), None);
    assert_eq!(
        written(|out| time::write_date(2_932_896, out)).unwrap(),
        "9999-12-31"
    );
    assert_eq!(written(|out| time::write_date(2_932_897, out)), None);
    for count in [-1, 86_400_000] {
        assert_eq!(
            written(|out| time::write_time(count, Unit::Millis, out)),
            None
        );
    }
    // Every day of four centuries, each at another time.
    for ms in (0..146_097).map(|day| day * 86_400_000 + day * 591) {
        let ours = written(|out| time::write_timestamp(ms.into(), Unit::Millis, out));
        assert_eq!(ours.unwrap() + "Z", chronik_model::calendar::format(ms));
    }
    let parse = |text| time::parse_timestamp(text, Unit::Millis);
    assert_eq!(parse("1970-01-01 02:00:01.5000+02:00"), Some(1_500));
    assert_eq!(parse("1970-01-01T00:00:00.0001Z"), None);
    assert_eq!(time::parse_time("00:00:01Z", Unit::Millis), None);
}

#[test]
fn framing_is_before_the_payload_or_in_a_header() {
    let body = |header: Option<&[u8]>, data: &[u8], format| {
        let framed = Framed::find(header, data)?;
        let body = framed.body(format).ok()?;
        Some(format!(
            "{} {:?} {:?}",
            framed.id(),
            body.message,
            body.payload
        ))
    };
    let check = |header, data, format, expected| {
        assert_eq!(body(header, data, format).as_deref(), expected);
    };
    check(None, &[0, 0, 0, 1, 2, 9], Format::Avro, Some("258 [] [9]"));
    check(
        None,
        &[0, 0, 0, 0, 7, 0, 9],
        Format::Protobuf,
        Some("7 [0] [9]"),
    );
    check(
        None,
        &[0, 0, 0, 0, 7, 4, 2, 0, 9],
        Format::Protobuf,
        Some("7 [1, 0] [9]"),
    );
    check(
        Some(&[0, 0, 0, 0, 7, 2, 4]),
        &[0, 9],
        Format::Protobuf,
        Some("7 [2] [0, 9]"),
    );
    check(
        None,
        &[0, 0, 0, 0, 7, 2, 32],
        Format::Protobuf,
        Some("7 [16] []"),
    );
    check(None, &[0, 0, 0, 0, 7], Format::Protobuf, None);
    check(None, &[0, 0, 0, 0, 7, 1], Format::Protobuf, None);
    check(
        None,
        &[0, 0, 0, 0, 7, 0xfe, 0xff, 0xff, 0xff, 0x0f],
        Format::Protobuf,
        None,
    );
    check(None, &[0, 0, 0, 0], Format::Avro, None);
    check(None, b"{\"a\":1}", Format::Json, None);
    check(Some(&[2]), &[0, 0, 0, 0, 7], Format::Avro, None);
}

#[test]
fn a_guid_has_its_dashes_in_place() {
    let guid = Guid::parse("123E4567-e89b-12d3-a456-426614174000").unwrap();
    assert_eq!(guid.to_string(), "123e4567-e89b-12d3-a456-426614174000");
    assert_eq!(Guid::parse("123e4567e89b12d3a456426614174000"), None);
}

#[test]
fn a_schema_and_its_references_share_one_limit_of_values() {
    let text = format!(r#"{{"type":"null","x":[{}0]}}"#, "0,".repeat(60_000));
    for format in [Format::Avro, Format::Json] {
        let parse = |imports| Schema::parse(format, &text, imports, Rules::Stored);
        let imports = [Import {
            name: "a",
            text: &text,
        }];
        assert!(parse(&[]).is_ok());
        assert!(
            parse(&imports)
                .unwrap_err()
                .0
                .ends_with("have at most 100000 values")
        );
    }
}

#[test]
fn a_reader_takes_protobuf_without_message_indexes() {
    let text = "message A { message B { message C { message D {} } } }";
    let schema = Schema::parse(Format::Protobuf, text, &[], Rules::New).unwrap();
    let check = |rest: &[u8], message: &[u32], payload: &[u8]| {
        let data = [&[0, 0, 0, 0, 1], rest].concat();
        let body = Framed::find(None, &data).unwrap().lenient_body(&schema);
        let body = body.unwrap();
        assert_eq!((&*body.message, body.payload), (message, payload));
    };
    check(&[0, 8, 7], &[0], &[8, 7]);
    check(&[2, 2, 8, 7], &[1], &[8, 7]);
    check(&[8, 0, 0, 0, 0, 8, 7], &[0; 4], &[8, 7]);
    for bare in [&[][..], &[8, 7], &[8, 2, 16, 2, 24, 2], &[13, 0, 0, 0, 0]] {
        check(bare, &[0], bare);
    }
}

proptest! {
    #[test]
    fn decimals_come_back(number: i128, shift in 0..127_u32, scale in 0..45_u32) {
        let number = number >> shift;
        let text = digits(&number.to_be_bytes(), scale).unwrap();
        let wide = [&[if number < 0 { 0xff } else { 0 }][..], &number.to_be_bytes()].concat();
        prop_assert_eq!(&digits(&wide, scale).unwrap(), &text);
        prop_assert_eq!(text.replace('.', "").parse(), Ok(number));
        let (negative, scaled) = decimal::scaled(&text, scale).unwrap();
        let bytes = decimal::unscaled(negative, &scaled);
        let bits = 129 - (if number < 0 { !number } else { number }).leading_zeros() as usize;
        prop_assert_eq!(&bytes, &number.to_be_bytes()[16 - bits.div_ceil(8)..]);
    }

    #[test]
    fn framing_comes_back(id: i32, guid: Option<[u8; 16]>, message in prop::collection::vec(0..300_u32, 1..4)) {
        let id = guid.map_or(SchemaId::Id(id), |it| SchemaId::Guid(Guid(it)));
        let mut out = Vec::new();
        id.write(Format::Protobuf, &message, &mut out);
        out.push(9);
        let framed = Framed::find(None, &out).unwrap();
        let body = framed.body(Format::Protobuf).unwrap();
        prop_assert_eq!((framed.id(), &*body.message, body.payload), (id, &*message, &[9][..]));
    }

    #[test]
    fn json_is_what_serde_takes(text in r#"([\[\]{}:, 0-9.eE-]|"a"|"\\u00e9"|null|"|\\){0,8}"#) {
        let theirs = serde_json::from_str::<Box<serde_json::Value>>(&text);
        let out_of_range = theirs.as_ref().is_err_and(|it| it.to_string().contains("out of range"));
        prop_assume!(!out_of_range);
        prop_assert_eq!(Json::parse(&text).is_ok(), theirs.is_ok());
    }
}
