//! A shard owns partitions: it appends, reads, and keeps the replies that wait.

mod committed;
mod coordinators;
mod disk;
mod feeds;
mod fetch;
mod follower_reads;
mod following;
mod gauges;
mod leading;
mod maintenance;
mod metadata;
mod metadata_log;
mod open_transactions;
mod operations;
mod parked;
mod partition;
mod pulse;
mod replicas;
mod report;
mod resignation;
mod restore;
mod stopwatch;
#[cfg(test)]
mod tests;
mod throttle;
mod transactions;
mod wall_clock;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_controller::PartitionReport;
use chronik_coordinator::{GroupCoordinator, TransactionCoordinator};
use chronik_messages::setbacks::Setbacks;
use chronik_messages::{
    Asker, ClusterView, DirectoryInput, Errand, KnownTopics, Message, MetadataWrite,
    PartitionAnswer, Permissions, QuorumInput, ShardId, ShardInput, ShardReply, ShardRequest,
    SnapshotId, TrimAnswer,
};
use chronik_model::{LeaderEpoch, Mono, Now, Offset, TopicPartition};
use chronik_storage::checkpoint::{CheckpointPart, LogCheckpoint, Vote};
use chronik_storage::journal::SealedFrame;
use chronik_storage::log::PartitionLog;
use chronik_storage::request::DiskRequest;
use chronik_storage::store::{DELETION_UNDERWAY, Keep, StoreLimits, TrimProgress};
use chronik_storage::{LogSlot, LogStore};
use rustc_hash::FxHashMap;

pub use coordinators::{Ahead, GroupCursor};
use coordinators::{Coordinators, TxnCoordinators};
use feeds::Feeds;
use fetch::{ColdReads, Watches};
use following::Following;
use gauges::ForScrapes;
pub use gauges::ShardGauges;
use leading::Leading;
use metadata::OpenLog;
pub use open_transactions::TransactionGauges;
use operations::Lookups;
use partition::Partition;
pub use partition::PartitionStatus;
use pulse::Pulse;
use replicas::damage::Damage;
pub use replicas::traffic::Traffic;
use resignation::Resignations;
use stopwatch::Stopwatch;
use throttle::Throttles;
use transactions::TxnTraffic;

/// How a shard is set up.
#[derive(Debug, Clone, Copy)]
pub struct ShardConfig {
    /// Which shard this is.
    pub id: ShardId,
    /// Shards of the broker.
    pub count: u16,
    /// Bounds of its store.
    pub limits: StoreLimits,
    /// No log of the directory has this id or a larger one.
    pub next_log_id: u64,
    /// Makes the ids of group members; another one with every start.
    pub seed: u64,
}

/// What a shard wants done.
#[derive(Debug, Default)]
pub struct ShardOutputs {
    /// Answers to frontends.
    pub replies: Vec<ShardReply>,
    /// Disk operations, in order.
    pub disk: Vec<DiskRequest>,
    /// Messages to other machines.
    pub messages: Vec<Message>,
    /// Lines for the operator.
    pub warnings: Vec<String>,
    /// Lines for whoever looks closely.
    pub notes: Vec<String>,
}

impl ShardOutputs {
    /// Answers a [`PartitionOp`]: the one place that knows the way to each asker.
    fn answer(&mut self, asker: Asker, answer: PartitionAnswer) {
        match asker {
            Asker::Request(ticket) => self.replies.push(ShardReply::Partition { ticket, answer }),
            Asker::Errand(to, number) => self.send_errand(to, Errand::Answer(number, answer)),
            Asker::Frontend(_)
            | Asker::Shard(_)
            | Asker::Quorum
            | Asker::Node(_)
            | Asker::Nobody => {
                panic!("{asker:?} asks the controller only")
            }
        }
    }

    /// Whether anything is wanted beside replies and disk operations, which is rare.
    #[must_use]
    pub fn are_more_than_replies(&self) -> bool {
        !self.messages.is_empty() || !self.warnings.is_empty() || !self.notes.is_empty()
    }
}

/// See the module.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    store: LogStore,
    view: Option<Arc<ClusterView>>,
    /// Logs that recovery found and no metadata has claimed yet.
    recovered: BTreeMap<TopicPartition, PartitionLog>,
    /// What the node's own metadata said at the start.
    known_topics: KnownTopics,
    /// The logs of all replicas.
    logs: BTreeMap<TopicPartition, OpenLog>,
    /// The logs of the partitions that this node leads.
    slots: FxHashMap<TopicPartition, LogSlot>,
    partitions: Vec<Option<Partition>>,
    watches: Watches,
    setbacks: Setbacks,
    /// Fetches with `read_committed`. They wait for the last stable offset.
    stable_watches: Watches,
    /// Fetches of followers without a session. They wait for the leader's disk only.
    follower_watches: Watches,
    feeds: Feeds,
    cold: ColdReads,
    lookups: Lookups,
    groups: Coordinators<GroupCoordinator>,
    txn_coordinators: TxnCoordinators,
    txn: TxnTraffic,
    leading: Leading,
    resignations: Resignations,
    following: Following,
    /// News for the controller from this step.
    reports: Vec<PartitionReport>,
    damage: Damage,
    pulse: Pulse,
    stopwatch: Stopwatch,
    throttles: Throttles,
    /// Control tokens and what they were for.
    controls: FxHashMap<u64, Control>,
    next_control: u64,
    /// How often frontends have asked.
    asked: u64,
    for_scrapes: ForScrapes,
    metadata: Option<LogSlot>,
    /// The snapshot of the metadata that is on its way to disk.
    snapshot: Option<SnapshotId>,
    /// What waits for another voter's snapshot to be durable, in order: the first of them brought it.
    installing: VecDeque<MetadataWrite>,
    /// Raft's hard state, as a checkpoint may have it: term and vote are the newest, the commit index is the durable one.
    vote: Vote,
    /// The newest commit index. The entries that it covers may still be on their way to the journal.
    commit: u64,
    flushing: bool,
    trimming: bool,
    maintenance: maintenance::Deadlines,
}

/// What waits for a control operation of the journal.
#[derive(Debug, Clone, Copy)]
enum Control {
    Persist {
        sequence: u64,
        commit: u64,
    },
    DeleteRecords {
        asker: Asker,
        partition: TopicPartition,
        start: Offset,
    },
    FollowLogStart {
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
    },
}

impl Shard {
    /// A shard with the logs that recovery found for it.
    #[must_use]
    pub fn new(config: ShardConfig, recovered: Vec<PartitionLog>, vote: Vote) -> Self {
        assert!(
            config.id.0 < config.count,
            "{:?} is no shard of this broker",
            config.id
        );
        let count = u64::from(config.count);
        let first = config.next_log_id + u64::from(config.id.0);
        let mut store = LogStore::new(config.limits, first, count);
        let mut logs = BTreeMap::new();
        let mut metadata = None;
        for log in recovered {
            if log.log_id == chronik_model::LogId::METADATA {
                assert_eq!(
                    config.id,
                    ShardId::METADATA,
                    "one shard hosts the metadata log"
                );
                let slot = store.adopt(log);
                store.configure(slot, metadata_log::config());
                metadata = Some(slot);
            } else if log.failed.as_deref() == Some(DELETION_UNDERWAY) {
                let slot = store.adopt(log);
                store.delete(slot);
            } else {
                logs.insert(log.partition, log);
            }
        }
        Self {
            config,
            store,
            view: None,
            recovered: logs,
            known_topics: KnownTopics::default(),
            slots: FxHashMap::default(),
            partitions: Vec::new(),
            watches: Watches::default(),
            setbacks: Setbacks::default(),
            stable_watches: Watches::default(),
            follower_watches: Watches::default(),
            feeds: Feeds::default(),
            cold: ColdReads::default(),
            lookups: Lookups::default(),
            groups: Coordinators::default(),
            txn_coordinators: TxnCoordinators::default(),
            logs: BTreeMap::new(),
            txn: TxnTraffic::default(),
            leading: Leading::default(),
            resignations: Resignations::default(),
            following: Following::default(),
            reports: Vec::new(),
            damage: Damage::default(),
            pulse: Pulse::default(),
            stopwatch: Stopwatch::default(),
            throttles: Throttles::default(),
            controls: FxHashMap::default(),
            next_control: 0,
            asked: 0,
            for_scrapes: ForScrapes::default(),
            metadata,
            snapshot: None,
            installing: VecDeque::new(),
            vote,
            commit: vote.commit,
            flushing: false,
            trimming: false,
            maintenance: maintenance::Deadlines::default(),
        }
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: ShardInput, out: &mut ShardOutputs) {
        let is_of_clients = matches!(input, ShardInput::Requests(_) | ShardInput::EndTurn);
        if !matches!(input, ShardInput::Lease(_)) {
            self.check_lease(now, out);
        }
        match input {
            ShardInput::Lease(until) => self.take_lease(now, until, out),
            ShardInput::Requests(requests) => {
                self.asked += 1;
                for request in requests {
                    self.request(now, request, out);
                }
            }
            ShardInput::EndTurn => self.store.end_turn(),
            ShardInput::Writing(frame) => self.store.writing(&frame),
            ShardInput::Committed(frame) => self.committed(now, &frame, out),
            ShardInput::JournalFailed(reason) => {
                // The failure may be this shard's own.
                if self.store.offline().is_none() {
                    self.go_offline(&reason, out);
                }
            }
            ShardInput::Disk(done) => self.disk_done(now, done, out),
            ShardInput::View(view, delta) => self.apply_view(now, view, &delta, out),
            ShardInput::Persist(write) => self.persist(write),
            ShardInput::Fetched {
                from,
                number,
                frame,
            } => {
                self.fetched_from(now, (from, number), frame.as_ref(), out);
            }
            ShardInput::Errands(errands) => self.run_errands(now, errands, out),
            ShardInput::Called(number, frame) => self.called(now, number, frame.as_ref(), out),
            ShardInput::Snapshot { id, bytes } => self.write_snapshot(id, bytes),
            ShardInput::TrimMetadata(trim) => self.trim_metadata(&trim),
            ShardInput::Trim(sequence) => {
                self.trimming = true;
                self.store.start_trim(sequence);
            }
            ShardInput::Flush => {
                self.flushing = true;
                self.following.is_stopping = true;
                self.stop_transactions();
                self.stop_errands(out);
                self.maintenance.stop_cleanup();
                self.store.flush_all();
            }
            ShardInput::DiskFull(full) => self.store.set_disk_full(full),
            ShardInput::DiskSlow(slow) => self.following.is_disk_slow = slow,
            ShardInput::RetryWrites => self.store.retry_writes(),
            ShardInput::ProducerIds(ids) => self.take_producer_ids(now, ids),
            ShardInput::Awaits(node_id) => self.look_for_waits(now.mono, node_id, out),
            ShardInput::Tick => {
                self.maintain(now, out);
                self.tick_all_coordinators(now, out);
                self.tick_transactions(now, out);
                self.check_lag(now, out);
                self.release_copies(now.mono, out);
                self.feel_pulse(now, out);
            }
        }
        self.settle(now, out);
        if !is_of_clients {
            self.fetch_from_leaders(now, out);
        }
    }

    /// Whether frames wait for the journal.
    #[must_use]
    pub fn wants_commit(&self) -> bool {
        self.store.wants_commit()
    }

    /// Whether [`ShardInput::EndTurn`] is wanted once the requests of a turn are all in.
    #[must_use]
    pub fn wants_end_turn(&self) -> bool {
        self.store.wants_end_turn()
    }

    /// Takes the frames that wait for the journal.
    pub fn seal(&mut self) -> Vec<SealedFrame> {
        let frames = self.store.seal();
        self.pulse.sealed(frames.len());
        self.stopwatch.sealed(&frames);
        frames
    }

    /// When [`ShardInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let own = self
            .maintenance
            .next()
            .into_iter()
            .chain(self.txn.deadline())
            .chain(self.coordinators_deadline());
        if self.pulse.due.is_none() {
            // No partition has a second replica.
            return own.min();
        }
        let replication = [
            self.pulse.due,
            self.stopwatch.due,
            self.leading.check_at,
            self.resignations.deadline(),
            self.throttles.due,
            self.following.deadline(),
        ];
        own.chain(replication.into_iter().flatten()).min()
    }

    /// Why the directory is offline, if it is.
    #[must_use]
    pub fn offline(&self) -> Option<&str> {
        self.store.offline()
    }

    /// Has batches that do not come from the journal accounted for.
    pub fn account_with(&mut self, keeper: Arc<dyn Keep>) {
        self.store.account_with(keeper);
    }

    /// Bytes that the hot tail may keep from now on.
    pub const fn set_tail_bytes(&mut self, bytes: usize) {
        self.config.limits.tail_bytes = bytes;
        self.store.set_tail_bytes(bytes);
    }

    /// The store, for metrics.
    #[must_use]
    pub const fn store(&self) -> &LogStore {
        &self.store
    }

    /// The logs that recovery found and no metadata has claimed yet.
    pub fn unclaimed(&self) -> impl Iterator<Item = &PartitionLog> {
        self.recovered.values()
    }

    fn request(&mut self, now: Now, request: ShardRequest, out: &mut ShardOutputs) {
        if !request.is_of_produce() {
            self.store.end_run();
        }
        match request {
            ShardRequest::Produce(part) if part.claim.is_some() => self.admit_batch(now, part, out),
            ShardRequest::Produce(part) => self.produce(now, &part, out),
            ShardRequest::Fetch(parts) => self.fetch(now, parts, out),
            ShardRequest::CancelFetch(ticket) => {
                self.watches.cancel(ticket);
                self.stable_watches.cancel(ticket);
                self.follower_watches.cancel(ticket);
                self.feeds.cancel(ticket);
            }
            ShardRequest::EndSession(frontend, connection) => self.feeds.end(frontend, connection),
            ShardRequest::Count(noted) => self.count(&noted),
            ShardRequest::Setbacks(all) => all.into_iter().for_each(|it| self.setbacks.note(it)),
            ShardRequest::Partition {
                asker,
                partition,
                op,
            } => self.operate(now, asker, partition, op, out),
            ShardRequest::Group {
                asker,
                partition,
                request,
                permissions,
            } => self.ask_group(now, (asker, permissions), partition, request, out),
            ShardRequest::Transaction {
                asker,
                partition,
                request,
            } => {
                let asker = (asker, &Permissions::default());
                self.ask_coordinator::<TransactionCoordinator>(
                    now, asker, partition, *request, out,
                );
            }
        }
    }

    /// What follows from any input: replies whose condition holds now, disk operations, trims.
    fn settle(&mut self, now: Now, out: &mut ShardOutputs) {
        self.store.end_run();
        // A load that ends here may append, and so may an errand.
        loop {
            let advanced = self.store.take_advanced();
            if advanced.is_empty() && !(self.txn.is_busy() && self.run_own_errands(now, out)) {
                break;
            }
            for slot in advanced {
                self.advance(now, slot, out);
            }
        }
        self.report_damage(now, out);
        if !self.reports.is_empty() {
            let reports = QuorumInput::Reports(std::mem::take(&mut self.reports));
            out.messages.push(Message::Quorum(reports));
        }
        self.compact(now, out);
        self.answer_trim(out);
        self.watch_disk(now.mono, out);
        out.disk.extend(self.store.take_requests());
    }

    fn feel_pulse(&mut self, now: Now, out: &mut ShardOutputs) {
        if let Some(is_stuck) = self.pulse.look(now.mono, self.store.wants_commit()) {
            out.messages.push(Message::Quorum(QuorumInput::Stuck(
                self.config.id,
                is_stuck,
            )));
        }
    }

    /// The log of a partition that has a replica here.
    fn held_log(&self, slot: LogSlot) -> &PartitionLog {
        self.store.log(slot).expect("a replica has its log")
    }

    fn answer_trim(&mut self, out: &mut ShardOutputs) {
        // Nothing more will be written, and the journal is all that has what the segments lack: nobody is to build a
        // checkpoint on this shard. The machine of the directory hears of the failure itself.
        if self.store.offline().is_some() {
            return;
        }
        // Once another voter's snapshot is durable, the segments of the metadata log go. The last checkpoint must not name them.
        let flushed = self.flushing && self.installing.is_empty() && self.store.is_clean();
        let trimmed =
            self.trimming && matches!(self.store.trim_progress(), Some(TrimProgress::Ready(_)));
        if !flushed && !trimmed {
            return;
        }
        if flushed {
            self.flushing = false;
            self.store.end_flush();
        }
        self.trimming = false;
        let answer = TrimAnswer {
            shard: self.config.id,
            clean: flushed,
            part: CheckpointPart {
                logs: self.checkpoints(),
                vote: (self.config.id == ShardId::METADATA).then_some(self.vote),
                next_log_id: self.store.next_log_id(),
            },
        };
        out.messages
            .push(Message::Directory(DirectoryInput::Answer(answer)));
    }

    /// Recovery points of all logs, those that no metadata has claimed included.
    fn checkpoints(&self) -> Vec<LogCheckpoint> {
        let mut logs = self.store.checkpoints();
        logs.extend(self.recovered.values().map(LogCheckpoint::of));
        logs
    }

    fn control(&mut self, what: Control) -> u64 {
        let token = self.next_control;
        self.next_control += 1;
        self.controls.insert(token, what);
        token
    }
}
