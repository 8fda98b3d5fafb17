//! Markers at a leader, and on their way there.

use chronik_coordinator::{Markers, Producer, TxnPartition};
use chronik_messages::ShardCall;
use chronik_model::LeaderEpoch;
use chronik_model::batch::ControlKind::{Abort, Commit};

use super::*;
use crate::testing::first_partition;

const OK: ErrorCode = ErrorCode::None;

impl Bench {
    fn deliver(&mut self, partitions: &[i32]) {
        let named = |index: &i32| TxnPartition {
            topic: topic_of(*index).into(),
            index: PartitionIndex(*index),
        };
        let markers = Markers {
            transactional_id: "id".into(),
            producer: Producer {
                id: PRODUCER,
                epoch: ProducerEpoch(1),
            },
            commit: true,
            transaction_version: 2,
            partitions: partitions.iter().map(named).collect(),
        };
        let deliveries = &mut self.shard.txn.deliveries;
        deliveries.deliver(900, LeaderEpoch(3), markers);
        self.step(ShardInput::EndTurn);
    }

    fn is_delivered(&self) -> bool {
        self.shard.txn.deliveries.is_empty()
    }
}

#[test]
fn a_marker_is_answered_and_counts_when_it_is_committed() {
    let mut bench = Bench::new();
    bench.begin(1, 0, 0);
    bench.mark(marker(1, 0, Commit), None);
    assert!(bench.replies.is_empty());
    assert_eq!(bench.offset(-1, true), Offset(0));
    assert_eq!(bench.results(), [OK]);
    assert_eq!(bench.offset(-1, true), Offset(2));
}

/// KAFKA-19999.
#[test]
fn a_repeated_marker_is_accepted_until_the_next_transaction_begins() {
    let mut bench = Bench::new();
    bench.begin(2, 0, 0);
    for _ in 0..2 {
        bench.mark(marker(2, 1, Commit), None);
        assert_eq!(bench.results(), [OK]);
    }
    bench.begin(2, 1, 0);
    bench.mark(marker(2, 1, Commit), None);
    assert_eq!(bench.results(), [ErrorCode::InvalidProducerEpoch]);
}

/// The marker of the last epoch has the epoch of its transaction.
#[test]
fn a_marker_of_the_last_epoch_is_not_taken_for_a_late_one() {
    let mut bench = Bench::new();
    bench.begin(2, i16::MAX, 0);
    for _ in 0..2 {
        bench.mark(marker(2, i16::MAX, Abort), None);
        assert_eq!(bench.results(), [OK]);
    }
}

#[test]
fn a_delayed_copy_of_a_marker_does_not_end_the_next_transaction_of_protocol_1() {
    let mut bench = Bench::new();
    let slot = bench.shard.replicas.led_slot(bench.partition(OWN)).unwrap();
    let LeaderEpoch(epoch) = bench.shard.leader_epoch(slot).unwrap();
    let dispatch = |epoch, number| {
        Some(Dispatch {
            leader_epoch: LeaderEpoch(epoch),
            number,
        })
    };
    bench.begin(1, 0, 0);
    bench.mark(marker(1, 0, Abort), dispatch(epoch, 6));
    assert_eq!(bench.results(), [OK]);
    bench.begin(1, 0, 1);
    for late in [dispatch(epoch, 5), dispatch(epoch - 1, 7)] {
        bench.mark(marker(1, 0, Abort), late);
        assert_eq!(bench.results(), [ErrorCode::NotLeaderOrFollower]);
    }
    assert_eq!(bench.offset(-1, true), Offset(2));
}

chronik_model::killed_by!(
    LateMarkerAccepted,
    a_delayed_copy_of_a_marker_does_not_end_the_next_transaction_of_protocol_1
);

#[test]
fn a_marker_that_no_follower_fetches_is_refused_after_five_seconds() {
    let mut bench = Bench::new();
    let settings = [("min.insync.replicas", "1")];
    bench.cluster.create_on("led", &[&[1, 2]], &settings);
    bench.show_view();
    let partition = first_partition(bench.cluster.view.image.topic_by_name("led").unwrap().id);
    let slot = bench.shard.replicas.led_slot(partition).unwrap();
    let leader_epoch = bench.shard.leader_epoch(slot);
    let sent = SentMarker {
        marker: marker(2, 1, Commit),
        dispatch: Some(Dispatch {
            leader_epoch: leader_epoch.unwrap(),
            number: 1,
        }),
    };
    let shard_call = ShardCall::Marker(Asker::Request(bench.ticket()), partition, sent);
    bench.step(ShardInput::ShardCalls(vec![shard_call]));
    bench.pass(4_999);
    assert_eq!(bench.results(), []);
    bench.pass(1);
    assert_eq!(bench.results(), [ErrorCode::RequestTimedOut]);
}

#[test]
fn the_markers_of_a_step_share_a_commit_and_a_call() {
    let mut bench = Bench::new();
    let frames = bench.frames;
    bench.deliver(&[OWN, ALSO_OWN, FOLLOWED]);
    assert_eq!(bench.calls[0].entries, [[FOLLOWED]]);
    bench.answer(OK);
    assert!(!bench.is_delivered());
    bench.commit();
    assert!(bench.is_delivered());
    assert_eq!(bench.frames, frames + 1);
    assert_eq!((bench.log_end(OWN), bench.log_end(ALSO_OWN)), (1, 1));
}

#[test]
fn a_marker_is_repeated_with_growing_pauses_and_the_operator_is_told_once() {
    let mut bench = Bench::new();
    bench.deliver(&[FOLLOWED]);
    let number = bench.call().number;
    bench.step(ShardInput::Called(number, None));
    for pause_ms in [10, 20, 40, 80, 160, 320, 640]
        .into_iter()
        .chain([1_000; 20])
    {
        bench.pass(pause_ms - 1);
        assert!(bench.calls.is_empty());
        bench.pass(1);
        // The leader may not have heard of the topic yet.
        bench.answer(ErrorCode::UnknownTopicOrPartition);
    }
    let lines = bench
        .warnings
        .iter()
        .filter(|it| it.contains("far-2 takes no marker"));
    assert_eq!(lines.count(), 1);
    bench.pass(1_000);
    bench.answer(OK);
    assert!(bench.is_delivered());
}

#[test]
fn a_newer_epoch_or_a_deleted_topic_ends_a_delivery() {
    for code in [
        ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionCoordinatorFenced,
    ] {
        let mut bench = Bench::new();
        bench.deliver(&[FOLLOWED]);
        bench.answer(code);
        assert!(bench.is_delivered());
    }
    let mut bench = Bench::new();
    bench.deliver(&[OWN, FOLLOWED]);
    bench.delete_topics();
    assert!(bench.is_delivered());
}

#[test]
fn a_new_leader_gets_the_marker_at_once_and_the_old_one_is_not_believed() {
    let mut bench = Bench::new();
    bench.deliver(&[FOLLOWED]);
    bench.cluster.stop_broker_2();
    bench.show_view();
    assert_eq!(bench.log_end(FOLLOWED), 1);
    bench.answer(OK);
    assert!(!bench.is_delivered());
    bench.commit();
    assert!(bench.is_delivered());
}

#[test]
fn nothing_is_appended_for_a_shard_call_once_the_node_stops() {
    let mut bench = Bench::new();
    bench.step(ShardInput::Flush);
    bench.deliver(&[OWN, FOLLOWED]);
    let sent = SentMarker {
        marker: marker(2, 1, Commit),
        dispatch: None,
    };
    let shard_call = ShardCall::Marker(Asker::ShardCall(ShardId(1), 1), bench.partition(OWN), sent);
    bench.step(ShardInput::ShardCalls(vec![shard_call]));
    assert_eq!((bench.log_end(OWN), bench.calls.len()), (0, 0));
}
