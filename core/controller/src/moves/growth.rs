//! Partitions that were made while the cluster had too few brokers get their other replicas when the brokers are there.
//!
//! Kafka refuses to create them (KIP-115), because nothing there would add the missing replicas.

use std::collections::BTreeMap;

use chronik_model::{NodeId, TopicName};
use chronik_planner::{Goal, State, plan};

use super::loads::{Loads, state_of};
use super::{Move, OWN_THROTTLE};
use crate::failover::draft::Draft;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::request::ControllerSettings;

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
    pub(crate) fn grow(self, draft: &mut Draft, loads: &Loads, wall_ms: i64) {
        let image = draft.image().clone();
        let open = (image.brokers()).filter(|it| state_of(&image, it) == State::Open);
        let open = Vec::from_iter(open.map(|it| it.node_id));
        // Two replicas with a min ISR of 2 would stop writes when either broker fails, so growth to three waits for three.
        if open.len() < self.default.clamp(2, 3) {
            return;
        }
        let (mut short, mut factors) = (Vec::new(), Vec::new());
        for (index, (partition, state)) in image.partitions().enumerate() {
            if state.is_short && state.moving.is_none() && state.leader.is_some() {
                let topic = image.topic(partition.topic_id);
                let wanted = self.of(&topic.expect("a partition has its topic").name);
                let has_node = open.iter().any(|it| !state.replicas.contains(it));
                factors
                    .extend((has_node && wanted > state.replicas.len()).then_some((index, wanted)));
                short.push((index, partition, state, wanted));
            }
        }
        let mut targets = match factors.is_empty() {
            true => BTreeMap::new(),
            false => {
                plan(
                    &loads.cluster(&image, image.partitions()),
                    Goal::Resize(&factors),
                )
                .moves
            }
        };
        for (turn, (index, partition, state, wanted)) in short.into_iter().enumerate() {
            let mut target = (targets.remove(&index)).unwrap_or_else(|| state.replicas.clone());
            let count = target.len();
            if count > state.replicas.len() {
                // The new brokers get their share of preferred leaders.
                target.rotate_left(turn % count);
            }
            let growth = Move {
                original: state.replicas.clone(),
                target,
                since_ms: wall_ms,
                throttle: Some(OWN_THROTTLE),
                is_growth: true,
                is_balancing: false,
            };
            draft.change(partition, |state, min_isr| {
                state.begin_move(min_isr, growth);
                if !image.queues_copies() {
                    state.begin_copies(min_isr);
                }
                state.is_short = count < wanted;
            });
        }
    }
}
