//! Payloads to JSON and back.

use proptest::prelude::*;

use super::super::wire::Wire;
use super::{decoded, encoded, schema};
use crate::Schema;

const IMPORTS: &str = "import \"google/protobuf/timestamp.proto\"; import \"google/protobuf/duration.proto\";
    import \"google/protobuf/struct.proto\"; import \"google/protobuf/wrappers.proto\"; import \"confluent/type/decimal.proto\";";

/// A message `M` with these fields.
fn message(fields: &str) -> Schema {
    let needs_labels = ["required", "group", "extensions"]
        .iter()
        .any(|it| fields.contains(it));
    let syntax = if needs_labels { "proto2" } else { "proto3" };
    schema(&format!(
        "syntax = \"{syntax}\"; {IMPORTS} message M {{ {fields} }} enum E {{ NO = 0; YES = 1; }}"
    ))
}

#[test]
fn a_payload_and_its_json_give_each_other() {
    #[rustfmt::skip]
    let cases: [(&str, &[u8], &str); 24] = [
        ("int32 a = 1; string b = 2; E c = 3; M d = 4; repeated bool e = 5; map<bool, M> f = 6; optional int32 g = 7;", b"", r#"{"a":0,"b":"","c":"NO","e":[],"f":{}}"#),
        ("int32 b = 2; int32 a = 1;", b"\x08\x01\x10\x02", r#"{"b":2,"a":1}"#),
        ("int32 a = 1;", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", r#"{"a":-1}"#),
        ("uint64 a = 1;", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", r#"{"a":18446744073709551615}"#),
        ("sint32 a = 1; sfixed32 b = 2;", b"\x08\x03\x15\xfe\xff\xff\xff", r#"{"a":-2,"b":-2}"#),
        ("float a = 1; float b = 2;", b"\x0d\x00\x00\x00\x80\x15\x00\x00\x80\xff", r#"{"a":-0.0,"b":"-Infinity"}"#),
        ("bytes a = 1; E b = 2;", b"\x0a\x01\xff\x10\x07", r#"{"a":"/w==","b":7}"#),
        ("optional int32 a = 1; oneof o { string b = 2; bool c = 3; }", b"\x08\x00\x12\x00", r#"{"a":0,"b":""}"#),
        ("repeated E a = 1;", b"\x0a\x02\x01\x00", r#"{"a":["YES","NO"]}"#),
        ("repeated E a = 1 [packed = false];", b"\x08\x01\x08\x00", r#"{"a":["YES","NO"]}"#),
        ("map<sint32, string> a = 1;", b"\x0a\x05\x08\x01\x12\x01x", r#"{"a":{"-1":"x"}}"#),
        ("repeated group G = 1 { required int32 a = 2; }", b"\x0b\x10\x00\x0c", r#"{"g":[{"a":0}]}"#),
        ("extensions 2; extend M { optional int32 x = 2; }", b"\x10\x05", r#"{"[M.x]":5}"#),
        ("google.protobuf.Timestamp a = 1;", b"\x0a\x02\x08\x3c", r#"{"a":"1970-01-01T00:01:00.000Z"}"#),
        ("google.protobuf.Timestamp a = 1;", b"\x0a\x02\x10\x01", r#"{"a":"1970-01-01T00:00:00.000000001Z"}"#),
        ("google.protobuf.Timestamp a = 1;", b"\x0a\x06\x10\x80\x94\xeb\xdc\x03", r#"{"a":{"seconds":0,"nanos":1000000000}}"#),
        ("google.protobuf.Duration a = 1;", b"\x0a\x05\x08\x01\x10\xe8\x07", r#"{"a":"1.000001s"}"#),
        ("google.protobuf.Int32Value a = 1;", b"\x0a\x00", r#"{"a":0}"#),
        ("google.protobuf.Value a = 1;", b"\x0a\x02\x08\x00", r#"{"a":null}"#),
        ("google.protobuf.ListValue a = 1;", b"\x0a\x08\x0a\x02\x20\x00\x0a\x02\x2a\x00", r#"{"a":[false,{}]}"#),
        ("google.protobuf.Struct a = 1;", b"\x0a\x09\x0a\x07\x0a\x01k\x12\x02\x1a\x00", r#"{"a":{"k":""}}"#),
        ("confluent.type.Decimal a = 1;", b"\x0a\x06\x0a\x02\xff\x6a\x18\x02", r#"{"a":-1.50}"#),
        ("confluent.type.Decimal a = 1;", b"\x0a\x03\x0a\x01\x00", r#"{"a":0}"#),
        ("M m = 536870911;", b"\xfa\xff\xff\xff\x0f\x00", r#"{"m":{}}"#),
    ];
    for (fields, payload, json) in cases {
        assert_eq!(
            decoded(&message(fields), payload).as_deref(),
            Ok(json),
            "{fields}"
        );
        assert_eq!(
            encoded(&message(fields), json).as_deref(),
            Ok(payload),
            "{fields}"
        );
    }
}

#[test]
fn fields_that_come_twice_in_any_order_or_unknown_are_read_as_parsers_read_them() {
    #[rustfmt::skip]
    let cases: [(&str, &[u8], &str); 9] = [
        ("map<string, bool> a = 1; extensions 2;", b"\x0a\x03\x0a\x01\xff", r#"{"a":{"/w==":false}}"#),
        ("int32 a = 1; repeated int32 b = 2;", b"\x10\x01\x08\x01\x12\x02\x02\x03\x08\x02", r#"{"a":2,"b":[1,2,3]}"#),
        ("M m = 1; optional int32 a = 2; optional int32 b = 3;", b"\x0a\x02\x10\x01\x0a\x02\x18\x02", r#"{"m":{"a":1,"b":2}}"#),
        ("oneof o { int32 a = 1; int32 b = 2; }", b"\x10\x01\x08\x02", r#"{"a":2}"#),
        ("oneof o { M m = 1; int32 a = 2; }", b"\x0a\x02\x10\x01\x10\x05\x0a\x00", r#"{"m":{}}"#),
        ("map<int32, int32> a = 1;", b"\x0a\x04\x08\x02\x10\x01\x0a\x00\x0a\x04\x10\x07\x08\x02", r#"{"a":{"0":0,"2":7}}"#),
        ("int32 a = 1;", b"\x0a\x01x\x13\x1b\x08\x05\x1c\x14\x25abcd", r#"{"a":0}"#),
        ("required string a = 1;", b"\x0a\x01\xff", r#"{"a":"/w=="}"#),
        ("bool a = 1; uint32 b = 2;", b"\x08\x80\x02\x10\x81\x80\x80\x80\x10", r#"{"a":true,"b":1}"#),
    ];
    for (fields, payload, json) in cases {
        assert_eq!(
            decoded(&message(fields), payload).as_deref(),
            Ok(json),
            "{fields}"
        );
    }
}

#[test]
fn a_bad_payload_is_refused_with_its_path() {
    #[rustfmt::skip]
    let cases: [(&str, &[u8], &str); 10] = [
        ("repeated M m = 1; string a = 2;", b"\x0a\x00\x0a\x03\x12\x01\xff", "m[1].a: the string is not UTF-8"),
        ("oneof o { string a = 1; int32 b = 2; }", b"\x0a\x01\xff\x10\x01", "a: the string is not UTF-8"),
        ("required int32 a = 1;", b"", "a: this required field is missing"),
        ("repeated fixed32 a = 1;", b"\x0a\x05abcde", "a[1]: the payload ends early"),
        ("", b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\x3f", "the payload ends early"),
        ("", b"\x08\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01", "a number has more than ten bytes"),
        ("", b"\x00\x00", "a field has the number 0, or one that is too high"),
        ("", b"\x0f", "a field has the wire type 7"),
        ("", b"\x0b\x14", "a group ends that has not begun"),
        ("", &[0x0b; 100], "the payload has more than 64 levels"),
    ];
    for (fields, payload, reason) in cases {
        assert_eq!(decoded(&message(fields), payload).unwrap_err(), reason);
    }
    let refused = message("").validate(&[0, 3], b"").unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the schema has no message with the indexes [0, 3]"
    );
}

#[test]
fn deep_and_wide_payloads_end_at_the_budget() {
    let nested = |levels: usize, after: &[u8]| {
        (1..levels).fold(Vec::new(), |inner, _| {
            let mut outer = Vec::new();
            Wire::Bytes(&inner).write(1, &mut outer);
            [&outer, after].concat()
        })
    };
    let chain = message("oneof o { M m = 1; int32 a = 2; }");
    assert!(chain.validate(&[0], &nested(64, b"")).is_ok());
    // The second is never shown, as `a` replaces `m` at every level.
    for payload in [nested(65, b""), nested(3_000, b"\x10\x01")] {
        assert!(chain.validate(&[0], &payload).unwrap_err().is_over_budget());
    }
    let many = chain.validate(&[0], &b"\x10\x01".repeat(600_000));
    assert!(many.unwrap_err().is_over_budget());
    let fields: String = (2..2_000)
        .map(|it| format!("int32 f{it} = {it};"))
        .collect();
    let wide = message(&format!("repeated M m = 1; {fields}"));
    assert!(
        wide.validate(&[0], &b"\x0a\x00".repeat(1_000))
            .unwrap_err()
            .is_over_budget()
    );
}

#[test]
fn protobufs_own_json_is_taken_too() {
    let schema = message(
        "int64 user_id = 1; E e = 2; M m = 3; double d = 4; google.protobuf.Timestamp t = 5;",
    );
    let own = r#"{"t": "1970-01-01T02:00:01+02:00", "userId": "9007199254740993", "e": 1, "m": null, "d": "NaN"}"#;
    let json = r#"{"user_id":9007199254740993,"e":"YES","d":"NaN","t":"1970-01-01T00:00:01.000Z"}"#;
    assert_eq!(
        decoded(&schema, &encoded(&schema, own).unwrap()).unwrap(),
        json
    );
}

#[test]
fn json_that_does_not_fit_is_refused_with_its_path() {
    #[rustfmt::skip]
    let cases = [
        ("repeated M m = 1;", r#"{"m": [{}, {"n": 1}]}"#, "m[1].n: M has no such field"),
        ("int32 a = 1;", r#"{"a": 2147483648}"#, "a: expected int32, and found 2147483648"),
        ("uint64 a = 1;", r#"{"a": -1}"#, "a: expected uint64, and found -1"),
        ("int32 a = 1;", r#"{"a": 1.5}"#, "a: expected int32, and found 1.5"),
        ("float a = 1;", r#"{"a": 1e39}"#, "a: expected float, and found 1e39"),
        ("E a = 1;", r#"{"a": "MAYBE"}"#, "a: expected E, and found \"MAYBE\""),
        ("int32 a_b = 1;", r#"{"a_b": 1, "aB": 2}"#, "aB: this field is given twice"),
        ("map<int32, bool> a = 1;", r#"{"a": {"1": true, "1.0": true}}"#, "a.1.0: this key is given twice"),
        ("oneof o { bool a = 1; bool b = 2; }", r#"{"a": true, "b": true}"#, "b: the oneof o has a already; give only one"),
        ("required bool a = 1;", "{}", "a: this required field is missing"),
        ("google.protobuf.Duration a = 1;", r#"{"a": "1m"}"#, "a: expected a duration such as \"1.5s\", and found \"1m\""),
        ("", "[]", "expected an object, and found an array"),
    ];
    for (fields, json, reason) in cases {
        assert_eq!(encoded(&message(fields), json).unwrap_err(), reason);
    }
}

#[test]
fn any_bytes_are_refused_or_give_json_that_comes_back() {
    let schema = message(
        "M m = 1; repeated sint32 r = 2; map<int32, M> p = 3; oneof o { string s = 4; E e = 5; } google.protobuf.Value v = 6;
         google.protobuf.Duration d = 7; confluent.type.Decimal c = 8; google.protobuf.Timestamp t = 9;",
    );
    let bytes = prop::collection::vec(any::<u8>(), 0..3);
    let records = bytes.prop_recursive(4, 24, 3, |inner| {
        let record = (1..10_u32, inner, any::<Option<i8>>()).prop_map(|(number, bytes, value)| {
            let (mut out, value) = (Vec::new(), value.map(|it| i64::from(it).cast_unsigned()));
            value
                .map_or(Wire::Bytes(&bytes), Wire::Varint)
                .write(number, &mut out);
            out
        });
        prop::collection::vec(record, 0..4).prop_map(|it| it.concat())
    });
    proptest!(ProptestConfig::with_cases(2_000), |(payload in records)| {
        if let Ok(json) = decoded(&schema, &payload) {
            let again = encoded(&schema, &json).and_then(|it| decoded(&schema, &it));
            prop_assert_eq!(again, Ok(json));
        }
    });
}
