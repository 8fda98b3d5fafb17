//! Produce and Fetch are divided by leader. Batches travel unchanged, so each leader checks sequences as ever.
//!
//! Leader hints are left out of the reply: they name nodes that the client can not reach.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_messages::ClusterView;
use chronik_model::rights::Operation::{self, Read, Write};
use chronik_model::{ErrorCode, NodeId, TopicId, mutant};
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
use chronik_protocol::{RequestHeader, TopicRef, fetch, produce};

use super::{ANSWER_MS, Frames, Incoming, Manner, Plan, Planned, leaders, owned_by, replace};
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
    let mut is_any_turned = false;
    for topic in asked.topics.clone() {
        let (name, id) = label(topic.topic);
        let leader_of = owners(context, Write, topic.topic);
        let parts = topic.partitions.map(|part| {
            let index = part.index.0;
            let mut leader = leader_of(index);
            let records = part.records.as_deref().unwrap_or_default();
            if incoming
                .ways
                .would_turn((topic.topic, index), records, leader)
            {
                (leader, is_any_turned) = (Err(ErrorCode::NotLeaderOrFollower), true);
            }
            let data = PartitionProduceData::default().with_index(index);
            (index, leader, data.with_records(part.records))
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
    let mut division = Division::default();
    let mut merged = FetchResponse::default();
    let mut seen: BTreeMap<_, BTreeSet<i32>> = BTreeMap::new();
    for topic in asked.topics.clone() {
        let (name, id) = label(topic.topic);
        // A leader answers once for a partition that is named twice.
        let seen = seen.entry((name.clone(), id)).or_default();
        let parts = topic.partitions.filter(|part| seen.insert(part.index.0));
        let leader_of = owners(context, Read, topic.topic);
        let parts = parts.map(|part| (part.index.0, leader_of(part.index.0), wanted(&part)));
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
    // This listener opens no sessions, so the frontend refuses a Fetch that continues one.
    if division.is_local(context.view) || !matches!(asked.session_epoch, -1 | 0) {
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

/// As [`leaders`]. A topic that the client is refused goes to this node, which says so whether the topic exists or not.
fn owners<'a>(
    context: &Context<'a>,
    operation: Operation,
    topic: TopicRef<'_>,
) -> impl Fn(i32) -> Result<NodeId, ErrorCode> + use<'a> {
    let is_refused =
        context.topic(operation, topic).err() == Some(ErrorCode::TopicAuthorizationFailed);
    let (own, leader_of) = (context.view.node_id, leaders(context.view, topic));
    move |index| {
        if is_refused {
            Ok(own)
        } else {
            leader_of(index)
        }
    }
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
