//! Texts, references and validation.

use super::{chain, fault, json, parse, schema};
use crate::Rules;

#[test]
fn a_text_is_stored_without_spaces_and_normalized_with_sorted_keys() {
    let order = schema("{'title': 'Order', 'properties': {'b': {'maximum': 1.50}, 'a': true}}");
    assert_eq!(
        order.text(),
        json("{'title':'Order','properties':{'b':{'maximum':1.50},'a':true}}")
    );
    assert_eq!(
        order.normalized(),
        json("{'properties':{'a':true,'b':{'maximum':1.50}},'title':'Order'}")
    );
    assert_eq!(order.record_name(&[]).unwrap(), "Order");
}

#[test]
fn each_keyword_takes_one_value_and_refuses_another() {
    // Some of these are no new schemas, but earlier releases have stored them.
    let schema = |text: &str| parse(text, &[], Rules::Stored).unwrap();
    #[rustfmt::skip]
    let cases = [
        ("{'type': 'integer'}", "1.0", "1.5", "expected integer, and found 1.5"),
        ("{'type': ['string', 'null']}", "null", "1", "expected string or null, and found 1"),
        ("{'type': ['string', 'null'], 'maxLength': 1}", "'\\u00e4'", "'ab'", "it has 2 characters, and may have at most 1"),
        ("{'enum': [{'a': 1, 'b': 2}]}", "{'b': 2.0, 'a': 1e0}", "[]", "an array is not in the enum"),
        ("{'const': 0}", "-0.0", "false", "expected 0, and found false"),
        ("{'multipleOf': 0.01}", "19.99", "19.999", "19.999 is no multiple of 0.01"),
        ("{'multipleOf': 8}", "1e999999999999999999999", "1e2", "1e2 is no multiple of 8"),
        ("{'maximum': 9007199254740992}", "'a'", "9007199254740993", "9007199254740993 is above the maximum of 9007199254740992"),
        ("{'exclusiveMinimum': -1.5}", "-1.25", "-15e-1", "-15e-1 is not above -1.5"),
        ("{'maximum': 10, 'exclusiveMaximum': true}", "9.9", "10", "10 is not below 10"),
        ("{'pattern': '^\\\\d{2}[\\\\w-.]{$'}", "'12-{'", "'1\\u0663a{'", "\"1\u{663}a{\" does not match ^\\d{2}[\\w-.]{$"),
        ("{'type': 'string', 'format': 'password', 'contentEncoding': 'base64'}", "'b'", "1", "expected string, and found 1"),
        ("{'items': {'required': ['a']}}", "[{'a': 1}]", "[1, {}]", "[1].a: this required property is missing"),
        ("{'items': [{}], 'additionalItems': false}", "[1]", "[1, 2]", "[1]: the schema allows nothing here"),
        ("{@2020, 'prefixItems': [{}], 'items': {'type': 'null'}}", "[1, null]", "[1, 2]", "[1]: expected null, and found 2"),
        ("{'uniqueItems': true}", "[1, '1']", "[1, 1.0]", "[1]: it equals item 0, and items must be unique"),
        ("{'contains': {'const': 1}}", "[0, 1]", "[]", "it has 0 items that fit \"contains\", and needs at least 1"),
        ("{'patternProperties': {'^x': {}}, 'additionalProperties': false}", "{'xa': 1}", "{'a': 1}", "a: the schema allows nothing here"),
        ("{'dependencies': {'a': ['b']}}", "{'b': 1}", "{'a': 1}", "b: this required property is missing"),
        ("{'propertyNames': {'minLength': 2}}", "{'ab': 1}", "{'a': 1}", "a: it has 1 characters, and needs at least 2"),
        ("{'oneOf': [{'minimum': 1}, {'maximum': 2}]}", "3", "1", "the value fits 2 schemas of a oneOf, and may fit only one"),
        ("{'not': {'type': 'null'}}", "1", "null", "the schema rules out null with \"not\""),
        ("{'if': {'type': 'null'}, 'else': {'const': 1}}", "null", "2", "expected 1, and found 2"),
        ("{'properties': {'a': {'$ref': '#'}}, 'type': 'object'}", "{'a': {}}", "{'a': {'a': 1}}", "a.a: expected object, and found 1"),
        ("{'$ref': '#/$defs/a~1b%20', 'type': 'null', 'definitions': {'a/b ': {'const': 1}}}", "1", "null", "expected 1, and found null"),
        (
            "{@2020, 'anyOf': [{'properties': {'a': {'const': 1}}}, {}], 'unevaluatedProperties': false}",
            "{'a': 1}", "{'a': 2}", "a: the schema allows nothing here",
        ),
        (
            "{@2020, 'anyOf': [{'allOf': [{'properties': {'a': {}}}, false]}, {}], 'unevaluatedProperties': false}",
            "{}", "{'a': 1}", "a: the schema allows nothing here",
        ),
        (
            "{@2020, '$ref': 'list', '$defs': {'item': {'$dynamicAnchor': 'item', 'type': 'null'},
              'list': {'$id': 'list', 'items': {'$dynamicRef': '#item'}, '$defs': {'any': {'$dynamicAnchor': 'item'}}}}}",
            "[null]", "[1]", "[0]: expected null, and found 1",
        ),
    ];
    for (text, good, bad, reason) in cases {
        assert_eq!(
            [fault(&schema(text), good), fault(&schema(text), bad)],
            ["", reason],
            "{text}"
        );
    }
}

#[test]
fn decoding_asks_only_for_json_and_encoding_also_for_the_schema() {
    let (schema, mut out) = (schema("{'required': ['a']}"), Vec::new());
    schema.decode(&[], b"{ \"b\": 1.50 }", &mut out).unwrap();
    assert!(schema.encode(&[], "{\"b\": 1}", &mut out).is_err());
    schema
        .encode(&[], "{\"b\": 1, \"a\": 2}", &mut out)
        .unwrap();
    assert_eq!(out, b"{\"b\":1.50}{\"b\":1,\"a\":2}");
    assert_eq!(
        schema.validate(&[], b"\"\xff\"").unwrap_err().to_string(),
        "byte 1 is not UTF-8"
    );
}

#[test]
fn a_reference_is_found_by_its_name_its_uri_or_its_id() {
    let imports = [
        (
            "common/id.json",
            "{'definitions': {'id': {'$anchor': 'id', 'type': 'integer'}}}",
        ),
        ("common/user.json", "{'$ref': 'id.json#/definitions/id'}"),
        ("other", "{'$id': 'urn:example:other', 'type': 'integer'}"),
    ];
    for id in ["", "'$id': 'https://example.com/shop/order.json',"] {
        for reference in [
            "common/user.json",
            "./a/../common/id.json#id",
            "other",
            "urn:example:other#",
        ] {
            let order = parse(
                &format!("{{{id} 'items': {{'$ref': '{reference}'}}}}"),
                &imports,
                Rules::New,
            )
            .unwrap();
            assert_eq!(
                fault(&order, "[1, null]"),
                "[1]: expected integer, and found null"
            );
        }
    }
}

#[test]
fn a_stored_schema_may_break_rules_that_a_new_one_may_not() {
    let nowhere = "leads to no part of the schema or its references. Nothing is fetched: register another schema, and add a reference with its name";
    #[rustfmt::skip]
    let cases = [
        ("{'items': {'$ref': 'http://127.0.0.1:1/a.json'}}", &*format!("#/items/$ref: \"http://127.0.0.1:1/a.json\" {nowhere}")),
        ("{'$ref': 'file:///a.json'}", &format!("#/$ref: \"file:///a.json\" {nowhere}")),
        ("{'type': ['array', 'int']}", "#/type/1: \"int\" is none of array, boolean, integer, null, number, object, string"),
        ("{'properties': {'a': 'string'}}", "#/properties/a: expected a schema, and found \"string\""),
        ("{'required': true}", "#/required: expected an array of names, and found true"),
        ("{'multipleOf': 0}", "#/multipleOf: expected a number above 0 of up to 36 digits, and found 0"),
    ];
    for (text, reason) in cases {
        assert_eq!(parse(text, &[], Rules::New).unwrap_err().0, reason);
        let stored = parse(text, &[], Rules::Stored).unwrap();
        stored.encode(&[], "[1]", &mut Vec::new()).unwrap();
    }
    assert!(parse("[]", &[], Rules::Stored).is_err());
    assert!(
        parse(&"{'items':".repeat(10_000), &[], Rules::Stored)
            .unwrap_err()
            .0
            .ends_with("too many levels")
    );
}

#[test]
fn a_schema_that_asks_for_endless_work_ends_at_the_budget() {
    #[rustfmt::skip]
    let cases = [
        (schema("{'$ref': '#'}"), "1"),
        (schema("{'not': {'anyOf': [{'if': {'$ref': '#'}}]}}"), "1"),
        (schema("{'dependencies': {'a': {'$ref': '#'}}}"), "{\"a\": 1}"),
        (chain(64, "{'allOf': [NEXT, {'allOf': [NEXT]}]}", "{}"), "1"),
        (chain(64, "{'anyOf': [NEXT, {'allOf': [NEXT]}]}", "false"), "1"),
        (schema("{}"), &format!("{}{}", "[".repeat(65), "]".repeat(65))),
    ];
    for (schema, value) in cases {
        assert!(
            schema
                .validate(&[], value.as_bytes())
                .unwrap_err()
                .is_over_budget(),
            "{}",
            schema.text()
        );
    }
}

#[test]
fn what_can_not_be_checked_fails_validation_and_is_encoded() {
    #[rustfmt::skip]
    let around = [
        ("{'not': PART}", "'a'", ""),
        ("{'not': {'not': PART}}", "'a'", ""),
        ("{'oneOf': [PART, {'type': 'string'}]}", "'a'", ""),
        ("{'if': PART, 'then': false}", "'a'", ""),
        ("{'if': PART, 'else': false}", "'a'", ""),
        ("{@2020, 'contains': PART, 'maxContains': 1}", "['a', 'b']", ""),
        ("{'if': PART, 'then': false, 'else': false}", "'a'", "the schema allows nothing here"),
        ("{'oneOf': [PART, {}, true]}", "'a'", "the value fits 2 schemas of a oneOf, and may fit only one"),
        ("{'not': {'anyOf': [{'allOf': [PART, false]}, {}]}}", "'a'", "the schema rules out \"a\" with \"not\""),
    ];
    for part in [
        "{'format': 'iri'}",
        "{'pattern': '^(?!a)'}",
        "{'pattern': '(b)\\\\1'}",
        "{'$ref': 'http://json-schema.org/draft-07/schema#'}",
    ] {
        for (text, value, reason) in around {
            let text = text.replace("PART", part);
            let (schema, has_doubt) = (schema(&text), reason.is_empty());
            let reason = if has_doubt {
                "validation can not check"
            } else {
                reason
            };
            assert!(fault(&schema, value).starts_with(reason), "{text}");
            let encoded = schema.encode(&[], &json(value), &mut Vec::new());
            assert_eq!(encoded.is_ok(), has_doubt, "{text}");
        }
    }
    let slow = schema("{'pattern': '^[a-z]{1,5500}$'}");
    let long = fault(&slow, &format!("'{}'", "a".repeat(5_500)));
    assert!(long.starts_with("validation can not check the pattern"));
    assert_eq!(fault(&slow, "'a'"), "");
}

#[test]
fn a_string_has_its_format() {
    #[rustfmt::skip]
    let cases: [(&str, &[&str], &[&str]); 13] = [
        ("date", &["2024-02-29"], &["2023-02-29", "2024-2-9"]),
        ("time", &["23:59:60Z", "10:00:00.123456-02:30"], &["10:00:00", "24:00:00Z"]),
        ("date-time", &["2026-12-24T10:00:00Z", "2026-12-24t10:00:00.5z"], &["2026-12-24T10:00:00", "2026-12-24"]),
        ("duration", &["P1Y2DT3M", "PT0.5S", "P2W"], &["P", "P1DT", "P1H"]),
        ("email", &["a.b+c@example.com", "a@[127.0.0.1]", "a@[IPv6:::1]"], &["admin", "a..b@example.com", "a@-"]),
        ("hostname", &["a-1.example", "a"], &["", "a_b", "-a"]),
        ("ipv4", &["10.0.0.1"], &["10.0.0.256", "10.0.1"]),
        ("ipv6", &["::1"], &[":::1"]),
        ("uri", &["https://u:p@[::1]:8/a//b?c=%20#d", "urn:a:b", "file:///a"], &["/a", "http://a b", "http://a/%zz"]),
        ("uri-reference", &["", "../a:b#c", "//a", "/", "a:b"], &["a b", "#a#b", "1:b"]),
        ("uuid", &["2EB8AA08-aa98-11ea-b4aa-73b441d16380"], &["2eb8aa08aa9811eab4aa73b441d16380"]),
        ("json-pointer", &["", "/a~1b/0"], &["a", "/~2"]),
        ("relative-json-pointer", &["0#", "12/a"], &["/a", "01"]),
    ];
    for (name, good, bad) in cases {
        let schema = schema(&format!("{{'format': '{name}'}}"));
        let passes = |text: &str| fault(&schema, &format!("'{text}'")).is_empty();
        good.iter().for_each(|it| assert!(passes(it), "{it}"));
        bad.iter().for_each(|it| assert!(!passes(it), "{it}"));
        assert_eq!(fault(&schema, "1"), "");
    }
}

#[test]
fn classes_mean_what_they_do_in_ecmascript() {
    // Some of these are no new schemas, but earlier releases have stored them.
    let schema = |text: &str| parse(text, &[], Rules::Stored).unwrap();
    for (pattern, good, bad) in [
        (r"^[+-\\d]+$", "-1+", "A"),
        (r"^[+--]+$", "+,-", "A"),
        (r"^[--/]+$", "-./", "A"),
        (r"^[^]*[a]$", r"\na", "b"),
        (r"^(a|[]|[b])$", "b", "]"),
        (r"^\\S$", r"\u0085", r"\ufeff"),
    ] {
        let schema = schema(&format!("{{'pattern': '{pattern}'}}"));
        let passes = |text| fault(&schema, &format!("'{text}'")).is_empty();
        assert_eq!([passes(good), passes(bad)], [true, false], "{pattern}");
    }
}

#[test]
fn a_dialect_can_leave_out_the_keywords_that_validate() {
    let text = "{'$schema': 'urn:mine', 'properties': {'a': {'minimum': 5}, 'b': false}}";
    let dialect =
        "{'$vocabulary': {'https://json-schema.org/draft/2020-12/vocab/applicator': true}}";
    let schema = parse(text, &[("urn:mine", dialect)], Rules::New).unwrap();
    assert_eq!(
        fault(&schema, "{'a': 1, 'b': 1}"),
        "b: the schema allows nothing here"
    );
}

#[test]
fn half_of_a_surrogate_pair_is_read_and_not_written() {
    let (schema, mut out) = (schema("{'maxLength': 2}"), Vec::new());
    let text = r#""\ud83d\u0041""#;
    schema.validate(&[], text.as_bytes()).unwrap();
    schema.decode(&[], text.as_bytes(), &mut out).unwrap();
    assert_eq!(out, "\"\u{fffd}A\"".as_bytes());
    assert!(schema.encode(&[], text, &mut out).is_err());
}

#[test]
fn a_payload_of_too_many_values_for_a_tree_is_still_decoded() {
    let (schema, mut out) = (schema("{}"), Vec::new());
    let payload = format!("[{}0]", "0,".repeat(250_000)).into_bytes();
    assert!(schema.validate(&[], &payload).unwrap_err().is_over_budget());
    schema.decode(&[], &payload, &mut out).unwrap();
    assert!(out == payload);
}
