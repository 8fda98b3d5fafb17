//! What a delay asks of the shard: timers, and share-partitions without members.

use chronik_messages::{PartitionAnswer, ShareChange};
use chronik_model::share_change::RecordAction;

use super::*;

fn with_delay() -> Bench {
    let mut bench = Bench::new();
    bench.configure("chronik.share.delay.ms", "60000");
    bench.pass(100_000);
    bench.produce(3);
    bench
}

#[test]
fn a_fetch_that_waits_is_woken_when_a_record_is_due() {
    let mut bench = with_delay();
    let waiting = bench.wait("a", None);
    bench.pass(59_999);
    assert_eq!(
        (bench.woken(), bench.stored().supplement.waiting),
        (vec![], 3)
    );
    bench.pass(1);
    assert_eq!(bench.woken(), [waiting]);
    assert_eq!(bench.take("b", 10), [(0, 2, 1)]);
}
killed_by!(
    DueWakesNobody,
    a_fetch_that_waits_is_woken_when_a_record_is_due
);

#[test]
fn waiting_records_keep_their_share_partition_loaded_until_a_reset() {
    let mut bench = with_delay();
    assert_eq!(bench.take("a", 10), []);
    bench.leave("a");
    bench.produce(2);
    bench.pass(30_000);
    assert_eq!(bench.view().unwrap().supplement.waiting, 5);
    bench.initialize(2, Some(4));
    (bench.now.wall_ms) += 30_000;
    assert_eq!(bench.take("a", 10), [(4, 4, 1)]);
}

#[test]
fn records_are_cancelled_without_members() {
    let mut bench = Bench::new();
    bench.produce(5);
    let mut cancel = |first, end| {
        let span = Offset(first)..Offset(end);
        bench.operate(PartitionOp::ChangeShare(Box::new(ShareChange {
            group: "workers".into(),
            action: RecordAction::CancelAll,
            spans: Vec::from([span]),
        })))
    };
    assert_eq!(
        cancel(4, 6),
        PartitionAnswer::Failed(ErrorCode::OffsetOutOfRange)
    );
    assert!(matches!(cancel(1, 3), PartitionAnswer::ChangedShare(_)));
    bench.lead_anew();
    assert_eq!(bench.take("a", 10), [(0, 0, 1), (3, 4, 1)]);
}
