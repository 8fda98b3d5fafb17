use std::time::Duration;

use chronik_model::Mono;

use super::ledger::MOST_ACCOUNTS;
use super::*;

const KAFKA: Windows = Windows {
    count: 11,
    seconds: 1,
};
const PRODUCE: Key = Key::ProducerByteRate;

/// `user=alice client-id`: a type without a name is the default.
fn parse(text: &str) -> Result<Entity, Invalid> {
    Entity::parse(text.split_whitespace().map(|part| {
        part.split_once('=')
            .map_or((part, None), |(kind, name)| (kind, Some(name)))
    }))
}

fn set(quotas: &mut Quotas, entity: &str, key: Key, value: Option<f64>) {
    let (entity, rate) = (parse(entity).unwrap(), value.and_then(Rate::new));
    quotas.apply(&Change { entity, key, rate });
}

fn limit(entity: &str, key: Key, value: f64, client_id: &str) -> Limit {
    let mut quotas = Quotas::default();
    set(&mut quotas, entity, key, Some(value));
    quotas.of_client(key, "alice", client_id).unwrap()
}

fn at(ms: i64) -> Mono {
    Mono(0).plus_ms(ms)
}

#[test]
fn the_most_specific_entity_wins_and_says_who_shares_the_count() {
    let order = [
        ("user=alice client-id=app", "alice", "app"),
        ("user=alice client-id", "alice", "app"),
        ("user=alice", "alice", ""),
        ("user client-id=app", "alice", "app"),
        ("user client-id", "alice", "app"),
        ("user", "alice", ""),
        ("client-id=app", "", "app"),
        ("client-id", "", "app"),
    ];
    let mut quotas = Quotas::default();
    for (rate, (entity, ..)) in (1..).zip(order) {
        set(&mut quotas, entity, PRODUCE, Some(f64::from(rate)));
    }
    set(&mut quotas, "user=bob", PRODUCE, Some(99.0));
    assert_eq!(
        quotas.of_client(Key::ConsumerByteRate, "alice", "app"),
        None
    );
    for (rate, (entity, user, client_id)) in (1..).zip(order) {
        let limit = quotas.of_client(PRODUCE, "alice", "app").unwrap();
        assert_eq!(limit.burst(KAFKA), f64::from(rate * 10), "{entity}");
        let names = EntityType::ALL.map(|kind| limit.account().name(kind));
        assert_eq!(names, [user, client_id, ""], "{entity}");
        set(&mut quotas, entity, PRODUCE, None);
    }
    assert_eq!(quotas.of_client(PRODUCE, "alice", "app"), None);
    set(&mut quotas, "user=bob", PRODUCE, None);
    assert_eq!(quotas, Quotas::default());
}

#[test]
fn an_address_has_one_spelling() {
    let mut quotas = Quotas::default();
    let key = Key::ConnectionCreationRate;
    set(&mut quotas, "ip=[0:0:0:0:0:0:0:1]", key, Some(1.0));
    set(&mut quotas, "ip=::ffff:10.0.0.1", key, Some(2.0));
    set(&mut quotas, "ip", key, Some(3.0));
    for (address, burst) in [("::1", 10.0), ("10.0.0.1", 20.0), ("10.0.0.2", 30.0)] {
        let limit = quotas.of_address(address.parse().unwrap()).unwrap();
        assert_eq!(limit.burst(KAFKA), burst);
        assert_eq!(limit.account().name(EntityType::Ip), address);
    }
}

#[test]
fn wrong_entities_and_values_are_refused() {
    for wrong in ["", "team=a", "user=", "user=a user=b", "ip user", "ip=host"] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
    let count = |entity, asked: &[(&str, Option<f64>)]| {
        let changes = Change::parse(&parse(entity).unwrap(), asked);
        changes.ok().map(|changes| changes.len())
    };
    for wrong in [0.0, -1.0, 1.5, 1e-9, 1e19, f64::NAN, f64::INFINITY] {
        assert_eq!(count("user", &[("producer_byte_rate", Some(wrong))]), None);
    }
    let (share, rate) = ("request_percentage", "connection_creation_rate");
    assert_eq!(count("user", &[(share, Some(0.5))]), Some(1));
    assert_eq!(count("user", &[(share, Some(1.0)), (share, None)]), None);
    assert_eq!(count("user", &[(rate, Some(1.0))]), None);
    assert_eq!(count("user", &[(rate, None)]), Some(0));
    assert_eq!(count("ip", &[(rate, Some(1.0))]), Some(1));
    assert_eq!(count("ip", &[(rate, Some(3e9))]), None);
    assert_eq!(count("ip", &[(share, Some(1.0))]), None);
}

#[test]
fn a_client_waits_until_its_debt_has_drained() {
    let (limit, mut ledger) = (limit("user", PRODUCE, 1000.0, "app"), Ledger::default());
    let mut check = |ms, bytes, expected| {
        ledger.add(at(ms), &limit, KAFKA, bytes);
        let delay = ledger.delay(at(ms), &limit, KAFKA, 0.0);
        assert_eq!(delay, Duration::from_millis(expected), "at {ms}");
    };
    check(0, 10_000.0, 0);
    check(0, 2_000.0, 2000);
    check(500, 0.0, 1500);
    // Another event loop is a little behind.
    check(400, 0.0, 1500);
    check(2000, 250.0, 250);
    // To be idle earns no more than the burst.
    check(3_600_000, 11_000.0, 1000);
    check(3_600_000, 1e18, i32::MAX as u64);
}

#[test]
fn request_time_delays_by_one_window_at_most() {
    let limit = limit("user", Key::RequestPercentage, 25.0, "app");
    let mut ledger = Ledger::default();
    ledger.add(at(0), &limit, KAFKA, 1000.0);
    let mut delay = |ms| ledger.delay(at(ms), &limit, KAFKA, 0.0).as_millis();
    assert_eq!([delay(0), delay(9500), delay(10_000)], [1000, 500, 0]);
}

#[test]
fn made_up_client_ids_take_bounded_memory_and_are_all_counted() {
    let mut ledger = Ledger::default();
    for number in 0..MOST_ACCOUNTS + 100 {
        let limit = limit("client-id", PRODUCE, 1.0, &number.to_string());
        ledger.add(at(0), &limit, KAFKA, 1.0);
    }
    assert_eq!(ledger.accounts(), MOST_ACCOUNTS + 1);
    let late = limit("client-id", PRODUCE, 1.0, &"long".repeat(8000));
    assert!(late.account().name(EntityType::ClientId).len() < 300);
    assert_eq!(ledger.delay(at(0), &late, KAFKA, 0.0).as_secs(), 90);
    let named = limit("client-id=app", PRODUCE, 1.0, "app");
    assert_eq!(ledger.delay(at(0), &named, KAFKA, 0.0), Duration::ZERO);
    assert_eq!(ledger.delay(at(2000), &late, KAFKA, 0.0), Duration::ZERO);
    assert_eq!(ledger.accounts(), 2);
}

#[test]
fn filters_find_entities_as_in_kafka() {
    let entities = ["user=a", "user", "user=a client-id=b", "client-id=b"];
    let check = |parts: &[(EntityType, Wanted)], is_strict, expected: &[&str]| {
        let parts = parts.to_vec();
        let filter = Filter { parts, is_strict };
        let found = entities.iter().copied();
        let found: Vec<_> = found
            .filter(|it| filter.matches(&parse(it).unwrap()))
            .collect();
        assert_eq!(found, expected);
    };
    let user = |name| {
        let name = Name::new(EntityType::User, name);
        [(EntityType::User, Wanted::Exactly(name))]
    };
    check(&[], false, &entities);
    check(&[], true, &[]);
    check(&user(Some("a")), false, &["user=a", "user=a client-id=b"]);
    check(&user(Some("a")), true, &["user=a"]);
    check(&user(None), false, &["user"]);
    check(
        &[(EntityType::User, Wanted::Any)],
        true,
        &["user=a", "user"],
    );
}
