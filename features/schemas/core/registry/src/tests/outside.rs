//! A node with an outside registry, which is another one of these.

use chronik_model::Mono;

use super::*;
use crate::api::ROUTES;
use crate::{Cache, Relay, Upstream};

#[derive(Default)]
struct Far {
    registry: Registry,
    /// The method and the path of each request.
    heard: Vec<String>,
    /// In place of its answer; status 0 for none at all.
    failure: Option<(i16, &'static str)>,
}

#[derive(Default)]
struct Node {
    far: Far,
    cache: Cache,
    acls: Acls,
    now_ms: i64,
}

impl Upstream for Far {
    fn send(&mut self, call: &Call) -> Result<CallAnswer, String> {
        let line = format!("{} {}", call.method, call.path);
        self.heard.push(line.clone());
        let body = serde_json::from_slice(&call.body).unwrap_or_default();
        match self.failure {
            None => Ok(self.registry.decision(&line, &body).answer),
            Some((0, why)) => Err(why.to_owned()),
            Some((status, body)) => Ok(CallAnswer {
                status,
                body: body.into(),
            }),
        }
    }
}

impl Node {
    /// `parcels-value` has id 2, and refers to version 1 of `secret`, whose version 2 has id 3.
    fn new(acls: Option<Vec<(Operation, Option<&'static str>)>>) -> Self {
        let mut node = Self {
            acls: Acls(acls),
            ..Self::default()
        };
        let far = &mut node.far.registry;
        far.register("secret", &order(1)).unwrap();
        far.register("parcels-value", &parcel("secret", 1)).unwrap();
        far.register("secret", &order(2)).unwrap();
        node
    }

    fn decision(&mut self, line: &str, body: &Value) -> Decision {
        let occasion = Occasion {
            rights: &self.acls,
            cluster_id: "cluster",
            now_ms: NOW_MS,
            id_floor: 0,
        };
        self.far.heard.clear();
        let now = Mono(0).plus_ms(self.now_ms);
        let mut relay = Relay::new(self.cache.clone(), &mut self.far, now);
        let decision = relay.answer(occasion, &request(line, body).unwrap());
        self.cache.absorb(relay, 64 << 10);
        decision
    }

    fn send(&mut self, line: &str, body: &Value) -> Result<Value, i64> {
        told(&self.decision(line, body).answer)
    }

    fn get(&mut self, path: &str) -> Result<Value, i64> {
        self.send(&format!("GET {path}"), &Value::Null)
    }

    /// The code of the error or 200, and whether the outside registry was asked.
    fn look(&mut self, path: &str) -> (i64, bool) {
        let code = self.get(path).err().unwrap_or(200);
        (code, !self.far.heard.is_empty())
    }
}

/// Each route, with the names of `secret`.
fn lines(node: &Node) -> Vec<String> {
    let guid = node.far.registry.replica.image.version("secret", 1);
    let guid = guid.unwrap().guid.to_string();
    let line = |route: &crate::api::Route| {
        let path = route.path.replace("{subject}", "secret");
        let path = path.replace("{guid}", &guid).replace("{context}", ".prod");
        let path = path.replace("{id}", "1").replace("{version}", "1");
        format!("{} /{path}", route.method)
    };
    ROUTES.iter().map(line).collect()
}

#[test]
fn every_read_gets_the_answer_of_the_outside_registry_and_no_write_reaches_it() {
    let mut node = Node::new(None);
    let (end, body) = (node.far.registry.log.end, order(1));
    for line in lines(&node) {
        let answer = node.send(&line, &body);
        if line.starts_with("PUT") || line.starts_with("DELETE") || line.ends_with("/tags") {
            assert_eq!((answer, node.far.heard.len()), (Err(42205), 0), "{line}");
        } else if !line.ends_with("survey") {
            assert_eq!(answer, node.far.registry.send(&line, &body), "{line}");
        }
    }
    let new = node.send("POST /subjects/secret/versions", &order(3));
    assert_eq!((new, node.far.registry.log.end), (Err(42205), end));
}

#[test]
fn no_route_shows_a_subject_without_a_right_or_asks_for_it() {
    let mut node = Node::new(Some(Vec::new()));
    for line in lines(&node) {
        let decision = node.decision(&line, &order(1));
        let body = String::from_utf8_lossy(&decision.answer.body);
        assert!(
            !body.contains("secret") && !body.contains("Order"),
            "{line}"
        );
        assert_eq!(decision.right.is_some(), decision.answer.status == 403);
        if line.contains("secret") {
            assert!(
                decision.answer.status != 200 && node.far.heard.is_empty(),
                "{line}"
            );
        }
    }
}

#[test]
fn describe_reaches_what_a_schema_refers_to_and_no_further() {
    let rights = || Some(vec![(Describe, Some("parcels"))]);
    let found = Node::new(rights()).send("POST /subjects/parcels-value", &parcel("secret", 1));
    assert_eq!(found.unwrap()["id"], 2);
    for first in ["/schemas/ids/2", "/subjects/parcels-value/versions/latest"] {
        let mut node = Node::new(rights());
        let alias = json!({"alias": "secret"});
        let far = &mut node.far.registry;
        far.send("PUT /config/parcels-key", &alias).unwrap();
        for (path, code) in [
            (first, 200),
            ("/subjects/secret/versions/1", 200),
            ("/subjects/secret/versions/2", 40301),
            ("/subjects/parcels-key/versions/2", 40301),
            ("/subjects/parcels-key/versions/2/schema", 40301),
            ("/subjects/parcels-value/versions/%2E%2E", 400),
            (
                "/subjects/parcels-value/versions/..%2F..%2Fsecret%2Fversions%2F2",
                42202,
            ),
            ("/schemas/ids/3", 40301),
        ] {
            assert_eq!(node.look(path).0, code, "{path}");
        }
        assert_eq!(node.get("/subjects?limit=1"), Ok(json!(["parcels-value"])));
        let check = "POST /compatibility/subjects/parcels-value/versions";
        assert_eq!(node.send(check, &parcel("secret", 2)), Err(40301));
    }
}

#[test]
fn a_miss_lasts_a_second_and_a_schema_outlasts_the_registry() {
    let mut node = Node::new(None);
    assert_eq!(node.look("/schemas/ids/4"), (40403, true));
    node.far.registry.register("new", &order(4)).unwrap();
    assert_eq!(node.look("/schemas/ids/4"), (40403, false));
    node.now_ms += 1_000;
    assert_eq!(node.look("/schemas/ids/4"), (200, true));
    assert_eq!(node.look("/schemas/ids/2"), (200, true));
    node.now_ms += 299_000;
    assert_eq!(node.look("/schemas/ids/4"), (200, false));

    node.far.failure = Some((0, "refused"));
    node.now_ms += 1_000;
    assert_eq!(node.look("/schemas/ids/4"), (200, true));
    assert_eq!(node.look("/schemas/ids/4"), (200, false));
    assert_eq!(node.look("/subjects/secret/versions/1").0, 200);
    assert_eq!(node.look("/subjects/secret/versions/latest").0, 50301);
    assert_eq!(node.look("/schemas/ids/5"), (50301, true));

    node.far.failure = None;
    (node.far.registry)
        .check("DELETE /subjects/new => [1]\nDELETE /subjects/new?permanent=true => [1]");
    node.now_ms += 300_000;
    assert_eq!(node.look("/schemas/ids/4"), (40403, true));
}

#[test]
fn an_id_that_gets_a_subject_of_the_caller_becomes_readable() {
    let mut node = Node::new(Some(vec![(Describe, Some("mine"))]));
    assert_eq!(node.look("/schemas/ids/3").0, 40301);
    node.far.registry.register("mine-key", &order(2)).unwrap();
    node.now_ms += 1_000;
    assert_eq!(node.get("/schemas/ids/3").unwrap()["subject"], "mine-key");
}

#[test]
fn the_same_id_has_its_own_schema_in_each_context() {
    let mut node = Node::new(None);
    node.far.registry.register(":.prod:a", &order(7)).unwrap();
    for (query, fields) in [("", 1), ("?subject=a", 7), ("?subject=:.prod:", 7), ("", 1)] {
        let found = node.get(&format!("/schemas/ids/1{query}")).unwrap();
        let schema: Value = serde_json::from_str(found["schema"].as_str().unwrap()).unwrap();
        assert_eq!(
            schema["fields"].as_array().unwrap().len(),
            fields,
            "{query}"
        );
    }
}

#[test]
fn what_is_no_registry_denies_no_id() {
    for (failure, code) in [
        ((404, "<html>"), 50003),
        ((200, "<html>"), 50003),
        ((302, ""), 50003),
        ((401, r#"{"error_code":40101}"#), 50003),
        ((429, ""), 50301),
        ((500, r#"{"error_code":50001}"#), 50301),
    ] {
        let mut node = Node::new(None);
        node.far.failure = Some(failure);
        assert_eq!(node.get("/schemas/ids/1"), Err(code), "{failure:?}");
    }
}

#[test]
fn ids_of_garbage_fill_no_memory() {
    let mut node = Node::new(None);
    for id in 100..1_100 {
        assert_eq!(node.look(&format!("/schemas/ids/{id}")).0, 40403);
        assert!(node.cache.bytes() <= 64 << 10);
    }
}
