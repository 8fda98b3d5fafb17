//! Share requests on a forwarding listener, or at a follower of a staged topic. The member's session is here. Each leader gets a ShareFetch with [`FORWARDED_TAG`],
//! which needs no epoch: the tunnels of two connections would not keep one in order.
//!
//! The leaders are asked at once, and each for a part of the limits, since nothing that they lend may be left out. A last attempt
//! travels alone, so some fetches go to one leader only.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_messages::{ClusterView, ReplyPiece, ShareMember};
use chronik_model::{ErrorCode, Form, IntoBTree, NodeId, TopicPartition};
use chronik_protocol::messages::{decode_response, encode_request};
use chronik_protocol::share::{
    AcknowledgementBatch, CLOSING_EPOCH, COMPANY_TAG, FORWARDED_TAG, ForgottenTopic, OPENING_EPOCH,
    ShareFetchRequest, ShareFetchResponse, SharePartition, ShareTopic,
};
use chronik_protocol::{ApiKey, RequestHeader};
use chronik_share::partition::ShareAcks;
use chronik_share::session::Stepped;

use super::acquiring::{PARTIAL_WAIT_MS, most_bytes};
use super::asked::{Wants, partition};
use super::{Answer, Asked, Pending, release};
use crate::Forwarding;
use crate::api::HandlerError;
use crate::api::forward::{ANSWER_MS, Frames, MAX_FETCH_BYTES, Manner, Plan};
use crate::step_context::StepContext;

const VERSION: i16 = 2;
/// One of so many fetches goes to a single leader, and does not wait.
const ALONE_EVERY: usize = 4;

/// What one leader is asked.
#[derive(Debug, Default)]
struct Part {
    fetched: Vec<TopicPartition>,
    acks: BTreeMap<TopicPartition, ShareAcks>,
    max_records: u32,
}

impl Pending {
    /// Divides the request among the leaders of its partitions.
    pub(super) fn forward(
        mut self,
        cx: &mut StepContext<'_>,
        forwarding: &mut Forwarding,
        session: &Stepped,
        readable: Vec<TopicPartition>,
    ) {
        let (ticket, view) = (self.ticket, &*cx.env.view);
        let asked = &mut self.asked;
        let mut parts: BTreeMap<NodeId, Part> = BTreeMap::new();
        let connection = cx.connections.of_request(ticket.connection);
        if !cx.throttles.is_in_debt(cx.now, connection) {
            for partition in readable {
                let part = parts.entry(leader_of(view, partition)).or_default();
                part.fetched.push(partition);
            }
        }
        asked.wants.max_bytes = asked.wants.max_bytes.min(most_bytes(cx, ticket.connection));
        let has_tag = view.image.level() >= Form::Tag(78, 10_001).level();
        let has_several = has_tag && parts.len() > 1 && asked.wants.max_records > 1;
        asked.has_company = has_several && session.turn % ALONE_EVERY < ALONE_EVERY - 1;
        if has_several && !asked.has_company {
            let place = session.turn / ALONE_EVERY % parts.len();
            let chosen = parts.keys().nth(place).copied();
            parts.retain(|node, _| Some(*node) == chosen);
            asked.wants.max_wait_ms = 0;
        }
        divide(&mut parts, &mut asked.wants, session.turn);
        for (partition, acks) in std::mem::take(&mut asked.acks) {
            let part = parts.entry(leader_of(view, partition)).or_default();
            part.acks.insert(partition, acks);
        }
        if asked.is_last {
            for partition in session.partitions.iter() {
                parts.entry(leader_of(view, *partition)).or_default();
            }
            if !parts.contains_key(&view.node_id) {
                release(cx, &asked.who);
            }
        }
        if parts.is_empty() {
            return self.finish(cx);
        }
        let correlation_id = self.answer.correlation_id;
        match plan(self, parts) {
            Ok(plan) => forwarding.forward_in(cx, ticket, correlation_id, plan),
            Err(error) => cx.connections.fill(ticket, Err(error), cx.out),
        }
    }
}

/// Gives each leader its share of the records, and leaves out those that get none. `wants` gets the limits of one leader.
fn divide(parts: &mut BTreeMap<NodeId, Part>, wants: &mut Wants, turn: usize) {
    let (count, records) = (parts.len(), wants.max_records as usize);
    for (place, part) in parts.values_mut().enumerate() {
        let gets_more = (place + turn % count) % count < records % count;
        let share = records / count + usize::from(gets_more);
        part.max_records = u32::try_from(share).unwrap_or(0);
    }
    parts.retain(|_, part| part.max_records > 0);
    if parts.len() < count {
        wants.max_wait_ms = wants.max_wait_ms.min(PARTIAL_WAIT_MS);
    }
    // A leader that is asked for no bytes lends nothing.
    wants.max_bytes = (wants.max_bytes / parts.len().max(1)).max(1);
}

fn plan(pending: Pending, parts: BTreeMap<NodeId, Part>) -> Result<Plan, HandlerError> {
    let (asked, mut answer) = (pending.asked, pending.answer);
    let header = RequestHeader {
        api_key: ApiKey::ShareFetch.code(),
        api_version: VERSION,
        correlation_id: answer.correlation_id,
        client_id: pending.client_id.as_deref(),
    };
    let frame = |(node, part): (&NodeId, &Part)| {
        Ok((*node, encode_request(&header, &request(&asked, part))?))
    };
    let asks: Result<Frames, HandlerError> = parts.iter().map(frame).collect();
    let manner = if asked.fetches {
        Manner::Fetch(encode_request(&header, &empty_request(&asked.who))?)
    } else {
        Manner::Other
    };
    let merge = move |answers: Frames| {
        for (node, part) in parts {
            let frame = answers.iter().find(|it| it.0 == node);
            let response =
                frame.map(|it| decode_response(&it.1, ApiKey::ShareFetch.code(), VERSION));
            take(&mut answer, &part, response.transpose()?.map(|it| it.1));
        }
        let frame = answer.encode(None)?.joined();
        Ok(frame.expect("answers of nodes are in memory"))
    };
    Ok(Plan {
        asks: asks?,
        wait_ms: asked.wants.max_wait_ms + ANSWER_MS,
        manner,
        merge: Box::new(merge),
    })
}

/// It fetches nothing. Like any request, it ends the wait of the one before it.
fn empty_request(who: &ShareMember) -> ShareFetchRequest {
    ShareFetchRequest {
        group_id: Some(who.group.to_string()),
        member_id: Some(who.member.to_string()),
        share_session_epoch: OPENING_EPOCH,
        max_bytes: 0,
        tags: [(FORWARDED_TAG, Bytes::new())].into(),
        ..ShareFetchRequest::default()
    }
}

fn request(asked: &Asked, part: &Part) -> ShareFetchRequest {
    let mut request = empty_request(&asked.who);
    request.is_renew_ack = asked.is_renewal;
    (request.tags).extend(asked.has_company.then(|| (COMPANY_TAG, Bytes::new())));
    if asked.is_last {
        request.share_session_epoch = CLOSING_EPOCH;
    }
    if part.max_records > 0 {
        let (wants, most) = (asked.wants, i32::MAX);
        request.max_wait_ms = wants.max_wait_ms.try_into().unwrap_or(most);
        request.max_records = part.max_records.try_into().unwrap_or(most);
        request.max_bytes = MAX_FETCH_BYTES.min(wants.max_bytes.try_into().unwrap_or(most));
        request.share_acquire_mode = wants.is_record_limit.into();
    }
    // Each partition, whether it is fetched, and its acknowledgements.
    let mut named: BTreeMap<_, _> = part
        .fetched
        .iter()
        .map(|it| (*it, (true, None)))
        .into_btree();
    for (partition, acks) in &part.acks {
        named.entry(*partition).or_insert((false, None)).1 = Some(acks);
    }
    for (partition, (is_fetched, acks)) in named {
        let (topic_id, partition_index) = (partition.topic_id, partition.partition.0);
        let acks = acks.into_iter().flat_map(ShareAcks::as_slice);
        let batches = acks.map(|ack| AcknowledgementBatch {
            first_offset: ack.first.0,
            last_offset: ack.last.0,
            acknowledge_types: vec![ack.kind as i8],
        });
        let partition = SharePartition {
            partition_index,
            acknowledgement_batches: batches.collect(),
        };
        match request.topics.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(partition),
            Some(_) | None => request.topics.push(ShareTopic {
                topic_id,
                partitions: vec![partition],
            }),
        }
        if !is_fetched {
            request.forgotten_topics_data.push(ForgottenTopic {
                topic_id,
                partitions: vec![partition_index],
            });
        }
    }
    request
}

/// Puts the answer of one leader into the reply. A leader that does not answer may have applied the acknowledgements.
fn take(answer: &mut Answer, part: &Part, response: Option<ShareFetchResponse>) {
    for partition in part.acks.keys() {
        answer.entry(*partition).acknowledge_error = ErrorCode::RequestTimedOut;
    }
    let Some(response) = response.filter(|it| it.error_code == ErrorCode::None.code()) else {
        for partition in &part.fetched {
            answer.entry(*partition).error = ErrorCode::NotLeaderOrFollower;
        }
        return;
    };
    let known = |code| ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    for topic in response.responses {
        for fetched in topic.partitions {
            let partition = partition(topic.topic_id, fetched.partition_index);
            let entry = answer.entry(partition);
            if part.acks.contains_key(&partition) {
                entry.acknowledge_error = known(fetched.acknowledge_error_code);
            }
            if entry.error.is_none() {
                entry.error = known(fetched.error_code);
            }
            entry.records = vec![ReplyPiece::Memory(fetched.records)];
            entry.acquired = fetched.acquired_records;
        }
    }
}

/// Whether another node leads a partition that the request is about. Unless its listener `forwards`, only a partition
/// counts in whose leader's place this node stands.
pub(super) fn needs_others(
    view: &ClusterView,
    forwards: bool,
    session: &Stepped,
    asked: &Asked,
) -> bool {
    let of_session = (session.partitions.iter()).filter(|_| asked.fetches || asked.is_last);
    let mut partitions = of_session.chain(asked.acks.keys());
    partitions.any(|it| match forwards {
        true => leader_of(view, *it) != view.node_id,
        false => view.stands_in(*it),
    })
}

/// This node refuses a partition that has no leader.
fn leader_of(view: &ClusterView, partition: TopicPartition) -> NodeId {
    let state = view.image.partition(partition);
    state.and_then(|it| it.leader).unwrap_or(view.node_id)
}
