//! A record that is there is found, or the answer says why it may be missing.

use serde_json::{Value, json};

use super::queries::check;
use super::requests::{ask, ask_slowly, go_on, ids};
use super::{Stored, parsed};
use crate::{Cursor, Logs, Operator, Order, Step, Walk};

const AVRO: &str = "\0\0\0\0\u{7}H3f2b8c1e-0d4a-4b7e-9c55-6a1d2e3f4a5b\u{2}";

fn found(value: impl AsRef<[u8]>, found: &str, missed: &str) {
    check(Operator::And, value, found, missed);
}

/// `chronik` of the answer to a query string.
fn told(values: &[&str], query: &str) -> Value {
    let query = json!({ "query_string": { "query": query, "default_operator": "and" } });
    let body = json!({ "query": query }).to_string();
    ask(&mut Stored::of(&[values]), "t/_search", &body)["chronik"].clone()
}

#[test]
fn json_is_read_behind_a_registrys_frame_and_a_byte_order_mark() {
    for frame in ["\0\0\0\0A", "\u{1}0123456789abcdef", "\u{feff}"] {
        let value = format!(r#"{frame}{{"status": "failed"}}"#);
        found(&value, "status:failed ; failed", "NOT status:failed");
        let hit = &ask(&mut Stored::of(&[&[&value]]), "t/_doc/0:0", "");
        assert_eq!(
            hit["_source"],
            json!({ "_value": value, "status": "failed" })
        );
    }
    let empty = ask(&mut Stored::of(&[&["\u{feff}{ }"]]), "t/_doc/0:0", "");
    assert_eq!(empty["_source"], json!({ "_value": "\u{feff}{ }" }));
}

#[test]
fn records_are_counted_where_a_clause_that_can_not_read_them_decides() {
    let values = [
        r#"{"status": "paid"}"#,
        r#"{"status": "failed",}"#,
        "failed",
        AVRO,
        "",
    ];
    for (query, unparsed, binary) in [
        ("status:failed", 3, 0),
        ("NOT status:failed", 3, 0),
        ("status:failed _offset:2", 1, 0),
        ("status:failed OR failed", 1, 1),
        ("3f2b8c1e-0d4a", 0, 1),
        ("0d4a", 0, 0),
        ("-0d4a", 0, 0),
        ("-paid", 0, 1),
        ("_key:k", 0, 0),
        ("*", 0, 0),
    ] {
        let told = told(&values, query);
        let counts = [&told["records_unparsed"], &told["records_binary"]];
        assert_eq!(counts, [unparsed, binary], "{query}");
        assert_eq!(
            told["notes"] == json!([]),
            unparsed + binary == 0,
            "{query}"
        );
    }
}

#[test]
fn all_pages_together_count_each_record_once() {
    let large = "x ".repeat(600_000);
    let value = |n: usize| match n % 40 {
        39 => large.as_str(),
        0..10 => r#"{"a": 1}"#,
        n if n % 3 == 0 => "y",
        _ => "x",
    };
    let values: Vec<_> = (0..120).map(value).collect();
    for order in [Order::NewestFirst, Order::OldestFirst] {
        for page in [7, 1_000] {
            let mut logs = Stored::of(&[&values, &values]);
            let query = parsed("x* -a:2", Operator::And).unwrap();
            let mut cursor = Cursor::new(query, order, &logs.topics().unwrap());
            let told = loop {
                let mut walk = Walk::open(cursor, &mut logs).unwrap();
                let steps = std::iter::repeat_with(|| walk.step(&mut logs));
                let steps = steps.take_while(|it| !matches!(it, Step::Ended));
                steps
                    .filter(|it| matches!(it, Step::Hit(_)))
                    .take(page)
                    .count();
                let told = walk.coverage_json();
                let Some(token) = told["next"].as_str() else {
                    break told;
                };
                cursor = Cursor::from_token(token, &logs.topics().unwrap()).unwrap();
            };
            let texts = values.iter().filter(|it| it.starts_with('x')).count();
            assert_eq!(told["records_unparsed"], 2 * texts, "{order:?} {page}");
        }
    }
}

#[test]
fn offsets_behind_an_open_transaction_are_named_on_every_page() {
    let mut logs = Stored::of(&[&["a", "a"], &["a"]]);
    logs.partitions[0].held_back = 3;
    let first = ask(&mut logs, "t/_search?size=1", "");
    logs.partitions[0].held_back = 0;
    let second = ask(&mut logs, &go_on(&first), "");
    for told in [&first["chronik"], &second["chronik"]] {
        assert_eq!(told["partitions"]["t-0"]["held_back"], json!([2, 5]));
        let note = "An open transaction hides 3 offsets until it ends. Not searched: t-0 2..5.";
        assert!(told["offsets_held_back"] == 3 && told["notes"] == json!([note]));
    }
    logs.partitions[0].held_back = 3;
    for (url, offsets) in [
        ("t/_count", 3),
        ("t/_doc/0:3", 1),
        ("t/_search?q=_offset:<2", 0),
        ("t/_search?q=_partition:1", 0),
    ] {
        let told = &ask(&mut logs, url, "")["chronik"];
        assert_eq!(told["offsets_held_back"], offsets, "{url}");
    }
    let filtered = ask(&mut logs, "t/_search?filter_path=took", "");
    assert_eq!(
        filtered["chronik"],
        json!({ "notes": first["chronik"]["notes"] })
    );
}

#[test]
fn times_and_addresses_need_no_quotes() {
    let value = r#"{"line": "at 12:30:45 from aa:bb:cc:0d:ee:ff, fe80::1 and 10.0.0.1:9092", "404": 17, "at": "2026-12-24T10:01:07Z"}"#;
    let hits = "12:30:45 ; 12:30 ; AA:BB:CC:0D:EE:FF ; fe80::1 ; ::1 ; 10.0.0.1:9092 ; 404:17 ; line:12:30:45 ; \
                2026-12-24T10:01:07Z ; 2026-12-24T10:01:07 ; 2026-12-24T10:01 ; 2026-12-24 ; 10:01:07 ; 2026-12-24T*";
    found(
        value,
        hits,
        "12:30:46 ; -12:30:45 ; 404:18 ; 2026-12-10 ; 24:01 ; at:12:30:45",
    );
}

#[test]
fn a_query_that_may_be_meant_otherwise_gets_a_hint() {
    let values = [r#"{"id": 42, "line": "NullPointerException: boom for user:42 or so"}"#];
    for (query, hint) in [
        (
            "user:42",
            r#"[user] was taken for a field. To find the text, write "user:42""#,
        ),
        (
            "x NullPointerException: boom y",
            r#"write "NullPointerException: boom""#,
        ),
        ("id==42", "For a field, write id:42"),
        ("id!=7", "write NOT id:7"),
        ("id>=7", "write id:>=7"),
        ("boom and user", "Write AND for the operator"),
        ("boom or user", "Write OR for the operator"),
    ] {
        let hints = &told(&values, query)["hints"];
        assert!(
            hints[0].as_str().is_some_and(|it| it.contains(hint)),
            "{query}: {hints}"
        );
    }
    for query in [
        "id:42",
        "id:>50",
        r#""user:43""#,
        r#""and""#,
        "_key:a:b",
        "x",
    ] {
        assert_eq!(told(&values, query)["hints"], json!([]), "{query}");
    }
    let error = parsed("NullPointerException:", Operator::And).unwrap_err();
    assert!(error.0.contains("put it in quotes"));
}

#[test]
fn a_word_is_found_in_each_of_its_spellings() {
    for spellings in [
        &["Caf\u{e9}", "Cafe\u{301}", "CAF\u{c9}"][..],
        &[
            "\u{130}stanbul",
            "istanbul",
            "I\u{307}STANBUL",
            "i\u{307}stanbul",
        ],
        &["\u{131}sparta", "ISPARTA"],
        &["Stra\u{df}e", "STRASSE", "STRA\u{1e9e}E"],
        &[
            "\u{fb01}le7",
            "file7",
            "\u{ff26}\u{ff29}\u{ff2c}\u{ff25}\u{ff17}",
        ],
        &["\u{d55c}", "\u{1112}\u{1161}\u{11ab}"],
        &["\u{30ac}", "\u{30ab}\u{3099}", "\u{ff76}\u{ff9e}"],
        &["Vi\u{1ec7}t", "Vie\u{302}\u{323}t", "Vi\u{ea}\u{323}t"],
        &["7", "7\u{fe0f}\u{20e3}"],
    ] {
        let all = spellings.join(" ; ");
        for stored in spellings {
            found(format!("a {stored}."), &all, "cafe ; \u{30ab}");
            found(json!({ "f": stored }).to_string(), &all, "cafe*");
        }
    }
}

#[test]
fn a_word_is_found_within_a_thai_sentence() {
    // "I", "eat" and "rice".
    let [i, eat, rice] = [
        "\u{e09}\u{e31}\u{e19}",
        "\u{e01}\u{e34}\u{e19}",
        "\u{e02}\u{e49}\u{e32}\u{e27}",
    ];
    let sentence = [i, eat, rice].concat();
    found(
        &sentence,
        &[i, eat, rice, &sentence].join(" ; "),
        &[rice, eat].concat(),
    );
    let body = json!({ "query": { "match": { "_value": eat } } }).to_string();
    let mut logs = Stored::of(&[&[&sentence, i]]);
    assert_eq!(ids(&ask(&mut logs, "t/_search", &body)), "0:0");
}

#[test]
fn totals_are_counted_to_ten_thousand_while_there_is_time() {
    let total = |answer: &Value| answer["hits"]["total"].clone();
    let mut logs = Stored::of(&[&["a"; 25]]);
    let first = ask(&mut logs, "t/_search", "");
    assert_eq!(total(&first), json!({ "value": 25, "relation": "eq" }));
    assert_eq!(total(&ask(&mut logs, &go_on(&first), "")), total(&first));
    let mut logs = Stored::of(&[&vec!["a"; 10_050]]);
    let many = ask(&mut logs, "t/_search", "");
    assert_eq!(total(&many), json!({ "value": 10_000, "relation": "gte" }));
    let slow: Value =
        serde_json::from_str(&ask_slowly(&mut logs, "t/_search", "", 2).body).unwrap();
    assert!(total(&slow)["relation"] == "gte" && total(&slow)["value"].as_u64() < Some(10_000));
    assert!(slow["timed_out"] == false && slow["chronik"]["reason"] == "page is full");
}

#[test]
fn filter_path_keeps_what_it_names_byte_for_byte() {
    let value = r#"{"n": 123456789012345678901234567890, "o": {"a": [1, {"b": 2}], "c": {}}}"#;
    let check = |list: &str, expected: &str| {
        let url = format!("t/_search?filter_path={list}");
        let answer = ask_slowly(&mut Stored::of(&[&[value]]), &url, "", 0);
        assert_eq!(answer.body, expected, "{list}");
    };
    let hit = |inner: &str| format!(r#"{{"hits":{{"hits":[{{{inner}}}]}}}}"#);
    check(
        "hits.hits._id,hits.hits._source",
        &hit(&format!(r#""_id":"0:0","_source":{value}"#)),
    );
    check("**.b", &hit(r#""_source":{"o":{"a":[{"b":2}]}}"#));
    check(
        "hits.hits._source.o,-**.a",
        &hit(r#""_source":{"o":{"c":{}}}"#),
    );
    check("t*", r#"{"timed_out":false,"took":0}"#);
    check("-hits,-_*,-chronik,-took", r#"{"timed_out":false}"#);
    check("nothing,took.x", "{}");
}

#[test]
fn a_topic_that_may_not_be_read_is_forbidden_and_one_without_a_leader_is_red() {
    let mut logs = Stored::of(&[&["a"], &[]]);
    logs.partitions[0].is_denied = true;
    for url in ["t/_count", "t/_search", "t/_doc/0:0"] {
        assert_eq!(ask(&mut logs, url, "")["status"], 403, "{url}");
    }
    let url = "_cluster/health?wait_for_status=yellow";
    assert_eq!(ask(&mut logs, url, "")["status"], "green");
    logs.partitions[1].is_down = true;
    assert_eq!(ask(&mut logs, "_cluster/health/t", "")["status"], "red");
    assert_eq!(ask_slowly(&mut logs, url, "", 0).status, 408);
}
