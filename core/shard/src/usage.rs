//! What clients keep in a shard's memory, and what the shard does at the limits.
//!
//! Requests pay nothing for this. The host counts now and then, in short steps, so a kind can exceed its limit in between.

use chronik_model::TopicPartition;
use chronik_model::usage::{REPLICA_BYTES, StateKind, StateUsage, pattern_of};
use chronik_storage::log::producers::MIN_PRODUCERS;

use crate::Shard;

/// A step ends when it has looked at replicas with so much memory.
const STEP_BYTES: usize = 512 << 10;

/// How far the count of a shard has come.
#[derive(Debug, Default)]
pub struct UsageCursor {
    replica: Option<TopicPartition>,
    coordinators: usize,
}

impl Shard {
    /// Counts the next replicas, or else the next coordinators. Returns whether more is left.
    pub fn add_usage(&self, cursor: &mut UsageCursor, usage: &mut StateUsage) -> bool {
        let mut seen_bytes = 0;
        for (partition, slot) in self.replicas.held_after(cursor.replica) {
            let (log, topic) = (
                self.replicas.held_log(slot),
                self.replicas.view().image.topic(partition.topic_id),
            );
            let name = topic.map_or("", |it| it.name.as_str());
            let led = self.replicas.partition_of(slot);
            let parked = led.map_or(0, |it| it.parked.memory_bytes());
            let (own, producers) = (
                REPLICA_BYTES + log.index_bytes() + parked,
                log.producers.memory_bytes(),
            );
            usage
                .of(StateKind::Partitions)
                .add_owned(&pattern_of(name), 1, own);
            usage
                .of(StateKind::Producers)
                .add_owned(name, log.producers.len(), producers);
            cursor.replica = Some(partition);
            seen_bytes += own + producers;
            if seen_bytes >= STEP_BYTES {
                return true;
            }
        }
        if self.coordinators.add_usage(cursor.coordinators, usage) {
            cursor.coordinators += 1;
            return true;
        }
        let lists = self.replicas.store.resident_list_bytes();
        usage.of(StateKind::Partitions).add(0, lists);
        self.share_sessions.add_usage(usage.of(StateKind::Sessions));
        usage
            .of(StateKind::Offsets)
            .add(0, self.shares.memory_bytes());
        false
    }

    /// From now on, coordinators refuse requests that would add to these kinds, and no others.
    pub fn refuse_more_of(&mut self, full: &[StateKind]) {
        self.coordinators.refuse_more_of(full);
    }

    /// The replicas with so many producers that they may forget some, each with that number.
    #[must_use]
    pub fn replicas_with_many_producers(&self) -> Vec<(usize, TopicPartition)> {
        let held = self.replicas.held();
        let counted =
            held.map(|(partition, slot)| (self.replicas.held_log(slot).producers.len(), partition));
        counted
            .filter(|(count, _)| *count > MIN_PRODUCERS)
            .collect()
    }

    /// Has a replica forget the producers that are idle for longest. Returns how many those were.
    pub fn forget_longest_idle(&mut self, partition: TopicPartition) -> usize {
        let slot = self.replicas.slot_of(partition);
        slot.map_or(0, |slot| self.replicas.store.forget_longest_idle(slot))
    }
}
