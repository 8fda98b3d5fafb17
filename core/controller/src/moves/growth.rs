//! Partitions that were made while the cluster had too few brokers get their other replicas when the brokers are there.
//!
//! Kafka refuses to create them (KIP-115), because nothing there would add the missing replicas.

use std::collections::BTreeMap;

use chronik_model::{NodeId, TopicName};

use super::Move;
use crate::failover::draft::Draft;
use crate::image::{BrokerImage, MetadataImage};
use crate::placement::in_rack;
use crate::record::MetadataRecord;
use crate::request::ControllerSettings;

/// Bytes per second. Nobody has asked for these moves, so they leave about half of a gigabit link to the clients.
const THROTTLE: u64 = 64 << 20;

/// The replication factors that the controller chooses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Factors {
    default: usize,
    internal: usize,
    transactions: usize,
    shares: usize,
}

impl Factors {
    pub(crate) fn new(settings: &ControllerSettings) -> Self {
        let count = |factor: i16| usize::try_from(factor).unwrap_or(1);
        Self {
            default: count(settings.default_replication_factor),
            internal: count(settings.offsets_replication_factor),
            transactions: count(settings.transactions_replication_factor),
            shares: count(settings.shares_replication_factor),
        }
    }

    pub(crate) fn of(self, topic: &TopicName) -> usize {
        if topic.as_str() == "__transaction_state" {
            self.transactions
        } else if topic.as_str() == "__share_group_state" {
            self.shares
        } else if topic.is_internal() {
            self.internal
        } else {
            self.default
        }
    }

    /// The records that precede a registration. With the second broker every partition is short: on one broker nobody could
    /// choose more replicas.
    pub(crate) fn mark_short(self, image: &MetadataImage, node_id: NodeId) -> Vec<MetadataRecord> {
        let mut draft = Draft::on(image);
        if image.brokers().count() == 1 && image.broker(node_id).is_none() {
            let topics = image.topics().filter(|topic| self.of(&topic.name) > 1);
            for partition in topics.flat_map(|topic| topic.identities()) {
                draft.change(partition, |state, _| state.is_short = true);
            }
        }
        draft.into_records()
    }

    /// Begins a move for each short partition that can have more replicas now.
    pub(crate) fn grow(self, draft: &mut Draft, wall_ms: i64) {
        let image = draft.image().clone();
        let brokers = image
            .live_brokers()
            .filter(|it| !image.is_cordoned(it.node_id));
        let brokers: Vec<&BrokerImage> = brokers.map(AsRef::as_ref).collect();
        // Two replicas with a min ISR of 2 would stop writes when either broker fails, so growth to three waits for three.
        if brokers.len() < self.default.clamp(2, 3) {
            return;
        }
        let mut added = BTreeMap::new();
        let short = image
            .partitions()
            .filter(|(_, it)| it.is_short && it.moving.is_none() && it.leader.is_some());
        for (turn, (partition, state)) in short.enumerate() {
            let topic = image.topic(partition.topic_id);
            let wanted = self.of(&topic.expect("a partition has its topic").name);
            let mut target = state.replicas.clone();
            while target.len() < wanted
                && let Some(next) = next_replica(&image, &brokers, &target, &added)
            {
                *added.entry(next).or_default() += 1;
                target.push(next);
            }
            let count = target.len();
            if count > state.replicas.len() {
                // The new brokers get their share of preferred leaders.
                target.rotate_left(turn % count);
            }
            let growth = Move {
                original: state.replicas.clone(),
                target,
                since_ms: wall_ms,
                throttle: Some(THROTTLE),
                is_growth: true,
            };
            draft.change(partition, |state, min_isr| {
                state.begin_move(min_isr, growth);
                state.is_short = count < wanted;
            });
        }
    }
}

/// A broker in the rack with the fewest of `replicas`, and there the one that has been given least.
fn next_replica(
    image: &MetadataImage,
    brokers: &[&BrokerImage],
    replicas: &[NodeId],
    added: &BTreeMap<NodeId, usize>,
) -> Option<NodeId> {
    let free = brokers.iter().filter(|it| !replicas.contains(&it.node_id));
    let best = free.min_by_key(|it| (in_rack(image, replicas, it), added.get(&it.node_id)));
    best.map(|broker| broker.node_id)
}
