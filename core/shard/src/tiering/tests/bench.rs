//! Plays all that surrounds the shards: frontends, links, disks, the remote machine and the publisher.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{ControllerRequest, MetadataDelta, TierRequest};
use chronik_messages::{
    Acks, Asker, ClusterView, FetchKind, FetchPart, FetchParts, FetchedPart, Leadership, Message,
    PartitionAnswer, PartitionOp, PeersInput, ProducePart, QuorumInput, ReplyPiece, ReplyPieces,
    SentMarker, ShardInput, ShardReply, ShardRequest, TierInput, TierNews,
};
use chronik_model::batch::{
    BatchBuilder, BatchHeader, BatchSpec, ControlKind, Marker, ProducerState, batches,
};
use chronik_model::tier::{CatalogChange, CatalogToken, Head};
use chronik_model::{
    ErrorCode, LeaderEpoch, NodeId, Now, Offset, ProducerEpoch, ProducerId, TopicPartition,
};
use chronik_protocol::fetch::{
    EpochEndOffset, FetchPartitionResponse, FetchPiece, FetchResponseWriter,
};
use chronik_protocol::markers::Dispatch;
use chronik_protocol::stream::{ChangeKind, Place, PushWriter, Report};
use chronik_protocol::{RequestHeader, TopicRef};
use chronik_sim_disk::SimDisk;
use chronik_storage::log::{Base, PartitionLog};
use chronik_storage::request::{DiskDone, DiskRequest};
use chronik_test_cluster::Cluster;
use chronik_tier::ask::{Ask, Batches, Reply};
use chronik_tier::memory_bucket::MemoryBucket;
use chronik_tier::outcomes::{Question, ending};
use chronik_tier::reads::{Limits, Reads};
use chronik_tier::round::{Leader, Round};
use chronik_tier::{Input, Outbox, RetryPolicy};

use crate::testing::{committed, config, fetch, first_partition, part, ticket};
use crate::{Shard, ShardConfig, ShardOutputs};

/// The place of the first replica among the nodes.
pub(super) const LEADER: usize = 0;
pub(super) const FOLLOWER: usize = 1;
pub(super) const IDEMPOTENT: ProducerId = ProducerId(5);
/// Nothing is tried twice.
const RETRY_POLICY: RetryPolicy = RetryPolicy {
    timeout: std::time::Duration::from_secs(60),
    tries: 1,
    pause: std::time::Duration::ZERO,
};

#[derive(Debug, Clone, Copy)]
pub(super) enum Written {
    At(i64),
    Sequence(i32),
    InTransaction(ProducerId),
    Marker(ProducerId, ControlKind),
}

struct Node {
    id: NodeId,
    shard: Shard,
    disk: SimDisk,
    disk_requests: VecDeque<DiskRequest>,
    frames: u64,
    /// Its Fetch that has no answer yet.
    fetch: Option<FetchKind>,
    reads: Reads,
}

pub(super) struct Bench {
    pub(super) cluster: Cluster,
    pub(super) partition: TopicPartition,
    /// A request comes from the cache of the node with this place, or from the round.
    pub(super) bucket: MemoryBucket<Option<usize>>,
    pub(super) round: Option<(usize, Leadership, Round)>,
    pub(super) replies: Vec<ShardReply>,
    pub(super) upload_ms: i64,
    /// How much the remote machine was told.
    pub(super) news: usize,
    pub(super) is_hurried: bool,
    pub(super) stocks: Vec<chronik_messages::Stock>,
    pub(super) is_store_paused: bool,
    pub(super) is_disk_paused: bool,
    pub(super) is_controller_away: bool,
    nodes: Vec<Node>,
    now: Now,
    outbox: Outbox,
    mail: VecDeque<(usize, Message)>,
    wanted_bases: Vec<(usize, Leadership, Question)>,
    warnings: Vec<String>,
    requests: u64,
}

impl Node {
    fn new(id: NodeId) -> Self {
        let mut config: ShardConfig = config();
        // What is written is read from the disk.
        config.limits.tail_bytes = 0;
        Self {
            id,
            shard: Shard::new(
                config,
                chronik_memory::Memory::unlimited(),
                Vec::new(),
                Default::default(),
            ),
            disk: SimDisk::default(),
            disk_requests: VecDeque::new(),
            frames: 0,
            fetch: None,
            reads: Reads::new(Limits {
                retry_policy: RETRY_POLICY,
                ..Limits::default()
            }),
        }
    }
}

// What tests do.
impl Bench {
    /// A tiered partition whose first head is published.
    pub(super) fn new(replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let mut bench = Self::without_head(replicas, configs);
        bench.round();
        bench.publish();
        bench
    }

    pub(super) fn without_head(replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::with_bucket();
        let usual = [
            ("remote.storage.enable", "true"),
            ("min.insync.replicas", "1"),
        ];
        let usual = usual.into_iter();
        let usual = usual.filter(|(key, _)| configs.iter().all(|it| it.0 != *key));
        let configs = Vec::from_iter(usual.chain(configs.iter().copied()));
        let partition = first_partition(cluster.create_on("t", &[replicas], &configs));
        let mut bench = Self {
            cluster,
            partition,
            bucket: MemoryBucket::new(1),
            round: None,
            replies: Vec::new(),
            upload_ms: 3_600_000,
            news: 0,
            is_hurried: false,
            stocks: Vec::new(),
            is_store_paused: false,
            is_disk_paused: false,
            is_controller_away: false,
            nodes: Vec::from_iter(replicas.iter().map(|id| Node::new(NodeId(*id)))),
            now: Now::default(),
            outbox: Outbox::default(),
            mail: VecDeque::new(),
            wanted_bases: Vec::new(),
            warnings: Vec::new(),
            requests: 0,
        };
        bench.show_view();
        bench.tell_all(|| TierInput::Admitted(true));
        bench
    }

    pub(super) fn shard(&self, node: usize) -> &Shard {
        &self.nodes[node].shard
    }

    pub(super) fn log(&self, node: usize) -> &PartitionLog {
        self.shard(node).committed_log(self.partition).unwrap().0
    }

    /// The log start and the local start.
    pub(super) fn starts(&self, node: usize) -> (i64, i64) {
        (self.log(node).log_start.0, self.log(node).local_start.0)
    }

    pub(super) fn head(&self) -> Head {
        let heads = self.cluster.view.image.heads(self.partition);
        heads.unwrap().committed
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.cluster.view.image.partition(self.partition)?.leader
    }

    pub(super) fn warned(&self, of: &str) -> usize {
        self.warnings.iter().filter(|it| it.contains(of)).count()
    }

    pub(super) fn show_view(&mut self) {
        self.show(&MetadataDelta {
            reset: true,
            ..MetadataDelta::default()
        });
        self.run();
    }

    pub(super) fn tell_all(&mut self, input: impl Fn() -> TierInput) {
        for node in 0..self.nodes.len() {
            self.tell(node, input());
        }
        self.run();
    }

    pub(super) fn pass(&mut self, ms: i64) {
        (self.now.mono, self.now.wall_ms) = (self.now.mono.plus_ms(ms), self.now.wall_ms + ms);
        for node in 0..self.nodes.len() {
            let deadline = self.shard(node).deadline();
            if deadline.is_some_and(|at| at <= self.now.mono) {
                self.step(node, ShardInput::Tick);
            }
        }
        self.run();
    }

    pub(super) fn round(&mut self) {
        if let Some((node, leadership, _)) = self.round {
            self.tell(node, TierInput::Survey(leadership));
        }
        self.run();
    }

    pub(super) fn publish(&mut self) {
        let number = self.cluster.view.image.catalogs().next();
        let (token, is_whole) = (CatalogToken([number.to_be_bytes()[7]; 16]), true);
        let found = CatalogChange::Found {
            number,
            token,
            is_whole,
        };
        for change in [CatalogChange::Attempt { number, token }, found] {
            let node_id = NodeId(1);
            self.decide(ControllerRequest::Tier(TierRequest::Catalog {
                node_id,
                change,
            }));
        }
        self.run();
    }

    /// Segments are closed, uploaded, published and evicted, as far as the settings say.
    pub(super) fn tier(&mut self) {
        self.pass(1_000);
        self.round();
        self.publish();
    }

    /// The node comes back with an empty disk.
    pub(super) fn wipe(&mut self, node: usize) {
        self.nodes[node] = Node::new(self.nodes[node].id);
        self.round.take_if(|it| it.0 == node);
        self.tell(node, TierInput::Admitted(true));
        self.show_view();
    }

    /// The node's disk is as it was before it got the records below `start` back.
    pub(super) fn set_back(&mut self, node: usize, start: i64) {
        let replicas = &mut self.nodes[node].shard.replicas;
        let slot = replicas.slot_of(self.partition).unwrap();
        replicas.store.evict(slot, Offset(start));
        self.show_view();
    }

    /// The leader's disk begins behind the end of the bucket, and it takes over anew.
    pub(super) fn lose_local_records_before(&mut self, start: i64) {
        let mut out = ShardOutputs::default();
        let shard = &mut self.nodes[LEADER].shard;
        let slot = shard.replicas.slot_of(self.partition).unwrap();
        shard
            .replicas
            .store
            .delete_records(slot, Offset(start), None);
        shard.resign(self.partition, ErrorCode::NotLeaderOrFollower, &mut out);
        self.take(LEADER, out);
        self.show_view();
    }

    /// The leader's log is as short as that of a replica out of sync, and it takes over anew.
    pub(super) fn lose_records_from(&mut self, end: i64) {
        let mut out = ShardOutputs::default();
        let shard = &mut self.nodes[LEADER].shard;
        let slot = shard.replicas.slot_of(self.partition).unwrap();
        shard.resign(self.partition, ErrorCode::NotLeaderOrFollower, &mut out);
        shard.replicas.store.truncate(slot, Offset(end), None);
        self.take(LEADER, out);
        self.step(LEADER, ShardInput::Tick);
        self.run();
        self.show_view();
    }

    /// The answer to the follower, if its log ended at `offset` with this epoch.
    pub(super) fn fetch_as_follower(&mut self, offset: i64, last_epoch: i32) -> FetchedPart {
        let id = self.nodes[FOLLOWER].id;
        let part = FetchPart {
            last_fetched_epoch: LeaderEpoch(last_epoch),
            ..part(self.partition, offset, self.epoch())
        };
        let fetch = FetchParts {
            replica: self.cluster.view.image.live_epoch(id).map(|it| (id, it)),
            ..fetch(self.ticket(), vec![part])
        };
        self.request(LEADER, ShardRequest::Fetch(fetch));
        self.fetched()
    }

    /// The leader knows no epochs of evicted records, as after the loss of its checkpoints.
    pub(super) fn lose_evicted_epochs(&mut self) {
        let start = self.log(LEADER).local_start;
        let replicas = &mut self.nodes[LEADER].shard.replicas;
        let slot = replicas.slot_of(self.partition).unwrap();
        replicas.store.reset(slot, start, None);
        self.show_view();
    }

    /// The leader evicts, whatever the rules say.
    pub(super) fn evict_below(&mut self, end: i64) {
        let replicas = &mut self.nodes[LEADER].shard.replicas;
        let slot = replicas.slot_of(self.partition).unwrap();
        replicas.store.evict(slot, Offset(end));
    }

    /// Smaller than a topic may have them, until its settings change.
    pub(super) fn set_segment_bytes(&mut self, node: usize, bytes: u64) {
        let mut config = self.log(node).config.clone();
        config.segment_bytes = bytes;
        let replicas = &mut self.nodes[node].shard.replicas;
        let slot = replicas.slot_of(self.partition).unwrap();
        replicas.store.configure(slot, config);
    }

    pub(super) fn produce_at(&mut self, times: &[i64]) {
        for time in times {
            self.append(Written::At(*time));
        }
    }

    pub(super) fn append(&mut self, written: Written) {
        let Written::Marker(producer_id, kind) = written else {
            self.produce(written).unwrap();
            return;
        };
        let marker = Marker {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            kind,
            coordinator_epoch: 0,
            transaction_version: 1,
        };
        let dispatch = Some(Dispatch {
            leader_epoch: self.epoch(),
            number: 1,
        });
        let sent = Box::new(SentMarker { marker, dispatch });
        let answer = self.operate(PartitionOp::WriteMarker(sent)).unwrap();
        assert_eq!(answer.marker_result(), ErrorCode::None);
    }

    pub(super) fn produce(&mut self, written: Written) -> Result<i64, ErrorCode> {
        let (time, producer) = match written {
            Written::At(time) => (time, None),
            Written::Sequence(sequence) => (5, Some((IDEMPOTENT, sequence))),
            Written::InTransaction(id) | Written::Marker(id, _) => {
                let mut known = self.log(self.leading()).describe_producers().into_iter();
                let last = known.find(|it| it.producer_id == id);
                (5, Some((id, last.map_or(0, |it| it.last_sequence + 1))))
            }
        };
        let mut builder = BatchBuilder::new(BatchSpec {
            producer: producer.map(|(id, base_sequence)| ProducerState {
                id,
                epoch: ProducerEpoch(0),
                base_sequence,
            }),
            transactional: matches!(written, Written::InTransaction(_)),
            ..BatchSpec::default()
        });
        builder.append(time, None, Some(b"value"), &[]).unwrap();
        let batch = Bytes::from(builder.finish().unwrap());
        let part = ProducePart {
            staged: None,
            ticket: self.ticket(),
            acks: Acks::All,
            partition: self.partition,
            header: BatchHeader::parse(&batch).unwrap(),
            batch,
            append_time: false,
            transaction: None,
        };
        self.request(self.leading(), ShardRequest::Produce(part));
        // It may also have woken a Fetch.
        let is_answer = |it: &mut ShardReply| matches!(it, ShardReply::Produced { .. });
        let answer = self.replies.extract_if(.., is_answer).last();
        let Some(ShardReply::Produced { result, .. }) = answer else {
            panic!("the produce has no answer");
        };
        result.map(|it| it.base_offset.0)
    }

    /// A consumer's Fetch, which watches.
    pub(super) fn begin_fetch(&mut self, node: usize, offset: i64, is_committed: bool) {
        let part = FetchPart {
            max_bytes: 1 << 20,
            ..part(self.partition, offset, LeaderEpoch::NONE)
        };
        let last = ticket(self.requests);
        self.step(
            node,
            ShardInput::Requests(vec![ShardRequest::CancelFetch(last)]),
        );
        let fetch = FetchParts {
            max_bytes: 1 << 20,
            watch: true,
            rack: Some("rack".into()),
            is_committed,
            ..fetch(self.ticket(), vec![part])
        };
        self.request(node, ShardRequest::Fetch(fetch));
    }

    pub(super) fn fetched(&mut self) -> FetchedPart {
        let found = self.replies.drain(..).find_map(|reply| {
            let ShardReply::Fetched { mut parts, .. } = reply else {
                return None;
            };
            parts.pop()
        });
        found.unwrap()
    }

    pub(super) fn fetch(&mut self, node: usize, offset: i64, is_committed: bool) -> FetchedPart {
        self.begin_fetch(node, offset, is_committed);
        self.fetched()
    }

    /// The offsets that a consumer gets from `from` on.
    pub(super) fn read_all(&mut self, node: usize, mut from: i64) -> Result<Vec<i64>, ErrorCode> {
        let mut all = Vec::new();
        for _ in 0..20 {
            let found = self.fetch(node, from, false);
            if !found.error.is_none() {
                return Err(found.error);
            }
            all.extend(offsets(&found));
            from = all.last().map_or(from, |last| last + 1);
            if from >= found.high_watermark.0 {
                return Ok(all);
            }
        }
        panic!("the consumer stays at offset {from}");
    }

    pub(super) fn operate(&mut self, op: PartitionOp) -> Option<PartitionAnswer> {
        let request = ShardRequest::Partition {
            asker: Asker::Request(self.ticket()),
            partition: self.partition,
            op,
        };
        self.request(self.leading(), request);
        self.answer()
    }

    pub(super) fn answer(&mut self) -> Option<PartitionAnswer> {
        self.replies.drain(..).find_map(|reply| {
            let ShardReply::Partition { answer, .. } = reply else {
                return None;
            };
            Some(answer)
        })
    }

    pub(super) fn list(&mut self, timestamp: i64) -> Result<i64, ErrorCode> {
        offset_of(self.operate(list_offset(timestamp, false)))
    }

    pub(super) fn delete_records(&mut self, before: i64) -> Result<i64, ErrorCode> {
        let before = Offset(before);
        offset_of(self.operate(PartitionOp::DeleteRecords { before }))
    }
}

// What carries messages.
impl Bench {
    /// Goes on until nothing is left that needs no time.
    pub(super) fn run(&mut self) {
        for _ in 0..10_000 {
            if let Some((node, message)) = self.mail.pop_front() {
                self.deliver(node, message);
            } else if !(self.write() || self.serve_objects() || self.replicate()) {
                return;
            }
        }
        panic!("the nodes do not come to rest");
    }

    fn epoch(&self) -> LeaderEpoch {
        let state = self.cluster.view.image.partition(self.partition);
        state.unwrap().leader_epoch
    }

    fn leading(&self) -> usize {
        let mut ids = self.nodes.iter().map(|it| Some(it.id));
        ids.position(|id| id == self.leader()).unwrap()
    }

    const fn ticket(&mut self) -> chronik_messages::Ticket {
        self.requests += 1;
        ticket(self.requests)
    }

    fn request(&mut self, node: usize, request: ShardRequest) {
        self.step(node, ShardInput::Requests(vec![request]));
        self.step(node, ShardInput::EndTurn);
        self.run();
    }

    fn tell(&mut self, node: usize, input: TierInput) {
        self.step(node, ShardInput::Tier(Box::new(input)));
    }

    fn step(&mut self, node: usize, input: ShardInput) {
        let mut out = ShardOutputs::default();
        self.nodes[node].shard.step(self.now, input, &mut out);
        self.take(node, out);
    }

    fn take(&mut self, node: usize, out: ShardOutputs) {
        self.replies.extend(out.replies);
        self.warnings.extend(out.warnings);
        self.nodes[node].disk_requests.extend(out.disk);
        self.mail
            .extend(out.messages.into_iter().map(|it| (node, it)));
    }

    fn show(&mut self, delta: &MetadataDelta) {
        for node in 0..self.nodes.len() {
            let mut view = ClusterView::clone(&self.cluster.view);
            view.node_id = self.nodes[node].id;
            view.broker.log_retention_check_interval_ms = 1_000;
            self.step(
                node,
                ShardInput::View(Arc::new(view), Arc::new(delta.clone())),
            );
        }
    }

    fn decide(&mut self, request: ControllerRequest) {
        let topic_id = self.partition.topic_id;
        let before = self.cluster.view.topic_config(topic_id).tiering;
        self.cluster.send(request);
        let is_switched = before != self.cluster.view.topic_config(topic_id).tiering;
        self.show(&MetadataDelta {
            topic_configs_changed: is_switched.then_some(topic_id).into_iter().collect(),
            heads_changed: [self.partition].into(),
            ..MetadataDelta::default()
        });
    }

    /// Lets each journal commit, and each disk do one thing.
    fn write(&mut self) -> bool {
        let mut has_written = false;
        for node in 0..self.nodes.len() {
            for frame in self.nodes[node].shard.seal() {
                self.nodes[node].frames += 1;
                self.step(node, committed(self.nodes[node].frames, frame));
                has_written = true;
            }
            let own = &mut self.nodes[node];
            if !self.is_disk_paused
                && let Some(DiskRequest { token, op, .. }) = own.disk_requests.pop_front()
            {
                let result = own.disk.carry_out(&op);
                self.step(node, ShardInput::Disk(DiskDone { token, result }));
                has_written = true;
            }
        }
        has_written
    }

    fn deliver(&mut self, node: usize, message: Message) {
        if let Message::Tier(news) = message {
            self.news += 1;
            self.hear(node, news);
        } else if let Message::Peers(PeersInput::Fetch { kind, .. }) = message {
            self.nodes[node].fetch = Some(kind);
        } else if let Message::Peers(PeersInput::Report { to, frame, .. }) = message {
            // Each stream is lost behind its first push, so that the test says when a follower gets records.
            self.step(node, ShardInput::Pushed(to, Some(empty_push(&frame))));
            self.step(node, ShardInput::Pushed(to, None));
        } else if let Message::Quorum(QuorumInput::Request { request, .. }) = message
            && !self.is_controller_away
        {
            self.decide(request);
        }
    }

    fn hear(&mut self, node: usize, news: TierNews) {
        let now = self.now;
        match news {
            TierNews::Leads(leadership) => {
                let round = Round::new(Leader {
                    partition: leadership.partition,
                    node: self.nodes[node].id,
                    epoch: leadership.epoch,
                    incarnation: self.requests,
                });
                let known = self.round.replace((node, leadership, round));
                assert!(known.is_none_or(|it| it.0 != node), "an epoch has no end");
            }
            TierNews::Resigned(ended) => drop(self.round.take_if(|it| it.1 == ended)),
            TierNews::Hurry(_) => self.is_hurried = true,
            TierNews::Stock(_, stock) => self.stocks.push(*stock),
            TierNews::Groups(..) => panic!("nobody has asked for groups"),
            TierNews::Facts(_, facts) => {
                if let Some((mut facts, (_, _, round))) = facts.zip(self.round.as_mut()) {
                    (facts.settings.upload_ms, facts.settings.retry_policy) =
                        (self.upload_ms, RETRY_POLICY);
                    round.begin(now, *facts, &mut self.outbox);
                }
                self.send_for(None);
            }
            TierNews::Reply(token, reply) => self.step_round(Input::Reply(token, *reply)),
            TierNews::Batches(token, pieces, aborted) => {
                let bytes = pieces.concat().into();
                let reply = Reply::Batches(Batches { bytes, aborted });
                self.step_round(Input::Reply(token, reply));
            }
            TierNews::FindBase(leadership, question) => {
                self.wanted_bases.push((node, leadership, *question));
            }
            TierNews::Read(wanted) => {
                let (reads, out) = (&mut self.nodes[node].reads, &mut self.outbox);
                let found = wanted
                    .serve(|reader_id, head, it| reads.read(now.mono, reader_id, head, it, out));
                self.tell(node, TierInput::Read(wanted.number, found));
                self.send_for(Some(node));
            }
            TierNews::Forget(client) => {
                let reads = &mut self.nodes[node].reads;
                reads.forget(now.mono, client, &mut self.outbox);
                self.send_for(Some(node));
            }
        }
    }

    fn step_round(&mut self, input: Input) {
        if let Some((_, _, round)) = &mut self.round {
            round.step(self.now, input, &mut self.outbox);
        }
        self.send_for(None);
    }

    /// Empties the outbox after a step of `sender`.
    fn send_for(&mut self, sender: Option<usize>) {
        for request in std::mem::take(&mut self.outbox.objects) {
            self.bucket.submit(self.now.mono, sender, request);
        }
        if let Some(node) = sender {
            let woken = self.nodes[node].reads.take_woken();
            self.tell(node, TierInput::Woken(woken));
        }
        for (token, ask) in std::mem::take(&mut self.outbox.asks) {
            let (node, leadership) = self.round.as_ref().map(|it| (it.0, it.1)).unwrap();
            let Ask::Commit(commit) = ask else {
                self.tell(node, TierInput::Ask(leadership, token, Box::new(ask)));
                continue;
            };
            let (partition, commit) = (self.partition, Box::new(commit));
            self.decide(ControllerRequest::Tier(TierRequest::Commit {
                partition,
                commit,
            }));
            let heads = *self.cluster.view.image.heads(partition).unwrap();
            self.step_round(Input::Reply(token, Reply::Heads(Box::new(heads))));
        }
    }

    /// Lets the store do one thing.
    fn serve_objects(&mut self) -> bool {
        if self.is_store_paused {
            return false;
        }
        if let Some((node, leadership, question)) = self.wanted_bases.pop() {
            let job = ending(leadership.partition, question, Base::unmarked, RETRY_POLICY);
            self.tell(node, TierInput::Base(leadership, self.bucket.inspect(job)));
            return true;
        }
        let is_due = self.bucket.deadline().is_some_and(|at| at <= self.now.mono);
        match self.bucket.step(self.now.mono) {
            Some((None, done)) => self.step_round(Input::Object(done)),
            Some((Some(node), done)) => {
                let reads = &mut self.nodes[node].reads;
                reads.step(self.now.mono, Some(done), &mut self.outbox);
                self.send_for(Some(node));
            }
            None => {}
        }
        is_due
    }

    /// Has the leader read the Fetch of a follower, and answers it if there is news.
    fn replicate(&mut self) -> bool {
        let waiting = self.nodes.iter().position(|it| it.fetch.is_some());
        let follows = |node: &usize| self.leader().is_some_and(|it| it != self.nodes[*node].id);
        let Some(node) = waiting.filter(follows) else {
            return false;
        };
        let (id, log, leader) = (self.nodes[node].id, self.log(node), self.leading());
        let Some(broker_epoch) = self.cluster.view.image.live_epoch(id) else {
            return false;
        };
        let known = (log.high_watermark(), log.log_start);
        let part = FetchPart {
            last_fetched_epoch: log.epochs.latest().unwrap_or(LeaderEpoch::NONE),
            log_start: log.log_start,
            max_bytes: 1 << 20,
            ..part(self.partition, log.log_end.0, self.epoch())
        };
        let fetch = FetchParts {
            replica: Some((id, broker_epoch)),
            max_bytes: 1 << 20,
            ..fetch(ticket(0), vec![part])
        };
        let mut others = std::mem::take(&mut self.replies);
        self.step(
            leader,
            ShardInput::Requests(vec![ShardRequest::Fetch(fetch)]),
        );
        while self.write() {}
        let is_other = |it: &mut ShardReply| it.ticket() != ticket(0);
        others.extend(self.replies.extract_if(.., is_other));
        let found = self.fetched();
        self.replies = others;
        let is_news = found.bytes > 0 || (found.high_watermark, found.log_start) != known;
        if let Some(kind) = self.nodes[node].fetch.take_if(|_| is_news) {
            let (from, frame) = (self.nodes[leader].id, Some(frame(self.partition, &found)));
            self.step(node, ShardInput::Fetched { from, kind, frame });
        }
        is_news
    }
}

pub(super) const fn list_offset(timestamp: i64, is_committed: bool) -> PartitionOp {
    PartitionOp::ListOffset {
        timestamp,
        is_committed,
        current_leader_epoch: LeaderEpoch::NONE,
        timeout_ms: 0,
    }
}

/// The first offsets of the batches in an answer.
pub(super) fn offsets(found: &FetchedPart) -> Vec<i64> {
    let records = records(found);
    let all = batches(&records).map(|batch| batch.unwrap().header().base_offset().0);
    all.collect()
}

pub(super) fn records(found: &FetchedPart) -> Bytes {
    ReplyPieces::Many(found.records.clone()).joined().unwrap()
}

fn offset_of(answer: Option<PartitionAnswer>) -> Result<i64, ErrorCode> {
    match answer {
        Some(PartitionAnswer::Offset { offset, .. } | PartitionAnswer::LogStart(offset)) => {
            Ok(offset.0)
        }
        Some(PartitionAnswer::Failed(error)) => Err(error),
        other => panic!("{other:?}"),
    }
}

/// A push that accepts the subscriptions of a report, without its length prefix.
fn empty_push(report: &Bytes) -> Bytes {
    let (report, mut push) = (report.slice(4..), PushWriter::default());
    let (header, body) = RequestHeader::decode(&report).unwrap();
    for change in Report::decode(&body, header.api_version).unwrap().changes {
        let place = Place {
            subscription: change.subscription,
            continues: None,
        };
        if matches!(change.kind, ChangeKind::Subscribe(_)) {
            push.records(change.partition, place, [Offset::ZERO; 2], Vec::new());
        }
    }
    Bytes::from(push.finish().concat()).slice(4..)
}

/// The answer to a follower, without its length prefix.
fn frame(partition: TopicPartition, found: &FetchedPart) -> Bytes {
    let mut writer = FetchResponseWriter::new(15, 0, 0, ErrorCode::None, 1, 1);
    writer.topic(TopicRef::Id(partition.topic_id), 1);
    writer.partition(&FetchPartitionResponse {
        high_watermark: found.high_watermark,
        log_start_offset: found.log_start,
        diverging_epoch: (found.diverging)
            .map(|(epoch, end_offset)| EpochEndOffset { epoch, end_offset }),
        records_len: found.bytes,
        ..FetchPartitionResponse::failed(partition.partition, found.error)
    });
    let frame = writer.finish(&[]).unwrap();
    let pieces = frame.pieces().map(|piece| match piece {
        FetchPiece::Own(bytes) => ReplyPiece::Memory(bytes),
        FetchPiece::Records(_) => ReplyPiece::Memory(records(found)),
    });
    ReplyPieces::Many(pieces.collect())
        .joined()
        .unwrap()
        .slice(4..)
}
