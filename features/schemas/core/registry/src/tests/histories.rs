//! Many requests, with compaction, races and lost answers.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// A request about one of few subjects and schemas, so that requests meet.
fn any_request() -> impl Strategy<Value = (String, Value)> {
    let subject = prop::sample::select(vec!["a", "b", ":.c:a"]);
    (0..16, subject, 1..4_usize, 1..5_i32).prop_map(|(kind, subject, fields, number)| {
        let post = format!("POST /subjects/{subject}/versions");
        let (line, body) = match kind {
            0..=3 => (post, order(fields)),
            4 => (post, parcel("a", number)),
            5 => (
                post,
                with(
                    order(fields),
                    &json!({"id": 100 + fields, "version": number}),
                ),
            ),
            6 | 7 => (format!("DELETE /subjects/{subject}"), json!({})),
            8 => (
                format!("DELETE /subjects/{subject}?permanent=true"),
                json!({}),
            ),
            9 => (
                format!("DELETE /subjects/{subject}/versions/{number}"),
                json!({}),
            ),
            10 => (
                format!("DELETE /subjects/{subject}/versions/latest?permanent=true"),
                json!({}),
            ),
            11 => (
                format!("DELETE /subjects/{subject}/versions/latest"),
                json!({}),
            ),
            12 => (
                format!("PUT /config/{subject}"),
                json!({"compatibility": "NONE"}),
            ),
            13 => (
                format!("PUT /mode/{subject}?force=true"),
                json!({"mode": "IMPORT"}),
            ),
            _ => (format!("DELETE /mode/{subject}"), json!({})),
        };
        (line, body)
    })
}

/// One of several nodes, with the request that it works on.
#[derive(Default)]
struct Node {
    replica: Replica,
    work: Option<(Request, Write)>,
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_compaction_of_a_history_gives_the_same_image(
        steps in prop::collection::vec((any_request(), 0..8_i64, 0..8_i64), 1..50),
    ) {
        let mut registry = Registry::default();
        for ((line, body), dirty, young) in steps {
            registry.decision(&line, &body);
            let mut compacted = registry.log.clone();
            compacted.compact(compacted.end - dirty, compacted.end - young);
            prop_assert_eq!(&compacted.load(), &registry.replica.image, "after {}", line);
        }
    }

    #[test]
    fn damaged_records_and_requests_end_nothing(
        steps in prop::collection::vec((any_request(), any::<prop::sample::Index>(), "[-\":.,%/0-9{}]{0,10}"), 1..40),
    ) {
        let mut registry = Registry::default();
        for ((line, body), place, noise) in steps {
            let damaged = |bytes: &[u8]| {
                let (head, tail) = bytes.split_at(place.index(bytes.len()));
                Bytes::from([head, noise.as_bytes(), &tail[1..]].concat())
            };
            for Record { key, value } in registry.decision(&line, &body).records {
                let value = value.as_deref().map(damaged);
                let keys = [damaged(&key), key];
                registry.log.push(keys.map(|key| Record { key, value: value.clone() }).into());
            }
            let (method, path) = line.split_once(' ').unwrap();
            let path = String::from_utf8_lossy(&damaged(path.as_bytes())).into_owned();
            registry.decision(&format!("{method} {path}"), &body);
            let text = body["schema"].as_str().map(|it| damaged(it.as_bytes()));
            registry.decision(&line, &json!({"schema": text.as_deref().map(String::from_utf8_lossy)}));
            prop_assert!(registry.ask("GET /schemas?subjectPrefix=:*:&deleted=true").is_ok());
        }
    }

    /// Nodes decide on old images, and leaders die before and after the commit.
    #[test]
    fn an_answered_id_is_in_the_log_and_never_names_two_schemas(
        steps in prop::collection::vec((0..3_usize, 0..8, any_request()), 1..120),
    ) {
        let (mut log, mut nodes) = (Memory::default(), <[Node; 3]>::default());
        let mut answered = BTreeMap::new();
        for (node, chance, (line, body)) in steps {
            let Node { replica, work } = &mut nodes[node];
            if chance < 3 {
                *replica = replica.caught_up(&mut log, true, &mut |_, why| panic!("{why}")).unwrap();
                continue;
            }
            log.failure = (chance < 5).then_some(chance == 3);
            // The ids of an import are the caller's business.
            let body = with(body, &json!({"id": null, "version": null}));
            let (request, write) = work.get_or_insert_with(|| (request(&line, &body).unwrap(), Write::default()));
            let decide = |image: &Image| decided(image, &Acls(None), request);
            match write.attempt(&mut log, replica, NOW_MS, decide) {
                Ok(Some(decision)) => {
                    *work = None;
                    let logged = |batch: &Vec<(i64, Record)>| batch.iter().map(|it| &it.1).eq(&decision.records);
                    prop_assert!(decision.records.is_empty() || log.batches.iter().any(logged));
                    let told: Value = serde_json::from_slice(&decision.answer.body).unwrap();
                    if let Some((id, subject)) = told["id"].as_i64().zip(told["subject"].as_str()) {
                        let first = answered.entry((subject.starts_with(':'), id)).or_insert_with(|| told["guid"].clone());
                        prop_assert_eq!(&*first, &told["guid"]);
                    }
                }
                Ok(None) => {}
                Err(_) => log.epoch += 1,
            }
        }
    }
}

#[test]
fn a_second_deletion_of_a_subject_keeps_what_the_first_has_deleted() {
    let mut registry = Registry::default();
    (1..=2).for_each(|fields| _ = registry.register("a", &order(fields)).unwrap());
    registry.check(
        r#"DELETE /subjects/a => [1, 2]
        PUT /mode/a {"mode": "IMPORT"} => {"mode": "IMPORT"}"#,
    );
    let first = with(order(1), &json!({"id": 1, "version": 1}));
    assert_eq!(registry.register("a", &first), Ok((1, 1)));
    registry.check("DELETE /subjects/a => [1]");
    registry.log.compact(i64::MAX, 0);
    assert_eq!(registry.log.load().live("a").count(), 0);
}

#[test]
fn a_deletion_whose_answer_is_lost_is_made_once() {
    for is_committed in [false, true] {
        let mut registry = Registry::default();
        (1..=3).for_each(|fields| _ = registry.register("a", &order(fields)).unwrap());
        registry.log.failure = Some(is_committed);
        registry.check(
            "DELETE /subjects/a/versions/latest => 3
            GET /subjects/a/versions => [1, 2]",
        );
    }
}

#[test]
fn a_deletion_in_doubt_is_found_when_compaction_has_taken_a_part_of_it() {
    let mut registry = Registry::default();
    registry.register("a", &order(1)).unwrap();
    registry.register("b", &order(2)).unwrap();
    registry.check("DELETE /subjects/a => [1]\nDELETE /subjects/b => [1]");
    let erasure = request("DELETE /subjects/a?permanent=true", &Value::Null).unwrap();
    let mut write = Write::default();
    let mut attempt = |registry: &mut Registry| {
        let decide = |image: &Image| decided(image, &registry.acls, &erasure);
        write.attempt(&mut registry.log, &registry.replica, NOW_MS, decide)
    };
    registry.log.failure = Some(true);
    assert!(attempt(&mut registry).is_err());
    registry.check("DELETE /subjects/b?permanent=true => [1]");
    registry.log.compact(i64::MAX, 0);
    let decision = attempt(&mut registry).unwrap().unwrap();
    assert_eq!(told(&decision.answer), Ok(json!([1])));
}

#[test]
fn a_version_stays_known_that_compaction_replaces_between_the_end_and_the_read() {
    let mut registry = Registry::default();
    registry.register("a", &order(1)).unwrap();
    let end = registry.log.end;
    registry.check("DELETE /subjects/a/versions/1 => 1");
    registry.log.compact(i64::MAX, 0);
    registry.log.told_before = Some(end);
    assert_eq!(registry.log.load().all().count(), 1);
}

#[test]
fn a_replica_starts_anew_with_another_leader_and_after_a_long_time() {
    let mut registry = Registry::default();
    registry.register("a", &order(1)).unwrap();
    let old = registry.replica.clone();
    registry.check("DELETE /subjects/a => [1]\nDELETE /subjects/a?permanent=true => [1]");
    registry.log.compact(i64::MAX, i64::MAX);
    let versions = |log: &mut Memory, is_recent| {
        let replica = old.caught_up(log, is_recent, &mut |_, _| {}).unwrap();
        replica.image.all().count()
    };
    assert_eq!(versions(&mut registry.log, true), 1);
    assert_eq!(versions(&mut registry.log, false), 0);
    registry.log.epoch += 1;
    assert_eq!(versions(&mut registry.log, true), 0);
}
