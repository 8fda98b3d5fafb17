//! The connections of one event loop: requests in, replies out in request order.
//!
//! Requests pipeline: the next one is parsed before the last one's records are durable. Each request
//! takes a slot of its connection; replies leave from the front of the slots only. A request that
//! waits for the controller is a barrier: later ones of its connection wait in the backlog. A fetch
//! begins when it is at the front, so that records are read when they can be sent.

mod connection;
mod departed;
mod fetch;
mod produce;
mod slots;
mod suspects;
mod timers;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_controller::{AllocateProducerIds, ControllerReply, ControllerRequest};
use chronik_model::compression::Decompressor;
use chronik_model::{ErrorCode, Mono, NodeId, Now, Offset};
use chronik_protocol::{ApiKey, ApiVersionRange};

use crate::api::{Context, HandlerError, Outcome, Request, Way};
use crate::loggers::{LoggerChange, Loggers};
use crate::messages::{
    Asker, Client, ConnectionId, FrontendId, Pieces, ShardId, ShardReply, ShardRequest, Ticket,
};
use crate::quorum::QuorumInput;
use crate::view::{ClusterView, Identity};
use connection::Connection;
use fetch::FetchSessions;
use produce::{Familiar, Responses};
pub(crate) use slots::Slot;
use suspects::Suspects;
use timers::Timers;

/// Producer ids that a frontend takes at once, so that few producers have to wait for the controller.
const PRODUCER_ID_BLOCK: i32 = 1000;

/// The name of the listener through which followers fetch.
pub const BROKER_LISTENER: &str = "BROKER";

/// How a frontend is set up.
#[derive(Debug, Clone)]
pub struct FrontendConfig {
    /// Which frontend this is.
    pub id: FrontendId,
    /// Shards of the broker.
    pub shard_count: u16,
    /// Who the broker is.
    pub identity: Arc<Identity>,
    /// Requests of one connection that may wait for their replies.
    pub max_pipelined: usize,
    /// Another number in each life of the broker.
    pub seed: u64,
    /// Levels of the log.
    pub loggers: Arc<Loggers>,
}

/// What a frontend is told.
#[derive(Debug)]
pub enum FrontendInput {
    /// A connection was accepted.
    Connected(ConnectionId, Client),
    /// A whole request frame arrived, without its length prefix.
    Frame(ConnectionId, Bytes),
    /// The client is gone.
    Closed(ConnectionId),
    /// A shard answers, as many at once as one of its steps led to.
    Shard(Vec<ShardReply>),
    /// The controller answers; the answer holds in views of at least this offset.
    Controller(Ticket, ControllerReply, Offset),
    /// Producer ids to hand out; none when there are none to be had.
    ProducerIds(std::ops::Range<i64>),
    /// New metadata, which the shards have acted on.
    View(Arc<ClusterView>),
    /// The link to another node has just ended.
    Suspect(NodeId),
    /// New levels of the log.
    Loggers(Arc<Loggers>),
    /// A deadline passed.
    Tick,
}

/// What a frontend wants done.
#[derive(Debug)]
pub enum FrontendOutput {
    /// Write to the connection: one reply, or several in a row.
    Send(ConnectionId, Pieces),
    /// Close the connection after what was written.
    Close(ConnectionId, CloseReason),
    /// The connection has room for requests again.
    Resume(ConnectionId),
    /// Ask a shard.
    Shard(ShardId, ShardRequest),
    /// Ask the controller.
    Quorum(QuorumInput),
    /// Change levels of the log, and tell every frontend.
    Loggers(Vec<LoggerChange>),
    /// Ask how large the volume of the data directory is. The answer comes like one of a partition.
    Volume(Ticket),
    /// Tell the operator what a client wanted.
    Notice(ConnectionId, Notice),
}

/// What a client can not have, and will not be told in full: the protocol has no room for words in most answers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Notice {
    /// A producer has a transactional id.
    #[error(
        "a producer wants transactions, which this server does not have yet: remove transactional.id from its settings"
    )]
    NoTransactions {
        /// What the client calls itself.
        client_id: String,
        /// What it calls its transactions.
        transactional_id: String,
    },
}

/// Why a frontend closes a connection, for the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The bytes are no request that could be answered.
    #[error("{0}")]
    Malformed(String),
    /// A produce with acks=0 failed; closing is the only way to say so.
    #[error("a produce request with acks=0 failed: {0}")]
    UnacknowledgedFailure(ErrorCode),
}

/// What one request did, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observation {
    /// A produce was answered without an error.
    Produced {
        /// Acknowledgements that it asked for.
        acks: i16,
        /// Records in it.
        records: u64,
        /// Bytes of its batches.
        bytes: u64,
        /// From the arrival of the request to its reply.
        took: Duration,
    },
    /// A produce was answered with an error for at least one partition.
    ProduceFailed {
        /// Bytes of its batches.
        bytes: u64,
    },
    /// A fetch was answered.
    Fetched {
        /// Bytes of record batches.
        bytes: u64,
        /// Whether a partition was answered with an error.
        failed: bool,
    },
    /// A request could not be answered.
    Malformed,
}

/// See the module.
#[derive(Debug)]
pub struct Frontend {
    config: FrontendConfig,
    view: Arc<ClusterView>,
    served: Vec<ApiVersionRange>,
    connections: Vec<Option<Connection>>,
    timers: Timers,
    suspects: Option<Suspects>,
    sessions: FetchSessions,
    scratch: Decompressor,
    /// Controller answers that hold in a later view than this frontend's.
    early: VecDeque<(Ticket, ControllerReply, Offset)>,
    producer_ids: std::ops::Range<i64>,
    wants_producer_id: VecDeque<Ticket>,
    producer_ids_asked: bool,
    /// Connections whose first slots may have got their replies in this step.
    to_send: Vec<ConnectionId>,
    /// Fetches whose turn has come in this step.
    to_begin: Vec<Ticket>,
    observations: Vec<Observation>,
    /// The newest Produce request and what the view says of its topic, for the next one like it.
    familiar: Option<Familiar>,
    produce_responses: Responses,
    /// The client of a connection that is gone.
    nobody: Arc<Client>,
}

impl Frontend {
    /// A frontend without connections.
    #[must_use]
    pub fn new(config: FrontendConfig, view: Arc<ClusterView>) -> Self {
        assert!(config.shard_count > 0, "a broker has a shard");
        assert!(
            config.max_pipelined > 0,
            "no connection could ever send a request"
        );
        assert_eq!(
            view.node_id, config.identity.node_id,
            "the view of another broker"
        );
        let seed = config.seed ^ u64::from(config.id.0);
        let sessions = FetchSessions::new(seed, session_slots(&view));
        Self {
            config,
            view,
            served: crate::api::served_versions(),
            connections: Vec::new(),
            timers: Timers::default(),
            suspects: None,
            sessions,
            scratch: Decompressor::default(),
            early: VecDeque::new(),
            producer_ids: 0..0,
            wants_producer_id: VecDeque::new(),
            producer_ids_asked: false,
            to_send: Vec::new(),
            to_begin: Vec::new(),
            observations: Vec::new(),
            familiar: None,
            produce_responses: Responses::default(),
            nobody: Arc::new(Client::anonymous(0, "")),
        }
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: FrontendInput, out: &mut Vec<FrontendOutput>) {
        match input {
            FrontendInput::Connected(id, client) => self.connected(id, client),
            FrontendInput::Frame(id, frame) => self.frame(now, id, frame, out),
            FrontendInput::Closed(id) => self.closed(id, out),
            FrontendInput::Shard(replies) => {
                for reply in replies {
                    self.shard_reply(now, reply, out);
                }
            }
            FrontendInput::Controller(ticket, reply, offset) => {
                assert_eq!(
                    ticket.frontend, self.config.id,
                    "a reply for another frontend"
                );
                if self.view.image.offset() >= offset {
                    self.controller_reply(now, ticket, reply, out);
                } else {
                    self.early.push_back((ticket, reply, offset));
                }
            }
            FrontendInput::ProducerIds(ids) => self.take_producer_ids(ids, out),
            FrontendInput::View(view) => self.apply_view(now, view, out),
            FrontendInput::Suspect(node_id) => self.suspect(now, node_id),
            FrontendInput::Loggers(loggers) => self.config.loggers = loggers,
            FrontendInput::Tick => self.tick(now, out),
        }
        self.end_step(now, out);
    }

    /// Sends what has become ready, each connection's replies together, and begins the fetches behind
    /// them, which may be answered at once.
    fn end_step(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        loop {
            if let Some(id) = self.to_send.pop() {
                self.send_ready(id, out);
            } else if let Some(ticket) = self.to_begin.pop() {
                self.begin_fetch(now, ticket, out);
            } else {
                return;
            }
        }
    }

    /// When [`FrontendInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let held = self.suspects.as_ref().map(|suspects| suspects.until);
        self.timers.next().into_iter().chain(held).min()
    }

    /// Whether the connection may hand in another request now. A `false` is followed by a
    /// [`FrontendOutput::Resume`].
    pub fn accepts(&mut self, id: ConnectionId) -> bool {
        let limit = self.config.max_pipelined;
        self.connection(id)
            .is_none_or(|connection| connection.accepts(limit))
    }

    /// Whether requests of the connection wait behind one that the controller decides.
    pub fn holds_back(&mut self, id: ConnectionId) -> bool {
        self.connection(id)
            .is_some_and(|connection| connection.barrier)
    }

    /// What was observed since the last call.
    pub fn take_observations(&mut self) -> std::vec::Drain<'_, Observation> {
        self.observations.drain(..)
    }

    pub(crate) fn observe(&mut self, observation: Observation) {
        self.observations.push(observation);
    }

    /// How this frontend is set up.
    #[must_use]
    pub const fn config(&self) -> &FrontendConfig {
        &self.config
    }

    pub(crate) const fn view(&self) -> &Arc<ClusterView> {
        &self.view
    }

    /// What a Produce request is checked with: the cluster, memory that is used again, and the request before.
    pub(crate) fn produce_tools(
        &mut self,
    ) -> (&ClusterView, &mut Decompressor, &mut Option<Familiar>) {
        (&self.view, &mut self.scratch, &mut self.familiar)
    }

    pub(crate) const fn sessions(&mut self) -> &mut FetchSessions {
        &mut self.sessions
    }

    pub(crate) fn arm(&mut self, at: Mono, ticket: Ticket) {
        self.timers.arm(at, ticket);
    }

    pub(crate) fn disarm(&mut self, at: Mono, ticket: Ticket) {
        self.timers.disarm(at, ticket);
    }

    /// The slot of a request in flight.
    pub(crate) fn slot(&mut self, ticket: Ticket) -> Option<&mut Slot> {
        self.connection(ticket.connection)?.slot(ticket.request)
    }

    /// Whether a connection may be that of a follower: it came in on the listener for brokers. A cluster without a
    /// listener of that name replicates through any. Elsewhere a Fetch is a consumer's, whatever replica id it names.
    pub(crate) fn is_from_broker(&mut self, id: ConnectionId) -> bool {
        let used = self.client(id).listener;
        let identity = &self.config.identity;
        let mut listeners = identity.listeners.iter();
        let for_brokers = listeners.position(|each| each.listener == BROKER_LISTENER);
        identity.nodes > 1 && for_brokers.is_none_or(|index| index == used)
    }

    fn connected(&mut self, id: ConnectionId, client: Client) {
        assert!(self.connection(id).is_none(), "{id:?} was accepted twice");
        assert!(
            client.listener < self.config.identity.listeners.len(),
            "{id:?} came in on an unknown listener"
        );
        let index = id.index as usize;
        if self.connections.len() <= index {
            self.connections.resize_with(index + 1, || None);
        }
        if let Some(place) = self.connections.get_mut(index) {
            *place = Some(Connection::new(id, Arc::new(client)));
        }
    }

    fn closed(&mut self, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        let place = self.connections.get_mut(id.index as usize);
        let Some(connection) = place.and_then(|place| place.take_if(|it| it.id == id)) else {
            // Both ends may close a connection.
            return;
        };
        if let Some((at, request)) = connection.produce_timer {
            self.timers.disarm(at, self.ticket(id, request));
        }
        for (request, deadline, slot) in connection.waiting_fetches() {
            let ticket = self.ticket(id, request);
            self.timers.disarm(deadline, ticket);
            for shard in slot.shards() {
                out.push(FrontendOutput::Shard(
                    shard,
                    ShardRequest::CancelFetch(ticket),
                ));
            }
        }
    }

    fn client(&mut self, id: ConnectionId) -> Arc<Client> {
        let known = self.connection(id).map(|it| Arc::clone(&it.client));
        known.unwrap_or_else(|| Arc::clone(&self.nobody))
    }

    fn connection(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        Connection::find(&mut self.connections, id)
    }

    fn frame(&mut self, now: Now, id: ConnectionId, frame: Bytes, out: &mut Vec<FrontendOutput>) {
        let Some(connection) = self.connection(id) else {
            // The frame was read before the connection was closed.
            return;
        };
        if connection.barrier {
            connection.backlog.push_back(frame);
            return;
        }
        if let Err(reason) = self.request(now, id, &frame, out) {
            self.observe(Observation::Malformed);
            out.push(FrontendOutput::Close(id, reason));
        }
    }

    fn request(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> Result<(), CloseReason> {
        if let Some(produced) = self.produce_familiar(now, id, frame, out) {
            return produced;
        }
        let malformed = |error: &dyn std::fmt::Display| CloseReason::Malformed(error.to_string());
        let (header, body) =
            chronik_protocol::RequestHeader::decode(frame).map_err(|error| malformed(&error))?;
        let row = crate::api::find(header.api_key);
        let known =
            row.filter(|row| (row.min_version..=row.max_version).contains(&header.api_version));
        let Some(row) = known else {
            let refusal =
                chronik_protocol::unsupported::unsupported_version_response(&header, &self.served);
            let refusal = refusal.map_err(|error| malformed(&error))?;
            let refusal = refusal.ok_or_else(|| {
                let client = header.client_id.unwrap_or("unnamed client");
                let (key, version) = (header.api_key, header.api_version);
                CloseReason::Malformed(format!("{client} asked for api {key} version {version}"))
            })?;
            self.push(id, Slot::Ready(Pieces::One(refusal)));
            return Ok(());
        };
        if row.key == ApiKey::Metadata && self.hold_metadata(id, frame) {
            return Ok(());
        }
        let request = Request {
            api_key: row.key,
            version: header.api_version,
            correlation_id: header.correlation_id,
            client_id: header.client_id,
            body: &body,
        };
        let handled = match row.way {
            Way::Produce => self.produce(now, (id, frame), &request, out)?,
            Way::Fetch => self.fetch(now, id, &request),
            Way::Handler(handler) => {
                let (view, client) = (Arc::clone(&self.view), self.client(id));
                let departed = self.departed(now, id);
                let context = Context {
                    departed: departed.as_ref().map_or(&[], |it| it.brokers.as_slice()),
                    view: &view,
                    identity: &self.config.identity,
                    loggers: &self.config.loggers,
                    client: &client,
                    now,
                };
                handler(&context, &request).map(|outcome| self.start(now, id, outcome, out))
            }
        };
        handled.map_err(|error| {
            let client = header.client_id.unwrap_or("unnamed client");
            CloseReason::Malformed(format!(
                "{} v{} of {client}: {error}",
                row.key.name(),
                header.api_version
            ))
        })
    }

    /// Does what a handler decided.
    fn start(
        &mut self,
        now: Now,
        id: ConnectionId,
        outcome: Outcome,
        out: &mut Vec<FrontendOutput>,
    ) {
        match outcome {
            Outcome::Reply(frame) => {
                self.push(id, Slot::Ready(Pieces::One(frame)));
            }
            Outcome::Loggers(changes, then) => {
                out.push(FrontendOutput::Loggers(changes));
                self.start(now, id, *then, out);
            }
            Outcome::Refusal(frame, notice) => {
                out.push(FrontendOutput::Notice(id, notice));
                self.push(id, Slot::Ready(Pieces::One(frame)));
            }
            Outcome::Controller(request, finish) => {
                if let Some(ticket) = self.push(id, Slot::Controller(finish)) {
                    if let Some(connection) = self.connection(id) {
                        assert!(!connection.barrier, "a request has passed a barrier");
                        connection.barrier = true;
                    }
                    let asker = Asker::Request(ticket);
                    let ask = QuorumInput::Request { asker, request };
                    out.push(FrontendOutput::Quorum(ask));
                }
            }
            Outcome::Partitions(operations, finish) => {
                self.start_partitions(now, id, operations, finish, out);
            }
            Outcome::PartitionsAndVolume(operations, finish) => {
                self.start_partitions_and_volume(id, operations, finish, out);
            }
            Outcome::Groups(requests, finish) => {
                self.start_partitions(now, id, requests, finish, out);
            }
            Outcome::ProducerId(finish) => {
                if let Some(ticket) = self.push(id, Slot::ProducerId(finish)) {
                    self.wants_producer_id.push_back(ticket);
                    self.hand_out_producer_ids(out);
                }
            }
        }
    }

    /// What the next request of the connection gets.
    pub(crate) fn next_ticket(&mut self, id: ConnectionId) -> Ticket {
        let request = self
            .connection(id)
            .map_or(0, |connection| connection.next());
        self.ticket(id, request)
    }

    /// Takes the next slot of a connection.
    pub(crate) fn push(&mut self, id: ConnectionId, slot: Slot) -> Option<Ticket> {
        // Only a finished reply or a new fetch can have work to do in this step.
        if matches!(slot, Slot::Ready(_) | Slot::Fetch(_)) {
            self.look_at(id);
        }
        let connection = self.connection(id)?;
        let request = connection.push(slot);
        Some(self.ticket(id, request))
    }

    const fn ticket(&self, connection: ConnectionId, request: u64) -> Ticket {
        Ticket {
            frontend: self.config.id,
            connection,
            request,
            part: 0,
        }
    }

    /// Fills a slot with its reply.
    pub(crate) fn fill(
        &mut self,
        ticket: Ticket,
        reply: Result<Pieces, HandlerError>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let id = ticket.connection;
        match reply {
            Ok(pieces) => {
                if let Some(connection) = self.connection(id) {
                    connection.answer(ticket.request, pieces);
                }
            }
            Err(error) => {
                if let Some(slot) = self.slot(ticket) {
                    *slot = Slot::Busy;
                }
                out.push(FrontendOutput::Close(
                    id,
                    CloseReason::Malformed(error.to_string()),
                ));
            }
        }
        self.look_at(id);
    }

    /// At the end of the step the first slots of the connection are looked at.
    pub(crate) fn look_at(&mut self, id: ConnectionId) {
        if self.to_send.last() != Some(&id) {
            self.to_send.push(id);
        }
    }

    /// Sends the replies at the front of the connection's slots.
    fn send_ready(&mut self, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        let limit = self.config.max_pipelined;
        let Some(connection) = self.connection(id) else {
            // The client has closed its connection.
            return;
        };
        while let Some(pieces) = connection.take_ready() {
            out.push(FrontendOutput::Send(id, pieces));
        }
        let to_begin = connection.fetch_to_begin();
        if connection.resumes(limit) {
            out.push(FrontendOutput::Resume(id));
        }
        let to_begin = to_begin.map(|request| self.ticket(id, request));
        self.to_begin.extend(to_begin);
    }

    fn shard_reply(&mut self, now: Now, reply: ShardReply, out: &mut Vec<FrontendOutput>) {
        assert_eq!(
            reply.ticket().frontend,
            self.config.id,
            "a reply for another frontend"
        );
        match reply {
            ShardReply::Produced { run, result } => self.produced(now, run, result, out),
            ShardReply::Unanswered { ticket, error } => self.unanswered(ticket, error, out),
            ShardReply::Fetched { ticket, parts } => self.fetched(now, ticket, parts, out),
            ShardReply::FetchReady(ticket) => self.fetch_ready(now, ticket, out),
            ShardReply::Partition { ticket, answer } => {
                self.partition_answer(now, ticket, answer, out);
            }
        }
    }

    fn controller_reply(
        &mut self,
        now: Now,
        ticket: Ticket,
        reply: ControllerReply,
        out: &mut Vec<FrontendOutput>,
    ) {
        let id = ticket.connection;
        let Some(finish) = self.slot(ticket).and_then(Slot::take_controller) else {
            assert!(
                self.connection(id).is_none(),
                "{ticket:?} does not wait for the controller"
            );
            return;
        };
        let (view, client) = (Arc::clone(&self.view), self.client(id));
        let context = Context {
            departed: &[],
            view: &view,
            identity: &self.config.identity,
            loggers: &self.config.loggers,
            client: &client,
            now,
        };
        let frame = finish(&context, reply).map(Pieces::One);
        self.fill(ticket, frame, out);
        self.lower_barrier(now, id, out);
    }

    /// Works off what waited behind a barrier, up to the next one.
    fn lower_barrier(&mut self, now: Now, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        if let Some(connection) = self.connection(id) {
            assert!(
                connection.barrier,
                "a request for the controller is a barrier"
            );
            connection.barrier = false;
        }
        while let Some(connection) = self.connection(id)
            && !connection.barrier
            && let Some(frame) = connection.backlog.pop_front()
        {
            self.frame(now, id, frame, out);
        }
    }

    fn take_producer_ids(&mut self, ids: std::ops::Range<i64>, out: &mut Vec<FrontendOutput>) {
        assert!(self.producer_ids_asked, "nobody asked for producer ids");
        assert!(
            self.producer_ids.is_empty(),
            "the last block of producer ids is not used up"
        );
        self.producer_ids_asked = false;
        if ids.is_empty() {
            for ticket in std::mem::take(&mut self.wants_producer_id) {
                self.answer_producer_id(ticket, Err(ErrorCode::CoordinatorLoadInProgress), out);
            }
            return;
        }
        self.producer_ids = ids;
        self.hand_out_producer_ids(out);
    }

    fn hand_out_producer_ids(&mut self, out: &mut Vec<FrontendOutput>) {
        while let Some(ticket) = self.wants_producer_id.front().copied() {
            let Some(id) = self.producer_ids.next() else {
                if !std::mem::replace(&mut self.producer_ids_asked, true) {
                    out.push(FrontendOutput::Quorum(self.ask_producer_ids()));
                }
                return;
            };
            self.wants_producer_id.pop_front();
            self.answer_producer_id(ticket, Ok(id), out);
        }
    }

    fn ask_producer_ids(&self) -> QuorumInput {
        let block = AllocateProducerIds {
            node_id: self.config.identity.node_id,
            count: PRODUCER_ID_BLOCK,
        };
        QuorumInput::Request {
            asker: Asker::Frontend(self.config.id),
            request: ControllerRequest::AllocateProducerIds(block),
        }
    }

    fn answer_producer_id(
        &mut self,
        ticket: Ticket,
        id: Result<i64, ErrorCode>,
        out: &mut Vec<FrontendOutput>,
    ) {
        if let Some(finish) = self.slot(ticket).and_then(Slot::take_producer_id) {
            let frame = finish(id).map(Pieces::One);
            self.fill(ticket, frame, out);
        } else {
            assert!(
                self.connection(ticket.connection).is_none(),
                "{ticket:?} does not wait for a producer id"
            );
        }
    }

    fn apply_view(&mut self, now: Now, view: Arc<ClusterView>, out: &mut Vec<FrontendOutput>) {
        assert!(
            view.image.offset() >= self.view.image.offset(),
            "views come in the order of the metadata log"
        );
        self.note_departed(now, &view);
        self.view = view;
        self.familiar = None;
        self.review_suspects(now, out);
        let offset = self.view.image.offset();
        for (ticket, reply, at) in std::mem::take(&mut self.early) {
            if at <= offset {
                self.controller_reply(now, ticket, reply, out);
            } else {
                self.early.push_back((ticket, reply, at));
            }
        }
    }

    fn tick(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        self.review_suspects(now, out);
        while let Some(ticket) = self.timers.pop_due(now.mono) {
            if matches!(self.slot(ticket), Some(Slot::Fetch(_))) {
                self.fetch_expired(now, ticket, out);
            } else {
                self.time_produces(now, ticket.connection, out);
            }
        }
    }

    /// Makes sure that the connection's timer runs out by `deadline`. One timer serves all its Produce requests.
    pub(crate) fn watch_produce(&mut self, ticket: Ticket, deadline: Mono) {
        let connection = self.connection(ticket.connection);
        let timer = &mut connection
            .expect("a request in flight has a connection")
            .produce_timer;
        if timer.is_some_and(|(at, _)| at <= deadline) {
            return;
        }
        if let Some((at, request)) = timer.replace((deadline, ticket.request)) {
            self.timers.disarm(at, Ticket { request, ..ticket });
        }
        self.timers.arm(deadline, ticket);
    }

    /// Answers the Produce requests that have timed out, and times the next one.
    fn time_produces(&mut self, now: Now, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        let connection = self.connection(id);
        let connection = connection.expect("timers end with their connection");
        let timer = connection.produce_timer.take();
        assert!(
            timer.is_some_and(|(at, _)| at <= now.mono),
            "a timer outlived its request"
        );
        let produces: Vec<_> = connection.produces().collect();
        for (request, deadline) in produces {
            let ticket = self.ticket(id, request);
            if deadline <= now.mono {
                self.produce_expired(now, ticket, out);
            } else {
                self.watch_produce(ticket, deadline);
            }
        }
    }
}

fn session_slots(view: &ClusterView) -> usize {
    view.broker
        .network
        .max_incremental_fetch_session_cache_slots
}
