//! ShareFetch (key 78) and ShareAcknowledge (key 79), versions 1 and 2 (KIP-932). Version 2 brings the renewal of locks
//! (KIP-1222) and the choice of `record_limit` (KIP-1206), which here always holds for version 1.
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
use chronik_model::{ErrorCode, Mono, TopicPartition};
use chronik_share::session::Stepped;

use crate::api::{HandlerError, Request};
use crate::step_context::StepContext;
use crate::{Forwarding, Frontend, FrontendOutput, Slot};
pub(crate) use acquiring::Lent;
use acquiring::{Acquiring, Company, PARTIAL_WAIT_MS, has_other_leaders};
use answer::Answer;
use asked::Asked;

/// The share requests of a frontend that are not answered. Each has a [`Slot::Share`], unless its connection is closed.
#[derive(Debug, Default)]
pub(crate) struct ShareRequests(BTreeMap<Ticket, Box<Pending>>);

#[derive(Debug)]
struct Pending {
    ticket: Ticket,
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
    /// Whether a reply to a share group's member is complete but for its acknowledgements. It holds its records until those are
    /// durable or time out, neither of which needs memory.
    #[must_use]
    pub fn awaits_acknowledgements(&self) -> bool {
        let mut pending = self.shares.0.values();
        pending.any(|it| it.acknowledging > 0 && matches!(it.stage, Stage::Done))
    }
}

impl ShareRequests {
    /// Takes a request of either API.
    pub(crate) fn request(
        &mut self,
        cx: &mut StepContext<'_>,
        forwarding: &mut Forwarding,
        id: ConnectionId,
        request: &Request<'_>,
    ) -> Result<(), HandlerError> {
        let mut answer = Answer::new(request);
        let client = cx.connections.client(id);
        let context = cx.env.context(cx.now, client, Some(request.api_key));
        let Some((asked, step)) = asked::read(&context, request, &mut answer)? else {
            cx.connections.push(id, Slot::Ready(answer.encode(None)?));
            return Ok(());
        };
        // Replies leave in order, and this one must not wait for records that may never come.
        self.end_waits(cx, id, None);
        let connection = cx.connections.of_request(id);
        connection.is_routed |= cx.env.may_stand_in(&connection.client);
        let may_forward = connection.uses_tunnels() && !asked.is_forwarded;
        connection.barrier = may_forward;
        connection.lent.get_or_insert_default().take_back(&asked);
        let ticket = cx.connections.push(id, Slot::Share);
        let pending = Box::new(Pending {
            ticket,
            asked,
            answer,
            stage: Stage::Session,
            acknowledging: 0,
            deadline: None,
            client_id: may_forward.then(|| request.client_id.unwrap_or_default().to_owned()),
        });
        let Some(step) = step else {
            self.stepped(cx, forwarding, pending, Ok(Stepped::default()));
            return Ok(());
        };
        let request = SessionRequest::Step {
            ticket,
            who: pending.asked.who.clone(),
            is_forwarded: pending.asked.is_forwarded,
            step,
            limit: cx.env.view.broker.shares.max_sessions,
        };
        tell_sessions(cx, request);
        self.0.insert(ticket, pending);
        Ok(())
    }

    /// The shard of the sessions has something to say. A node that `is_stopping` closes connections itself.
    pub(crate) fn session_reply(
        &mut self,
        cx: &mut StepContext<'_>,
        forwarding: &mut Forwarding,
        ticket: Ticket,
        reply: SessionReply,
        is_stopping: bool,
    ) {
        match reply {
            SessionReply::Stepped(stepped) => {
                let pending = self.0.remove(&ticket);
                let pending = pending.expect("a request stays until its session has answered");
                self.stepped(cx, forwarding, pending, stepped);
            }
            // So does one that has lost touch, and a tunnel ends with the node at its other end.
            SessionReply::Ended(who, is_tunnel)
                if is_stopping || is_tunnel || !cx.env.view.successors.is_empty() =>
            {
                tell_shards(cx, || ShareRequest::Disconnect(who.clone()));
            }
            SessionReply::Ended(who, _) => release(cx, &who),
            SessionReply::Stop(who) => self.end_waits(cx, ticket.connection, Some(&who)),
        }
    }

    /// The shard of some partitions has something to say. `ticket.part` is its number.
    pub(crate) fn shard_reply(
        &mut self,
        cx: &mut StepContext<'_>,
        ticket: Ticket,
        reply: ShareReply,
    ) {
        let (shard, ticket) = (ticket.part, ticket.of_part(0));
        let Some(mut pending) = self.0.remove(&ticket) else {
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
        self.pursue(cx, pending);
    }

    /// The reply to a request would be the next of its connection.
    pub(crate) fn begin(&mut self, cx: &mut StepContext<'_>, ticket: Ticket) {
        let waits_for_turn =
            |it: &Pending| matches!(&it.stage, Stage::Acquiring(it) if !it.has_begun);
        if self.0.get(&ticket).is_some_and(|it| waits_for_turn(it))
            && let Some(mut pending) = self.0.remove(&ticket)
        {
            pending.begin_acquiring(cx);
            self.pursue(cx, pending);
        }
    }

    /// Goes on with a request that has stood in line for memory. Returns `false` if it is not its turn yet.
    pub(crate) fn take_room(&mut self, cx: &mut StepContext<'_>, ticket: Ticket) -> bool {
        let Some(mut pending) = self.0.remove(&ticket) else {
            return true;
        };
        let has_left = match &mut pending.stage {
            Stage::Acquiring(acquiring) => acquiring.take_room(),
            Stage::Session | Stage::Refused | Stage::Done => true,
        };
        self.pursue(cx, pending);
        has_left
    }

    /// The timer of a request has run out.
    pub(crate) fn expired(&mut self, cx: &mut StepContext<'_>, ticket: Ticket) {
        let pending = self.0.remove(&ticket);
        let mut pending = pending.expect("a timer ends with its request");
        pending.end_wait();
        self.pursue(cx, pending);
    }

    /// The fetches of a connection wait no longer. With `ended`, that is for one member, and they acquire no more.
    pub(crate) fn end_waits(
        &mut self,
        cx: &mut StepContext<'_>,
        id: ConnectionId,
        ended: Option<&ShareMember>,
    ) {
        for mut pending in self.take_all(cx, id) {
            match (ended, &mut pending.stage) {
                (None, _) => pending.end_wait(),
                (Some(who), Stage::Acquiring(it)) if *who == pending.asked.who => it.stop(),
                (Some(_), _) => {}
            }
            self.pursue(cx, pending);
        }
    }

    /// A connection that has sent share requests is closed. Acknowledgements that wait for their session still count.
    pub(crate) fn leave(&mut self, cx: &mut StepContext<'_>, id: ConnectionId) {
        for mut pending in self.take_all(cx, id) {
            if matches!(pending.stage, Stage::Session) {
                self.0.insert(pending.ticket, pending);
            } else {
                pending.end_acquiring(cx);
            }
        }
        tell_sessions(cx, SessionRequest::HangUp(cx.connections.ticket(id, 0)));
    }

    fn take_all(
        &mut self,
        cx: &StepContext<'_>,
        id: ConnectionId,
    ) -> impl Iterator<Item = Box<Pending>> + use<> {
        let tickets = cx.connections.ticket(id, 0)..=cx.connections.ticket(id, u64::MAX);
        let taken: Vec<_> = self.0.extract_if(tickets, |_, _| true).collect();
        taken.into_iter().map(|(_, pending)| pending)
    }

    fn stepped(
        &mut self,
        cx: &mut StepContext<'_>,
        forwarding: &mut Forwarding,
        mut pending: Box<Pending>,
        stepped: Result<Stepped, ErrorCode>,
    ) {
        let ticket = pending.ticket;
        let is_open = cx.connections.get(ticket.connection).is_some();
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
                    let deadline = cx.now.mono.plus_ms(wait_ms);
                    cx.timers.arm(*pending.deadline.insert(deadline), ticket);
                }
                return self.pursue(cx, pending);
            }
        };
        pending.asked.is_last &= !session.has_successor;
        if !is_open {
            return pending.acknowledge(cx);
        }
        let readable = pending.readable(cx, &session);
        let forwards = cx.connections.of_request(ticket.connection).forwards;
        if pending.client_id.is_some()
            && forwarded::needs_others(&cx.env.view, forwards, &session, &pending.asked)
        {
            return pending.forward(cx, forwarding, &session, readable);
        }
        pending.acknowledge(cx);
        if !readable.is_empty() {
            let mut wants = pending.asked.wants;
            // To keep its limit, such a client asks one node at a time. Behind a forwarding listener it sees only one.
            let is_direct = !forwards && !pending.asked.is_forwarded;
            if is_direct && wants.is_record_limit && has_other_leaders(&cx.env.view, &readable) {
                wants.max_wait_ms = wants.max_wait_ms.min(PARTIAL_WAIT_MS);
            }
            let company = match is_direct && !wants.is_record_limit {
                true => Company::by_clock(cx.now, &cx.env.view),
                false if pending.asked.has_company => Company::Others,
                false => Company::None,
            };
            let acquiring = Acquiring::new(readable, cx.env.config.shard_count, wants, company);
            pending.stage = Stage::Acquiring(acquiring);
            cx.connections.look_at(ticket.connection);
        }
        self.pursue(cx, pending);
    }

    /// Asks the next shard, waits, or answers.
    fn pursue(&mut self, cx: &mut StepContext<'_>, mut pending: Box<Pending>) {
        pending.acquire(cx);
        if matches!(pending.stage, Stage::Done) && pending.acknowledging == 0 {
            pending.finish(cx);
        } else {
            self.0.insert(pending.ticket, pending);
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

    /// The partitions to acquire from, in the order of this turn. Those of the session are checked with every request.
    fn readable(&mut self, cx: &mut StepContext<'_>, session: &Stepped) -> Vec<TopicPartition> {
        if !self.asked.fetches {
            return Vec::new();
        }
        let id = self.ticket.connection;
        let hints = &mut cx.connections.of_request(id).hints;
        hints.note_member(&cx.env.view, &session.partitions);
        let answer = &mut self.answer;
        for added in session.added.iter().filter(|_| !self.asked.is_forwarded) {
            answer.entry(*added);
        }
        let mut partitions = session.partitions.to_vec();
        let client = cx.connections.client(id);
        let context = cx.env.context(cx.now, client, Some(answer.api_key));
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
    fn acknowledge(&mut self, cx: &mut StepContext<'_>) {
        let mut by_shard: BTreeMap<ShardId, Vec<_>> = BTreeMap::new();
        for part in std::mem::take(&mut self.asked.acks) {
            let shard = ShardId::of(part.0, cx.env.config.shard_count);
            by_shard.entry(shard).or_default().push(part);
        }
        self.acknowledging = by_shard.len();
        for (shard, parts) in by_shard {
            let (ticket, who) = (self.ticket.of_part(shard.0.into()), self.asked.who.clone());
            tell_shard(cx, shard, ShareRequest::Acknowledge { ticket, who, parts });
        }
        if self.asked.is_last {
            release(cx, &self.asked.who);
        }
    }
}

fn tell_shard(cx: &mut StepContext<'_>, shard: ShardId, request: ShareRequest) {
    let request = ShardRequest::Share(Box::new(request));
    cx.out.push(FrontendOutput::Shard(shard, request));
}

fn tell_shards(cx: &mut StepContext<'_>, request: impl Fn() -> ShareRequest) {
    for shard in (0..cx.env.config.shard_count).map(ShardId) {
        tell_shard(cx, shard, request());
    }
}

fn release(cx: &mut StepContext<'_>, who: &ShareMember) {
    tell_shards(cx, || ShareRequest::Release(who.clone()));
}

fn tell_sessions(cx: &mut StepContext<'_>, request: SessionRequest) {
    let shard = ShardId::of_share_sessions(cx.env.config.shard_count);
    let request = ShardRequest::ShareSession(Box::new(request));
    cx.out.push(FrontendOutput::Shard(shard, request));
}
