//! Producers send the same request again and again but for its records. What was read and looked up for the last one is
//! not read and looked up again.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{Client, ConnectionId};
use chronik_model::{Now, PartitionIndex};
use chronik_protocol::produce::{ProduceEnvelope, ProducePartition, ProduceRequest};

use super::Terms;
use super::check::TopicChecks;
use super::slot::{Arrival, Part, PartResult, Parts, ProduceSlot, TopicLabel};
use super::source::Source;
use crate::{CloseReason, Frontend, FrontendOutput};

/// The newest request whose only batch was taken. The next one is likely to differ in its records alone.
#[derive(Debug)]
pub(crate) struct CachedProduce {
    envelope: ProduceEnvelope,
    terms: Terms,
    acks: i16,
    topic: Arc<TopicImage>,
    index: PartitionIndex,
    /// Who was allowed to write, where there is an authorizer. Another client has to be checked.
    writer: Option<Arc<Client>>,
}

impl Frontend {
    /// Does what [`Frontend::produce`] does, for a request that differs from the cached one only in its records; `None` for others.
    pub(crate) fn produce_cached(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> Option<Result<(), CloseReason>> {
        if self.cached.as_ref()?.writer.is_some() && !self.is_cached_writer(id) {
            return None;
        }
        let (ticket, shard_count) = (
            self.connections.next_ticket(id),
            self.env.config.shard_count,
        );
        let (view, scratch) = (&self.env.view, &mut self.scratch);
        let cached = self.cached.as_ref()?;
        let (correlation_id, records) = cached.envelope.open(frame)?;
        let mut arrival = Arrival::new(now, cached.acks, cached.terms.wait_ms);
        let partition = ProducePartition {
            index: cached.index,
            records: Some(records),
        };
        let checks = TopicChecks::new(view, &cached.topic, now, &cached.terms);
        let mut source = Source {
            now: now.mono,
            env: &self.env,
            connection: self.connections.of_request(id),
            staged: &self.staged,
            racks: &mut self.racks,
        };
        let checked = source.check(&checks, (ticket, arrival.waits_for()), partition, scratch);
        let part = Part {
            topic: TopicLabel::Known(Arc::clone(&cached.topic)),
            topic_number: 0,
            index: cached.index,
            result: arrival.hand_on(checked, shard_count, out),
        };
        let slot = ProduceSlot {
            version: cached.terms.version,
            correlation_id,
            waiting: arrival.batches,
            parts: Parts::One(part),
            arrival,
        };
        Some(self.await_produce(now, ticket, slot, out))
    }

    fn is_cached_writer(&self, id: ConnectionId) -> bool {
        let client = self.connections.client(id);
        let writer = self.cached.as_ref().and_then(|it| it.writer.as_ref());
        writer.is_some_and(|it| it.subject() == client.subject())
    }

    /// Remembers what surrounds the only batch of a request, if it was taken.
    pub(super) fn remember(
        &mut self,
        id: ConnectionId,
        frame: &Bytes,
        terms: Terms,
        produce: &ProduceRequest<'_>,
        parts: &Parts,
    ) {
        let Parts::One(Part {
            topic: TopicLabel::Known(topic),
            index,
            result: PartResult::Waiting,
            ..
        }) = parts
        else {
            // The request has several batches, or its batch was refused.
            return;
        };
        // The short way knows nothing of schemas.
        if self
            .env
            .view
            .topic_config(topic.id)
            .schema_validation
            .is_on()
        {
            return;
        }
        let mut partitions = produce.topics.clone().flat_map(|topic| topic.partitions);
        let records = partitions.next().and_then(|partition| partition.records);
        let records = records.expect("a batch that was taken has bytes");
        let is_checked = self.env.view.authorizer.is_some();
        let writer = is_checked.then(|| Arc::clone(self.connections.client(id)));
        let cached = &mut self.cached;
        let mut envelope = cached.take().map(|it| it.envelope).unwrap_or_default();
        envelope.take(frame, terms.version, &records);
        *cached = Some(CachedProduce {
            envelope,
            terms,
            acks: produce.acks,
            topic: Arc::clone(topic),
            index: *index,
            writer,
        });
    }
}
