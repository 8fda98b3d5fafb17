//! ShareFetch (key 78) and ShareAcknowledge (key 79), versions 1 and 2 (KIP-932). Version 2 brings `record_limit` (KIP-1206) and
//! the renewal of locks (KIP-1222).
//!
//! A request first takes its epoch from its session. Then its acknowledgements go to their shards, and a fetch acquires records
//! when its reply would be the next of its connection. The reply leaves when the acknowledgements are durable.

mod acquiring;
mod answer;
mod asked;
mod forwarded;

use std::collections::BTreeMap;

use chronik_messages::{
    ConnectionId, SessionReply, SessionRequest, ShardId, ShardRequest, ShareMember, ShareReply,
    ShareRequest, Ticket,
};
use chronik_model::{ErrorCode, Mono, Now, TopicPartition};
use chronik_share::session::{Step, Stepped};

use crate::api::{HandlerError, Request};
use crate::{Frontend, FrontendOutput, Slot};
use acquiring::Acquiring;
pub(crate) use acquiring::Lent;
use answer::Answer;
use asked::Asked;

/// The share requests of a frontend that are not answered. Each has a [`Slot::Share`], unless its connection is closed.
#[derive(Debug, Default)]
pub(crate) struct ShareRequests(BTreeMap<Ticket, Box<Pending>>);

#[derive(Debug)]
struct Pending {
    asked: Asked,
    answer: Answer,
    stage: Stage,
    /// Shards that have yet to answer its acknowledgements.
    acknowledging: usize,
    /// When its timer runs out.
    deadline: Option<Mono>,
    /// Set if it may have to be forwarded. Later requests of its connection wait then.
    client_id: Option<String>,
}

#[derive(Debug)]
enum Stage {
    /// Its session has yet to answer.
    Session,
    /// The node has no room for its session. Clients ask again at once, so the refusal waits as a fetch would.
    Refused,
    Acquiring(Acquiring),
    Done,
}

impl Frontend {
    /// Takes a request of either API.
    pub(crate) fn share(
        &mut self,
        now: Now,
        id: ConnectionId,
        request: &Request<'_>,
        out: &mut Vec<FrontendOutput>,
    ) -> Result<(), HandlerError> {
        let mut answer = Answer::new(request);
        let api = Some(request.api_key);
        let read = asked::read(&self.context(now, id, api), request, &mut answer)?;
        let Some((asked, step)) = read else {
            self.connections.push(id, Slot::Ready(answer.encode(None)?));
            return Ok(());
        };
        // Replies leave in order, and this one must not wait for records that may never come.
        self.end_share_waits(now, id, None, out);
        let connection = self.connections.of_request(id);
        let may_forward = connection.forwards && !asked.is_forwarded;
        connection.barrier = may_forward;
        connection.lent.get_or_insert_default().take_back(&asked);
        let ticket = self.connections.push(id, Slot::Share).expect("it is open");
        let pending = Box::new(Pending {
            asked,
            answer,
            stage: Stage::Session,
            acknowledging: 0,
            deadline: None,
            client_id: may_forward.then(|| request.client_id.unwrap_or_default().to_owned()),
        });
        match step {
            Some(step) => self.step_session(ticket, pending, step, out),
            None => self.stepped(now, ticket, pending, Ok(Stepped::default()), out),
        }
        Ok(())
    }

    /// The shard of the sessions has something to say.
    pub(crate) fn session_reply(
        &mut self,
        now: Now,
        ticket: Ticket,
        reply: SessionReply,
        out: &mut Vec<FrontendOutput>,
    ) {
        match reply {
            SessionReply::Stepped(stepped) => {
                let pending = self.shares.0.remove(&ticket);
                let pending = pending.expect("a request stays until its session has answered");
                self.stepped(now, ticket, pending, stepped, out);
            }
            SessionReply::Ended(who) => self.release(&who, out),
            SessionReply::Stop(who) => {
                self.end_share_waits(now, ticket.connection, Some(&who), out)
            }
        }
    }

    /// The shard of some partitions has something to say. `ticket.part` is its number.
    pub(crate) fn share_reply(
        &mut self,
        now: Now,
        ticket: Ticket,
        reply: ShareReply,
        out: &mut Vec<FrontendOutput>,
    ) {
        let (shard, ticket) = (ticket.part, ticket.of_part(0));
        let Some(mut pending) = self.shares.0.remove(&ticket) else {
            // It was answered, or its connection closed, while the message was on its way.
            return;
        };
        match (reply, &mut pending.stage) {
            (ShareReply::Acknowledged(results), _) => {
                pending.acknowledging -= 1;
                for (partition, error) in results {
                    pending.answer.entry(partition).acknowledge_error = error;
                }
            }
            (ShareReply::Acquired(parts), Stage::Acquiring(acquiring)) => {
                acquiring.take(shard, parts, &mut pending.answer);
            }
            (ShareReply::Ready, Stage::Acquiring(acquiring)) => acquiring.wake(shard),
            (ShareReply::Ready, _) => {}
            (ShareReply::Acquired(_), _) => panic!("a fetch waits for each shard that it asks"),
        }
        self.pursue(now, ticket, pending, out);
    }

    /// The reply to a request would be the next of its connection.
    pub(crate) fn begin_share(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let waits_for_turn =
            |it: &Pending| matches!(&it.stage, Stage::Acquiring(it) if !it.has_begun);
        if self
            .shares
            .0
            .get(&ticket)
            .is_some_and(|it| waits_for_turn(it))
            && let Some(mut pending) = self.shares.0.remove(&ticket)
        {
            self.begin_acquiring(now, ticket, &mut pending);
            self.pursue(now, ticket, pending, out);
        }
    }

    /// The timer of a request has run out.
    pub(crate) fn share_expired(
        &mut self,
        now: Now,
        ticket: Ticket,
        out: &mut Vec<FrontendOutput>,
    ) {
        let pending = self.shares.0.remove(&ticket);
        let mut pending = pending.expect("a timer ends with its request");
        pending.end_wait();
        self.pursue(now, ticket, pending, out);
    }

    /// The fetches of a connection wait no longer. With `ended`, that is for one member, and they acquire no more.
    pub(crate) fn end_share_waits(
        &mut self,
        now: Now,
        id: ConnectionId,
        ended: Option<&ShareMember>,
        out: &mut Vec<FrontendOutput>,
    ) {
        for (ticket, mut pending) in self.take_shares(id) {
            match (ended, &mut pending.stage) {
                (None, _) => pending.end_wait(),
                (Some(who), Stage::Acquiring(it)) if *who == pending.asked.who => it.stop(),
                (Some(_), _) => {}
            }
            self.pursue(now, ticket, pending, out);
        }
    }

    /// A connection that has sent share requests is closed. Acknowledgements that wait for their session still count.
    pub(crate) fn leave_shares(&mut self, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        for (ticket, mut pending) in self.take_shares(id) {
            if matches!(pending.stage, Stage::Session) {
                self.shares.0.insert(ticket, pending);
            } else {
                self.end_acquiring(ticket, &mut pending, out);
            }
        }
        self.tell_sessions(SessionRequest::HangUp(self.connections.ticket(id, 0)), out);
    }

    fn take_shares(&mut self, id: ConnectionId) -> Vec<(Ticket, Box<Pending>)> {
        let tickets = self.connections.ticket(id, 0)..=self.connections.ticket(id, u64::MAX);
        self.shares.0.extract_if(tickets, |_, _| true).collect()
    }

    fn step_session(
        &mut self,
        ticket: Ticket,
        pending: Box<Pending>,
        step: Step,
        out: &mut Vec<FrontendOutput>,
    ) {
        let request = SessionRequest::Step {
            ticket,
            who: pending.asked.who.clone(),
            is_forwarded: pending.asked.is_forwarded,
            step,
            limit: self.env.view.broker.shares.max_sessions,
        };
        self.tell_sessions(request, out);
        self.shares.0.insert(ticket, pending);
    }

    fn stepped(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut pending: Box<Pending>,
        stepped: Result<Stepped, ErrorCode>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let is_open = self.connections.get(ticket.connection).is_some();
        pending.stage = Stage::Done;
        let session = match stepped {
            Ok(session) => session,
            // The member may hold records although no tunnel has fetched from this node.
            Err(_) if pending.asked.is_forwarded && pending.asked.is_last => Stepped::default(),
            Err(_) if !is_open => return,
            Err(error) => {
                pending.answer.refuse(error, None);
                let wait_ms = pending.asked.wants.max_wait_ms;
                if error == ErrorCode::ShareSessionLimitReached && wait_ms > 0 {
                    pending.stage = Stage::Refused;
                    self.timers
                        .arm(*pending.deadline.insert(now.mono.plus_ms(wait_ms)), ticket);
                }
                return self.pursue(now, ticket, pending, out);
            }
        };
        if !is_open {
            return self.acknowledge(ticket, &mut pending, out);
        }
        let readable = self.readable(now, ticket.connection, &session, &mut pending);
        if pending.client_id.is_some() && self.leads_not_all(&session, &pending.asked) {
            return self.forward_share(now, ticket, *pending, (&session, readable), out);
        }
        self.acknowledge(ticket, &mut pending, out);
        if !readable.is_empty() {
            let acquiring =
                Acquiring::new(readable, self.env.config.shard_count, pending.asked.wants);
            pending.stage = Stage::Acquiring(acquiring);
            self.connections.look_at(ticket.connection);
        }
        self.pursue(now, ticket, pending, out);
    }

    /// The partitions to acquire from, in the order of this turn. Those of the session are checked with every request.
    fn readable(
        &mut self,
        now: Now,
        id: ConnectionId,
        session: &Stepped,
        pending: &mut Pending,
    ) -> Vec<TopicPartition> {
        if !pending.asked.fetches {
            return Vec::new();
        }
        let hints = &mut self.connections.of_request(id).hints;
        hints.note_member(&self.env.view, &session.partitions);
        let answer = &mut pending.answer;
        for added in session.added.iter().filter(|_| !pending.asked.is_forwarded) {
            answer.entry(*added);
        }
        let mut partitions = session.partitions.to_vec();
        let context = self.context(now, id, Some(answer.api_key));
        let mut check = asked::Checker::new(&context);
        partitions.retain(|partition| {
            let refusal = check.partition(*partition).err();
            refusal
                .inspect(|it| answer.entry(*partition).error = *it)
                .is_none()
        });
        let first = session.turn.checked_rem(partitions.len());
        partitions.rotate_left(first.unwrap_or(0));
        partitions
    }

    /// A shard takes requests in order. So it applies acknowledgements before it lends more, and before it releases the rest.
    fn acknowledge(&self, ticket: Ticket, pending: &mut Pending, out: &mut Vec<FrontendOutput>) {
        let mut by_shard: BTreeMap<ShardId, Vec<_>> = BTreeMap::new();
        for part in std::mem::take(&mut pending.asked.acks) {
            let shard = ShardId::of(part.0, self.env.config.shard_count);
            by_shard.entry(shard).or_default().push(part);
        }
        pending.acknowledging = by_shard.len();
        for (shard, parts) in by_shard {
            let (ticket, who) = (ticket.of_part(shard.0.into()), pending.asked.who.clone());
            out.push(to_shard(
                shard,
                ShareRequest::Acknowledge { ticket, who, parts },
            ));
        }
        if pending.asked.is_last {
            self.release(&pending.asked.who, out);
        }
    }

    fn release(&self, who: &ShareMember, out: &mut Vec<FrontendOutput>) {
        let shards = (0..self.env.config.shard_count).map(ShardId);
        out.extend(shards.map(|shard| to_shard(shard, ShareRequest::Release(who.clone()))));
    }

    fn tell_sessions(&self, request: SessionRequest, out: &mut Vec<FrontendOutput>) {
        let shard = ShardId::of_share_sessions(self.env.config.shard_count);
        let request = ShardRequest::ShareSession(Box::new(request));
        out.push(FrontendOutput::Shard(shard, request));
    }

    /// Asks the next shard, waits, or answers.
    fn pursue(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut pending: Box<Pending>,
        out: &mut Vec<FrontendOutput>,
    ) {
        self.acquire(now, ticket, &mut pending, out);
        if matches!(pending.stage, Stage::Done) && pending.acknowledging == 0 {
            self.answer_share(now, ticket, *pending, out);
        } else {
            self.shares.0.insert(ticket, pending);
        }
    }
}

impl Pending {
    fn end_wait(&mut self) {
        self.asked.wants.max_wait_ms = 0;
        match &mut self.stage {
            Stage::Acquiring(acquiring) => acquiring.left.max_wait_ms = 0,
            Stage::Refused => self.stage = Stage::Done,
            Stage::Session | Stage::Done => {}
        }
    }
}

fn to_shard(shard: ShardId, request: ShareRequest) -> FrontendOutput {
    FrontendOutput::Shard(shard, ShardRequest::Share(Box::new(request)))
}
