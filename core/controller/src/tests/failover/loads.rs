//! Moves that know the disks: when their copies begin and pause, and those that the controller makes by itself.

use chronik_model::load::{Disk as NodeDisk, LoadReport, PartitionSample, Rates};
use chronik_model::{TopicPartition, killed_by};

use super::*;
use crate::Reassign;

const MIB: u64 = 1 << 20;
const FOUR: [i32; 4] = [1, 2, 3, 4];

impl Bench {
    /// A second passes, and each node reports so many MiB left to its producers. All partitions have `mib`, and get 1 kB.
    fn reports_load(&mut self, room_mib: [i64; 4], mib: u64) {
        self.reports_of(&room_mib, mib, 0);
    }

    /// The same for the first nodes. The partitions have got `burst_bytes` on top.
    fn reports_of(&mut self, room_mib: &[i64], mib: u64, burst_bytes: u64) {
        self.passes(1_000, &FOUR);
        for (id, room_mib) in FOUR.map(NodeId).into_iter().zip(room_mib) {
            let led = self.node.published.partitions();
            let led = led.filter(|it| it.1.leader == Some(id));
            let samples = led.map(|(partition, state)| PartitionSample {
                partition,
                leader_epoch: state.leader_epoch,
                bytes: mib * MIB,
                bytes_in: self.node.now.mono.0 / 1_000_000 + burst_bytes,
                bytes_out: 0,
            });
            let request = ControllerRequest::Load(LoadReport {
                node_id: id,
                disk: NodeDisk {
                    total_bytes: 800 * MIB,
                    room_bytes: room_mib << 20,
                },
                partitions: samples.collect(),
            });
            assert_eq!(
                ControllerRequest::decode(&request.encode()).as_ref(),
                Ok(&request)
            );
            self.node.send(request);
            self.tell(ControllerInput::Due);
        }
    }

    fn keeps_reporting(&mut self, room_mib: [i64; 4], mib: u64) {
        (0..8).for_each(|_| self.reports_load(room_mib, mib));
    }

    /// What producers write to each partition in a second, if the controller tells it.
    fn written(&mut self) -> Option<Vec<u64>> {
        let ControllerReply::Rates(rates) = self.node.ask(ControllerRequest::Rates) else {
            panic!("another reply");
        };
        Some(rates?.0.iter().map(|it| it.1.written).collect())
    }

    /// Node 1 has 70 partitions, and is asked to move them all to node 4.
    fn moving_many(room_mib: i64, mib: u64) -> Self {
        let mut bench = Self::without_topic(&FOUR);
        let assignments = Vec::from_iter((0..70).map(|it| (PartitionIndex(it), vec![NodeId(1)])));
        bench.node.send(create(vec![NewTopic {
            assignments,
            ..topic("t", -1, -1)
        }]));
        bench.node.flush();
        bench.reports_load([700, 0, 0, room_mib], mib);
        let to_four = |it: (TopicPartition, _)| (it.0, Some(vec![NodeId(4)]));
        bench.node.send(ControllerRequest::Reassign(Reassign {
            partitions: bench.node.published.partitions().map(to_four).collect(),
            may_change_factor: false,
            throttle: None,
        }));
        (0..3).for_each(|_| bench.reports_load([700, 0, 0, room_mib], mib));
        bench
    }

    /// How many partitions are being copied, and how many move.
    fn under_way(&self) -> [usize; 2] {
        let all = || self.node.published.partitions().map(|it| it.1);
        [
            all().filter(|it| it.copying().next().is_some()).count(),
            all().filter(|it| it.moving.is_some()).count(),
        ]
    }

    /// The nodes of the first partition that copy, and those that wait.
    fn copies(&self) -> [Vec<i32>; 2] {
        let state = self.partition();
        [
            state.copying().map(|it| it.0).collect(),
            state.waiting().map(|it| it.0).collect(),
        ]
    }
}

#[test]
fn new_partitions_avoid_a_disk_that_fills_while_others_have_room() {
    let check = |room_mib, factor, expected: [(usize, usize); 4]| {
        let mut bench = Bench::without_topic(&FOUR);
        bench.reports_load(room_mib, 0);
        bench.node.send(create(vec![topic("t", 12, factor)]));
        bench.node.flush();
        let all = || bench.node.published.partitions().map(|it| &it.1.replicas);
        let found = FOUR.map(NodeId).map(|id| {
            let replicas = all().filter(|it| it.contains(&id)).count();
            (replicas, all().filter(|it| it[0] == id).count())
        });
        assert_eq!(found, expected, "{room_mib:?}");
    };
    check([500, 500, 500, 100], 3, [(12, 4), (12, 4), (12, 4), (0, 0)]);
    check([500, 150, 150, 50], 3, [(12, 6), (12, 3), (12, 3), (0, 0)]);
    check([500, 100, 100, 100], 4, [(12, 3); 4]);
    check([100, 110, 120, 130], 1, [(3, 3); 4]);
}

#[test]
fn p5_a_copy_waits_until_its_node_is_known_to_have_room() {
    let mut bench = Bench::of_four();
    bench.reports_load([500, 500, 500, 131], 100);
    assert_eq!(bench.moves(&[1, 2, 4]), Err(ErrorCode::KafkaStorageError));
    assert!(bench.partition().moving.is_none());
    bench.reports_load([500, 500, 500, 132], 100);
    bench.moves(&[1, 2, 4]).unwrap();
    bench.reports_load([500, 500, 500, 0], 100);
    bench.keeps_reporting([500, 500, 500, 131], 100);
    // To ask again, for another throttle, is no new move.
    bench.moves(&[1, 2, 4]).unwrap();
    assert_eq!(bench.copies(), [vec![], vec![4]]);
    assert_eq!(bench.partition().replicas, ALL.map(NodeId));
    bench.node.now.wall_ms += 60_000;
    bench.die(&[4]);
    bench.passes(1_000, &ALL);
    bench.starts(4, Past::Crashed).unwrap();
    assert_eq!(bench.copies(), [vec![], vec![4]]);
    bench.reports_load([500, 500, 500, 132], 100);
    bench.passes(100, &FOUR);
    assert_eq!(bench.copies(), [vec![4], vec![]]);
}
killed_by!(
    CopyIgnoresDisk,
    p5_a_copy_waits_until_its_node_is_known_to_have_room
);

#[test]
fn p5_a_node_copies_a_few_partitions_at_a_time_and_no_more_than_fit() {
    let asked = [(700, 0), (700, 50), (140, 50)];
    let under_way = asked.map(|(room_mib, mib)| Bench::moving_many(room_mib, mib).under_way());
    assert_eq!(under_way, [[64, 70], [4, 13], [2, 2]]);
    let mut bench = Bench::moving_many(700, 50);
    bench.reports_load([700, 0, 0, 15], 50);
    bench.keeps_reporting([700, 0, 0, 231], 50);
    assert_eq!(bench.under_way(), [3, 13]);
    bench.keeps_reporting([700, 0, 0, 232], 50);
    assert_eq!(bench.under_way(), [4, 13]);
}

#[test]
fn p6_a_node_that_runs_short_gives_its_unfinished_copy_up_until_there_is_room() {
    let mut bench = Bench::of_four();
    bench.reports_load([500; 4], 100);
    bench.moves(&[1, 2, 4]).unwrap();
    bench.reports_load([500, 500, 500, 16], 100);
    let epoch = bench.partition().leader_epoch;
    assert_eq!(bench.copies(), [vec![4], vec![]]);
    bench.reports_load([500, 500, 500, 15], 100);
    bench.keeps_reporting([500, 500, 500, 110], 100);
    assert_eq!(bench.copies(), [vec![], vec![4]]);
    assert!(
        bench.partition().leader_epoch > epoch,
        "the leader forgets the copy"
    );
    bench.keeps_reporting([500; 4], 100);
    bench.reports(1, bench.isr(&[2, 3, 4]));
    assert_eq!(bench.partition().replicas, [1, 2, 4].map(NodeId));
}
killed_by!(
    PausedCopyStays,
    p6_a_node_that_runs_short_gives_its_unfinished_copy_up_until_there_is_room
);

#[test]
fn p8_a_node_that_fills_is_relieved_and_the_partition_stays_away_for_a_day() {
    let mut bench = Bench::of_four();
    bench.reports_load([500, 500, 40, 500], 100);
    bench.keeps_reporting([500; 4], 100);
    assert!(
        bench.partition().moving.is_none(),
        "one report moves nothing"
    );
    bench.keeps_reporting([500, 500, 40, 500], 100);
    assert_eq!(bench.partition().target(), [1, 2, 4].map(NodeId));
    bench.reports(1, bench.isr(&[2, 3, 4]));
    bench.keeps_reporting([500, 500, 500, 40], 100);
    assert_eq!(bench.partition().replicas, [1, 2, 4].map(NodeId));
    bench.node.now.wall_ms += 86_400_000;
    bench.keeps_reporting([500, 500, 500, 40], 100);
    assert_eq!(bench.partition().target(), ALL.map(NodeId));
}
killed_by!(
    BalancerReturns,
    p8_a_node_that_fills_is_relieved_and_the_partition_stays_away_for_a_day
);

#[test]
fn p7_a_move_of_the_controller_that_is_cancelled_or_can_not_end_is_not_begun_again() {
    for is_cancelled in [true, false] {
        let mut bench = Bench::of_four();
        bench.keeps_reporting([500, 500, 40, 500], 100);
        assert_eq!(bench.copies(), [vec![4], vec![]]);
        if is_cancelled {
            bench.moves(&[]).unwrap();
        } else {
            (0..2).for_each(|_| bench.keeps_reporting([500, 500, 40, 0], 100));
        }
        bench.keeps_reporting([500, 500, 40, 500], 100);
        assert!(bench.partition().moving.is_none());
    }
}

#[test]
fn a_partition_keeps_its_rates_when_its_leader_changes() {
    let mut bench = Bench::of_four();
    bench.keeps_reporting([500; 4], 1);
    bench.moves(&[2, 1, 3]).unwrap();
    bench.elects(false).unwrap();
    bench.reports_load([500; 4], 1);
    let reply = bench.node.ask(ControllerRequest::Rates);
    assert_eq!(
        ControllerReply::decode(&reply.encode()).as_ref(),
        Ok(&reply)
    );
    let ControllerReply::Rates(Some(rates)) = reply else {
        panic!("{reply:?}");
    };
    let (written, read) = (1_000, 0);
    assert_eq!(
        Vec::from_iter(rates.0.iter().map(|it| it.1)),
        [Rates { written, read }]
    );
}

#[test]
fn a_change_of_leader_gives_a_past_burst_no_more_weight() {
    let written = |changes_leader: bool| {
        let mut bench = Bench::of_four();
        bench.reports_load([500; 4], 1);
        for second in 0..10 {
            if changes_leader && second == 5 {
                bench.moves(&[2, 1, 3]).unwrap();
                bench.elects(false).unwrap();
            } else if second == 5 {
                // As long as those two requests take.
                bench.passes(400, &FOUR);
            }
            bench.reports_of(&[500; 4], 1, 90_000);
        }
        bench.written().unwrap()[0]
    };
    assert_eq!(written(true), written(false));
}

#[test]
fn rates_wait_until_each_node_has_reported_twice() {
    let mut bench = Bench::of_four();
    (0..5).for_each(|_| bench.reports_of(&[500; 3], 1, 0));
    bench.reports_load([500; 4], 1);
    assert_eq!(bench.written(), None);
    bench.reports_load([500; 4], 1);
    assert_eq!(bench.written(), Some(vec![1_000]));
}
