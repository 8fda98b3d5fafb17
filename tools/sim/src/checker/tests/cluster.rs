//! Two replicas of one partition, of which broker 0 leads one.

use chronik_model::{Mono, TopicId};

use crate::actor::BrokerId;
use crate::checker::{Batch, ClusterChecker, Replica, Rule, Violation};
use crate::history::Place;

const LEADER: BrokerId = BrokerId(0);
const FOLLOWER: BrokerId = BrokerId(1);
const PLACE: Place = Place {
    topic: TopicId::ZERO,
    partition: 0,
};

const fn batch(base: i64, epoch: i32, checksum: u32) -> Batch {
    Batch {
        base,
        next: base + 10,
        epoch,
        checksum,
    }
}

/// A checker for which both brokers are in sync.
#[derive(Default)]
struct Bench(ClusterChecker);

impl Bench {
    fn look(
        &mut self,
        broker: BrokerId,
        life: u32,
        (stable_end, high_watermark): (i64, Option<i64>),
        batches: &[Batch],
    ) -> Result<(), Violation> {
        let replica = Replica {
            broker,
            life,
            log_start: 0,
            stable_end,
            log_end: batches.last().map_or(0, |last| last.next),
            // What a later epoch wrote stands where something was cut off.
            generation: batches.last().map_or(0, |last| last.epoch.unsigned_abs()),
            high_watermark,
            is_durable: true,
        };
        let newest = batches.iter().rev().copied();
        let followers = [FOLLOWER].into_iter();
        self.0.look(Mono(1), PLACE, replica, followers, newest)
    }
}

#[test]
fn a_high_watermark_covers_what_all_have_synced() {
    let both = [batch(0, 1, 7), batch(10, 1, 8)];
    let cases: [(&str, i64, &[Batch], i64, bool); 6] = [
        ("both have it", 20, &both, 20, true),
        (
            "the follower has half, and so is the mark",
            10,
            &both,
            10,
            true,
        ),
        ("the follower has not synced the rest", 10, &both, 20, false),
        ("the follower lacks the rest", 10, &both[..1], 20, false),
        ("another batch", 20, &[both[0], batch(10, 1, 9)], 20, false),
        ("another epoch", 20, &[both[0], batch(10, 2, 8)], 20, false),
    ];
    for (name, synced, copied, high_watermark, holds) in cases {
        let mut bench = Bench::default();
        bench.look(LEADER, 1, (20, Some(0)), &both).unwrap();
        bench.look(FOLLOWER, 1, (synced, None), copied).unwrap();
        let verdict = bench.look(LEADER, 1, (20, Some(high_watermark)), &both);
        assert_eq!(verdict.is_ok(), holds, "{name}: {verdict:?}");
    }
}

#[test]
fn what_was_committed_stays_and_what_was_not_may_be_cut_off() {
    let old = [batch(0, 1, 7), batch(10, 1, 8)];
    let new = [batch(0, 1, 7), batch(10, 2, 9)];
    for (high_watermark, holds) in [(10, true), (20, false)] {
        let mut bench = Bench::default();
        bench.look(FOLLOWER, 1, (20, None), &old).unwrap();
        bench
            .look(LEADER, 1, (20, Some(high_watermark)), &old)
            .unwrap();
        bench.look(FOLLOWER, 1, (20, None), &new).unwrap();
        let verdict = bench.look(LEADER, 2, (20, Some(20)), &new);
        assert_eq!(verdict.is_ok(), holds, "{high_watermark}: {verdict:?}");
    }
}

#[test]
fn a_high_watermark_goes_back_with_a_new_life_only() {
    for (life, holds) in [(1, false), (2, true)] {
        let mut bench = Bench::default();
        let batches = [batch(0, 1, 7)];
        bench.look(FOLLOWER, 1, (10, None), &batches).unwrap();
        bench.look(LEADER, 1, (10, Some(10)), &batches).unwrap();
        let verdict = bench.look(LEADER, life, (10, Some(0)), &batches);
        assert_eq!(verdict.is_ok(), holds, "{verdict:?}");
    }
}

#[test]
fn a_term_has_one_controller() {
    let mut checker = ClusterChecker::default();
    checker.decides(Mono(1), LEADER, 3).unwrap();
    checker.decides(Mono(2), LEADER, 3).unwrap();
    checker.decides(Mono(3), FOLLOWER, 4).unwrap();
    let verdict = checker.decides(Mono(4), FOLLOWER, 3);
    assert_eq!(verdict.unwrap_err().rule, Rule::Controllers);
}
