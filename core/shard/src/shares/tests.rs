//! Loads, writes and waits of share-partitions.

mod bench;
mod dead_letters;
mod jobs;
mod locks;
mod reading;
mod replaced;

use chronik_controller::{BrokerWish, Cause};
use chronik_messages::{Acquire, PartitionOp, ShareRequest};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, killed_by};
use chronik_share::state::{StateEpoch, StateOp, StateWrite};

use bench::{Bench, ranges};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RENEW: i8 = 4;
const OK: ErrorCode = ErrorCode::None;

impl Bench {
    /// The node loses all that it leads, and leads it again in a later epoch.
    fn lead_anew(&mut self) {
        for wish in [
            BrokerWish::Fence(Cause::Shutdown),
            BrokerWish::Unfence,
            BrokerWish::Stay,
        ] {
            let reports = self.reports.clone();
            self.cluster.heartbeat(1, wish, reports);
            self.show_view();
        }
    }

    /// An earlier leader of this epoch has stored a start offset.
    fn store_start(&mut self, start: i64) {
        self.ask_state(StateOp::Write(StateWrite {
            state_epoch: StateEpoch(1),
            leader_epoch: self.epoch(),
            start_offset: Offset(start),
            ranges: Vec::new(),
            whole: false,
            lineage: Default::default(),
            supplement: Default::default(),
        }));
    }

    fn epoch(&self) -> LeaderEpoch {
        let state = self.cluster.view.image.partition(self.partition);
        state.unwrap().leader_epoch
    }

    fn error(&mut self) -> ErrorCode {
        let request = self.request("a", 1);
        self.acquire(request)[0].error
    }
}

#[test]
fn an_acknowledgement_counts_at_once_and_is_answered_when_it_is_durable() {
    let mut bench = Bench::new();
    bench.produce(3);
    bench.take("a", 3);
    bench.is_journal_paused = true;
    assert_eq!(bench.ack("a", (2, 2), RENEW), OK);
    let release = bench.begin_ack("a", (1, 1), RELEASE);
    let accept = bench.begin_ack("a", (0, 0), ACCEPT);
    assert_eq!(bench.take("b", 3), [(1, 1, 2)]);
    assert_eq!([release, accept].map(|it| bench.code(it)), [None; 2]);
    bench.is_journal_paused = false;
    bench.run();
    assert_eq!([release, accept].map(|it| bench.code(it)), [Some(OK); 2]);
    assert_eq!(bench.stored().start_offset, Some(Offset(1)));
}
killed_by!(
    AcknowledgedBeforeCommit,
    an_acknowledgement_counts_at_once_and_is_answered_when_it_is_durable
);

#[test]
fn the_acknowledgements_of_a_turn_are_one_write() {
    let mut bench = Bench::new();
    bench.produce(8);
    bench.take("a", 8);
    let before = bench.state_records();
    let each = (0..8).map(|offset| bench.acks("a", (offset, offset), ACCEPT));
    let (tickets, requests): (Vec<_>, Vec<_>) = each.unzip();
    bench.send(requests);
    assert!(tickets.into_iter().all(|it| bench.code(it) == Some(OK)));
    assert_eq!(bench.state_records(), before + 1);
}

#[test]
fn a_write_outlives_the_acknowledgement_that_has_timed_out() {
    let mut bench = Bench::new();
    bench.produce(1);
    bench.take("a", 1);
    bench.is_journal_paused = true;
    let accept = bench.begin_ack("a", (0, 0), ACCEPT);
    bench.leave("a");
    bench.pass(4_999);
    assert_eq!(bench.code(accept), None);
    bench.pass(1);
    assert_eq!(bench.code(accept), Some(ErrorCode::RequestTimedOut));
    bench.is_journal_paused = false;
    bench.run();
    assert_eq!(bench.stored().start_offset, Some(Offset(1)));
}

#[test]
fn a_new_leader_fences_and_delivers_the_held_records_again() {
    let mut bench = Bench::new();
    bench.produce(6);
    bench.take("a", 6);
    bench.ack("a", (2, 3), ACCEPT);
    bench.ack("a", (4, 4), RELEASE);
    bench.lead_anew();
    assert_eq!(
        bench.ack("a", (0, 0), ACCEPT),
        ErrorCode::InvalidRecordState
    );
    assert_eq!(bench.take("b", 6), [(0, 1, 1), (4, 4, 2), (5, 5, 1)]);
    assert_eq!(bench.stored().leader_epoch, bench.epoch());
}
killed_by!(
    ReadWithoutFence,
    a_new_leader_fences_and_delivers_the_held_records_again
);

#[test]
fn a_leader_that_is_fenced_refuses_its_members() {
    let mut bench = Bench::new();
    bench.produce(2);
    bench.take("a", 1);
    let leader_epoch = LeaderEpoch(bench.epoch().0 + 1);
    bench.ask_state(StateOp::Read { leader_epoch });
    assert_eq!(
        bench.ack("a", (0, 0), ACCEPT),
        ErrorCode::NotLeaderOrFollower
    );
    assert_eq!(bench.error(), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_reset_of_offsets_finds_no_old_state() {
    let mut bench = Bench::new();
    bench.produce(4);
    bench.take("a", 4);
    bench.initialize(2, Some(1));
    assert_eq!(
        bench.ack("a", (0, 3), ACCEPT),
        ErrorCode::NotLeaderOrFollower
    );
    assert_eq!(bench.take("a", 4), [(1, 3, 1)]);
    // The last session ends.
    bench.ack("a", (1, 3), ACCEPT);
    bench.leave("a");
    bench.initialize(3, Some(2));
    assert_eq!(bench.take("b", 4), [(2, 3, 1)]);
    // A member is silent, and its session stays.
    bench.ack("b", (2, 3), ACCEPT);
    bench.pass(super::IDLE_MS);
    bench.initialize(4, Some(3));
    assert_eq!(bench.take("c", 4), [(3, 3, 1)]);
}

#[test]
fn a_reset_of_offsets_reaches_a_session_that_stays_open() {
    let mut bench = Bench::new();
    bench.produce(3);
    bench.take("a", 9);
    bench.pass(5_000);
    let written = bench.state_records();
    assert_eq!(bench.take("a", 9), []);
    assert_eq!(bench.state_records(), written);
    assert_eq!(bench.ack("a", (0, 2), ACCEPT), OK);
    bench.initialize(2, Some(1));
    for _ in 0..5 {
        bench.pass(1_000);
        assert_eq!(bench.take("a", 9), []);
    }
    assert_eq!(bench.take("a", 9), [(1, 2, 1)]);
}

#[test]
fn the_state_does_not_outlive_its_records() {
    let mut bench = Bench::new();
    bench.produce(3);
    bench.store_start(8);
    bench.lead_anew();
    bench.produce(7);
    assert_eq!(bench.take("a", 2), [(3, 4, 1)]);
    assert_eq!(bench.stored().start_offset, Some(Offset(3)));
}
killed_by!(ShareStateNotCut, the_state_does_not_outlive_its_records);

#[test]
fn a_stale_high_watermark_cuts_nothing() {
    let mut bench = Bench::without_state(&[1, 2]);
    bench.initialize(1, Some(0));
    bench.produce(5);
    bench.store_start(4);
    assert_eq!(bench.take("a", 5), []);
    assert_eq!(bench.view().unwrap().start, Offset(4));
}
killed_by!(ShareCutAtHighWatermark, a_stale_high_watermark_cuts_nothing);

#[test]
fn a_group_that_leaves_before_its_first_record_skips_none() {
    let mut bench = Bench::without_state(&[1]);
    bench.initialize(1, None);
    bench.produce(2);
    assert_eq!(bench.take("a", 5), []);
    bench.leave("a");
    bench.produce(2);
    assert_eq!(bench.take("b", 5), [(2, 3, 1)]);
}
killed_by!(
    StartOffsetNotWritten,
    a_group_that_leaves_before_its_first_record_skips_none
);

#[test]
fn the_group_says_where_it_begins() {
    let check = |reset: &str, start: i64| {
        let mut bench = Bench::without_state(&[1]);
        bench.initialize(1, None);
        bench.configure("share.auto.offset.reset", reset);
        for _ in 0..3 {
            bench.produce(2);
            bench.pass(60_000);
        }
        bench.operate(PartitionOp::DeleteRecords { before: Offset(1) });
        bench.take("a", 1);
        assert_eq!(bench.stored().start_offset, Some(Offset(start)), "{reset}");
    };
    check("earliest", 1);
    check("by_duration:PT1H", 1);
    check("by_duration:PT90S", 4);
    check("by_duration:PT1S", 6);
}

#[test]
fn while_the_state_loads_the_partition_is_empty_and_has_no_error() {
    let mut bench = Bench::without_state(&[1]);
    bench.initialize(1, None);
    bench.configure("share.auto.offset.reset", "earliest");
    bench.produce(1);
    bench.is_journal_paused = true;
    let request = bench.request("a", 1);
    let own = request.ticket;
    bench.send([ShareRequest::Acquire(Acquire {
        watch: true,
        ..request
    })]);
    assert!(bench.acquired(own).is_none());
    bench.pass(500);
    assert_eq!(ranges(&bench.acquired(own).unwrap()), []);
    bench.is_journal_paused = false;
    bench.run();
    assert_eq!(bench.woken(), [own]);
}

#[test]
fn a_partition_that_the_group_lacks_is_asked_for_again() {
    let mut bench = Bench::without_state(&[1]);
    bench.produce(1);
    let waiting = bench.wait("a", None);
    assert_eq!(bench.woken(), []);
    bench.initialize(1, Some(0));
    bench.pass(100);
    assert_eq!(bench.woken(), [waiting]);
    assert_eq!(bench.take("a", 1), [(0, 0, 1)]);
}

#[test]
fn news_wakes_the_fetch_that_has_waited_longest() {
    let mut bench = Bench::new();
    let [first, second, third] = ["a", "b", "c"].map(|it| bench.wait(it, None));
    bench.produce(1);
    assert_eq!(bench.woken(), [first]);
    // Another member is quicker, and the fetch keeps its place.
    bench.take("d", 1);
    bench.wait("a", Some(first));
    assert_eq!(bench.woken(), []);
    bench.produce(2);
    assert_eq!(bench.woken(), [first]);
    bench.send([ShareRequest::Cancel(first)]);
    assert_eq!(bench.woken(), [second]);
    let mut request = bench.request("b", 1);
    request.ticket = second;
    assert_eq!(ranges(&bench.acquire(request)), [(1, 1, 1)]);
    assert_eq!(bench.woken(), [third]);
}

#[test]
fn no_fetch_sleeps_while_it_could_have_a_record() {
    let check = |name: &str, act: &dyn Fn(&mut Bench)| {
        let mut bench = Bench::new();
        bench.configure("share.partition.max.record.locks", "100");
        bench.produce(101);
        assert_eq!(bench.take("a", 500), [(0, 99, 1)]);
        let waiting = bench.wait("b", None);
        assert_eq!(bench.woken(), [], "{name}");
        act(&mut bench);
        assert_eq!(bench.woken(), [waiting], "{name}");
    };
    check("room", &|it| assert_eq!(it.ack("a", (5, 5), ACCEPT), OK));
    check("release", &|it| {
        assert_eq!(it.ack("a", (5, 5), RELEASE), OK)
    });
    check("end of the session", &|it| it.leave("a"));
    check("end of the lock", &|it| it.pass(30_000));
    check("higher limit", &|it| {
        it.configure("share.partition.max.record.locks", "101")
    });
    check("other leader", &Bench::lead_anew);
}
killed_by!(
    NoWakeAfterRelease,
    no_fetch_sleeps_while_it_could_have_a_record
);

#[test]
fn a_back_off_holds_through_silence_and_keeps_its_end_at_the_next_leader() {
    let mut bench = Bench::new();
    bench.configure("chronik.share.redelivery.backoff.ms", "15000");
    bench.configure("chronik.share.redelivery.backoff.max.ms", "15000");
    bench.produce(1);
    bench.take("a", 1);
    bench.ack("a", (0, 0), RELEASE);
    bench.pass(14_000);
    assert_eq!(bench.take("a", 1), []);
    let left_ms = bench.view().unwrap().ranges[0].left_ms;
    assert!((1_000..=4_000).contains(&left_ms));
    bench.lead_anew();
    let waiting = bench.wait("a", None);
    bench.pass(left_ms - 1);
    assert_eq!(bench.woken(), []);
    bench.pass(5);
    assert_eq!(bench.woken(), [waiting]);
    assert_eq!(bench.take("a", 1), [(0, 0, 2)]);
}

#[test]
fn nothing_is_left_of_a_deleted_topic_but_its_counters() {
    let mut bench = Bench::new();
    bench.produce(2);
    bench.take("a", 2);
    let waiting = bench.wait("b", None);
    bench.is_journal_paused = true;
    let accept = bench.begin_ack("a", (0, 0), ACCEPT);
    bench.cluster.delete(bench.partition.topic_id);
    bench.show_view();
    assert_eq!(bench.code(accept), Some(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(bench.woken(), [waiting]);
    bench.send([ShareRequest::Cancel(waiting)]);
    bench.pass(5_000);
    let shares = &bench.shard.shares;
    assert!(shares.hosted.is_empty() && shares.groups.is_empty() && shares.waiters.is_empty());
    assert_eq!(shares.deadline(), None);
    let counters = shares.counters();
    assert_eq!((counters.acquired, counters.accepted), (2, 1));
}
