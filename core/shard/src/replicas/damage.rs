//! A damaged replica heals from the others (rule E5).
//!
//! ```text
//! damage is found - reported - the replica leaves ISR and ELR, another one leads - the log is fetched anew
//! ```

use std::collections::BTreeMap;

use chronik_controller::PartitionImage;
use chronik_messages::ClusterView;
use chronik_model::batch::batches;
use chronik_model::{Offset, TopicPartition};
use chronik_storage::LogSlot;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::log::epochs::EpochHistory;

use super::Replicas;
use crate::ShardOutputs;

const STALE: &str = "it lacks evicted records, and its topic has left the bucket since";

/// The damaged logs of a shard.
#[derive(Debug, Default)]
pub(super) struct Damage {
    /// What is wrong with each.
    findings: BTreeMap<TopicPartition, Finding>,
    /// Those that were found in this step.
    found: Vec<TopicPartition>,
}

#[derive(Debug)]
struct Finding {
    /// The highest offset that could not be read. The finding ends when the log starts behind it.
    offset: Offset,
    reason: String,
}

impl Damage {
    /// Returns whether that is news.
    fn note(&mut self, partition: TopicPartition, offset: Offset, reason: &str) -> bool {
        let known = self.findings.get(&partition);
        let is_news = known.is_none_or(|known| known.offset < offset);
        if is_news {
            let reason = reason.to_owned();
            self.findings.insert(partition, Finding { offset, reason });
            self.found.push(partition);
        }
        is_news
    }

    pub(super) fn forget(&mut self, partition: TopicPartition) {
        self.findings.remove(&partition);
        self.found.retain(|found| *found != partition);
    }
}

impl Replicas {
    /// The store has failed the whole log.
    #[cold]
    pub(crate) fn note_failure(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let log = self.store.log(slot).expect("the log has just failed");
        if let Some(reason) = &log.failed
            && self.logs.contains_key(&log.partition)
        {
            let is_news = self.damage.note(log.partition, Offset(i64::MAX), reason);
            let line = || format!("{} is offline: {reason}", log.directory);
            out.warnings.extend(is_news.then(line));
        }
    }

    /// The log lacks records that no bucket has any more. Other replicas may have them.
    pub(crate) fn note_stale(&mut self, partition: TopicPartition) {
        self.damage.note(partition, Offset(i64::MAX), STALE);
    }

    /// The log leads all the same, so it is the partition's log from now on.
    pub(crate) fn forget_stale(&mut self, partition: TopicPartition) {
        if self.is_stale(partition) {
            self.damage.forget(partition);
        }
    }

    /// Whether that was noted.
    pub(crate) fn is_stale(&self, partition: TopicPartition) -> bool {
        let finding = self.damage.findings.get(&partition);
        finding.is_some_and(|it| it.reason == STALE)
    }

    /// A read of the batch at `offset` has failed. Returns whether another replica takes over because of it.
    /// Without another one in sync, damage is remembered until there is one: a coordinator does not read again.
    pub(crate) fn read_failed(
        &mut self,
        partition: TopicPartition,
        offset: Offset,
        error: &DiskError,
    ) -> bool {
        let state = self
            .view
            .as_ref()
            .and_then(|view| view.image.partition(partition));
        let is_corrupt = error.kind == DiskErrorKind::Corrupt;
        let Some(state) = state.filter(|state| is_corrupt && state.replicas.len() > 1) else {
            return false;
        };
        self.damage.note(partition, offset, &error.to_string());
        state.isr.len() > 1
    }

    /// Batches were read from disk. Their checksums do not cover the leader epoch, and no follower copies a batch with a wrong
    /// one. Returns whether another replica takes over because of such a batch. Until then its records are served.
    pub(crate) fn makes_way_for_wrong_epoch(
        &mut self,
        partition: TopicPartition,
        bytes: &[u8],
        out: &mut ShardOutputs,
    ) -> bool {
        let (slot, _) = self.readable(partition).expect("the read still holds");
        let log = self.held_log(slot);
        let Some(offset) = wrong_epoch(&log.epochs, bytes) else {
            return false;
        };
        let detail = format!("the batch that ends at offset {offset} has a wrong leader epoch");
        let error = DiskError::new(&log.directory, DiskErrorKind::Corrupt, detail);
        let makes_way = self.read_failed(partition, offset, &error);
        out.warnings
            .extend(makes_way.then(|| format!("fetch: {error}")));
        makes_way
    }

    /// Takes a partition in which this step has found damage.
    pub(crate) fn next_damaged(&mut self) -> Option<TopicPartition> {
        self.damage.found.pop()
    }

    /// Why the log is to be given up, if it is. A log with a bad batch still serves all others, so it stays unless another
    /// replica is in sync.
    pub(crate) fn damage_of(&self, slot: LogSlot, state: &PartitionImage) -> Option<&String> {
        let (log, own) = (self.held_log(slot), self.view.as_ref()?.node_id);
        let has_successor = state.isr.iter().any(|node| *node != own);
        let bad_batch = self.damage.findings.get(&log.partition);
        let bad_batch = bad_batch.filter(|it| has_successor && it.offset >= log.local_start);
        let reason = bad_batch.map(|it| &it.reason);
        log.failed.as_ref().or(reason)
    }

    /// A damaged log is fetched anew once another replica leads, and the controller counts on this one no more (rule E5).
    pub(crate) fn gives_up(
        &self,
        slot: LogSlot,
        view: &ClusterView,
        state: &PartitionImage,
        out: &mut ShardOutputs,
    ) -> bool {
        let leader = state.leader.filter(|_| !state.is_eligible(view.node_id));
        let log = self.held_log(slot);
        let damage = self.damage_of(slot, state).zip(leader);
        out.warnings.extend(damage.map(|(reason, leader)| {
            format!(
                "{} is damaged, and is copied anew from node {}: {reason}",
                log.directory, leader.0
            )
        }));
        damage.is_some()
    }
}

/// The last offset of the first batch whose leader epoch is not the one that wrote that offset.
fn wrong_epoch(epochs: &EpochHistory, bytes: &[u8]) -> Option<Offset> {
    batches(bytes).flatten().find_map(|batch| {
        let (offset, epoch) = (batch.header().last_offset(), batch.header().leader_epoch());
        (epochs.of_offset(offset)? != epoch).then_some(offset)
    })
}

#[cfg(test)]
mod tests {
    use chronik_model::LeaderEpoch;
    use chronik_model::batch::{BatchBuilder, BatchSpec};

    use super::*;

    #[test]
    fn a_batch_has_the_epoch_of_its_offset() {
        let history = [(LeaderEpoch(1), Offset(1)), (LeaderEpoch(3), Offset(2))];
        let history = EpochHistory::from_pairs(history);
        let check = |epochs: [i32; 3], expected: Option<i64>| {
            let batch = |(offset, epoch)| {
                let mut builder = BatchBuilder::new(BatchSpec {
                    base_offset: Offset(offset),
                    leader_epoch: LeaderEpoch(epoch),
                    ..BatchSpec::default()
                });
                builder.append(0, None, None, &[]).unwrap();
                builder.finish().unwrap()
            };
            let bytes: Vec<u8> = (0..).zip(epochs).flat_map(batch).collect();
            assert_eq!(wrong_epoch(&history, &bytes), expected.map(Offset));
        };
        // Nothing is known of the deleted offset 0.
        check([9, 1, 3], None);
        check([0, 3, 3], Some(1));
        check([0, 1, 2], Some(2));
        check([0, 1, 0x80_0003], Some(2));
    }
}
