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
use chronik_model::{ErrorCode, NodeId, PartitionIndex};
use chronik_protocol::api_key::is_flexible;
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::messages::{
    ConsumerGroupDescribeResponse, DeleteGroupsResponse, DeleteRecordsResponse,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeGroupsResponse,
    DescribeProducersResponse, DescribeTransactionsResponse, ListGroupsResponse,
    ListOffsetsResponse, ListTransactionsResponse, OffsetFetchResponse,
    OffsetForLeaderEpochResponse, WriteTxnMarkersResponse,
};
use chronik_protocol::offsets::BY_ID_VERSION;
use chronik_protocol::{ApiKey, Reader, TopicRef};
use chronik_status::config::NODE_TAG;

use super::add_partitions_to_txn::BROKERS_VERSION;
use super::offset_fetch::MANY_GROUPS;
use super::support::{ReplyTo, decode, find_topic};
use super::{Context, HandlerError, Outcome, Request, Way};
use entries::{Entries, List, OffsetsById};
pub(crate) use ways::Ways;

/// Time for an answer, beyond what its request asks to wait. A leader gives its own disk 30 s.
const ANSWER_MS: i64 = 35_000;
/// A rebalance lasts as long as its slowest member may take, which only the coordinator knows.
const REBALANCE_MS: i64 = 3_600_000;
const PREFIX_BYTES: usize = 4;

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

/// The plan for a request; `None` if this node serves it as on any listener. `has_own_tunnel`: earlier batches of the
/// connection may still be on their way to this node, and later ones must not overtake them. `allowance`: the most
/// bytes that the quota of the client lets one Fetch bring.
///
/// # Errors
/// The request is malformed.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "any node serves the other APIs"
)]
pub(crate) fn plan(
    context: &Context<'_>,
    (request, frame): (&Request<'_>, &Bytes),
    (ways, has_own_tunnel): (&mut Ways, bool),
    allowance: usize,
) -> Result<Option<Plan>, HandlerError> {
    let whole = Whole {
        context,
        request,
        frame,
    };
    match request.api_key {
        ApiKey::Produce => records::produce(context, request, ways, has_own_tunnel),
        ApiKey::Fetch => records::fetch(context, request, allowance),
        ApiKey::ListOffsets => whole.for_owners::<ListOffsetsResponse>(),
        ApiKey::OffsetForLeaderEpoch => whole.for_owners::<OffsetForLeaderEpochResponse>(),
        ApiKey::DeleteRecords => whole.for_owners::<DeleteRecordsResponse>(),
        ApiKey::DescribeProducers => whole.for_owners::<DescribeProducersResponse>(),
        ApiKey::WriteTxnMarkers => whole.for_owners::<WriteTxnMarkersResponse>(),
        ApiKey::DescribeGroups => whole.for_owners::<DescribeGroupsResponse>(),
        ApiKey::ConsumerGroupDescribe => whole.for_owners::<ConsumerGroupDescribeResponse>(),
        ApiKey::DeleteGroups => whole.for_owners::<DeleteGroupsResponse>(),
        ApiKey::OffsetFetch if request.version >= BY_ID_VERSION => {
            whole.for_owners::<OffsetsById>()
        }
        ApiKey::OffsetFetch if request.version >= MANY_GROUPS => {
            whole.for_owners::<OffsetFetchResponse>()
        }
        ApiKey::JoinGroup | ApiKey::SyncGroup => whole.for_coordinator(OFFSETS_TOPIC, REBALANCE_MS),
        ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::OffsetCommit
        | ApiKey::OffsetFetch
        | ApiKey::OffsetDelete
        | ApiKey::TxnOffsetCommit
        | ApiKey::ConsumerGroupHeartbeat => whole.for_coordinator(OFFSETS_TOPIC, ANSWER_MS),
        ApiKey::ListGroups => whole.for_all_coordinators::<ListGroupsResponse>(),
        ApiKey::AddPartitionsToTxn if request.version >= BROKERS_VERSION => Ok(None),
        ApiKey::InitProducerId
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AddOffsetsToTxn
        | ApiKey::EndTxn => whole.for_coordinator(TRANSACTIONS_TOPIC, ANSWER_MS),
        ApiKey::DescribeTransactions => whole.for_owners::<DescribeTransactionsResponse>(),
        ApiKey::ListTransactions => whole.for_all_coordinators::<ListTransactionsResponse>(),
        ApiKey::DescribeConfigs => whole.for_named_node(),
        _ => Ok(None),
    }
}

/// A request that travels as the client wrote it. Each node refuses the parts that it does not own.
struct Whole<'a> {
    context: &'a Context<'a>,
    request: &'a Request<'a>,
    frame: &'a Bytes,
}

impl Whole<'_> {
    /// For requests that begin with the id of their only group or transaction, which `topic` keeps.
    fn for_coordinator(&self, topic: &str, wait_ms: i64) -> Result<Option<Plan>, HandlerError> {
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
        let owner = coordinator_in(self.context.view, topic, id);
        let refusal = self.refusal()?;
        let merge = |answers: Frames| {
            answers
                .first()
                .map_or(Ok(refusal), |(_, answer)| with_prefix(answer))
        };
        self.plan(owner.into_iter().collect(), wait_ms, Box::new(merge))
    }

    fn for_owners<R: Entries>(&self) -> Result<Option<Plan>, HandlerError> {
        let reply = ReplyTo::new(self.request);
        let mut merged = R::read(reply, &self.refusal()?.slice(PREFIX_BYTES..))?;
        let owners = merged.owners(self.context.view);
        let nodes = owners.iter().flatten().copied().collect();
        let merge = move |answers: Frames| {
            for (node, frame) in answers {
                let mut answer = R::read(reply, &frame)?;
                let given = owned_by(node, &owners, answer.entries());
                replace(owned_by(node, &owners, merged.entries()), given);
            }
            merged.write(reply)
        };
        self.plan(nodes, ANSWER_MS, Box::new(merge))
    }

    /// DescribeConfigs of a dry run, which asks each leader. A node that does not answer has described nothing.
    fn for_named_node(&self) -> Result<Option<Plan>, HandlerError> {
        let body: DescribeConfigsRequest = decode(self.request)?;
        let named = body.unknown_tagged_fields.get(&NODE_TAG);
        let named = named.and_then(|id| Some(NodeId(i32::from_be_bytes(*id.first_chunk()?))));
        let reply = ReplyTo::new(self.request);
        let merge = move |answers: Frames| match answers.first() {
            Some((_, answer)) => with_prefix(answer),
            None => reply.encode(&DescribeConfigsResponse::default()),
        };
        self.plan(named.into_iter().collect(), ANSWER_MS, Box::new(merge))
    }

    /// A list that lacks the entries of one node would look like a whole one, so it is an error.
    fn for_all_coordinators<L: List>(&self) -> Result<Option<Plan>, HandlerError> {
        // This finds a malformed request.
        self.refusal()?;
        let topic = self.context.view.image.topic_by_name(L::TOPIC);
        let partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
        let nodes: BTreeSet<NodeId> = partitions.filter_map(|state| state.leader).collect();
        let (reply, asked) = (ReplyTo::new(self.request), nodes.len());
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
        self.plan(nodes, ANSWER_MS, Box::new(merge))
    }

    fn plan(
        &self,
        nodes: BTreeSet<NodeId>,
        wait_ms: i64,
        merge: Merge,
    ) -> Result<Option<Plan>, HandlerError> {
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
        let Outcome::Reply(frame) = handler(&context, self.request)? else {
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
