//! When a rejected record is finished.

use chronik_model::TopicPartition;

use super::*;
use crate::testing::first_partition;

const REJECT: i8 = 3;

impl Bench {
    /// A member has rejected the first two of three records, and accepted the third.
    fn rejecting() -> Self {
        let mut bench = Self::new();
        bench.configure("errors.deadletterqueue.topic.name", "dlq.t");
        bench.produce(3);
        bench.take("a", 3);
        assert_eq!(bench.ack("a", (2, 2), ACCEPT), OK);
        assert_eq!(bench.ack("a", (0, 1), REJECT), OK);
        bench
    }

    /// Creates the topic for dead letters, and lets the pause after the last failure pass.
    fn open_mailbox(&mut self, replicas: &[i32]) -> TopicPartition {
        let settings = [
            ("errors.deadletterqueue.group.enable", "true"),
            ("min.insync.replicas", "1"),
        ];
        let topic_id = self.cluster.create_on("dlq.t", &[replicas], &settings);
        self.show_view();
        self.pass(1_000);
        first_partition(topic_id)
    }
}

#[test]
fn a_record_is_finished_when_its_dead_letter_is_committed() {
    let mut bench = Bench::rejecting();
    let mailbox = bench.open_mailbox(&[1, 2]);
    assert_eq!(bench.stored().start_offset, Some(Offset(0)));
    bench.cluster.stop_broker_2();
    bench.show_view();
    assert_eq!(bench.stored().start_offset, Some(Offset(3)));
    let (log, _) = bench.shard.committed_log(mailbox).unwrap();
    assert_eq!(log.log_end, Offset(2));
}
killed_by!(
    FinishedBeforeDeadLetter,
    a_record_is_finished_when_its_dead_letter_is_committed
);

#[test]
fn the_reason_is_shown_until_the_letters_are_written_from_disk_by_a_later_leader() {
    let mut bench = Bench::rejecting();
    let reason = bench.view().unwrap().dead_letter_error.unwrap();
    assert!(reason.ends_with("it does not exist"), "{reason}");
    bench.shard.replicas.store.set_tail_bytes(0);
    bench.produce(1);
    bench.lead_anew();
    assert_eq!(bench.take("a", 9), [(3, 3, 1)]);
    bench.open_mailbox(&[1]);
    let view = bench.view().unwrap();
    assert_eq!((view.start, view.counters.dead), (Offset(3), 2));
    assert_eq!(view.dead_letter_error, None);
}
