//! Requests on a forwarding listener: which nodes are asked what, and how their answers become one.
//!
//! Every plan begins with the reply that the client gets if no node answers. It has a code that clients retry for each
//! partition or group. The answer of each owner then replaces the entries of that owner.

mod entries;
mod records;
mod ways;

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use chronik_messages::{ClusterView, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_model::batch::partition_for_group;
use chronik_model::{ErrorCode, IntoBTree, NodeId, PartitionIndex};
use chronik_protocol::api_key::is_flexible;
use chronik_protocol::delete_groups::{DeleteResponse, MESSAGE_VERSION};
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::messages::{
    DeleteGroupsResponse, DescribeConfigsRequest, DescribeConfigsResponse, OffsetFetchResponse,
};
use chronik_protocol::offsets::BY_ID_VERSION;
use chronik_protocol::own::shares::{
    CancelRequest, ChangeRequest, DetailsResponse, Field, SharesRequest,
};
use chronik_protocol::own::table::{TableRequest, TableStep};
use chronik_protocol::{ApiKey, Reader, TopicRef};
use chronik_status::config::NODE_TAG;

use super::add_partitions_to_txn::BROKERS_VERSION;
use super::offset_fetch::MANY_GROUPS;
use super::support::{ReplyTo, decode, find_topic};
use super::{Context, HandlerError, Outcome, Request, Way};
use crate::staging::StagedParts;
use entries::{Entries, List, OffsetsById};
pub(crate) use records::MAX_FETCH_BYTES;
pub(super) use records::{fetch_leaders, produce_leaders};
pub(crate) use ways::Ways;

/// Time for an answer, beyond what its request asks to wait. A leader gives its own disk 30 s.
pub(crate) const ANSWER_MS: i64 = 35_000;
/// A rebalance lasts as long as its slowest member may take, which only the coordinator knows.
const REBALANCE_MS: i64 = 3_600_000;
const PREFIX_BYTES: usize = 4;
/// Of the answer to one of Chronik's own requests.
const HEADER_BYTES: usize = 4;

/// Frames with the node that each is for, or came from.
pub(crate) type Frames = Vec<(NodeId, Bytes)>;
/// Makes the whole reply frame from the answers that came. They have no length prefix.
pub(crate) type Merge = Box<dyn FnOnce(Frames) -> Result<Bytes, HandlerError> + Send>;

/// How one request is forwarded.
pub(crate) struct Plan {
    /// Whole request frames, at most one for a node.
    pub(crate) asks: Frames,
    pub(crate) wait_ms: i64,
    pub(crate) manner: Manner,
    pub(crate) merge: Merge,
}

/// What sets a forwarded request apart.
#[derive(Debug)]
pub(crate) enum Manner {
    /// Later requests of the connection do not wait for it.
    Produce,
    /// A Produce with `acks=0`. The code says why one of its batches has no leader.
    Unanswered(Option<ErrorCode>),
    /// Once one node has answered, the others get this frame, which ends their wait.
    Fetch(Bytes),
    Other,
}

/// Which nodes answer an API: a column of the table. It divides one request among them.
pub(crate) type Answerer = fn(Incoming<'_>) -> Planned;
/// `None` if this node serves the request as on any listener. An error means that the request is malformed.
pub(crate) type Planned = Result<Option<Plan>, HandlerError>;

/// A request that may have to be forwarded. Except for Produce and Fetch it travels as the client wrote it, and
/// each node refuses the parts that it does not own.
pub(crate) struct Incoming<'a> {
    pub(crate) context: &'a Context<'a>,
    pub(crate) request: &'a Request<'a>,
    /// The request without its length prefix.
    pub(crate) frame: &'a Bytes,
    pub(crate) ways: &'a mut Ways,
    /// It came in on a forwarding listener. Otherwise Produce and Fetch go on only where this node stands in for a leader.
    pub(crate) forwards: bool,
    pub(crate) staged: &'a StagedParts,
    /// Earlier batches of the connection may still be on their way to this node, and later ones must not overtake them.
    pub(crate) has_own_tunnel: bool,
    /// The most bytes that the quota of the client lets one Fetch bring.
    pub(crate) allowance: usize,
}

/// Every node can answer, so nothing is forwarded.
pub(super) const fn any_node(_: Incoming<'_>) -> Planned {
    Ok(None)
}

/// The coordinator of the one group that the request names.
pub(super) fn group_coordinator(incoming: Incoming<'_>) -> Planned {
    let rebalances = [ApiKey::JoinGroup, ApiKey::SyncGroup].contains(&incoming.request.api_key);
    let wait_ms = if rebalances { REBALANCE_MS } else { ANSWER_MS };
    incoming.for_coordinator(OFFSETS_TOPIC, wait_ms)
}

/// The coordinator of each group in an OffsetFetch. Its early versions name one group.
pub(super) fn offset_coordinators(incoming: Incoming<'_>) -> Planned {
    match incoming.request.version {
        BY_ID_VERSION.. => owners::<OffsetsById>(incoming),
        MANY_GROUPS.. => owners::<OffsetFetchResponse>(incoming),
        _ => group_coordinator(incoming),
    }
}

/// The coordinator of each group in a DeleteGroups.
pub(super) fn deleting_coordinators(incoming: Incoming<'_>) -> Planned {
    match incoming.request.version {
        MESSAGE_VERSION.. => owners::<DeleteResponse>(incoming),
        _ => owners::<DeleteGroupsResponse>(incoming),
    }
}

/// The coordinator of the one transactional id that the request names. A broker finds the coordinator by itself.
pub(super) fn txn_coordinator(incoming: Incoming<'_>) -> Planned {
    let request = incoming.request;
    if request.api_key == ApiKey::AddPartitionsToTxn && request.version >= BROKERS_VERSION {
        return Ok(None);
    }
    incoming.for_coordinator(TRANSACTIONS_TOPIC, ANSWER_MS)
}

/// The leader of each partition that the request names, or the coordinator of each group or transactional id.
pub(super) fn owners<R: Entries>(incoming: Incoming<'_>) -> Planned {
    let reply = ReplyTo::new(incoming.request);
    let mut merged = R::read(reply, &incoming.refusal()?.slice(PREFIX_BYTES..))?;
    let owners = merged.owners(incoming.context.view);
    let nodes = owners.iter().flatten().copied().into_btree();
    let merge = move |answers: Frames| {
        for (node, frame) in answers {
            let mut answer = R::read(reply, &frame)?;
            let given = owned_by(node, &owners, answer.entries());
            replace(owned_by(node, &owners, merged.entries()), given);
        }
        merged.write(reply)
    };
    incoming.plan(nodes, ANSWER_MS, Box::new(merge))
}

/// The node that DescribeConfigs names, if it names one: a dry run asks each leader.
/// A node that does not answer has described nothing.
pub(super) fn named_node(incoming: Incoming<'_>) -> Planned {
    let body: DescribeConfigsRequest = decode(incoming.request)?;
    let named = body.unknown_tagged_fields.get(&NODE_TAG);
    let named = named.and_then(|id| Some(NodeId(i32::from_be_bytes(*id.first_chunk()?))));
    let reply = ReplyTo::new(incoming.request);
    let merge = move |answers: Frames| match answers.first() {
        Some((_, answer)) => with_prefix(answer),
        None => reply.encode(&DescribeConfigsResponse::default()),
    };
    incoming.plan(named.into_iter().into_btree(), ANSWER_MS, Box::new(merge))
}

/// The node whose id is the first field of one of Chronik's own requests.
pub(super) fn node_first(incoming: Incoming<'_>) -> Planned {
    let named = NodeId(Reader::new(incoming.request.body, false).i32()?);
    let is_live = incoming.context.view.image.live_epoch(named).is_some();
    incoming.for_one(is_live.then_some(named), ANSWER_MS)
}

/// The leader of each partition in a ShareDetails.
pub(super) fn share_leaders(incoming: Incoming<'_>) -> Planned {
    let (view, reply) = (incoming.context.view, ReplyTo::new(incoming.request));
    let read =
        |frame: Bytes| DetailsResponse::decode(&frame.slice(HEADER_BYTES.min(frame.len())..));
    let Ok(mut merged) = read(incoming.refusal()?.slice(PREFIX_BYTES..))? else {
        return Ok(None);
    };
    let mut owners = Vec::new();
    for (it, _) in SharesRequest::decode(incoming.request.body)?.partitions {
        owners.push(leaders(view, TopicRef::Id(it.topic_id))(it.partition.0).ok());
    }
    let nodes = owners.iter().flatten().copied().into_btree();
    let merge = move |answers: Frames| {
        for (node, frame) in answers {
            let mut answer = read(frame)?.unwrap_or_default();
            let given = owned_by(node, &owners, answer.iter_mut().collect());
            replace(owned_by(node, &owners, merged.iter_mut().collect()), given);
        }
        reply.frame(&DetailsResponse::Ok(merged).encode())
    };
    incoming.plan(nodes, ANSWER_MS, Box::new(merge))
}

/// The leader of the partition in a CancelRecords.
pub(super) fn cancelling_leader(incoming: Incoming<'_>) -> Planned {
    let body = CancelRequest::decode(incoming.request.body)?;
    let leader = leaders(incoming.context.view, TopicRef::Name(&body.topic))(body.partition);
    incoming.for_one(leader.ok(), ANSWER_MS)
}

/// The same for a ChangeRecords.
pub(super) fn changing_leader(incoming: Incoming<'_>) -> Planned {
    let body = ChangeRequest::decode(incoming.request.body)?;
    let leader = leaders(incoming.context.view, TopicRef::Name(&body.topic))(body.partition);
    incoming.for_one(leader.ok(), ANSWER_MS)
}

/// The leader of the partition in a Table. Any node takes the other steps.
pub(super) fn table_leader(incoming: Incoming<'_>) -> Planned {
    let body = TableRequest::decode(incoming.request.body)?;
    let TableStep::FinalLog { partition, .. } = body.step else {
        return Ok(None);
    };
    let leader = leaders(incoming.context.view, TopicRef::Name(&body.topic))(partition);
    incoming.for_one(leader.ok(), ANSWER_MS)
}

/// The leader of the schema registry's topic, for the steps of nodes.
pub(super) fn registry_leader(incoming: Incoming<'_>) -> Planned {
    let Some(leader) = super::registry::leader(incoming.context.view, incoming.request.body)?
    else {
        return Ok(None);
    };
    incoming.for_one(Some(leader), ANSWER_MS)
}

/// Every coordinator. A list that lacks the entries of one node would look like a whole one, so it is an error.
pub(super) fn all_coordinators<L: List>(incoming: Incoming<'_>) -> Planned {
    // This finds a malformed request.
    incoming.refusal()?;
    let topic = incoming.context.view.image.topic_by_name(L::TOPIC);
    let partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
    let nodes: BTreeSet<NodeId> = partitions.filter_map(|state| state.leader).into_btree();
    let (reply, asked) = (ReplyTo::new(incoming.request), nodes.len());
    let merge = move |answers: Frames| {
        let mut all = L::default();
        if answers.len() < asked {
            *all.error_code() = ErrorCode::CoordinatorNotAvailable.code();
            return reply.encode(&all);
        }
        for (_, frame) in answers {
            let mut listed: L = reply.decode(&frame)?;
            if *listed.error_code() != ErrorCode::None.code() {
                return reply.encode(&listed);
            }
            all.extend(listed);
        }
        reply.encode(&all)
    };
    incoming.plan(nodes, ANSWER_MS, Box::new(merge))
}

impl Incoming<'_> {
    /// For requests that begin with the id of their only group or transaction, which `topic` keeps.
    fn for_coordinator(&self, topic: &str, wait_ms: i64) -> Planned {
        let flexible = is_flexible(self.request.api_key.code(), self.request.version);
        let mut reader = Reader::new(self.request.body, flexible);
        if self.request.api_key == ApiKey::TxnOffsetCommit {
            // Its transactional id comes first.
            reader.string()?;
        }
        // Any node gives an id to a producer without transactions.
        let Some(id) = reader.nullable_string()? else {
            return Ok(None);
        };
        self.for_one(coordinator_in(self.context.view, topic, id), wait_ms)
    }

    /// The answer of `owner` is the whole reply.
    fn for_one(&self, owner: Option<NodeId>, wait_ms: i64) -> Planned {
        let refusal = self.refusal()?;
        let merge = |answers: Frames| {
            answers
                .first()
                .map_or(Ok(refusal), |(_, answer)| with_prefix(answer))
        };
        self.plan(owner.into_iter().into_btree(), wait_ms, Box::new(merge))
    }

    fn plan(&self, nodes: BTreeSet<NodeId>, wait_ms: i64, merge: Merge) -> Planned {
        if nodes.iter().all(|node| *node == self.context.view.node_id) {
            return Ok(None);
        }
        let frame = with_prefix(self.frame)?;
        Ok(Some(Plan {
            asks: nodes
                .into_iter()
                .map(|node| (node, frame.clone()))
                .collect(),
            wait_ms,
            manner: Manner::Other,
            merge,
        }))
    }

    /// The whole frame with which a node that leads nothing would answer.
    fn refusal(&self) -> Result<Bytes, HandlerError> {
        let row = super::find(self.request.api_key.code());
        let Some(Way::Handler(handler)) = row.map(|row| row.way) else {
            panic!("{} has no handler", self.request.api_key);
        };
        let view = ClusterView {
            node_id: NodeId(-1),
            ..self.context.view.clone()
        };
        let context = Context {
            view: &view,
            ..*self.context
        };
        let (Outcome::Reply(frame) | Outcome::Refusal(frame, _)) = handler(&context, self.request)?
        else {
            panic!("a node that leads nothing asks no shard");
        };
        Ok(frame)
    }
}

/// The entries that a node owns. `owners` has one item for each entry.
fn owned_by<E>(node: NodeId, owners: &[Option<NodeId>], entries: Vec<E>) -> Vec<E> {
    let all = entries.into_iter().zip(owners);
    all.filter_map(|(entry, owner)| (*owner == Some(node)).then_some(entry))
        .collect()
}

/// Nodes answer in the order of the request. An answer with another number of entries counts as none.
fn replace<E>(places: Vec<&mut E>, given: Vec<&mut E>) {
    if places.len() == given.len() {
        for (place, entry) in places.into_iter().zip(given) {
            std::mem::swap(place, entry);
        }
    }
}

/// Finds the leaders of one topic by partition index, or the code that says why there is none.
fn leaders<'a>(
    view: &'a ClusterView,
    topic: TopicRef<'_>,
) -> impl Fn(i32) -> Result<NodeId, ErrorCode> + use<'a> {
    let topic = find_topic(view, topic);
    move |index| {
        let state = topic?.partition(PartitionIndex(index));
        let state = state.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        state.leader.ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

fn coordinator(view: &ClusterView, group_id: &str) -> Option<NodeId> {
    coordinator_in(view, OFFSETS_TOPIC, group_id)
}

fn coordinator_in(view: &ClusterView, topic: &str, id: &str) -> Option<NodeId> {
    let topic = view.image.topic_by_name(topic)?;
    topic
        .partition(partition_for_group(id, topic.partitions.len()))?
        .leader
}

fn with_prefix(content: &[u8]) -> Result<Bytes, HandlerError> {
    let mut frame = start_frame(content.len());
    frame.put_slice(content);
    seal_frame(&mut frame, 0)?;
    Ok(frame.freeze())
}
