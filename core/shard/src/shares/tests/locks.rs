//! Stored locks, and last attempts.

use chronik_messages::{Acquire, ShareRequest};
use chronik_model::{PartitionIndex, killed_by};

use super::{ACCEPT, Bench, OK, RELEASE, RENEW, ranges};

impl Bench {
    fn with_order() -> Self {
        let mut bench = Self::new();
        bench.configure("chronik.share.order", "key");
        bench.produce(2);
        bench
    }
}

#[test]
fn with_order_a_new_leader_waits_for_the_end_of_a_lock() {
    let mut bench = Bench::with_order();
    assert_eq!(bench.take("a", 1), [(0, 0, 1)]);
    bench.pass(9_000);
    assert_eq!(bench.ack("a", (0, 0), RENEW), OK);
    bench.lead_anew();
    assert_eq!(bench.take("b", 9), [(1, 1, 1)]);
    assert_eq!(bench.ack("b", (1, 1), ACCEPT), OK);
    bench.lead_anew();
    bench.pass(29_990);
    assert_eq!(bench.take("b", 9), []);
    bench.pass(20);
    assert_eq!(bench.take("b", 9), [(0, 0, 1)]);
}

killed_by!(
    LocksNotStored,
    with_order_a_new_leader_waits_for_the_end_of_a_lock
);

#[test]
fn with_order_a_record_is_sent_only_if_its_lock_is_stored() {
    let mut bench = Bench::with_order();
    assert_eq!(bench.take("a", 1), [(0, 0, 1)]);
    bench.is_journal_paused = true;
    let request = bench.request("b", 1);
    let own = request.ticket;
    bench.send([ShareRequest::Acquire(request)]);
    assert!(bench.acquired(own).is_none());
    bench.pass(5_000);
    assert_eq!(bench.woken(), [own], "it would wait beside the record");
    assert_eq!(ranges(&bench.acquired(own).unwrap()), []);
    bench.is_journal_paused = false;
    bench.run();
    assert_eq!(bench.take("b", 1), [(1, 1, 1)]);
}

#[test]
fn a_last_attempt_is_the_only_record_of_its_reply() {
    let mut bench = Bench::new();
    bench.configure("share.delivery.count.limit", "2");
    let mut partitions = Vec::new();
    for index in [0, 1] {
        bench.partition.partition = PartitionIndex(index);
        partitions.push(bench.partition);
        bench.produce(1);
        assert_eq!(bench.take("a", 9), [(0, 0, 1)]);
        assert_eq!(bench.ack("a", (0, 0), RELEASE), OK);
    }
    bench.produce(1);
    let mut take = |is_alone| {
        let request = Acquire {
            partitions: partitions.clone(),
            is_alone,
            ..bench.request("a", 9)
        };
        let parts = bench.acquire(request);
        (ranges(&parts), parts.iter().any(|it| it.is_last_attempt))
    };
    assert_eq!(take(true), (vec![(0, 0, 2)], true));
    assert_eq!(take(false), (vec![(1, 1, 1)], false));
    assert_eq!(take(false), (vec![], true));
    assert_eq!(take(true), (vec![(0, 0, 2)], true));
}
