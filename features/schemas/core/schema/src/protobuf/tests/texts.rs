//! Texts and descriptors.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use prost::Message as _;

use super::super::builtin;
use super::super::descriptor::{File, Message};
use super::{decoded, parse, schema, with_syntax};
use crate::{Rules, Schema};

const ORDER: &str = r#"syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
option java_package = "com.example.shop";
// What a customer has bought.
message Order {
  reserved 9, 20 to max;
  reserved "old";
  map<string, Line> lines = 3;
  int64 id = 1 [json_name = "key", deprecated = true];
  oneof payment { string card = 5 [(confluent.field_meta).tags = "PII", (confluent.field_meta).doc = "a \"b\""]; bool cash = 2; }
  optional Status status = 4;
  google.protobuf.Timestamp at = 6;
  message Line { repeated sint32 counts = 1 [packed = false]; }
}
enum Status { NEW = 0; FAILED = -1; }
service Orders { rpc Watch(Order) returns (stream Order.Line); }
"#;

const NORMALIZED: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";

option java_package = "com.example.shop";

message Order {
  reserved 9;
  reserved 20 to max;
  reserved "old";
  int64 id = 1 [json_name = "key", deprecated = true];
  oneof payment {
    bool cash = 2;
    string card = 5 [(confluent.field_meta) = {doc: "a \"b\"", tags: ["PII"]}];
  }
  map<string, .shop.Order.Line> lines = 3;
  optional .shop.Status status = 4;
  .google.protobuf.Timestamp at = 6;

  message Line {
    repeated sint32 counts = 1 [packed = false];
  }
}

enum Status {
  NEW = 0;
  FAILED = -1;
}

service Orders {
  rpc Watch(.shop.Order) returns (stream .shop.Order.Line);
}
"#;

const OLD: &str = r#"syntax = "proto2";
import "google/protobuf/descriptor.proto";
extend google.protobuf.FieldOptions { repeated double limits = 5000; }
message Old {
  required bytes a = 1 [default = "\0\xffa"];
  optional double b = 2 [default = -inf, (limits) = -1e999, (limits) = 1.50, (nobody.knows).x = { a: [1, 2] }];
  repeated group Part = 3 { optional string c = 1 [default = "\n\""]; }
  extensions 100 to max;
}
extend Old { optional int32 extra = 100; }
"#;

fn refusal(text: &str) -> String {
    parse(text, &[], Rules::New).unwrap_err().0
}

fn descriptor(schema: &Schema) -> File {
    File::decode(&*STANDARD.decode(schema.serialized().unwrap()).unwrap()).unwrap()
}

fn from_descriptor(file: &File) -> Result<Schema, String> {
    parse(&STANDARD.encode(file.encode_to_vec()), &[], Rules::New).map_err(|it| it.0)
}

#[test]
fn a_text_is_stored_as_it_came_and_normalized_with_full_names() {
    assert_eq!(schema(ORDER).text(), ORDER);
    assert_eq!(schema(ORDER).normalized(), NORMALIZED);
}

#[test]
fn text_normalized_text_and_descriptor_are_one_schema() {
    for text in [ORDER, OLD] {
        let first = schema(text);
        let serialized = from_descriptor(&descriptor(&first)).unwrap();
        for other in [
            &schema(&first.normalized()),
            &serialized,
            &schema(&serialized.text()),
        ] {
            assert_eq!(other.normalized(), first.normalized());
            assert_eq!(other.identity(), first.identity());
        }
    }
}

#[test]
fn whatever_a_client_can_see_makes_another_schema() {
    let changes = [
        (ORDER, "\"PII\"", "\"PUBLIC\""),
        (ORDER, "optional Status", "Status"),
        (ORDER, "packed = false", "packed = true"),
        (ORDER, "\"key\"", "\"id\""),
        (ORDER, "message Order", "message First {} message Order"),
        (ORDER, "reserved 9,", "reserved 8,"),
        (OLD, "[1, 2]", "[1, 3]"),
        (OLD, "\\xffa", "\\xfea"),
        (OLD, "1.50", "1.51"),
    ];
    for (text, old, new) in changes {
        assert_ne!(
            schema(text).identity(),
            schema(&text.replace(old, new)).identity(),
            "{new}"
        );
    }
    assert_ne!(
        schema("message A {} message B {}").identity(),
        schema("message B {} message A {}").identity()
    );
}

#[test]
fn indexes_count_the_declared_messages_and_then_as_generated_code_does() {
    let order = schema(ORDER);
    for name in ["shop.Order.Line", ".shop.Order.Line", "Order.Line"] {
        assert_eq!(order.message(name), Some(vec![0, 0]));
    }
    assert_eq!(
        order
            .message("Order.LinesEntry")
            .or_else(|| order.message("Line")),
        None
    );
    for indexes in [[0, 0], [0, 1]] {
        assert_eq!(order.record_name(&indexes).unwrap(), "shop.Order.Line");
    }
    assert_eq!(order.record_name(&[1]), None);
    assert_eq!(descriptor(&order).messages[0].messages[0].name, "Line");
}

#[test]
fn the_payload_tells_whether_a_client_has_counted_the_entries_of_maps() {
    let (map, nested) = (
        "map<int32, bool> m = 1;",
        "message B { int32 b = 1; } message C { string c = 1; }",
    );
    let map_first = schema(&format!("message A {{ {map} {nested} }}"));
    let map_last = schema(&format!("message A {{ {nested} {map} }}"));
    let mut file = descriptor(&map_first);
    file.messages[0].messages.rotate_right(1);
    let with_entry = from_descriptor(&file).unwrap();
    let (b, c) = (
        ("A.B", &b"\x08\x07"[..], r#"{"b":7}"#),
        ("A.C", &b"\x0a\x01x"[..], r#"{"c":"x"}"#),
    );
    for schema in [&map_first, &map_last, &with_entry] {
        for (index, (name, payload, json)) in [(0, b), (1, b), (1, c), (2, c)] {
            let mut out = Vec::new();
            schema.decode(&[0, index], payload, &mut out).unwrap();
            assert_eq!(out, json.as_bytes());
            assert_eq!(schema.record_name_of(&[0, index], payload).unwrap(), name);
        }
        assert_eq!(schema.record_name(&[0, 3]), None);
    }
    // A payload that fits both is of the message that the text has there.
    assert_eq!(map_first.record_name_of(&[0, 1], b"").unwrap(), "A.C");
    assert_eq!(with_entry.record_name_of(&[0, 1], b"").unwrap(), "A.B");
}

#[test]
fn a_descriptor_keeps_its_indexes_as_text() {
    let mut file = descriptor(&schema(
        "message A { map<int32, B> m = 1; message B {} message C {} }",
    ));
    file.messages[0].messages.rotate_right(1);
    let stored = schema(&from_descriptor(&file).unwrap().text());
    assert_eq!(stored.record_name(&[0, 1]).unwrap(), "A.B");
    assert_eq!(descriptor(&stored).messages[0].messages[1].name, "B");
    assert_eq!(
        decoded(&stored, b"\x0a\x02\x08\x07").unwrap(),
        r#"{"m":{"7":{}}}"#
    );
}

#[test]
fn imports_come_as_text_or_descriptor_and_a_public_one_can_stand_alone() {
    let money = with_syntax(
        "package pay; import \"google/type/money.proto\"; message Price { google.type.Money net = 1; }",
    );
    for money in [money.clone(), schema(&money).serialized().unwrap()] {
        let parse = |text| {
            parse(
                &with_syntax(text),
                &[("pay/price.proto", &money)],
                Rules::New,
            )
            .unwrap()
        };
        let order = parse("import \"pay/price.proto\"; message Order { pay.Price price = 1; }");
        let json = r#"{"price":{"net":{"currency_code":"","units":5,"nanos":0}}}"#;
        assert_eq!(decoded(&order, b"\x0a\x04\x0a\x02\x10\x05").unwrap(), json);
        assert_eq!(
            parse("import public \"pay/price.proto\";")
                .record_name(&[0])
                .unwrap(),
            "pay.Price"
        );
    }
}

#[test]
fn every_built_in_file_is_a_schema() {
    assert_eq!(builtin::texts().count(), 31);
    for (name, text) in builtin::texts() {
        assert_eq!(parse(text, &[], Rules::New).err(), None, "{name}");
    }
}

#[test]
fn what_protoc_refuses_and_confluent_takes_is_taken() {
    schema("message A { int32 user_id = 1; int32 userid = 2 [(no.such) = 1]; }");
    schema("enum A { UNKNOWN = 0; } enum B { UNKNOWN = 0; }");
    schema(
        "import \"google/protobuf/newer.proto\"; message A { int32 extend = 1; int32 extensions = 2; }",
    );
}

#[test]
fn a_stored_schema_may_break_rules_that_a_new_one_may_not() {
    #[rustfmt::skip]
    let cases = [
        ("import \"a.proto\"; message A {}", "the import \"a.proto\" is not among the references; register that file, and add a reference with this name"),
        ("message A { B b = 1; }", "A.b: the type B is neither in the schema nor in its imports"),
        ("message A { google.protobuf.Timestamp b = 1; }", "A.b: the type google.protobuf.Timestamp is neither in the schema nor in its imports"),
        ("message A { int32 a = 1; bool b = 1; }", "A.b: the number 1 is used twice"),
        ("message A { int32 a = 1; bool a = 2; }", "A.a: this name is reserved, or used twice"),
        ("message A { reserved 1 to 3; int32 a = 3; }", "A.a: the number 3 is reserved"),
        ("message A { int32 a = 19000; }", "A.a: Protobuf keeps the numbers 19000 to 19999 for itself"),
        ("message A {} enum A { B = 0; }", "A: this name is used twice"),
        ("message A {} enum B {}", "B: an enum needs a symbol"),
    ];
    for (text, reason) in cases {
        assert_eq!(refusal(&with_syntax(text)), reason);
        assert!(decoded(&parse(&with_syntax(text), &[], Rules::Stored).unwrap(), b"").is_ok());
    }
    let stored = parse(
        &with_syntax("message A { B b = 1; C c = 2; }"),
        &[],
        Rules::Stored,
    )
    .unwrap();
    assert_eq!(
        decoded(&stored, b"\x0a\x01a\x10\x05").unwrap(),
        r#"{"b":"YQ==","c":5}"#
    );
}

#[test]
fn what_is_no_schema_gets_one_line() {
    let ranges: String = (1..400).map(|it| format!("{it},")).collect();
    #[rustfmt::skip]
    let cases = [
        ("syntax = \"proto3\";\nmessage A { int32 a 1; }".to_owned(), "line 2, column 21: expected '=', but found '1'"),
        ("edition = \"2023\";".to_owned(), "editions of Protobuf are not supported"),
        ("abcd".to_owned(), "the schema is neither Protobuf text nor a FileDescriptorProto"),
        ("message A {".repeat(10_000), "line 1, column 3"),
        (";".repeat(60_000), "the schema has more than 50000 words and signs"),
        (format!("option a = \"\n{}", ";".repeat(60_000)), "line 1, column 12: expected a string between two quotes"),
        (format!("option {}a = 1;", "a.".repeat(200_000)), "the schema has more than 50000 words and signs"),
        ("IgAiACIA".repeat(10_000), "the schema and its imports have more than 20000 fields and types"),
        (format!("package {};", "a".repeat(600)), "aaaa"),
        (format!("extend {} {{\n{}}}", "a".repeat(100_000), "optional M m = 1;\n".repeat(50)), "line 43, column 1: too many fields"),
        (format!("message A {{ extensions {ranges} 400 [(a) = \"{}\"]\n; }}", "a".repeat(20_000)), "line 2, column 1: too many fields, ranges"),
        ("option java_package = 5;".to_owned(), "the option java_package takes a string, and has 5"),
    ];
    for (text, start) in cases {
        let reason = refusal(&text);
        assert!(
            reason.starts_with(start) && reason.len() < 200 && !reason.contains('\n'),
            "{reason}"
        );
    }
    let messages = vec![Message {
        name: "A {} message B".to_owned(),
        ..Message::default()
    }];
    let refused = from_descriptor(&File {
        messages,
        ..File::default()
    });
    assert_eq!(refused.unwrap_err(), "\"A {} message B\" is no name");
}

#[test]
fn an_import_and_a_normalized_text_keep_the_limits_of_a_schema() {
    let refused = parse("", &[("a", &"IgAiACIA".repeat(140_000))], Rules::Stored).unwrap_err();
    assert_eq!(
        refused.0,
        "in a: the schema has 1120000 bytes as text, and the limit is 1048576"
    );
    let wide = schema(&format!(
        "enum A {{ B = 0; reserved {} 1; }}",
        "1,".repeat(18_000)
    ));
    assert!(wide.normalized() == wide.text());
}

#[test]
fn options_that_nest_without_end_stay_as_they_were_spelled() {
    let head = "syntax = \"proto2\"; import \"google/protobuf/descriptor.proto\"; message R { optional R r = 1; optional int32 i = 2; }
        extend google.protobuf.FileOptions { optional R o = 5000; }";
    let schema = |text: &str| parse(text, &[], Rules::Stored).unwrap();
    for levels in [3, 30, 31, 32, 2_000] {
        let dotted = format!("(o){}.i = 1", ".r".repeat(levels));
        let braces = format!(
            "(o) = {{ {} i: 1 {} }}",
            "r {".repeat(levels),
            "}".repeat(levels)
        );
        for option in [dotted, braces] {
            let first = schema(&format!("{head} option {option};"));
            assert_eq!(
                schema(&first.normalized()).identity(),
                first.identity(),
                "{levels}"
            );
        }
    }
}

proptest! {
    #[test]
    fn a_damaged_descriptor_is_refused_or_stored_as_a_text_that_parses(
        text in prop::sample::select(vec![ORDER, OLD]),
        changes in prop::collection::vec((any::<prop::sample::Index>(), 0..128_u8), 1..3),
    ) {
        let mut bytes = descriptor(&schema(text)).encode_to_vec();
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        if let Ok(damaged) = parse(&STANDARD.encode(bytes), &[], Rules::Stored) {
            for text in [damaged.text(), damaged.normalized()] {
                let again = parse(&text, &[], Rules::Stored);
                prop_assert_eq!(again.map(|it| it.normalized()), Ok(damaged.normalized()));
            }
        }
    }
}
