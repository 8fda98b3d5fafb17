//! Verdicts on pairs of schemas.

use super::{decoded, encoded, parse, schema, with_syntax};
use crate::{Direction, Finding, Policy, Rules, Schema};

/// The types of a row read each other. Each has a value at its edge.
const GROUPS: [&[(&str, &str)]; 11] = [
    &[
        ("int32", "-7"),
        ("int64", "-9000000000"),
        ("uint32", "4000000000"),
        ("uint64", "18000000000000000000"),
        ("bool", "true"),
        ("E", "-7"),
    ],
    &[("sint32", "-7"), ("sint64", "-9000000000")],
    &[("fixed32", "4000000000"), ("sfixed32", "-7")],
    &[("fixed64", "18000000000000000000"), ("sfixed64", "-7")],
    &[("float", "1.5")],
    &[("double", "1.5")],
    &[("string", "\"a\""), ("bytes", "\"/w==\"")],
    &[("A", "{}")],
    &[("B", "{}")],
    &[("map<int32, A>", "{}"), ("map<int64, A>", "{}")],
    &[("map<int32, B>", "{}")],
];
const NUMERIC_GROUPS: usize = 6;

struct Variant {
    group: usize,
    kind: &'static str,
    value: &'static str,
    label: &'static str,
    schema: Schema,
}

/// A schema for each type and label of one field.
fn variants(syntax: &str, labels: [&'static str; 3]) -> Vec<Variant> {
    let kinds = GROUPS
        .iter()
        .enumerate()
        .flat_map(|(group, kinds)| kinds.iter().map(move |it| (group, *it)));
    let variants = kinds.flat_map(|(group, (kind, value))| {
        let labels = if kind.starts_with("map") { &[""][..] } else { &labels };
        labels.iter().map(move |label| {
            let text = format!("syntax = \"{syntax}\"; message M {{ {label} {kind} f = 1; }} message A {{}} message B {{}} enum E {{ Z = 0; }}");
            Variant { group, kind, value, label, schema: schema(&text) }
        })
    });
    variants.collect()
}

fn kinds(findings: &[Finding]) -> String {
    findings
        .iter()
        .map(|it| it.kind)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Why `new` does not read `old`. The reverse direction of the reverse pair says the same.
fn refusals(old: &Schema, new: &Schema) -> String {
    let backward = kinds(&new.refusals(old, Direction::Backward, Policy::Strict));
    assert_eq!(
        kinds(&old.refusals(new, Direction::Forward, Policy::Strict)),
        backward
    );
    backward
}

#[test]
fn a_field_may_change_within_its_wire_group_and_a_number_keeps_its_label() {
    let mut pairs = 0;
    for all in [
        variants("proto3", ["", "optional", "repeated"]),
        variants("proto2", ["required", "optional", "repeated"]),
    ] {
        for (old, new) in all
            .iter()
            .flat_map(|old| all.iter().map(move |new| (old, new)))
        {
            let labels_differ =
                old.label != new.label && !old.label.is_empty() && !new.label.is_empty();
            let passes = old.group == new.group && !(labels_differ && old.group < NUMERIC_GROUPS);
            let found = refusals(&old.schema, &new.schema);
            assert_eq!(
                found.is_empty(),
                passes,
                "{} {} to {} {}: {found}",
                old.label,
                old.kind,
                new.label,
                new.kind
            );
            pairs += 1;
        }
    }
    assert_eq!(pairs, 2 * 57 * 57);
}

#[test]
fn a_change_of_type_that_passes_has_a_warning_exactly_if_it_changes_a_value() {
    let mut all = variants("proto3", ["", "optional", "repeated"]);
    all.retain(|it| it.label == "optional");
    for (old, new) in all
        .iter()
        .flat_map(|old| all.iter().map(move |new| (old, new)))
    {
        if old.group != new.group {
            continue;
        }
        let payload = encoded(&old.schema, &format!("{{\"f\":{}}}", old.value)).unwrap();
        let same = match (old.kind, new.kind) {
            ("bool", "bool") => "true",
            ("bool", _) => "1",
            ("string", "bytes") => "\"YQ==\"",
            _ => old.value,
        };
        let is_kept = decoded(&new.schema, &payload) == Ok(format!("{{\"f\":{same}}}"));
        assert_eq!(
            new.schema.warnings(&old.schema).is_empty(),
            is_kept,
            "{} to {}",
            old.kind,
            new.kind
        );
    }
}

#[test]
fn messages_and_oneofs_have_their_verdicts_in_both_directions() {
    let two = "syntax = \"proto2\";";
    #[rustfmt::skip]
    let cases = [
        ("message M { int32 a = 1; }", "message M { int32 b = 1; string c = 2; }", "", ""),
        ("message M {} message N {}", "message N {} message M {} enum E { A = 0; }", "", ""),
        ("enum E { A = 0; B = 1; }", "enum E { C = 0; }", "", ""),
        ("message M { map<int32, bool> a = 1; }", "message M { map<int32, bool> b = 1; }", "", ""),
        ("message M { map<int32, bool> a = 1; }", "message M {}", "", ""),
        ("package a; message M { M m = 1; }", "package b; message M { M m = 1; }", "PACKAGE_CHANGED", "PACKAGE_CHANGED"),
        ("message M { message N { message O {} } }", "message M {}", "MESSAGE_REMOVED", ""),
        ("message M { message N { bool a = 1; } }", "message M { message N { float a = 1; } }", "FIELD_SCALAR_KIND_CHANGED", "FIELD_SCALAR_KIND_CHANGED"),
        ("message M { M a = 1; }", "message M { bytes a = 1; }", "FIELD_KIND_CHANGED", "FIELD_KIND_CHANGED"),
        (&format!("{two} message M {{}}"), &format!("{two} message M {{ required bool a = 1; }}"), "REQUIRED_FIELD_ADDED", "REQUIRED_FIELD_REMOVED"),
        ("message M { oneof o { bool a = 1; } }", "message M { oneof o { bool a = 1; bool b = 2; } }", "", "ONEOF_FIELD_REMOVED"),
        ("message M { bool a = 1; }", "message M { oneof o { bool a = 1; bool b = 2; } }", "", ""),
        ("message M { oneof o { bool a = 1; } }", "message M { oneof p { bool a = 1; } }", "", ""),
        ("message M { bool a = 1; optional bool b = 2; }", "message M { oneof o { bool a = 1; bool b = 2; } }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF", ""),
        ("message M { oneof o { bool a = 1; } bool b = 2; }", "message M { oneof o { bool a = 1; bool b = 2; } }", "FIELD_MOVED_TO_EXISTING_ONEOF", "ONEOF_FIELD_REMOVED"),
        ("message M { bool a = 1; }", "message M { oneof o { float a = 1; } }", "FIELD_SCALAR_KIND_CHANGED", "FIELD_SCALAR_KIND_CHANGED"),
    ];
    for (old, new, backward, forward) in cases {
        let (old, new) = (schema(old), schema(new));
        assert_eq!(
            [refusals(&old, &new), refusals(&new, &old)],
            [backward, forward],
            "{}",
            new.text()
        );
    }
}

#[test]
fn an_imported_message_counts_where_a_field_reaches_it() {
    let with = |import: &str| {
        let text = with_syntax("import \"a.proto\"; message M { Used used = 1; }");
        parse(&text, &[("a.proto", &with_syntax(import))], Rules::New).unwrap()
    };
    let old = with("message Used { Used next = 1; int32 a = 2; } message Unused {}");
    assert_eq!(
        refusals(&old, &with("message Used { Used next = 1; int64 a = 2; }")),
        ""
    );
    let new = with("message Used { Used next = 1; string a = 2; }");
    let said = |direction| new.refusals(&old, direction, Policy::Strict)[0].to_string();
    let advice = "keep the old type, or give the field a new number (FIELD_SCALAR_KIND_CHANGED)";
    assert_eq!(
        said(Direction::Backward),
        format!("Used.a: the old schema has int32, and the new one has string; {advice}")
    );
    assert_eq!(
        said(Direction::Forward),
        format!("Used.a: the new schema has string, and the old one has int32; {advice}")
    );
}

#[test]
fn what_passes_and_gives_old_values_another_meaning_has_a_warning() {
    #[rustfmt::skip]
    let cases = [
        ("message M { bool a = 1; }", "message M { bool a = 2; }", "FIELD_NUMBER_CHANGED"),
        ("message M { repeated int32 a = 1; }", "message M { int32 a = 1; }", "FIELD_LABEL_CHANGED"),
        ("message M { E e = 1; } enum E { A = 0; B = 1; }", "message M { E e = 1; } enum E { A = 0; C = 1; B = 2; }", "ENUM_CONST_CHANGED"),
        ("message M { oneof o { bool a = 1; } oneof p { bool b = 2; } }", "message M { oneof o { bool a = 1; bool b = 2; } }", "ONEOFS_MERGED"),
    ];
    for (old, new, kind) in cases {
        let (old, new) = (schema(old), schema(new));
        assert_eq!(
            [
                refusals(&old, &new),
                kinds(&new.warnings(&old)),
                kinds(&new.warnings(&new))
            ],
            ["", kind, ""]
        );
    }
}
