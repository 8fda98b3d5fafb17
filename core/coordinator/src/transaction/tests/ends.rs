//! EndTxn in every state, markers, and requests that meet a finishing transaction.

use super::TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
use super::*;

/// A coordinator whose stored epoch is 6, and the epoch before it 5.
fn in_state(protocol: u8, state: TxnState) -> Bench {
    let is_raised = protocol == 2 && state.decision().is_some();
    let mut bench = Bench::with(TransactionConfig::default(), if is_raised { 4 } else { 5 });
    let first = bench.init(None).unwrap();
    let owner = bench.init(Some(first)).unwrap();
    if state != Empty {
        bench.add(owner, &[0]);
    }
    if let Some(commit) = state.decision() {
        bench.end(protocol, owner, commit).unwrap();
    }
    if !state.is_finishing() {
        bench.write_markers();
    }
    assert_eq!(bench.state(), Some(state));
    bench
}

/// What an EndTxn with an epoch is answered, and the state that it leaves. A new coordinator must say the same.
fn check(
    (protocol, state): (u8, TxnState),
    (epoch, commit): (i16, bool),
    expected: Result<(i16, TxnState), ErrorCode>,
) {
    for fails_over in [false, true] {
        let mut bench = in_state(protocol, state);
        if fails_over {
            bench.fail_over();
        }
        let records = bench.log.len();
        let answer = bench.end(protocol, producer(100, epoch), commit);
        let found = answer.map(|next| (next.epoch.0, bench.state().unwrap()));
        assert_eq!(found, expected, "{state:?}, epoch {epoch}, commit {commit}");
        assert!(found.is_ok() || bench.log.len() == records);
    }
}

#[test]
fn end_txn_under_protocol_2_in_every_state() {
    let (ok, wrong, fenced) = (|e, s| Ok((e, s)), Err(WRONG_STATE), Err(FENCED));
    // Commit and abort with the stored epoch, then with the one before.
    #[rustfmt::skip]
    let table = [
        (Ongoing, [Some(ok(7, PrepareCommit)), Some(ok(7, PrepareAbort)), Some(fenced), Some(fenced)]),
        (PrepareCommit, [Some(wrong), None, Some(Err(CONCURRENT)), Some(wrong)]),
        (PrepareAbort, [Some(wrong), None, Some(wrong), Some(Err(CONCURRENT))]),
        (CompleteCommit, [Some(wrong), Some(ok(7, CompleteAbort)), Some(ok(6, CompleteCommit)), Some(wrong)]),
        (CompleteAbort, [Some(wrong), Some(ok(7, CompleteAbort)), Some(wrong), Some(ok(6, CompleteAbort))]),
        (Empty, [Some(wrong), Some(ok(7, CompleteAbort)), Some(fenced), Some(fenced)]),
    ];
    for (state, row) in table {
        let requests = [(6, COMMIT), (6, ABORT), (5, COMMIT), (5, ABORT)];
        // The cells without an answer wait, and have a test of their own.
        for (request, expected) in requests.into_iter().zip(row) {
            if let Some(expected) = expected {
                check((2, state), request, expected);
            }
        }
        for request in [(4, COMMIT), (4, ABORT), (7, COMMIT), (7, ABORT)] {
            check((2, state), request, fenced);
        }
    }
}

#[test]
fn end_txn_under_protocol_1_in_every_state() {
    let wrong = Err(WRONG_STATE);
    let table = [
        (Ongoing, Ok((6, PrepareCommit)), Ok((6, PrepareAbort))),
        (PrepareCommit, Err(CONCURRENT), wrong),
        (PrepareAbort, wrong, Err(CONCURRENT)),
        (CompleteCommit, Ok((6, CompleteCommit)), wrong),
        (CompleteAbort, wrong, Ok((6, CompleteAbort))),
        (Empty, wrong, wrong),
    ];
    for (state, of_commit, of_abort) in table {
        check((1, state), (6, COMMIT), of_commit);
        check((1, state), (6, ABORT), of_abort);
        for request in [(5, COMMIT), (5, ABORT), (7, COMMIT), (7, ABORT)] {
            check((1, state), request, Err(FENCED));
        }
    }
}

#[test]
fn an_abort_with_the_next_epoch_waits_for_the_markers_and_fences_nobody() {
    for state in [PrepareCommit, PrepareAbort] {
        let mut bench = in_state(2, state);
        let waiter = bench.send(end(ID, 2, producer(100, 6), ABORT));
        assert!(bench.replies.is_empty());
        assert_eq!(bench.write_markers()[0].commit, state == PrepareCommit);
        assert_eq!(granted(&bench.replies[&waiter]), Ok(producer(100, 7)));
        assert_eq!(
            (bench.state(), bench.markers),
            (Some(CompleteAbort), vec![])
        );
    }
}

#[test]
fn another_producer_id_and_an_unknown_transactional_id_end_nothing() {
    let mut bench = Bench::new();
    let mapping = ErrorCode::InvalidProducerIdMapping;
    assert_eq!(bench.end(1, producer(100, 0), ABORT), Err(mapping));
    assert_eq!(bench.add(producer(100, 0), &[0]), mapping);
    bench.open();
    assert_eq!(bench.end(1, producer(7, 0), ABORT), Err(mapping));
    assert_eq!(bench.end(2, producer(7, 0), ABORT), Err(mapping));
    assert_eq!(bench.add(producer(7, 0), &[0]), mapping);
    assert_eq!(bench.add(producer(100, 1), &[0]), FENCED);
    let nameless = bench.ask(init("", None));
    assert_eq!(first_code(&nameless), ErrorCode::InvalidRequest);
}

#[test]
fn markers_carry_the_raised_epoch_under_protocol_2_only() {
    for (protocol, epoch, transaction_version) in [(1, 0, 0), (2, 1, 2)] {
        let mut bench = Bench::new();
        let owner = bench.open();
        bench.end(protocol, owner, COMMIT).unwrap();
        let expected = Markers {
            transactional_id: ID.into(),
            producer: producer(100, epoch),
            commit: true,
            transaction_version,
            partitions: partitions(&[0, 1]),
        };
        assert_eq!(bench.markers, std::slice::from_ref(&expected));
        bench.fail_over();
        assert_eq!(bench.write_markers(), [expected]);
        assert_eq!(bench.state(), Some(CompleteCommit));
        bench.fail_over();
        assert_eq!(bench.markers, []);
    }
}

/// KAFKA-17877.
#[test]
fn a_marker_that_is_reported_twice_counts_once() {
    let mut bench = Bench::new();
    let owner = bench.open();
    bench.end(1, owner, COMMIT).unwrap();
    for partition in partitions(&[0, 0, 9]) {
        assert!(!(bench.machine).marker_written(bench.now.mono, &ID.into(), &partition));
    }
    bench.pass(1_000_000);
    let TxnResponse::Described(found) = bench.ask(TxnRequest::Describe(ID.into())) else {
        panic!("the id is known");
    };
    assert_eq!(
        (found.state, found.partitions),
        (PrepareCommit, partitions(&[1]))
    );
}

/// KAFKA-18575, KAFKA-18654.
#[test]
fn the_next_transaction_begins_when_the_markers_are_written() {
    let mut bench = Bench::new();
    let owner = bench.open();
    let next = bench.end(2, owner, COMMIT).unwrap();
    let joins = [2, 3, 4].map(|index| bench.send(add(ID, next, &[index], Joining::ByPartition)));
    let late = bench.send(add(ID, owner, &[5], Joining::ByPartition));
    assert_eq!(first_code(&bench.replies.remove(&late).unwrap()), FENCED);
    bench.pass(99);
    assert!(bench.replies.is_empty());
    let records = bench.log.len();
    bench.write_markers();
    let codes = joins.map(|waiter| first_code(&bench.replies[&waiter]));
    assert_eq!(codes, [ErrorCode::None; 3]);
    assert_eq!(bench.log.len(), records + 2, "Complete, and one Ongoing");
    bench.end(2, next, ABORT).unwrap();
    assert_eq!(bench.markers[0].partitions, partitions(&[2, 3, 4]));
}

#[test]
fn each_request_waits_for_its_own_100_ms_and_only_so_many_do() {
    let mut bench = in_state(1, PrepareCommit);
    let question = add(ID, producer(100, 6), &[0], Joining::Verify);
    let first = bench.send(question.clone());
    bench.pass(60);
    let second = bench.send(init(ID, None));
    bench.pass(40);
    assert_eq!(first_code(&bench.replies[&first]), CONCURRENT);
    assert!(!bench.replies.contains_key(&second));
    bench.pass(60);
    assert_eq!(first_code(&bench.replies[&second]), CONCURRENT);
    bench.replies.clear();
    for _ in 0..5_000 {
        bench.send(question.clone());
    }
    assert_eq!(bench.replies.len(), 5_000 - 4_096);
}

#[test]
fn a_partition_is_verified_only_while_it_is_in_the_transaction() {
    let mut bench = Bench::new();
    let owner = bench.open();
    let (records, question) = (bench.log.len(), add(ID, owner, &[1, 2], Joining::Verify));
    let abortable = ErrorCode::TransactionAbortable;
    let expected = TxnResponse::Added(vec![ErrorCode::None, abortable]);
    assert_eq!(bench.ask(question.clone()), expected);
    assert_eq!(bench.add(owner, &[1, 0]), ErrorCode::None);
    assert_eq!(bench.log.len(), records, "nothing has changed");
    bench.end(1, owner, COMMIT).unwrap();
    bench.write_markers();
    assert_eq!(bench.ask(question), TxnResponse::Added(vec![abortable; 2]));
}

/// KAFKA-18401.
#[test]
fn a_transaction_without_partitions_ends_or_times_out() {
    for protocol in [1, 2] {
        let mut bench = Bench::new();
        let owner = bench.init(None).unwrap();
        bench.ask(add(ID, owner, &[], Joining::ByClient));
        let next = bench.end(protocol, owner, COMMIT).unwrap();
        assert_eq!(bench.state(), Some(CompleteCommit));
        bench.ask(add(ID, next, &[], Joining::ByClient));
        bench.pass(TIMEOUT_MS.into());
        assert_eq!(
            (bench.state(), bench.markers),
            (Some(CompleteAbort), vec![])
        );
    }
}

#[test]
fn a_transaction_is_bounded_by_the_largest_batch_and_can_still_end() {
    let config = TransactionConfig {
        max_batch_bytes: 1_000,
        ..TransactionConfig::default()
    };
    let mut bench = Bench::with(config, 0);
    let owner = bench.open();
    let many: Vec<i32> = (0..250).collect();
    assert_eq!(bench.add(owner, &many), ErrorCode::UnknownServerError);
    bench.end(2, owner, COMMIT).unwrap();
    assert_eq!(bench.markers[0].partitions, partitions(&[0, 1]));
}
