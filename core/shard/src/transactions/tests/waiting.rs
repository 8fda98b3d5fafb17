//! First batches, and the answers of their coordinator.

use chronik_model::ErrorCode::{
    ConcurrentTransactions, CoordinatorNotAvailable, InvalidProducerEpoch,
    OutOfOrderSequenceNumber, TransactionAbortable,
};
use chronik_model::batch::ControlKind::{Abort, Commit};

use super::*;

const OK: ErrorCode = ErrorCode::None;

#[test]
fn batches_wait_in_order_behind_one_question_and_later_ones_do_not_wait() {
    for protocol in [1, 2] {
        let mut bench = Bench::new();
        for sequence in 0..3 {
            bench.produce(protocol, 0, sequence);
        }
        assert_eq!((bench.results(), bench.log_end(OWN)), (vec![], 0));
        let call = bench.call();
        assert_eq!(call.verifies_only, protocol == 1);
        bench.answer_to(&call, OK);
        bench.produce(protocol, 0, 3);
        assert_eq!(bench.results(), [OK; 4]);
        assert!(bench.calls.is_empty());
        assert!(!bench.shard.has_calls());
    }
}

#[test]
fn the_partitions_of_one_request_share_a_question() {
    let mut bench = Bench::new();
    let batches = [OWN, ALSO_OWN].map(|index| bench.batch(index, (2, 0, 0), 1));
    bench.step(ShardInput::Requests(batches.into()));
    assert_eq!(bench.calls[0].entries, [[OWN, ALSO_OWN]]);
    bench.answer(OK);
    assert_eq!(bench.results(), [OK; 2]);
}

/// KAFKA-14884.
#[test]
fn a_yes_that_the_marker_has_overtaken_opens_no_transaction() {
    let mut bench = Bench::new();
    bench.produce(1, 0, 0);
    let early = bench.call();
    bench.mark(marker(1, 0, Abort), None);
    bench.answer_to(&early, OK);
    assert_eq!(bench.results(), [OK], "only the marker is answered");
    bench.answer(TransactionAbortable);
    assert_eq!(bench.results(), [TransactionAbortable]);
    assert_eq!(bench.offset(-1, true), Offset(1));
}
chronik_model::killed_by!(
    VerificationOutlivesMarker,
    a_yes_that_the_marker_has_overtaken_opens_no_transaction
);

/// KAFKA-18575.
#[test]
fn the_next_transaction_of_protocol_2_may_begin_before_the_marker_of_the_last() {
    let mut bench = Bench::new();
    bench.begin(2, 0, 0);
    bench.produce(2, 1, 0);
    bench.mark(marker(2, 1, Commit), None);
    bench.answer(OK);
    assert_eq!(bench.results(), [OK; 2]);
    assert_eq!(bench.offset(-1, true), Offset(2));
}

#[test]
fn an_old_epoch_is_refused_without_a_question() {
    let mut bench = Bench::new();
    bench.mark(marker(2, 1, Abort), None);
    assert_eq!(bench.results(), [OK]);
    bench.produce(2, 0, 0);
    assert_eq!(bench.results(), [InvalidProducerEpoch]);
    assert!(bench.calls.is_empty());
}

#[test]
fn a_yes_for_one_epoch_is_none_for_the_next() {
    let mut bench = Bench::new();
    bench.produce(1, 0, 0);
    bench.produce(1, 1, 0);
    bench.answer(OK);
    assert_eq!(bench.results(), [OK]);
    bench.answer(ErrorCode::ProducerFenced);
    assert_eq!(bench.results(), [InvalidProducerEpoch]);
}

#[test]
fn a_batch_does_not_overtake_the_refused_first_one_of_a_new_producer() {
    for (protocol, first) in [(1, 40), (2, 0)] {
        let mut bench = Bench::new();
        bench.produce(protocol, 0, first);
        bench.answer(ConcurrentTransactions);
        bench.produce(protocol, 0, first + 1);
        bench.answer(OK);
        assert_eq!(bench.results(), [ConcurrentTransactions; 2]);
        bench.begin(protocol, 0, first);
    }
}

#[test]
fn a_new_producer_of_protocol_2_begins_with_sequence_0() {
    let mut bench = Bench::new();
    bench.produce(2, 0, 5);
    bench.answer(OK);
    assert_eq!(bench.results(), [OutOfOrderSequenceNumber]);
}

#[test]
fn a_wait_ends_when_the_coordinator_is_silent_lost_or_fenced_or_the_node_stops() {
    let ends: [fn(&mut Bench, i32); 5] = [
        |bench, _| bench.pass(5_000),
        |bench, number| bench.step(ShardInput::Called(number, None)),
        |bench, number| {
            bench.step(ShardInput::Called(
                number,
                Some(Bytes::from_static(b"junk")),
            ))
        },
        |bench, _| bench.step(ShardInput::Flush),
        |bench, _| {
            bench.cluster.stop_broker_2();
            bench.show_view();
        },
    ];
    for end in ends {
        let mut bench = Bench::new();
        bench.produce(1, 0, 0);
        let call = bench.call();
        end(&mut bench, call.number);
        assert_eq!(bench.results(), [CoordinatorNotAvailable]);
        if bench.shard.has_calls() {
            bench.answer_to(&call, OK);
        }
        assert_eq!((bench.results(), bench.log_end(OWN)), (vec![], 0));
    }
}

#[test]
fn a_wait_ends_with_its_topic() {
    let mut bench = Bench::new();
    bench.produce(1, 0, 0);
    bench.delete_topics();
    bench.answer(OK);
    assert_eq!(bench.results(), [ErrorCode::UnknownTopicOrPartition]);
}

#[test]
fn the_queues_have_a_limit_in_bytes() {
    let mut bench = Bench::new();
    for sequence in 0..17 {
        let batch = bench.batch(OWN, (1, 0, sequence), 1 << 20);
        bench.step(ShardInput::Requests(vec![batch]));
    }
    assert_eq!(bench.results(), [CoordinatorNotAvailable]);
    bench.answer(TransactionAbortable);
    assert_eq!(bench.results().len(), 16);
    bench.begin(1, 0, 0);
}

#[test]
fn a_coordinator_whose_successor_has_sent_a_marker_is_not_asked() {
    let mut bench = Bench::new();
    let of_successor = Marker {
        coordinator_epoch: 99,
        ..marker(1, 0, Abort)
    };
    bench.mark(of_successor, None);
    assert_eq!(bench.results(), [ErrorCode::InvalidRequest]);
    let slot = bench.shard.replicas.led_slot(bench.partition(OWN)).unwrap();
    let dispatch = Dispatch {
        leader_epoch: bench.shard.leader_epoch(slot).unwrap(),
        number: 1,
    };
    bench.mark(of_successor, Some(dispatch));
    assert_eq!(bench.results(), [OK]);
    bench.produce(1, 0, 0);
    assert_eq!(bench.results(), [CoordinatorNotAvailable]);
    assert!(bench.calls.is_empty());
}

/// librdkafka would take the answer to the second batch for an acknowledgement of the first.
#[test]
fn a_batch_does_not_overtake_a_refused_one_that_reuses_a_sequence() {
    let mut bench = Bench::new();
    bench.begin(1, 0, 0);
    bench.mark(marker(1, 0, Abort), None);
    assert_eq!(bench.results(), [OK]);
    for (sequence, answer, result) in [
        (0, CoordinatorNotAvailable, CoordinatorNotAvailable),
        (1, OK, CoordinatorNotAvailable),
        (0, OK, ErrorCode::UnknownProducerId),
    ] {
        bench.produce(1, 0, sequence);
        bench.answer(answer);
        assert_eq!(bench.results(), [result]);
    }
}

#[test]
fn a_refusal_does_not_delay_the_next_transaction() {
    let mut bench = Bench::new();
    bench.produce(1, 0, 0);
    bench.answer(CoordinatorNotAvailable);
    assert_eq!(bench.results(), [CoordinatorNotAvailable]);
    bench.begin(1, 0, 0);
    bench.mark(marker(1, 0, Commit), None);
    assert_eq!(bench.results(), [OK]);
    bench.begin(1, 0, 1);
}
