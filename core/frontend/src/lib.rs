//! The connections of one event loop: requests in, replies out in request order.
//!
//! Requests pipeline: the next one is parsed before the last one's records are durable. Each request
//! takes a slot of its connection; replies leave from the front of the slots only, except those to
//! the calls of other nodes for transactions. A request that waits for the controller is a barrier:
//! later ones of its connection wait in the backlog. A fetch begins when it is at the front, so that
//! records are read when they can be sent.

mod access;
pub mod api;
mod connection;
mod dispatch;
mod farewell;
mod fetch;
mod forwarding;
mod io;
mod leader_hints;
mod login;
mod logins;
mod produce;
mod producer_ids;
mod quotas;
mod slots;
mod telemetry;
mod timers;

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_controller::ControllerReply;
use chronik_messages::{
    Client, ClusterView, ConnectionId, FrontendId, FrontendInput, Identity, Loggers, Pieces,
    ShardReply, ShardRequest, Ticket,
};
use chronik_model::compression::Decompressor;
use chronik_model::{Mono, Now, Offset};
use chronik_protocol::ApiVersionRange;

use api::HandlerError;
use api::access::Audit;
pub use api::access::AuditEvents;
use api::addresses::Addresses;
use connection::Connection;
use farewell::Farewell;
use fetch::FetchSessions;
use fetch::share::ShareRequests;
use forwarding::Forwarding;
pub use forwarding::{TunnelOrder, tunnel_listener};
pub use io::{CloseReason, FrontendOutput, Notice, Observation};
use leader_hints::probes::Probes;
use leader_hints::suspects::Suspects;
pub use login::{
    Caller, CallerStep, Door, LOGIN_DEADLINE_MS, LoginFailure, LoginReport, LoginRules, Records,
    Verdict,
};
use logins::Logins;
pub(crate) use produce::refuse_whole;
use produce::{Familiar, Responses, Schemas};
pub use quotas::SharedLedger;
use quotas::Throttles;
pub(crate) use slots::Slot;
pub use telemetry::SharedClients;
use telemetry::Telemetry;
use timers::Timers;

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

/// The machine that serves the connections of one event loop.
#[derive(Debug)]
pub struct Frontend {
    config: FrontendConfig,
    view: Arc<ClusterView>,
    served: Vec<ApiVersionRange>,
    connections: Vec<Option<Connection>>,
    timers: Timers,
    probes: Probes,
    suspects: Option<Suspects>,
    farewell: Option<Farewell>,
    sessions: FetchSessions,
    shares: ShareRequests,
    forwarding: Forwarding,
    throttles: Throttles,
    telemetry: Telemetry,
    logins: Logins,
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
    audit: Audit,
    /// The newest Produce request and what the view says of its topic, for the next one like it.
    familiar: Option<Familiar>,
    produce_responses: Responses,
    schemas: Schemas,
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
            throttles: Throttles::new(&view),
            telemetry: Telemetry::default(),
            view,
            served: api::served_versions(),
            connections: Vec::new(),
            timers: Timers::default(),
            probes: Probes::default(),
            suspects: None,
            farewell: None,
            sessions,
            shares: ShareRequests::default(),
            forwarding: Forwarding::default(),
            logins: Logins::none(seed),
            scratch: Decompressor::default(),
            early: VecDeque::new(),
            producer_ids: 0..0,
            wants_producer_id: VecDeque::new(),
            producer_ids_asked: false,
            to_send: Vec::new(),
            to_begin: Vec::new(),
            observations: Vec::new(),
            audit: Audit::default(),
            familiar: None,
            produce_responses: Responses::default(),
            schemas: Schemas::default(),
            nobody: Arc::new(Client::anonymous(0, "")),
        }
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: FrontendInput, out: &mut Vec<FrontendOutput>) {
        if self.farewell.is_some() {
            self.note_clients(now, &input);
        }
        match input {
            FrontendInput::Connected(id, client) => {
                self.connected(id, client);
                self.guard(now, id);
            }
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
            FrontendInput::Probed(until) => self.probed(now, until, out),
            FrontendInput::Loggers(loggers) => self.config.loggers = loggers,
            FrontendInput::Keys(listener, keys) => self.logins.set_keys(listener, keys),
            FrontendInput::Linger => self.linger(now),
            FrontendInput::Dismiss => self.dismiss(now, out),
            FrontendInput::Tunnel(id, frame) => self.tunnel_news(now, id, frame, out),
            FrontendInput::Tick => self.tick(now, out),
        }
        self.end_step(now, out);
        if let Some(events) = self.audit.take() {
            out.push(FrontendOutput::Audit(events));
        }
        if self.farewell.is_some() {
            self.see_clients_off(now, out);
        }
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
        let quiet = self.farewell.as_ref().and_then(Farewell::deadline);
        self.timers
            .next()
            .into_iter()
            .chain(held)
            .chain(self.probes.deadline())
            .chain(self.logins.timers.next())
            .chain(quiet)
            .chain(self.throttles.deadline())
            .chain(self.forwarding.timers.next())
            .min()
    }

    /// Whether the connection may hand in another request now. A `false` is followed by a
    /// [`FrontendOutput::Resume`].
    pub fn accepts(&mut self, id: ConnectionId) -> bool {
        let limit = self.config.max_pipelined;
        self.connection(id)
            .is_none_or(|connection| connection.accepts(limit))
    }

    /// Whether requests of the connection wait behind one that the controller decides, or whose schemas are checked.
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
        let addresses = Addresses {
            view: &self.view,
            identity: &self.config.identity,
            listener: client.listener,
        };
        let index = id.index as usize;
        if self.connections.len() <= index {
            self.connections.resize_with(index + 1, || None);
        }
        if let Some(place) = self.connections.get_mut(index) {
            let forwards = client.is_confined || addresses.forwards();
            *place = Some(Connection::new(id, Arc::new(client), forwards));
        }
    }

    fn closed(&mut self, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        self.close_at(id, None);
        let place = self.connections.get_mut(id.index as usize);
        let Some(connection) = place.and_then(|place| place.take_if(|it| it.id == id)) else {
            // Both ends may close a connection.
            return;
        };
        self.forwarding.leave(id, out);
        self.throttles.leave(&connection);
        if connection.lent.is_some() {
            self.leave_shares(id, out);
        }
        self.telemetry.leave(&connection);
        if let Some((at, request)) = connection.produce_timer {
            self.timers.disarm(at, self.ticket(id, request));
        }
        let fed = connection.follower.iter().flat_map(|it| it.shards());
        for shard in fed.chain(connection.bucket_shard) {
            out.push(FrontendOutput::Shard(
                shard,
                ShardRequest::EndSession(self.config.id, id),
            ));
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
            ShardReply::Fed { ticket, parts } => self.fed(now, ticket, parts, out),
            ShardReply::Share { ticket, reply } => self.share_reply(now, ticket, *reply, out),
            ShardReply::ShareSession { ticket, reply } => {
                self.session_reply(now, ticket, *reply, out);
            }
            ShardReply::FetchReady(ticket) => self.fetch_ready(now, ticket, out),
            ShardReply::Partition { ticket, answer } if self.schemas.awaits(ticket) => {
                self.schemas_answered(now, ticket, answer, out);
            }
            ShardReply::Partition { ticket, answer } => {
                self.partition_answer(now, ticket, answer, out);
            }
        }
    }

    fn controller_reply(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut reply: ControllerReply,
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
        self.settle_mutations(now, ticket, &mut reply);
        let frame = self.with_context(now, id, None, |context| finish(context, reply));
        self.fill(ticket, frame.map(Pieces::One), out);
        self.lower_barrier(now, id, out);
    }

    fn apply_view(&mut self, now: Now, view: Arc<ClusterView>, out: &mut Vec<FrontendOutput>) {
        assert!(
            view.image.offset() >= self.view.image.offset(),
            "views come in the order of the metadata log"
        );
        self.note_departed(now, &view);
        self.sessions.set_slots(session_slots(&view));
        self.follow_quotas(&view);
        self.review_producer_ids(&view);
        self.view = view;
        self.familiar = None;
        self.review_forwarded(now);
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
}

fn session_slots(view: &ClusterView) -> usize {
    view.broker
        .network
        .max_incremental_fetch_session_cache_slots
}
