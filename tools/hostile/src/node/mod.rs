//! A whole broker without shell: its machines, one queue between them, a disk in memory. Everything
//! that follows from an input happens before the next one.

mod disk;
mod journal;
mod start;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::{ErrorCode, Mono, Now, Offset, TopicPartition};
use chronik_node::{
    Client, ClusterView, ConnectionId, Directory, DirectoryInput, Frontend, FrontendInput,
    FrontendOutput, Message, Order, PartitionAnswer, PeersInput, Quorum, QuorumInput, ReplyPieces,
    Shard, ShardId, ShardInput, ShardOutputs, ShardReply,
};
use chronik_storage::request::{DiskDone, DiskRequest};

pub use disk::MemoryDisk;
use journal::Journal;
pub use start::{DIRECTORY_ID, JOURNAL_FILES, shape};

/// More steps than anything that a client asks for can need.
const MOST_STEPS: usize = 2_000_000;
/// What passes with every step.
const STEP_NS: u64 = 1_000;

/// What a connection was told.
#[derive(Debug)]
pub enum Told {
    /// A whole reply.
    Reply(ConnectionId, ReplyPieces),
    /// It was closed, for this reason.
    Closed(ConnectionId, String),
}

/// A broker whose machines finish with one input before they get the next.
#[derive(Debug)]
pub struct Node {
    quorum: Quorum,
    directory: Directory,
    shards: Vec<Shard>,
    frontend: Option<Frontend>,
    journal: Journal,
    disk: MemoryDisk,
    /// Messages that wait for their machines, in order.
    queue: VecDeque<Message>,
    view: Option<Arc<ClusterView>>,
    mono: Mono,
    told: Vec<Told>,
    /// Why the broker would have stopped.
    fatal: Option<String>,
    next_connection: u32,
}

impl Node {
    /// What time it is.
    #[must_use]
    pub fn now(&self) -> Now {
        let passed = i64::try_from(self.mono.0 / 1_000_000).unwrap_or(0);
        Now::new(self.mono, 1_700_000_000_000 + passed)
    }

    /// A new connection. The first keeps its place for ever; the others use a few places in turn.
    pub fn connect(&mut self) -> ConnectionId {
        let number = self.next_connection;
        self.next_connection += 1;
        let id = match number.checked_sub(1) {
            None => ConnectionId {
                index: 0,
                generation: 0,
            },
            Some(other) => ConnectionId {
                index: 1 + other % PLACES,
                generation: other / PLACES,
            },
        };
        let client = Client::anonymous(0, "127.0.0.1");
        self.step_frontend(FrontendInput::Connected(id, client));
        id
    }

    /// The client hangs up.
    pub fn hang_up(&mut self, id: ConnectionId) {
        self.step_frontend(FrontendInput::Closed(id));
    }

    /// Hands a frame in, and lets everything happen that follows from it but the passing of time.
    ///
    /// # Errors
    /// The broker would have stopped, or does not come to rest.
    pub fn frame(&mut self, id: ConnectionId, frame: Bytes) -> Result<(), String> {
        self.step_frontend(FrontendInput::Frame(id, frame));
        self.settle()
    }

    /// Lets time pass, with everything that falls due in it.
    ///
    /// # Errors
    /// As [`Self::frame`].
    pub fn pass(&mut self, ms: i64) -> Result<(), String> {
        let end = self.mono.plus_ms(ms);
        for _ in 0..MOST_STEPS {
            let due = self.deadline().filter(|due| *due <= end);
            let Some(due) = due else {
                self.mono = self.mono.max(end);
                return self.settle();
            };
            self.mono = self.mono.max(due);
            self.step_frontend(FrontendInput::Tick);
            self.queue.push_back(Message::Quorum(QuorumInput::Tick));
            let tick = Message::Directory(DirectoryInput::Tick);
            self.queue.push_back(tick);
            for shard in 0..self.shards.len() {
                self.step_shard(shard, ShardInput::Tick);
            }
            self.settle()?;
        }
        Err("time does not pass: deadlines are never met".to_owned())
    }

    /// What connections were told since the last call.
    pub fn take_told(&mut self) -> Vec<Told> {
        std::mem::take(&mut self.told)
    }

    /// The process is killed: what is left of it.
    #[must_use]
    pub fn into_disk(self) -> MemoryDisk {
        self.disk
    }

    /// Metadata as the frontend has it.
    #[must_use]
    pub const fn view(&self) -> Option<&Arc<ClusterView>> {
        self.view.as_ref()
    }

    /// The end of a partition's log, if there is a usable one.
    #[must_use]
    pub fn log_end(&self, partition: TopicPartition) -> Option<Offset> {
        let found = self
            .shards
            .iter()
            .find_map(|it| it.committed_log(partition));
        found.map(|(log, _)| log.log_end)
    }

    fn deadline(&self) -> Option<Mono> {
        let frontend = self.frontend.as_ref().and_then(Frontend::deadline);
        let shards = self.shards.iter().filter_map(Shard::deadline);
        let others = [frontend, self.quorum.deadline(), self.directory.deadline()];
        shards.chain(others.into_iter().flatten()).min()
    }

    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..MOST_STEPS {
            if let Some(reason) = self.fatal.take() {
                return Err(reason);
            }
            match self.queue.pop_front() {
                Some(message) => self.happen(message),
                None if self.wants_commit() => self.commit()?,
                None => return Ok(()),
            }
        }
        Err("the broker does not come to rest".to_owned())
    }

    fn wants_commit(&self) -> bool {
        self.journal.is_stuck() || self.shards.iter().any(Shard::wants_commit)
    }

    fn happen(&mut self, message: Message) {
        self.mono = Mono(self.mono.0 + STEP_NS);
        let (now, mut out) = (self.now(), Vec::new());
        match message {
            Message::Shard(shard, input) => self.step_shard(usize::from(shard.0), input),
            Message::Frontend(_, input) => self.step_frontend(input),
            Message::Status(..) | Message::Tier(_) | Message::Remote(_) | Message::Staging(_) => {}
            Message::Suspect(node_id) => self.step_frontend(FrontendInput::Suspect(node_id)),
            Message::Published(view) => {
                self.view = Some(Arc::clone(&view));
                self.step_frontend(FrontendInput::View(view));
            }
            Message::Quorum(input) => self.quorum.step(now, input, &mut out),
            Message::Directory(input) => self.directory.step(now, input, &mut out),
            // Damaged metadata may name another leader, which never answers.
            Message::Peers(
                PeersInput::Fetch { .. } | PeersInput::Report { .. } | PeersInput::Call { .. },
            ) => {}
            Message::Peers(input) => panic!("a broker without peers has {input:?}"),
            Message::Process(order) => self.obey(order),
        }
        self.queue.extend(out);
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Serve => {}
            Order::Write(write) => {
                let written = write.carry_out(&mut self.disk);
                let written = DirectoryInput::Written(written.map_err(|error| error.to_string()));
                self.queue.push_back(Message::Directory(written));
            }
            // This directory has no `meta.properties`.
            Order::Mark(_) => self
                .queue
                .push_back(Message::Quorum(QuorumInput::Marked(Ok(())))),
            Order::TrimJournal(start) => self.journal.trim(start),
            Order::Tell(..) => {}
            Order::Halt(reason) | Order::Retire(reason) => {
                self.fail(format!("the broker stops: {reason}"))
            }
            Order::AbandonJournal(reason) => {
                self.fail(format!("the directory went offline: {reason}"));
            }
            Order::Drain | Order::EndFrontends | Order::EndJournal | Order::End { .. } => {
                unreachable!("nobody asks for a stop")
            }
        }
    }

    fn fail(&mut self, reason: String) {
        self.fatal.get_or_insert(reason);
    }

    fn commit(&mut self) -> Result<(), String> {
        let told = self.journal.commit(&mut self.shards, &mut self.disk)?;
        for (shard, input) in told {
            self.step_shard(shard, input);
        }
        if let Some(start) = self.journal.wanted_trim() {
            let wanted = DirectoryInput::TrimWanted(start);
            self.queue.push_back(Message::Directory(wanted));
        }
        Ok(())
    }

    fn step_shard(&mut self, index: usize, input: ShardInput) {
        let now = self.now();
        let Some(shard) = self.shards.get_mut(index) else {
            return;
        };
        let mut out = ShardOutputs::default();
        shard.step(now, input, &mut out);
        if !out.replies.is_empty() {
            let replies = FrontendInput::Shard(out.replies);
            let message = Message::Frontend(start::FRONTEND, replies);
            self.queue.push_back(message);
        }
        self.queue.extend(out.messages);
        for DiskRequest { token, op, .. } in out.disk {
            let result = self.disk.carry_out(&op);
            self.tell_shard(index, ShardInput::Disk(DiskDone { token, result }));
        }
    }

    fn tell_shard(&mut self, index: usize, input: ShardInput) {
        let shard = ShardId(u16::try_from(index).unwrap_or(u16::MAX));
        self.queue.push_back(Message::Shard(shard, input));
    }

    fn step_frontend(&mut self, input: FrontendInput) {
        let now = self.now();
        let Some(frontend) = &mut self.frontend else {
            return;
        };
        let mut out = Vec::new();
        frontend.step(now, input, &mut out);
        frontend.take_observations().for_each(drop);
        let mut asked: Vec<usize> = Vec::new();
        for output in out {
            self.frontend_output(output, &mut asked);
        }
        for shard in asked {
            self.tell_shard(shard, ShardInput::EndTurn);
        }
    }

    fn frontend_output(&mut self, output: FrontendOutput, asked: &mut Vec<usize>) {
        match output {
            FrontendOutput::Send(id, pieces) => self.told.push(Told::Reply(id, pieces)),
            FrontendOutput::Close(id, reason) => {
                self.told.push(Told::Closed(id, reason.to_string()));
                let closed = FrontendInput::Closed(id);
                let message = Message::Frontend(start::FRONTEND, closed);
                self.queue.push_back(message);
            }
            FrontendOutput::Resume(_) => {}
            FrontendOutput::Shard(shard, request) => {
                let shard = usize::from(shard.0);
                self.tell_shard(shard, ShardInput::Requests(vec![request]));
                if !asked.contains(&shard) {
                    asked.push(shard);
                }
            }
            FrontendOutput::Quorum(input) => self.queue.push_back(Message::Quorum(input)),
            // Nothing is logged here.
            FrontendOutput::Audit(_) | FrontendOutput::Loggers(_) | FrontendOutput::Notice(..) => {}
            FrontendOutput::Directory(_) => unreachable!("nobody asks for a stop"),
            FrontendOutput::Tunnel(..) => panic!("no listener forwards here"),
            FrontendOutput::Stage(_) => panic!("no topic is staged here"),
            FrontendOutput::Volume(ticket)
            | FrontendOutput::Status(ticket, _)
            | FrontendOutput::Registry(ticket, _)
            | FrontendOutput::Schemas(ticket, _)
            | FrontendOutput::Search(ticket, _) => {
                let answer = PartitionAnswer::Failed(ErrorCode::KafkaStorageError);
                let reply = ShardReply::Partition { ticket, answer };
                let input = FrontendInput::Shard(vec![reply]);
                let message = Message::Frontend(start::FRONTEND, input);
                self.queue.push_back(message);
            }
        }
    }
}

/// Places of connections other than the first.
const PLACES: u32 = 32;
