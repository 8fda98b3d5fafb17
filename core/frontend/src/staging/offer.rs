//! Which batches of a Produce request are staged, and why the others are not.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::HeldBatch;
use chronik_model::batch::{BatchView, HEADER_BYTES};
use chronik_model::rights::Operation::Write;
use chronik_model::staging::DirectCause;
use chronik_model::{Now, TopicId, TopicPartition};
use chronik_protocol::RequestHeader;
use chronik_protocol::calls::SHARE_CLIENT_ID;
use chronik_protocol::produce::{ProducePartition, ProduceRequest};

use crate::api::Context;
use crate::api::access::Trail;
use crate::api::support::find_topic;
use crate::produce::other_codec;
use crate::quotas::is_for_brokers;
use crate::{Connection, Environment};

/// A smaller batch costs less than its headers and references. Its request waits all the same: that makes its producer's
/// next batches larger.
const LEAST_BATCH_BYTES: usize = 256;
/// A batch whose newest record is older than this has waited in its producer.
const BACKLOGGED_MS: i64 = 1_500;

/// What a request has for the staging machine. One that can not be read has nothing, and is refused in its turn.
#[derive(Debug, Default)]
pub(super) struct Offer {
    pub(super) has_staged_topic: bool,
    /// It is to wait for an object.
    pub(super) waits: bool,
    pub(super) is_answered: bool,
    /// It has `acks=0` and schemas to check, which needs its connection. So the end of that must not be read before it is
    /// handled, and it is not staged: its connection could send only one request for each object.
    pub(super) delays_close: bool,
    /// Its `client.id`, if its batches have waited there.
    pub(super) backlogged_client: Option<String>,
    /// The bytes that replicas in other racks are going to be sent.
    pub(super) direct: Vec<(TopicId, DirectCause, usize)>,
    /// It may wait for as long as staging can take, within half of its timeout.
    has_time: bool,
    candidates: Vec<Candidate>,
}

#[derive(Debug)]
struct Candidate {
    part: usize,
    partition: TopicPartition,
    /// In the frame.
    records: Range<usize>,
    /// The replicas in sync in other racks.
    copies: usize,
}

impl Offer {
    /// The requests of nodes are never staged.
    pub(super) fn of(now: Now, env: &Environment, connection: &Connection, frame: &Bytes) -> Self {
        let mut offer = Self::default();
        let Ok((header, body)) = RequestHeader::decode(frame) else {
            return offer;
        };
        let is_of_node = connection.is_introduced
            || is_for_brokers(env, connection.client.listener)
            || (env.may_be_broker(&connection.client) && header.client_id == Some(SHARE_CLIENT_ID));
        let produce = ProduceRequest::decode(&body, header.api_version);
        let Some(produce) = produce.ok().filter(|_| !is_of_node) else {
            return offer;
        };
        let timeout = Duration::from_millis(u64::try_from(produce.timeout_ms).unwrap_or(0));
        offer.is_answered = produce.acks != 0;
        offer.has_time = env.view.broker.staging.timeout <= timeout / 2 || !offer.is_answered;
        // The audit log hears of the request when that is handled.
        let context = Context {
            trail: Trail::default(),
            ..env.context(now, &connection.client, None)
        };
        let (mut first_part, mut newest_ms) = (0, None);
        for asked in produce.topics {
            let parts = first_part..;
            first_part += asked.partitions.len();
            let Ok(topic) = find_topic(&env.view, asked.topic) else {
                continue;
            };
            let config = env.view.topic_config(topic.id);
            offer.delays_close |= !offer.is_answered && config.schema_validation.is_on();
            if config.is_staged && context.topic(Write, asked.topic).is_ok() {
                offer.has_staged_topic = true;
                for batch in parts.zip(asked.partitions) {
                    newest_ms = newest_ms.max(offer.add(env, connection, frame, topic, batch));
                }
            }
        }
        if newest_ms.is_some_and(|it| (0..now.wall_ms - BACKLOGGED_MS).contains(&it)) {
            offer.backlogged_client =
                Some(format!("{:.200}", header.client_id.unwrap_or_default()));
        }
        offer
    }

    /// Lets the request go on without the bucket if anything stands against its wait.
    pub(super) fn settle(&mut self, env: &Environment, lacks_memory: bool) {
        let cause = if !env.view.broker.staging.has_bucket {
            DirectCause::FailingStore
        } else if !self.has_time || self.delays_close {
            DirectCause::Urgent
        } else if lacks_memory {
            DirectCause::Memory
        } else {
            return;
        };
        self.waits = false;
        let direct = |it: Candidate| (it.partition.topic_id, cause, it.records.len() * it.copies);
        self.direct.extend(self.candidates.drain(..).map(direct));
    }

    /// Its batches, as slices of a copy of the frame.
    pub(super) fn batches(&self, frame: &Bytes) -> Vec<HeldBatch> {
        Vec::from_iter(self.candidates.iter().map(|it| HeldBatch {
            part: it.part,
            partition: it.partition,
            records: frame.slice(it.records.clone()),
        }))
    }

    /// Returns the newest timestamp of the batch, if the request waits for its sake.
    fn add(
        &mut self,
        env: &Environment,
        connection: &Connection,
        frame: &Bytes,
        topic: &TopicImage,
        (part, asked): (usize, ProducePartition),
    ) -> Option<i64> {
        let (view, bytes) = (&*env.view, asked.records?);
        let (state, config) = (topic.partition(asked.index)?, view.topic_config(topic.id));
        let partition = TopicPartition {
            topic_id: topic.id,
            partition: asked.index,
        };
        let is_taken = connection.forwards
            || state.leader == Some(view.node_id)
            || (connection.client.rack.is_some() && view.stands_in(partition));
        let copies = state
            .isr
            .iter()
            .filter(|it| view.is_in_other_rack(**it))
            .count();
        let batch = BatchView::parse(&bytes).ok()?;
        if !is_taken || copies == 0 || bytes.len() > config.max_message_bytes {
            return None;
        }
        if other_codec(config, batch.header().compression().ok()?).is_some() {
            (self.direct).push((topic.id, DirectCause::Recompression, bytes.len() * copies));
            return None;
        }
        self.waits = true;
        if bytes.len() < LEAST_BATCH_BYTES {
            (self.direct).push((topic.id, DirectCause::SmallBatch, bytes.len() * copies));
        } else {
            let start = bytes.as_ptr().addr() - frame.as_ptr().addr();
            self.candidates.push(Candidate {
                part,
                partition,
                records: start + HEADER_BYTES..start + bytes.len(),
                copies,
            });
        }
        Some(batch.header().max_timestamp())
    }
}
