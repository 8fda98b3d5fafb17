//! Produce and Fetch are divided by leader. Batches travel unchanged or as stubs, so each leader checks sequences as ever.
//!
//! Leader hints are left out of the reply: they name nodes that the client can not reach.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_messages::ClusterView;
use chronik_model::batch::HEADER_BYTES;
use chronik_model::rights::Operation::{self, Read, Write};
use chronik_model::staging::Staged;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicPartition, mutant};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::fetch_response::{self, FetchableTopicResponse, PartitionData};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::produce_response::{
    self, PartitionProduceResponse, TopicProduceResponse,
};
use chronik_protocol::messages::{
    Encodable, FetchRequest, FetchResponse, ProduceRequest, ProduceResponse, TopicName,
    TransactionalId, encode_request, uuid,
};
use chronik_protocol::staging::Stub;
use chronik_protocol::{RequestHeader, TopicRef, fetch, produce};

use super::{ANSWER_MS, Frames, Incoming, Manner, Plan, Planned, Ways, leaders, owned_by, replace};
use crate::api::support::{ReplyTo, text};
use crate::api::{Context, HandlerError, Request};
use crate::refuse_whole;

/// Bytes of records that one Fetch asks of one node. The answers wait in this node's memory.
pub(crate) const MAX_FETCH_BYTES: i32 = 1 << 20;

/// The leader of each partition in a Produce.
pub(in crate::api) fn produce_leaders(incoming: Incoming<'_>) -> Planned {
    let (context, request) = (incoming.context, incoming.request);
    let asked = produce::ProduceRequest::decode(request.body, request.version)?;
    let mut division = Division::default();
    let mut merged = ProduceResponse::default();
    let (mut is_any_turned, mut numbers) = (false, 0..);
    // With `acks=0` a refused batch is lost, as a held one would be when staging is switched off.
    let forwards = incoming.forwards || (asked.acks == 0 && !context.view.is_cut_off);
    for topic in asked.topics.clone() {
        let (name, id) = label(topic.topic);
        let owner_of = owners(context, Write, topic.topic);
        let parts = topic.partitions.zip(&mut numbers).map(|(part, number)| {
            let (index, records) = (part.index.0, part.records.unwrap_or_default());
            let mut leader = owner_of(index, &mut |it| writer(context, forwards, it));
            // The other end of a tunnel trusts a stub.
            if Stub::begins(&records) && !mutant!(ClientReferenceForwarded) {
                leader = Err(ErrorCode::CorruptMessage);
            }
            if (incoming.ways).would_turn((topic.topic, index), &records, leader) {
                (leader, is_any_turned) = (Err(ErrorCode::NotLeaderOrFollower), true);
            }
            let records = for_leader(context, leader, incoming.staged.get(number), records);
            let data = PartitionProduceData::default().with_index(index);
            (index, leader, data.with_records(Some(records)))
        });
        let head = TopicProduceData::default()
            .with_name(name.clone())
            .with_topic_id(uuid(id));
        let found = division.add(parts, |own| head.clone().with_partition_data(own));
        let failed = found.into_iter().map(unwritten);
        let topic = TopicProduceResponse::default()
            .with_name(name)
            .with_topic_id(uuid(id));
        merged
            .responses
            .push(topic.with_partition_responses(failed.collect()));
    }
    let is_local = division.is_local(context.view) && !incoming.has_own_tunnel;
    let stays = division.topics.is_empty() || is_local;
    if (stays && !is_any_turned) || refuse_whole(request.version, &asked).is_some() {
        return Ok(None);
    }
    let head = ProduceRequest::default()
        .with_transactional_id(asked.transactional_id.map(|id| TransactionalId(text(id))))
        .with_acks(asked.acks)
        .with_timeout_ms(asked.timeout_ms);
    let (reply, owners) = (ReplyTo::new(request), division.owners);
    let merge = move |answers: Frames| {
        for (node, frame) in answers {
            let mut answer = reply.decode(&frame)?;
            replace(
                owned_by(node, &owners, produced(&mut merged)),
                produced(&mut answer),
            );
        }
        for part in produced(&mut merged) {
            part.current_leader = produce_response::LeaderIdAndEpoch::default();
        }
        reply.encode(&merged)
    };
    Ok(Some(Plan {
        asks: frames(request, division.topics, |own| {
            head.clone().with_topic_data(own)
        })?,
        wait_ms: i64::from(asked.timeout_ms.max(0)) + ANSWER_MS,
        manner: if asked.acks == 0 {
            Manner::Unanswered(division.refused)
        } else {
            Manner::Produce
        },
        merge: Box::new(merge),
    }))
}

/// The leader of each partition in a Fetch.
pub(in crate::api) fn fetch_leaders(incoming: Incoming<'_>) -> Planned {
    let (context, request) = (incoming.context, incoming.request);
    let asked = fetch::FetchRequest::decode(request.body, request.version)?;
    // Only this node knows a session. A forwarding listener opens none, so its frontend refuses such a Fetch.
    if !matches!(asked.session_epoch, -1 | 0) {
        return Ok(None);
    }
    let mut division = Division::default();
    let mut merged = FetchResponse::default();
    let mut seen: BTreeMap<_, BTreeSet<i32>> = BTreeMap::new();
    for topic in asked.topics.clone() {
        let (name, id) = label(topic.topic);
        // A leader answers once for a partition that is named twice.
        let seen = seen.entry((name.clone(), id)).or_default();
        let parts = topic.partitions.filter(|part| seen.insert(part.index.0));
        let owner_of = owners(context, Read, topic.topic);
        let parts = parts.map(|part| {
            let mut reader = |it| reader(context, incoming.forwards, incoming.ways, it);
            (
                part.index.0,
                owner_of(part.index.0, &mut reader),
                wanted(&part),
            )
        });
        let head = FetchTopic::default()
            .with_topic(name.clone())
            .with_topic_id(uuid(id));
        let found = division.add(parts, |own| head.clone().with_partitions(own));
        let topic = FetchableTopicResponse::default()
            .with_topic(name)
            .with_topic_id(uuid(id));
        merged
            .responses
            .push(topic.with_partitions(found.into_iter().map(unread).collect()));
    }
    if division.is_local(context.view) {
        return Ok(None);
    }
    // An error is told at once.
    let max_wait_ms = division.refused.map_or(asked.max_wait_ms, |_| 0).max(0);
    let allowance = i32::try_from(incoming.allowance);
    let max_bytes = allowance.map_or(asked.max_bytes, |it| it.min(asked.max_bytes));
    let head = FetchRequest::default()
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(asked.min_bytes)
        .with_max_bytes(max_bytes.min(MAX_FETCH_BYTES))
        .with_isolation_level(i8::from(
            asked.isolation_level == fetch::IsolationLevel::ReadCommitted,
        ));
    let (reply, owners) = (ReplyTo::new(request), division.owners);
    let max_bytes = usize::try_from(max_bytes).unwrap_or(0);
    let merge = move |answers: Frames| {
        for (node, frame) in answers {
            let mut answer = reply.decode(&frame)?;
            replace(
                owned_by(node, &owners, fetched(&mut merged)),
                fetched(&mut answer),
            );
        }
        fit_for_client(&mut merged, max_bytes);
        reply.encode(&merged)
    };
    Ok(Some(Plan {
        asks: frames(request, division.topics, |own| {
            head.clone().with_topics(own)
        })?,
        wait_ms: i64::from(max_wait_ms) + ANSWER_MS,
        manner: Manner::Fetch(frame(request, &FetchRequest::default())?),
        merge: Box::new(merge),
    }))
}

/// Which node is asked for a partition; `None` for its leader.
type Choice<'a> = &'a mut dyn FnMut(TopicPartition) -> Option<NodeId>;

/// As [`leaders`], unless another node is chosen. A topic that the client is refused goes to this node, which says so
/// whether the topic exists or not.
fn owners<'a>(
    context: &Context<'a>,
    operation: Operation,
    topic: TopicRef<'_>,
) -> impl Fn(i32, Choice<'_>) -> Result<NodeId, ErrorCode> + use<'a> {
    let found = context.topic(operation, topic).map(|it| it.id);
    let (own, leader_of) = (context.view.node_id, leaders(context.view, topic));
    move |index: i32, choose: Choice<'_>| {
        if found == Err(ErrorCode::TopicAuthorizationFailed) {
            return Ok(own);
        }
        let (topic_id, partition) = (found?, PartitionIndex(index));
        let leader = leader_of(index)?;
        Ok(choose(TopicPartition {
            topic_id,
            partition,
        })
        .unwrap_or(leader))
    }
}

/// On an ordinary listener this node refuses a batch that it does not stand in for, so that its client looks again.
fn writer(context: &Context<'_>, forwards: bool, partition: TopicPartition) -> Option<NodeId> {
    let view = context.view;
    let stands_in = context.client.rack.is_some() && view.stands_in(partition);
    (!forwards && !stands_in).then_some(view.node_id)
}

/// Behind a forwarding listener, a staged partition is read in this node's rack (rule Z12).
fn reader(
    context: &Context<'_>,
    forwards: bool,
    ways: &mut Ways,
    partition: TopicPartition,
) -> Option<NodeId> {
    let view = context.view;
    if ways.referred.remove(&partition) {
        return None;
    }
    // The writer of an upsert table orders the records of two partitions by their ends, which a follower hears of late.
    let is_service = context.client.is_confined
        && view.is_staged(partition.topic_id)
        && !view.topic_config(partition.topic_id).table.is_upsert;
    let reads_near = is_service || context.client.rack.is_some();
    let rack = view.broker.rack.as_deref().filter(|_| reads_near);
    if !forwards || (rack.is_some() && view.stands_in(partition)) {
        return Some(view.node_id);
    }
    view.stand_in(partition.topic_id, view.image.partition(partition)?, rack?)
}

/// A stub in place of a staged batch. It has the records too, unless the leader has loaded them (rule Z9).
fn for_leader(
    context: &Context<'_>,
    leader: Result<NodeId, ErrorCode>,
    staged: Option<&Staged>,
    mut batch: Bytes,
) -> Bytes {
    let now = context.now.mono;
    let Some((leader, staged)) = leader.ok().zip(staged).filter(|it| it.1.is_usable(now)) else {
        return batch;
    };
    if staged.is_at(now, leader) {
        batch.truncate(HEADER_BYTES);
    }
    let stub = Stub {
        reference: staged.reference,
        holders: staged.holders.clone(),
        batch,
    };
    stub.encode()
}

/// The partitions of a request by leader.
#[derive(Default)]
struct Division<T> {
    /// The topics of each leader's request.
    topics: BTreeMap<NodeId, Vec<T>>,
    /// The leader of each partition, in the order of the request.
    owners: Vec<Option<NodeId>>,
    /// Why the first partition without a leader has none.
    refused: Option<ErrorCode>,
}

impl<T> Division<T> {
    /// Adds the partitions of one topic, each with its index and leader. Returns the index of each partition, with a code if it has no leader.
    fn add<P>(
        &mut self,
        partitions: impl Iterator<Item = (i32, Result<NodeId, ErrorCode>, P)>,
        topic: impl Fn(Vec<P>) -> T,
    ) -> Vec<(i32, Option<ErrorCode>)> {
        let mut by_leader: BTreeMap<NodeId, Vec<P>> = BTreeMap::new();
        let mut found = Vec::new();
        for (index, leader, partition) in partitions {
            match leader {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(error) => self.refused = self.refused.or(Some(error)),
            }
            self.owners.push(leader.ok());
            found.push((index, leader.err()));
        }
        for (leader, own) in by_leader {
            self.topics.entry(leader).or_default().push(topic(own));
        }
        found
    }

    fn is_local(&self, view: &ClusterView) -> bool {
        self.topics.keys().all(|node| *node == view.node_id)
    }
}

/// Each leader has kept to the client's limit; now all do together. The first batch comes in any case (KIP-74).
fn fit_for_client(response: &mut FetchResponse, max_bytes: usize) {
    let mut bytes = 0;
    for part in fetched(response) {
        part.current_leader = fetch_response::LeaderIdAndEpoch::default();
        let records = part.records.get_or_insert_default();
        if bytes > 0 && bytes + records.len() > max_bytes {
            records.clear();
        }
        bytes += records.len();
    }
}

fn wanted(part: &fetch::FetchPartition) -> FetchPartition {
    FetchPartition::default()
        .with_partition(part.index.0)
        .with_current_leader_epoch(part.current_leader_epoch.0)
        .with_fetch_offset(part.fetch_offset.0)
        .with_last_fetched_epoch(part.last_fetched_epoch.0)
        .with_partition_max_bytes(part.partition_max_bytes)
}

fn unwritten((index, error): (i32, Option<ErrorCode>)) -> PartitionProduceResponse {
    // A leader that does not answer may have the batch. This code tells producers so.
    let unanswered = if mutant!(LostForwardRefused) {
        ErrorCode::NotEnoughReplicas
    } else {
        ErrorCode::RequestTimedOut
    };
    PartitionProduceResponse::default()
        .with_index(index)
        .with_base_offset(-1)
        .with_error_code(error.unwrap_or(unanswered).code())
}

fn unread((index, error): (i32, Option<ErrorCode>)) -> PartitionData {
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(error.unwrap_or(ErrorCode::NotLeaderOrFollower).code())
        .with_high_watermark(-1)
        .with_aborted_transactions(None)
}

fn produced(response: &mut ProduceResponse) -> Vec<&mut PartitionProduceResponse> {
    let topics = response.responses.iter_mut();
    topics
        .flat_map(|topic| &mut topic.partition_responses)
        .collect()
}

fn fetched(response: &mut FetchResponse) -> Vec<&mut PartitionData> {
    let topics = response.responses.iter_mut();
    topics.flat_map(|topic| &mut topic.partitions).collect()
}

/// Name and id as the generated structs hold them. A version writes only one of the two.
fn label(topic: TopicRef<'_>) -> (TopicName, TopicId) {
    match topic {
        TopicRef::Name(name) => (TopicName(text(name)), TopicId::ZERO),
        TopicRef::Id(id) => (TopicName::default(), id),
    }
}

fn frames<T, B: Encodable>(
    request: &Request<'_>,
    topics: BTreeMap<NodeId, Vec<T>>,
    body: impl Fn(Vec<T>) -> B,
) -> Result<Frames, HandlerError> {
    let by_leader = topics.into_iter();
    by_leader
        .map(|(node, own)| Ok((node, frame(request, &body(own))?)))
        .collect()
}

/// A frame with the client's header and another body.
fn frame(request: &Request<'_>, body: &impl Encodable) -> Result<Bytes, HandlerError> {
    let header = RequestHeader {
        api_key: request.api_key.code(),
        api_version: request.version,
        correlation_id: request.correlation_id,
        client_id: request.client_id,
    };
    Ok(encode_request(&header, body)?)
}
