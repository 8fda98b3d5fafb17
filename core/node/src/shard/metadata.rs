//! What a shard makes of metadata: it hosts, configures and drops partitions.

use std::sync::Arc;

use chronik_controller::{MetadataDelta, PartitionImage, TopicImage};
use chronik_coordinator::GroupCoordinator;
use chronik_model::config::TopicConfig;
use chronik_model::{ErrorCode, NodeId, Now, TopicPartition};
use chronik_replication::Replica;
use chronik_storage::LogSlot;
use chronik_storage::log::CompactionConfig;
use chronik_storage::log::LogConfig;

use super::parked::ParkedReplies;
use super::partition::Partition;
use super::{OFFSETS_TOPIC, Shard, ShardOutputs, Traffic};
use crate::messages::{ShardId, ShardReply};
use crate::quorum::QuorumInput;
use crate::view::ClusterView;
use crate::wiring::Message;

impl Shard {
    pub(super) fn apply_view(
        &mut self,
        now: Now,
        view: Arc<ClusterView>,
        delta: &MetadataDelta,
        out: &mut ShardOutputs,
    ) {
        self.view = Some(Arc::clone(&view));
        for topic in delta.topics_deleted.values() {
            self.drop_topic(topic, out);
        }
        let changed = delta
            .partitions_created
            .iter()
            .chain(&delta.partitions_changed);
        for partition in changed {
            self.host_or_lead(now, &view, *partition, out);
        }
        if delta.reset {
            let all: Vec<TopicPartition> =
                view.partitions().map(|(_, partition)| partition).collect();
            for partition in all {
                self.host_or_lead(now, &view, partition, out);
            }
        }
        let reconfigured = if delta.broker_configs_changed.is_empty() {
            delta.topic_configs_changed.iter().copied().collect()
        } else {
            view.image
                .topics()
                .map(|topic| topic.id)
                .collect::<Vec<_>>()
        };
        for topic_id in reconfigured {
            self.configure_topic(now, &view, topic_id);
        }
        self.load_coordinators::<GroupCoordinator>(now, out);
        self.groups_see(now, &view, delta, out);
        self.fetch_from_leaders(out);
        let taken = QuorumInput::ViewTaken(self.config.id);
        out.messages.push(Message::Quorum(taken));
    }

    /// Lines about logs that no topic claims: they are kept, not served.
    #[must_use]
    pub fn set_aside(&self) -> Vec<String> {
        let unclaimed = self.recovered.values();
        let lines = unclaimed.map(|log| {
            format!(
                "{}: no topic has the id {}; the files are set aside and can be removed by hand",
                log.directory, log.partition.topic_id
            )
        });
        lines.collect()
    }

    fn owns(&self, partition: TopicPartition) -> bool {
        ShardId::of(partition, self.config.count) == self.config.id
    }

    fn host_or_lead(
        &mut self,
        now: Now,
        view: &ClusterView,
        partition: TopicPartition,
        out: &mut ShardOutputs,
    ) {
        if !self.owns(partition) {
            return;
        }
        let Some(topic) = view.image.topic(partition.topic_id) else {
            return;
        };
        let Some(state) = topic.partition(partition.partition) else {
            return;
        };
        if state.leader == Some(view.node_id) {
            let slot = self.lead(now, view, topic, partition, state);
            if topic.name.as_str() == OFFSETS_TOPIC {
                self.lead_coordinator::<GroupCoordinator>(slot, view, out);
            }
            return;
        }
        self.resign(partition, out);
        if state.replicas.contains(&view.node_id) {
            self.follow(view, topic, partition, state);
        }
    }

    /// Another broker leads a partition: who waits for this one asks there.
    fn resign(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        let Some(slot) = self.slots.get(&partition).copied() else {
            return;
        };
        self.resign_coordinator::<GroupCoordinator>(slot, out);
        self.slots.remove(&partition);
        let place = self.partitions.get_mut(slot.0 as usize);
        if let Some(mut hosted) = place.and_then(Option::take) {
            hosted.refuse_waiting(ErrorCode::NotLeaderOrFollower, out);
        }
        for ticket in self.watches.fire(partition) {
            out.replies.push(ShardReply::FetchReady(ticket));
        }
        self.keep_log(partition, slot);
    }

    fn lead(
        &mut self,
        now: Now,
        view: &ClusterView,
        topic: &TopicImage,
        partition: TopicPartition,
        state: &PartitionImage,
    ) -> LogSlot {
        if let Some(slot) = self.slots.get(&partition).copied() {
            if let Some(hosted) = self.partition_mut(slot) {
                hosted.replica.lead(state.leader_epoch);
            }
            return slot;
        }
        let known = self.unfollow(partition);
        let slot = known.unwrap_or_else(|| self.open_log(view, topic, partition));
        let log = self.store.log(slot);
        let log = log.expect("it was just opened");
        let (log_start, stable_end) = (log.log_start, log.stable_end());
        let others = |node: &NodeId| *node != view.node_id;
        let followers = state.isr.iter().copied().filter(others);
        let hosted = Partition {
            partition,
            topic: topic.name.clone(),
            replica: Replica::leading(state.leader_epoch, stable_end)
                .followed_by(followers, log_start),
            parked: ParkedReplies::default(),
            parked_for_leader: ParkedReplies::default(),
            lookups: Vec::new(),
            traffic: Traffic::default(),
        };
        self.host(slot, hosted);
        self.schedule_retention(now, slot);
        slot
    }

    fn configure_topic(&mut self, now: Now, view: &ClusterView, topic_id: chronik_model::TopicId) {
        let Some(topic) = view.image.topic(topic_id) else {
            return;
        };
        let config = log_config(view.topic_config(topic_id));
        for index in 0..topic.partitions.len() {
            let Ok(index) = i32::try_from(index) else {
                return;
            };
            let partition = TopicPartition {
                topic_id,
                partition: chronik_model::PartitionIndex(index),
            };
            let led = self.slots.get(&partition).copied();
            if let Some(slot) = led.or_else(|| self.replication.slot(partition)) {
                self.store.configure(slot, config.clone());
                self.note_written(now, slot);
            }
        }
    }

    fn drop_topic(&mut self, topic: &TopicImage, out: &mut ShardOutputs) {
        for index in 0..topic.partitions.len() {
            let Ok(index) = i32::try_from(index) else {
                return;
            };
            let partition = TopicPartition {
                topic_id: topic.id,
                partition: chronik_model::PartitionIndex(index),
            };
            if let Some(slot) = self.unfollow(partition) {
                self.maintenance.flushed(slot);
                self.store.delete(slot);
            }
            let Some(slot) = self.slots.remove(&partition) else {
                continue;
            };
            self.resign_coordinator::<GroupCoordinator>(slot, out);
            let place = self.partitions.get_mut(slot.0 as usize);
            if let Some(mut hosted) = place.and_then(Option::take) {
                hosted.refuse_waiting(ErrorCode::UnknownTopicOrPartition, out);
            }
            for ticket in self.watches.fire(partition) {
                out.replies.push(ShardReply::FetchReady(ticket));
            }
            self.maintenance.flushed(slot);
            self.store.delete(slot);
        }
    }
}

/// What the storage engine needs of a topic's settings.
pub(super) fn log_config(config: &TopicConfig) -> LogConfig {
    LogConfig {
        segment_bytes: config.segment_bytes,
        segment_ms: config.segment_ms,
        retention_ms: config.retention_ms,
        retention_bytes: config.retention_bytes,
        flush_messages: config.flush_messages,
        flush_ms: config.flush_ms,
        index_interval_bytes: config.index_interval_bytes,
        cleanup_delete: config.cleanup_delete,
        compact: config.cleanup_compact.then_some(CompactionConfig {
            min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            delete_retention_ms: config.delete_retention_ms,
        }),
    }
}
