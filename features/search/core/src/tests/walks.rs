//! Walks give every hit once and in order, however they are cut into pages, and call nothing searched that was not.

use chronik_model::batch::{
    Aborted, BatchSpec, ControlKind, EndTxnMarker, ProducerState, end_txn_marker,
};
use chronik_model::compression::Codec;
use chronik_model::rng::Rng;
use chronik_model::{Offset, ProducerEpoch, ProducerId, TopicId, TopicName};

use super::{Entry, Log, Stored, parsed};
use crate::{Cursor, Logs, Operator, Order, Step, Topic, Walk, select};

const ORDERS: [Order; 3] = [Order::NewestFirst, Order::OldestFirst, Order::AsStored];

fn cursor(logs: &mut Stored, query: &str, order: Order) -> Cursor {
    let query = parsed(query, Operator::And).unwrap();
    Cursor::new(query, order, &logs.topics().unwrap())
}

fn open(logs: &mut Stored, query: &str, order: Order) -> Walk {
    Walk::open(cursor(logs, query, order), logs).unwrap()
}

/// Partition and offset of the next hits.
fn take(walk: &mut Walk, logs: &mut Stored, count: usize) -> Vec<(i32, i64)> {
    let mut hits = Vec::new();
    while hits.len() < count {
        match walk.step(logs) {
            Step::Hit(hit) => hits.push((hit.partition.0, hit.record.view().offset.0)),
            Step::Read => {}
            Step::Ended => break,
        }
    }
    hits
}

fn below(rng: &mut Rng, end: usize) -> usize {
    usize::try_from(rng.below(end as u64)).unwrap()
}

/// Logs with gaps, a start inside a batch, and now and then a value larger than all that a walk holds.
fn random_logs(rng: &mut Rng, is_in_time_order: bool) -> (Stored, Vec<(i32, Entry)>) {
    let (mut logs, mut all) = (Stored::default(), Vec::new());
    let rarity = [1, 3, 200][below(rng, 3)];
    for partition in (0..).take(1 + below(rng, 4)) {
        let (mut log, mut offset, mut ms) = (Log::default(), 0, 1);
        let mut entry = |rng: &mut Rng| {
            offset += [1, 1, 1, 2, 500][below(rng, 5)];
            ms = if is_in_time_order { ms } else { 1 } + i64::try_from(below(rng, 900)).unwrap();
            let mut value = if below(rng, rarity) == 0 {
                b"hit"
            } else {
                b"not"
            }
            .to_vec();
            value.resize(if below(rng, 300) == 0 { 1 << 20 } else { 300 }, 0xff);
            (offset, ms, value)
        };
        let mut own = Vec::new();
        for _ in 0..below(rng, 30) {
            let entries: Vec<_> = (0..=below(rng, 20)).map(|_| entry(rng)).collect();
            let codec = [Codec::None, Codec::None, Codec::Lz4][below(rng, 3)];
            log.append(
                BatchSpec {
                    codec,
                    ..BatchSpec::default()
                },
                &entries,
            );
            own.extend(entries);
        }
        log.start = own.get(below(rng, 10)).map_or(log.start, |it| Offset(it.0));
        all.extend(
            own.into_iter()
                .filter(|it| it.0 >= log.start.0)
                .map(|it| (partition, it)),
        );
        logs.partitions.push(log);
    }
    (logs, all)
}

#[test]
fn all_pages_together_equal_one_scan() {
    for seed in 0..60 {
        let rng = &mut Rng::new(seed);
        let (mut logs, all) = random_logs(rng, false);
        let (order, since) = (ORDERS[below(rng, 3)], [0, 850][below(rng, 2)]);
        let is_hit = |it: &&(i32, Entry)| it.1.2.starts_with(b"hit") && it.1.1 >= since;
        let mut expected: Vec<_> = all.iter().filter(is_hit).map(|it| (it.0, it.1.0)).collect();
        let mut token = cursor(&mut logs, &format!("hit @timestamp:>={since}"), order).token();
        let mut given = Vec::new();
        for page in 0.. {
            assert!(page < 10_000, "seed {seed} makes no progress");
            logs.partitions
                .iter_mut()
                .for_each(|it| it.is_down = below(rng, 8) == 0);
            let cursor = Cursor::from_token(&token, &logs.topics().unwrap()).unwrap();
            let mut walk = Walk::open(cursor, &mut logs).unwrap();
            for _ in 0..below(rng, 100) {
                if let Step::Hit(hit) = walk.step(&mut logs) {
                    given.push((hit.partition.0, hit.record.view().offset.0));
                }
            }
            walk.stop_reading();
            given.extend(take(&mut walk, &mut logs, below(rng, 50)));
            let coverage = walk.coverage();
            let is_searched = |(partition, offset): &&(i32, i64)| {
                let covered = &coverage.partitions[usize::try_from(*partition).unwrap()];
                covered
                    .searched
                    .as_ref()
                    .is_some_and(|it| it.contains(&Offset(*offset)))
            };
            assert_eq!(
                expected.iter().filter(is_searched).count(),
                given.len(),
                "seed {seed}"
            );
            token = walk.cursor().token();
            if coverage.is_complete() {
                break;
            }
        }
        // A stable sort keeps the order within each partition.
        given.sort_by_key(|it| it.0);
        expected.sort_by_key(|it| {
            (
                it.0,
                if order == Order::NewestFirst {
                    -it.1
                } else {
                    it.1
                },
            )
        });
        assert_eq!(given, expected, "seed {seed}");
    }
}

#[test]
fn partitions_are_merged_by_time() {
    for seed in 0..30 {
        let (mut logs, all) = random_logs(&mut Rng::new(seed), true);
        let time_of = |hit: &(i32, i64)| all.iter().find(|it| (it.0, it.1.0) == *hit).unwrap().1.1;
        let mut hits = |order| take(&mut open(&mut logs, "hit", order), &mut logs, usize::MAX);
        let [newest, oldest, stored] = ORDERS.map(&mut hits);
        assert!(newest.iter().rev().map(time_of).is_sorted(), "seed {seed}");
        assert!(oldest.iter().map(time_of).is_sorted(), "seed {seed}");
        assert!(stored.is_sorted(), "seed {seed}");
        assert!(newest.len() == stored.len() && oldest.len() == stored.len());
    }
}

#[test]
fn only_what_can_match_is_read() {
    let values = vec!["a"; 5_000];
    let reads = |query: &str, count| {
        let mut logs = Stored::of(&[&values, &values]);
        let hits = take(
            &mut open(&mut logs, query, Order::NewestFirst),
            &mut logs,
            count,
        );
        (hits.len(), logs.reads)
    };
    assert_eq!(reads("a", 10), (10, 2));
    assert_eq!(reads("_id:1:2500", 10), (1, 1));
    assert_eq!(reads("b @timestamp:>=49900", 10), (0, 2));
    assert_eq!(reads("_partition:2", 10), (0, 0));
}

#[test]
fn later_records_are_no_part_of_a_search_and_deleted_ones_leave_its_log() {
    let mut logs = Stored::of(&[&["a"; 100]]);
    let mut walk = open(&mut logs, "a", Order::NewestFirst);
    assert_eq!(take(&mut walk, &mut logs, 1), [(0, 99)]);
    logs.partitions[0].append(BatchSpec::default(), &[(100, 0, b"a".to_vec())]);
    logs.partitions[0].start = Offset(97);
    let mut walk = Walk::open(walk.cursor(), &mut logs).unwrap();
    assert_eq!(take(&mut walk, &mut logs, 9), [(0, 98), (0, 97)]);
    assert!(walk.coverage().is_complete());
    assert_eq!(
        walk.coverage().partitions[0].log,
        Some(Offset(97)..Offset(100))
    );
}

#[test]
fn a_damaged_batch_and_a_log_that_was_cut_fail_their_partitions_alone() {
    let mut logs = Stored::of(&[&["a", "a"], &["a"], &["a"; 100]]);
    let mut walk = open(&mut logs, "a", Order::NewestFirst);
    *logs.partitions[0].batches[1].last_mut().unwrap() ^= 1;
    logs.partitions[2].batches.truncate(5);
    assert_eq!(take(&mut walk, &mut logs, 9), [(1, 0)]);
    let coverage = walk.coverage();
    let failures: Vec<_> = coverage.failures().map(|it| it.1).collect();
    assert!(failures[0].starts_with("the batch at offset 1 can not be read"));
    assert_eq!(failures[1], "the log no longer reaches offset 68");
    assert!(!coverage.is_complete());
}

#[test]
fn aborted_records_and_markers_are_no_hits() {
    let producer = ProducerState {
        id: ProducerId(5),
        epoch: ProducerEpoch(0),
        base_sequence: 0,
    };
    let spec = |offset| BatchSpec {
        base_offset: Offset(offset),
        producer: Some(producer),
        transactional: true,
        ..BatchSpec::default()
    };
    let mut log = Log::default();
    for (offset, kind) in [
        (0, ControlKind::Commit),
        (3, ControlKind::Abort),
        (6, ControlKind::Commit),
    ] {
        log.append(spec(offset), &[(offset, 1, b"a".to_vec())]);
        log.append(BatchSpec::default(), &[(offset + 1, 1, b"a".to_vec())]);
        let marker = EndTxnMarker {
            kind,
            coordinator_epoch: 0,
        };
        log.batches
            .push(end_txn_marker(marker, 1, spec(offset + 2)).unwrap());
    }
    log.aborted.push(Aborted {
        producer_id: producer.id,
        first_offset: Offset(3),
    });
    let mut logs = Stored {
        partitions: vec![log],
        reads: 0,
    };
    let hits = take(&mut open(&mut logs, "*", Order::AsStored), &mut logs, 9);
    assert_eq!(hits, [0, 1, 4, 6, 7].map(|offset| (0, offset)));
}

#[test]
fn a_token_is_refused_if_it_is_cut_or_its_topic_is_another() {
    let mut logs = Stored::of(&[&["a"]]);
    let (token, mut topics) = (
        open(&mut logs, "a", Order::AsStored).cursor().token(),
        logs.topics().unwrap(),
    );
    for length in 0..token.len() {
        assert!(Cursor::from_token(&token[..length], &topics).is_err());
    }
    topics[0].id = TopicId([8; 16]);
    assert!(
        Cursor::from_token(&token, &topics)
            .unwrap_err()
            .0
            .contains("[t] was deleted")
    );
}

#[test]
fn lists_of_topics_have_wildcards_and_exceptions() {
    let topic = |name: &str| Topic {
        name: TopicName::new(name).unwrap(),
        id: TopicId::default(),
        partitions: 1,
        is_internal: name.starts_with("__"),
    };
    let names = |list, may_be_missing| {
        let topics = select(
            ["__o", "a", "a-b", "aba"].map(topic).to_vec(),
            list,
            may_be_missing,
        )?;
        Ok(topics
            .iter()
            .map(|it| it.name.as_str())
            .collect::<Vec<_>>()
            .join(" "))
    };
    for (list, expected) in [
        ("a,a", "a"),
        ("_all", "a a-b aba"),
        ("a*a", "aba"),
        ("*b*,__o", "__o a-b aba"),
        ("a*,-*-*", "a aba"),
        ("x*", ""),
    ] {
        assert_eq!(names(list, false), Ok(expected.to_owned()), "{list}");
    }
    assert_eq!(names("a,x", false), Err("x".to_owned()));
    assert_eq!(names("a,x", true), Ok("a".to_owned()));
}
