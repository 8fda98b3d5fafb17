//! The logs of the shards, as the index sees them.

use std::ops::Range;
use std::sync::Arc;

use chronik_http::Node;
use chronik_model::{LeaderEpoch, Offset, TopicId, TopicPartition};
use chronik_node::{ClusterView, ShardId};
use chronik_search::index::{Log, Shelf};
use chronik_storage::log::PartitionLog;

use super::LogIndex;

/// A log while its shard is locked.
pub(super) struct HeldLog<'a> {
    pub(super) log: &'a PartitionLog,
    high_watermark: Offset,
}

/// Whether a topic has an index. The cluster's own topics have none.
pub(super) fn is_indexed(view: &ClusterView, topic_id: TopicId) -> bool {
    view.topic_config(topic_id).search_index
        && view
            .image
            .topic(topic_id)
            .is_some_and(|it| !it.name.is_internal())
}

/// The replicas on this node whose topics have an index.
pub(super) fn indexed(node: &dyn Node, view: &ClusterView) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for (topic_id, _) in view
        .topics
        .iter()
        .filter(|it| it.1.search_index && is_indexed(view, *it.0))
    {
        for shard in (0..node.shard_count()).filter_map(|index| node.shard(index)) {
            partitions.extend(shard.replicas_of(*topic_id));
        }
    }
    partitions
}

/// Looks at a log under its shard's lock, so `look` must not wait. `None` if this node has no usable replica.
pub(super) fn with_log<T>(
    node: &dyn Node,
    partition: TopicPartition,
    look: impl FnOnce(&HeldLog<'_>) -> T,
) -> Option<T> {
    let shard = node.shard(ShardId::of(partition, node.shard_count()).0)?;
    let (log, high_watermark) = shard.committed_log(partition)?;
    Some(look(&HeldLog {
        log,
        high_watermark,
    }))
}

impl HeldLog<'_> {
    /// Tells the log from others of its partition, and from itself before the cut of a mirror. Behind such a cut, the same
    /// offsets and epochs may hold other records.
    pub(super) fn name(&self) -> Arc<str> {
        match self.log.cut_in.filter(|it| *it != LeaderEpoch::NONE) {
            Some(LeaderEpoch(epoch)) => format!("{}.{epoch}", self.log.directory).into(),
            None => Arc::clone(&self.log.directory),
        }
    }

    /// The slices that hold for this log now. The indexer may not have seen a truncation yet.
    pub(super) fn valid_part(&self, index: &LogIndex) -> Option<Shelf> {
        let mut shelf = (index.of == self.name()).then(|| index.shelf.clone())?;
        shelf.prune(self);
        Some(shelf)
    }
}

impl Log for HeldLog<'_> {
    fn committed(&self) -> Range<Offset> {
        self.log.local_start..self.high_watermark
    }

    fn end(&self) -> Offset {
        self.log.log_end
    }

    fn epoch_of(&self, offset: Offset) -> LeaderEpoch {
        self.log
            .epochs
            .of_offset(offset)
            .unwrap_or(LeaderEpoch::NONE)
    }

    fn bytes_from(&self, offset: Offset) -> u64 {
        self.log.most_bytes_from(offset)
    }
}
