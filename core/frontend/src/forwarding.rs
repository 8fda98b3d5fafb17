//! Clients of a forwarding listener reach this node only. Their requests go on to leaders and coordinators. So do those of
//! clients that take this node for the leader of a staged topic.
//!
//! Each connection has its own tunnel to each node that it needs: an ordinary connection to that node's listener for
//! brokers. So a client's batches stay in order, and its waiting Fetch or JoinGroup holds up no other client. Produce
//! requests pipeline. Any other forwarded request is a barrier, so that a connection has one large answer at a time.
//! So is the first Produce after a change of partitions, until those before it are answered: they may be on their way to
//! another leader.
//! A tunnel names its client first (`access.rs`), so the other node checks the client's rights, not this node's.
//! Nothing is sent twice: when a tunnel ends, its requests fail with a code that the client retries.
//!
//! A client that takes a follower for the leader would reset its position if the replica lacked an offset. So a Fetch goes to
//! the leader, unless its topic is staged. There the follower *refers* a partition to the leader where it can not answer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use chronik_controller::PeerAddress;
use chronik_memory::InFlight;
use chronik_messages::{ClusterView, ConnectionId, ReplyPieces, Ticket, TunnelId};
use chronik_model::{Mono, NodeId, Now, TopicPartition};

use super::access::introduction;
use super::timers::Timers;
use super::{
    BROKER_LISTENER, CloseReason, Connections, Environment, FrontendOutput, Observation, Slot,
};
use crate::api::access::Trail;
use crate::api::forward::{ANSWER_MS, Answerer, Frames, Incoming, Manner, Merge, Plan, Ways};
use crate::api::{Context, HandlerError, Request};
use crate::step_context::StepContext;

/// Time that a fenced node still has for its answers. A node that stops gracefully does send them.
const FENCED_MS: i64 = 500;

/// What the host is to do with a tunnel.
#[derive(Debug)]
pub enum TunnelOrder {
    /// Connect. Frames may follow at once.
    Open(PeerAddress),
    /// Write a whole frame.
    Send(Bytes),
    /// The client has left: write what waits, then close. A producer with `acks=0` leaves before its records arrive.
    Finish,
    /// Close at once. The text is for the operator.
    Abort(&'static str),
}

/// The name of the listener that tunnels lead to, given the names of a node's listeners and its settings.
pub fn tunnel_listener<'a>(
    mut names: impl Iterator<Item = &'a str> + Clone,
    settings: &BTreeMap<String, String>,
) -> &'a str {
    let named = settings
        .get("inter.broker.listener.name")
        .or_else(|| settings.get("security.inter.broker.protocol"))
        .map_or("PLAINTEXT", String::as_str);
    let find = |wanted| names.clone().find(|name| name.eq_ignore_ascii_case(wanted));
    let found = [BROKER_LISTENER, named].into_iter().find_map(find);
    found.or_else(|| names.next()).unwrap_or_default()
}

/// The tunnels of one frontend, and the requests in them.
#[derive(Debug, Default)]
pub(super) struct Forwarding {
    tunnels: BTreeMap<ConnectionId, BTreeMap<NodeId, Tunnel>>,
    ways: BTreeMap<ConnectionId, Ways>,
    requests: BTreeMap<Ticket, Forwarded>,
    /// Connections whose backlog begins with a Produce that waits for their forwarded ones.
    held: BTreeSet<ConnectionId>,
    timers: Timers,
    opened: usize,
}

#[derive(Debug)]
struct Tunnel {
    id: TunnelId,
    /// The correlation id of each answer to come, and its request. Nobody waits for the Fetch that ends a wait.
    waiting: VecDeque<(i32, Option<Ticket>)>,
}

struct Forwarded {
    correlation_id: i32,
    began: Mono,
    /// Of the view by which it was divided.
    topics_version: i64,
    deadline: Mono,
    /// The nodes that may still answer.
    awaited: Vec<NodeId>,
    answers: Frames,
    is_complete: bool,
    manner: Manner,
    merge: Merge,
    /// What a Produce takes of its connection's window.
    in_flight: Option<InFlight>,
}

impl fmt::Debug for Forwarded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} waits for {:?}", self.manner, self.awaited)
    }
}

impl Forwarding {
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.timers.next()
    }

    /// Whether partitions have changed since Produce requests of the connection were forwarded. The next one then has to
    /// be a barrier, which is lowered when those are answered.
    pub(super) fn holds_produce(
        &mut self,
        view: &ClusterView,
        connections: &Connections,
        id: ConnectionId,
    ) -> bool {
        let is_outdated = |it: &Forwarded| it.topics_version != view.topics_version;
        let holds = self.oldest(connections, id).is_some_and(is_outdated);
        self.held.extend(holds.then_some(id));
        holds
    }

    /// The next Fetch of the connection for this partition goes to its leader, as this node's replica can not answer it.
    pub(super) fn refer(&mut self, id: ConnectionId, partition: TopicPartition) {
        self.ways.entry(id).or_default().referred.insert(partition);
    }

    /// Whether that holds for any partition.
    pub(super) fn has_referred(&self, id: ConnectionId) -> bool {
        self.ways.get(&id).is_some_and(|it| !it.referred.is_empty())
    }

    /// Forwards a request, unless this node serves all of it. Returns whether it did.
    ///
    /// # Errors
    /// The request is malformed.
    pub(super) fn request(
        &mut self,
        cx: &mut StepContext<'_>,
        id: ConnectionId,
        frame: &Bytes,
        request: &Request<'_>,
        answerer: Answerer,
    ) -> Result<bool, HandlerError> {
        let has_own_tunnel = self.tunnel(id, cx.env.view.node_id).is_some();
        let connection = cx.connections.of_request(id);
        let (allowance, forwards) = (
            cx.throttles.fetch_allowance(connection),
            connection.forwards,
        );
        let context = Context {
            // The node that serves a part writes its refusal down.
            trail: Trail::default(),
            ..cx.env.context(cx.now, cx.connections.client(id), None)
        };
        let plan = answerer(Incoming {
            context: &context,
            request,
            frame,
            ways: self.ways.entry(id).or_default(),
            forwards,
            staged: cx.staged,
            has_own_tunnel,
            allowance,
        })?;
        let Some(plan) = plan else { return Ok(false) };
        self.forward(cx, id, request.correlation_id, plan);
        Ok(true)
    }

    /// Keeps bytes in flight until a forwarded Produce is answered. One with `acks=0` has no deadline to miss.
    pub(super) fn keep_in_flight(&mut self, ticket: Ticket, bytes: InFlight) {
        if let Some(request) = self.requests.get_mut(&ticket) {
            request.in_flight = Some(bytes);
        }
    }

    /// Sends the frames of a plan, and takes a slot for the reply if there is one.
    fn forward(
        &mut self,
        cx: &mut StepContext<'_>,
        id: ConnectionId,
        correlation_id: i32,
        plan: Plan,
    ) {
        if let Manner::Unanswered(error) = plan.manner {
            for ask in plan.asks {
                self.send_on(cx, id, ask, None);
            }
            cx.observations
                .push(Observation::ProduceForwarded { took: None });
            let reason = error.map(CloseReason::UnacknowledgedFailure);
            cx.out
                .extend(reason.map(|reason| FrontendOutput::Close(id, reason)));
            return;
        }
        let ticket = cx.connections.push(id, Slot::Forwarded);
        self.forward_in(cx, ticket, correlation_id, plan);
    }

    /// Sends the frames of a plan for a request that has its slot.
    pub(super) fn forward_in(
        &mut self,
        cx: &mut StepContext<'_>,
        ticket: Ticket,
        correlation_id: i32,
        plan: Plan,
    ) {
        let id = ticket.connection;
        let (asked, answer) = (plan.asks.len(), Some((correlation_id, Some(ticket))));
        let asks = plan.asks.into_iter();
        let awaited: Vec<NodeId> = asks
            .filter_map(|ask| self.send_on(cx, id, ask, answer))
            .collect();
        if let Some(connection) = cx.connections.get(id) {
            connection.barrier = !matches!(plan.manner, Manner::Produce);
        }
        let wait_ms = if awaited.is_empty() { 0 } else { plan.wait_ms };
        let request = Forwarded {
            correlation_id,
            began: cx.now.mono,
            topics_version: cx.env.view.topics_version,
            deadline: cx.now.mono.plus_ms(wait_ms),
            is_complete: awaited.len() == asked,
            awaited,
            answers: Vec::new(),
            manner: plan.manner,
            merge: plan.merge,
            in_flight: None,
        };
        self.timers.arm(request.deadline, ticket);
        self.requests.insert(ticket, request);
    }

    /// Sends a frame, through a new tunnel if need be. Returns the node, unless it has no address for brokers.
    fn send_on(
        &mut self,
        cx: &mut StepContext<'_>,
        client: ConnectionId,
        (node_id, frame): (NodeId, Bytes),
        answer: Option<(i32, Option<Ticket>)>,
    ) -> Option<NodeId> {
        if self.tunnel(client, node_id).is_none() {
            let address = address_for_brokers(cx.env, node_id)?;
            self.opened += 1;
            let id = TunnelId {
                client,
                node_id,
                number: self.opened,
            };
            let tunnels = self.tunnels.entry(client).or_default();
            tunnels.insert(
                node_id,
                Tunnel {
                    id,
                    waiting: VecDeque::new(),
                },
            );
            cx.out
                .push(FrontendOutput::Tunnel(id, TunnelOrder::Open(address)));
            let connection = cx.connections.of_request(client);
            let introduction = introduction(cx.env, connection).map(TunnelOrder::Send);
            cx.out
                .extend(introduction.map(|order| FrontendOutput::Tunnel(id, order)));
        }
        let tunnel = self.tunnel(client, node_id)?;
        tunnel.waiting.extend(answer);
        cx.out
            .push(FrontendOutput::Tunnel(tunnel.id, TunnelOrder::Send(frame)));
        Some(node_id)
    }

    /// A tunnel has brought a frame, or has ended.
    pub(super) fn tunnel_news(
        &mut self,
        cx: &mut StepContext<'_>,
        id: TunnelId,
        frame: Option<Bytes>,
    ) {
        let tunnel = self.tunnel(id.client, id.node_id);
        let Some(tunnel) = tunnel.filter(|tunnel| tunnel.id == id) else {
            // It was given up meanwhile.
            return;
        };
        let Some(frame) = frame else {
            return self.end_tunnel(cx, id.client, id.node_id, None);
        };
        match tunnel
            .waiting
            .pop_front_if(|(asked, _)| frame.starts_with(&asked.to_be_bytes()))
        {
            Some((_, Some(ticket))) => self.node_answered(cx, ticket, id.node_id, Some(frame)),
            Some((_, None)) => {}
            None => {
                let reason = "it answers another request: check its address for brokers";
                self.end_tunnel(cx, id.client, id.node_id, Some(reason));
            }
        }
    }

    /// An answer is on its way in. The time that it takes counts for none of the requests in its tunnel (rule T15).
    pub(super) fn extend_waits(&mut self, cx: &StepContext<'_>, id: TunnelId) {
        let is_fenced = cx.env.view.image.live_epoch(id.node_id).is_none();
        let until = (cx.now.mono).plus_ms(if is_fenced { FENCED_MS } else { ANSWER_MS });
        let tunnel = (self.tunnels.get(&id.client)).and_then(|it| it.get(&id.node_id));
        let waiting = tunnel.filter(|it| it.id == id).map(|it| &it.waiting);
        for ticket in waiting.into_iter().flatten().filter_map(|it| it.1) {
            if let Some(request) = self.requests.get_mut(&ticket)
                && request.deadline < until
            {
                let before = std::mem::replace(&mut request.deadline, until);
                self.timers.disarm(before, ticket);
                self.timers.arm(until, ticket);
            }
        }
    }

    /// Ends the tunnels of a client, so that new ones introduce it again. Its client retries what was in them.
    pub(super) fn end_tunnels(&mut self, cx: &mut StepContext<'_>, client: ConnectionId) {
        while let Some(tunnel) = (self.tunnels.get(&client)).and_then(|it| it.values().next()) {
            let id = tunnel.id;
            cx.out.push(FrontendOutput::Tunnel(id, TunnelOrder::Finish));
            self.end_tunnel(cx, client, id.node_id, None);
        }
    }

    /// Fails the requests in a tunnel. With a reason, the host has yet to close it.
    fn end_tunnel(
        &mut self,
        cx: &mut StepContext<'_>,
        client: ConnectionId,
        node_id: NodeId,
        reason: Option<&'static str>,
    ) {
        let tunnels = self.tunnels.get_mut(&client);
        let tunnel = tunnels.and_then(|tunnels| tunnels.remove(&node_id));
        let tunnel = tunnel.expect("an awaited node has a tunnel");
        if let Some(ways) = self.ways.get_mut(&client) {
            ways.cut(node_id);
        }
        cx.out.extend(
            reason.map(|reason| FrontendOutput::Tunnel(tunnel.id, TunnelOrder::Abort(reason))),
        );
        for ticket in tunnel.waiting.into_iter().filter_map(|(_, ticket)| ticket) {
            self.node_answered(cx, ticket, node_id, None);
        }
    }

    fn node_answered(
        &mut self,
        cx: &mut StepContext<'_>,
        ticket: Ticket,
        node_id: NodeId,
        frame: Option<Bytes>,
    ) {
        let request = self.requests.get_mut(&ticket);
        let request = request.expect("a request stays until its last node has answered");
        request.awaited.retain(|awaited| *awaited != node_id);
        request.is_complete &= frame.is_some();
        request.answers.extend(frame.map(|frame| (node_id, frame)));
        if request.awaited.is_empty() {
            return self.finish(cx, ticket);
        }
        if let Manner::Fetch(end_wait) = &request.manner {
            let (end_wait, answer) = (end_wait.clone(), Some((request.correlation_id, None)));
            request.manner = Manner::Other;
            for other in request.awaited.clone() {
                self.send_on(cx, ticket.connection, (other, end_wait.clone()), answer);
            }
        }
    }

    /// Makes the reply of the answers that have come.
    pub(super) fn finish(&mut self, cx: &mut StepContext<'_>, ticket: Ticket) {
        let request = self.take(ticket).expect("a request ends once");
        if !request.is_complete {
            cx.observations.push(Observation::ForwardingFailed);
        } else if let Some(bytes) = request.in_flight {
            bytes.finish(cx.now.mono);
        }
        let mut reply = (request.merge)(request.answers);
        if cx.throttles.is_on
            && let Ok(reply) = &mut reply
            && let Some(connection) = cx.connections.get(ticket.connection)
        {
            cx.throttles.count_forwarded(
                cx.now,
                connection,
                ticket.request,
                request.correlation_id,
                reply,
            );
        }
        cx.connections
            .fill(ticket, reply.map(ReplyPieces::One), cx.out);
        if matches!(request.manner, Manner::Produce) {
            let took = Some(cx.now.mono.since(request.began));
            cx.observations.push(Observation::ProduceForwarded { took });
            let id = ticket.connection;
            if self.oldest(cx.connections, id).is_none() && self.held.remove(&id) {
                cx.lower_barrier(id);
            }
        } else {
            cx.lower_barrier(ticket.connection);
        }
    }

    /// Shortens the wait for nodes that the view has fenced. A paused node would never end its tunnels.
    pub(super) fn apply_view(&mut self, now: Now, view: &ClusterView) {
        let (soon, timers) = (now.mono.plus_ms(FENCED_MS), &mut self.timers);
        let is_fenced = |node_id: &NodeId| view.image.live_epoch(*node_id).is_none();
        for (ticket, request) in &mut self.requests {
            if request.deadline > soon && request.awaited.iter().any(is_fenced) {
                timers.disarm(std::mem::replace(&mut request.deadline, soon), *ticket);
                timers.arm(soon, *ticket);
            }
        }
    }

    /// A request whose time is up, and the nodes that it waits for. [`Self::give_up`] has to follow for each of them, or
    /// [`Self::finish`] if there is none.
    pub(super) fn pop_due(&mut self, now: Now) -> Option<(Ticket, Vec<NodeId>)> {
        let ticket = self.timers.pop_due(now.mono)?;
        let request = self.requests.get(&ticket);
        let request = request.expect("a timer ends with its request");
        Some((ticket, request.awaited.clone()))
    }

    /// Answers come in order, so a late one ends its tunnel.
    pub(super) fn give_up(&mut self, cx: &mut StepContext<'_>, ticket: Ticket, node_id: NodeId) {
        let reason = "it does not answer: check its process and the network";
        self.end_tunnel(cx, ticket.connection, node_id, Some(reason));
    }

    /// Forgets a connection that is closed.
    pub(super) fn leave(&mut self, client: ConnectionId, out: &mut Vec<FrontendOutput>) {
        self.held.remove(&client);
        self.ways.remove(&client);
        for tunnel in self
            .tunnels
            .remove(&client)
            .unwrap_or_default()
            .into_values()
        {
            for ticket in tunnel.waiting.iter().filter_map(|(_, ticket)| *ticket) {
                self.take(ticket);
            }
            out.push(FrontendOutput::Tunnel(tunnel.id, TunnelOrder::Finish));
        }
    }

    fn tunnel(&mut self, client: ConnectionId, node_id: NodeId) -> Option<&mut Tunnel> {
        self.tunnels.get_mut(&client)?.get_mut(&node_id)
    }

    fn take(&mut self, ticket: Ticket) -> Option<Forwarded> {
        let request = self.requests.remove(&ticket)?;
        self.timers.disarm(request.deadline, ticket);
        Some(request)
    }

    fn oldest(&self, connections: &Connections, id: ConnectionId) -> Option<&Forwarded> {
        let (ticket, request) = self.requests.range(connections.ticket(id, 0)..).next()?;
        (ticket.connection == id).then_some(request)
    }
}

fn address_for_brokers(env: &Environment, node_id: NodeId) -> Option<PeerAddress> {
    let name = env.tunnel_listener();
    let mut endpoints = env.view.image.broker(node_id)?.endpoints.iter();
    let endpoint = endpoints.find(|each| each.listener.eq_ignore_ascii_case(name))?;
    Some(PeerAddress {
        host: endpoint.host.clone(),
        port: endpoint.port,
    })
}
