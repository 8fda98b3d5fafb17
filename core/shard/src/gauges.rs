//! What a scrape reads of a whole shard. It is worked out from state that the shard keeps anyway.

use std::collections::BTreeMap;

use chronik_messages::{Asker, PartitionAnswer, Ticket};
use chronik_model::staging::RackBytes;
use chronik_model::{Mono, NodeId, TopicName};
use chronik_replication::Backlog;
use chronik_share::partition::Counters;

use super::parked::Parked;
use super::{Shard, ShardOutputs, Traffic};

/// Sums and maxima over the shards of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShardGauges {
    /// By topic, since the start. It does not fall when a partition gets another leader.
    pub traffic: BTreeMap<TopicName, Traffic>,
    /// What each topic has moved between racks, or has not had to.
    pub rack_bytes: BTreeMap<(TopicName, RackBytes), u64>,
    /// Led partitions with records beyond the high watermark.
    pub partitions_in_flight: u64,
    /// Batches whose acknowledgement waits for a disk or a follower.
    pub parked_produces: u64,
    /// What each follower lacks of the partitions that this node leads.
    pub followers: BTreeMap<NodeId, Backlog>,
    /// Committed records that this node lacks of the followed partition that is furthest behind.
    pub max_fetch_lag: u64,
    /// What has happened to the records of share groups since the start.
    pub shares: Counters,
    /// Their records whose dead letters can not be written.
    pub blocked_dead_letters: u64,
}

impl Shard {
    /// Adds this shard's share to `gauges`.
    pub fn add_gauges(&self, now: Mono, gauges: &mut ShardGauges) {
        let Some(view) = self.replicas.try_view() else {
            return;
        };
        for (led, log) in self.replicas.all_led() {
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
        for (id, kind, count) in self.replicas.rack_counts.all() {
            if let Some(topic) = view.image.topic(id) {
                *gauges
                    .rack_bytes
                    .entry((topic.name.clone(), kind))
                    .or_default() += count.total;
            }
        }
        for (id, traffic) in self.replicas.traffic() {
            if let Some(topic) = view.image.topic(id) {
                let sum = gauges.traffic.entry(topic.name.clone()).or_default();
                *sum = sum.plus(traffic);
            }
        }
        gauges.shares += self.shares.counters();
        gauges.blocked_dead_letters += self.shares.blocked_dead_letters();
        let lags = self.following.lags(&self.replicas);
        gauges.max_fetch_lag = lags.fold(gauges.max_fetch_lag, u64::max);
    }

    pub(super) fn tell_rack_bytes(&self, ticket: Ticket, out: &mut ShardOutputs) {
        let counts = self.replicas.rack_counts.all().collect();
        out.answer(Asker::Request(ticket), PartitionAnswer::RackBytes(counts));
    }
}
