//! Which query string finds which record.

use chronik_model::batch::{BatchBuilder, BatchSpec, BatchView, Header, OwnedRecord, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{Offset, PartitionIndex};
use chronik_schema::json::RawJson;
use proptest::prelude::*;
use serde_json::Value;

use super::{NOW_MS, parsed};
use crate::decoding::Opened;
use crate::json::{Leaf, any_leaf};
use crate::matcher::Matcher;
use crate::{Cursor, Operator, Order, parse_time};

const ORDER: &str = r#" {"customer": {"id": 4711, "tags": ["new", {"vip": true}], "none": null}, "status": "Timed\nout",
    "total": 12.50, "big": 9007199254740993, "price": "9.5", "at": "2026-12-24T08:30:00+01:00", "a.b": "dotted"}"#;

/// Offset 7, an hour old, with a key and a header.
fn record(value: &[u8]) -> OwnedRecord {
    let mut builder = BatchBuilder::new(BatchSpec {
        base_offset: Offset(7),
        ..BatchSpec::default()
    });
    let header = Header {
        key: b"trace",
        value: Some(b"ab-12"),
    };
    let appended = builder.append(NOW_MS - 3_600_000, Some(b"key-17"), Some(value), &[header]);
    let bytes = appended.and_then(|()| builder.finish()).unwrap();
    let (batch, mut scratch) = (BatchView::parse(&bytes).unwrap(), Decompressor::new());
    let limits = DecompressLimits {
        max_bytes: 0,
        max_ratio: 0,
    };
    let first = records(&batch, &mut scratch, limits).unwrap().next();
    OwnedRecord::from(&first.unwrap().unwrap())
}

/// `found` and `missed` are queries with ` ; ` between them.
pub(super) fn check(operator: Operator, value: impl AsRef<[u8]>, found: &str, missed: &str) {
    let record = record(value.as_ref());
    for (queries, expected) in [(found, true), (missed, false)] {
        for text in queries.split(" ; ") {
            let query = parsed(text, operator).unwrap_or_else(|error| panic!("{text}: {error}"));
            let matcher = Matcher::new(&query).unwrap();
            assert_eq!(
                matcher
                    .judge(PartitionIndex(3), &Opened::plain(&record.view()))
                    .0,
                expected,
                "{text}"
            );
        }
    }
}

#[test]
fn words_are_found_in_any_case_in_leaves_keys_and_headers() {
    let found = r#"TIMED ; out ; "timed out" ; timed-out ; tim* ; timed-o* ; new ; true ; 4711 ; 47* ; 17 ; ab ; *"#;
    let missed = r#"time ; nout ; "out timed" ; status ; null ; 471 ; trace ; "new true" ; imed*"#;
    check(Operator::And, ORDER, found, missed);
}

#[test]
fn fields_are_paths_and_arrays_add_nothing_to_them() {
    let found = "customer.id:4711 ; customer.tags:new ; customer.tags.vip:true ; a.b:dotted ; customer:* ; _exists_:total ; \
                 status.keyword:\"Timed\nout\" ; status.keyword:Tim* ; status:(nothing OR out) ; _value:out";
    let missed = "customer:4711 ; id:4711 ; status:new ; customer.none:* ; custom:* ; status.keyword:timed* ; _value:ab";
    check(Operator::And, ORDER, found, missed);
}

#[test]
fn keys_headers_and_positions_count_whole() {
    let found = "_key:key-17 ; _key:key-* ; _headers.trace:ab-12 ; _partition:3 ; _offset:[7 TO 9] ; _id:3:7 ; \
                 @timestamp:>now-2h ; @timestamp:2026-12-24 ; @timestamp:[2026-12-24T09:00Z TO now]";
    let missed = "_key:key ; _key:KEY-17 ; _headers.other:* ; _partition:2 ; _offset:{7 TO 9] ; _id:3:8 ; \
                  @timestamp:>now-1h ; @timestamp:>2026-12-24 ; @timestamp:<2026-12-24";
    check(Operator::And, ORDER, found, missed);
}

#[test]
fn keys_and_headers_are_found_in_hexadecimal_too() {
    let found = "_key:0x6b65792d3137 ; _key:0x6B65792D3137 ; _headers.trace:0x61622d3132";
    let missed = "_key:0x6b6579 ; _key:0x6b65792d313 ; _key:0x ; _key:6b65792d3137";
    check(Operator::And, ORDER, found, missed);
}

#[test]
fn numbers_dates_and_texts_are_compared_as_such() {
    let found = "total:12.5 ; total:12.500 ; total:>9 ; total:[12.5 TO *] ; total:>-1 ; big:9007199254740993 ; \
                 big:>9007199254740992 ; price:<10 ; at:<2026-12-24T08:00Z ; at:>now-3h ; status:[T TO U}";
    let missed = "total:12 ; total:50 ; total:>12.5 ; big:9007199254740992 ; status:>0 ; at:>=2026-12-24T07:31Z ; total:>a";
    check(Operator::And, ORDER, found, missed);
}

#[test]
fn not_binds_before_and_and_that_before_or() {
    let found =
        "a b ; a AND b ; x OR a ; x y OR a b ; a -x ; a NOT x ; !x ; x OR NOT y ; (x || a) && b";
    check(
        Operator::And,
        "a b",
        found,
        "a x ; a -b ; x AND (y OR a) ; NOT (x OR a) ; a and b",
    );
    check(
        Operator::Or,
        "a b",
        "a x ; +a x ; x a -y ; -x",
        "x y ; a +x ; a -b ; x -y ; a AND x",
    );
}

#[test]
fn other_values_are_text_between_whatever_bytes() {
    let text = "\u{1}ERROR\u{0}Gr\u{dc}\u{df}e \u{6771}\u{4eac}\u{90fd}";
    let value = [text.as_bytes(), b"\xffdisk\xc3full {\"a\":1"].concat();
    let found =
        "error ; gr\u{fc}\u{df}e ; \u{4eac} ; \u{6771}\u{4eac} ; \"disk full\" ; _value:disk";
    check(
        Operator::And,
        value,
        found,
        "gr ; \u{4eac}\u{6771} ; a:1 ; diskfull",
    );
    check(
        Operator::And,
        r#"["\u0066ail\u00e9d"]"#,
        "fail\u{e9}d",
        "u0066ail",
    );
    check(
        Operator::And,
        "hi you",
        "_value.keyword:\"hi you\"",
        "_value.keyword:hi",
    );
}

#[test]
fn what_is_not_served_is_refused_with_its_place() {
    let check = |text: &str, part: &str| {
        let query = parsed(text, Operator::And);
        let error = query.and_then(|it| Matcher::new(&it)).expect_err(part).0;
        assert!(
            error.contains(part) && error.len() < 250,
            "{text:.40}: {error}"
        );
    };
    for pattern in [
        "/a.+/", "f:/a|b/", "*ab", "a*b", "a?", "ab~2", "ab^2", "ab**", "a|b", "(a|b)", "ab.+",
        r"\d+",
    ] {
        check(pattern, "looks like a pattern");
    }
    check("", "lacks a word");
    check("a AND", "lacks a word");
    check("a OR OR b", "[OR b] has an operator");
    check("(a", "lacks a closing bracket");
    check("a)", "not open");
    check("a ]", "lacks a word");
    check("\"a b", "closing quote");
    check("[error] x", "is no range");
    check("a & b", "[&] has no letter");
    check("_offset:x", "no whole number");
    check("@timestamp:>now-1M", "is no time");
    check("a*:b", "is no field");
    check(&"a".repeat(1 << 20), "more than 32768 bytes");
    check(&"a-".repeat(65), "more than 64 words");
    check(&"a ".repeat(1_025), "more than 1024 clauses");
    check(&"(".repeat(1 << 20), "more than 32 levels");
}

#[test]
fn the_largest_query_fits_into_a_token() {
    let deep = (0..32).fold("x".to_owned(), |inner, _| {
        format!("a OR b c d AND -({inner})")
    });
    for text in [deep, "a ".repeat(1_024)] {
        for operator in [Operator::And, Operator::Or] {
            let cursor = Cursor::new(parsed(&text, operator).unwrap(), Order::AsStored, &[]);
            assert!(Matcher::new(&cursor.query).is_ok());
            assert_eq!(Cursor::from_token(&cursor.token(), &[]), Ok(cursor));
        }
    }
}

#[test]
fn a_time_spans_what_it_leaves_out() {
    let check = |text: &str, expected: Option<(i64, i64)>| {
        let span = parse_time(text, NOW_MS + 5).ok();
        let span = span.map(|it| (it.start() - NOW_MS, it.end() - it.start() + 1));
        assert_eq!(span, expected, "{text}");
    };
    check("2026-12-24", Some((-36_000_000, 86_400_000)));
    check("2026-12-24 11:00+01:00", Some((0, 60_000)));
    check("2026-12-24T10:00:01Z", Some((1_000, 1_000)));
    check("2026-12-24T10:00:00.5", Some((500, 1)));
    check("2026-12-24T10:00:00.123456Z", Some((123, 1)));
    check("now", Some((5, 1)));
    check("now-1h+30m/m", Some((-1_800_000, 60_000)));
    check("1798106400001", Some((1, 1)));
    for wrong in [
        "",
        "2026-13-01",
        "now-",
        "now1h",
        "now-1\u{e9}",
        "now/w",
        "now-9999999999999999d",
    ] {
        check(wrong, None);
    }
}

/// Few different characters, so that queries and values meet.
const TEXT: &str =
    "[aAbk10. \"\\\\\n\u{e9}\u{c9}\u{212a}\u{4eac}\u{130}\u{307}\u{df}\u{ff41}is-]{0,6}";

fn json() -> impl Strategy<Value = Value> {
    let numbers = (-20..120i32).prop_map(|it| Value::from(f64::from(it) / 2.0));
    let texts = TEXT.prop_map(Value::from);
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        numbers,
        texts
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let fields = prop::collection::btree_map("[ab\"]", inner.clone(), 0..4);
        let list = prop::collection::vec(inner, 0..4);
        prop_oneof![
            fields.prop_map(Value::from_iter),
            list.prop_map(Value::from)
        ]
    })
}

fn leaves(value: &Value, path: &str) -> Vec<(String, String)> {
    let below = |name: &str| [path, name].join(".").trim_start_matches('.').to_owned();
    match value {
        Value::Null => Vec::new(),
        Value::Array(items) => items.iter().flat_map(|it| leaves(it, path)).collect(),
        Value::Object(all) => all
            .iter()
            .flat_map(|it| leaves(it.1, &below(it.0)))
            .collect(),
        Value::String(text) => vec![(path.to_owned(), text.clone())],
        Value::Bool(_) | Value::Number(_) => vec![(path.to_owned(), value.to_string())],
    }
}

proptest! {
    #[test]
    fn the_leaves_are_those_of_serde_json(value in json()) {
        for text in [value.to_string(), format!("{value:#}")] {
            let mut seen = Vec::new();
            any_leaf(RawJson::parse(text.as_bytes()).unwrap(), |path, leaf| {
                seen.push((path.to_owned(), match leaf {
                    Leaf::Text(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
                    Leaf::Number(number) => number.to_owned(),
                }));
                false
            });
            prop_assert_eq!(seen, leaves(&value, ""));
        }
    }

    #[test]
    fn the_look_at_raw_bytes_loses_no_hit(value in json(), other in TEXT, hides in any::<bool>()) {
        let raw = value.to_string();
        let record = record(if hides { raw.replace('k', "\\u006b") } else { raw }.as_bytes());
        for (path, text) in leaves(&value, "").into_iter().chain([(String::new(), other)]) {
            for text in [text.to_uppercase(), text.to_lowercase(), format!("{text}0"), text] {
                let escaped: String = text.chars().flat_map(|it| ['\\', it]).collect();
                let keyword = format!("{}.keyword:{escaped}", path.replace('"', "\\\""));
                let texts = [format!("{escaped}*"), format!("{keyword}*"), escaped, keyword];
                for query in texts.iter().flat_map(|it| parsed(it, Operator::And)) {
                    let answers = [Matcher::new(&query), Matcher::without_needles(&query)];
                    let [quick, slow] = answers.map(|it| it.unwrap().judge(PartitionIndex(0), &Opened::plain(&record.view())).0);
                    prop_assert_eq!(quick, slow, "{:?}", query);
                }
            }
        }
    }

    #[test]
    fn no_text_makes_the_parser_panic(text in "([ab:*\"\\\\()\\[\\]{}<>=+!/ \u{e9}-]|AND |OR |NOT | TO |now|@timestamp:|2026-12-24T){0,12}") {
        if let Ok(query) = parsed(&text, Operator::Or) {
            let cursor = Cursor::new(query, Order::NewestFirst, &[]);
            prop_assert_eq!(Cursor::from_token(&cursor.token(), &[]), Ok(cursor));
        }
    }
}
