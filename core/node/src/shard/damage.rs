//! A damaged replica heals from the others (rule E5).
//!
//! ```text
//! damage is found - reported - the replica leaves ISR and ELR, another one leads - the log is dropped and fetched anew
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_controller::PartitionImage;
use chronik_model::{Now, TopicPartition};
use chronik_storage::LogSlot;
use chronik_storage::disk::{DiskError, DiskErrorKind};

use super::{Shard, ShardOutputs};

/// The damaged logs of a shard.
#[derive(Debug, Default)]
pub(super) struct Damage {
    /// What is wrong with each.
    reasons: BTreeMap<TopicPartition, String>,
    /// Those that were found in this step.
    found: Vec<TopicPartition>,
}

impl Damage {
    pub(super) fn note(&mut self, partition: TopicPartition, reason: &str) {
        self.reasons.entry(partition).or_insert_with(|| {
            self.found.push(partition);
            reason.to_owned()
        });
    }

    pub(super) fn forget(&mut self, partition: TopicPartition) {
        self.reasons.remove(&partition);
        self.found.retain(|found| *found != partition);
    }
}

impl Shard {
    /// A read has failed. Returns whether another replica takes over because of it. Without another one in sync, damage is
    /// remembered until there is one: a coordinator does not read again.
    pub(super) fn read_failed(&mut self, partition: TopicPartition, error: &DiskError) -> bool {
        let state = self
            .view
            .as_ref()
            .and_then(|view| view.image.partition(partition));
        let is_corrupt = error.kind == DiskErrorKind::Corrupt;
        let Some(state) = state.filter(|state| is_corrupt && state.replicas.len() > 1) else {
            return false;
        };
        self.damage.note(partition, &error.to_string());
        state.isr.len() > 1
    }

    /// Acts on the damage that this step has found.
    pub(super) fn report_damage(&mut self, now: Now, out: &mut ShardOutputs) {
        while let Some(partition) = self.damage.found.pop() {
            let view = Arc::clone(self.view.as_ref().expect("a view has opened the log"));
            self.take_role(now, &view, partition, out);
        }
    }

    /// Why the log is to be given up, if it is. A log with a bad batch still serves all others, so it stays unless another
    /// replica is in sync.
    pub(super) fn damage_of(&self, slot: LogSlot, state: &PartitionImage) -> Option<&String> {
        let (log, own) = (self.held_log(slot), self.view.as_ref()?.node_id);
        let bad_batch = self.damage.reasons.get(&log.partition);
        let bad_batch = bad_batch.filter(|_| state.isr.iter().any(|node| *node != own));
        log.failed.as_ref().or(bad_batch)
    }
}
