//! What follows when the records of a coordinator are refused, or not replicated.

use chronik_controller::{BrokerWish, Cause, PartitionNews};
use chronik_coordinator::{
    CommitOffsets, CommittedPartition, Coordinator, FetchOffsets, GroupRequest, GroupResponse,
    ListGroups, OffsetsFence,
};
use chronik_messages::error_code::of_coordinator;
use chronik_messages::{
    Asker, Message, OFFSETS_TOPIC, PartitionAnswer, QuorumInput, ShardInput, ShardReply,
    ShardRequest,
};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicId, TopicPartition};
use chronik_replication::{Membership, Replica};
use chronik_storage::LogSlot;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::request::{DiskData, DiskDone, DiskOp, DiskRequest};
use chronik_test_cluster::Cluster;

use crate::testing::{committed, empty_shard, first_partition, ticket, whole_view};
use crate::{Shard, ShardOutputs};

/// A shard with the one partition of `__consumer_offsets`.
struct Bench {
    cluster: Cluster,
    shard: Shard,
    partition: TopicPartition,
    now: Now,
}

impl Bench {
    fn new(replicas: &[i32]) -> Self {
        Self::with(replicas, &[])
    }

    fn with(replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::with_failover();
        let topic_id = cluster.create_on(OFFSETS_TOPIC, &[replicas], configs);
        let mut bench = Self {
            cluster,
            shard: empty_shard(),
            partition: first_partition(topic_id),
            now: Now::default(),
        };
        bench.show_view();
        bench
    }

    fn show_view(&mut self) -> Option<PartitionAnswer> {
        self.answer_to(whole_view(&self.cluster.view))
    }

    /// Returns whether another replica takes over.
    fn fails_to_read(&mut self, offset: i64) -> bool {
        let error = DiskError::new("0.log", DiskErrorKind::Corrupt, "a wrong checksum");
        self.shard
            .replicas
            .read_failed(self.partition, Offset(offset), &error)
    }

    /// Shows the view, and returns whether the shard tells the controller of damage.
    fn reports_damage(&mut self) -> bool {
        let view = whole_view(&self.cluster.view);
        self.step(view).messages.iter().any(|message| {
            matches!(message, Message::Quorum(QuorumInput::Reports(reports))
                if reports.iter().any(|it| it.news == PartitionNews::Damaged))
        })
    }

    fn step(&mut self, input: ShardInput) -> ShardOutputs {
        let mut out = ShardOutputs::default();
        self.shard.step(self.now, input, &mut out);
        out
    }

    /// The answer that comes at once, if one does.
    fn ask(&mut self, request: GroupRequest) -> Option<PartitionAnswer> {
        let request = ShardRequest::Group {
            asker: Asker::Request(ticket(0)),
            partition: self.partition,
            request: Box::new(request),
            permissions: chronik_messages::Permissions::default(),
        };
        self.answer_to(ShardInput::Requests(vec![request]))
    }

    fn answer_to(&mut self, input: ShardInput) -> Option<PartitionAnswer> {
        let replies = self.step(input).replies;
        let answers = replies.into_iter().map(|reply| {
            let ShardReply::Partition { answer, .. } = reply else {
                panic!("{reply:?}");
            };
            answer
        });
        answers.last()
    }

    fn commit(&mut self, group_id: &str) -> Option<PartitionAnswer> {
        let partition = CommittedPartition {
            topic: "t".to_owned(),
            topic_id: TopicId([7; 16]),
            partition: 0,
            offset: Offset(5),
            leader_epoch: -1,
            metadata: String::new(),
        };
        self.ask(GroupRequest::CommitOffsets(CommitOffsets {
            group_id: group_id.to_owned(),
            fence: OffsetsFence {
                member_id: String::new(),
                group_instance_id: None,
                generation_or_epoch: -1,
            },
            retention_ms: None,
            partitions: vec![partition],
            api_version: 9,
        }))
    }

    fn fetch_offsets(&mut self, require_stable: bool) -> Option<PartitionAnswer> {
        self.ask(GroupRequest::FetchOffsets(FetchOffsets {
            group_id: "g".to_owned(),
            fence: None,
            topics: None,
            require_stable,
            api_version: 9,
        }))
    }

    fn list(&mut self) -> Option<PartitionAnswer> {
        self.ask(GroupRequest::List(ListGroups {
            states: Vec::new(),
            types: Vec::new(),
        }))
    }
}

#[test]
fn a_refused_append_has_the_coordinator_loaded_again() {
    let mut bench = Bench::new(&[1]);
    let nothing = PartitionAnswer::from(GroupResponse::List(Vec::new()));
    assert_eq!(bench.list(), Some(nothing.clone()));
    // The partition knows of another epoch before its coordinator does.
    let partition = bench.shard.replicas.partition_mut(LogSlot(0)).unwrap();
    let LeaderEpoch(epoch) = partition.replica.leader_epoch();
    let alone = Membership {
        partition_epoch: 0,
        min_isr: 1,
        followers: Vec::new(),
    };
    partition.replica = Replica::leading(
        Mono(0),
        LeaderEpoch(epoch + 1),
        &alone,
        Offset::ZERO,
        Offset::ZERO,
    );
    let refused = PartitionAnswer::Failed(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(bench.commit("g"), Some(refused));
    let loading = PartitionAnswer::Failed(ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(bench.list(), Some(loading));
    let due = bench.shard.coordinators.groups.hosted.deadline();
    assert_eq!(due, Some(bench.now.mono.plus_ms(100)));
    bench.now.mono = due.unwrap_or(Mono(0));
    bench.step(ShardInput::Tick);
    assert_eq!(bench.list(), Some(nothing), "what was refused is forgotten");
    assert_eq!(bench.commit("g"), None, "it waits for the disk");
}

#[test]
fn a_commit_gives_up_on_followers_but_not_on_the_own_disk() {
    let timed_out = PartitionAnswer::Failed(ErrorCode::RequestTimedOut);
    for (replicas, expected) in [(&[1, 2][..], Some(timed_out)), (&[1], None)] {
        let mut bench = Bench::new(replicas);
        for at_ms in [0, 1000] {
            bench.now.mono = Mono(0).plus_ms(at_ms);
            assert_eq!(bench.commit("g"), None);
        }
        for at_ms in [5000, 6000] {
            bench.now.mono = Mono(0).plus_ms(at_ms);
            assert_eq!(
                bench.shard.coordinators.groups.hosted.deadline() == Some(bench.now.mono),
                expected.is_some()
            );
            assert_eq!(bench.answer_to(ShardInput::Tick), expected);
        }
    }
}

#[test]
fn below_min_isr_nothing_is_committed_and_nobody_waits() {
    let check = |answer| {
        let Some(PartitionAnswer::Failed(error)) = answer else {
            panic!("{answer:?}")
        };
        assert_eq!(of_coordinator(error), ErrorCode::CoordinatorNotAvailable);
    };
    let mut bench = Bench::new(&[1, 2]);
    assert_eq!(bench.commit("g"), None);
    bench.cluster.stop_broker_2();
    check(bench.show_view());
    check(bench.commit("g"));
    check(bench.list());
    assert_eq!(bench.shard.replicas.held_log(LogSlot(0)).log_end, Offset(1));
}

fn no_offsets() -> Option<PartitionAnswer> {
    Some(GroupResponse::FetchOffsets(ErrorCode::None, Vec::new()).into())
}

#[test]
fn a_coordinator_that_has_not_heard_of_its_successor_tells_no_stable_offset() {
    let mut bench = Bench::new(&[1, 2]);
    bench.cluster.wish(1, BrokerWish::Fence(Cause::Shutdown));
    assert_eq!(bench.fetch_offsets(true), None);
    assert_eq!(bench.fetch_offsets(false), no_offsets());
    for frame in bench.shard.seal() {
        assert_eq!(bench.answer_to(committed(1, frame)), None);
    }
    let Some(PartitionAnswer::Failed(error)) = bench.show_view() else {
        panic!("the request is not refused");
    };
    assert_eq!(of_coordinator(error), ErrorCode::NotCoordinator);
}

chronik_model::killed_by!(
    StableOffsetsUnconfirmed,
    a_coordinator_that_has_not_heard_of_its_successor_tells_no_stable_offset
);

#[test]
fn stable_offsets_cost_no_record_without_followers_or_below_min_isr() {
    let refused = PartitionAnswer::Failed(ErrorCode::CoordinatorNotAvailable);
    for (replicas, expected) in [(&[1][..], no_offsets()), (&[1, 2], Some(refused))] {
        let mut bench = Bench::new(replicas);
        bench.cluster.stop_broker_2();
        bench.show_view();
        assert_eq!(bench.fetch_offsets(true), expected);
        assert_eq!(bench.fetch_offsets(false), no_offsets());
        assert_eq!(bench.shard.replicas.held_log(LogSlot(0)).log_end, Offset(0));
    }
}

/// A log that goes past the journal has an offset of the topic "t", which does not exist.
fn with_written_commit() -> Bench {
    let mut bench = Bench::with(&[1], &[("flush.messages", "1000")]);
    for frame in bench.shard.seal() {
        bench.step(committed(1, frame));
    }
    assert_eq!(bench.commit("g"), None);
    let token = bench.step(ShardInput::EndTurn).disk[0].token;
    let result = Ok(DiskData::Done);
    assert!(
        bench
            .answer_to(ShardInput::Disk(DiskDone { token, result }))
            .is_some()
    );
    bench
}

#[test]
fn a_reply_does_not_wait_when_all_records_are_committed() {
    let answer = with_written_commit().list();
    assert!(
        answer.is_some_and(|it| !matches!(it, PartitionAnswer::Failed(_))),
        "no further record would release it"
    );
}

chronik_model::killed_by!(
    GroupReplyForgotten,
    a_reply_does_not_wait_when_all_records_are_committed
);

#[test]
fn what_a_timer_appends_past_the_journal_is_written_in_the_same_step() {
    let mut bench = with_written_commit();
    let machine = &mut bench.shard.coordinators.groups.get_mut(LogSlot(0)).machine;
    machine.topics_deleted(bench.now, vec!["t".to_owned()]);
    let disk = bench.step(ShardInput::Tick).disk;
    assert!(
        matches!(
            disk[..],
            [DiskRequest {
                op: DiskOp::Write { .. },
                ..
            }]
        ),
        "{disk:?}"
    );
}

#[test]
fn a_snapshot_without_a_topic_removes_its_offsets() {
    let mut bench = with_written_commit();
    bench.show_view();
    assert!(bench.shard.replicas.held_log(LogSlot(0)).log_end > Offset(1));
}

#[test]
fn a_load_is_tried_again_unless_the_log_is_damaged() {
    for (kind, reads) in [(DiskErrorKind::Failed, 1), (DiskErrorKind::Corrupt, 0)] {
        let mut bench = with_written_commit();
        bench.shard.replicas.store.set_tail_bytes(0);
        bench.step(ShardInput::EndTurn);
        let out = &mut ShardOutputs::default();
        bench.shard.coordinate(out).resign(LogSlot(0));
        bench.shard.coordinate(out).lead(LogSlot(0));
        bench.shard.coordinate(out).load(bench.now);
        // The store itself may read more than once.
        let mut disk = bench.step(ShardInput::Tick).disk;
        while let Some(DiskRequest { token, .. }) = disk.pop() {
            let result = Err(DiskError::new("0.log", kind, "no reading"));
            disk.extend(
                bench
                    .step(ShardInput::Disk(DiskDone { token, result }))
                    .disk,
            );
        }
        let refused = PartitionAnswer::Failed(ErrorCode::CoordinatorNotAvailable);
        assert_eq!(bench.commit("g"), Some(refused));
        bench.now.mono = Mono(0).plus_ms(5_000);
        assert_eq!(bench.step(ShardInput::Tick).disk.len(), reads, "{kind:?}");
    }
}

#[test]
fn damage_that_a_lone_leader_finds_is_reported_once_another_replica_is_in_sync() {
    let mut bench = Bench::new(&[1, 2]);
    bench.cluster.stop_broker_2();
    bench.show_view();
    assert!(!bench.fails_to_read(0));
    assert!(!bench.reports_damage());
    bench.cluster.resync_broker_2(bench.partition);
    assert!(bench.reports_damage());
}

#[test]
fn damage_ends_with_the_deletion_of_the_bad_batch() {
    for (bad_offsets, is_damaged) in [(&[4][..], false), (&[5], true), (&[4, 5], true)] {
        let mut bench = Bench::new(&[1, 2]);
        bench.cluster.stop_broker_2();
        bench.show_view();
        for offset in bad_offsets {
            assert!(!bench.fails_to_read(*offset));
        }
        let store = &mut bench.shard.replicas.store;
        store.reset(LogSlot(0), Offset(5), None);
        bench.cluster.resync_broker_2(bench.partition);
        assert_eq!(bench.reports_damage(), is_damaged, "{bad_offsets:?}");
    }
}
