//! No record leaves a disk before the bucket alone can give it back.

use chronik_model::{LogId, Offset};
use chronik_node::Shard;
use chronik_storage::log::PartitionLog;
use rustc_hash::FxHashMap;

use super::{Bucket, Sender};
use crate::actor::BrokerId;
use crate::checker::{Rule, Violation};
use crate::history::Place;
use crate::world::{Counters, ShardStep};

/// Log start, local start and end of each log, as they were after its last step.
pub(super) type Logs = FxHashMap<(Sender, LogId), [Offset; 3]>;

impl Bucket {
    /// A process has started with these shards.
    pub(crate) fn see_recovered(&mut self, sender: Sender, shards: &[Shard]) {
        for log in shards.iter().flat_map(Shard::unclaimed) {
            let now = [log.log_start, log.local_start, log.log_end];
            self.logs.insert((sender, log.log_id), now);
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
            let before = (self.logs).insert(((step.broker, step.life), log.log_id), now);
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
