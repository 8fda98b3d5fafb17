//! What clients keep in a shard's memory, and what the shard does at the limits.
//!
//! The host counts now and then, in short steps. `growth.rs` bounds what comes in between.

use std::time::Duration;

use chronik_model::usage::{Full, REPLICA_BYTES, StateKind, StateUsage, pattern_of};
use chronik_model::{Mono, Now, TopicPartition};
use chronik_storage::log::producers::Expiring;

use crate::Shard;

/// A producer stays for this time after its transaction, as requests of that may still be on their way: twice librdkafka's `message.timeout.ms`.
pub const PRODUCER_RETRY_TIME: Duration = Duration::from_secs(600);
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

    /// From now on, requests that would add to these kinds are refused, and no others.
    pub fn refuse_more_of(&mut self, full: &[Full]) {
        self.coordinators.refuse_more_of(full);
        let producers = full.iter().find(|it| it.kind == StateKind::Producers);
        self.replicas.full_of_producers = producers.cloned();
    }

    /// Has the replica behind `after` forget the producers that have been idle for `age` since their transaction ended.
    /// Returns that replica; `None` at the end.
    pub fn forget_idle_producers(
        &mut self,
        now: Now,
        age: Duration,
        after: Option<TopicPartition>,
    ) -> Option<TopicPartition> {
        // A checkpoint does not say when its producers last wrote.
        if now.mono < Mono(0) + PRODUCER_RETRY_TIME {
            return None;
        }
        let (partition, slot) = self.replicas.held_after(after).next()?;
        let wall_ms = self.maintenance.clock.peek(now, &self.replicas);
        let age_ms = i64::try_from(age.max(PRODUCER_RETRY_TIME).as_millis()).unwrap_or(i64::MAX);
        (self.replicas.store).expire_producers(
            slot,
            wall_ms,
            (Expiring::Ended, wall_ms.saturating_sub(age_ms)),
        );
        Some(partition)
    }
}
