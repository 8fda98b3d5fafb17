//! A shard's logs with their high watermarks, for readers on other threads.

use chronik_model::{Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_storage::log::PartitionLog;

use super::Shard;

impl Shard {
    /// The log of a replica, led or followed, and the end of what is known to be committed. `None` if it has failed.
    #[must_use]
    pub fn committed_log(&self, partition: TopicPartition) -> Option<(&PartitionLog, Offset)> {
        let slot = self.logs.get(&partition)?.slot;
        let log = self.held_log(slot);
        let end = self
            .high_watermark(slot)
            .unwrap_or_else(|| log.high_watermark());
        log.failed.is_none().then_some((log, end))
    }

    /// The partitions of a topic that have a replica here.
    pub fn replicas_of(&self, topic_id: TopicId) -> impl Iterator<Item = TopicPartition> {
        let at = |index| TopicPartition {
            topic_id,
            partition: PartitionIndex(index),
        };
        self.logs.range(at(0)..=at(i32::MAX)).map(|it| *it.0)
    }
}
