//! Produce (key 0), versions 0 to 13.
//!
//! Versions 0 to 2 are advertised because older librdkafka looks for them before it compresses, and
//! refused, as they carry message formats before record batches v2. Each partition brings exactly one
//! batch, which is checked here, before it reaches the shard that owns the partition; the reply
//! leaves when every partition's batch is as safe as its topic asks for. `acks=0` is answered by
//! nothing, and a failure by closing the connection. Every record is looked at, compressed or not.
//! Batches are stored as the producer made them, but for a largest timestamp that is wrong, unless
//! `compression.type` names another codec. A transactional batch needs Write on the transactional id of its request. The
//! first one of a transaction waits at its shard for the coordinator (`core/shard/src/transactions/verify.rs`).
//!
//! A topic with schema validation may have its batch wait for the host first (`produce/schemas.rs`). A request for a staged
//! topic has waited for the bucket before it comes here (`staging.rs`).
//!
//! `timeout_ms` bounds the wait for followers: partitions that are undecided by then get REQUEST_TIMED_OUT.
//!
//! KIP-98 (idempotence), KIP-110 (zstd from v7), KIP-467 (record errors, v8), KIP-516 (topic ids,
//! v13), KIP-890 (TRANSACTION_ABORTABLE, v11; partitions join by themselves, v12), KIP-951 (leader hints, v10).

mod cached;
mod check;
mod framings;
mod inflow;
mod overdue;
mod responses;
mod schemas;
mod setbacks;
mod slot;
mod source;
mod transaction;

use std::iter::repeat_n;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{
    Acks, ConnectionId, Noted, NotedTraffic, PartitionAnswer, ProducePart, ProduceRun, Produced,
    ReplyPieces, ShardId, ShardRequest, Ticket, TransactionRef,
};
use chronik_model::rights::Operation::Write;
use chronik_model::{ErrorCode, Now, TopicPartition, mutant};
use chronik_protocol::ApiKey;
use chronik_protocol::produce::ProduceRequest;

use super::{CloseReason, Frontend, FrontendOutput, Observation, Slot};
use crate::api::support::find_topic;
use crate::api::{HandlerError, Request};
pub(crate) use cached::CachedProduce;
use check::TopicChecks;
pub(crate) use check::other_codec;
pub(crate) use inflow::Inflow;
pub(crate) use overdue::SocketWait;
pub(crate) use responses::Responses;
pub(crate) use schemas::Schemas;
pub(crate) use slot::ProduceSlot;
use slot::{Arrival, Part, PartResult, Parts, TopicLabel};
use source::Source;

/// The first version that carries record batches v2.
const FIRST_BATCH_VERSION: i16 = 3;

/// Most bytes of one request after decompression. More would block the event loop for too long. Clients split a batch
/// that is refused as too large.
const MOST_UNPACKED_BYTES: u64 = 1 << 30;

/// In Kafka `timeout_ms` never applies to the leader's own disk. After a timeout a client sends again what may be stored.
const LEAST_WAIT_FOR_DISK_MS: i64 = 30_000;

/// What holds for all batches of a request.
#[derive(Debug)]
struct Terms {
    version: i16,
    wait_ms: i64,
    refused: Option<ErrorCode>,
    transaction: Option<Arc<TransactionRef>>,
}

impl Frontend {
    /// Checks every partition's batch and hands them to the shards. The inner error is a request that can not be decoded.
    pub(crate) fn produce(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        request: &Request<'_>,
        out: &mut Vec<FrontendOutput>,
    ) -> Result<Result<(), HandlerError>, CloseReason> {
        let produce = match ProduceRequest::decode(request.body, request.version) {
            Ok(produce) => produce,
            Err(error) => return Ok(Err(error.into())),
        };
        let ticket = self.connections.next_ticket(id);
        let wait_ms = self.wait_ms(&produce);
        let transaction = self.transaction(now, id, request.version, &produce);
        let terms = Terms {
            version: request.version,
            wait_ms,
            refused: (transaction.as_ref().err().copied())
                .or_else(|| refuse_whole(request.version, &produce)),
            transaction: transaction.ok().flatten(),
        };
        if terms.refused == Some(ErrorCode::UnsupportedForMessageFormat) {
            let reason = "it sends records in a format from before Kafka 0.11: upgrade it, or set it to Produce version 3 or later";
            let notice =
                crate::Notice::refused(self.connections.client(id), request.client_id, reason);
            out.push(FrontendOutput::Notice(id, notice));
        }
        let (parts, arrival) = self.hand_on(now, ticket, &terms, &produce, out);
        if self.schemas.has_gathered() {
            let connection = self.connections.of_request(id);
            self.schemas
                .ask(now, connection, ticket, request.client_id, out);
        }
        // The connection's next Produce is likely to be the same but for its records: see `produce_cached`.
        self.remember(id, frame, terms, &produce, &parts);
        let slot = ProduceSlot {
            version: request.version,
            correlation_id: request.correlation_id,
            waiting: arrival.batches,
            parts,
            arrival,
        };
        self.await_produce(now, ticket, slot, out).map(Ok)
    }

    /// How long a request may wait for its batches.
    fn wait_ms(&self, produce: &ProduceRequest<'_>) -> i64 {
        let is_replicated = |topic: &TopicImage, index| {
            topic
                .partition(index)
                .is_some_and(|state| state.replicas.len() > 1)
        };
        let waits_for_followers = self.env.config.identity.nodes > 1
            && produce.acks == -1
            && produce.topics.clone().any(|mut asked| {
                let topic = find_topic(&self.env.view, asked.topic);
                topic.is_ok_and(|topic| {
                    asked
                        .partitions
                        .any(|each| is_replicated(topic, each.index))
                })
            });
        let least_ms = if waits_for_followers {
            0
        } else {
            LEAST_WAIT_FOR_DISK_MS
        };
        i64::from(produce.timeout_ms).max(least_ms)
    }

    /// Keeps a request until all of its batches are decided, or says why its connection has to be closed.
    fn await_produce(
        &mut self,
        now: Now,
        ticket: Ticket,
        slot: ProduceSlot,
        out: &mut Vec<FrontendOutput>,
    ) -> Result<(), CloseReason> {
        if slot.waiting > 0 {
            self.count_handed_on(ticket, &slot, out);
        }
        if !slot.arrival.is_answered() {
            self.observations.push(slot.arrival.done(now));
            self.count_refused(slot.refused(), out);
            // With `acks=0` a closed connection is the only sign of a refusal. The other batches are appended all the same.
            let mut parts = slot.parts.as_slice().iter();
            let untold = parts.find_map(|part| part.result.error());
            return untold.map_or(Ok(()), |error| {
                Err(CloseReason::UnacknowledgedFailure(error))
            });
        }
        let (id, is_decided) = (ticket.connection, slot.waiting == 0);
        let deadline = slot.deadline();
        self.connections.push(id, Slot::Produce(slot));
        if is_decided {
            self.finish_produce(now, ticket, out);
            self.send_responses(id, out);
        } else {
            self.watch_produce(ticket, deadline);
        }
        Ok(())
    }

    /// Hands on the batches that may be appended, and says what there is to answer.
    fn hand_on(
        &mut self,
        now: Now,
        ticket: Ticket,
        terms: &Terms,
        produce: &ProduceRequest<'_>,
        out: &mut Vec<FrontendOutput>,
    ) -> (Parts, Arrival) {
        let shard_count = self.env.config.shard_count;
        let forbidden = if self.env.view.authorizer.is_some() {
            let context = self.context(now, ticket.connection, Some(ApiKey::Produce));
            context.refused_topics(Write, produce.topics.clone().map(|topic| topic.topic))
        } else {
            Vec::new()
        };
        let (view, scratch, schemas) = (&*self.env.view, &mut self.scratch, &mut self.schemas);
        let connection = self.connections.of_request(ticket.connection);
        let mut source = Source {
            now: now.mono,
            env: &self.env,
            connection,
            staged: &self.staged,
            racks: &mut self.racks,
        };
        let mut arrival = Arrival::new(now, produce.acks, terms.wait_ms);
        let mut parts = Parts::NONE;
        let mut number = 0;
        scratch.take_unpacked_bytes();
        let mut unpacked_bytes = 0;
        for (topic_number, topic) in (0_u32..).zip(produce.topics.clone()) {
            let known = match forbidden.get(topic_number as usize) {
                Some(true) => Err(ErrorCode::TopicAuthorizationFailed),
                Some(false) | None => find_topic(view, topic.topic),
            };
            let checks = known.map(|known| TopicChecks::new(view, known, now, terms));
            let validated = checks.as_ref().ok().and_then(TopicChecks::validated);
            let labels = repeat_n(
                TopicLabel::of(known.ok(), topic.topic),
                topic.partitions.len(),
            );
            for (partition, label) in topic.partitions.zip(labels) {
                let index = partition.index;
                unpacked_bytes += scratch.take_unpacked_bytes();
                let checked = match (terms.refused, &checks) {
                    (Some(error), _) => Err(PartResult::Failed(error)),
                    (None, Ok(_)) if unpacked_bytes > MOST_UNPACKED_BYTES => {
                        Err(PartResult::Failed(ErrorCode::MessageTooLarge))
                    }
                    (None, Ok(checks)) => {
                        let ticket = ticket.of_part(number);
                        source.check(checks, (ticket, arrival.waits_for()), partition, scratch)
                    }
                    (None, Err(unknown)) => Err(PartResult::Failed(*unknown)),
                };
                let checked = match (checked, validated) {
                    (Ok(batch), Some(topic)) => {
                        (schemas.pass(view, topic, batch, &mut arrival, scratch)).map(Ok)
                    }
                    (checked, _) => Some(checked),
                };
                let handed_on = checked.map(|it| arrival.hand_on(it, shard_count, out));
                parts.push(Part {
                    topic: label,
                    topic_number,
                    index,
                    result: handed_on.unwrap_or(PartResult::Waiting),
                });
                number += 1;
            }
        }
        if arrival.batches < number {
            // The producer's next batches may be on their way. Their shard must know that the gap before them is retriable.
            setbacks::tell_shards(produce, &parts, shard_count, out);
        }
        (parts, arrival)
    }

    /// Takes a shard's answer to the batches of consecutive requests. `first` is that of the first, and the offsets of the
    /// others follow from it.
    pub(crate) fn produced(
        &mut self,
        now: Now,
        run: ProduceRun,
        first: Result<Produced, ErrorCode>,
        out: &mut Vec<FrontendOutput>,
    ) {
        assert!(
            first != Err(ErrorCode::None),
            "a refusal would read as an acknowledgement"
        );
        let id = run.ticket.connection;
        let records = if mutant!(RunToldOneOffset) {
            0
        } else {
            run.records
        };
        for number in 0..run.requests {
            let ticket = run.ticket.behind(number);
            let Some(Slot::Produce(slot)) = self.connections.slot(ticket) else {
                // The request has timed out, or its connection is closed.
                continue;
            };
            let part = slot.parts.as_mut_slice().get_mut(run.ticket.part as usize);
            let part = part.expect("only batches that were handed on are decided");
            assert!(
                matches!(part.result, PartResult::Waiting),
                "a batch is decided twice"
            );
            part.result = match first {
                Ok(first) => PartResult::Done(Produced {
                    base_offset: first.base_offset + records * i64::from(number),
                    ..first
                }),
                Err(error) => PartResult::Failed(error),
            };
            slot.waiting -= 1;
            self.finish_produce(now, ticket, out);
        }
        self.send_responses(id, out);
    }

    /// A shard has refused a batch with `acks=0`. Closing the connection is the only way to tell the producer.
    pub(crate) fn unanswered(
        &mut self,
        ticket: Ticket,
        error: ErrorCode,
        out: &mut Vec<FrontendOutput>,
    ) {
        self.observations
            .push(Observation::ProduceFailed { bytes: 0 });
        let reason = CloseReason::UnacknowledgedFailure(error);
        out.push(FrontendOutput::Close(ticket.connection, reason));
    }

    /// The client has waited as long as it wants to. The batch may still become durable; a retry by
    /// an idempotent producer is then answered as the duplicate it is.
    pub(crate) fn produce_expired(
        &mut self,
        now: Now,
        ticket: Ticket,
        out: &mut Vec<FrontendOutput>,
    ) {
        let Some(Slot::Produce(slot)) = self.connections.slot(ticket) else {
            panic!("{ticket:?} is no Produce request in flight");
        };
        for part in slot.parts.as_mut_slice() {
            if matches!(part.result, PartResult::Waiting) {
                part.result = PartResult::Failed(ErrorCode::RequestTimedOut);
                slot.waiting -= 1;
            }
        }
        assert_eq!(
            slot.waiting, 0,
            "the request waits for batches that it does not have"
        );
        self.finish_produce(now, ticket, out);
        self.send_responses(ticket.connection, out);
    }

    /// Writes the response of a request once all of it is decided. [`Frontend::send_responses`] has to follow.
    fn finish_produce(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let connection = self.connections.of_request(ticket.connection);
        let rack = connection.client.rack.clone();
        let addresses = self
            .env
            .addresses_in(connection.client.listener, rack.as_deref());
        let claimed = connection.hints.claimed(now);
        let responses = &mut self.produce_responses;
        let Some(Slot::Produce(slot)) = connection.slot(ticket.request) else {
            panic!("{ticket:?} is no Produce request in flight");
        };
        if slot.waiting > 0 {
            return;
        }
        let (observed, refused) = (slot.observation(now), slot.refused());
        let untold = match responses.add(slot, addresses, claimed.as_deref().unwrap_or_default()) {
            Ok(_) if connection.pass(ticket.request) => None,
            // Earlier requests of the connection are unanswered, so this reply waits in its slot.
            Ok(start) => Some(Ok(ReplyPieces::One(responses.take_newest(start)))),
            Err(error) => Some(Err(error)),
        };
        self.observations.push(observed);
        if !refused.is_empty() {
            let hints = &mut connection.hints;
            hints.note_refusals(now, &self.env.view, &refused);
            hints.note_misdirected(now, &self.env.view, &refused);
        }
        self.count_refused(refused, out);
        if let Some(reply) = untold {
            self.connections.fill(ticket, reply, out);
        }
    }

    /// Tells shards of refused batches, which they may never have seen.
    fn count_refused(&self, refused: Vec<TopicPartition>, out: &mut Vec<FrontendOutput>) {
        for partition in refused {
            let shard = ShardId::of(partition, self.env.config.shard_count);
            let what = NotedTraffic::Refused;
            let noted = ShardRequest::Count(vec![Noted { partition, what }]);
            out.push(FrontendOutput::Shard(shard, noted));
        }
    }

    /// Sends the responses that [`Frontend::finish_produce`] has gathered, as one piece.
    fn send_responses(&mut self, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        if let Some(bytes) = self.produce_responses.take() {
            out.push(FrontendOutput::Send(id, ReplyPieces::One(bytes)));
            self.connections.look_at(id);
        }
    }

    /// Hands on the batches that have passed schema validation, refuses the others, and lets the connection go on.
    pub(crate) fn schemas_answered(
        &mut self,
        now: Now,
        ticket: Ticket,
        answer: PartitionAnswer,
        out: &mut Vec<FrontendOutput>,
    ) {
        let is_awaited = matches!(self.connections.slot(ticket), Some(Slot::Produce(_)));
        for (part, refusal) in self.schemas.answered(ticket, answer, is_awaited) {
            if let Some(why) = refusal {
                self.refuse_held(&part, why, out);
            } else {
                let shard = ShardId::of(part.partition, self.env.config.shard_count);
                out.push(FrontendOutput::Shard(shard, ShardRequest::Produce(part)));
            }
        }
        let id = ticket.connection;
        if is_awaited {
            self.finish_produce(now, ticket, out);
            self.send_responses(id, out);
        }
        if let Some(connection) = self.connections.get(id) {
            connection.awaits_schemas = false;
            self.lower_barrier(now, id, out);
        }
    }

    /// Refuses a batch that has failed schema validation. Its shard hears of that before any later batch of the connection.
    fn refuse_held(&mut self, part: &ProducePart, why: PartResult, out: &mut Vec<FrontendOutput>) {
        let error = why.error().expect("a refusal has an error");
        let setback = setbacks::of_held(part, error);
        let shard = ShardId::of(part.partition, self.env.config.shard_count);
        let noted = setback.map(|it| ShardRequest::Setbacks(vec![it]));
        out.extend(noted.map(|it| FrontendOutput::Shard(shard, it)));
        if part.acks == Acks::None {
            self.count_refused(vec![part.partition], out);
            self.unanswered(part.ticket, error, out);
        } else if let Some(Slot::Produce(slot)) = self.connections.slot(part.ticket) {
            let why = slot.arrival.named_within_limits(why);
            let place = slot.parts.as_mut_slice().get_mut(part.ticket.part as usize);
            place.expect("a batch has its part").result = why;
            slot.waiting -= 1;
        }
    }
}

/// What makes a request fail for all of its partitions.
pub(crate) fn refuse_whole(version: i16, produce: &ProduceRequest<'_>) -> Option<ErrorCode> {
    if version < FIRST_BATCH_VERSION {
        return Some(ErrorCode::UnsupportedForMessageFormat);
    }
    (!matches!(produce.acks, -1..=1)).then_some(ErrorCode::InvalidRequiredAcks)
}
