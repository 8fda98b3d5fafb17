//! The REST API, request by request.

use super::*;

fn text(schema: &str) -> Value {
    json!({"schema": schema})
}

#[test]
fn reads_and_refusals_make_no_topic() {
    let mut registry = Registry::default();
    registry.check(
        r#"GET /subjects => []
        GET /config => {"compatibilityLevel": "BACKWARD"}
        GET /mode => {"mode": "READWRITE"}
        GET /contexts => ["."]
        GET /associations/resources/-/orders?resourceType=topic => []
        POST /associations {} => error 404
        GET /exporters => error 404
        PUT /subjects => error 405
        GET /subjects/%ff/versions => error 400
        GET /subjects?limit=x => error 400
        GET /schemas/ids/1 => error 40403
        GET /schemas/ids/x => error 404
        GET /schemas/guids/x => error 40403
        GET /subjects/a/versions => error 40401
        GET /subjects/a/versions/0 => error 42202
        DELETE /subjects/a => error 40401
        POST /subjects/a/versions => error 400
        POST /subjects/a/versions {} => error 42201
        POST /subjects/a/versions {"schema": "{"} => error 42201
        POST /subjects/a/versions {"schema": "\"int\"", "schemaType": "XML"} => error 42201
        POST /subjects/a%0a/versions {"schema": "\"int\""} => error 42208
        POST /subjects/:.a:/versions {"schema": "\"int\""} => error 42208
        PUT /config {"compatibility": "SIDEWAYS"} => error 42203
        PUT /mode {"mode": "FORWARD"} => error 42204"#,
    );
    assert!(!registry.log.exists);
}

#[test]
fn a_schema_is_stored_as_confluent_stores_it() {
    let mut registry = Registry::default();
    let answer = registry.send(
        "POST /subjects/shop%2Fa/versions",
        &text(r#" {"type": "string"} "#),
    );
    let expected = json!({
        "subject": "shop/a", "version": 1, "id": 1, "schemaType": "AVRO", "schema": "\"string\"", "ts": NOW_MS, "deleted": false,
        "guid": "095d71cf-1255-6b9d-5e33-0ad575b3df5d",
    });
    assert_eq!(answer.as_ref(), Ok(&expected));
    for path in [
        "subjects/shop%2Fa/versions/latest",
        "schemas/ids/1",
        "schemas/guids/095d71cf-1255-6b9d-5e33-0ad575b3df5d",
    ] {
        assert_eq!(
            registry.ask(&format!("GET /{path}")).as_ref(),
            Ok(&expected)
        );
    }
    assert_eq!(
        registry.ask("GET /schemas/ids/1/schema"),
        Ok(json!("string"))
    );
    let Record { key, value } = &registry.log.batches[0][0].1;
    assert_eq!(
        key,
        r#"{"keytype":"SCHEMA","subject":"shop/a","version":1,"magic":1}"#
    );
    let stored = r#"{"subject":"shop/a","version":1,"id":1,"schemaType":"AVRO","schema":"\"string\"","deleted":false}"#;
    assert_eq!(value.as_ref().unwrap(), stored);
}

#[test]
fn a_schema_has_one_id_in_its_context_and_one_version_in_its_subject() {
    let mut registry = Registry::default();
    for (subject, fields, expected) in [
        ("a", 1, (1, 1)),
        ("a", 2, (2, 2)),
        ("a", 1, (1, 1)),
        ("b", 2, (2, 1)),
        (":.:b", 2, (2, 1)),
        (":.prod:c", 2, (1, 1)),
    ] {
        assert_eq!(registry.register(subject, &order(fields)), Ok(expected));
    }
    assert_eq!(registry.log.batches.len(), 4);
    registry.check(
        r#"GET /subjects => [":.prod:c", "a", "b"]
        GET /subjects?subjectPrefix=&offset=1&limit=1 => ["b"]
        GET /contexts/.prod/subjects => [":.prod:c"]
        GET /contexts => [".", ".prod"]
        GET /schemas/ids/2/subjects => ["a", "b"]
        GET /schemas/ids/1/versions => [{"subject": "a", "version": 1}]
        GET /schemas/ids/1/subjects?subject=c => [":.prod:c"]
        GET /schemas/ids/1/subjects?subject=:.prod: => [":.prod:c"]
        GET /contexts/prod/schemas/ids/1/subjects => [":.prod:c"]
        GET /schemas/ids/2?subject=:.prod:c => error 40403
        GET /subjects/a/versions/3 => error 40402
        DELETE /contexts/.prod => error 42211
        DELETE /subjects/:.prod:c => [1]
        DELETE /contexts/.prod/subjects/c?permanent=true => [1]
        DELETE /contexts/.prod => ""
        GET /contexts => ["."]"#,
    );
    assert_eq!(
        registry.send("POST /subjects/b", &order(2)).unwrap()["id"],
        2
    );
    assert_eq!(registry.send("POST /subjects/b", &order(1)), Err(40403));
    assert_eq!(registry.send("POST /subjects/d", &order(1)), Err(40401));
    assert_eq!(
        registry
            .ask("GET /schemas?latestOnly=true")
            .unwrap()
            .as_array()
            .unwrap()
            .len(),
        2
    );
}

#[test]
fn the_narrowest_level_decides_what_may_follow() {
    let mut registry = Registry::default();
    registry.register("a", &text("\"long\"")).unwrap();
    assert_eq!(registry.register("a", &text("\"int\"")), Err(40901));
    registry.check(
        r#"POST /compatibility/subjects/a/versions/latest {"schema": "\"int\""} => {"is_compatible": false}
        POST /compatibility/subjects/a/versions {"schema": "\"double\""} => {"is_compatible": true}
        POST /compatibility/subjects/b/versions/latest {"schema": "\"int\""} => {"is_compatible": true}
        POST /compatibility/subjects/a/versions/2 {"schema": "\"int\""} => error 40402
        POST /compatibility/subjects/a/versions/1 {"schema": "\"nothing\""} => error 42201
        GET /config/a => error 40408
        PUT /config {"compatibility": "forward"} => {"compatibility": "FORWARD"}
        GET /config/a?defaultToGlobal=true => {"compatibilityLevel": "FORWARD"}
        GET /config/:.prod:a?defaultToGlobal=true => {"compatibilityLevel": "BACKWARD"}
        PUT /config/a {"normalize": true} => {"normalize": true}"#,
    );
    assert_eq!(registry.register("a", &text("\"int\"")), Ok((2, 2)));
    registry.check(
        r#"PUT /config/a {"compatibility": "BACKWARD_TRANSITIVE", "normalize": null} => {"compatibility": "BACKWARD_TRANSITIVE"}"#,
    );
    // It reads version 2, and not version 1.
    let union = text(r#"["null", "int"]"#);
    let refusal = registry
        .decision("POST /subjects/a/versions", &union)
        .answer;
    assert!(String::from_utf8_lossy(&refusal.body).contains("oldSchemaVersion: 1"));
    registry.check(
        r#"PUT /config/a {"compatibility": "BACKWARD"} => {"compatibility": "BACKWARD"}
        POST /compatibility/subjects/a/versions {"schema": "[\"null\", \"int\"]"} => {"is_compatible": true}
        DELETE /config/a => {"compatibilityLevel": "BACKWARD"}
        DELETE /config/a => error 40401
        PUT /config/other {"alias": "a"} => {"alias": "a"}
        GET /subjects/other/versions => [1, 2]"#,
    );
}

#[test]
fn deletion_is_soft_first_and_frees_no_id() {
    let mut registry = Registry::default();
    (1..=3).for_each(|fields| _ = registry.register("a", &order(fields)).unwrap());
    registry.check(
        r#"DELETE /subjects/a/versions/3?permanent=true => error 40407
        DELETE /subjects/a/versions/latest => 3
        DELETE /subjects/a/versions/3 => error 40406
        GET /subjects/a/versions => [1, 2]
        GET /subjects/a/versions?deletedOnly=true => [3]
        GET /subjects/a/versions?deletedAsNegative=true => [1, 2, -3]
        GET /subjects/a/versions/3 => error 40402
        GET /schemas/ids/3/subjects => []
        GET /schemas/ids/3/subjects?deleted=true => ["a"]"#,
    );
    assert_eq!(registry.ask("GET /schemas/ids/3").unwrap()["deleted"], true);
    assert_eq!(registry.register("a", &order(3)), Ok((3, 4)));
    registry.check(
        r#"GET /subjects/a/versions?deleted=true => [1, 2, 4]
        PUT /config/a {"compatibility": "NONE"} => {"compatibility": "NONE"}
        DELETE /subjects/a?permanent=true => error 40405
        DELETE /subjects/a => [1, 2, 4]
        DELETE /subjects/a => error 40404
        GET /subjects => []
        GET /subjects?deletedOnly=true => ["a"]
        DELETE /subjects/a?permanent=true => [1, 2, 4]
        GET /schemas/ids/3 => error 40403
        GET /config/a => error 40408"#,
    );
    registry.log.compact(i64::MAX, i64::MAX);
    registry.replica = Replica::default();
    assert_eq!(registry.register("a", &order(5)), Ok((4, 1)));
}

#[test]
fn a_version_stays_while_another_refers_to_it() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("p", &parcel("o", 1)), Err(42201));
    registry.register("o", &order(1)).unwrap();
    assert_eq!(registry.register("p", &parcel("o", -1)), Ok((2, 1)));
    assert_eq!(registry.register("p", &parcel("o", 1)), Ok((2, 1)));
    assert_eq!(registry.register(":.prod:p", &parcel("o", 1)), Err(42201));
    registry.check(
        "GET /subjects/o/versions/1/referencedby => [2]
        DELETE /subjects/o/versions/1 => error 42206
        DELETE /subjects/o => error 42206
        DELETE /subjects/p => [1]
        DELETE /subjects/o => [1]
        DELETE /subjects/o?permanent=true => error 42206",
    );
    assert_eq!(registry.register("q", &parcel("o", 1)), Err(42201));
    let image = &registry.replica.image;
    assert!(image.schema(image.version("p", 1).unwrap()).is_ok());
}

#[test]
fn an_import_keeps_id_version_and_text_and_overwrites_nothing() {
    let mut registry = Registry::default();
    let wrong_default = r#"{"type": "record", "name": "A", "fields": [{"name": "a", "type": "int", "default": "x"}]}"#;
    let old = |id, version| json!({"schema": wrong_default, "id": id, "version": version});
    assert_eq!(registry.register("a", &text(wrong_default)), Err(42201));
    assert_eq!(registry.register("a", &old(70, 5)), Err(42205));
    registry.register("b", &order(1)).unwrap();
    registry.check(
        r#"PUT /mode {"mode": "IMPORT"} => error 42205
        PUT /mode/a {"mode": "import"} => {"mode": "IMPORT"}"#,
    );
    assert_eq!(registry.register("a", &order(1)), Err(42205));
    assert_eq!(registry.register("a", &old(1, 5)), Err(42205));
    assert_eq!(registry.register("a", &old(70, 5)), Ok((70, 5)));
    assert_eq!(registry.register("a", &old(70, 5)), Ok((70, 5)));
    assert_eq!(registry.register("a", &old(71, 5)), Err(42205));
    assert_eq!(
        registry.ask("GET /schemas/ids/70").unwrap()["schema"],
        wrong_default
    );
    registry.check(r#"DELETE /mode/a => {"mode": "IMPORT"}"#);
    // Its producers go on.
    assert_eq!(registry.register("a", &text(wrong_default)), Ok((70, 5)));
    assert_eq!(registry.register("b", &order(2)), Ok((71, 2)));
}

#[test]
fn what_is_registered_already_passes_where_nothing_can_be_written() {
    let mut registry = Registry::default();
    registry.register("a", &order(1)).unwrap();
    let refuses_writes = |registry: &mut Registry| {
        assert_eq!(registry.register("a", &order(1)), Ok((1, 1)));
        assert_eq!(registry.register("a", &order(2)), Err(42205));
        registry.check(
            r#"DELETE /subjects/a => error 42205
            PUT /config/a {"compatibility": "NONE"} => error 42205"#,
        );
    };
    registry.check(r#"PUT /mode {"mode": "READONLY"} => {"mode": "READONLY"}"#);
    refuses_writes(&mut registry);
    registry.check(
        r#"PUT /mode/a {"mode": "READWRITE"} => {"mode": "READWRITE"}
        GET /mode/a?defaultToGlobal=true => {"mode": "READWRITE"}
        PUT /mode {"mode": "READONLY_OVERRIDE"} => {"mode": "READONLY_OVERRIDE"}"#,
    );
    refuses_writes(&mut registry);
    registry.check(
        r#"DELETE /mode?recursive=true => {"mode": "READONLY_OVERRIDE"}
        GET /mode/a => error 40409"#,
    );
    registry.log.obstacle = Some("a mirror".to_owned());
    refuses_writes(&mut registry);
}

#[test]
fn metadata_and_rules_pass_to_the_next_version_and_divide_it_into_groups() {
    let mut registry = Registry::default();
    let major = |body, major| {
        with(
            body,
            &json!({"metadata": {"properties": {"major": major}, "tags": null}}),
        )
    };
    let rule = json!({"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true", "disabled": false});
    let rules = json!({"ruleSet": {"domainRules": [rule]}});
    assert_eq!(
        registry.register("a", &with(major(order(1), "1"), &rules)),
        Ok((1, 1))
    );
    assert_eq!(registry.register("a", &order(1)), Ok((1, 1)));
    assert_eq!(registry.register("b", &order(1)), Ok((2, 1)));
    let second = registry
        .send("POST /subjects/a/versions", &order(2))
        .unwrap();
    assert_eq!(second["metadata"], json!({"properties": {"major": "1"}}));
    assert_eq!(second["ruleSet"], rules["ruleSet"]);
    assert_eq!(
        registry.register("a", &major(text("\"int\""), "2")),
        Err(40901)
    );
    registry.check(
        r#"PUT /config/a {"compatibilityGroup": "major"} => {"compatibilityGroup": "major"}"#,
    );
    assert_eq!(
        registry.register("a", &major(text("\"int\""), "2")),
        Ok((4, 3))
    );
    assert_eq!(
        registry
            .ask("GET /subjects/a/metadata?key=major&value=1")
            .unwrap()["version"],
        2
    );
    let twice = json!({"ruleSet": {"domainRules": [rule, rule]}});
    assert_eq!(registry.register("c", &with(order(1), &twice)), Err(42210));
    assert_eq!(
        registry.register("b", &with(order(2), &json!({"version": 3}))),
        Err(42201)
    );
    assert_eq!(
        registry.register("b", &with(order(2), &json!({"version": 2}))),
        Ok((5, 2))
    );
    assert_eq!(registry.register("b", &order(2)), Ok((5, 2)));
}

#[test]
fn a_change_of_meaning_passes_with_a_warning() {
    let mut registry = Registry::default();
    let time = |unit| avro(&json!({"type": "long", "logicalType": unit}));
    registry.register("a", &time("timestamp-millis")).unwrap();
    let checked = registry.send(
        "POST /compatibility/subjects/a/versions?verbose=true",
        &time("timestamp-micros"),
    );
    assert_eq!(checked.unwrap()["warnings"].as_array().unwrap().len(), 1);
    let decision = registry.decision("POST /subjects/a/versions", &time("timestamp-micros"));
    assert_eq!((decision.answer.status, decision.warnings.len()), (200, 1));
}
