//! What a scrape reads of a whole shard. It is worked out from state that the shard keeps anyway.

use std::collections::BTreeMap;

use chronik_messages::ClusterView;
use chronik_model::{LeaderEpoch, Mono, NodeId, Offset, TopicId, TopicName, TopicPartition};
use chronik_replication::Backlog;

use super::parked::Parked;
use super::{Shard, Traffic};

/// Sums and maxima over the shards of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShardGauges {
    /// By topic, since the start. It does not fall when a partition gets another leader.
    pub traffic: BTreeMap<TopicName, Traffic>,
    /// Led partitions with records beyond the high watermark.
    pub partitions_in_flight: u64,
    /// Batches whose acknowledgement waits for a disk or a follower.
    pub parked_produces: u64,
    /// What each follower lacks of the partitions that this node leads.
    pub followers: BTreeMap<NodeId, Backlog>,
    /// Committed records that this node lacks of the followed partition that is furthest behind.
    pub max_fetch_lag: u64,
}

/// What only scrapes need.
#[derive(Debug, Default)]
pub(super) struct ForScrapes {
    /// Traffic of leader epochs that have ended, and of consumers that read from this node as a follower.
    unled_traffic: BTreeMap<TopicId, Traffic>,
    /// The leader's high watermark, when it was last beyond the end of the copy.
    behind: BTreeMap<TopicPartition, (LeaderEpoch, Offset)>,
}

impl ForScrapes {
    #[cold]
    pub(super) fn traffic_of(&mut self, topic: TopicId) -> &mut Traffic {
        self.unled_traffic.entry(topic).or_default()
    }

    pub(super) fn keep_traffic(&mut self, topic: TopicId, traffic: Traffic) {
        let sum = self.traffic_of(topic);
        *sum = sum.plus(traffic);
    }

    pub(super) fn note_behind(
        &mut self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        committed: Offset,
    ) {
        self.behind.insert(partition, (epoch, committed));
    }

    pub(super) fn forget_deleted(&mut self, view: &ClusterView) {
        self.unled_traffic
            .retain(|id, _| view.image.topic(*id).is_some());
        self.behind
            .retain(|partition, _| view.image.partition(*partition).is_some());
    }
}

impl Shard {
    /// Adds this shard's share to `gauges`.
    pub fn add_gauges(&self, now: Mono, gauges: &mut ShardGauges) {
        let Some(view) = &self.view else {
            return;
        };
        let mut traffic = self.for_scrapes.unled_traffic.clone();
        for open in self.logs.values() {
            let Some(led) = self.partition_of(open.slot) else {
                continue;
            };
            let sum = traffic.entry(led.partition.topic_id).or_default();
            *sum = sum.plus(led.traffic);
            let log = self.held_log(open.slot);
            gauges.partitions_in_flight += u64::from(led.replica.high_watermark() < log.log_end);
            for parked in led.parked.iter().chain(led.parked_for_leader.iter()) {
                if let Parked::Produced(produced) = parked {
                    gauges.parked_produces += u64::from(produced.run.requests);
                }
            }
            for (node_id, backlog) in led.replica.backlogs(now, log.replicable_end()) {
                let sum = gauges.followers.entry(node_id).or_default();
                sum.records = sum.records.saturating_add(backlog.records);
                sum.time = sum.time.max(backlog.time);
            }
        }
        for (id, traffic) in traffic {
            if let Some(topic) = view.image.topic(id) {
                let sum = gauges.traffic.entry(topic.name.clone()).or_default();
                *sum = sum.plus(traffic);
            }
        }
        gauges.max_fetch_lag = self.fetch_lags(view).fold(gauges.max_fetch_lag, u64::max);
    }

    fn fetch_lags(&self, view: &ClusterView) -> impl Iterator<Item = u64> {
        self.for_scrapes
            .behind
            .iter()
            .filter_map(|(partition, (epoch, committed))| {
                view.image
                    .partition(*partition)
                    .filter(|state| state.leader_epoch == *epoch)?;
                let log = self.held_log(self.logs.get(partition)?.slot);
                u64::try_from(committed.since(log.log_end)).ok()
            })
    }
}
