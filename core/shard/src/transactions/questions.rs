//! The questions of waiting writes on their way to the transaction coordinators, wherever those are.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_controller::{ControllerRequest, CreateTopics};
use chronik_coordinator::{
    AddPartitions, Joining, Producer, TxnPartition, TxnRequest, TxnResponse,
};
use chronik_messages::{
    Asker, Claim, ClusterView, Errand, Message, PartitionAnswer, QuorumInput, TRANSACTIONS_TOPIC,
    transactions_topic,
};
use chronik_model::batch::partition_for_group;
use chronik_model::{ErrorCode, LeaderEpoch, NodeId, Now, TopicPartition};
use chronik_protocol::calls::{self, TxnQuestion};

use super::verify::Asked;
use super::{Flight, MAX_PER_CALL};
use crate::{Shard, ShardOutputs};

/// Time between two requests of a shard for the topic of transactions, in ms.
const WANT_TOPIC_EVERY_MS: i64 = 1_000;

/// Where the coordinator of a transactional id is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Coordinator {
    pub(super) node_id: NodeId,
    partition: TopicPartition,
    epoch: LeaderEpoch,
}

/// One producer's question about several partitions, and the queues that wait for each.
type Question = (AddPartitions, Vec<Asked>);

impl Shard {
    /// Sends the questions that are due. Returns whether there were any.
    pub(super) fn send_questions(&mut self, now: Now, out: &mut ShardOutputs) -> bool {
        if self.txn.waits.to_ask.is_empty() {
            return false;
        }
        let view = self.view.clone().expect("a view has named the leader");
        self.want_topic(now, &view, out);
        // The partitions of one request join with one record of the coordinator.
        let mut by_producer: BTreeMap<(Arc<Claim>, Producer), Vec<Asked>> = BTreeMap::new();
        for asked in std::mem::take(&mut self.txn.waits.to_ask) {
            if let Some(key) = self.txn.waits.question(asked) {
                by_producer.entry(key).or_default().push(asked);
            }
        }
        let mut by_node: BTreeMap<NodeId, Vec<Question>> = BTreeMap::new();
        let mut unasked = Vec::new();
        for ((claim, producer), mut asked) in by_producer {
            let found = coordinator(&view, &claim);
            let Some(found) = found.filter(|it| asked.iter().all(|by| self.trusts(*it, *by)))
            else {
                unasked.extend(asked);
                continue;
            };
            asked.sort_unstable_by_key(|it| it.place);
            for asked in &asked {
                self.txn.waits.note_coordinator(*asked, found.node_id);
            }
            let request = request(&view, &claim, producer, &asked);
            if found.node_id == view.node_id {
                let request = Box::new(TxnRequest::AddPartitions(request));
                let errand = |asker| Errand::Question(asker, found.partition, request);
                let flight = (self.txn.next_flight().1, Flight::Questions(asked));
                self.send_errand(flight, found.partition, errand, out);
            } else {
                let of_node = by_node.entry(found.node_id).or_default();
                of_node.push((request, asked));
            }
        }
        for (to, questions) in by_node {
            self.call_with_questions(to, questions, out);
        }
        let unasked = unasked.into_iter();
        let results = unasked.map(|asked| (asked, ErrorCode::CoordinatorNotAvailable));
        self.questions_answered(now, results, out);
        true
    }

    /// Has the topic of transactions created if there is none. A producer that began at another cluster, as before a restore,
    /// writes without FindCoordinator. Only a coordinator can tell it that its id is unknown: this view may just be late.
    fn want_topic(&mut self, now: Now, view: &ClusterView, out: &mut ShardOutputs) {
        if view.image.topic_by_name(TRANSACTIONS_TOPIC).is_some()
            || now.mono < self.txn.want_topic_at
        {
            return;
        }
        self.txn.want_topic_at = now.mono.plus_ms(WANT_TOPIC_EVERY_MS);
        let brokers = view
            .listed_brokers()
            .unwrap_or_else(|| view.voters.len().max(1));
        let request = ControllerRequest::CreateTopics(CreateTopics {
            topics: vec![transactions_topic(view, brokers)],
            validate_only: false,
        });
        let asker = Asker::Nobody;
        out.messages
            .push(Message::Quorum(QuorumInput::Request { asker, request }));
    }

    /// A coordinator whose successor has sent a marker may still think that the transaction goes on.
    fn trusts(&self, coordinator: Coordinator, Asked { place, .. }: Asked) -> bool {
        let slot = self.slots.get(&place.0).expect("only leaders have queues");
        let known = self.held_log(*slot).producers.coordinator_epoch(place.1);
        known.is_none_or(|epoch| epoch <= coordinator.epoch.0)
    }

    fn call_with_questions(
        &mut self,
        to: NodeId,
        questions: Vec<Question>,
        out: &mut ShardOutputs,
    ) {
        let mut questions = questions.into_iter();
        while questions.len() > 0 {
            let (requests, asked): (Vec<_>, Vec<_>) = questions.by_ref().take(MAX_PER_CALL).unzip();
            let (_, number) = self.txn.next_flight();
            let frame = calls::questions_frame(number, requests.iter().map(for_call));
            self.call((number, Flight::Questions(asked.concat())), to, frame, out);
        }
    }
}

/// `None` if there is none at the moment.
pub(super) fn coordinator(view: &ClusterView, claim: &Claim) -> Option<Coordinator> {
    let topic = view.image.topic_by_name(TRANSACTIONS_TOPIC)?;
    let index = partition_for_group(&claim.transactional_id, topic.partitions.len());
    let state = topic.partition(index)?;
    Some(Coordinator {
        node_id: state.leader?,
        partition: TopicPartition {
            topic_id: topic.id,
            partition: index,
        },
        epoch: state.leader_epoch,
    })
}

/// One code for each of `count` partitions, by the answer of a coordinator on this node.
pub(super) fn results(answer: PartitionAnswer, count: usize) -> Vec<ErrorCode> {
    match answer.into_transaction() {
        Ok(TxnResponse::Added(codes)) if codes.len() == count => codes,
        Ok(other) => panic!("{count} partitions have asked, and get {other:?}"),
        Err(error) => vec![error; count],
    }
}

fn request(
    view: &ClusterView,
    claim: &Claim,
    producer: Producer,
    asked: &[Asked],
) -> AddPartitions {
    let partitions = asked.iter().map(|Asked { place, .. }| {
        let topic = view.image.topic(place.0.topic_id);
        let topic = topic.expect("a queue goes with its topic");
        TxnPartition {
            topic: topic.name.as_str().into(),
            index: place.0.partition,
        }
    });
    AddPartitions {
        transactional_id: Arc::clone(&claim.transactional_id),
        producer,
        partitions: partitions.collect(),
        joining: match claim.joins {
            true => Joining::ByPartition,
            false => Joining::Verify,
        },
    }
}

fn for_call(request: &AddPartitions) -> TxnQuestion<'_> {
    let partitions = request.partitions.iter();
    TxnQuestion {
        transactional_id: &request.transactional_id,
        producer_id: request.producer.id,
        producer_epoch: request.producer.epoch,
        verify_only: request.joining == Joining::Verify,
        partitions: partitions.map(|it| (&*it.topic, it.index.0)).collect(),
    }
}
