//! What bounds memory and work.

use super::*;

/// A version of a subject, as another registry has written it.
fn stored(registry: &mut Registry, (subject, version): (&str, i32), id: i32, body: Value) {
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version});
    let value = with(
        body,
        &json!({"subject": subject, "version": version, "id": id}),
    );
    registry.log.push(vec![Record {
        key: key.to_string().into(),
        value: Some(value.to_string().into()),
    }]);
}

#[test]
fn a_list_counts_metadata_toward_its_limit() {
    let mut registry = Registry::default();
    let metadata = json!({"metadata": {"properties": {"k": "v".repeat(1_000_000)}}});
    stored(&mut registry, ("a", 1), 1, with(order(1), &metadata));
    registry.catch_up();
    let model = registry.replica.image.version("a", 1).unwrap().clone();
    for number in 2..40 {
        let version = crate::Version {
            number,
            ..model.clone()
        };
        registry.replica.image.insert(version);
    }
    assert!(registry.replica.image.bytes() < 2 << 20);
    assert_eq!(registry.ask("GET /schemas").err(), Some(413));
}

#[test]
fn a_check_does_not_parse_one_large_reference_for_each_of_many_versions() {
    let mut registry = Registry::default();
    let large = json!({"type": "fixed", "name": "Order", "size": 1, "doc": "x".repeat(1_000_000)});
    stored(&mut registry, ("large", 1), 1, avro(&large));
    for version in 1..=140 {
        stored(&mut registry, ("a", version), 2, parcel("large", 1));
    }
    let level = json!({"compatibility": "FULL_TRANSITIVE"});
    registry.send("PUT /config", &level).unwrap();
    let verdict = registry.send(
        "POST /compatibility/subjects/a/versions?verbose=true",
        &order(1),
    );
    assert!(verdict.unwrap().to_string().contains("delete old versions"));
}

#[test]
fn a_full_registry_takes_deletions_and_gives_their_memory_back() {
    let mut registry = Registry::default();
    registry.register("a", &order(50)).unwrap();
    registry.register("b", &order(50)).unwrap();
    let (image, readonly) = (&registry.replica.image, json!({"mode": "READONLY"}));
    for (line, body, status) in [
        ("POST /subjects/a/versions", &order(50), 200),
        ("POST /subjects/a/versions", &order(51), 422),
        ("PUT /mode/a", &readonly, 200),
        ("PUT /config/a", &json!({"alias": "x".repeat(2_000)}), 422),
        ("DELETE /subjects/a", &Value::Null, 200),
    ] {
        let request = request(line, body).unwrap();
        let decision = decided(image, &registry.acls, &request);
        let decision = decision.within(image.bytes(), image, &request);
        assert_eq!(decision.answer.status, status, "{line}");
    }
    registry.check(
        r#"PUT /config/a {"normalize": true} => {"normalize": true}
        PUT /mode/a {"mode": "READWRITE"} => {"mode": "READWRITE"}
        DELETE /subjects/a => [1]
        DELETE /subjects/a?permanent=true => [1]
        DELETE /subjects/b => [1]
        DELETE /subjects/b?permanent=true => [1]"#,
    );
    assert_eq!(registry.replica.image.bytes(), 0);
}
