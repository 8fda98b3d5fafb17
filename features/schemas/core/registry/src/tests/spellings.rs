//! Which texts find a version that was stored with another text.

use super::*;

fn protobuf(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

fn record(name: &str, field: &Value) -> Value {
    json!({"type": "record", "name": name, "fields": [with(json!({"name": "f"}), field)]})
}

fn referring(schema: &Value, names: &[&str]) -> Value {
    let references = names
        .iter()
        .map(|it| json!({"name": it, "subject": it, "version": 1}));
    with(
        avro(schema),
        &json!({"references": Vec::from_iter(references)}),
    )
}

/// The version that a lookup in the subject `s` finds. A registration has to give the same.
fn found(registry: &mut Registry, query: &str, body: &Value) -> Result<i64, i64> {
    let found = registry.send(&format!("POST /subjects/s{query}"), body)?;
    let registered = registry.send(&format!("POST /subjects/s/versions{query}"), body);
    assert_eq!(registered.as_ref(), Ok(&found));
    Ok(found["version"].as_i64().unwrap())
}

#[test]
fn a_schema_with_its_references_written_out_finds_its_version() {
    let mut registry = Registry::default();
    let around = |name, inner: Value| record(name, &json!({"type": inner}));
    let written_out = |leaf| avro(&around("p.P", around("b.B", around("a.A", leaf))));
    for (subject, body) in [
        ("a.A", avro(&around("a.A", json!("int")))),
        ("b.B", referring(&around("b.B", json!("a.A")), &["a.A"])),
        ("s", referring(&around("p.P", json!("b.B")), &["b.B"])),
    ] {
        registry.register(subject, &body).unwrap();
    }
    registry.check(r#"PUT /mode/s {"mode": "READONLY"} => {"mode": "READONLY"}"#);
    for query in ["", "?normalize=true"] {
        assert_eq!(
            found(&mut registry, query, &written_out(json!("int"))),
            Ok(1)
        );
        assert_eq!(
            found(&mut registry, query, &written_out(json!("long"))),
            Err(40403)
        );
    }
}

#[test]
fn what_confluent_normalizes_away_makes_no_version_and_each_stored_spelling_keeps_its_own() {
    let aliases = |symbols| {
        protobuf(&format!(
            "enum E {{ option allow_alias = true; {symbols} }}"
        ))
    };
    let doubles = |default| {
        avro(&record(
            "R",
            &json!({"type": {"type": "array", "items": "double"}, "default": [default]}),
        ))
    };
    let (plain, both) = (record("R", &json!({"type": "int"})), json!(["A", "B"]));
    for (stored, sent) in [
        (
            protobuf("enum E { Z = 0; A = 1; B = 2; }"),
            protobuf("enum E { Z = 0; B = 2; A = 1; }"),
        ),
        (
            protobuf("syntax = 'proto3'; message M { enum E { N = -1; Z = 0; } }"),
            protobuf("syntax = 'proto3'; message M { enum E { Z = 0; N = -1; } }"),
        ),
        (aliases("A = 0; Z = 0;"), aliases("Z = 0; A = 0;")),
        (
            protobuf("option (a) = { x: 1, y: 'v' }; option (b) = 2;"),
            protobuf("option (b) = 2.0; option (a) = { y: ['v'] z: [] x: 1 };"),
        ),
        (
            avro(&plain),
            avro(&with(plain.clone(), &json!({"type": "error"}))),
        ),
        (doubles(json!(1.0)), doubles(json!(1))),
        (referring(&both, &["A", "B"]), referring(&both, &["B", "A"])),
    ] {
        let mut registry = Registry::default();
        for name in ["A", "B"] {
            registry
                .register(name, &avro(&record(name, &json!({"type": "int"}))))
                .unwrap();
        }
        registry.register("s", &stored).unwrap();
        assert_eq!(
            found(&mut registry, "?normalize=true", &sent),
            Ok(1),
            "{sent}"
        );
        assert_eq!(registry.register("s", &sent), Ok((4, 2)), "{sent}");
        for query in ["", "?normalize=true"] {
            let versions = [&stored, &sent].map(|it| found(&mut registry, query, it));
            assert_eq!(versions, [Ok(1), Ok(2)], "{sent}");
        }
    }
}

#[test]
fn other_numbers_and_other_options_are_another_schema() {
    for (stored, sent) in [
        ("enum E { A = 1; B = 2; }", "enum E { B = 1; A = 2; }"),
        ("option (a) = { x: [1, 2] };", "option (a) = { x: [2, 1] };"),
    ] {
        let mut registry = Registry::default();
        registry.register("s", &protobuf(stored)).unwrap();
        assert_eq!(
            found(&mut registry, "?normalize=true", &protobuf(sent)),
            Err(40403)
        );
    }
}
