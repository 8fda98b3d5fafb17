//! The connections of one event loop: requests in, replies out in request order.
//!
//! Requests pipeline: the next one is parsed before the last one's records are durable. Each request
//! takes a slot of its connection; replies leave from the front of the slots only, except those to
//! the calls of other nodes for transactions. A request that waits for the controller is a barrier:
//! later ones of its connection wait in the backlog. A fetch begins when it is at the front, so that
//! records are read when they can be sent.
//!
//! [`Frontend`] itself dispatches requests, and serves Produce and Fetch. Each feature is a field with its own state and
//! methods, which borrows `Environment` and `Connections`. The frontend calls it when a frame or a reply arrives, on a
//! new view, on a tick, and when a connection closes.

mod access;
pub mod api;
mod changes;
mod connection;
mod connections;
mod dispatch;
mod environment;
mod farewell;
mod fetch;
mod forwarding;
mod host;
mod intake;
mod io;
mod leader_hints;
mod login;
mod logins;
mod produce;
mod producer_ids;
mod quotas;
mod racks;
mod slots;
mod staging;
mod step_context;
mod telemetry;
mod timers;

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_controller::ControllerReply;
use chronik_memory::Memory;
use chronik_messages::{
    Client, ClusterView, ConnectionId, FrontendId, FrontendInput, Identity, Loggers, ShardReply,
    ShardRequest, Ticket,
};
use chronik_model::compression::Decompressor;
use chronik_model::rng::Rng;
use chronik_model::{Mono, Now, Offset};
use chronik_protocol::{ApiKey, ApiVersionRange};

use api::Context;
use api::access::Audit;
pub use api::access::AuditEvents;
use changes::Changes;
use connection::Connection;
use connections::Connections;
use environment::Environment;
use farewell::Farewell;
pub use fetch::FetchSessions;
use fetch::share::ShareRequests;
use forwarding::Forwarding;
pub use forwarding::{TunnelOrder, tunnel_listener};
use intake::Intake;
pub use intake::{SMALL_REQUEST_BYTES, STALL_CHECK, SocketState};
pub use io::{CloseReason, FrontendOutput, Notice, Observation, RefusedClient};
use leader_hints::HeldLookups;
pub use login::{
    Caller, CallerStep, LOGIN_DEADLINE_MS, LoginFailure, LoginReport, LoginRules, LoginServer,
    Records, Verdict,
};
use logins::Logins;
pub(crate) use produce::refuse_whole;
use produce::{CachedProduce, Responses, Schemas};
use producer_ids::ProducerIds;
pub use quotas::SharedLedger;
use quotas::Throttles;
use racks::Racks;
pub(crate) use slots::Slot;
use staging::StagedParts;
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
    /// The memory budget of the node.
    pub memory: Arc<Memory>,
    /// The fetch sessions of the node.
    pub sessions: Arc<FetchSessions>,
}

/// The machine that serves the connections of one event loop.
#[derive(Debug)]
pub struct Frontend {
    env: Environment,
    served: Vec<ApiVersionRange>,
    connections: Connections,
    timers: Timers,
    lookups: HeldLookups,
    farewell: Option<Farewell>,
    intake: Intake,
    /// Draws the ids of fetch sessions.
    session_ids: Rng,
    shares: ShareRequests,
    forwarding: Forwarding,
    throttles: Throttles,
    changes: Changes,
    telemetry: Telemetry,
    logins: Logins,
    scratch: Decompressor,
    /// Controller answers that hold in a later view than this frontend's.
    early: VecDeque<ControllerAnswer>,
    producer_ids: ProducerIds,
    observations: Vec<Observation>,
    /// The newest Produce request and what the view says of its topic, for the next one like it.
    cached: Option<CachedProduce>,
    produce_responses: Responses,
    schemas: Schemas,
    racks: Racks,
    staged: StagedParts,
}

/// The controller's reply to a request, and the offset of the metadata that it was decided on.
type ControllerAnswer = (Ticket, ControllerReply, Offset);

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
        let mut audit = Audit::default();
        audit.follow(&config.loggers);
        Self {
            connections: Connections::new(&config),
            throttles: Throttles::new(&view),
            telemetry: Telemetry::default(),
            racks: Racks::new(&view),
            staged: StagedParts::default(),
            env: Environment {
                config,
                view,
                audit,
            },
            served: api::served_versions(),
            timers: Timers::default(),
            lookups: HeldLookups::default(),
            farewell: None,
            intake: Intake::default(),
            session_ids: Rng::new(seed),
            shares: ShareRequests::default(),
            forwarding: Forwarding::default(),
            logins: Logins::none(seed),
            scratch: Decompressor::default(),
            changes: Changes::default(),
            early: VecDeque::new(),
            producer_ids: ProducerIds::default(),
            observations: Vec::new(),
            cached: None,
            produce_responses: Responses::default(),
            schemas: Schemas::default(),
        }
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: FrontendInput, out: &mut Vec<FrontendOutput>) {
        if let Some(farewell) = &mut self.farewell {
            farewell.begin_step(now, &self.env, &input);
        }
        match input {
            FrontendInput::Connected(id, client) => self.connected(now, id, client),
            FrontendInput::Frame(id, frame) => {
                let (frame, _turn) = self.take_in(now.mono, id, frame);
                self.frame(now, id, frame, out);
            }
            FrontendInput::Closed(id) => self.closed(now, id, out),
            FrontendInput::Shard(replies) => {
                for reply in replies {
                    self.shard_reply(now, reply, out);
                }
            }
            FrontendInput::Push(id, frame) => self.push(id, frame, out),
            FrontendInput::Controller(ticket, reply, offset) => {
                assert_eq!(
                    ticket.frontend, self.env.config.id,
                    "a reply for another frontend"
                );
                (self.changes).controller_answered(now, &self.env, ticket, &reply);
                self.await_view(now, (ticket, reply, offset), out);
            }
            FrontendInput::ProducerIds(ids) => {
                self.producer_ids
                    .take_block(&self.env.config, &mut self.connections, ids, out);
            }
            FrontendInput::View(view) => self.apply_view(now, view, out),
            FrontendInput::Suspect(node_id) => {
                self.lookups.suspects.add(now, &self.env.view, node_id);
            }
            FrontendInput::Probed(until) => {
                for id in self.lookups.probes.take_answered(until) {
                    self.lower_barrier(now, id, out);
                }
            }
            FrontendInput::Loggers(loggers) => self.follow_loggers(loggers),
            FrontendInput::Keys(listener, keys) => self.logins.set_keys(listener, keys),
            FrontendInput::Linger => {
                assert!(self.farewell.is_none(), "a node stops once");
                self.farewell = Some(Farewell::new(now, &self.env, &mut self.connections));
            }
            FrontendInput::Dismiss => self.dismiss(now, out),
            FrontendInput::Tunnel(id, frame) => {
                self.lend(now, out, |cx, _, forwarding| {
                    forwarding.tunnel_news(cx, id, frame)
                });
            }
            FrontendInput::TunnelReceiving(id) => {
                self.lend(now, out, |cx, _, forwarding| {
                    forwarding.extend_waits(cx, id)
                });
            }
            FrontendInput::Released(released) => self.released(now, released, out),
            FrontendInput::Memory => self.look_at_memory(now, out),
            FrontendInput::Tick => self.tick(now, out),
        }
        // A fetch begins once the replies before it are sent, and may be answered at once.
        while let Some(ticket) = self.connections.flush(out) {
            self.begin_fetch(now, ticket, out);
        }
        if let Some(events) = self.env.audit.take() {
            out.push(FrontendOutput::Audit(events));
        }
        if let Some(farewell) = &mut self.farewell {
            farewell.end_step(now, &self.env, &self.connections, out);
        }
    }

    /// When [`FrontendInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let quiet = self.farewell.as_ref().and_then(Farewell::deadline);
        self.timers
            .next()
            .into_iter()
            .chain(self.lookups.deadline())
            .chain(self.logins.deadline())
            .chain(quiet)
            .chain(self.intake.deadline())
            .chain(self.throttles.deadline())
            .chain(self.forwarding.deadline())
            .chain(self.racks.deadline())
            .min()
    }

    /// Whether the connection may hand in another request now. A `false` is followed by a
    /// [`FrontendOutput::Resume`].
    pub fn accepts(&mut self, id: ConnectionId) -> bool {
        let limit = self.env.config.max_pipelined;
        self.connections
            .get(id)
            .is_none_or(|connection| connection.accepts(limit))
    }

    /// What was observed since the last call.
    pub fn take_observations(&mut self) -> std::vec::Drain<'_, Observation> {
        self.observations.drain(..)
    }

    /// How this frontend is set up.
    #[must_use]
    pub const fn config(&self) -> &FrontendConfig {
        &self.env.config
    }

    /// What a handler may read for this connection. The audit log names `api`.
    fn context(&self, now: Now, id: ConnectionId, api: Option<ApiKey>) -> Context<'_> {
        self.env.context(now, self.connections.client(id), api)
    }

    fn follow_loggers(&mut self, loggers: Arc<Loggers>) {
        self.env.audit.follow(&loggers);
        self.env.config.loggers = loggers;
        // The audit log hears only of a write that is checked.
        self.cached = None;
    }

    fn is_from_broker(&self, id: ConnectionId) -> bool {
        self.env.may_be_broker(self.connections.client(id))
    }

    fn connected(&mut self, now: Now, id: ConnectionId, client: Client) {
        assert!(
            client.listener < self.env.config.identity.listeners.len(),
            "{id:?} came in on an unknown listener"
        );
        let forwards = client.is_confined || self.env.addresses(&client).forwards();
        let mut connection = Connection::new(id, Arc::new(client), forwards);
        self.logins.connected(now, &mut connection);
        if connection.login.is_none() {
            self.telemetry.enter(now, &self.env, &mut connection);
        }
        self.connections.insert(connection);
    }

    fn closed(&mut self, now: Now, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        self.end_holds(now, id, out);
        let Some(mut connection) = self.connections.remove(id) else {
            // Both ends may close a connection.
            return;
        };
        self.logins.leave(&mut connection);
        self.changes.end_commits(now, &self.env, id);
        self.forwarding.leave(id, out);
        self.throttles.leave(&connection);
        if connection.lent.is_some() {
            self.lend(now, out, |cx, shares, _| shares.leave(cx, id));
        }
        if let Some(heartbeats) = connection.heartbeats.take() {
            let ticket = self.connections.ticket(id, u64::MAX);
            out.push(heartbeats.hang_up(ticket, self.env.config.shard_count));
        }
        self.telemetry.leave(now, &connection);
        if let Some((at, request)) = connection.produce_timer {
            self.timers.disarm(at, self.connections.ticket(id, request));
        }
        let fed = connection.follower.iter().flat_map(|it| it.shards());
        for shard in fed.chain(connection.bucket_shard) {
            out.push(FrontendOutput::Shard(
                shard,
                ShardRequest::EndSession(self.env.config.id, id),
            ));
        }
        for (request, deadline, slot) in connection.waiting_fetches() {
            let ticket = self.connections.ticket(id, request);
            self.timers.disarm(deadline, ticket);
            for shard in slot.shards() {
                out.push(FrontendOutput::Shard(
                    shard,
                    ShardRequest::CancelFetch(ticket),
                ));
            }
        }
    }

    fn shard_reply(&mut self, now: Now, reply: ShardReply, out: &mut Vec<FrontendOutput>) {
        assert_eq!(
            reply.ticket().frontend,
            self.env.config.id,
            "a reply for another frontend"
        );
        match reply {
            ShardReply::Produced { run, result } => self.produced(now, run, result, out),
            ShardReply::Unanswered { ticket, error } => self.unanswered(ticket, error, out),
            ShardReply::Fetched { ticket, parts } => self.fetched(now, ticket, parts, out),
            ShardReply::Fed { ticket, parts } => self.fed(now, ticket, parts, out),
            ShardReply::Share { ticket, reply } => {
                self.lend(now, out, |cx, shares, _| {
                    shares.shard_reply(cx, ticket, *reply)
                });
            }
            ShardReply::ShareSession { ticket, reply } => {
                let is_stopping = self.farewell.is_some();
                self.lend(now, out, |cx, shares, forwarding| {
                    shares.session_reply(cx, forwarding, ticket, *reply, is_stopping)
                });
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

    /// The controller's answer counts once the view has what it was decided on. If no such view will come, the client is
    /// told to ask again: all its later replies wait behind this one (rule L9).
    fn await_view(&mut self, now: Now, answer: ControllerAnswer, out: &mut Vec<FrontendOutput>) {
        let (ticket, reply, offset) = answer;
        if offset <= self.env.view.image.offset() {
            self.controller_reply(now, ticket, reply, out);
        } else if self.env.view.is_stalled {
            let undecided = ControllerReply::NotController { leader: None };
            self.controller_reply(now, ticket, undecided, out);
        } else {
            self.early.push_back((ticket, reply, offset));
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
        let Some(finish) = self
            .connections
            .slot(ticket)
            .and_then(Slot::take_controller)
        else {
            assert!(
                self.connections.get(id).is_none(),
                "{ticket:?} does not wait for the controller"
            );
            return;
        };
        let connection = self.connections.of_request(id);
        self.throttles
            .settle_mutations(now, connection, ticket.request, &mut reply);
        self.after_controller(now, ticket, (reply, finish), out);
    }

    fn apply_view(&mut self, now: Now, view: Arc<ClusterView>, out: &mut Vec<FrontendOutput>) {
        assert!(
            view.image.offset() >= self.env.view.image.offset(),
            "views come in the order of the metadata log"
        );
        leader_hints::note_departed(now, &self.env.view, &view, &mut self.connections);
        self.env.config.sessions.keep_at_most(session_slots(&view));
        self.throttles.apply_view(&view, &mut self.connections);
        self.racks.apply_view(&view, &mut self.connections);
        self.producer_ids.apply_view(&self.env.view, &view);
        logins::review_sessions(now, &self.env.view, &view, &mut self.connections);
        let (old, new) = (&self.env.view.image, &view.image);
        let has_other_rights = old.acls() != new.acls() || old.logins() != new.logins();
        // Some calls above compare with the old view. Those below may serve requests, which need the new one.
        self.env.view = view;
        self.cached = None;
        self.forwarding.apply_view(now, &self.env.view);
        self.review_suspects(now, out);
        if has_other_rights {
            // A fetch is checked when it arrives, and may ask to wait for weeks.
            for id in Vec::from_iter(self.connections.iter_mut().map(|it| it.id)) {
                self.end_fetch_waits(now, id, out);
            }
        }
        for answer in std::mem::take(&mut self.early) {
            self.await_view(now, answer, out);
        }
    }

    fn review_suspects(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        let settled = self.lookups.suspects.take_settled(now, &self.env.view);
        for id in settled.unwrap_or_default() {
            self.lower_barrier(now, id, out);
        }
    }

    /// Fetches stop waiting, and each connection is closed behind its last reply.
    fn dismiss(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        let farewell = self.farewell.as_mut().expect("a frontend lingers first");
        for id in farewell.dismiss() {
            self.end_fetch_waits(now, id, out);
        }
    }
}

fn session_slots(view: &ClusterView) -> usize {
    view.broker
        .network
        .max_incremental_fetch_session_cache_slots
}
