//! A shard of node 1 with one replica, and a disk.

use chronik_controller::PartitionNews;
use chronik_messages::{Acks, FetchParts, FetchedPart, PartitionOp, Ticket};
use chronik_model::batch::BatchMut;
use chronik_model::{ErrorCode, LeaderEpoch, LogId, NodeId, Offset, TopicPartition};
use chronik_sim_disk::SimDisk;
use chronik_storage::LogSlot;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::request::DiskDone;
use chronik_test_cluster::Cluster;

use super::testing::{
    committed, config, fetch, first_partition, part, produce, ticket, whole_view,
};
use super::*;

const TICKET: Ticket = ticket(0);

struct Bench {
    cluster: Cluster,
    shard: Shard,
    partition: TopicPartition,
    disk: SimDisk,
    frames: u64,
    /// Whether the shard has told the controller of damage.
    has_reported_damage: bool,
}

impl Bench {
    fn new(replicas: &[i32]) -> Self {
        let mut cluster = Cluster::with_failover();
        let topic_id = cluster.create_on("t", &[replicas], &[("min.insync.replicas", "1")]);
        let config = ShardConfig {
            // Every read goes to the disk.
            limits: StoreLimits {
                tail_bytes: 0,
                ..StoreLimits::default()
            },
            ..config()
        };
        let mut bench = Self {
            cluster,
            shard: Shard::new(config, Memory::unlimited(), Vec::new(), Vote::default()),
            partition: first_partition(topic_id),
            disk: SimDisk::default(),
            frames: 0,
            has_reported_damage: false,
        };
        bench.show_view();
        bench
    }

    fn show_view(&mut self) {
        self.step(whole_view(&self.cluster.view));
        self.commit();
    }

    /// Steps the shard, and carries out its disk operations.
    fn step(&mut self, input: ShardInput) -> Vec<ShardReply> {
        let mut out = ShardOutputs::default();
        self.shard.step(Now::default(), input, &mut out);
        self.has_reported_damage |= out.messages.iter().any(|message| {
            matches!(message, Message::Quorum(QuorumInput::Reports(reports))
                if reports.iter().any(|it| it.news == PartitionNews::Damaged))
        });
        for DiskRequest { token, op, .. } in out.disk {
            let result = self.disk.carry_out(&op);
            let done = ShardInput::Disk(DiskDone { token, result });
            out.replies.extend(self.step(done));
        }
        out.replies
    }

    /// The journal makes everything durable.
    fn commit(&mut self) -> Vec<ShardReply> {
        let mut replies = Vec::new();
        for frame in self.shard.seal() {
            self.frames += 1;
            replies.extend(self.step(committed(self.frames, frame)));
        }
        replies
    }

    fn log_id(&self) -> LogId {
        let slot = self.shard.replicas.slot_of(self.partition).unwrap();
        self.shard.replicas.held_log(slot).log_id
    }

    fn leader_epoch(&self) -> LeaderEpoch {
        let state = self.cluster.view.image.partition(self.partition);
        state.unwrap().leader_epoch
    }

    /// Appends one record, and writes it to its segment.
    fn produce(&mut self) {
        self.step(produce(TICKET, self.partition, Acks::All));
        self.commit();
        self.step(ShardInput::EndTurn);
    }

    /// Node 2 fetches from the end of its log.
    fn fetch(&mut self, offset: i64, current_leader_epoch: LeaderEpoch) -> FetchedPart {
        let broker_epoch = self.cluster.view.image.live_epoch(NodeId(2)).unwrap();
        let part = part(self.partition, offset, current_leader_epoch);
        let fetch = FetchParts {
            replica: Some((NodeId(2), broker_epoch)),
            ..fetch(TICKET, vec![part])
        };
        let replies = self.step(ShardInput::Requests(vec![ShardRequest::Fetch(fetch)]));
        let fetched = replies.into_iter().find_map(|reply| {
            let ShardReply::Fetched { mut parts, .. } = reply else {
                return None;
            };
            parts.pop()
        });
        fetched.unwrap()
    }

    fn delete_records(&mut self, before: Offset) -> Vec<ShardReply> {
        self.step(ShardInput::Requests(vec![ShardRequest::Partition {
            asker: Asker::Request(TICKET),
            partition: self.partition,
            op: PartitionOp::DeleteRecords { before },
        }]))
    }
}

#[test]
fn a_repeated_delete_records_waits_for_the_journal_too() {
    let mut bench = Bench::new(&[1]);
    bench.produce();
    for _ in 0..2 {
        let replies = bench.delete_records(Offset(1));
        assert!(replies.is_empty(), "{replies:?}");
    }
    assert_eq!(bench.commit().len(), 2);
}

#[test]
fn a_position_of_an_earlier_leader_epoch_does_not_move_the_high_watermark() {
    let mut bench = Bench::new(&[2, 1]);
    let earlier = bench.leader_epoch();
    bench.cluster.stop_broker_2();
    bench.cluster.resync_broker_2(bench.partition);
    bench.show_view();
    bench.produce();
    assert_eq!(bench.fetch(1, earlier).error, ErrorCode::FencedLeaderEpoch);
    assert_eq!(bench.shard.high_watermark(LogSlot(0)), Some(Offset(0)));
    let current = bench.leader_epoch();
    assert_eq!(bench.fetch(1, current).high_watermark, Offset(1));
}

chronik_model::killed_by!(
    OldPositionCounts,
    a_position_of_an_earlier_leader_epoch_does_not_move_the_high_watermark
);

#[test]
fn a_leader_makes_way_when_it_reads_a_batch_with_a_wrong_leader_epoch() {
    let mut bench = Bench::new(&[1, 2]);
    bench.produce();
    let epoch = bench.leader_epoch();
    assert_eq!(bench.fetch(0, epoch).error, ErrorCode::None);
    let paths = bench.disk.paths();
    let path = paths.iter().find(|it| it.ends_with(".log")).unwrap();
    let mut stored = bench.disk.content(path).unwrap().to_vec();
    let mut batch = BatchMut::new(&mut stored).unwrap();
    batch.assign(Offset::ZERO, LeaderEpoch(epoch.0 ^ 4));
    bench.disk.plant(path, &stored);
    assert_eq!(bench.fetch(0, epoch).error, ErrorCode::NotLeaderOrFollower);
    assert!(bench.has_reported_damage);
}

#[test]
fn a_follower_keeps_its_damaged_log_while_the_leader_knows_its_position() {
    let mut bench = Bench::new(&[1, 2]);
    // Node 2 takes over, and node 1 follows it from outside the ISR.
    bench.cluster.report_damage(bench.partition);
    bench.show_view();
    let damaged = bench.log_id();
    let error = DiskError::new("0.log", DiskErrorKind::Corrupt, "a wrong checksum");
    let replicas = &mut bench.shard.replicas;
    replicas.read_failed(bench.partition, Offset(0), &error);
    bench.show_view();
    assert_eq!(bench.log_id(), damaged);
    assert!(bench.has_reported_damage);
    bench.cluster.report_damage(bench.partition);
    bench.show_view();
    assert_ne!(bench.log_id(), damaged);
}

/// Whether a start keeps a log whose topic the view lacks. The node's own metadata has its creation, its deletion, or neither.
fn keeps_unclaimed(voters: &[i32], knows: &str, is_current: bool) -> bool {
    let mut bench = Bench::new(&[1]);
    let partition = bench.partition;
    let config = bench.shard.replicas.held_log(LogSlot(0)).config.clone();
    let log = PartitionLog::new(LogId(1), partition, "t".into(), config);
    let ids = |what| (knows == what).then_some(partition.topic_id).into_iter();
    let known = KnownTopics {
        created: ids("creation").collect(),
        deleted: ids("deletion").collect(),
    };
    bench.shard = Shard::new(
        bench.shard.config,
        Memory::unlimited(),
        vec![log],
        Vote::default(),
    )
    .with_known_topics(known);
    bench.cluster.delete(partition.topic_id);
    let view = Arc::make_mut(&mut bench.cluster.view);
    view.voters = voters.iter().copied().map(NodeId).collect();
    view.is_current = is_current;
    bench.show_view();
    bench.shard.unclaimed().next().is_some()
}

#[test]
fn a_log_without_a_topic_goes_only_when_the_topic_is_known_to_be_deleted() {
    assert!(!keeps_unclaimed(&[1, 2], "creation", true));
    assert!(!keeps_unclaimed(&[1], "deletion", true));
    // The only voter may have lost its metadata, be it this node or another.
    assert!(keeps_unclaimed(&[1], "creation", true));
    assert!(keeps_unclaimed(&[2], "creation", true));
    // It may have lost it before the other voters came.
    assert!(keeps_unclaimed(&[1, 2], "neither", true));
    // The deletion may never be committed.
    assert!(keeps_unclaimed(&[1, 2], "deletion", false));
}

#[test]
fn deleting_all_records_removes_the_active_segment_too() {
    let mut bench = Bench::new(&[1]);
    let stored_bytes = |bench: &Bench| -> usize {
        let paths = bench
            .disk
            .paths()
            .into_iter()
            .filter(|it| it.ends_with(".log"));
        paths.map(|it| bench.disk.content(&it).unwrap().len()).sum()
    };
    bench.produce();
    bench.produce();
    for (before, is_kept) in [(1, true), (2, false)] {
        bench.delete_records(Offset(before));
        bench.commit();
        bench.commit();
        assert_eq!(stored_bytes(&bench) > 0, is_kept, "{before}");
    }
}
