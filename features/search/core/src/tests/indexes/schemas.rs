//! Records that name a schema are found as their JSON is, with an index or without, whatever becomes of the registry.

use std::sync::LazyLock;

use chronik_model::TopicName;
use chronik_model::batch::{BatchBuilder, BatchSpec, Header, OwnedRecord, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::rng::Rng;
use chronik_schema::framing::{KEY_HEADER, VALUE_HEADER};
use chronik_schema::{Format, Guid, Rules, Schema, SchemaId};
use serde_json::{Value, json};

use super::{TEXTS, below, hits, pick, query, text};
use crate::index::{Builder, Limits};
use crate::tests::registry::Registry;
use crate::tests::requests::ask_slowly;
use crate::tests::{Log, Stored, parsed};
use crate::{Cursor, Decoding, Logs, Operator, Order, Part, Query, Step, Walk};

const AVRO: &str = r#"{"type": "record", "name": "R", "fields": [
    {"name": "n", "type": {"type": "array", "items": "double"}},
    {"name": "in", "type": ["null", {"type": "record", "name": "I", "fields": [
        {"name": "id", "type": "long"}, {"name": "a", "type": "string"}]}]},
    {"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["paid", "failed"]}},
    {"name": "m", "type": {"type": "map", "values": "string"}},
    {"name": "a", "type": "string"}]}"#;
/// The same bytes with other names, one of which has a dot.
const OTHER_AVRO: &str = r#"{"type": "record", "name": "R", "fields": [
    {"name": "n", "type": {"type": "array", "items": "double"}},
    {"name": "in", "type": ["null", {"type": "record", "name": "I", "fields": [
        {"name": "id", "type": "long"}, {"name": "b", "type": "string"}]}]},
    {"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["failed", "lost"]}},
    {"name": "m", "type": {"type": "map", "values": "string"}},
    {"name": "in.a", "type": "string"}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3";
    message R { repeated double n = 1; I in = 2; E e = 3; map<string, string> m = 4; oneof o { string a = 5; int32 b = 6; } }
    message I { int64 id = 1; string a = 2; }
    enum E { paid = 0; failed = 1; }"#;
const WRITTEN: [(Format, &str); 4] = [
    (Format::Avro, AVRO),
    (Format::Protobuf, PROTOBUF),
    (Format::Json, "{}"),
    (Format::Avro, r#""string""#),
];
const IDS: [SchemaId; 4] = [
    SchemaId::Id(1),
    SchemaId::Id(2),
    SchemaId::Guid(Guid([3; 16])),
    SchemaId::Id(4),
];
const EVERYWHERE: [(Part, bool); 4] = [
    (Part::Key, false),
    (Part::Key, true),
    (Part::Value, false),
    (Part::Value, true),
];
static WRITERS: LazyLock<[Schema; 4]> =
    LazyLock::new(|| WRITTEN.map(|it| Schema::parse(it.0, it.1, &[], Rules::New).unwrap()));

fn full_registry() -> Registry {
    Registry {
        decoded: EVERYWHERE.into(),
        schemas: IDS.into_iter().zip(WRITTEN).collect(),
        ..Registry::default()
    }
}

/// The framing and the payload.
fn encoded(schema: usize, value: &Value) -> (Vec<u8>, Vec<u8>) {
    let (mut framing, mut payload) = (Vec::new(), Vec::new());
    IDS[schema].write(WRITTEN[schema].0, &[0], &mut framing);
    let written = WRITERS[schema].encode(&[0], &value.to_string(), &mut payload);
    written.map(|()| (framing, payload)).unwrap()
}

fn order(id: u64, status: &str) -> Value {
    json!({"n": [], "in": {"id": id, "a": ""}, "e": status, "m": {}, "a": "x"})
}

fn framed(schema: usize, value: &Value) -> Vec<u8> {
    let (framing, payload) = encoded(schema, value);
    [framing, payload].concat()
}

/// A key or value, and the header that names its schema.
fn random_part(rng: &mut Rng) -> (Vec<u8>, Option<Vec<u8>>) {
    let schema = pick(rng, &[0, 0, 1, 1, 2, 3]);
    let mut value = || match schema {
        3 => json!(text(rng)),
        _ => json!({
            "n": [pick(rng, &[12.5, 12.0, 7.0, 7.0, 7.0])],
            "in": (rng.below(4) > 0).then(|| json!({"id": rng.below(40), "a": text(rng)})),
            "e": pick(rng, &["paid", "paid", "paid", "failed"]),
            "m": {pick(rng, &["k", "k.l"]): text(rng)},
            "a": text(rng),
        }),
    };
    let (mut payload, (framing, more)) = (encoded(schema, &value()).1, encoded(schema, &value()));
    match rng.below(16) {
        0 => return (text(rng).into_bytes(), None),
        1 => {
            return (
                pick(rng, &[7, 1 << 24, 4 << 24, 77_i64 << 32])
                    .to_be_bytes()
                    .into(),
                None,
            );
        }
        2 => payload.truncate(below(rng, payload.len())),
        // Protobuf merges the two. The member of its oneof may be replaced.
        3 => payload.extend(more),
        4 => payload.extend([6 << 3, 1]),
        _ => {}
    }
    match rng.below(3) {
        0 => (payload, Some(framing)),
        _ => ([framing, payload].concat(), None),
    }
}

fn append_random(log: &mut Log, rng: &mut Rng) {
    let mut builder = BatchBuilder::new(BatchSpec {
        base_offset: log.end(),
        ..BatchSpec::default()
    });
    for _ in 0..=rng.below(2) {
        let (key, value) = (random_part(rng), random_part(rng));
        let named = [(KEY_HEADER, &key.1), (VALUE_HEADER, &value.1)];
        let headers = named.iter().filter(|it| it.1.is_some()).map(|it| Header {
            key: it.0.as_bytes(),
            value: it.1.as_deref(),
        });
        let (key, headers) = (
            (rng.below(3) == 0).then_some(&*key.0),
            headers.collect::<Vec<_>>(),
        );
        builder.append(0, key, Some(&value.0), &headers).unwrap();
    }
    log.batches.push(builder.finish().unwrap());
}

/// A subject or the setting comes or goes. Or a schema is deleted, denied, imported, or imported with another text.
fn change(registry: &mut Registry, rng: &mut Rng) {
    let (place, at) = (pick(rng, &EVERYWHERE), below(rng, IDS.len()));
    match rng.below(6) {
        0 => registry.decoded.retain(|it| *it != place),
        1 => registry.decoded.push(place),
        2 => drop(registry.schemas.remove(&IDS[at])),
        3 => drop(registry.schemas.insert(IDS[at], WRITTEN[at])),
        4 => drop(registry.schemas.insert(IDS[0], (Format::Avro, OTHER_AVRO))),
        _ => *registry = full_registry(),
    }
}

fn field_query(rng: &mut Rng) -> Query {
    let clause = match rng.below(4) {
        0 => format!(
            "{}:{}",
            pick(rng, &["in.id", "in", "_key", "*"]),
            rng.below(40)
        ),
        1 => format!(
            "{}:w{}",
            pick(rng, &["a", "in.a", "m.k", "m.k.l", "a.keyword"]),
            rng.below(150)
        ),
        2 => format!("in.a:{}", json!(pick(rng, &TEXTS))),
        _ => pick(
            rng,
            &[
                "e:failed",
                "e:paid",
                "lost",
                "in:*",
                "in.a:*",
                "in.id:>30",
                "in.id:0",
                "n:12.5",
                "a:w1*",
                "b:1",
                "m:*",
                "x:*",
                "a:*",
            ],
        )
        .to_owned(),
    };
    let query = parsed(&clause, Operator::And).unwrap_or_else(|_| field_query(rng));
    if rng.below(8) == 0 {
        query.negated()
    } else {
        query
    }
}

fn stored(log: &Log) -> Stored {
    Stored {
        partitions: vec![log.clone()],
        reads: 0,
    }
}

fn scanned(log: &Log, query: &Query) -> Vec<i64> {
    let mut logs = stored(log);
    logs.partitions[0].index = None;
    hits(&mut logs, query, Order::OldestFirst, usize::MAX)
}

fn builder(slice_bytes: u64) -> Builder {
    Builder::new(Limits {
        block_bytes: 1,
        slice_bytes,
        ..Limits::within(1 << 18)
    })
}

#[test]
fn index_and_scan_agree_whatever_the_registry_was_and_is() {
    let (mut found, mut spared, mut disputed) = (0, 0, 0);
    for seed in 0..20 {
        let (rng, mut log) = (&mut Rng::new(seed), Log::default());
        let mut builder = builder(pick(rng, &[1, 700, 1 << 20]));
        log.registry = full_registry();
        for _ in 0..4 {
            (0..rng.below(12)).for_each(|_| append_random(&mut log, rng));
            (0..rng.below(20)).for_each(|_| _ = log.tend(&mut builder));
            (0..rng.below(2)).for_each(|_| change(&mut log.registry, rng));
            log.restart();
        }
        let mut decoding = Decoding::new(TopicName::new("t").unwrap());
        let facts = log.index().shelf.facts();
        disputed += usize::from(
            !facts
                .iter()
                .all(|it| decoding.confirms(it, &mut log.registry).unwrap()),
        );
        for at in 0..12 {
            let query = if at < 3 {
                query(rng, 2)
            } else {
                field_query(rng)
            };
            let (expected, mut indexed) = (scanned(&log, &query), stored(&log));
            let offsets = hits(&mut indexed, &query, Order::OldestFirst, usize::MAX);
            assert_eq!(offsets, expected, "seed {seed}: {query:?}");
            found += usize::from(!expected.is_empty());
            spared += usize::from(indexed.reads != 1);
        }
    }
    assert!(
        found > 60 && spared > 30 && disputed > 6,
        "{found} {spared} {disputed}"
    );
}

/// A query for a field decodes only that field of most values.
#[test]
fn a_field_is_found_where_it_is_in_the_json_of_the_whole_value() {
    let mut found = 0;
    for seed in 0..6 {
        let (rng, mut log, mut plain) = (&mut Rng::new(seed), Log::default(), Log::default());
        log.registry = full_registry();
        (0..rng.below(2)).for_each(|_| change(&mut log.registry, rng));
        (0..30).for_each(|_| append_random(&mut log, rng));
        let (mut decoding, mut registry) = (
            Decoding::new(TopicName::new("t").unwrap()),
            log.registry.clone(),
        );
        for batch in log.views() {
            let scratch = &mut Decompressor::new();
            for record in records(&batch, scratch, DecompressLimits::default()).unwrap() {
                let record = OwnedRecord::from(&record.unwrap());
                let shown = decoding.shown(&record.view(), &mut registry, usize::MAX);
                let json = shown
                    .into_iter()
                    .find(|it| it.0 == Part::Value)
                    .and_then(|it| it.1.json.ok());
                let value =
                    json.map_or_else(|| record.view().value.unwrap().into(), String::into_bytes);
                plain.append(BatchSpec::default(), &[(record.view().offset.0, 0, value)]);
            }
        }
        let queries = (0..40).map(|_| field_query(rng));
        for query in queries.filter(|it| {
            !["Any", "Has(Key,"]
                .iter()
                .any(|field| format!("{it:?}").contains(field))
        }) {
            let expected = scanned(&plain, &query);
            assert_eq!(scanned(&log, &query), expected, "seed {seed}: {query:?}");
            found += usize::from(!expected.is_empty());
        }
    }
    assert!(found > 60, "{found}");
}

fn log_of(values: impl IntoIterator<Item = Vec<u8>>) -> Log {
    let mut log = Log {
        registry: full_registry(),
        ..Log::default()
    };
    for (offset, value) in (0..).zip(values) {
        log.append(BatchSpec::default(), &[(offset, 0, value)]);
    }
    log
}

/// The hits, the coverage, and the logs after the search.
fn searched(log: &Log, text: &str) -> (u64, Value, Stored) {
    let (mut logs, query) = (stored(log), parsed(text, Operator::And).unwrap());
    let cursor = Cursor::new(query, Order::OldestFirst, &logs.topics().unwrap());
    let mut walk = Walk::open(cursor, &mut logs).unwrap();
    while !matches!(walk.step(&mut logs), Step::Ended) {}
    (walk.found(), walk.coverage_json(), logs)
}

#[test]
fn what_is_not_decoded_is_counted_and_searched_as_text() {
    let sound = framed(0, &order(4711, "failed"));
    let unknown = b"\0\0\0\0\x09 failed".to_vec();
    let json = b"\0\0\0\0\x09{\"e\": \"failed\"}".to_vec();
    let mut log = log_of([[&sound[..], b"!"].concat(), sound, unknown, json]);
    for _indexed in 0..2 {
        for (text, hits, undecoded) in [("e:failed", 2, 2), ("failed", 3, 1), ("_offset:>0", 3, 0)]
        {
            let (found, told, _) = searched(&log, text);
            let counts =
                ["undecoded", "unparsed", "binary"].map(|it| &told[format!("records_{it}")]);
            assert_eq!(
                (found, json!(counts)),
                (hits, json!([undecoded, 0, 0])),
                "{text}"
            );
        }
        while log.tend(&mut builder(1 << 20)) {}
    }
}

#[test]
fn a_registry_that_does_not_answer_fails_only_a_search_that_needs_it() {
    let mut log = log_of([b"plain".to_vec(), framed(1, &order(4711, "paid"))]);
    while log.tend(&mut builder(1 << 20)) {}
    log.registry.is_down = true;
    let (found, told, _) = searched(&log, "in.id:4711");
    assert_eq!(
        (found, &told["partitions"]["t-0"]["failure"]),
        (0, &json!("no registry"))
    );
    assert_eq!(searched(&log, "_key:k OR _offset:1").0, 1);
    let mut plain = log_of([b"plain".to_vec()]);
    plain.registry.questions = 0;
    while plain.tend(&mut builder(1 << 20)) {}
    assert_eq!(
        searched(&plain, "plain").2.partitions[0].registry.questions,
        0
    );
}

#[test]
fn a_schema_that_comes_later_costs_only_the_reads_of_its_blocks_until_they_are_built_again() {
    let value = |id| framed(usize::from(id % 100 == 7), &order(id, "paid"));
    let mut log = log_of((0..300).map(value));
    log.registry.schemas.remove(&IDS[1]);
    while log.tend(&mut builder(1 << 20)) {}
    log.registry = full_registry();
    let (found, _, logs) = searched(&log, "in.id:107");
    assert_eq!((found, logs.reads), (1, 3));
    let (mut decoding, facts) = (
        Decoding::new(TopicName::new("t").unwrap()),
        log.index().shelf.facts(),
    );
    let refuted = facts
        .into_iter()
        .filter(|it| !decoding.confirms(it, &mut log.registry).unwrap());
    let refuted = refuted.collect();
    assert_eq!(log.index().shelf.refute(&refuted).len(), 1);
    while log.tend(&mut builder(1 << 20)) {}
    let (found, _, logs) = searched(&log, "in.id:107");
    assert_eq!((found, logs.reads), (1, 1));
}

#[test]
fn bytes_that_name_any_number_of_schemas_make_few_facts() {
    let long = |n: i64| [&(n << 24).to_be_bytes()[..], format!(" w{n}").as_bytes()].concat();
    let mut log = log_of((10..400).map(long));
    while log.tend(&mut builder(1 << 20)) {}
    assert_eq!(log.index().shelf.facts().len(), 256);
    assert_eq!([searched(&log, "w11").0, searched(&log, "w399").0], [1, 1]);
    (log.registry.decoded, log.index) = (Vec::new(), None);
    while log.tend(&mut builder(1 << 20)) {}
    assert_eq!(log.index().shelf.facts().len(), 1);
    assert_eq!(searched(&log, "w399 _offset:>0").0, 1);
}

#[test]
fn the_source_of_a_hit_has_the_decoded_fields_beside_the_bytes() {
    let values = [
        framed(1, &order(4711, "failed")),
        framed(3, &json!("word")),
        b"\0\0\0\0\x09\xff".to_vec(),
    ];
    let answer = ask_slowly(&mut stored(&log_of(values)), "t/_search?sort=_doc", "", 0);
    let answer: Value = serde_json::from_str(&answer.body).unwrap();
    let source = |at: usize| &answer["hits"]["hits"][at]["_source"];
    assert_eq!(
        (&source(0)["in"]["id"], &source(0)["e"]),
        (&json!(4711), &json!("failed"))
    );
    assert!(source(0)["_value_base64"].is_string(), "{answer}");
    assert_eq!(
        source(1),
        &json!({"_value": "\0\0\0\0\u{4}\u{8}word", "_value_decoded": "word"})
    );
    assert_eq!(
        source(2),
        &json!({"_value_base64": "AAAAAAn/", "_value_error": "unknown"})
    );
}

#[test]
fn an_event_is_found_by_its_name_and_by_its_fields() {
    const EVENTS: &str = r#"[
        {"type": "record", "name": "shop.Created", "fields": [{"name": "id", "type": "int"}]},
        {"type": "record", "name": "shop.Deleted", "fields": [{"name": "id", "type": "int"}]}]"#;
    let mut log = log_of([2, 0, 0].map(|branch| vec![0, 0, 0, 0, 1, branch, 14]));
    log.registry.schemas.insert(IDS[0], (Format::Avro, EVENTS));
    for _indexed in 0..2 {
        let queries = ["Deleted", "shop.Deleted", "_value:creat*", "id:7", "shop"];
        assert_eq!(queries.map(|it| searched(&log, it).0), [1, 1, 2, 3, 0]);
        while log.tend(&mut builder(1 << 20)) {}
    }
    let answer = ask_slowly(&mut stored(&log), "t/_search?q=Deleted", "", 0);
    let answer: Value = serde_json::from_str(&answer.body).unwrap();
    assert_eq!(answer["hits"]["hits"][0]["_source"]["id"], 7);
    // A slice of version 0.2.0 lacks the names, and has the plain fingerprint.
    let mut fact = log
        .index()
        .shelf
        .facts()
        .into_iter()
        .find(|it| it.answer > 1)
        .unwrap();
    fact.answer = (u64::from(crc32c::crc32c(EVENTS.as_bytes())) << 1) | 1;
    let mut decoding = Decoding::new(TopicName::new("t").unwrap());
    assert_eq!(decoding.confirms(&fact, &mut log.registry), Ok(false));
}

/// Slices hold the words of this text. Another text needs another format version.
#[test]
fn the_decoded_text_is_that_of_the_format() {
    const ALL: &str = r#"{"type": "record", "name": "R", "fields": [
        {"name": "b", "type": "bytes"}, {"name": "f", "type": "float"},
        {"name": "t", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "d", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}}]}"#;
    let (schema, mut text) = (
        Schema::parse(Format::Avro, ALL, &[], Rules::New).unwrap(),
        Vec::new(),
    );
    schema
        .decode(&[], b"\x02\xff\0\0\x80\x3f\x02\x02\x0a", &mut text)
        .unwrap();
    text.push(b' ');
    WRITERS[1].decode(&[0], b"\x12\0", &mut text).unwrap();
    let expected = r#"{"b":"/w==","f":1.0,"t":"1970-01-01T00:00:00.001Z","d":0.10} {"n":[],"in":{"id":0,"a":""},"e":"paid","m":{}}"#;
    assert_eq!(str::from_utf8(&text), Ok(expected));
}
