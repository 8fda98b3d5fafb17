//! A shard owns partitions: it appends, reads, and keeps the replies that wait.
//!
//! **Invariant**: a reply waits in the shard of its partition until its condition holds.

mod calls;
mod coordinators;
mod disk;
mod disk_waits;
mod features;
mod feeds;
mod fetch;
mod follower_reads;
mod following;
mod gap;
mod gauges;
mod growth;
mod handover;
mod hold;
mod job_holds;
mod leading;
mod maintenance;
mod metadata;
mod metadata_log;
mod mirror;
mod open_transactions;
mod operations;
mod parked;
mod partition;
mod pulse;
mod pushing;
mod reads;
mod registry;
mod replicas;
mod report;
mod resignation;
mod restore;
mod samples;
mod share_sessions;
mod shares;
mod space;
mod staging;
mod state_calls;
mod stopwatch;
mod teams;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod throttle;
mod tiering;
mod transactions;
mod unconfirmed;
mod usage;
mod wall_clock;

use std::sync::Arc;

use chronik_controller::PartitionReport;
use chronik_memory::{Memory, ShardMemory};
use chronik_messages::{
    Asker, DirectoryInput, KnownTopics, Message, PartitionAnswer, QuorumInput, ShardCall, ShardId,
    ShardInput, ShardReply, ShardRequest, TrimAnswer,
};
use chronik_model::{LogId, Mono, Now};
use chronik_storage::LogStore;
use chronik_storage::checkpoint::{CheckpointPart, LogCheckpoint, Vote};
use chronik_storage::journal::SealedFrame;
use chronik_storage::log::PartitionLog;
use chronik_storage::request::DiskRequest;
use chronik_storage::store::{StoreLimits, TrimProgress};

use calls::Calls;
use coordinators::{CoordinatorRequest, Coordinators};
pub use coordinators::{GroupCursor, ShareCursor, ShareStatus};
use disk::Controls;
pub use disk_waits::DiskWait;
use following::{FetcherId, Following};
pub use gauges::ShardGauges;
use leading::Leading;
use maintenance::Maintenance;
use metadata_log::MetadataLog;
pub use open_transactions::TransactionGauges;
use operations::Lookups;
pub use partition::PartitionStatus;
use pulse::Pulse;
use pushing::Pushes;
use reads::Reads;
use replicas::Replicas;
pub use replicas::Traffic;
use resignation::Resignations;
use share_sessions::ShareSessions;
use shares::Shares;
use state_calls::StateCalls;
use stopwatch::Stopwatch;
use teams::Waiting;
use tiering::Tiering;
use transactions::TxnTraffic;
use unconfirmed::Unconfirmed;
pub use usage::{PRODUCER_RETRY_TIME, UsageCursor};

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

impl ShardConfig {
    fn assert_hosts_metadata(&self) {
        assert_eq!(
            self.id,
            ShardId::METADATA,
            "one shard hosts the metadata log"
        );
    }
}

/// What a shard wants done.
#[derive(Debug, Default)]
pub struct ShardOutputs {
    /// Answers to frontends.
    pub replies: Vec<ShardReply>,
    /// Disk operations, in order.
    pub disk: Vec<DiskRequest>,
    /// Logs whose earlier disk operations have become urgent.
    pub hurried: Vec<LogId>,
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
            Asker::ShardCall(to, number) => {
                self.send_shard_call(to, ShardCall::Answer(number, answer))
            }
            Asker::Frontend(_)
            | Asker::Shard(_)
            | Asker::Quorum
            | Asker::Node(_)
            | Asker::Remote(_)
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

/// The machine that owns a share of the partitions. Each of its parts keeps its own state, and borrows what else it
/// needs. The shard's own methods carry an input from one part to the next.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    replicas: Replicas,
    metadata: MetadataLog,
    reads: Reads,
    unconfirmed: Unconfirmed,
    lookups: Lookups,
    /// When the requests that wait for the disk are looked at next.
    disk_waits_due: Option<Mono>,
    /// When the disk last finished a read for a Fetch.
    last_read_at: Mono,
    coordinators: Coordinators,
    calls: Calls,
    state_calls: StateCalls,
    txn: TxnTraffic,
    leading: Leading,
    pushes: Pushes,
    resignations: Resignations,
    following: Following,
    /// What the node's own metadata said at the start.
    known_topics: KnownTopics,
    /// News for the controller from this step.
    reports: Vec<PartitionReport>,
    pulse: Pulse,
    stopwatch: Stopwatch,
    controls: Controls,
    flushing: bool,
    trimming: bool,
    maintenance: Maintenance,
    tiering: Tiering,
    share_sessions: ShareSessions,
    shares: Shares,
    waiting: Waiting,
}

impl Shard {
    /// A shard with the logs that recovery found for it.
    #[must_use]
    pub fn new(
        config: ShardConfig,
        memory: Arc<Memory>,
        recovered: Vec<PartitionLog>,
        vote: Vote,
    ) -> Self {
        assert!(
            config.id.0 < config.count,
            "{:?} is no shard of this broker",
            config.id
        );
        let count = u64::from(config.count);
        let first = config.next_log_id + u64::from(config.id.0);
        let store = LogStore::new(config.limits, first, count);
        let mut replicas = Replicas::new(store.within(ShardMemory::new(memory, config.id.0)));
        let mut metadata = MetadataLog::new(vote);
        for log in recovered {
            if log.log_id == LogId::METADATA {
                config.assert_hosts_metadata();
                metadata.recover(&mut replicas.store, log);
            } else {
                replicas.recover(log);
            }
        }
        Self {
            config,
            replicas,
            metadata,
            reads: Reads::default(),
            unconfirmed: Unconfirmed::default(),
            lookups: Lookups::default(),
            disk_waits_due: None,
            last_read_at: Mono(0),
            coordinators: Coordinators::default(),
            calls: Calls::new(&config),
            state_calls: StateCalls::default(),
            txn: TxnTraffic::default(),
            leading: Leading::default(),
            pushes: Pushes::default(),
            resignations: Resignations::default(),
            following: Following::default(),
            known_topics: KnownTopics::default(),
            reports: Vec::new(),
            pulse: Pulse::default(),
            stopwatch: Stopwatch::default(),
            controls: Controls::default(),
            flushing: false,
            trimming: false,
            maintenance: Maintenance::default(),
            tiering: Tiering::default(),
            share_sessions: ShareSessions::default(),
            shares: Shares::default(),
            waiting: Waiting::default(),
        }
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: ShardInput, out: &mut ShardOutputs) {
        let is_of_clients = matches!(input, ShardInput::Requests(_) | ShardInput::EndTurn);
        let is_within_turn = matches!(input, ShardInput::Requests(_));
        self.tell_store_the_time(now);
        if !matches!(input, ShardInput::Lease(_)) {
            self.check_lease(now, out);
        }
        match input {
            ShardInput::Lease(until) => self.take_lease(now, until, out),
            ShardInput::Requests(requests) => self.take_requests(now, requests, out),
            ShardInput::EndTurn => self.replicas.store.end_turn(),
            ShardInput::Writing(frame) => self.replicas.show_writing(frame),
            ShardInput::Committed(frame) => self.committed(now, &frame, out),
            // The failure may be this shard's own.
            ShardInput::JournalFailed(_) if self.offline().is_some() => {}
            ShardInput::JournalFailed(reason) => self.go_offline(&reason, out),
            ShardInput::Disk(done) => self.disk_done(now, done, out),
            ShardInput::View(view, delta) => self.apply_view(now, view, &delta, out),
            ShardInput::Persist(write) => {
                self.config.assert_hosts_metadata();
                self.metadata
                    .persist(&mut self.replicas.store, &mut self.controls, write);
            }
            ShardInput::Fetched { from, kind, frame } => {
                let id = FetcherId { leader: from, kind };
                self.take_fetch_answer(now, id, frame.as_ref(), out);
            }
            ShardInput::Pushed(from, frame) => self.take_push(from, frame.as_ref(), out),
            ShardInput::ShardCalls(shard_calls) => self.run_shard_calls(now, shard_calls, out),
            ShardInput::Called(number, frame) => self.called(now, number, frame.as_ref(), out),
            ShardInput::Snapshot { id, bytes } => {
                self.metadata
                    .write_snapshot(&mut self.replicas.store, id, bytes);
            }
            ShardInput::TrimMetadata(trim) => self.metadata.trim(&mut self.replicas.store, &trim),
            ShardInput::Trim(sequence) => {
                self.trimming = true;
                self.replicas.store.start_trim(sequence);
            }
            ShardInput::HandOver => self.depart(now.mono, out),
            ShardInput::Flush => self.flush(out),
            ShardInput::FreeSpace(free) => self.see_free_space(now.mono, free),
            ShardInput::Room(bytes) => self.see_room(bytes),
            ShardInput::PauseCopies(pauses) => self.following.pauses_copies = pauses,
            ShardInput::JournalLoad(load) => self.set_journal_load(load),
            ShardInput::RetryWrites => self.replicas.store.retry_writes(),
            ShardInput::ProducerIds(ids) => self.coordinators.take_producer_ids(now, ids),
            ShardInput::Awaits(id) => self.leading.look_for_waits(now, &self.replicas, id, out),
            ShardInput::Tier(input) => self.step_tiering(now, *input, out),
            ShardInput::Memory => self.look_at_memory(now),
            ShardInput::Tick => self.tick(now, out),
        }
        self.settle(now, out);
        while !is_within_turn && self.shares.has_unwritten() {
            self.with_shares(now, out, Shares::end_turn);
            self.settle(now, out);
        }
        (self.pushes).send(now.mono, &mut self.replicas, &self.reads.throttles, out);
        let store = &self.replicas.store;
        store.memory().note(store.usage());
        if !is_of_clients {
            self.following
                .send_to_leaders(now, &self.config, &self.replicas, out);
        }
    }

    /// Whether frames wait for the journal.
    #[must_use]
    pub fn wants_commit(&self) -> bool {
        self.replicas.store.wants_commit()
    }

    /// Whether [`ShardInput::EndTurn`] is wanted once the requests of a turn are all in.
    #[must_use]
    pub fn wants_end_turn(&self) -> bool {
        self.replicas.store.wants_end_turn() || self.shares.has_unwritten()
    }

    /// Takes the frames that wait for the journal.
    pub fn seal(&mut self) -> Vec<SealedFrame> {
        let frames = self.replicas.store.seal();
        self.pulse.sealed(frames.len());
        self.stopwatch.sealed(&frames);
        frames
    }

    /// Whether a reply to a share group's member waits for its locks to be stored. It holds its records until they are, or
    /// until that times out, neither of which needs memory.
    #[must_use]
    pub fn awaits_locks(&self) -> bool {
        self.shares.awaits_locks()
    }

    /// When [`ShardInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let own = self
            .maintenance
            .next()
            .into_iter()
            .chain(self.replicas.store.memory().deadline())
            .chain(self.tiering.deadline())
            .chain(self.txn.deadline())
            .chain(self.shares.deadline())
            .chain(self.state_calls.tries.deadline())
            .chain(self.coordinators.starts().deadline())
            .chain(self.pushes.due)
            .chain(self.disk_waits_due)
            .chain(self.unconfirmed.deadline())
            .chain(self.coordinators.deadline());
        if self.pulse.due.is_none() {
            // No partition has a second replica.
            return own.min();
        }
        let replication = [
            self.pulse.due,
            self.stopwatch.due,
            self.leading.check_at,
            self.resignations.deadline(),
            self.reads.throttles.due,
            self.following.deadline(),
        ];
        own.chain(replication.into_iter().flatten()).min()
    }

    /// Why the directory is offline, if it is.
    #[must_use]
    pub fn offline(&self) -> Option<&str> {
        self.replicas.store.offline()
    }

    /// The store, for metrics.
    #[must_use]
    pub const fn store(&self) -> &LogStore {
        &self.replicas.store
    }

    /// The logs that recovery found and no metadata has claimed yet.
    pub fn unclaimed(&self) -> impl Iterator<Item = &PartitionLog> {
        self.replicas.unclaimed()
    }

    fn tell_store_the_time(&mut self, now: Now) {
        self.replicas.rack_counts.now = now.mono;
        self.replicas.store.review_memory(now.mono);
        let expiry_ms = self.maintenance.clock.peek(now, &self.replicas);
        self.replicas.store.set_time(now.with_earliest(expiry_ms));
    }

    fn request(&mut self, now: Now, request: ShardRequest, out: &mut ShardOutputs) {
        if !request.is_of_produce() {
            self.replicas.store.end_run();
        }
        match request {
            ShardRequest::Produce(part) if part.transaction.is_some() => {
                self.admit_batch(now, part, out)
            }
            ShardRequest::Produce(part) => self.replicas.produce(now, &part, out),
            ShardRequest::InFlight(partition, bytes) => {
                self.replicas.keep_in_flight(partition, bytes)
            }
            ShardRequest::Fetch(parts) => {
                if let Some(parts) = self.unconfirmed.hold(now.mono, &self.replicas, parts) {
                    self.fetch(now, parts, out);
                }
            }
            ShardRequest::CancelFetch(ticket) => {
                self.unconfirmed.cancel(ticket);
                self.reads.cancel(ticket);
            }
            ShardRequest::Report(ticket, report) => self.take_report(now, ticket, &report, out),
            ShardRequest::EndSession(frontend, connection) => {
                self.pushes.close(frontend, connection);
                self.reads.end_session(frontend, connection);
                self.tiering
                    .end_session(&self.replicas, frontend, connection, out);
            }
            ShardRequest::Share(request) => {
                self.with_shares(now, out, move |it, cx| it.request(*request, cx));
            }
            ShardRequest::ShareSession(request) => self.share_sessions.request(*request, out),
            ShardRequest::Count(noted) => self.replicas.count(&noted),
            ShardRequest::RackBytes(ticket) => self.tell_rack_bytes(ticket, out),
            ShardRequest::Setbacks(all) => {
                let setbacks = self.replicas.setbacks();
                all.into_iter().for_each(|it| setbacks.note(it));
            }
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
            } => {
                let request = CoordinatorRequest {
                    asker,
                    permissions,
                    partition,
                    request,
                };
                self.ask_group(now, request, out);
            }
            ShardRequest::Transaction {
                asker,
                partition,
                request,
                permissions,
            } => {
                (self.coordinate(out)).ask_transaction(now, asker, partition, request, permissions)
            }
            ShardRequest::ShareState(asker, partition, request) => self
                .coordinate(out)
                .ask_share_state(now, asker, partition, request),
        }
    }

    /// What follows from any input: replies whose condition holds now, disk operations, trims.
    fn settle(&mut self, now: Now, out: &mut ShardOutputs) {
        self.replicas.store.end_run();
        self.expire_disk_waits(now.mono, out);
        // A load that ends here may append, and so may a shard call.
        loop {
            let advanced = self.replicas.store.take_advanced();
            if advanced.is_empty()
                && !(self.shares.has_work() && self.with_shares(now, out, Shares::settle))
                && !(self.has_calls() && self.run_own_calls(now, out))
            {
                break;
            }
            for slot in advanced {
                self.advance(now, slot, out);
            }
        }
        if self.unconfirmed.deadline().is_some() {
            for fetch in self.unconfirmed.release(now.mono, &self.replicas) {
                self.fetch(now, fetch, out);
            }
        }
        if self.tiering.has_transfers() {
            self.with_tiering(now, out, Tiering::settle);
        }
        self.replicas.finish_copied(now.mono);
        self.report_damage(now, out);
        self.report_departure(out);
        if !self.reports.is_empty() {
            let reports = QuorumInput::Reports(std::mem::take(&mut self.reports));
            out.messages.push(Message::Quorum(reports));
        }
        let has_lease = self.resignations.has_lease(now.mono);
        self.maintenance
            .compact(now, has_lease, &mut self.replicas, out);
        self.answer_trim(out);
        self.time_disk_waits(now.mono);
        self.stopwatch
            .watch_disk(now.mono, &self.replicas, self.config.id, out);
        let requests = self.replicas.store.take_requests();
        if !requests.is_empty() {
            out.disk.extend(requests);
        }
        let hurried = self.replicas.store.take_hurried();
        if !hurried.is_empty() {
            out.hurried.extend(hurried);
        }
    }

    fn look_at_memory(&mut self, now: Now) {
        self.replicas.store.evict_from_memory();
        self.maintenance.look_at_memory(now.mono);
        self.shares.look_at_memory(self.replicas.store.memory());
    }

    fn tick(&mut self, now: Now, out: &mut ShardOutputs) {
        self.replicas.store.evict_from_memory();
        for partition in self.maintenance.maintain(now, &mut self.replicas, out) {
            self.wake_followers(partition, out);
        }
        self.coordinate(out).tick(now);
        self.tick_transactions(now, out);
        self.shares.tick(now.mono, out);
        (self.shares).watch(now.mono, &self.replicas, &mut self.state_calls);
        self.state_calls.tries.wake(now.mono);
        self.coordinators.starts_mut().wake(now.mono);
        self.with_tiering(now, out, Tiering::tick);
        self.maintenance.jobs.send(now.mono, &mut self.state_calls);
        for partition in self.following.new_replicas.take_due(now.mono) {
            let view = Arc::clone(self.replicas.view());
            if view.image.partition(partition).is_some() && !self.following.is_stopping {
                self.take_role(now, &view, partition, out);
            }
        }
        self.check_lag(now, out);
        for partition in self.reads.throttles.release(now.mono) {
            self.wake_followers(partition, out);
        }
        self.feel_pulse(now, out);
    }

    fn flush(&mut self, out: &mut ShardOutputs) {
        self.flushing = true;
        self.waiting = Waiting::default();
        self.following.is_stopping = true;
        self.stop_transactions(out);
        self.maintenance.stop_cleanup();
        self.replicas.store.flush_all();
    }

    fn feel_pulse(&mut self, now: Now, out: &mut ShardOutputs) {
        let awaited = self.replicas.store.oldest_awaited();
        if let Some(is_stuck) = self.pulse.look(now.mono, self.wants_commit(), awaited) {
            self.replicas.store.set_hanging(is_stuck);
            let stuck = QuorumInput::Stuck(self.config.id, is_stuck);
            out.messages.push(Message::Quorum(stuck));
        }
    }

    fn answer_trim(&mut self, out: &mut ShardOutputs) {
        // Nothing more will be written, and the journal is all that has what the segments lack: nobody is to build a
        // checkpoint on this shard. The machine of the directory hears of the failure itself.
        let store = &mut self.replicas.store;
        if store.offline().is_some() {
            return;
        }
        // Once another voter's snapshot is durable, the segments of the metadata log go. The last checkpoint must not name them.
        let flushed = self.flushing && !self.metadata.is_installing() && store.is_clean();
        let trimmed =
            self.trimming && matches!(store.trim_progress(), Some(TrimProgress::Ready(_)));
        if !flushed && !trimmed {
            return;
        }
        if flushed {
            self.flushing = false;
            store.end_flush();
        }
        self.trimming = false;
        let mut logs = store.checkpoints();
        // Logs that no metadata has claimed keep their recovery points, too.
        logs.extend(self.unclaimed().map(LogCheckpoint::of));
        let answer = TrimAnswer {
            shard: self.config.id,
            clean: flushed,
            part: CheckpointPart {
                logs,
                vote: (self.config.id == ShardId::METADATA).then_some(self.metadata.vote()),
                next_log_id: self.replicas.store.next_log_id(),
            },
        };
        out.messages
            .push(Message::Directory(DirectoryInput::Answer(answer)));
    }
}
