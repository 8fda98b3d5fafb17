//! Verdicts on pairs of schemas.

use super::{chain, fault, schema};
use crate::{Direction, Policy, Schema};

/// Why `new` does not read `old`. The reverse direction of the reverse pair says the same.
fn refusals(old: &Schema, new: &Schema, policy: Policy) -> String {
    let kinds = |new: &Schema, old, direction| {
        let findings = new.refusals(old, direction, policy);
        findings
            .iter()
            .map(|it| it.kind)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let backward = kinds(new, old, Direction::Backward);
    assert_eq!(kinds(old, new, Direction::Forward), backward);
    backward
}

/// Every text that takes one choice of each list, joined by commas, in braces.
fn product(lists: &[&[&str]]) -> Vec<String> {
    let all = lists
        .iter()
        .fold(vec![Vec::new()], |all: Vec<Vec<&str>>, list| {
            let longer = all
                .iter()
                .flat_map(|start| list.iter().map(move |it| [start, &[*it][..]].concat()));
            longer.collect()
        });
    let text = |mut parts: Vec<&str>| {
        parts.retain(|it| !it.is_empty());
        format!("{{{}}}", parts.join(", "))
    };
    all.into_iter().map(text).collect()
}

/// For these schemas a pair passes exactly if the new one accepts each of `values` that the old one does.
fn check_against_values(texts: &[String], values: &[String]) {
    let with_values = |text: &String| {
        let schema = schema(text);
        let accepted: Vec<_> = values
            .iter()
            .map(|it| fault(&schema, it).is_empty())
            .collect();
        (schema, accepted)
    };
    let all: Vec<_> = texts.iter().map(with_values).collect();
    for ((old, written), (new, read)) in all
        .iter()
        .flat_map(|old| all.iter().map(move |new| (old, new)))
    {
        let reads_all = written
            .iter()
            .zip(read)
            .all(|(written, read)| !written || *read);
        let found = new.refusals(old, Direction::Backward, Policy::Strict);
        assert_eq!(
            found.is_empty(),
            reads_all,
            "{} to {}: {found:?}",
            old.text(),
            new.text()
        );
    }
}

#[test]
fn scalars_and_arrays_pass_exactly_if_the_reader_accepts_all_that_the_writer_does() {
    let texts = [
        product(&[
            &["'type': 'number'"],
            &["", "'minimum': 0", "'minimum': 12"],
            &["", "'exclusiveMaximum': 48", "'exclusiveMaximum': 60"],
            &["", "'multipleOf': 2", "'multipleOf': 3", "'multipleOf': 6"],
        ]),
        product(&[
            &["'type': 'string'"],
            &["", "'minLength': 1", "'minLength': 2"],
            &["", "'maxLength': 2", "'maxLength': 3"],
        ]),
        product(&[
            &["'type': 'array'"],
            &[
                "",
                "'items': {'type': 'integer'}",
                "'items': {'type': 'number'}",
            ],
            &["", "'minItems': 1"],
            &["", "'maxItems': 2"],
            &["", "'uniqueItems': true"],
        ]),
        product(&[&[
            "'type': 'null'",
            "'type': 'boolean'",
            "'type': ['null', 'string']",
            "'type': ['string', 'boolean', 'null']",
            "",
        ]]),
    ];
    let others = [
        "0.5",
        "12.5",
        "null",
        "true",
        "{}",
        "''",
        "'a'",
        "'aa'",
        "'aaa'",
        "'aaaa'",
        "[]",
        "[1]",
        "[0.5]",
        "[null]",
        "[1, 1]",
        "[1, 2, 3]",
    ];
    let values: Vec<_> = (-12..70)
        .map(|it| it.to_string())
        .chain(others.map(str::to_owned))
        .collect();
    check_against_values(&texts.concat(), &values);
}

#[test]
fn objects_pass_exactly_if_the_reader_accepts_all_that_the_writer_does() {
    let mut texts = Vec::new();
    let (a, b) = (
        [
            "",
            "'a': {'type': 'integer'}",
            "'a': {'type': 'number'}",
            "'a': {'type': ['number', 'null']}",
        ],
        ["", "'b': {'type': 'string'}"],
    );
    for properties in product(&[&a, &b]) {
        let required: &[_] = if properties.contains("'a'") {
            &["", "'required': ['a']"]
        } else {
            &[""]
        };
        let rest = [
            "",
            "'additionalProperties': false",
            "'additionalProperties': {'type': 'number'}",
        ];
        texts.extend(product(&[
            &["'type': 'object'"],
            &[&format!("'properties': {properties}")],
            required,
            &rest,
        ]));
    }
    let values = product(&[
        &["", "'a': 1", "'a': 0.5", "'a': null", "'a': true"],
        &["", "'b': 'x'", "'b': 1", "'b': true"],
        &["", "'c': 1", "'c': true"],
    ]);
    check_against_values(&texts, &values);
}

#[test]
fn changes_have_confluents_verdicts_in_both_directions() {
    #[rustfmt::skip]
    let cases = [
        ("{'type': 'integer', 'title': 'a'}", "{'type': 'number', 'default': 1}", "", "TYPE_NARROWED"),
        ("{'type': 'string', 'format': 'date'}", "{'type': 'string', 'pattern': 'a'}", "PATTERN_ADDED", ""),
        ("{'type': 'integer'}", "{'type': 'integer', 'format': 'int32'}", "TYPE_CHANGED", ""),
        ("{@2020, 'type': 'integer'}", "{@2020, 'type': 'integer', 'format': 'int32'}", "", ""),
        ("{'multipleOf': 0.5}", "{'multipleOf': 0.25}", "", "MULTIPLE_OF_EXPANDED"),
        ("{'enum': [1]}", "{'enum': [2, 1.0]}", "", "ENUM_ARRAY_NARROWED"),
        ("{'const': 1}", "{'const': 2}", "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED"),
        ("{'const': 1}", "{'enum': [1]}", "TYPE_CHANGED", "TYPE_CHANGED"),
        ("{'type': 'string', 'enum': ['a']}", "{'type': 'string'}", "", "TYPE_CHANGED"),
        ("{'type': 'string', 'enum': ['a']}", "{'type': 'string', 'enum': ['a', 'b']}", "", "COMBINED_TYPE_SUBSCHEMAS_CHANGED ENUM_ARRAY_NARROWED"),
        ("{'not': {'type': 'number'}}", "{'not': {'type': 'integer'}}", "", "NOT_TYPE_EXTENDED"),
        ("{'oneOf': [{'type': 'null'}, {'type': 'string'}]}", "{'anyOf': [{'type': 'string'}, {'type': 'null'}]}", "", "COMBINED_TYPE_CHANGED"),
        ("{'oneOf': [{'type': 'null'}]}", "{'oneOf': [{'type': 'string'}, {'type': 'null'}]}", "", "SUM_TYPE_NARROWED"),
        ("{'allOf': [{'minimum': 1}, {'maxLength': 1}]}", "{'allOf': [{'minimum': 1}]}", "", "PRODUCT_TYPE_EXTENDED"),
        ("{'anyOf': [{'const': 1}, {'const': 2}, {'const': 1}]}", "{'anyOf': [{'const': 2}, {'const': 1}]}", "", ""),
        ("{'anyOf': [{'type': 'integer'}, {'type': 'number'}]}", "{'anyOf': [{'type': 'number'}, {'type': 'integer'}]}", "", ""),
        ("{'properties': {'a': {}}}", "{'properties': {'a': {'default': 1}}, 'required': ['a']}", "", ""),
        ("{'additionalProperties': false}", "{'properties': {'a': {}}, 'required': ['a']}", "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL ADDITIONAL_PROPERTIES_REMOVED"),
        ("{'patternProperties': {'^a': {'type': 'null'}}}", "{'properties': {'ab': {'type': 'null'}}}", "", ""),
        ("{@2020, 'unevaluatedProperties': false}", "{@2020, 'unevaluatedProperties': false, 'properties': {'a': {'type': 'null'}}}", "", "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        ("{'dependencies': {'a': ['b']}}", "{'dependencies': {'a': ['b', 'c']}}", "DEPENDENCY_ARRAY_EXTENDED", ""),
        ("{'items': [{}]}", "{'items': [{}, {'type': 'null'}]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", ""),
        ("{'items': [{}], 'additionalItems': false}", "{@2020, 'prefixItems': [{}, {}], 'items': false}", "", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        ("{'if': {'const': 1}, 'then': true}", "{'if': {'const': 1}, 'then': false}", "", ""),
        ("{'type': 'string', 'connect.type': 'bytes'}", "{'type': 'number', 'connect.type': 'bytes'}", "", ""),
        ("{'items': {'$ref': '#'}, 'maxItems': 1}", "{'items': {'items': {'$ref': '#'}, 'maxItems': 2}, 'maxItems': 1}", "", "MAX_ITEMS_DECREASED"),
    ];
    for (old, new, backward, forward) in cases {
        let (old, new) = (schema(old), schema(new));
        let found = [
            refusals(&old, &new, Policy::Strict),
            refusals(&new, &old, Policy::Strict),
        ];
        assert_eq!(found, [backward, forward], "{}", new.text());
    }
}

#[test]
fn a_lenient_policy_lets_optional_properties_come_and_go() {
    #[rustfmt::skip]
    let cases = [
        ("{'type': 'object'}", "{'properties': {'a': {'type': 'null'}}}", ""),
        ("{'properties': {'a': {'type': 'null'}}}", "{'additionalProperties': false}", ""),
        ("{'type': 'object'}", "{'properties': {'a': {'type': 'null', 'default': null}}, 'required': ['a']}", ""),
        ("{'type': 'object'}", "{'properties': {'a': {'type': 'null'}}, 'required': ['a']}", "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        ("{'properties': {'a': {'type': 'null'}}}", "{'properties': {'a': {'type': 'string'}}}", "TYPE_CHANGED"),
    ];
    for (old, new, lenient) in cases {
        assert_ne!(refusals(&schema(old), &schema(new), Policy::Strict), "");
        assert_eq!(
            refusals(&schema(old), &schema(new), Policy::Lenient),
            lenient
        );
    }
}

#[test]
fn a_refusal_names_the_path_both_sides_and_a_way_out() {
    let old = schema("{'items': {'properties': {'id': {'type': 'integer'}}}}");
    let new =
        schema("{'items': {'properties': {'id': {'type': 'string'}, 'note': {'type': 'string'}}}}");
    let said: Vec<_> = new
        .refusals(&old, Direction::Backward, Policy::Strict)
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(
        said,
        [
            "#/items/properties/note: the old schema has an open object, with any value here, and the new one has string; set compatibilityPolicy to LENIENT, or begin the subject with \"additionalProperties\": false (OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL)",
            "#/items/properties/id: the old schema has integer, and the new one has string; keep the old type, or allow both with oneOf (TYPE_CHANGED)",
        ]
    );
}

#[test]
fn a_verdict_that_relied_on_a_circle_is_taken_back() {
    // `b` is judged while `a` counts as accepted. The first part of the anyOf then fails, and the second must fail too.
    let with = |kind: &str| {
        schema(&format!(
            "{{'properties': {{'x': {{'anyOf': [{{'$ref': '#/$defs/a'}}, {{'minItems': 0}}]}}, 'y': {{'$ref': '#/$defs/b'}}}}, '$defs': {{
              'a': {{'items': {{'$ref': '#/$defs/b'}}, 'maxItems': {kind}}}, 'b': {{'items': {{'$ref': '#/$defs/a'}}}}}}}}"
        ))
    };
    let old = schema(
        "{'properties': {'x': {'items': {'$ref': '#/$defs/b'}, 'maxItems': 2, 'minItems': 0}, 'y': {'$ref': '#/$defs/b'}},
          '$defs': {'b': {'items': {'$ref': '#/properties/x'}}}}",
    );
    assert_eq!(refusals(&old, &with("2"), Policy::Strict), "");
    assert_eq!(
        refusals(&old, &with("1"), Policy::Strict),
        "MAX_ITEMS_DECREASED"
    );
}

#[test]
fn long_chains_and_wide_choices_need_little_stack_and_few_steps() {
    for (count, part) in [
        (3_000, "{'items': NEXT}"),
        (64, "{'properties': {'a': NEXT, 'b': NEXT}}"),
    ] {
        let (old, new) = (
            chain(count, part, "{'type': 'integer'}"),
            chain(count, part, "{'type': 'number'}"),
        );
        assert_eq!(
            [
                refusals(&old, &new, Policy::Strict),
                refusals(&new, &old, Policy::Strict)
            ],
            ["", "TYPE_NARROWED"]
        );
    }
    let choice = |values: &mut dyn Iterator<Item = usize>| {
        let parts: Vec<_> = values.map(|it| format!("{{'const': {it}}}")).collect();
        schema(&format!("{{'oneOf': [{}]}}", parts.join(",")))
    };
    let old = choice(&mut (1..2_000));
    assert_eq!(refusals(&old, &choice(&mut (0..2_001)), Policy::Strict), "");
    let reversed =
        choice(&mut (1..2_000).rev()).refusals(&old, Direction::Backward, Policy::Strict);
    assert_eq!(reversed[0].kind, "SCHEMA_TOO_COMPLEX");
}
