use std::collections::BTreeMap;

use chronik_model::ErrorCode::{
    self, InvalidRecord, InvalidRequest, TelemetryTooLarge, ThrottlingQuotaExceeded,
    UnknownSubscriptionId, UnsupportedCompressionType,
};
use chronik_model::Mono;
use chronik_model::compression::{Codec, compress};

use crate::series::{MAX_SERIES_BYTES, MAX_SERIES_OF_PUSH};
use crate::store::{MAX_INSTANCES, MAX_SERIES};
use crate::{InstanceId, Push, Reading, Series, Session, Store, Subscriptions, Terms, Who, otlp};

const OK: ErrorCode = ErrorCode::None;
const MAX_BYTES: usize = 10_000;
const CUMULATIVE_COUNTER: &[u8] = &[2 << 3, 2, 3 << 3, 1];
const DELTA_COUNTER: &[u8] = &[2 << 3, 1, 3 << 3, 1];

fn at(ms: i64) -> Mono {
    Mono(0).plus_ms(ms)
}

fn who(number: usize) -> Who {
    Who {
        instance: InstanceId((number as u128 + 2).to_be_bytes()),
        client_id: "shop-1".to_owned(),
        software: ("librdkafka".to_owned(), "2.16.0".to_owned()),
        principal: "User:anna".to_owned(),
        host: "10.0.0.7".to_owned(),
        port: 50_000,
    }
}

/// Each subscription is written as `key:value;key:value`.
fn terms_of(subscriptions: &[&str]) -> Terms {
    let parse = |text: &&str| {
        let pairs = text.split(';').filter_map(|pair| pair.split_once(':'));
        BTreeMap::from_iter(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())))
    };
    let settings = Vec::from_iter(subscriptions.iter().map(parse));
    let mut all = Subscriptions::default();
    all.follow(&Vec::from_iter(&settings));
    all.terms(&who(0))
}

fn everything() -> Terms {
    terms_of(&["metrics:*;interval.ms:1000"])
}

fn field(number: u8, body: &[u8]) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![number << 3 | 2], body.len());
    while length >= 0x80 {
        bytes.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    bytes.push(length.to_le_bytes()[0]);
    bytes.extend(body);
    bytes
}

fn pair(number: u8, key: &str, text: &str) -> Vec<u8> {
    let value = field(2, &field(1, text.as_bytes()));
    field(number, &[field(1, key.as_bytes()), value].concat())
}

/// A push of one point. A gauge has no `sum`.
fn pushed(name: &str, sum: &[u8], attributes: &[(&str, &str)], value: f64) -> Vec<u8> {
    let mut point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
    point.extend(attributes.iter().flat_map(|(key, text)| pair(7, key, text)));
    let kind = if sum.is_empty() { 5 } else { 7 };
    let data = field(kind, &[&field(1, &point), sum].concat());
    let metric = [field(1, name.as_bytes()), data].concat();
    field(1, &field(2, &field(2, &metric)))
}

fn push<'a>(terms: &Terms, metrics: &'a [u8]) -> Push<'a> {
    Push {
        terms_id: terms.id,
        is_last: false,
        compression: 0,
        metrics,
    }
}

fn session(number: usize) -> Session {
    Session::new(who(number).instance, [0; 16])
}

fn code<T>(result: Result<T, ErrorCode>) -> ErrorCode {
    result.err().unwrap_or(OK)
}

fn reading(count: usize) -> Reading {
    let series = Series {
        name: String::new(),
        labels: Vec::new(),
        value: 0.0,
    };
    let series = vec![series; count];
    Reading { series, dropped: 0 }
}

#[test]
fn a_client_gets_what_all_matching_subscriptions_ask_for() {
    let check = |subscriptions: &[&str], metrics: &str, interval_ms: i32| {
        let terms = terms_of(subscriptions);
        let found = (terms.metrics.join(","), terms.interval_ms);
        assert_eq!(
            found,
            (metrics.to_owned(), interval_ms),
            "{subscriptions:?}"
        );
    };
    check(&[], "", 300_000);
    check(
        &["metrics:b,a;interval.ms:900", "metrics:a,c"],
        "a,b,c",
        900,
    );
    check(&["metrics:a", "metrics:*;interval.ms:600000"], "*", 300_000);
    check(
        &["metrics:a;interval.ms:100;match:client_id=shop"],
        "",
        300_000,
    );
    let all = "metrics:a;match:client_id=shop-.*,client_software_name=librdkafka,client_software_version=2.*,\
               client_source_address=10.*,client_source_port=50000,client_instance_id=A+g";
    check(&[all], "a", 300_000);
    check(&[&all.replace("50000", "5000")], "", 300_000);
    assert_eq!(
        terms_of(&["metrics:a", "metrics:b"]),
        terms_of(&["metrics:b,a"])
    );
    assert_ne!(terms_of(&["metrics:a"]).id, terms_of(&["metrics:b"]).id);
}

#[test]
fn requests_keep_to_the_interval() {
    let (terms, mut session) = (everything(), session(0));
    let plain = push(&terms, &[]);
    let mut check = |ms, push: Option<Push<'_>>, expected| {
        let found = match push {
            Some(push) => code(session.push(at(ms), &terms, push, MAX_BYTES)),
            None => code(session.ask(at(ms), &terms)),
        };
        assert_eq!(found, expected, "at {ms} ms");
    };
    let ask = None;
    check(0, ask, OK);
    check(1, ask, ThrottlingQuotaExceeded);
    check(500, Some(plain), OK);
    check(1_400, Some(plain), ThrottlingQuotaExceeded);
    check(1_500, Some(plain), OK);
    check(
        2_500,
        Some(Push {
            terms_id: 7,
            ..plain
        }),
        UnknownSubscriptionId,
    );
    check(2_501, ask, OK);
    check(2_502, ask, ThrottlingQuotaExceeded);
    check(
        3_500,
        Some(Push {
            compression: 9,
            ..plain
        }),
        UnsupportedCompressionType,
    );
    check(3_501, ask, OK);
    check(
        3_502,
        Some(Push {
            is_last: true,
            ..plain
        }),
        OK,
    );
    check(9_000, Some(plain), InvalidRequest);
    let changed = terms_of(&["metrics:a"]);
    assert_eq!(session.ask(at(9_001), &changed), Ok(()));
}

#[test]
fn a_push_is_bounded_before_and_after_decompression() {
    let terms = everything();
    let check = |codec: Codec, plain: &[u8], expected| {
        let metrics = compress(codec, None, plain).unwrap();
        let push = Push {
            compression: codec.id().cast_signed(),
            ..push(&terms, &metrics)
        };
        let found = session(0).push(at(0), &terms, push, MAX_BYTES);
        assert_eq!(found.map(|it| it.series.len()), expected, "{codec}");
    };
    let good = pushed("a", &[], &[], 1.0);
    for codec in Codec::ALL {
        check(codec, &good, Ok(1));
        check(codec, &good[..good.len() - 1], Err(InvalidRecord));
        let too_much = if codec == Codec::None {
            TelemetryTooLarge
        } else {
            InvalidRecord
        };
        check(
            codec,
            &good.repeat(MAX_BYTES / good.len() + 1),
            Err(too_much),
        );
    }
}

#[test]
fn points_become_series_with_clean_names() {
    let check = |bytes: &[u8], expected: &str, dropped: u64| {
        let read = otlp::read(bytes, &terms_of(&["metrics:org.,x"])).unwrap();
        let lines = read.series.iter().map(|it| format!("{it} {}", it.value));
        let text = Vec::from_iter(lines)
            .join("\n")
            .replace("chronik_client_", "~");
        assert_eq!((text.as_str(), read.dropped), (expected, dropped));
    };
    let labels = [
        ("node.id", "1"),
        ("client-id", "a"),
        ("__name__", "b"),
        ("e", ""),
    ];
    let latency = pushed("org.apache.kafka.producer.latency.avg", &[], &labels, 0.5);
    check(&latency, "~producer_latency_avg{node_id=\"1\"} 0.5", 0);
    check(
        &pushed("x.total", CUMULATIVE_COUNTER, &[], 3.0),
        "~x_total 3",
        0,
    );
    check(
        &pushed("x} 1\nUp", CUMULATIVE_COUNTER, &[], 3.0),
        "~x__1_up_total 3",
        0,
    );
    check(
        &[pushed("x.a", &[], &[], 1.0), pushed("x-a", &[], &[], 2.0)].concat(),
        "~x_a 2",
        0,
    );
    check(&pushed("unwanted", &[], &[], 1.0), "", 0);
    check(&pushed("x", &[], &[], f64::NAN), "", 0);
    check(&pushed("x", DELTA_COUNTER, &[], 1.0), "", 1);
    check(&pushed("x", &[], &[("a", "b"); 50], 1.0), "", 1);
    check(
        &pushed(&"x".repeat(MAX_SERIES_BYTES + 1), &[], &[], 1.0),
        "",
        1,
    );
    let resource = [pair(1, "group_id", "g"), pair(1, "member_id", "m")].concat();
    let of_group = [&field(1, &resource), &pushed("x", &[], &[], 1.0)[2..]].concat();
    check(&field(1, &of_group), "~x{group_id=\"g\"} 1", 0);
}

#[test]
fn no_damage_of_a_push_panics() {
    let (terms, good) = (
        everything(),
        pushed("a", CUMULATIVE_COUNTER, &[("b", "c")], 1.0),
    );
    for index in 0..good.len() {
        for byte in 0..=u8::MAX {
            let mut damaged = good.clone();
            damaged[index] = byte;
            assert!(otlp::read(&damaged, &terms).is_none_or(|it| it.series.len() <= 1));
        }
    }
}

#[test]
fn a_push_has_a_bounded_number_of_series() {
    let points = (0..MAX_SERIES_OF_PUSH + 5).flat_map(|it| pushed(&it.to_string(), &[], &[], 1.0));
    let read = otlp::read(&Vec::from_iter(points), &everything()).unwrap();
    assert_eq!((read.series.len(), read.dropped), (MAX_SERIES_OF_PUSH, 5));
}

#[test]
fn the_last_push_is_kept_for_three_intervals() {
    let (terms, mut store) = (everything(), Store::default());
    store.note(at(0), (&session(0), &who(0)), &terms, Some(reading(5)));
    store.note(at(1_000), (&session(0), &who(0)), &terms, Some(reading(2)));
    store.note(at(1_000), (&session(1), &who(1)), &terms, None);
    store.leave(&Session::new(who(1).instance, [1; 16]));
    assert_eq!(
        store.sample(at(1_000)).0.len(),
        2,
        "an earlier connection has ended"
    );
    store.leave(&session(0));
    store.leave(&session(1));
    let (instances, counts) = store.sample(at(3_999));
    assert_eq!((instances.len(), counts.series, counts.pushes), (1, 2, 2));
    let (instances, counts) = store.sample(at(4_000));
    assert_eq!((instances.len(), counts.series), (0, 0));
}

#[test]
fn a_full_store_counts_what_it_drops_and_forgets_those_who_have_left() {
    let (terms, mut store) = (everything(), Store::default());
    store.note(
        at(0),
        (&session(0), &who(0)),
        &terms,
        Some(reading(MAX_SERIES - 1)),
    );
    store.leave(&session(0));
    store.note(at(1), (&session(1), &who(1)), &terms, Some(reading(3)));
    store.note(at(1_001), (&session(1), &who(1)), &terms, Some(reading(3)));
    let (_, counts) = store.sample(at(1_001));
    assert_eq!((counts.series, counts.dropped_series), (3, 2));
    for number in 0..=MAX_INSTANCES {
        store.note(
            at(1_002),
            (&session(number), &who(number)),
            &terms,
            Some(reading(1)),
        );
    }
    let (instances, counts) = store.sample(at(1_002));
    assert_eq!((instances.len(), counts.dropped_series), (MAX_INSTANCES, 3));
}
