//! Settings of the coordinator, resolved from the broker's configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::config::{ConsumerTimes, StreamsSettings};

/// Settings that groups obey. Times are in ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`.
    pub max_size: usize,
    /// `offset.metadata.max.bytes`, which counts characters whatever its name says.
    pub offset_metadata_max_length: usize,
    /// `chronik.offsets.record.version` is 4.
    pub offsets_have_topic_ids: bool,
    /// `offsets.retention.minutes`, in ms.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval_ms: i64,
    /// Times of groups of the consumer protocol that have none of their own.
    pub consumer_times: ConsumerTimes,
    /// Groups of the consumer protocol that have, by id.
    pub own_times: Arc<BTreeMap<String, ConsumerTimes>>,
    /// `group.consumer.max.size`.
    pub consumer_max_size: usize,
    /// `group.consumer.assignors`, the first is the default.
    pub consumer_assignors: Vec<String>,
    /// `group.consumer.migration.policy`: whether a classic group may become a consumer group.
    pub allow_upgrade: bool,
    /// `group.consumer.migration.policy`: whether a consumer group may become a classic group.
    pub allow_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval_ms: i32,
    /// Times of share groups that have none of their own.
    pub share_times: ConsumerTimes,
    /// Share groups that have, by id.
    pub own_share_times: Arc<BTreeMap<String, ConsumerTimes>>,
    /// `group.share.max.size`.
    pub share_max_size: usize,
    /// `share.coordinator.write.timeout.ms`: how long a request waits for state coordinators.
    pub share_wait_ms: i64,
    /// Settings of streams groups that have none of their own.
    pub streams: StreamsSettings,
    /// Streams groups that have, by id.
    pub own_streams: Arc<BTreeMap<String, StreamsSettings>>,
    /// `group.streams.max.size`.
    pub streams_max_size: usize,
    /// Largest batch of records that the coordinator's partition takes, in bytes.
    pub max_batch_bytes: usize,
}

impl GroupConfig {
    /// Whether a member of the classic protocol may have this session timeout.
    pub(crate) fn allows_session(&self, timeout_ms: i32) -> bool {
        (self.min_session_timeout_ms..=self.max_session_timeout_ms).contains(&timeout_ms)
    }

    /// Settings of a streams group.
    pub(crate) fn streams(&self, group_id: &str) -> &StreamsSettings {
        self.own_streams.get(group_id).unwrap_or(&self.streams)
    }

    /// Times of a share group.
    pub(crate) fn share_times(&self, group_id: &str) -> &ConsumerTimes {
        let own = self.own_share_times.get(group_id);
        own.unwrap_or(&self.share_times)
    }

    /// Times of a group of the consumer protocol.
    pub(crate) fn times(&self, group_id: &str) -> &ConsumerTimes {
        let own = self.own_times.get(group_id);
        own.unwrap_or(&self.consumer_times)
    }
}

impl Default for GroupConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        let times = ConsumerTimes {
            assignment_interval_ms: 1_000,
            heartbeat_interval_ms: 5_000,
            session_timeout_ms: 45_000,
        };
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: usize::MAX,
            offset_metadata_max_length: 4_096,
            offsets_have_topic_ids: true,
            offsets_retention_ms: 7 * 24 * 3_600_000,
            offsets_retention_check_interval_ms: 600_000,
            consumer_times: times,
            own_times: Arc::default(),
            consumer_max_size: usize::MAX,
            consumer_assignors: vec!["uniform".to_owned(), "range".to_owned()],
            allow_upgrade: true,
            allow_downgrade: true,
            regex_refresh_interval_ms: 600_000,
            share_times: times,
            own_share_times: Arc::default(),
            share_max_size: 200,
            share_wait_ms: 5_000,
            streams: StreamsSettings::default(),
            own_streams: Arc::default(),
            streams_max_size: usize::MAX,
            max_batch_bytes: 1 << 20,
        }
    }
}
