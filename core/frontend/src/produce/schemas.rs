//! Batches for topics with schema validation wait here until the host has checked them.
//!
//! Their connection is not read meanwhile. So its requests stay in order, it holds the memory of one request, and the end of
//! a producer with `acks=0` is seen only after its last batch. The other batches of the request do not wait.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{
    Acks, ClusterView, PartitionAnswer, ProducePart, SchemaQuestion, SchemaVerdict, Ticket,
    UncheckedBatch,
};
use chronik_model::compression::Decompressor;
use chronik_model::config::SchemaValidation;
use chronik_model::{Mono, Now, mutant};

use super::framings::Framings;
use super::slot::{Arrival, PartResult};
use crate::{Connection, FrontendOutput};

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
        view: &ClusterView,
        topic: &TopicImage,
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

    /// Has the host check the batches that wait of the request in hand.
    #[cold]
    pub(super) fn ask(
        &mut self,
        now: Now,
        connection: &mut Connection,
        ticket: Ticket,
        client_id: Option<&str>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let gathered = std::mem::take(&mut self.gathered).into_iter();
        let (batches, unchecked) = gathered.map(|(part, it)| ((part, it.rules), it)).unzip();
        let at = now.mono;
        self.asked.insert(ticket, Asked { at, batches });
        let question = SchemaQuestion {
            client: Arc::clone(&connection.client),
            client_id: client_id.unwrap_or_default().to_owned(),
            batches: unchecked,
        };
        out.push(FrontendOutput::Schemas(ticket, Box::new(question)));
        if !mutant!(UncheckedBatchOvertaken) {
            (connection.barrier, connection.awaits_schemas) = (true, true);
        }
    }

    /// Takes the host's answer. Returns the batches in their order, each with its refusal if it has not passed.
    ///
    /// A request that has timed out, or whose client has left, is not awaited. The client sends its batches again.
    pub(super) fn answered(
        &mut self,
        ticket: Ticket,
        answer: PartitionAnswer,
        is_awaited: bool,
    ) -> Vec<(ProducePart, Option<PartResult>)> {
        let asked = self.asked.remove(&ticket);
        let Asked { at, batches } = asked.expect("the request waits for this answer");
        let mut verdicts = Vec::new().into_iter();
        // A host without a registry answers with a failure.
        if let PartitionAnswer::Schemas(told) = answer {
            verdicts = told.into_vec().into_iter();
        }
        let decided = batches.into_iter().map(|(part, rules)| {
            let verdict = verdicts.next();
            let refusal = match verdict.filter(|_| is_awaited || part.acks == Acks::None) {
                Some(SchemaVerdict::Passed(framings)) => {
                    let topic = (part.partition.topic_id, rules);
                    self.framings.learn(at, topic, framings);
                    None
                }
                Some(SchemaVerdict::Refused(error)) => Some(PartResult::Refused(Box::new(error))),
                Some(SchemaVerdict::Unchecked) | None => Some(PartResult::Unchecked),
            };
            (part, refusal)
        });
        decided.collect()
    }
}
