//! Epochs, new producer ids, timeouts and expiry.

use std::sync::Arc;

use super::*;

const LAST: i16 = 32_766;
const WEEK_MS: i64 = 604_800_000;

fn at_level(transaction_version: i8, first_epoch: i16) -> Bench {
    let config = TransactionConfig {
        transaction_version,
        ..TransactionConfig::default()
    };
    Bench::with(config, first_epoch)
}

/// KAFKA-19367: the abort raises the epoch once.
#[test]
fn a_new_producer_aborts_the_open_transaction_and_fences_the_old_one() {
    for level in [0, 2] {
        let mut bench = at_level(level, 0);
        let old = bench.open();
        assert_eq!(bench.init(None), Err(CONCURRENT));
        let markers = &bench.write_markers()[0];
        assert_eq!(
            (markers.producer, markers.commit),
            (producer(100, 1), false)
        );
        assert_eq!(bench.init(None), Ok(producer(100, 2)));
        assert_eq!(bench.add(old, &[0]), FENCED);
        assert_eq!(bench.end(1, old, COMMIT), Err(FENCED));
        assert_eq!(bench.end(2, old, ABORT), Err(FENCED));
        assert_eq!(bench.init(Some(old)), Err(FENCED));
        assert_eq!(bench.init(Some(producer(100, 1))), Err(FENCED));
    }
}

/// KIP-360, KAFKA-20357.
#[test]
fn a_producer_raises_its_own_epoch_and_may_repeat_that() {
    for (first, next) in [
        (0, producer(100, 1)),
        (LAST - 1, producer(100, LAST)),
        (LAST, producer(101, 0)),
    ] {
        let mut bench = at_level(2, first);
        let own = bench.init(None).unwrap();
        for _ in 0..3 {
            assert_eq!(bench.init(Some(own)), Ok(next));
            bench.fail_over();
        }
        assert_eq!(bench.init(Some(producer(7, first))), Err(FENCED));
        bench.add(next, &[0]);
        assert_eq!(bench.init(Some(own)), Err(FENCED));
        assert_eq!(
            bench.state(),
            Some(TxnState::Ongoing),
            "it has harmed nobody"
        );
    }
}

#[test]
fn a_producer_that_begins_anew_in_an_open_transaction_does_not_fence_itself() {
    for level in [0, 2] {
        for (first, next) in [(3, producer(100, 4)), (LAST, producer(101, 0))] {
            let mut bench = at_level(level, first);
            let own = bench.open();
            assert_eq!(bench.init(Some(own)), Err(CONCURRENT));
            bench.write_markers();
            assert_eq!(bench.init(Some(own)), Ok(next));
            assert_eq!(bench.init(Some(own)), Ok(next));
        }
    }
}

/// KAFKA-18660, KAFKA-20310.
#[test]
fn the_end_of_the_epochs_brings_a_new_producer_id() {
    let mut bench = at_level(2, LAST);
    let old = bench.open();
    assert_eq!(bench.end(2, old, COMMIT), Ok(producer(101, 0)));
    bench.fail_over();
    assert_eq!(bench.end(2, old, COMMIT), Err(CONCURRENT));
    let waiter = bench.send(add(ID, producer(101, 0), &[0], Joining::Verify));
    assert_eq!(bench.write_markers()[0].producer, producer(100, i16::MAX));
    let code = first_code(&bench.replies[&waiter]);
    assert_eq!(code, ErrorCode::TransactionAbortable, "it is not fenced");
    bench.fail_over();
    assert_eq!(bench.end(2, old, COMMIT), Ok(producer(101, 0)));
    assert_eq!(bench.end(2, old, ABORT), Err(WRONG_STATE));
    assert_eq!(bench.add(producer(101, 0), &[0]), ErrorCode::None);
    assert!(bench.end(2, old, ABORT).is_err());
    assert_eq!(bench.end(2, producer(101, 0), ABORT), Ok(producer(101, 1)));
}

/// KAFKA-20090.
#[test]
fn a_timeout_at_the_last_epoch_leaves_no_producer_with_the_largest_one() {
    for level in [0, 2] {
        let mut bench = at_level(level, LAST);
        let old = bench.open();
        bench.pass(TIMEOUT_MS.into());
        assert_eq!(bench.write_markers()[0].producer, producer(100, i16::MAX));
        let expected = (level == 2).then_some(producer(101, 0)).ok_or(FENCED);
        assert_eq!(bench.end(2, old, ABORT), expected);
        assert_ne!(bench.add(producer(100, i16::MAX), &[0]), ErrorCode::None);
        assert!(bench.end(2, producer(100, i16::MAX), ABORT).is_err());
        assert_eq!(bench.init(None), Ok(producer(101, i16::from(level == 2))));
    }
}

#[test]
fn who_needs_a_producer_id_waits_for_one() {
    let mut bench = at_level(2, LAST);
    bench.open();
    let ids = bench.machine.swap_producer_ids(0..0);
    let refused = bench.send(init("other", None));
    bench.pass(TIMEOUT_MS.into());
    let code = first_code(&bench.replies[&refused]);
    assert_eq!(code, ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(bench.state(), Some(TxnState::Ongoing));
    let served = bench.send(init("other", None));
    bench.machine.swap_producer_ids(ids);
    bench.machine.producer_ids_arrived(bench.now.mono);
    bench.pass(0);
    assert_eq!(granted(&bench.replies[&served]), Ok(producer(101, LAST)));
    bench.pass(100);
    assert_eq!(bench.state(), Some(TxnState::PrepareAbort));
}

#[test]
fn a_transaction_times_out_from_its_first_partition_on_also_under_a_new_coordinator() {
    for fails_over in [false, true] {
        let mut bench = Bench::new();
        let owner = bench.open();
        bench.pass(30_000);
        bench.add(owner, &[2]);
        if fails_over {
            bench.fail_over();
        }
        bench.pass(29_999);
        assert_eq!(bench.machine.counts().open, 1);
        assert_eq!(bench.markers, []);
        bench.pass(1);
        assert_eq!(bench.write_markers()[0].partitions, partitions(&[0, 1, 2]));
        let expected = TransactionCounts {
            aborted: 1,
            timed_out: 1,
            ..TransactionCounts::default()
        };
        assert_eq!(bench.machine.counts(), expected);
        assert_eq!(bench.end(1, owner, COMMIT), Err(FENCED));
        assert_eq!(bench.end(2, owner, COMMIT), Err(WRONG_STATE));
        assert_eq!(bench.end(2, owner, ABORT), Ok(producer(100, 1)));
    }
}

#[test]
fn a_transaction_of_two_phase_commit_neither_times_out_nor_expires() {
    let mut bench = Bench::new();
    bench.ask(TxnRequest::Init(InitProducer {
        transactional_id: ID.into(),
        timeout_ms: NO_TIMEOUT,
        expected: None,
    }));
    bench.add(producer(100, 0), &[0]);
    bench.pass(10 * WEEK_MS);
    bench.fail_over();
    assert_eq!(bench.machine.deadline(), None);
    assert_eq!(bench.end(2, producer(100, 0), COMMIT), Ok(producer(100, 1)));
}

#[test]
fn an_idle_id_expires_and_its_producer_may_begin_anew() {
    let mut bench = Bench::new();
    let owner = bench.open();
    bench.end(1, owner, COMMIT).unwrap();
    bench.pass(2 * WEEK_MS);
    assert_eq!(bench.state(), Some(TxnState::PrepareCommit));
    bench.write_markers();
    bench.pass(WEEK_MS - 1);
    // The wall clock has leapt, and the host does not believe it.
    bench.machine.expire_by(bench.now.wall_ms);
    bench.pass(1);
    assert_eq!(bench.state(), Some(TxnState::CompleteCommit));
    bench.fail_over();
    assert_eq!((bench.state(), bench.machine.deadline()), (None, None));
    assert_eq!(bench.log.last().unwrap().value, None);
    assert_eq!(bench.add(owner, &[0]), ErrorCode::InvalidProducerIdMapping);
    assert_eq!(bench.init(Some(owner)), Ok(producer(101, 0)));
}

#[test]
fn each_of_many_ids_expires_within_an_hour_of_its_time() {
    const MINUTE_MS: i64 = 60_000;
    let mut bench = Bench::new();
    for number in 0..1_000 {
        bench.ask(init(&format!("sink-{}-{number}", number % 16), None));
        bench.pass(MINUTE_MS);
    }
    bench.pass(WEEK_MS - 1_000 * MINUTE_MS - 1);
    for minute in 0..=1_060 {
        let expired = bench.log.len() - 1_000;
        assert!(
            (expired..=expired + 60).contains(&minute),
            "{expired} after {minute}"
        );
        bench.pass(MINUTE_MS);
    }
    assert_eq!(bench.machine.stored, Bench::new().machine.stored);
    assert_eq!(bench.machine.deadline(), None);
}

#[test]
fn a_list_has_the_ids_that_pass_all_filters() {
    let mut bench = Bench::new();
    bench.open();
    bench.ask(init("idle", None));
    bench.pass(10);
    let mut check = |filters: ListTransactions, expected: &[&str]| {
        let TxnResponse::Listed(found) = bench.ask(TxnRequest::List(Arc::new(filters))) else {
            panic!("a list is not refused");
        };
        let found: Vec<&str> = found.iter().map(|it| &*it.transactional_id).collect();
        assert_eq!(found, expected);
    };
    let filters = |states: Option<&[TxnState]>, ids: &[i64], older_than_ms| ListTransactions {
        states: states.map(|states| states.iter().copied().collect()),
        producer_ids: ids.iter().copied().map(ProducerId).collect(),
        older_than_ms,
    };
    let ongoing = Some(&[TxnState::Ongoing][..]);
    check(filters(None, &[], None), &["idle", ID]);
    check(filters(Some(&[]), &[], None), &[]);
    check(filters(None, &[101, 7], None), &["idle"]);
    check(filters(ongoing, &[], Some(9)), &[ID]);
    check(filters(ongoing, &[], Some(10)), &[]);
}
