//! Callers with few rights.

use chronik_model::rights::Operation::{Alter, AlterConfigs, Delete, Write};

use super::*;
use crate::api::ROUTES;

/// `parcels-value` refers to version 1 of `secret`, whose version 2 has id 3.
fn registry(acls: &[(Operation, Option<&'static str>)]) -> Registry {
    let mut registry = Registry::default();
    registry.register("secret", &order(1)).unwrap();
    registry
        .register("parcels-value", &parcel("secret", 1))
        .unwrap();
    registry.register("secret", &order(2)).unwrap();
    registry.acls = Acls(Some(acls.to_vec()));
    registry
}

#[test]
fn no_route_shows_or_changes_a_subject_without_a_right() {
    let mut registry = registry(&[]);
    let (end, guid) = (
        registry.log.end,
        registry.replica.image.all().next().unwrap().guid,
    );
    for route in ROUTES {
        let body = match route.path.split('/').next() {
            Some("mode") => json!({"mode": "READONLY"}),
            Some("config") => json!({"compatibility": "NONE"}),
            _ => order(1),
        };
        let path = route
            .path
            .replace("{subject}", "secret")
            .replace("{guid}", &guid.to_string());
        let path = path.replace("{id}", "1").replace("{version}", "1");
        let decision = registry.decision(&format!("{} /{path}", route.method), &body);
        let is_free =
            route.need == crate::Need::Nothing || (route.method == "GET" && !path.contains('/'));
        assert_eq!(
            decision.answer.status,
            if is_free { 200 } else { 403 },
            "{route:?}"
        );
        assert_eq!(decision.right.is_none(), is_free, "{route:?}");
        let body = String::from_utf8_lossy(&decision.answer.body);
        assert!(
            !["secret", "parcels", "Order"]
                .iter()
                .any(|it| body.contains(it)),
            "{route:?}"
        );
    }
    assert_eq!(registry.log.end, end);
}

#[test]
fn describe_reaches_what_a_schema_refers_to_and_no_further() {
    let mut registry = registry(&[(Describe, Some("parcels"))]);
    for path in [
        "schemas/ids/1",
        "schemas/ids/2",
        "subjects/secret/versions/1",
    ] {
        assert!(registry.ask(&format!("GET /{path}")).is_ok(), "{path}");
    }
    registry.check(
        r#"GET /subjects => ["parcels-value"]
        GET /schemas/ids/1/subjects => []
        GET /schemas/ids/3 => error 40301
        GET /subjects/secret/versions => error 40301
        GET /subjects/secret/versions/2 => error 40301
        GET /subjects/secret/versions/9 => error 40301
        GET /subjects/secret/versions/latest => error 40301"#,
    );
    assert_eq!(
        registry.register("parcels-value", &parcel("secret", 1)),
        Ok((2, 1))
    );
    assert_eq!(registry.register("parcels-key", &order(1)), Err(40301));
}

#[test]
fn neither_a_reference_nor_an_alias_gives_a_right() {
    let mut registry = registry(&[(Write, Some("mine")), (AlterConfigs, Some("mine"))]);
    assert_eq!(
        registry.register("mine-value", &parcel("secret", 2)),
        Err(40301)
    );
    assert_eq!(
        registry.register("mine-value", &parcel("secret", 9)),
        Err(40301)
    );
    registry.check(
        r#"PUT /config/mine-key {"alias": "secret"} => error 40301
        PUT /config/mine-key {"alias": "mine-value"} => {"alias": "mine-value"}"#,
    );
    let acls = registry.acls.0.take();
    registry.check(r#"PUT /config/mine-key {"alias": "secret"} => {"alias": "secret"}"#);
    registry.acls = Acls(acls);
    registry.check("GET /subjects/mine-key/versions/2 => error 40301");
    assert_eq!(registry.register("mine-key", &order(3)), Err(40301));
}

#[test]
fn each_change_needs_its_own_right_and_names_it_for_the_audit_log() {
    let all = [
        (Write, Some("parcels")),
        (Delete, Some("parcels")),
        (AlterConfigs, Some("parcels")),
        (Alter, None),
    ];
    for (line, body, needed) in [
        ("POST /subjects/parcels-key/versions", order(1), all[0]),
        ("DELETE /subjects/parcels-value", json!({}), all[1]),
        (
            "PUT /config/parcels-value",
            json!({"compatibility": "NONE"}),
            all[2],
        ),
        (
            "PUT /mode/parcels-value",
            json!({"mode": "READONLY"}),
            all[2],
        ),
        ("PUT /mode/parcels-key", json!({"mode": "IMPORT"}), all[3]),
        (
            "PUT /config/:.prod:",
            json!({"compatibility": "NONE"}),
            all[3],
        ),
    ] {
        let others: Vec<_> = all.into_iter().filter(|it| *it != needed).collect();
        for (acls, status) in [(others, 403), (vec![needed], 200)] {
            let decision = registry(&acls).decision(line, &body);
            let right = Some((needed.0, needed.1.map(str::to_owned)));
            assert_eq!(
                (decision.answer.status, decision.right),
                (status, right),
                "{line}"
            );
        }
    }
}

#[test]
fn a_context_is_listed_for_those_who_see_a_subject_of_it() {
    let mut registry = Registry::default();
    registry.register(":.mine:a", &order(1)).unwrap();
    registry.register(":.merger:b", &order(1)).unwrap();
    registry.acls = Acls(Some(vec![(Describe, Some("a"))]));
    registry.check(r#"GET /contexts => [".", ".mine"]"#);
}
