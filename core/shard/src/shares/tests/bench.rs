//! One shard of node 1. It leads the partitions of the topic `t`, and has the state coordinator.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ControllerRequest,
    PartitionReport, ResourceChanges,
};
use chronik_messages::{
    Acks, Acquire, AcquiredPart, Asker, Message, PartitionAnswer, PartitionOp, ProducePart,
    QuorumInput, SHARE_STATE_TOPIC, ShardInput, ShardReply, ShardRequest, ShareMember, ShareReply,
    ShareRequest, Ticket,
};
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec};
use chronik_model::{ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, TopicPartition};
use chronik_share::partition::PartitionView;
use chronik_share::state::{
    ShareKey, StateEpoch, StateOp, StateRequest, StateResponse, StoredState,
};
use chronik_sim_disk::SimDisk;
use chronik_storage::request::{DiskDone, DiskRequest};
use chronik_test_cluster::Cluster;

use crate::testing::{committed, config, first_partition, ticket, whole_view};
use crate::{Shard, ShardOutputs};

const GROUP: &str = "workers";

pub(super) struct Bench {
    pub(super) cluster: Cluster,
    pub(super) shard: Shard,
    pub(super) now: Now,
    /// The one that the next calls are about.
    pub(super) partition: TopicPartition,
    pub(super) is_disk_paused: bool,
    pub(super) is_journal_paused: bool,
    /// What the shard has for the controller.
    pub(super) reports: Vec<PartitionReport>,
    pub(super) warnings: Vec<String>,
    state_partition: TopicPartition,
    disk: SimDisk,
    disk_requests: Vec<DiskRequest>,
    replies: Vec<ShardReply>,
    requests: u64,
    frames: u64,
}

impl Bench {
    /// The group has two partitions, which it reads from their start.
    pub(super) fn new() -> Self {
        let mut bench = Self::without_state(&[1]);
        for index in [1, 0] {
            bench.partition.partition = PartitionIndex(index);
            bench.initialize(1, Some(0));
        }
        bench
    }

    pub(super) fn without_state(replicas: &[i32]) -> Self {
        let mut cluster = Cluster::with_failover();
        let configs = [
            ("min.insync.replicas", "1"),
            ("unclean.leader.election.enable", "true"),
        ];
        let topic_id = cluster.create_on("t", &[replicas; 2], &configs);
        let state_partition = first_partition(cluster.create(SHARE_STATE_TOPIC, &[1], &[]));
        let mut bench = Self {
            cluster,
            shard: Shard::new(
                config(),
                chronik_memory::Memory::unlimited(),
                Vec::new(),
                Default::default(),
            ),
            now: Now::default(),
            partition: first_partition(topic_id),
            is_disk_paused: false,
            is_journal_paused: false,
            reports: Vec::new(),
            warnings: Vec::new(),
            state_partition,
            disk: SimDisk::default(),
            disk_requests: Vec::new(),
            replies: Vec::new(),
            requests: 0,
            frames: 0,
        };
        bench.show_view();
        bench
    }

    pub(super) fn show_view(&mut self) {
        self.step(whole_view(&self.cluster.view));
        self.run();
    }

    pub(super) fn configure(&mut self, key: &str, value: &str) {
        let change = ConfigChange {
            key: key.to_owned(),
            op: ConfigOp::Set,
            value: Some(value.to_owned()),
        };
        let changes = ResourceChanges {
            resource: ConfigResource::Group(GROUP.to_owned()),
            changes: vec![change],
        };
        self.cluster
            .send(ControllerRequest::AlterConfigs(AlterConfigs {
                resources: vec![changes],
                incremental: true,
                validate_only: false,
                origin: ChangeOrigin::default(),
            }));
        self.show_view();
    }

    fn step(&mut self, input: ShardInput) {
        let mut out = ShardOutputs::default();
        self.shard.step(self.now, input, &mut out);
        self.replies.extend(out.replies);
        self.warnings.extend(out.warnings);
        self.disk_requests.extend(out.disk);
        for message in out.messages {
            if let Message::Quorum(QuorumInput::Reports(reports)) = message {
                self.reports.extend(reports);
            }
        }
    }

    /// Ends the turn, and lets the journal and the disk do all that they are asked, unless they are paused.
    pub(super) fn run(&mut self) {
        if self.shard.wants_end_turn() {
            self.step(ShardInput::EndTurn);
        }
        loop {
            if !self.is_disk_paused && !self.disk_requests.is_empty() {
                let DiskRequest { token, op, .. } = self.disk_requests.remove(0);
                let result = self.disk.carry_out(&op);
                self.step(ShardInput::Disk(DiskDone { token, result }));
            } else if !self.is_journal_paused && self.shard.wants_commit() {
                for frame in self.shard.seal() {
                    self.frames += 1;
                    self.step(committed(self.frames, frame));
                }
            } else {
                return;
            }
        }
    }

    pub(super) fn pass(&mut self, ms: i64) {
        (self.now.mono, self.now.wall_ms) = (self.now.mono.plus_ms(ms), self.now.wall_ms + ms);
        if self.shard.deadline().is_some_and(|at| at <= self.now.mono) {
            self.step(ShardInput::Tick);
        }
        self.run();
    }

    pub(super) fn ticket(&mut self) -> Ticket {
        self.requests += 1;
        ticket(self.requests)
    }

    /// One turn.
    pub(super) fn send(&mut self, requests: impl IntoIterator<Item = ShareRequest>) {
        let requests = requests
            .into_iter()
            .map(|it| ShardRequest::Share(Box::new(it)));
        self.step(ShardInput::Requests(requests.collect()));
        self.run();
    }

    fn answer_to(&mut self, request: impl FnOnce(Asker) -> ShardRequest) -> PartitionAnswer {
        let own = self.ticket();
        self.step(ShardInput::Requests(vec![request(Asker::Request(own))]));
        self.run();
        let reply = self.replies.extract_if(.., |it| it.ticket() == own).next();
        let Some(ShardReply::Partition { answer, .. }) = reply else {
            panic!("there is no answer");
        };
        answer
    }

    pub(super) fn operate(&mut self, op: PartitionOp) -> PartitionAnswer {
        let partition = self.partition;
        self.answer_to(|asker| ShardRequest::Partition {
            asker,
            partition,
            op,
        })
    }

    pub(super) fn ask_state(&mut self, op: StateOp) -> StateResponse {
        let (group, partition, sequence) = (GROUP.into(), self.partition, 0);
        let key = ShareKey { group, partition };
        let (request, at) = (
            Box::new(StateRequest { key, op, sequence }),
            self.state_partition,
        );
        let answer = self.answer_to(|asker| ShardRequest::ShareState(asker, at, request));
        answer.into_share_state().unwrap()
    }

    pub(super) fn initialize(&mut self, state_epoch: i32, start: Option<i64>) {
        self.ask_state(StateOp::Initialize {
            state_epoch: StateEpoch(state_epoch),
            start_offset: start.map(Offset),
            ranges: Vec::new(),
            supplement: Default::default(),
            written_epoch: LeaderEpoch::NONE,
        });
    }

    pub(super) fn stored(&mut self) -> StoredState {
        let leader_epoch = LeaderEpoch::NONE;
        let StateResponse::State(state) = self.ask_state(StateOp::Read { leader_epoch }) else {
            panic!("a read has a state");
        };
        *state
    }

    pub(super) fn view(&mut self) -> Option<PartitionView> {
        let answer = self.operate(PartitionOp::DescribeShare(GROUP.into(), Offset(-1)));
        let PartitionAnswer::DescribedShare(described) = answer else {
            panic!("{answer:?}");
        };
        described.view
    }

    /// The records that the state coordinator has written.
    pub(super) fn state_records(&self) -> i64 {
        let (log, _) = self.shard.committed_log(self.state_partition).unwrap();
        log.log_end.0
    }

    /// One batch of so many records.
    pub(super) fn produce(&mut self, records: usize) {
        self.produce_as(BatchSpec::default(), records);
    }

    pub(super) fn produce_as(&mut self, spec: BatchSpec, records: usize) {
        let mut builder = BatchBuilder::new(spec);
        for _ in 0..records {
            (builder.append(self.now.wall_ms, None, Some(&[7; 100]), &[])).unwrap();
        }
        let batch = Bytes::from(builder.finish().unwrap());
        let part = ProducePart {
            staged: None,
            ticket: self.ticket(),
            acks: Acks::None,
            partition: self.partition,
            header: BatchHeader::parse(&batch).unwrap(),
            batch,
            append_time: false,
            transaction: None,
        };
        self.step(ShardInput::Requests(vec![ShardRequest::Produce(part)]));
        self.run();
    }

    /// With `record_limit`, and without a wait.
    pub(super) fn request(&mut self, member: &str, max_records: u32) -> Acquire {
        Acquire {
            ticket: self.ticket(),
            who: who(member),
            partitions: vec![self.partition],
            max_records,
            is_record_limit: true,
            max_bytes: 1 << 20,
            at_least_one: true,
            is_alone: true,
            watch: false,
        }
    }

    pub(super) fn reply(&mut self, own: Ticket) -> Option<ShareReply> {
        let place = self.replies.iter().position(|it| it.ticket() == own)?;
        let ShardReply::Share { reply, .. } = self.replies.remove(place) else {
            panic!("a member gets another reply");
        };
        Some(*reply)
    }

    pub(super) fn acquired(&mut self, own: Ticket) -> Option<Vec<AcquiredPart>> {
        let ShareReply::Acquired(parts) = self.reply(own)? else {
            panic!("the answer comes first");
        };
        Some(parts)
    }

    pub(super) fn acquire(&mut self, request: Acquire) -> Vec<AcquiredPart> {
        let own = request.ticket;
        self.send([ShareRequest::Acquire(request)]);
        self.acquired(own).expect("the request is answered")
    }

    /// The first offset, the last offset and the delivery count of each range.
    pub(super) fn take(&mut self, member: &str, max_records: u32) -> Vec<(i64, i64, i16)> {
        let request = self.request(member, max_records);
        ranges(&self.acquire(request))
    }

    /// A fetch for one record, which finds none and waits. It may be one that was woken.
    pub(super) fn wait(&mut self, member: &str, again: Option<Ticket>) -> Ticket {
        let mut request = self.request(member, 1);
        (request.ticket, request.watch) = (again.unwrap_or(request.ticket), true);
        let own = request.ticket;
        assert_eq!(ranges(&self.acquire(request)), []);
        own
    }

    /// The fetches that were woken since the last call.
    pub(super) fn woken(&mut self) -> Vec<Ticket> {
        let is_ready = |it: &mut ShardReply| matches!(it, ShardReply::Share { reply, .. } if matches!(**reply, ShareReply::Ready));
        let woken = self.replies.extract_if(.., is_ready);
        woken.map(|it| it.ticket()).collect()
    }

    pub(super) fn acks(
        &mut self,
        member: &str,
        span: (i64, i64),
        kind: i8,
    ) -> (Ticket, ShareRequest) {
        let mut acks = chronik_share::partition::ShareAcks::default();
        acks.push(span, [kind].into_iter(), true).unwrap();
        let (ticket, who, parts) = (self.ticket(), who(member), vec![(self.partition, acks)]);
        (ticket, ShareRequest::Acknowledge { ticket, who, parts })
    }

    pub(super) fn begin_ack(&mut self, member: &str, span: (i64, i64), kind: i8) -> Ticket {
        let (own, request) = self.acks(member, span, kind);
        self.send([request]);
        own
    }

    pub(super) fn code(&mut self, own: Ticket) -> Option<ErrorCode> {
        let ShareReply::Acknowledged(codes) = self.reply(own)? else {
            panic!("an acknowledgement gets another reply");
        };
        Some(codes[0].1)
    }

    pub(super) fn ack(&mut self, member: &str, span: (i64, i64), kind: i8) -> ErrorCode {
        let own = self.begin_ack(member, span, kind);
        self.code(own).expect("the acknowledgement is answered")
    }

    pub(super) fn leave(&mut self, member: &str) {
        self.send([ShareRequest::Release(who(member))]);
    }
}

pub(super) fn ranges(parts: &[AcquiredPart]) -> Vec<(i64, i64, i16)> {
    assert!(parts.iter().all(|it| it.error.is_none()), "{parts:?}");
    let all = parts.iter().flat_map(|it| &it.acquired);
    all.map(|it| (it.first.0, it.last.0, it.delivery_count))
        .collect()
}

fn who(member: &str) -> ShareMember {
    ShareMember {
        group: GROUP.into(),
        member: Arc::from(member),
    }
}
