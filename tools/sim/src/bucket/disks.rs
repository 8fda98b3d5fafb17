//! No record leaves a disk before the bucket alone can give it back.

use chronik_model::tier::Keep;
use chronik_model::{LogId, NodeId, Offset, TopicPartition};
use chronik_node::{ClusterView, Shard};
use chronik_storage::log::PartitionLog;
use rustc_hash::FxHashMap;

use super::{Bucket, Sender};
use crate::actor::BrokerId;
use crate::checker::{Rule, Violation};
use crate::history::{Fact, Place};
use crate::world::{Counters, ShardStep};

/// What the replicas had after their last steps.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// Log start, local start and end of each log.
    logs: FxHashMap<(Sender, LogId), [Offset; 3]>,
    /// The highest local start that each broker's replica has had.
    starts: FxHashMap<(BrokerId, TopicPartition), Offset>,
}

impl Bucket {
    /// A process has started with these shards.
    pub(crate) fn see_recovered(&mut self, sender: Sender, shards: &[Shard]) {
        for log in shards.iter().flat_map(Shard::unclaimed) {
            let now = [log.log_start, log.local_start, log.log_end];
            self.disks.logs.insert((sender, log.log_id), now);
        }
    }

    /// What a replica has just evicted or skipped is deleted, or the newest catalog has the same records.
    pub(crate) fn check_evictions(
        &mut self,
        step: &ShardStep<'_>,
        counters: &mut Counters,
    ) -> Result<(), Violation> {
        let store = step.machine.store();
        let logs = store.slots().filter_map(|it| Some((it, store.log(it)?)));
        for (slot, log) in logs.filter(|(_, log)| log.failed.is_none()) {
            let now = [log.log_start, log.local_start, log.log_end];
            let key = ((step.broker, step.life), log.log_id);
            let before = self.disks.logs.insert(key, now);
            if before.is_none_or(|it| it[1] != log.local_start) {
                let highest = self.disks.starts.entry((step.broker, log.partition));
                let highest = highest.or_insert(log.local_start);
                *highest = log.local_start.max(*highest);
            }
            let Some([start, local_start, end]) = before.filter(|_| log.config.is_tiered) else {
                continue;
            };
            if log.log_start < start {
                counters.add("bucket-starts-lowered", 1);
            }
            if log.local_start <= local_start.max(log.log_start) {
                continue;
            }
            if end >= log.local_start && end <= log.log_end {
                counters.add("bucket-evictions", 1);
            } else if step.machine.leader_epoch(slot).is_some() || self.leads(step.broker, log) {
                // It begins behind the committed head, which no catalog needs to have.
                counters.add("bucket-takeovers", 1);
                continue;
            } else {
                counters.add("bucket-bases", 1);
            }
            self.check_eviction(log).map_err(|why| {
                let (broker, place) = (step.broker.0, Place::from(log.partition));
                let start = log.local_start;
                let what = format!("broker {broker} has evicted {place} below {start}: {why}");
                Violation::new(Rule::Evicted, step.now, what)
            })?;
        }
        Ok(())
    }

    /// What a switch-off may delete, if `view` is the next metadata: the records that no replica in sync has on its disk.
    pub(crate) fn given_up(&self, view: &ClusterView) -> Vec<Fact> {
        let last = self.checks.view.as_deref();
        let last = last.filter(|it| it.image.offset() < view.image.offset());
        let mut facts = Vec::new();
        for image in last.into_iter().flat_map(|it| [&it.image, &view.image]) {
            for (partition, _) in image.all_heads() {
                let leaving = image.leaving(partition.topic_id);
                let state = leaving.filter(|it| it.keep == Keep::OnDisks);
                let state = state.and_then(|_| image.partition(partition));
                let start = |node: &NodeId| {
                    let key = (BrokerId::of_node(node.0)?, partition);
                    self.disks.starts.get(&key).map(|it| it.0)
                };
                let lowest = state.and_then(|it| it.isr.iter().filter_map(start).min());
                let place = partition.into();
                facts.extend(lowest.map(|before| Fact::DeletingRecords { place, before }));
            }
        }
        facts
    }

    fn leads(&self, broker: BrokerId, log: &PartitionLog) -> bool {
        let view = self.checks.view.as_ref();
        let leader = view.and_then(|it| it.image.partition(log.partition)?.leader);
        leader.and_then(|it| BrokerId::of_node(it.0)) == Some(broker)
    }

    fn check_eviction(&self, log: &PartitionLog) -> Result<(), String> {
        let view = self.checks.view.as_ref();
        let committed = view.and_then(|it| it.image.heads(log.partition));
        // Its topic is deleted, or the records are.
        if committed.is_none_or(|it| it.committed.start >= log.local_start) {
            return Ok(());
        }
        let head = self.checks.published.get(&log.partition).map(|it| it.head);
        if head.is_none_or(|it| it.all.end < log.local_start) {
            return Err(format!("the newest catalog has {head:?}"));
        }
        let mut below = self.checks.ledger.range(..(log.partition, log.local_start));
        let last = below.next_back().filter(|((partition, _), batch)| {
            *partition == log.partition && batch.0 == log.local_start
        });
        match (last, log.epochs.of_offset(log.local_start - 1)) {
            (Some((_, batch)), Some(own)) if batch.1 != own => Err(format!(
                "it had epoch {own:?} there, and the bucket has {batch:?}"
            )),
            _ => Ok(()),
        }
    }
}
