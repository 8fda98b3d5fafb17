//! Batches for topics with schema validation wait here until the host has checked them.
//!
//! Their connection is not read meanwhile. So its requests stay in order, it holds the memory of one request, and the end of
//! a producer with `acks=0` is seen only after its last batch. The other batches of the request do not wait.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::setbacks::{Setback, Stream, TopicKey};
use chronik_messages::{
    Acks, ClusterView, PartitionAnswer, ProducePart, SchemaQuestion, SchemaVerdict, ShardId,
    ShardRequest, Ticket, UncheckedBatch,
};
use chronik_model::compression::Decompressor;
use chronik_model::config::SchemaValidation;
use chronik_model::{Mono, Now, mutant};

use super::framings::Framings;
use super::slot::{Arrival, PartResult};
use crate::{Frontend, FrontendOutput, Slot};

/// What one frontend keeps for schema validation.
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    framings: Framings,
    /// Of the request in hand.
    gathered: Vec<(ProducePart, UncheckedBatch)>,
    /// A connection has one at most.
    asked: BTreeMap<Ticket, Asked>,
}

#[derive(Debug)]
struct Asked {
    at: Mono,
    batches: Vec<(ProducePart, SchemaValidation)>,
}

impl Schemas {
    /// Gives a batch back if it may go to its shard now. Otherwise it waits, and counts in `arrival`.
    #[inline(never)]
    pub(super) fn pass(
        &mut self,
        (view, topic): (&ClusterView, &TopicImage),
        mut part: ProducePart,
        arrival: &mut Arrival,
        scratch: &mut Decompressor,
    ) -> Option<ProducePart> {
        let config = view.topic_config(topic.id);
        // An earlier batch that waits may be for the same partition.
        if self.gathered.is_empty()
            && (self.framings).pass(arrival.at, (topic.id, config), &part.batch, scratch)
        {
            return Some(part);
        }
        arrival.count(&part);
        if part.batch.len() <= UncheckedBatch::COPIED_BYTES {
            part.batch = Bytes::copy_from_slice(&part.batch);
        }
        let unchecked = UncheckedBatch {
            topic: topic.name.clone(),
            rules: config.schema_validation,
            max_message_bytes: config.max_message_bytes,
            bytes: part.batch.clone(),
        };
        self.gathered.push((part, unchecked));
        None
    }

    /// Whether batches of the request in hand wait.
    pub(super) const fn has_gathered(&self) -> bool {
        !self.gathered.is_empty()
    }

    /// Whether an answer with this ticket is one of validation.
    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.asked.contains_key(&ticket)
    }
}

impl Frontend {
    /// Has the host check the batches that wait of the request in hand.
    #[cold]
    pub(super) fn ask_schemas(
        &mut self,
        now: Now,
        ticket: Ticket,
        client_id: Option<&str>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let gathered = std::mem::take(&mut self.schemas.gathered).into_iter();
        let (batches, unchecked) = gathered.map(|(part, it)| ((part, it.rules), it)).unzip();
        let at = now.mono;
        self.schemas.asked.insert(ticket, Asked { at, batches });
        let question = SchemaQuestion {
            client: Arc::clone(self.connections.client(ticket.connection)),
            client_id: client_id.unwrap_or_default().to_owned(),
            batches: unchecked,
        };
        out.push(FrontendOutput::Schemas(ticket, Box::new(question)));
        if let Some(connection) = self.connections.get(ticket.connection)
            && !mutant!(UncheckedBatchOvertaken)
        {
            (connection.barrier, connection.awaits_schemas) = (true, true);
        }
    }

    /// Hands on the batches that have passed, refuses the others, and lets the connection go on.
    pub(crate) fn schemas_answered(
        &mut self,
        now: Now,
        ticket: Ticket,
        answer: PartitionAnswer,
        out: &mut Vec<FrontendOutput>,
    ) {
        let asked = self.schemas.asked.remove(&ticket);
        let Asked { at, batches } = asked.expect("the request waits for this answer");
        let mut verdicts = Vec::new().into_iter();
        // A host without a registry answers with a failure.
        if let PartitionAnswer::Schemas(told) = answer {
            verdicts = told.into_vec().into_iter();
        }
        // If the request has timed out or its client has left, the client sends the batches again.
        let is_awaited = matches!(self.connections.slot(ticket), Some(Slot::Produce(_)));
        for (part, rules) in batches {
            let verdict = verdicts.next();
            match verdict.filter(|_| is_awaited || part.acks == Acks::None) {
                Some(SchemaVerdict::Passed(framings)) => {
                    let topic = (part.partition.topic_id, rules);
                    self.schemas.framings.learn(at, topic, framings);
                    let shard = ShardId::of(part.partition, self.env.config.shard_count);
                    out.push(FrontendOutput::Shard(shard, ShardRequest::Produce(part)));
                }
                Some(SchemaVerdict::Refused(error)) => {
                    self.refuse_held(&part, PartResult::Refused(Box::new(error)), out);
                }
                Some(SchemaVerdict::Unchecked) | None => {
                    self.refuse_held(&part, PartResult::Unchecked, out);
                }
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
            self.connections.look_at(id);
        }
    }

    /// The shard hears of it before any later batch of the connection.
    fn refuse_held(&mut self, part: &ProducePart, why: PartResult, out: &mut Vec<FrontendOutput>) {
        let error = why.error().expect("a refusal has an error");
        let topic = TopicKey::Id(part.partition.topic_id);
        let stream = Stream::of(topic, part.partition.partition, &part.header);
        let setback = stream.map(|stream| {
            let repeated = Setback::new(stream, &part.header, error);
            repeated.unwrap_or_else(|| Setback::given_up(stream, &part.header))
        });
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
