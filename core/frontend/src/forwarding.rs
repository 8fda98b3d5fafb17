//! Clients of a forwarding listener reach this node only. Their requests go on to leaders and coordinators.
//!
//! Each connection has its own tunnel to each node that it needs: an ordinary connection to that node's listener for
//! brokers. So a client's batches stay in order, and its waiting Fetch or JoinGroup holds up no other client. Produce
//! requests pipeline. Any other forwarded request is a barrier, so that a connection has one large answer at a time.
//! So is the first Produce after a change of partitions, until those before it are answered: they may be on their way to
//! another leader.
//! A tunnel names its client first (`access.rs`), so the other node checks the client's rights, not this node's.
//! Nothing is sent twice: when a tunnel ends, its requests fail with a code that the client retries.
//!
//! A Fetch goes to the leader even if this node has a replica. The client takes this node for the
//! leader, and would reset its position if the replica lacked an offset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use chronik_controller::PeerAddress;
use chronik_messages::{ConnectionId, Pieces, Ticket, TunnelId};
use chronik_model::{Mono, NodeId, Now};
use chronik_protocol::ApiKey;

use super::access::introduction;
use super::timers::Timers;
use super::{BROKER_LISTENER, CloseReason, Frontend, FrontendOutput, Observation, Slot};
use crate::api::access::Trail;
use crate::api::forward::{Answerer, Frames, Incoming, Manner, Merge, Plan, Planned, Ways};
use crate::api::{Context, Request};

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
    pub(super) timers: Timers,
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
}

impl fmt::Debug for Forwarded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} waits for {:?}", self.manner, self.awaited)
    }
}

impl Forwarding {
    fn tunnel(&mut self, client: ConnectionId, node_id: NodeId) -> Option<&mut Tunnel> {
        self.tunnels.get_mut(&client)?.get_mut(&node_id)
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

    fn take(&mut self, ticket: Ticket) -> Option<Forwarded> {
        let request = self.requests.remove(&ticket)?;
        self.timers.disarm(request.deadline, ticket);
        Some(request)
    }
}

impl Frontend {
    /// Keeps a Produce for later if partitions have changed since earlier ones were forwarded. Returns whether it did.
    pub(super) fn hold_produce(&mut self, id: ConnectionId, frame: &Bytes) -> bool {
        let is_outdated = |it: &Forwarded| it.topics_version != self.env.view.topics_version;
        let holds = frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
            && self.oldest_forwarded(id).is_some_and(is_outdated);
        if holds {
            self.forwarding.held.insert(id);
            let connection = self.connections.of_request(id);
            connection.barrier = true;
            connection.backlog.push_front(frame.clone());
        }
        holds
    }

    fn oldest_forwarded(&self, id: ConnectionId) -> Option<&Forwarded> {
        let mut from_first = self
            .forwarding
            .requests
            .range(self.connections.ticket(id, 0)..);
        let (ticket, request) = from_first.next()?;
        (ticket.connection == id).then_some(request)
    }

    /// How a request is forwarded; `None` if this node serves all of it.
    pub(super) fn plan(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        request: &Request<'_>,
        answerer: Answerer,
    ) -> Planned {
        let has_own_tunnel = self.forwarding.tunnel(id, self.env.view.node_id).is_some();
        let allowance = self
            .throttles
            .fetch_allowance(self.connections.of_request(id));
        let context = Context {
            // The node that serves a part writes its refusal down.
            trail: Trail::default(),
            ..self.env.context(now, self.connections.client(id), None)
        };
        answerer(Incoming {
            context: &context,
            request,
            frame,
            ways: self.forwarding.ways.entry(id).or_default(),
            has_own_tunnel,
            allowance,
        })
    }

    /// Sends the frames of a plan, and takes a slot for the reply if there is one.
    pub(super) fn forward(
        &mut self,
        now: Now,
        id: ConnectionId,
        correlation_id: i32,
        plan: Plan,
        out: &mut Vec<FrontendOutput>,
    ) {
        if let Manner::Unanswered(error) = plan.manner {
            for ask in plan.asks {
                self.send_on(id, ask, None, out);
            }
            self.observations
                .push(Observation::ProduceForwarded { took: None });
            let reason = error.map(CloseReason::UnacknowledgedFailure);
            out.extend(reason.map(|reason| FrontendOutput::Close(id, reason)));
            return;
        }
        let ticket = self
            .connections
            .push(id, Slot::Forwarded)
            .expect("a request has a connection");
        self.forward_in(now, ticket, correlation_id, plan, out);
    }

    /// Sends the frames of a plan for a request that has its slot.
    pub(super) fn forward_in(
        &mut self,
        now: Now,
        ticket: Ticket,
        correlation_id: i32,
        plan: Plan,
        out: &mut Vec<FrontendOutput>,
    ) {
        let id = ticket.connection;
        let (asked, answer) = (plan.asks.len(), Some((correlation_id, Some(ticket))));
        let asks = plan.asks.into_iter();
        let awaited: Vec<NodeId> = asks
            .filter_map(|ask| self.send_on(id, ask, answer, out))
            .collect();
        if let Some(connection) = self.connections.get(id) {
            connection.barrier = !matches!(plan.manner, Manner::Produce);
        }
        let wait_ms = if awaited.is_empty() { 0 } else { plan.wait_ms };
        let request = Forwarded {
            correlation_id,
            began: now.mono,
            topics_version: self.env.view.topics_version,
            deadline: now.mono.plus_ms(wait_ms),
            is_complete: awaited.len() == asked,
            awaited,
            answers: Vec::new(),
            manner: plan.manner,
            merge: plan.merge,
        };
        self.forwarding.timers.arm(request.deadline, ticket);
        self.forwarding.requests.insert(ticket, request);
    }

    /// Sends a frame, through a new tunnel if need be. Returns the node, unless it has no address for brokers.
    fn send_on(
        &mut self,
        client: ConnectionId,
        (node_id, frame): (NodeId, Bytes),
        answer: Option<(i32, Option<Ticket>)>,
        out: &mut Vec<FrontendOutput>,
    ) -> Option<NodeId> {
        if self.forwarding.tunnel(client, node_id).is_none() {
            let address = self.address_for_brokers(node_id)?;
            self.forwarding.opened += 1;
            let id = TunnelId {
                client,
                node_id,
                number: self.forwarding.opened,
            };
            let tunnels = self.forwarding.tunnels.entry(client).or_default();
            tunnels.insert(
                node_id,
                Tunnel {
                    id,
                    waiting: VecDeque::new(),
                },
            );
            out.push(FrontendOutput::Tunnel(id, TunnelOrder::Open(address)));
            let introduction =
                introduction(&self.env, self.connections.client(client)).map(TunnelOrder::Send);
            out.extend(introduction.map(|order| FrontendOutput::Tunnel(id, order)));
        }
        let tunnel = self.forwarding.tunnel(client, node_id)?;
        tunnel.waiting.extend(answer);
        out.push(FrontendOutput::Tunnel(tunnel.id, TunnelOrder::Send(frame)));
        Some(node_id)
    }

    fn address_for_brokers(&self, node_id: NodeId) -> Option<PeerAddress> {
        let name = self.env.tunnel_listener();
        let mut endpoints = self.env.view.image.broker(node_id)?.endpoints.iter();
        let endpoint = endpoints.find(|each| each.listener.eq_ignore_ascii_case(name))?;
        Some(PeerAddress {
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
    }

    /// A tunnel has brought a frame, or has ended.
    pub(super) fn tunnel_news(
        &mut self,
        now: Now,
        id: TunnelId,
        frame: Option<Bytes>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let tunnel = self.forwarding.tunnel(id.client, id.node_id);
        let Some(tunnel) = tunnel.filter(|tunnel| tunnel.id == id) else {
            // It was given up meanwhile.
            return;
        };
        let Some(frame) = frame else {
            return self.end_tunnel(now, id.client, id.node_id, None, out);
        };
        match tunnel
            .waiting
            .pop_front_if(|(asked, _)| frame.starts_with(&asked.to_be_bytes()))
        {
            Some((_, Some(ticket))) => {
                self.node_answered(now, ticket, id.node_id, Some(frame), out)
            }
            Some((_, None)) => {}
            None => {
                let reason = "it answers another request: check its address for brokers";
                self.end_tunnel(now, id.client, id.node_id, Some(reason), out);
            }
        }
    }

    /// Fails the requests in a tunnel. With a reason, the host has yet to close it.
    fn end_tunnel(
        &mut self,
        now: Now,
        client: ConnectionId,
        node_id: NodeId,
        reason: Option<&'static str>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let tunnels = self.forwarding.tunnels.get_mut(&client);
        let tunnel = tunnels.and_then(|tunnels| tunnels.remove(&node_id));
        let tunnel = tunnel.expect("an awaited node has a tunnel");
        if let Some(ways) = self.forwarding.ways.get_mut(&client) {
            ways.cut(node_id);
        }
        out.extend(
            reason.map(|reason| FrontendOutput::Tunnel(tunnel.id, TunnelOrder::Abort(reason))),
        );
        for ticket in tunnel.waiting.into_iter().filter_map(|(_, ticket)| ticket) {
            self.node_answered(now, ticket, node_id, None, out);
        }
    }

    fn node_answered(
        &mut self,
        now: Now,
        ticket: Ticket,
        node_id: NodeId,
        frame: Option<Bytes>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let request = self.forwarding.requests.get_mut(&ticket);
        let request = request.expect("a request stays until its last node has answered");
        request.awaited.retain(|awaited| *awaited != node_id);
        request.is_complete &= frame.is_some();
        request.answers.extend(frame.map(|frame| (node_id, frame)));
        if request.awaited.is_empty() {
            return self.finish_forwarded(now, ticket, out);
        }
        if let Manner::Fetch(end_wait) = &request.manner {
            let (end_wait, answer) = (end_wait.clone(), Some((request.correlation_id, None)));
            request.manner = Manner::Other;
            for other in request.awaited.clone() {
                self.send_on(ticket.connection, (other, end_wait.clone()), answer, out);
            }
        }
    }

    fn finish_forwarded(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let request = self.forwarding.take(ticket).expect("a request ends once");
        if !request.is_complete {
            self.observations.push(Observation::ForwardingFailed);
        }
        let mut reply = (request.merge)(request.answers);
        if self.throttles.is_on
            && let Ok(reply) = &mut reply
            && let Some(connection) = self.connections.get(ticket.connection)
        {
            self.throttles.count_forwarded(
                now,
                connection,
                ticket.request,
                request.correlation_id,
                reply,
            );
        }
        self.connections.fill(ticket, reply.map(Pieces::One), out);
        if matches!(request.manner, Manner::Produce) {
            let took = Some(now.mono.since(request.began));
            self.observations
                .push(Observation::ProduceForwarded { took });
            let id = ticket.connection;
            if self.oldest_forwarded(id).is_none() && self.forwarding.held.remove(&id) {
                self.lower_barrier(now, id, out);
            }
        } else {
            self.lower_barrier(now, ticket.connection, out);
        }
    }

    /// Shortens the wait for nodes that the view has fenced. A paused node would never end its tunnels.
    pub(super) fn review_forwarded(&mut self, now: Now) {
        let (soon, timers) = (now.mono.plus_ms(FENCED_MS), &mut self.forwarding.timers);
        let is_fenced = |node_id: &NodeId| self.env.view.image.live_epoch(*node_id).is_none();
        for (ticket, request) in &mut self.forwarding.requests {
            if request.deadline > soon && request.awaited.iter().any(is_fenced) {
                timers.disarm(std::mem::replace(&mut request.deadline, soon), *ticket);
                timers.arm(soon, *ticket);
            }
        }
    }

    /// Answers come in order, so a late one ends its tunnel.
    pub(super) fn expire_forwarded(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        while let Some(ticket) = self.forwarding.timers.pop_due(now.mono) {
            let request = self.forwarding.requests.get(&ticket);
            let late = request
                .expect("a timer ends with its request")
                .awaited
                .clone();
            if late.is_empty() {
                self.finish_forwarded(now, ticket, out);
            }
            for node_id in late {
                let reason = "it does not answer: check its process and the network";
                self.end_tunnel(now, ticket.connection, node_id, Some(reason), out);
            }
        }
    }
}
