//! Settings as the storage engine takes them.

use chronik_model::TopicId;
use chronik_model::config::TopicConfig;
use chronik_storage::log::{CompactionConfig, LogConfig};

use crate::ClusterView;

impl ClusterView {
    /// The settings of the logs of a topic.
    #[must_use]
    pub fn log_config(&self, topic_id: TopicId) -> LogConfig {
        let topic = self.image.topic(topic_id);
        LogConfig {
            is_retention_put_off: topic.is_some_and(|it| it.is_restoring() || it.is_mirrored()),
            ..log_config(self.topic_config(topic_id))
        }
    }
}

/// What the storage engine needs of a topic's settings.
pub fn log_config(config: &TopicConfig) -> LogConfig {
    LogConfig {
        segment_bytes: config.segment_bytes,
        segment_ms: config.segment_ms,
        retention_ms: config.retention_ms,
        retention_bytes: config.retention_bytes,
        flush_messages: config.flush_messages,
        flush_ms: config.flush_ms,
        index_interval_bytes: config.index_interval_bytes,
        cleanup_delete: config.cleanup_delete,
        is_retention_put_off: false,
        compact: config.cleanup_compact.then_some(CompactionConfig {
            min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            delete_retention_ms: config.delete_retention_ms,
        }),
        is_tiered: config.tiering.is_some(),
        is_indexed: config.search_index,
    }
}
