//! The one way in which a shard calls the leader of any partition.
//!
//! Calls gather during a step, and leave at its end: as messages for the shards of this node, and as one request for each
//! other node. Each shard call and each request is a flight, and is answered exactly once, if need be with a failure.
//!
//! A new kind of call implements [`Call`], and has a variant in [`Flight`]. Its owner keeps [`Tries`].

mod tries;

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_controller::{ControllerRequest, CreateTopics, NewTopic, TopicImage};
use chronik_messages::{
    Asker, CallKind, ClusterView, Message, PartitionAnswer, PeersInput, QuorumInput, ShardCall,
    ShardId, ShardInput,
};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, NodeId, Offset, PartitionIndex, TopicPartition};
use chronik_protocol::calls::end_results;
use chronik_share::state::{ShareKey, StateApi};
use chronik_tier::Token;
use rustc_hash::FxHashMap;

use super::coordinators::Look;
use super::state_calls::StateTry;
use super::transactions::{Asked, Parcel};
use super::{ShardConfig, ShardOutputs};
pub(crate) use tries::{Tries, Try};

/// Most calls of one request. So it is seldom one of the large ones, which wait for memory behind batches
/// that may be waiting for it.
const MAX_PER_CALL: usize = 64;
/// Time between two requests of a shard for the topic of a coordinator, in ms.
const WANT_TOPIC_EVERY_MS: i64 = 1_000;

/// The flights of one shard that have no answer yet.
#[derive(Debug)]
pub(crate) struct Calls {
    shard: ShardId,
    shards: u16,
    /// By their numbers.
    flights: FxHashMap<i32, Flight>,
    /// How many there were so far.
    sent: u64,
}

/// Something that a shard wants of the leader of a partition. `serial` is larger for each later flight of the shard.
pub(crate) trait Call: Sized {
    /// Names the connection to another node.
    const KIND: CallKind;

    /// The call to a shard of this node.
    fn shard_call(self, leader: Leader, asker: Asker, serial: u64) -> (ShardCall, Flight);

    /// The calls to another node as a whole frame, with the correlation id `number`.
    fn frame(calls: Vec<(Leader, Self)>, number: i32, serial: u64) -> (Bytes, Flight);
}

/// What a flight is about, in the order of its answer.
#[derive(Debug)]
pub(crate) enum Flight {
    Markers(Vec<Parcel>),
    Questions(Vec<Asked>),
    DeadLetters(crate::shares::Posted),
    Ends(Vec<Look>),
    Starts(Vec<Try<ShareKey>>),
    SchemasEnd(Vec<Token>),
    ShareState(StateApi, Vec<StateTry>),
}

/// What comes back for a flight.
pub(crate) enum CallAnswer<'a> {
    ShardCall(PartitionAnswer),
    /// Without its length prefix; `None` if the connection is lost.
    Frame(Option<&'a Bytes>),
}

/// Where a partition is led.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leader {
    pub(crate) node_id: NodeId,
    pub(crate) partition: TopicPartition,
    pub(crate) epoch: LeaderEpoch,
}

impl CallAnswer<'_> {
    /// The high watermarks of a flight that has asked for `count` of them.
    pub(crate) fn ends(self, count: usize) -> Vec<Result<Offset, ErrorCode>> {
        match self {
            Self::Frame(frame) => end_results(frame, count),
            Self::ShardCall(PartitionAnswer::Offset { offset, .. }) => vec![Ok(offset)],
            Self::ShardCall(PartitionAnswer::Failed(error)) => vec![Err(error)],
            Self::ShardCall(_) => vec![Err(ErrorCode::UnknownServerError)],
        }
    }
}

impl Leader {
    /// Fails with UNKNOWN_TOPIC_OR_PARTITION or LEADER_NOT_AVAILABLE.
    pub(crate) fn of(topic: &TopicImage, partition: PartitionIndex) -> Result<Self, ErrorCode> {
        let (topic_id, state) = (topic.id, topic.partition(partition));
        let state = state.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(Self {
            node_id: state.leader.ok_or(ErrorCode::LeaderNotAvailable)?,
            partition: TopicPartition {
                topic_id,
                partition,
            },
            epoch: state.leader_epoch,
        })
    }
}

impl Calls {
    pub(crate) fn new(config: &ShardConfig) -> Self {
        Self {
            shard: config.id,
            shards: config.count,
            flights: FxHashMap::default(),
            sent: 0,
        }
    }

    pub(crate) fn are_under_way(&self) -> bool {
        !self.flights.is_empty()
    }

    /// Sends each call to its leader. `own` is this node.
    pub(crate) fn send<C: Call>(
        &mut self,
        own: NodeId,
        calls: Vec<(Leader, C)>,
        out: &mut ShardOutputs,
    ) {
        let mut by_node: BTreeMap<NodeId, Vec<(Leader, C)>> = BTreeMap::new();
        for (leader, call) in calls {
            if leader.node_id != own {
                by_node
                    .entry(leader.node_id)
                    .or_default()
                    .push((leader, call));
                continue;
            }
            let number = self.next_number();
            let (shard_call, flight) =
                call.shard_call(leader, Asker::ShardCall(self.shard, number), self.sent);
            self.flights.insert(number, flight);
            out.send_shard_call(ShardId::of(leader.partition, self.shards), shard_call);
        }
        for (to, calls) in by_node {
            let mut calls = calls.into_iter();
            while calls.len() > 0 {
                let some = calls.by_ref().take(MAX_PER_CALL).collect();
                let number = self.next_number();
                let (frame, flight) = C::frame(some, number, self.sent);
                self.flights.insert(number, flight);
                out.messages.push(Message::Peers(PeersInput::Call {
                    to,
                    shard: self.shard,
                    kind: C::KIND,
                    number,
                    frame,
                }));
            }
        }
    }

    /// Takes the flight that an answer belongs to.
    pub(crate) fn land(&mut self, number: i32) -> Flight {
        let flight = self.flights.remove(&number);
        flight.expect("each flight is answered once")
    }

    fn next_number(&mut self) -> i32 {
        self.sent += 1;
        i32::try_from(self.sent % (1 << 31)).expect("31 bits fit")
    }
}

/// Has the topic of a coordinator created if there is none, unless it is too soon to ask again. `make` describes it for a
/// number of brokers.
pub(crate) fn want_topic(
    now: Mono,
    again_at: &mut Mono,
    view: &ClusterView,
    (name, make): (&str, fn(&ClusterView, usize) -> NewTopic),
    out: &mut ShardOutputs,
) {
    if view.image.topic_by_name(name).is_some() || now < *again_at {
        return;
    }
    *again_at = now.plus_ms(WANT_TOPIC_EVERY_MS);
    let brokers = view
        .listed_brokers()
        .unwrap_or_else(|| view.voters.len().max(1));
    out.create_topic(make(view, brokers));
}

impl ShardOutputs {
    /// Asks the controller. Only a view shows the outcome.
    pub(crate) fn create_topic(&mut self, topic: NewTopic) {
        let request = ControllerRequest::CreateTopics(CreateTopics {
            topics: vec![topic],
            validate_only: false,
        });
        let asker = Asker::Nobody;
        self.messages
            .push(Message::Quorum(QuorumInput::Request { asker, request }));
    }

    /// All shard calls of a step for one shard leave as one message.
    pub(crate) fn send_shard_call(&mut self, to: ShardId, shard_call: ShardCall) {
        for message in self.messages.iter_mut().rev() {
            if let Message::Shard(shard, ShardInput::ShardCalls(shard_calls)) = message
                && *shard == to
            {
                return shard_calls.push(shard_call);
            }
        }
        let shard_calls = ShardInput::ShardCalls(vec![shard_call]);
        self.messages.push(Message::Shard(to, shard_calls));
    }
}
