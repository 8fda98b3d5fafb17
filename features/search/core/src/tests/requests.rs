//! Requests in Elasticsearch's form, and their answers.

use std::time::Duration;

use serde_json::{Value, json};

use super::{NOW_MS, Stored};
use crate::elastic::{Answer, Host, Request, answer};

/// Each read takes so many seconds.
struct Slow {
    seconds_per_read: u64,
    elapsed: Duration,
}

impl Host for Slow {
    fn now_ms(&self) -> i64 {
        NOW_MS
    }

    fn elapsed(&self) -> Duration {
        self.elapsed
    }

    fn pace(&mut self) -> bool {
        self.elapsed += Duration::from_secs(self.seconds_per_read);
        true
    }
}

pub(super) fn ask_slowly(
    logs: &mut Stored,
    url: &str,
    body: &str,
    seconds_per_read: u64,
) -> Answer {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let pairs = query.split('&').filter_map(|it| it.split_once('='));
    let request = Request {
        method: "GET".to_owned(),
        path: path.split('/').map(str::to_owned).collect(),
        parameters: pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect(),
        body: body.to_owned().into(),
    };
    let mut host = Slow {
        seconds_per_read,
        elapsed: Duration::ZERO,
    };
    answer(&request, logs, &mut host)
}

pub(super) fn ask(logs: &mut Stored, url: &str, body: &str) -> Value {
    parsed(&ask_slowly(logs, url, body, 0))
}

fn parsed(answer: &Answer) -> Value {
    serde_json::from_str(&answer.body).unwrap()
}

pub(super) fn ids(answer: &Value) -> String {
    let hits = answer["hits"]["hits"].as_array();
    let hits = hits.unwrap_or_else(|| panic!("{answer}")).iter();
    hits.map(|it| it["_id"].as_str().unwrap())
        .collect::<Vec<_>>()
        .join(" ")
}

pub(super) fn go_on(before: &Value) -> String {
    format!(
        "_search/scroll/{}",
        before["chronik"]["next"].as_str().unwrap()
    )
}

fn orders() -> Stored {
    Stored::of(&[&[
        r#"{"status": "Payment failed", "n": 1}"#,
        r#"{"status": "failed", "n": 20, "id": 123456789012345678901234567890}"#,
        r#"{"status": "paid", "n": 3}"#,
        "failed as text",
    ]])
}

#[test]
fn each_clause_finds_what_it_finds_in_elasticsearch() {
    let check = |query: Value, expected: &str| {
        let body = json!({ "query": query, "sort": "_doc" }).to_string();
        let found = ids(&ask(&mut orders(), "t/_search", &body));
        assert_eq!(found.replace("0:", ""), expected, "{query}");
    };
    let (failed, small) = (
        json!({"match": {"status": "failed"}}),
        json!({"range": {"n": {"lt": 10}}}),
    );
    check(json!({"match_all": {"boost": 2}}), "0 1 2 3");
    check(json!({"match": {"status": "PAID, payment"}}), "0 2");
    check(
        json!({"match": {"status": {"query": "failed payment", "operator": "AND"}}}),
        "0",
    );
    check(json!({"match": {"status": "..."}}), "");
    check(json!({"match_phrase": {"status": "failed payment"}}), "");
    check(json!({"term": {"status": "failed"}}), "0 1");
    check(
        json!({"term": {"status.keyword": {"value": "failed"}}}),
        "1",
    );
    check(json!({"terms": {"n": [1, "3", 2]}}), "0 2");
    check(json!({"prefix": {"status": "pa"}}), "0 2");
    check(json!({"range": {"n": {"gt": 1, "lte": 20}}}), "1 2");
    check(
        json!({"range": {"@timestamp": {"gte": 20, "format": "epoch_millis"}}}),
        "2 3",
    );
    check(json!({"exists": {"field": "id"}}), "1");
    check(json!({"ids": {"values": ["0:3", "0:1", "1:2"]}}), "1 3");
    check(json!({"query_string": {"query": "paid text"}}), "2 3");
    check(
        json!({"query_string": {"query": "failed", "fields": ["status^2", "n"]}}),
        "0 1",
    );
    check(json!({"bool": {"filter": failed, "must": [small]}}), "0");
    check(json!({"bool": {"should": [failed, small]}}), "0 1 2");
    check(
        json!({"bool": {"should": [failed, small], "minimum_should_match": 2}}),
        "0",
    );
    check(json!({"bool": {"should": small, "filter": failed}}), "0 1");
    check(json!({"bool": {"must_not": [failed, small]}}), "3");
}

#[test]
fn whatever_is_not_served_is_named() {
    let check = |url: &str, body: &str, status: u16, part: &str| {
        let answer = ask_slowly(&mut orders(), url, body, 0);
        assert!(
            answer.status == status && answer.body.contains(part),
            "{url} {body}: {answer:?}"
        );
    };
    let refused = |body: &str, part: &str| check("t/_search", body, 400, part);
    refused(
        r#"{"query": {"regexp": {"a": "b"}}}"#,
        "[regexp] is not served",
    );
    refused(
        r#"{"query": {"match": {"a": {"query": "b", "fuzziness": 2}}}}"#,
        "[fuzziness] is not served",
    );
    refused(
        r#"{"query": {"match": {"a": "b", "c": "d"}}}"#,
        "exactly one key",
    );
    refused(
        r#"{"query": {"bool": {"minimum_should_match": "50%"}}}"#,
        "whole number",
    );
    refused(r#"{"aggs": {}}"#, "[aggs] is not served");
    refused(r#"{"search_after": [1]}"#, "[search_after]");
    refused(r#"{"sort": [{"n": "asc"}]}"#, "[n asc] is no order");
    refused(r#"{"_source": ["n"]}"#, "true or false");
    refused(r#"{"from": 9995}"#, "use scroll");
    refused("{", "no JSON");
    let deep = (0..33).fold(
        json!({"match_all": {}}),
        |inner, _| json!({"bool": {"must": inner}}),
    );
    refused(&json!({ "query": deep }).to_string(), "32 levels");
    refused(
        r#"{"query": {"term": {"id": 123456789012345678901234567890}}}"#,
        "as a string",
    );
    let long_name = json!({"match": {"n".repeat(100_000): "a b c"}});
    refused(&json!({ "query": long_name }).to_string(), "262144 bytes");
    let many = vec![json!({"query_string": {"fields": vec!["_offset"; 32], "query": "1 2"}}); 17];
    refused(
        &json!({"query": {"bool": {"should": many}}}).to_string(),
        "1024 clauses",
    );
    check("t/_search?timeout=soon", "", 400, "no timeout");
    check("t/_mapping", "", 400, "[GET /t/_mapping] is not served");
    check("u/_search", "", 404, "index_not_found_exception");
    check("_search/scroll/abc", "", 404, "is no token");
    check("t/_doc/0:4", "", 404, r#""found":false"#);
}

#[test]
fn a_hit_has_its_value_byte_for_byte() {
    let answer = ask_slowly(&mut orders(), "t/_doc/0:1", "", 0).body;
    assert!(answer.contains(
        r#""_source":{"status": "failed", "n": 20, "id": 123456789012345678901234567890}"#
    ));
    let text = ask(&mut orders(), "t/_search?size=1", "");
    let expected = json!({
        "_index": "t", "_id": "0:3", "_score": null, "_source": {"_value": "failed as text"},
        "fields": {"@timestamp": ["1970-01-01T00:00:00.030Z"]},
    });
    assert_eq!(text["hits"]["hits"], json!([expected]));
}

#[test]
fn a_full_page_says_what_it_covers_and_goes_on_behind_its_last_hit() {
    let first = ask(
        &mut orders(),
        "t/_search?q=failed&size=1&from=1&track_total_hits=false",
        "",
    );
    assert_eq!(ids(&first), "0:1");
    assert_eq!(
        first["hits"]["total"],
        json!({"value": 2, "relation": "gte"})
    );
    assert_eq!(first["chronik"]["reason"], "page is full");
    assert_eq!(
        first["chronik"]["partitions"],
        json!({"t-0": {"searched": [1, 4], "log": [0, 4]}})
    );
    let counted = ask(
        &mut orders(),
        "t/_search?q=failed&size=1&from=1&track_total_hits=true",
        "",
    );
    assert_eq!(
        counted["hits"]["total"],
        json!({"value": 3, "relation": "eq"})
    );
    let last = ask(&mut orders(), &go_on(&counted), "");
    assert_eq!(
        (ids(&last).as_str(), &last["hits"]["total"]),
        ("0:0", &counted["hits"]["total"])
    );
    assert!(last["chronik"]["complete"] == true && last["chronik"]["next"].is_null());
}

#[test]
fn the_time_limit_ends_a_search_but_no_scroll_or_count_that_would_look_finished() {
    let mut logs = Stored::of(&[&[&["a"][..], &["b"; 3_000]].concat()]);
    let late = parsed(&ask_slowly(&mut logs, "t/_search?q=a", "", 60));
    assert!(ids(&late).is_empty() && late["timed_out"] == true);
    assert_eq!(late["chronik"]["reason"], "time limit");
    let scroll = parsed(&ask_slowly(&mut logs, "t/_search?q=a&scroll=1m", "", 60));
    assert!(ids(&scroll) == "0:0" && scroll["_scroll_id"].is_string());
    let mut counted = parsed(&ask_slowly(&mut logs, "t/_search?q=b&size=0", "", 60));
    let mut pages = 1;
    while counted["chronik"]["complete"] == false && pages < 1_000 {
        counted = parsed(&ask_slowly(&mut logs, &go_on(&counted), "", 60));
        pages += 1;
    }
    assert!(pages > 2 && counted["hits"]["total"] == json!({"value": 3_000, "relation": "eq"}));
    assert_eq!(
        parsed(&ask_slowly(&mut logs, "t/_count?q=b", "", 60))["count"],
        3_000
    );
}

#[test]
fn a_partition_that_is_down_is_a_failed_shard_and_is_searched_when_it_is_back() {
    let mut logs = Stored::of(&[&["a"], &["a"]]);
    logs.partitions[0].is_down = true;
    let partial = ask(&mut logs, "t/_search?scroll=1m", "");
    assert_eq!(
        (ids(&partial).as_str(), &partial["_shards"]["failed"]),
        ("1:0", &json!(1))
    );
    assert_eq!(partial["hits"]["total"]["relation"], "gte");
    for url in [&go_on(&partial), "t/_count", "t/_doc/0:0"] {
        assert_eq!(ask(&mut logs, url, "")["status"], 503, "{url}");
    }
    assert_eq!(ask(&mut logs, "t/_doc/1:5", "")["found"], false);
    assert_eq!(
        ask(&mut logs, "_cat/indices?format=json", "")[0]["health"],
        "red"
    );
    logs.partitions[0].is_down = false;
    let rest = ask(&mut logs, &go_on(&partial), "");
    assert_eq!(
        (ids(&rest).as_str(), &rest["chronik"]["complete"]),
        ("0:0", &json!(true))
    );
}

#[test]
fn large_hits_end_a_page_early() {
    let large = "a ".repeat(1 << 20);
    let page = ask(&mut Stored::of(&[&[large.as_str(); 3]]), "t/_search", "");
    assert_eq!(
        (ids(&page).as_str(), &page["terminated_early"]),
        ("0:2 0:1", &json!(true))
    );
}

#[test]
fn a_very_large_record_is_only_named() {
    let page = ask(
        &mut Stored::of(&[&[&"\u{1}".repeat(5 << 20)]]),
        "t/_search",
        "",
    );
    assert!(page["hits"]["hits"][0]["_source"]["_too_large"].as_u64() > Some(5 << 20));
}

#[test]
fn several_searches_fail_one_by_one() {
    let lines = "{}\n{\"size\": 0}\n{\"index\": [\"u\"]}\n{}\n";
    let answers = ask(&mut orders(), "t/_msearch", lines)["responses"].clone();
    assert_eq!(
        answers[0]["hits"]["total"],
        json!({"value": 4, "relation": "eq"})
    );
    assert_eq!([&answers[0]["status"], &answers[1]["status"]], [200, 404]);
    assert_eq!(ask(&mut orders(), "_msearch", "{}\n")["status"], 400);
}
