//! What a request may look like, and that nothing in it is ignored.

use chronik_model::rng::Rng;
use chronik_protocol::own::registry::Call;
use serde_json::{Value, json};

use super::{Registry, order, parcel, request, with};
use crate::api::ROUTES;
use crate::{Definition, Request};

#[test]
fn the_latest_version_is_a_deleted_one_only_if_all_are() {
    let mut registry = Registry::default();
    for fields in 0..2 {
        registry.register("s", &order(fields)).unwrap();
    }
    for (deleted, latest) in [(2, 1), (1, 2)] {
        registry
            .ask(&format!("DELETE /subjects/s/versions/{deleted}"))
            .unwrap();
        let found = registry.ask("GET /subjects/s/versions/latest?deleted=true");
        assert_eq!(found.unwrap()["version"], latest);
    }
}

#[test]
fn a_number_that_stands_for_a_string_keeps_its_digits() {
    let body = r#"{"metadata": {"properties": {"release": 1.10}, "tags": []}}"#;
    let call = Call {
        method: "POST".to_owned(),
        path: "/subjects/s".to_owned(),
        body: format!("\u{feff}{body}").into(),
    };
    let read: Definition = Request::parse(&call).unwrap().body().unwrap();
    assert_eq!(read.property("release"), Some("1.10"));
}

#[test]
fn what_asks_for_nothing_passes_and_what_would_not_happen_is_refused() {
    let mut registry = Registry::default();
    let answer = registry
        .send("POST /subjects/s/versions", &order(0))
        .unwrap();
    let own = with(answer, &json!({"description": "ours", "ruleset": null}));
    assert_eq!(registry.register("s", &own), Ok((1, 1)));
    registry.check(
        r#"GET /subjects?deleted=False&deleted_only=False&limit=-1&_=17&normalize=true&format=None => ["s"]
        GET /subjects?deleted_only=True => []
        GET /associations/resources/a/b?resourceType=topic => []
        GET /schemas?aliases=true&subjectPrefix=t => []
        GET /schemas?resourceType=topic => error 400
        GET /schemas/ids/1?format=pretty => error 400
        GET /subjects/s/metadata?key=a => error 400
        DELETE /subjects/s?permanent=yes => error 400
        DELETE /subjects/s?dry_run=true => error 400
        POST /subjects/t/versions {"schema": "\"int\"", "compatibility": "NONE"} => error 422
        POST /subjects/t/versions {"schema": "\"int\"", "metadata": {"owner": "ann"}} => error 422
        PUT /config/t {"retention": "s"} => error 422
        PUT /config/t {"alias": "s"} => {"alias": "s"}
        GET /schemas?aliases=true => error 400
        PUT /config {"validateFields": true} => {"validateFields": true}
        POST /subjects/s/versions {"metadata": {"properties": {"confluent:reserved": "a"}}} => error 42205"#,
    );
}

#[test]
fn no_route_ignores_a_misspelled_parameter() {
    let mut rng = Rng::new(1);
    for route in ROUTES
        .iter()
        .filter(|it| !it.path.starts_with("associations"))
    {
        let line = format!("{} /{}", route.method, route.path.replace("{id}", "1"));
        for name in [
            "deleted",
            "normalize",
            "permanent",
            "contextPrefix",
            "latestOnly",
        ] {
            let code = |name: &str| {
                request(&format!("{line}?{name}=true"), &Value::Null)
                    .err()
                    .map(|it| it.code)
            };
            let wrong = misspelled(name, &mut rng);
            assert_eq!(
                (code(name), code(&wrong)),
                (None, Some(400)),
                "{line} {wrong}"
            );
        }
    }
}

#[test]
fn a_field_in_another_type_stores_the_same_and_a_misspelled_one_nothing() {
    let metadata =
        json!({"properties": {"A": "2", "B": "true"}, "tags": {"C": ["7"]}, "sensitive": ["E"]});
    let rule = json!({"name": "1", "kind": "CONDITION", "expr": "true", "params": {"D": "3"}, "disabled": true});
    let rules = json!({"domainRules": [rule]});
    let schema = with(
        parcel("o", 1),
        &json!({"schemaType": "AVRO", "version": 1, "metadata": metadata, "ruleSet": rules}),
    );
    let config = json!({"compatibility": "NONE", "normalize": true, "defaultMetadata": metadata, "overrideRuleSet": rules});
    for (line, body) in [
        ("POST /subjects/p/versions", schema),
        ("PUT /config/p", config),
    ] {
        let decide = |body: &Value| {
            let mut registry = Registry::default();
            registry.register("o", &order(0)).unwrap();
            let decision = registry.decision(line, body);
            (decision.answer.status, decision.records)
        };
        let (right, mut refused) = (decide(&body), 0);
        assert_eq!((right.0, right.1.len()), (200, 1));
        for seed in 0..100 {
            let mut is_wrong = false;
            let sent = varied(&body, &mut Rng::new(seed), &mut is_wrong);
            let expected = if is_wrong {
                (422, Vec::new())
            } else {
                right.clone()
            };
            assert_eq!(decide(&sent), expected, "seed {seed}: {sent}");
            refused += u32::from(is_wrong);
        }
        assert!((20..80).contains(&refused), "{refused}");
    }
}

/// Puts some scalars into quotes or out of them, and perhaps misspells one field. Names in capitals are the user's own.
fn varied(value: &Value, rng: &mut Rng, is_wrong: &mut bool) -> Value {
    match value {
        Value::Array(items) => items.iter().map(|it| varied(it, rng, is_wrong)).collect(),
        Value::Object(fields) => Value::from_iter(fields.iter().map(|(name, value)| {
            let slips = !*is_wrong && name.starts_with(char::is_lowercase) && rng.below(25) == 0;
            *is_wrong |= slips;
            let name = if slips {
                misspelled(name, rng)
            } else {
                name.clone()
            };
            (name, varied(value, rng, is_wrong))
        })),
        Value::Bool(_) | Value::Number(_) if rng.below(2) == 0 => value.to_string().into(),
        Value::String(text) if text.len() < 5 && rng.below(2) == 0 => {
            text.parse().unwrap_or_else(|_| value.clone())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

fn misspelled(name: &str, rng: &mut Rng) -> String {
    let mut letters: Vec<char> = name.chars().collect();
    let at = usize::try_from(rng.below(name.len() as u64 - 1)).unwrap();
    match rng.below(5) {
        0 => return name.to_uppercase(),
        1 => letters.insert(at, '_'),
        2 => _ = letters.remove(at),
        3 if letters[at] != letters[at + 1] => letters.swap(at, at + 1),
        _ => letters[at] = 'q',
    }
    letters.into_iter().collect()
}

#[test]
fn a_sensitive_property_is_not_stored_in_the_clear() {
    let metadata = json!({"properties": {"password": "secret"}, "sensitive": ["password"]});
    let schema = with(order(0), &json!({"metadata": metadata}));
    for (line, body) in [
        ("POST /subjects/o/versions", schema),
        ("PUT /config/o", json!({"defaultMetadata": metadata})),
        ("PUT /config", json!({"overrideMetadata": metadata})),
    ] {
        let decision = Registry::default().decision(line, &body);
        assert_eq!((decision.answer.status, decision.records.len()), (422, 0));
    }
}
