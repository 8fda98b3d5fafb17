//! An event loop: accepts, reads, steps its frontend and the shards, writes.
//!
//! Everything that one turn has to say to a connection leaves with one write at the end of the turn;
//! writability is asked for only when the socket takes no more.
//!
//! Invariants:
//! - The loop never sleeps on work: requests that wait for a shard, a shard whose turn has not ended, or replies
//!   that wait for their write make the next turn begin at once.
//! - Nothing here writes to the disk. The loop's thread does that in `standby.rs`, where another one can take its place.
//! - The frontend is never stepped from within its own step. What an output leads to waits in `inputs`.
//! - A request is handled with metadata that is at least as new as any that its client can have been told.

mod accept;
mod connection;
mod encrypted;
mod end_of_turn;
mod handshakes;
mod logins;
mod memory;
pub(crate) mod output;
mod quotas;
mod reading;
pub(crate) mod receive;
mod requests;
mod shards;
mod standby;
mod tunnels;
pub(crate) mod undelivered;

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use chronik_disk::filesystem::{free_bytes, total_bytes};
use chronik_http::ClientQuestion;
use chronik_metrics::LoopCounters;
use chronik_model::{ErrorCode, Mono, Now};
use chronik_node::{
    CloseReason, ConnectionId, Frontend, FrontendInput, FrontendOutput, Message, Notice,
    PartitionAnswer, ShardInput, ShardReply, ShardRequest, VolumeBytes,
};
use chronik_runtime::log;
use chronik_settings::Room;
use mio::event::Event;
use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token};

use crate::hub::{Hub, LoopHandle, LoopMessage, OwnWrites};
use crate::links::fetcher::Fetcher;
use crate::logging;
use connection::Connection;
use handshakes::{FIRST_HANDSHAKE, Handshakes};
use tunnels::{FIRST_TUNNEL, Tunnels};

const WAKER: Token = Token(usize::MAX);
const FETCHER: Token = Token(usize::MAX - 1);
/// Tokens from here on are listeners, those below tunnels, handshakes and connections.
const FIRST_LISTENER: usize = usize::MAX / 2;
/// Sockets that one turn hears of.
const EVENTS_PER_TURN: usize = 1024;
/// Bytes of one read.
const READ_BYTES: usize = 64 << 10;
/// What was read of several connections is handed over together.
const SCRATCH_BYTES: usize = 2 * READ_BYTES;

/// The loop's place among the others, and the limits of its connections.
#[derive(Debug)]
pub(crate) struct LoopConfig {
    pub(crate) index: usize,
    pub(crate) loop_count: usize,
    /// The listener that followers fetch from.
    pub(crate) broker_listener: Option<usize>,
    pub(crate) max_frame_bytes: u32,
    /// Connections that there are files for, on all loops.
    pub(crate) max_connections: usize,
    pub(crate) room: Room,
    pub(crate) idle: Option<Duration>,
    pub(crate) data_dir: PathBuf,
}

/// A share of the connections, which its own thread serves, or else its standby.
pub(crate) struct EventLoop {
    config: LoopConfig,
    hub: Arc<Hub>,
    handle: Arc<LoopHandle>,
    poll: Poll,
    /// Sockets, each with the index of its listener.
    listeners: Vec<(usize, TcpListener)>,
    frontend: Frontend,
    /// The links to other leaders, in the first loop of a cluster's node.
    fetcher: Option<Fetcher>,
    /// Which of the published views the frontend has.
    view: u64,
    connections: Vec<Option<Connection>>,
    /// Empty places in `connections`.
    free: Vec<u32>,
    tunnels: Tunnels,
    handshakes: Handshakes,
    /// Counts connections, so that a late reply never reaches the next one in the same place.
    generation: u32,
    /// The loop that gets the next accepted connection.
    next_loop: usize,
    /// Where sockets are read to. Small requests are slices of it until their shard has copied them.
    scratch: BytesMut,
    /// Connections with output of this turn.
    dirty: Vec<u32>,
    /// Connections that have more to read than this turn took.
    unread: VecDeque<ConnectionId>,
    /// Shards that were stepped this turn, and may have something for the journal.
    touched: Vec<bool>,
    /// Requests that are handed over together, by shard.
    asks: Vec<Vec<ShardRequest>>,
    /// Requests that shards got this turn.
    asked: usize,
    /// Empty, with memory that is used again: messages of others, and what a step leads to.
    messages: Vec<LoopMessage>,
    inputs: VecDeque<FrontendInput>,
    outputs: Vec<FrontendOutput>,
    replies: Vec<ShardReply>,
    counters: Arc<LoopCounters>,
    /// When to look for idle connections.
    next_sweep: Mono,
    /// When to accept once more, after a failure.
    accept_again: Option<Mono>,
    /// When the turn before this one ended.
    last_turn: Mono,
    /// When the turn before this one began.
    last_begin: Mono,
    /// The server stops: no request is read, and those in flight are still answered.
    draining: bool,
    stopped: bool,
}

impl EventLoop {
    pub(crate) fn new(
        config: LoopConfig,
        poll: Poll,
        handle: Arc<LoopHandle>,
        hub: Arc<Hub>,
        frontend: Frontend,
        counters: Arc<LoopCounters>,
    ) -> Self {
        let (shard_count, now) = (hub.shard_count(), hub.clock.mono());
        Self {
            config,
            hub,
            handle,
            poll,
            listeners: Vec::new(),
            frontend,
            fetcher: None,
            view: 0,
            connections: Vec::new(),
            free: Vec::new(),
            tunnels: Tunnels::default(),
            handshakes: Handshakes::default(),
            generation: 0,
            next_loop: 0,
            scratch: BytesMut::with_capacity(SCRATCH_BYTES),
            dirty: Vec::new(),
            unread: VecDeque::new(),
            touched: vec![false; shard_count],
            asks: std::iter::repeat_with(Vec::new).take(shard_count).collect(),
            asked: 0,
            messages: Vec::new(),
            inputs: VecDeque::new(),
            outputs: Vec::new(),
            replies: Vec::new(),
            counters,
            next_sweep: Mono(0),
            accept_again: None,
            last_turn: now,
            last_begin: now,
            draining: false,
            stopped: false,
        }
    }

    /// The side that other threads see.
    pub(crate) fn handle(&self) -> Arc<LoopHandle> {
        Arc::clone(&self.handle)
    }

    /// Makes the waker of a loop's poll.
    pub(crate) fn waker(poll: &Poll) -> io::Result<mio::Waker> {
        mio::Waker::new(poll.registry(), WAKER)
    }

    /// Accepts connections from these sockets, each with the index of its listener, and deals them to all loops in turn.
    pub(crate) fn listen(&mut self, sockets: Vec<(usize, TcpListener)>) -> io::Result<()> {
        for (place, (listener, mut socket)) in sockets.into_iter().enumerate() {
            let token = Token(FIRST_LISTENER + place);
            self.poll
                .registry()
                .register(&mut socket, token, Interest::READABLE)?;
            self.listeners.push((listener, socket));
        }
        Ok(())
    }

    /// Serves the links to other leaders too.
    pub(crate) fn fetch_with(&mut self, fetcher: Fetcher) -> io::Result<()> {
        fetcher.register(self.poll.registry(), FETCHER)?;
        self.fetcher = Some(fetcher);
        Ok(())
    }

    /// Sleeps until there is work, and handles what has come. [`EventLoop::end_requests`] follows.
    fn begin_turn(&mut self, events: &mut Events, writes: OwnWrites<'_>) -> Now {
        self.wait(events);
        let now = self.hub.clock.now();
        self.handle_events(now, events, writes);
        now
    }

    fn wait(&mut self, events: &mut Events) {
        let timeout = self.timeout();
        self.counters.parking(self.last_turn);
        self.handle.liveness.rest();
        match self.poll.poll(events, timeout) {
            Ok(()) => {}
            // After a pause of the process, the links are read before their timers fire.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                self.fetcher.iter_mut().for_each(|it| it.is_ready = true);
            }
            Err(error) => {
                log!(ERROR, %error, "an event loop can not wait for its sockets");
                self.stopped = true;
            }
        }
    }

    /// Handles messages, sockets and timers.
    fn handle_events(&mut self, now: Now, events: &Events, writes: OwnWrites<'_>) {
        self.counters.woke(now.mono);
        self.handle.liveness.work();
        // Messages come first: a reply frees room on its connection, which may then be read in this turn.
        self.take_messages(now);
        for event in events {
            match event.token() {
                WAKER => {}
                FETCHER => self.fetcher.iter_mut().for_each(|it| it.is_ready = true),
                Token(token) if token >= FIRST_LISTENER => self.accept(now, token - FIRST_LISTENER),
                Token(token) if token >= FIRST_TUNNEL => {
                    self.tunnels.ready(token - FIRST_TUNNEL, event)
                }
                Token(token) if token >= FIRST_HANDSHAKE => {
                    self.handshakes.ready(token - FIRST_HANDSHAKE)
                }
                Token(token) => self.ready(now, token, event),
            }
        }
        self.read_the_unread(now);
        if self
            .fetcher
            .as_mut()
            .is_some_and(|it| it.read(now.mono, writes))
        {
            self.touched.fill(true);
        }
        self.timers(now);
    }

    /// What may wait until the replies of the turn have left.
    fn finish_turn(&mut self, now: Now) {
        if !self.handshakes.is_empty() {
            // Last, because a handshake takes much CPU, and no reply should wait for it.
            self.serve_handshakes(now);
            self.flush_dirty(now);
        }
        self.last_turn = self.hub.clock.mono();
        self.last_begin = now.mono;
        assert!(
            self.inputs.is_empty() && self.outputs.is_empty() && self.replies.is_empty(),
            "a step has left work behind"
        );
    }

    fn take_messages(&mut self, now: Now) {
        let mut messages = std::mem::take(&mut self.messages);
        self.handle.take(&mut messages);
        for message in messages.drain(..) {
            self.message(now, message);
        }
        self.messages = messages;
    }

    /// Whether the end of the last turn has made work for another, as closing a connection does.
    fn has_work(&self) -> bool {
        !self.unread.is_empty()
            || !self.dirty.is_empty()
            || self.touched.contains(&true)
            || self.asks.iter().any(|asks| !asks.is_empty())
    }

    /// How long the loop may sleep; `None` for no limit.
    fn timeout(&mut self) -> Option<Duration> {
        let links = self.fetcher.as_mut().and_then(Fetcher::rest);
        // `may_sleep` comes before the deadlines are read: a thread that moves one afterwards wakes the loop.
        if self.has_work() || !self.handle.may_sleep() {
            return Some(Duration::ZERO);
        }
        let shards = self.hub.deadline(self.config.index, self.config.loop_count);
        let has_connections = self.connections.len() > self.free.len();
        let sweep = (self.config.idle.is_some() && has_connections).then_some(self.next_sweep);
        let deadlines = [
            links,
            self.frontend.deadline(),
            shards,
            sweep,
            self.accept_again,
            self.tunnels.deadline(),
            self.handshakes.deadline(),
        ];
        let soonest = deadlines.into_iter().flatten().min()?;
        // Rounded up, so that the loop does not wake before the deadline and go round in vain.
        let wait = soonest.since(self.last_turn) + Duration::from_micros(999);
        Some(Duration::from_millis(
            u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
        ))
    }

    fn message(&mut self, now: Now, message: LoopMessage) {
        match message {
            LoopMessage::Frontend(input) => self.step(now, input),
            LoopMessage::Accepted(accepted) => self.adopt(now, accepted),
            LoopMessage::Inside(stream, client) => self.adopt_inside(now, stream, client),
            LoopMessage::WakeShard(index) => {
                if self.hub.take_turn(index, ShardInput::Memory, None) {
                    self.hub.journal.mark();
                }
            }
            LoopMessage::Commit => self.touched.fill(true),
            LoopMessage::Found(host, found) => self.tunnels.found(&host, &found),
            LoopMessage::CloseStalled => self.close_stalled(now),
            LoopMessage::Drain => {
                self.draining = true;
                self.listeners.clear();
            }
            LoopMessage::NewView => self.catch_up(now),
            LoopMessage::NewLevels => self.step(now, FrontendInput::Loggers(logging::loggers())),
            LoopMessage::Stop => self.stopped = true,
        }
    }

    fn ready(&mut self, now: Now, token: usize, event: &Event) {
        let Some(connection) = self.connections.get_mut(token).and_then(Option::as_mut) else {
            return;
        };
        let id = connection.id;
        connection.hung_up |= event.is_read_closed() || event.is_error();
        if event.is_writable() && connection.blocked {
            connection.blocked = false;
            self.dirty.push(id.index);
        }
        if event.is_readable() {
            self.read(now, id);
        }
        self.close_if_abandoned(now, id, event);
    }

    /// Gives the frontend the newest metadata. Whatever another loop has told a client is known here before a request of
    /// that client is handled.
    fn catch_up(&mut self, now: Now) {
        let newest = self.hub.views();
        if newest != self.view
            && let Some(view) = self.hub.view()
        {
            self.view = newest;
            self.follow_settings(now, &view);
            self.step(now, FrontendInput::View(view));
        }
    }

    /// Steps the frontend, and whatever follows from it, until nothing is left to do.
    fn step(&mut self, now: Now, input: FrontendInput) {
        let mut inputs = std::mem::take(&mut self.inputs);
        let mut next = Some(input);
        while let Some(input) = next {
            let mut outputs = std::mem::take(&mut self.outputs);
            self.frontend.step(now, input, &mut outputs);
            for output in outputs.drain(..) {
                self.carry_out(now, output, &mut inputs);
            }
            self.outputs = outputs;
            next = inputs.pop_front();
        }
        self.inputs = inputs;
    }

    /// One line per kind of trouble, however many connections have it: it names the first of them.
    fn log_close(&mut self, client: Option<String>, reason: String) {
        if let Some(suppressed) = self.hub.admit_trouble(reason.clone()) {
            log!(INFO, client, %reason, suppressed, "connection closed");
        }
    }

    /// Says how the login of a client has ended, or why it is refused.
    fn log_notice(&mut self, id: ConnectionId, notice: &Notice) {
        match notice {
            Notice::Login(client, report) => self.login_ended(id, client, report),
            Notice::Refused(it) => {
                let (client, client_id, reason) =
                    (it.host.as_str(), it.client_id.as_str(), it.reason.as_str());
                let kind = format!("{client} {reason}");
                if let Some(suppressed) = self.hub.admit_trouble(kind) {
                    log!(
                        WARN,
                        client,
                        client_id,
                        reason,
                        suppressed,
                        "client refused"
                    );
                }
            }
        }
    }

    /// Address and port of the other end, while it is there.
    fn client(&self, id: ConnectionId) -> Option<String> {
        let place = self.connections.get(id.index as usize)?.as_ref();
        let connection = place.filter(|connection| connection.id == id)?;
        let mut address = connection.stream.peer_addr().ok()?;
        address.set_ip(address.ip().to_canonical());
        Some(address.to_string())
    }

    fn carry_out(
        &mut self,
        now: Now,
        output: FrontendOutput,
        inputs: &mut VecDeque<FrontendInput>,
    ) {
        match output {
            FrontendOutput::Send(id, pieces) => {
                let pieces = self.account_reply(pieces);
                if let Some(connection) = self.connection(id) {
                    let was_clean = connection.output_bytes() == 0;
                    connection.send(pieces);
                    if was_clean {
                        self.dirty.push(id.index);
                    }
                }
            }
            FrontendOutput::Close(id, reason) => {
                if reason != CloseReason::Login {
                    self.log_close(self.client(id), reason.to_string());
                }
                if let Some(connection) = self.connection(id) {
                    // It closes once the replies before this output have left.
                    connection.closing = true;
                    self.dirty.push(id.index);
                }
            }
            FrontendOutput::Resume(id) => self.unread.push_back(id),
            FrontendOutput::Shard(shard, request) if request.is_gathered() => {
                // Requests that nobody waits for within the turn are gathered, so that their shard is locked once for all of them.
                if let Some(asks) = self.asks.get_mut(usize::from(shard.0)) {
                    asks.push(request);
                }
            }
            FrontendOutput::Shard(shard, request) => self.ask(now, shard, request, inputs),
            FrontendOutput::Quorum(input) => self.hub.step_quorum(input),
            FrontendOutput::Directory(input) => self.hub.carry([Message::Directory(input)]),
            FrontendOutput::Loggers(changes) => {
                logging::change_levels(&changes);
                for handle in self.hub.loops() {
                    handle.send([LoopMessage::NewLevels]);
                }
                inputs.push_back(FrontendInput::Loggers(logging::loggers()));
            }
            FrontendOutput::Volume(ticket) => {
                let answer = volume(&self.config.data_dir);
                inputs.push_back(FrontendInput::Shard(vec![ShardReply::Partition {
                    ticket,
                    answer,
                }]));
            }
            FrontendOutput::Tunnel(id, order) => self.order_tunnel(id, order),
            FrontendOutput::Status(ticket, wish) => {
                self.hub.services.ask(ticket, ClientQuestion::Status(wish));
            }
            FrontendOutput::Search(ticket, body) => {
                self.hub.services.ask(ticket, ClientQuestion::Search(&body))
            }
            FrontendOutput::Registry(ticket, it) => {
                self.hub.services.ask(ticket, ClientQuestion::Registry(&it));
            }
            FrontendOutput::Schemas(ticket, mut it) => {
                self.account_unchecked(&mut it);
                self.hub.services.ask(ticket, ClientQuestion::Schemas(&it));
            }
            FrontendOutput::Stage(it) => {
                self.hub.to_staging(|| chronik_node::StagingInput::Hold(it))
            }
            FrontendOutput::Audit(it) => crate::audit::write(&it.events, it.unlisted),
            FrontendOutput::Notice(id, notice) => self.log_notice(id, &notice),
        }
    }

    fn timers(&mut self, now: Now) {
        if self.accept_again.take_if(|at| *at <= now.mono).is_some() {
            for index in 0..self.listeners.len() {
                self.accept(now, index);
            }
        }
        if self.frontend.deadline().is_some_and(|due| due <= now.mono) {
            self.step(now, FrontendInput::Tick);
        }
        if (self.hub).tick(now, self.config.index, self.config.loop_count) {
            self.touched.fill(true);
        }
        if self.next_sweep <= now.mono {
            self.close_idle(now);
        }
    }

    fn connection(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let place = self.connections.get_mut(id.index as usize)?;
        place.as_mut().filter(|connection| connection.id == id)
    }
}

/// How large the volume of the data directory is.
fn volume(data_dir: &Path) -> PartitionAnswer {
    match (total_bytes(data_dir), free_bytes(data_dir)) {
        (Ok(total), Ok(usable)) => PartitionAnswer::Volume(VolumeBytes { total, usable }),
        (Err(error), _) | (_, Err(error)) => {
            log!(WARN, %error, "the filesystem does not tell its size");
            PartitionAnswer::Failed(ErrorCode::KafkaStorageError)
        }
    }
}
