//! From a frame to its handler, and from the handler's outcome to a slot.
//!
//! Kafka answers the requests of a connection in their order. So each request gets the connection's next slot, and a
//! reply that is ready waits there until all before it have left.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::ControllerRequest;
use chronik_coordinator::{GroupRequest, TxnRequest};
use chronik_messages::{
    Asker, ConnectionId, LogLevel, LoggerChange, Permissions, QuorumInput, RegistryQuestion,
    ReplyPieces, Ticket,
};
use chronik_model::{Now, TopicPartition};
use chronik_protocol::calls::is_call;
use chronik_protocol::stream::REPORT;
use chronik_protocol::{ApiKey, RequestHeader};

use super::access::{INTRODUCTION, take_introduction};
use super::leader_hints::disconnects_at_metadata;
use super::{CloseReason, Connection, Frontend, FrontendOutput, Notice, Observation, Slot};
use crate::api::share_group_heartbeat::Heartbeats;
use crate::api::{AfterPartitions, Context, HandlerError, Outcome, Request, Way, serve};

impl Frontend {
    /// Takes one request of a connection, without its length prefix. [`Frontend::step`] calls this.
    pub(super) fn frame(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: Bytes,
        out: &mut Vec<FrontendOutput>,
    ) {
        let Some(connection) = self.connections.get(id) else {
            // The frame was read before the connection was closed.
            return;
        };
        let is_behind = !connection.held.is_empty() && !connection.backlog.is_empty();
        if is_behind || !connection.may_begin(&frame) {
            connection.backlog.push_back(frame);
            return;
        }
        self.begin(now, id, &frame, out);
    }

    /// Takes a request whose turn it is, or that may be held behind others.
    #[inline(always)]
    fn begin(&mut self, now: Now, id: ConnectionId, frame: &Bytes, out: &mut Vec<FrontendOutput>) {
        let connection = self.connections.of_request(id);
        if !connection.socket_wait.lets_pass(frame) {
            return self.intake.close_soon(now.mono, id);
        }
        if connection.greeting.is_none() {
            self.racks.greet(connection, frame);
        }
        let may_hold = self.env.view.stages() || !connection.held.is_empty();
        // Nothing serves a frame before authentication has seen it.
        if let Some(login) = &connection.login
            && !login.server.lets_pass(now.mono, frame)
            && self.authenticate(now, id, frame, out).is_break()
        {
            return;
        }
        if may_hold && self.hold(now, id, frame, out) {
            return;
        }
        if is_produce(frame) && self.awaits_forwarded(id) {
            return self.connections.of_request(id).put_back(frame);
        }
        self.serve(now, id, frame, out);
    }

    /// Whether the next Produce has to wait for the answers to forwarded ones. Its barrier is lowered when they are in.
    #[inline]
    fn awaits_forwarded(&mut self, id: ConnectionId) -> bool {
        let (view, connections) = (&self.env.view, &mut self.connections);
        connections.of_request(id).uses_tunnels()
            && self.forwarding.holds_produce(view, connections, id)
    }

    /// Handles a request that waits for nothing any more. Quotas come only here, so that each counts once.
    #[inline(always)]
    pub(super) fn serve(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) {
        let connection = self.connections.of_request(id);
        let forwards = connection.forwards || (connection.is_routed && is_produce(frame));
        if self.throttles.is_on && !connection.has_waited {
            (self.throttles).count_request(now, &self.env, connection, frame);
        }
        if let Err(reason) = self.request(now, id, frame, forwards, out) {
            self.observations.push(Observation::Malformed);
            out.push(FrontendOutput::Close(id, reason));
        }
    }

    /// Takes a frame that the connection's login does not let pass at sight. Breaks unless it is to be served.
    #[cold]
    fn authenticate(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> ControlFlow<()> {
        let connection = self.connections.of_request(id);
        let before = Arc::clone(&connection.client);
        let judged = (self.logins).authenticate(now, &self.env.view, connection, frame, out);
        let ControlFlow::Break(reply) = judged else {
            return ControlFlow::Continue(());
        };
        let is_first = before.login != connection.client.login;
        let has_other_groups = !is_first && before.groups != connection.client.groups;
        if is_first {
            self.telemetry.enter(now, &self.env, connection);
        } else if has_other_groups {
            self.telemetry.follow_groups(connection);
        }
        if let Some(reply) = reply {
            self.connections.reply(id, reply);
        }
        if has_other_groups {
            // Tunnels and waiting fetches have the rights of the last login.
            self.lend(now, out, |cx, _, forwarding| forwarding.end_tunnels(cx, id));
            self.end_fetch_waits(now, id, out);
        }
        ControlFlow::Break(())
    }

    fn request(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        forwards: bool,
        out: &mut Vec<FrontendOutput>,
    ) -> Result<(), CloseReason> {
        // Most Produce requests end here. One that differs from the connection's last only in its records reuses the
        // lookups and permission checks of that one.
        if !forwards && let Some(produced) = self.produce_cached(now, id, frame, out) {
            return produced;
        }
        let (header, body) = RequestHeader::decode(frame).map_err(|error| malformed(&error))?;
        let row = crate::api::find(header.api_key);
        let known = row.filter(|row| row.serves(&self.env.view, header.api_version));
        let Some(row) = known else {
            if (header.api_key, header.api_version) == (INTRODUCTION, 0) {
                return take_introduction(now, &self.env, self.connections.of_request(id), &body);
            }
            if header.api_key == REPORT {
                return self.take_report(now, id, (&body, header.api_version), out);
            }
            return self.refuse_version(id, &header, out);
        };
        if row.key == ApiKey::ApiVersions {
            let connection = self.connections.of_request(id);
            connection.hints.note_software(&body);
            connection.note_software(&body);
        }
        let is_lookup = matches!(row.key, ApiKey::Metadata | ApiKey::FindCoordinator);
        if is_lookup && self.withholds_leaders(now, id, row.key, frame, out) {
            return Ok(());
        }
        let request = Request {
            api_key: row.key,
            version: header.api_version,
            correlation_id: header.correlation_id,
            client_id: header.client_id,
            body: &body,
        };
        let failed = |error: HandlerError| {
            let client = header.client_id.unwrap_or("unnamed client");
            CloseReason::Malformed(format!(
                "{} v{} of {client}: {error}",
                row.key.name(),
                header.api_version
            ))
        };
        if forwards || (self.env.view.stages() && self.stands_in_for(id, row.key, &header)) {
            let ticket = self.connections.next_ticket(id);
            let forwarded = self.lend(now, out, |cx, _, forwarding| {
                forwarding.request(cx, id, frame, &request, row.answerer)
            });
            if forwarded.map_err(failed)? {
                if row.key == ApiKey::Produce {
                    self.count_forwarded(now.mono, ticket, frame.len());
                }
                return Ok(());
            }
        }
        let handled = match row.way {
            Way::Produce => self.produce(now, id, frame, &request, out)?,
            Way::Fetch => self.fetch(now, id, &request),
            Way::Share => self.lend(now, out, |cx, shares, forwarding| {
                shares.request(cx, forwarding, id, &request)
            }),
            Way::Handler(handler) => {
                let call = self.note_call(id, &header);
                let context = self.hinted_context(now, id, row.key);
                let outcome = serve(row, handler, &context, &request).map_err(failed)?;
                self.start(now, id, outcome, out);
                let slot = call.and_then(|it| self.connections.slot(it));
                if let Some(Slot::Partitions(slot)) = slot {
                    slot.overtakes = true;
                }
                Ok(())
            }
        };
        handled.map_err(failed)
    }

    /// Whether a request may be for partitions whose leader this node was shown as, and needs the true one (rule Z10).
    fn stands_in_for(&mut self, id: ConnectionId, key: ApiKey, header: &RequestHeader<'_>) -> bool {
        const OF_LEADERS: [ApiKey; 5] = [
            ApiKey::ListOffsets,
            ApiKey::OffsetForLeaderEpoch,
            ApiKey::DeleteRecords,
            ApiKey::DescribeProducers,
            ApiKey::WriteTxnMarkers,
        ];
        let connection = self.connections.of_request(id);
        let stands_in = match key == ApiKey::Fetch {
            true => self.forwarding.has_referred(id),
            false => {
                OF_LEADERS.contains(&key)
                    && !is_call(header)
                    && self.env.may_stand_in(&connection.client)
            }
        };
        connection.is_routed |= stands_in;
        stands_in
    }

    /// The context of a new request, with what its connection is told of leaders.
    fn hinted_context(&mut self, now: Now, id: ConnectionId, api: ApiKey) -> Context<'_> {
        let Connection { hints, client, .. } = self.connections.of_request(id);
        Context {
            refusals: hints.refusals(now, &self.env.view),
            departed: hints.departed(now),
            ..self.env.context(now, client, Some(api))
        }
    }

    /// Returns whether a request that asks who leads gets its answer later or from another node.
    fn withholds_leaders(
        &mut self,
        now: Now,
        id: ConnectionId,
        key: ApiKey,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        let (env, connections) = (&self.env, &mut self.connections);
        let connection = connections.of_request(id);
        if self.lookups.hold(now, env, connection, frame, out) {
            return true;
        }
        let closes = key == ApiKey::Metadata
            && disconnects_at_metadata(now, &env.view, connections, &mut self.timers, id);
        out.extend(closes.then_some(FrontendOutput::Close(id, CloseReason::Resigned)));
        closes
    }

    /// If the request is another node's call, marks its connection as a node's and returns the ticket that the call will
    /// have. A stopping server does not wait for such a connection to learn of the new leaders.
    fn note_call(&mut self, id: ConnectionId, header: &RequestHeader<'_>) -> Option<Ticket> {
        if !is_call(header) || !self.is_from_broker(id) {
            return None;
        }
        let connection = self.connections.get(id)?;
        connection.is_of_node = true;
        let request = connection.next();
        Some(self.connections.ticket(id, request))
    }

    /// Answers a request whose API or version is not served.
    fn refuse_version(
        &mut self,
        id: ConnectionId,
        header: &RequestHeader<'_>,
        out: &mut Vec<FrontendOutput>,
    ) -> Result<(), CloseReason> {
        let refusal =
            chronik_protocol::unsupported::unsupported_version_response(header, &self.served);
        let refusal = refusal.map_err(|error| malformed(&error))?;
        let refusal = refusal.ok_or_else(|| {
            let client = header.client_id.unwrap_or("unnamed client");
            let (key, version) = (header.api_key, header.api_version);
            CloseReason::Malformed(format!("{client} asked for api {key} version {version}"))
        })?;
        // A client that is too new tries an older version by itself.
        let row = crate::api::find(header.api_key);
        if let Some(row) = row.filter(|it| (0..it.min_version).contains(&header.api_version)) {
            let (api, oldest) = (row.key, row.min_version);
            let reason =
                format!("it is too old: upgrade it, or set it to {api} version {oldest} or later");
            let notice = Notice::refused(self.connections.client(id), header.client_id, reason);
            out.push(FrontendOutput::Notice(id, notice));
        }
        self.connections.reply(id, refusal);
        Ok(())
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
            Outcome::Reply(frame) => self.connections.reply(id, frame),
            Outcome::Refusal(frame, notice) => {
                out.push(FrontendOutput::Notice(id, notice));
                self.connections.reply(id, frame);
            }
            Outcome::Loggers(changes, then) => {
                self.change_loggers(changes, out);
                self.start(now, id, *then, out);
            }
            Outcome::Telemetry(answer) => {
                let (client, random) = (self.connections.of_request(id), self.logins.random());
                let reply = answer(self.telemetry.context(now, &self.env.view, client, random));
                let ticket = self.connections.push(id, Slot::Busy);
                (self.connections).fill(ticket, reply.map(ReplyPieces::One), out);
            }
            Outcome::Random(then) => {
                let outcome = then(self.logins.random());
                self.start(now, id, outcome, out);
            }
            Outcome::Controller(request, finish) => {
                let then = crate::slots::replying(finish);
                self.start(now, id, Outcome::ControllerThen(request, then), out);
            }
            Outcome::ControllerThen(request, then) => {
                let ticket = self.connections.push(id, Slot::Controller(then));
                self.connections.of_request(id).raise_barrier();
                self.ask_controller(now, ticket, request, out);
            }
            Outcome::Partitions(operations, finish) => {
                let hints = &mut self.connections.of_request(id).hints;
                hints.note_lookups(now, &self.env.view, &operations);
                self.start_partitions(now, id, operations, finish, out);
            }
            Outcome::PartitionsAndVolume(operations, finish) => {
                self.start_partitions_and_volume(id, operations, finish, out);
            }
            Outcome::PartitionsThenMetadata(operations, finish) => {
                self.start_partitions_then_metadata(id, operations, finish, out);
            }
            Outcome::RackBytes(finish) => self.ask_rack_bytes(id, finish, out),
            Outcome::Status(wish, finish) => {
                let ticket = self.await_answers(id, 1, finish);
                out.push(FrontendOutput::Status(ticket, wish));
            }
            Outcome::Search(question, finish) => {
                let ticket = self.await_answers(id, 1, finish);
                out.push(FrontendOutput::Search(ticket, Box::new(question)));
            }
            Outcome::Registry(question, finish) => self.ask_registry(id, question, finish, out),
            Outcome::Groups(requests, finish) => {
                let requests = self.for_groups(id, requests);
                self.start_partitions(now, id, requests, finish, out);
            }
            Outcome::GroupThen(partition, request, then) => {
                self.start_group_then(id, partition, request, then, out);
            }
            Outcome::Transactions(requests, finish) => {
                let requests = self.for_transactions(id, requests);
                self.start_partitions(now, id, requests, finish, out);
            }
            Outcome::ShareState(requests, finish) => {
                self.start_partitions(now, id, requests, finish, out);
            }
            Outcome::ProducerId(finish) => {
                let ticket = self.connections.push(id, Slot::ProducerId(finish));
                (self.producer_ids).request(&self.env.config, &mut self.connections, ticket, out);
            }
        }
    }

    /// A change that switches the audit log off is its last entry, and one that switches it on is its first.
    fn change_loggers(&mut self, changes: Vec<LoggerChange>, out: &mut Vec<FrontendOutput>) {
        if self.env.config.loggers.audit() >= LogLevel::Info {
            out.extend(self.env.audit.take().map(FrontendOutput::Audit));
        }
        out.push(FrontendOutput::Loggers(changes));
    }

    fn ask_registry(
        &mut self,
        id: ConnectionId,
        question: Box<RegistryQuestion>,
        finish: AfterPartitions,
        out: &mut Vec<FrontendOutput>,
    ) {
        let ticket = self.await_answers(id, 1, finish);
        let client = self.connections.client(id);
        self.changes.asked_registry(ticket, client, &question.call);
        out.push(FrontendOutput::Registry(ticket, question));
    }

    /// Gives each request the permissions of its client. The connection notes whose heartbeats it carries.
    fn for_groups(
        &mut self,
        id: ConnectionId,
        requests: Vec<(TopicPartition, Box<GroupRequest>)>,
    ) -> Vec<(TopicPartition, (Box<GroupRequest>, Permissions))> {
        if let Some(heartbeats) = requests.first().and_then(|it| Heartbeats::of(it.0, &it.1)) {
            self.connections.of_request(id).heartbeats = Some(heartbeats);
        }
        let permissions = Permissions::of(&self.env.view, self.connections.client(id));
        let with_rights = |(partition, it)| (partition, (it, permissions.clone()));
        requests.into_iter().map(with_rights).collect()
    }

    /// Only a request that may create an id needs its client.
    fn for_transactions(
        &self,
        id: ConnectionId,
        requests: Vec<(TopicPartition, Box<TxnRequest>)>,
    ) -> Vec<(TopicPartition, (Box<TxnRequest>, Permissions))> {
        let own = || Permissions::of(&self.env.view, self.connections.client(id));
        Vec::from_iter(requests.into_iter().map(|(partition, it)| {
            let permissions = matches!(*it, TxnRequest::Init(_)).then(own);
            (partition, (it, permissions.unwrap_or_default()))
        }))
    }

    /// Asks the controller for a request that is the barrier of its connection.
    pub(super) fn ask_controller(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut request: ControllerRequest,
        out: &mut Vec<FrontendOutput>,
    ) {
        if self.throttles.is_on {
            let connection = self.connections.of_request(ticket.connection);
            self.throttles.count_mutations(
                now,
                &self.env.view,
                connection,
                ticket.request,
                &mut request,
            );
        }
        let client = self.connections.client(ticket.connection);
        (self.changes).asked_controller(&self.env.view, ticket, client, &request);
        let asker = Asker::Request(ticket);
        let ask = QuorumInput::Request { asker, request };
        out.push(FrontendOutput::Quorum(ask));
    }

    /// Works off what waited behind a barrier, up to the next one.
    pub(super) fn lower_barrier(
        &mut self,
        now: Now,
        id: ConnectionId,
        out: &mut Vec<FrontendOutput>,
    ) {
        if let Some(connection) = self.connections.get(id) {
            assert!(
                connection.barrier,
                "a request for the controller is a barrier"
            );
            connection.barrier = false;
        }
        self.work_off(now, id, out);
    }

    /// Handles the held requests of a connection that are released, and then its backlog, as far as each may go on.
    ///
    /// Held requests stop at a full window as unread ones do. So a large object reaches the shards in pieces.
    pub(super) fn work_off(&mut self, now: Now, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        while let Some(connection) = self.connections.get(id) {
            let may_release = !connection.barrier && !connection.inflow.is_paused();
            if may_release && connection.held.is_due() {
                match self.awaits_forwarded(id) {
                    true => self.connections.of_request(id).raise_barrier(),
                    false => self.release_first(now, id, out),
                }
            } else if let Some(frame) = connection.take_from_backlog() {
                self.begin(now, id, &frame, out);
            } else {
                break;
            }
        }
        self.connections.look_at(id);
    }
}

#[inline]
pub(crate) fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
}

fn malformed(error: &dyn std::fmt::Display) -> CloseReason {
    CloseReason::Malformed(error.to_string())
}
