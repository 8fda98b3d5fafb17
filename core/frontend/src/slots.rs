//! What a request in flight waits for.

use std::fmt;

use chronik_controller::{ControllerReply, ControllerRequest, CreateTopics};
use chronik_coordinator::{GroupRequest, TxnRequest};
use chronik_messages::{
    Asker, ConnectionId, PartitionAnswer, PartitionOp, Permissions, QuorumInput, ReplyPieces,
    ShardId, ShardRequest, Ticket,
};
use chronik_model::{ErrorCode, Now, TopicPartition};

use super::fetch::FetchSlot;
use super::produce::ProduceSlot;
use super::{Frontend, FrontendOutput};
use crate::api::{
    AfterController, AfterGroup, AfterPartitions, AfterProducerId, Context, Next, Outcome,
    ThenPartitions,
};

/// A request in flight.
pub(crate) enum Slot {
    /// Its reply waits for those before it.
    Ready(ReplyPieces),
    /// Its reply is being made in this very step.
    Busy,
    /// Its reply has overtaken those before it.
    Sent,
    /// Batches on their way to disk.
    Produce(ProduceSlot),
    /// Records, or their arrival.
    Fetch(Box<FetchSlot>),
    /// A share session, acknowledgements, or records to acquire.
    Share,
    /// Answers of partitions.
    Partitions(Box<PartitionsSlot>),
    /// The controller.
    Controller(ThenPartitions),
    /// Answers of other nodes.
    Forwarded,
    /// A producer id.
    ProducerId(AfterProducerId),
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ready(_) => "Ready",
            Self::Busy => "Busy",
            Self::Sent => "Sent",
            Self::Forwarded => "Forwarded",
            Self::Produce(_) => "Produce",
            Self::Fetch(_) => "Fetch",
            Self::Share => "Share",
            Self::Partitions(_) => "Partitions",
            Self::Controller(_) => "Controller",
            Self::ProducerId(_) => "ProducerId",
        })
    }
}

/// Answers of several partitions, gathered.
pub(crate) struct PartitionsSlot {
    answers: Vec<Option<PartitionAnswer>>,
    missing: usize,
    finish: Finish,
    /// The reply waits for no other. Nodes find their calls by correlation id, and one transaction that waits must not
    /// hold up the others.
    pub(super) overtakes: bool,
}

/// What is done with the answers of partitions.
enum Finish {
    /// The reply is made of them.
    Reply(AfterPartitions),
    /// The same, after the controller was asked for its metadata.
    AfterMetadata(AfterPartitions),
    /// The one answer decides whether the controller is asked.
    Then(AfterGroup),
}

/// What the shard of a partition is asked, and answers once.
pub(super) trait AskPartition {
    fn request(self, ticket: Ticket, partition: TopicPartition) -> ShardRequest;
}

impl AskPartition for PartitionOp {
    fn request(self, ticket: Ticket, partition: TopicPartition) -> ShardRequest {
        ShardRequest::Partition {
            asker: Asker::Request(ticket),
            partition,
            op: self,
        }
    }
}

impl AskPartition for (Box<GroupRequest>, Permissions) {
    fn request(self, ticket: Ticket, partition: TopicPartition) -> ShardRequest {
        ShardRequest::Group {
            asker: Asker::Request(ticket),
            partition,
            request: self.0,
            permissions: self.1,
        }
    }
}

impl AskPartition for Box<chronik_share::state::StateRequest> {
    fn request(self, ticket: Ticket, partition: TopicPartition) -> ShardRequest {
        ShardRequest::ShareState(Asker::Request(ticket), partition, self)
    }
}

impl AskPartition for (Box<TxnRequest>, Permissions) {
    fn request(self, ticket: Ticket, partition: TopicPartition) -> ShardRequest {
        ShardRequest::Transaction {
            asker: Asker::Request(ticket),
            partition,
            request: self.0,
            permissions: self.1,
        }
    }
}

/// Goes on with the reply that `finish` makes.
pub(super) fn replying(finish: AfterController) -> ThenPartitions {
    Box::new(move |context, reply| finish(context, reply).map(Outcome::Reply))
}

impl Frontend {
    /// Goes on with a request that the controller has answered.
    pub(super) fn after_controller(
        &mut self,
        now: Now,
        ticket: Ticket,
        (reply, then): (ControllerReply, ThenPartitions),
        out: &mut Vec<FrontendOutput>,
    ) {
        match then(&self.context(now, ticket.connection, None), reply) {
            Ok(Outcome::Partitions(asks, finish)) => {
                assert!(!asks.is_empty(), "nobody would finish the reply");
                let slot = self.connections.slot(ticket);
                *slot.expect("it has just been answered") =
                    gathering(asks.len(), Finish::Reply(finish));
                self.ask_and_note(now, ticket, asks, out);
            }
            Ok(Outcome::Reply(frame)) => {
                (self.connections).fill(ticket, Ok(ReplyPieces::One(frame)), out);
            }
            Ok(_) => unreachable!("only partitions are asked after the controller"),
            Err(error) => self.connections.fill(ticket, Err(error), out),
        }
        self.lower_barrier(now, ticket.connection, out);
    }

    pub(super) fn start_partitions(
        &mut self,
        now: Now,
        id: ConnectionId,
        asks: Vec<(TopicPartition, impl AskPartition)>,
        finish: AfterPartitions,
        out: &mut Vec<FrontendOutput>,
    ) {
        let ticket = self.await_answers(id, asks.len(), finish);
        if asks.is_empty() {
            return self.finish_partitions(now, ticket, out);
        }
        self.ask_and_note(now, ticket, asks, out);
    }

    /// The last answer is that about the volume.
    pub(super) fn start_partitions_and_volume(
        &mut self,
        id: ConnectionId,
        operations: Vec<(TopicPartition, PartitionOp)>,
        finish: AfterPartitions,
        out: &mut Vec<FrontendOutput>,
    ) {
        let ticket = self.await_answers(id, operations.len() + 1, finish);
        let part = u32::try_from(operations.len()).unwrap_or(u32::MAX);
        out.push(FrontendOutput::Volume(ticket.of_part(part)));
        self.ask_partitions(ticket, operations, out);
    }

    /// The request is a barrier from the start, as the controller is asked once the partitions have answered.
    pub(super) fn start_partitions_then_metadata(
        &mut self,
        id: ConnectionId,
        operations: Vec<(TopicPartition, PartitionOp)>,
        finish: AfterPartitions,
        out: &mut Vec<FrontendOutput>,
    ) {
        assert!(!operations.is_empty(), "nobody would ask the controller");
        self.start_as_barrier(id, operations, Finish::AfterMetadata(finish), out);
    }

    /// The request is a barrier from the start, as the controller may be asked once the group has answered.
    pub(super) fn start_group_then(
        &mut self,
        id: ConnectionId,
        partition: TopicPartition,
        request: Box<GroupRequest>,
        then: AfterGroup,
        out: &mut Vec<FrontendOutput>,
    ) {
        let asks = vec![(
            partition,
            (
                request,
                Permissions::of(&self.env.view, self.connections.client(id)),
            ),
        )];
        self.start_as_barrier(id, asks, Finish::Then(then), out);
    }

    fn start_as_barrier(
        &mut self,
        id: ConnectionId,
        asks: Vec<(TopicPartition, impl AskPartition)>,
        finish: Finish,
        out: &mut Vec<FrontendOutput>,
    ) {
        let ticket = self.gather(id, asks.len(), finish);
        self.connections.of_request(id).raise_barrier();
        self.ask_partitions(ticket, asks, out);
    }

    fn after_group(
        &mut self,
        now: Now,
        ticket: Ticket,
        (answer, then): (PartitionAnswer, AfterGroup),
        out: &mut Vec<FrontendOutput>,
    ) {
        let id = ticket.connection;
        let frame = match then(&self.context(now, id, None), answer) {
            Ok(Next::Controller(request, finish)) => {
                *self
                    .connections
                    .slot(ticket)
                    .expect("it has just been answered") = Slot::Controller(replying(finish));
                return self.ask_controller(now, ticket, *request, out);
            }
            Ok(Next::Reply(frame)) => Ok(ReplyPieces::One(frame)),
            Err(error) => Err(error),
        };
        self.connections.fill(ticket, frame, out);
        self.lower_barrier(now, id, out);
    }

    /// The request changes nothing. Like any other, it is answered when this node's view has what it was decided on.
    fn await_metadata(
        &mut self,
        ticket: Ticket,
        mut answers: Vec<PartitionAnswer>,
        finish: AfterPartitions,
        out: &mut Vec<FrontendOutput>,
    ) {
        let after = move |context: &Context<'_>, reply| {
            if !matches!(reply, ControllerReply::CreateTopics(_)) {
                answers.fill(PartitionAnswer::Failed(ErrorCode::NotController));
            }
            finish(context, answers)
        };
        let slot = self
            .connections
            .slot(ticket)
            .expect("it has just been answered");
        *slot = Slot::Controller(replying(Box::new(after)));
        let request = ControllerRequest::CreateTopics(CreateTopics {
            topics: Vec::new(),
            validate_only: true,
        });
        let asker = Asker::Request(ticket);
        let ask = QuorumInput::Request { asker, request };
        out.push(FrontendOutput::Quorum(ask));
    }

    pub(super) fn await_answers(
        &mut self,
        id: ConnectionId,
        count: usize,
        finish: AfterPartitions,
    ) -> Ticket {
        self.gather(id, count, Finish::Reply(finish))
    }

    fn gather(&mut self, id: ConnectionId, count: usize, finish: Finish) -> Ticket {
        self.connections.push(id, gathering(count, finish))
    }

    /// Asks the partitions, and notes for the audit log what that would change.
    fn ask_and_note(
        &mut self,
        now: Now,
        ticket: Ticket,
        asks: Vec<(TopicPartition, impl AskPartition)>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let first = out.len();
        self.ask_partitions(ticket, asks, out);
        let client = self.connections.client(ticket.connection);
        (self.changes).asked_shards(now, &self.env, client, out.split_at(first).1);
    }

    fn ask_partitions(
        &self,
        ticket: Ticket,
        asks: Vec<(TopicPartition, impl AskPartition)>,
        out: &mut Vec<FrontendOutput>,
    ) {
        for (part, (partition, ask)) in (0..).zip(asks) {
            let shard = ShardId::of(partition, self.env.config.shard_count);
            let request = ask.request(ticket.of_part(part), partition);
            out.push(FrontendOutput::Shard(shard, request));
        }
    }

    pub(super) fn partition_answer(
        &mut self,
        now: Now,
        ticket: Ticket,
        answer: PartitionAnswer,
        out: &mut Vec<FrontendOutput>,
    ) {
        (self.changes).partition_answered(now, &self.env, ticket, &answer);
        let Some(Slot::Partitions(slot)) = self.connections.slot(ticket) else {
            self.changes.end_commits(now, &self.env, ticket.connection);
            assert!(
                self.connections.get(ticket.connection).is_none(),
                "{ticket:?} does not wait for a partition"
            );
            return;
        };
        let place = slot.answers.get_mut(ticket.part as usize);
        let earlier = place
            .expect("only parts that were asked are answered")
            .replace(answer);
        assert!(earlier.is_none(), "{ticket:?} is answered twice");
        slot.missing -= 1;
        if slot.missing == 0 {
            self.finish_partitions(now, ticket, out);
        }
    }

    fn finish_partitions(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let gathered = self
            .connections
            .slot(ticket)
            .and_then(Slot::take_partitions);
        let gathered = *gathered.expect("the request waits for partitions");
        assert!(
            gathered.answers.iter().all(Option::is_some),
            "a missing answer would shift those behind it"
        );
        let mut answers: Vec<_> = gathered.answers.into_iter().flatten().collect();
        let finish = match gathered.finish {
            Finish::Reply(finish) => finish,
            Finish::AfterMetadata(finish) => {
                return self.await_metadata(ticket, answers, finish, out);
            }
            Finish::Then(then) => {
                return self.after_group(now, ticket, (answers.remove(0), then), out);
            }
        };
        let frame =
            finish(&self.context(now, ticket.connection, None), answers).map(ReplyPieces::One);
        match (frame, self.connections.get(ticket.connection)) {
            (Ok(pieces), Some(connection)) if gathered.overtakes => {
                connection.overtake(ticket.request);
                out.push(FrontendOutput::Send(ticket.connection, pieces));
                self.connections.look_at(ticket.connection);
            }
            (frame, _) => self.connections.fill(ticket, frame, out),
        }
    }
}

fn gathering(count: usize, finish: Finish) -> Slot {
    Slot::Partitions(Box::new(PartitionsSlot {
        answers: vec![None; count],
        missing: count,
        finish,
        overtakes: false,
    }))
}

/// Taking what a slot holds leaves it busy; a slot of another kind stays as it is.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "any other kind goes back as it was"
)]
impl Slot {
    pub(super) const fn is_ready(&self) -> bool {
        matches!(self, Self::Ready(_))
    }

    pub(super) fn into_ready(self) -> Option<ReplyPieces> {
        match self {
            Self::Ready(pieces) => Some(pieces),
            _ => None,
        }
    }

    pub(super) fn take_controller(&mut self) -> Option<ThenPartitions> {
        match std::mem::replace(self, Self::Busy) {
            Self::Controller(finish) => Some(finish),
            other => self.put_back(other),
        }
    }

    pub(super) fn take_producer_id(&mut self) -> Option<AfterProducerId> {
        match std::mem::replace(self, Self::Busy) {
            Self::ProducerId(finish) => Some(finish),
            other => self.put_back(other),
        }
    }

    pub(crate) fn take_fetch(&mut self) -> Option<Box<FetchSlot>> {
        match std::mem::replace(self, Self::Busy) {
            Self::Fetch(fetch) => Some(fetch),
            other => self.put_back(other),
        }
    }

    fn take_partitions(&mut self) -> Option<Box<PartitionsSlot>> {
        match std::mem::replace(self, Self::Busy) {
            Self::Partitions(gathered) => Some(gathered),
            other => self.put_back(other),
        }
    }

    fn put_back<T>(&mut self, other: Self) -> Option<T> {
        *self = other;
        None
    }
}
