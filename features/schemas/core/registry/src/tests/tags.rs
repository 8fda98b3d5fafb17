//! Tags of schemas, and the other forms of a text.

use super::*;

const AVRO: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"pay","type":["null",
    {"type":"record","name":"Pay","fields":[{"name":"card","type":"string"}]}]}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; package shop; message Order { map<string, Pay> pay = 1;
    message Pay { oneof by { string card = 1 [(confluent.field_meta).doc = "kept"]; } } }"#;
const JSON: &str = r#"{"type":"object","properties":{"pay":{"oneOf":[
    {"type":"object","properties":{"card":{"type":"string"}}},{"type":"null"}]}}}"#;
const IN_JSON: &str = r#""type":"string","confluent:tags":["PII","PCI"]"#;
const IN_PROTOBUF: &str = r#"[(confluent.field_meta) = { doc: "kept", tags: ["PII", "PCI"] }]"#;
/// Each with a text, the paths of a record and of a field, another path of that field, and its printed tags.
const FORMATS: [(&str, &str, [&str; 3], &str); 3] = [
    (
        "AVRO",
        AVRO,
        ["shop.Order", "shop.Pay.card", "Pay.card"],
        IN_JSON,
    ),
    (
        "PROTOBUF",
        PROTOBUF,
        ["Order", "Order.Pay.card", ".Order.Pay.by.card"],
        IN_PROTOBUF,
    ),
    (
        "JSON",
        JSON,
        [
            "object",
            "object.pay.oneof.1.object.card",
            "allof.1.object.pay.oneof.1.object.card",
        ],
        IN_JSON,
    ),
];

fn tags(kind: &str, path: &str, tags: &[&str]) -> Value {
    json!({"schemaEntity": {"entityPath": path, "entityType": kind}, "tags": tags})
}

fn latest(registry: &mut Registry, query: &str) -> Value {
    registry
        .ask(&format!("GET /subjects/s/versions/latest?{query}"))
        .unwrap()
}

#[test]
fn tags_are_added_found_propagated_and_removed_in_each_format() {
    for (format, text, [record, field, alias], printed) in FORMATS {
        let registry = &mut Registry::default();
        let body = |text: &str, more| with(json!({"schemaType": format, "schema": text}), &more);
        let of_field = |path| tags("sr_field", path, &["PII", "PCI"]);
        let of_record = tags("sr_record", record, &["OWN"]);
        let all = json!([of_record, of_field(field)]);
        registry.check(r#"PUT /config {"compatibility": "NONE"} => {"compatibility": "NONE"}"#);
        assert_eq!(registry.register("s", &body(text, json!({}))), Ok((1, 1)));
        let adding = body(
            text,
            json!({"schemaTagsToAdd": [of_field(alias), of_record]}),
        );
        for _ in 0..2 {
            assert_eq!(registry.register("s", &adding), Ok((2, 2)), "{format}");
        }
        let shown = latest(registry, "findTags=PII&findTags=other");
        assert!(
            shown["schema"].as_str().unwrap().contains(printed),
            "{shown}"
        );
        assert_eq!(shown["schemaTags"], json!([of_field(field)]));

        let next = |old, new| {
            body(
                &text.replace(old, new),
                json!({"propagateSchemaTags": true}),
            )
        };
        assert_eq!(registry.register("s", &next("card", "renamed")), Err(42201));
        let other_type = if format == "PROTOBUF" {
            "bool"
        } else {
            "boolean"
        };
        assert_eq!(
            registry.register("s", &next("string", other_type)),
            Ok((3, 3))
        );
        assert_eq!(latest(registry, "findTags=*")["schemaTags"], all);

        let removed = registry
            .send(
                "POST /subjects/s/versions/2/tags",
                &json!({"tagsToRemove": all}),
            )
            .unwrap();
        assert_eq!(removed["metadata"]["properties"]["confluent:version"], "4");
        assert!(!removed["schema"].as_str().unwrap().contains("tags"));
        let wrong = body(text, json!({"schemaTagsToRemove": [of_field("nothing")]}));
        assert_eq!(registry.register("s", &wrong), Err(42201));
    }
}

#[test]
fn the_route_for_tags_changes_rules_and_is_checked_as_a_registration() {
    let mut registry = Registry::default();
    let rules = |names: [&str; 2]| json!({"domainRules": names.map(|it| json!({"name": it, "disabled": false}))});
    registry
        .register("s", &with(order(1), &json!({"ruleSet": rules(["a", "b"])})))
        .unwrap();
    let body =
        json!({"newVersion": 2, "rulesToMerge": rules(["c", "d"]), "rulesToRemove": ["a", "d"]});
    let line = "POST /subjects/s/versions/latest/tags";
    for acls in [vec![], vec![(Describe, Some("s"))]] {
        registry.acls = Acls(Some(acls));
        assert_eq!(registry.decision(line, &body).answer.status, 403);
    }
    registry.acls = Acls(None);
    assert_eq!(
        registry.send(line, &body).unwrap()["ruleSet"],
        rules(["b", "c"])
    );
    registry.check(
        r#"POST /subjects/s/versions/1/tags {"newVersion": 7} => error 42201
        POST /subjects/s/versions/1/tags {"ruleSet": {}, "rulesToRemove": []} => error 42210
        POST /subjects/s/versions/9/tags {} => error 40402
        POST /subjects/t/versions/1/tags {} => error 40401
        PUT /mode/s {"mode": "READONLY"} => {"mode": "READONLY"}
        POST /subjects/s/versions/1/tags {"rulesToRemove": ["b"]} => error 42205"#,
    );
}

#[test]
fn resolved_avro_has_the_types_and_the_tags_of_its_references() {
    let mut registry = Registry::default();
    let tagged = json!([tags("sr_field", "Order.f0", &["PII"])]);
    registry
        .register("o", &with(order(1), &json!({"schemaTagsToAdd": tagged})))
        .unwrap();
    registry.register("s", &parcel("o", 1)).unwrap();
    let resolved = registry.ask("GET /schemas/ids/2/schema?format=resolved");
    assert_eq!(
        resolved.unwrap()["fields"][0]["type"],
        registry.ask("GET /schemas/ids/1/schema").unwrap()
    );
    assert_eq!(latest(&mut registry, "findTags=PII")["schemaTags"], tagged);
    let again = with(parcel("o", 1), &json!({"propagateSchemaTags": true}));
    assert_eq!(registry.register("s", &again), Ok((2, 1)));
}

#[test]
fn protobuf_without_extensions_keeps_the_standard_options_and_confluents() {
    let mut registry = Registry::default();
    let kept = r#"deprecated = true, (confluent.field_meta).tags = "PII""#;
    let text = format!(
        "option (own) = 1; extend M {{ optional bool b = 5; }}
        message M {{ optional M m = 1 [(own).x = 1, {kept}]; extensions 5, 6; extend M {{ optional bool c = 6; }} }}"
    );
    registry
        .register("s", &json!({"schemaType": "PROTOBUF", "schema": text}))
        .unwrap();
    assert_eq!(
        latest(&mut registry, "format=ignore_extensions")["schema"],
        format!("syntax = \"proto2\";\n\nmessage M {{\n  optional M m = 1 [{kept}];\n}}\n")
    );
}
