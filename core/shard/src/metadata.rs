//! What a shard makes of metadata: it hosts, configures and drops partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_controller::{
    LogEnd, MetadataDelta, PartitionImage, PartitionNews, PartitionReport, TopicImage,
};
use chronik_messages::{ClusterView, KnownTopics, Message, QuorumInput, ShardId};
use chronik_model::{ErrorCode, IntoBTree, LeaderEpoch, Now, Offset, ProducerId, TopicPartition};
use chronik_storage::LogSlot;
use chronik_storage::log::producers::Omitted;

use super::following::log_end;
use super::replicas::{OpenLog, Replicas};
use super::{Shard, ShardOutputs};

impl Shard {
    /// Tells what the node's own metadata says at the start. A crash may have left the logs of deleted topics.
    pub fn with_known_topics(self, known_topics: KnownTopics) -> Self {
        Self {
            known_topics,
            ..self
        }
    }

    pub(super) fn apply_view(
        &mut self,
        now: Now,
        view: Arc<ClusterView>,
        delta: &MetadataDelta,
        out: &mut ShardOutputs,
    ) {
        self.replicas.end_staging(now.mono, &view);
        self.replicas.take_view(&view);
        self.maintenance.clock.see_view(now.mono, &view);
        let mut gone: Vec<_> = delta
            .topics_deleted
            .values()
            .flat_map(|topic| topic.identities())
            .collect();
        if delta.reset {
            let held = self.replicas.held().map(|(partition, _)| partition);
            gone.extend(held.filter(|it| view.image.partition(*it).is_none()));
        }
        for partition in gone {
            self.drop_replica(partition, out);
            self.replicas.delete_former(partition);
        }
        if view.is_current {
            self.delete_unclaimed(&view, out);
        }
        if delta.reset || !delta.topics_deleted.is_empty() {
            self.replicas.forget_traffic(&view);
            self.following.forget_deleted(&view);
        }
        let all_configs = delta.changes_settings_of(view.node_id);
        // The rates of both ends count.
        self.reads.throttles.is_stale |= !delta.broker_configs_changed.is_empty();
        for partition in affected(&view, delta) {
            let is_reconfigured =
                all_configs || delta.topic_configs_changed.contains(&partition.topic_id);
            if let Some(slot) = self.replicas.slot_of(partition).filter(|_| is_reconfigured) {
                let config = view.log_config(partition.topic_id);
                self.replicas.store.configure(slot, config);
            }
            if ShardId::of(partition, self.config.count) != self.config.id {
                continue;
            }
            if self
                .following
                .new_replicas
                .defers(now.mono, &view, delta, partition)
            {
                self.pulse.start(now.mono);
            } else {
                self.take_role(now, &view, partition, out);
            }
        }
        self.with_tiering(now, out, |it, cx| it.see_view(delta, cx));
        self.shares.see_view(now.mono, &self.replicas, delta);
        if all_configs {
            self.maintenance.follow_settings(now.mono, &self.replicas);
        }
        let is_timed = view.demotes_nodes() && self.pulse.due.is_some();
        self.stopwatch.switch(is_timed);
        self.reads.throttles.review(now.mono, &self.replicas);
        self.review_lease(now, true, out);
        self.txn.redirect(&view);
        self.state_calls.redirect(&view);
        self.coordinators.starts_mut().redirect(&view);
        self.coordinate(out).see_view(now, delta);
        let taken = QuorumInput::ViewTaken(self.config.id);
        out.messages.push(Message::Quorum(taken));
    }

    /// Deletes recovered logs whose topic was deleted before any view had it (rule J6). That a current view lacks a topic
    /// proves nothing: metadata may have been lost. The node needs the deletion itself, or the creation and several voters.
    fn delete_unclaimed(&mut self, view: &ClusterView, out: &mut ShardOutputs) {
        let KnownTopics { created, deleted } = &self.known_topics;
        let is_deleted = |id| {
            view.image.topic(id).is_none()
                && (deleted.contains(&id) || (created.contains(&id) && view.voters.len() > 1))
        };
        let logs = self.replicas.unclaimed();
        let mut gone = Vec::new();
        for log in logs.filter(|log| is_deleted(log.partition.topic_id)) {
            let note = format!("{} is removed: its topic was deleted", log.directory);
            out.notes.push(note);
            gone.push(log.partition);
        }
        for partition in gone {
            self.delete_log(partition, out);
        }
    }

    /// Lines about logs that no topic claims: they are kept, not served.
    #[must_use]
    pub fn quarantine_lines(&self) -> Vec<String> {
        let lines = self.unclaimed().map(|log| {
            format!(
                "{}: no topic has the id {}; the files are quarantined and can be removed by hand",
                log.directory, log.partition.topic_id
            )
        });
        lines.collect()
    }

    /// Acts on the damage that this step has found.
    pub(super) fn report_damage(&mut self, now: Now, out: &mut ShardOutputs) {
        while let Some(partition) = self.replicas.next_damaged() {
            let view = Arc::clone(self.replicas.view());
            self.take_role(now, &view, partition, out);
        }
    }

    /// Leads a partition, follows it, or only keeps its log, as the view says.
    pub(super) fn take_role(
        &mut self,
        now: Now,
        view: &ClusterView,
        partition: TopicPartition,
        out: &mut ShardOutputs,
    ) {
        let found = view
            .image
            .topic(partition.topic_id)
            .zip(view.image.partition(partition));
        let (topic, state) = found.expect("a delta names only partitions of its image");
        if !state.replicas.contains(&view.node_id) {
            return self.leave_partition(view, partition, out);
        }
        self.reads.throttles.is_stale |= state.moving.is_some();
        if state.replicas.len() > 1 {
            self.pulse.start(now.mono);
        }
        let log = self.open_replica(view, topic, partition, state, out);
        self.maintenance
            .note_written(now, &mut self.replicas, log.slot);
        if let Some(restore) = topic.restore {
            let store = &mut self.replicas.store;
            store.note_restored(log.slot, restore.newest_epoch);
        }
        if view.is_current {
            self.cut_as_ordered(topic, log.slot, out);
            self.replicas.bound_omitted(now, topic, log.slot);
        }
        self.with_tiering(now, out, |it, cx| it.see_replica(partition, log.slot, cx));
        // Views from before the registration of this process are history: their leader epochs may have ended.
        let leader = state.leader.filter(|_| view.is_current);
        let is_damaged = self.replicas.damage_of(log.slot, state).is_some();
        if leader == Some(view.node_id) {
            if self.takes_over(now, log.slot, state.leader_epoch, out) {
                self.lead(now, topic, state, log.slot, out);
                self.see_successor(now.mono, log.slot, out);
                self.replicas.note_restore(topic, log.slot);
                self.replicas.note_gap(topic, log.slot);
                self.replicas.note_mirror(now, topic, log.slot);
                self.with_tiering(now, out, |it, cx| it.lead(log.slot, cx));
            }
        } else {
            self.resign(partition, ErrorCode::NotLeaderOrFollower, out);
            match leader.filter(|_| !is_damaged) {
                Some(leader) => {
                    let epoch = state.leader_epoch;
                    self.replicas.note_followed(partition, epoch);
                    self.following.follow(partition, log.slot, leader, epoch);
                }
                None => self.following.unfollow(partition),
            }
        }
        let news = if is_damaged {
            (state.replicas.len() > 1).then_some(PartitionNews::Damaged)
        } else if leader == Some(view.node_id) && self.replicas.led_slot(partition).is_none() {
            // It still waits for the bucket, and has taken nothing.
            state.successor.map(|_| PartitionNews::HandedOver)
        } else {
            let end = || self.replicas.log_for_election(log.slot, log.was_journaled);
            state.leader.is_none().then(end).map(PartitionNews::Log)
        };
        let report = news.map(|news| PartitionReport {
            partition,
            partition_epoch: state.partition_epoch,
            news,
        });
        self.reports.extend(report.filter(|_| view.is_current));
    }

    /// The log of a replica. One that can not go on is replaced by an empty one, and kept meanwhile (rule E7).
    fn open_replica(
        &mut self,
        view: &ClusterView,
        topic: &TopicImage,
        partition: TopicPartition,
        state: &PartitionImage,
        out: &mut ShardOutputs,
    ) -> OpenLog {
        let mut log = self.replicas.open_log(view, topic, partition);
        let has_position = log.followed_in == Some(state.leader_epoch);
        if !view.is_current {
            return log;
        }
        let goes_back = self.replicas.is_elected_for_former(log.slot, state);
        let is_given_up = !has_position
            && (self.replicas.gives_up(log.slot, view, state, out)
                || self.replicas.may_miss_tombstones(log, view, state, out));
        if goes_back {
            self.drop_replica(partition, out);
            self.replicas.take_former_back(partition, out);
        } else if is_given_up {
            // The new leader may have the batches that wait here.
            self.resign(partition, ErrorCode::NotLeaderOrFollower, out);
            self.close_replica(partition, out);
            // No start may find the former log alone.
            let copy = self.replicas.open_log(view, topic, partition);
            self.replicas.store.make_known(copy.slot);
            self.replicas.keep_former(log.slot);
        }
        log = self.replicas.open_log(view, topic, partition);
        self.replicas.review_former(log.slot, state);
        log
    }

    /// The partition has no replica on this node. The same view may have unregistered the node.
    fn leave_partition(
        &mut self,
        view: &ClusterView,
        partition: TopicPartition,
        out: &mut ShardOutputs,
    ) {
        self.resign(partition, ErrorCode::NotLeaderOrFollower, out);
        self.following.unfollow(partition);
        self.tiering
            .drop_replica(&mut self.replicas, partition, out);
        // A view from before the registration may be older than a move back to this node (rule P4).
        if view.is_current {
            self.delete_log(partition, out);
        }
    }

    /// Deletes the log of a partition that is gone or lives on other nodes now, also if that happened while this one was down.
    fn delete_log(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        self.drop_replica(partition, out);
        self.replicas.delete_unclaimed(partition);
    }

    /// Deletes the replica of a partition, if this shard has one.
    fn drop_replica(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        if let Some(slot) = self.close_replica(partition, out) {
            self.replicas.store.delete(slot);
        }
    }

    /// Ends all that this shard does with the log of a partition, which stays in the store.
    fn close_replica(
        &mut self,
        partition: TopicPartition,
        out: &mut ShardOutputs,
    ) -> Option<LogSlot> {
        let slot = self.replicas.close_log(partition)?;
        assert!(!self.metadata.is_in(slot), "the metadata log is no replica");
        self.resign(partition, ErrorCode::UnknownTopicOrPartition, out);
        self.following.unfollow(partition);
        self.tiering
            .drop_replica(&mut self.replicas, partition, out);
        self.maintenance.flushed(slot);
        Some(slot)
    }
}

impl Replicas {
    /// A producer that a start has lost has an id that was given out by now, unless it is another cluster's (rule J33).
    fn bound_omitted(&mut self, now: Now, topic: &TopicImage, slot: LogSlot) {
        let last_id = match topic.mirrored {
            Some(_) => Omitted::ALL.last_id,
            None => ProducerId(self.view().image.next_producer_id().0.saturating_sub(1)),
        };
        let bounds = Omitted {
            last_id,
            timestamp_ms: now.latest_ms(),
        };
        self.store.bound_omitted(slot, bounds);
    }

    /// What the controller compares. A stale log counts as empty, so it is elected last.
    pub(crate) fn log_for_election(&self, slot: LogSlot, was_journaled: bool) -> LogEnd {
        if let Some(former) = self.better_former(slot) {
            return log_end(former, false);
        }
        let log = self.held_log(slot);
        let mut found = log_end(log, was_journaled);
        if self.is_stale(log.partition) {
            (found.start, found.end) = (Offset::ZERO, Offset::ZERO);
            found.last_epoch = LeaderEpoch::NONE;
        }
        found
    }
}

/// The partitions whose replicas may have to act on a delta.
fn affected(view: &ClusterView, delta: &MetadataDelta) -> BTreeSet<TopicPartition> {
    let (image, own) = (&view.image, view.node_id);
    let mut brokers = &delta.brokers_registered | &delta.brokers_changed;
    if delta.reset || brokers.contains(&own) {
        // This node may have logs of partitions that have moved away while it was down.
        return image
            .partitions()
            .map(|(partition, _)| partition)
            .into_btree();
    }
    brokers.extend(delta.changes_settings_of(own).then_some(own));
    let of_brokers = (!brokers.is_empty())
        .then(|| image.partitions())
        .into_iter()
        .flatten();
    let of_brokers =
        of_brokers.filter(|(_, state)| state.replicas.iter().any(|it| brokers.contains(it)));
    let topics = delta
        .topic_configs_changed
        .iter()
        .filter_map(|id| image.topic(*id));
    let of_topics = topics.flat_map(|topic| topic.identities().zip(&topic.partitions));
    let held = of_brokers
        .chain(of_topics)
        .filter(|(_, state)| state.replicas.contains(&own));
    let changed = delta.partitions_created.union(&delta.partitions_changed);
    held.map(|(partition, _)| partition)
        .chain(changed.copied())
        .into_btree()
}
