//! The replicas of a shard: their logs, and what a leader keeps beside them. They know no other part of the shard.

mod damage;
mod former;
mod produce;
mod racks;
mod traffic;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use chronik_controller::TopicImage;
use chronik_memory::InFlight;
use chronik_messages::ClusterView;
use chronik_messages::setbacks::Setbacks;
use chronik_model::config::Allowances;
use chronik_model::usage::Full;
use chronik_model::{
    ErrorCode, Form, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};
use chronik_storage::journal::frame::WritingFrame;
use chronik_storage::log::{Mode, PartitionLog};
use chronik_storage::store::DELETION_UNDERWAY;
use chronik_storage::{LogSlot, LogStore};
use chronik_tier::replica::Space;
use rustc_hash::FxHashMap;

use super::ShardOutputs;
use super::growth::Growth;
use super::partition::Partition;
use damage::Damage;
pub use traffic::Traffic;

/// The logs of one shard, and which of them this node leads.
#[derive(Debug)]
pub(crate) struct Replicas {
    /// It has the metadata log, too.
    pub(crate) store: LogStore,
    /// The view that gave the replicas their roles.
    view: Option<Arc<ClusterView>>,
    /// Logs that recovery found and no metadata has claimed yet.
    recovered: BTreeMap<TopicPartition, PartitionLog>,
    /// The logs of all replicas.
    logs: BTreeMap<TopicPartition, OpenLog>,
    /// The logs that replicas had before they began to copy anew.
    former: BTreeMap<TopicPartition, LogSlot>,
    /// The logs of the partitions that this node leads.
    slots: FxHashMap<TopicPartition, LogSlot>,
    /// The same partitions, by their slots.
    partitions: Vec<Option<Partition>>,
    /// What producers have in flight although all replicas in sync have it.
    copied: Vec<InFlight>,
    damage: Damage,
    setbacks: Setbacks,
    /// Set while the node has no memory for more producers.
    pub(crate) full_of_producers: Option<Full>,
    /// What teams may add. Group coordinators take from it too.
    pub(crate) allowances: Allowances,
    pub(crate) growth: Growth,
    /// How many groups of requests have come. The replies of two groups never leave as one.
    asked: u64,
    /// Traffic of leader epochs that have ended, and of consumers that read from this node as a follower.
    unled_traffic: BTreeMap<TopicId, Traffic>,
    pub(crate) rack_counts: racks::RackCounts,
    read_tickets: u64,
    /// How full the disk is, for tiered topics.
    pub(crate) space: Space,
}

/// The log of a replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenLog {
    pub(crate) slot: LogSlot,
    /// Whether it was journaled when the last process ended. The setting may have changed since.
    pub(crate) was_journaled: bool,
    /// The last leader epoch in which it was fetched. That leader may count on its position.
    pub(crate) followed_in: Option<LeaderEpoch>,
    /// It is new or may have lost its end, and this process has not seen it in the ISR or the ELR since.
    is_unproven: bool,
}

impl Replicas {
    pub(crate) fn new(store: LogStore) -> Self {
        Self {
            store,
            view: None,
            recovered: BTreeMap::new(),
            logs: BTreeMap::new(),
            former: BTreeMap::new(),
            slots: FxHashMap::default(),
            partitions: Vec::new(),
            copied: Vec::new(),
            damage: Damage::default(),
            setbacks: Setbacks::default(),
            full_of_producers: None,
            allowances: Allowances::default(),
            growth: Growth::default(),
            asked: 0,
            unled_traffic: BTreeMap::new(),
            rack_counts: racks::RackCounts::default(),
            read_tickets: 0,
            space: Space::Enough,
        }
    }

    /// Keeps a log that recovery found until metadata claims it, or goes on with its deletion. Logs come in the order of their ids.
    pub(crate) fn recover(&mut self, log: PartitionLog) {
        if log.failed.as_deref() == Some(DELETION_UNDERWAY) {
            let slot = self.store.adopt(log);
            self.store.delete(slot);
        } else if let Some(older) = self.recovered.insert(log.partition, log) {
            let slot = self.store.adopt(older);
            self.keep_former(slot);
        }
    }

    pub(crate) fn unclaimed(&self) -> impl Iterator<Item = &PartitionLog> {
        self.recovered.values()
    }

    pub(crate) fn delete_unclaimed(&mut self, partition: TopicPartition) {
        self.delete_former(partition);
        if let Some(log) = self.recovered.remove(&partition) {
            let slot = self.store.adopt(log);
            self.store.delete(slot);
        }
    }

    /// The newest view, for a caller that has a replica. No replica is opened before the first view.
    pub(crate) const fn view(&self) -> &Arc<ClusterView> {
        self.view.as_ref().expect("a view has opened the log")
    }

    pub(crate) const fn try_view(&self) -> Option<&Arc<ClusterView>> {
        self.view.as_ref()
    }

    pub(crate) fn take_view(&mut self, view: &Arc<ClusterView>) {
        let before = self.view.replace(Arc::clone(view));
        assert!(
            before.is_none_or(|before| before.image.offset() <= view.image.offset()),
            "views come in order"
        );
        if Form::File("checkpoint", 7).level() <= view.image.level() {
            self.store.store_arrivals();
        }
    }

    /// The log of a replica: the one that is open, the one that recovery found, or a new one.
    pub(crate) fn open_log(
        &mut self,
        view: &ClusterView,
        topic: &TopicImage,
        partition: TopicPartition,
    ) -> OpenLog {
        *self.logs.entry(partition).or_insert_with(|| {
            let config = view.log_config(topic.id);
            let recovered = self.recovered.remove(&partition);
            let was_journaled = recovered
                .as_ref()
                .is_none_or(|log| log.mode == Mode::Journaled);
            let is_unproven = recovered
                .as_ref()
                .is_none_or(|log| former::may_lack_tombstones(log, &config));
            let slot = match recovered {
                Some(log) => {
                    // Without one the log takes all its records for committed. A leader without followers clears it (rule J19).
                    let high_watermark = log.high_watermark();
                    let slot = self.store.adopt(log);
                    self.store.set_high_watermark(slot, high_watermark);
                    self.store.configure(slot, config);
                    self.store.guess_lost_arrivals(slot);
                    slot
                }
                None => self.store.create(partition, topic.name.as_str(), config),
            };
            OpenLog {
                slot,
                was_journaled,
                followed_in: None,
                is_unproven,
            }
        })
    }

    /// The leader of this epoch is about to learn the position of an open log.
    pub(crate) fn note_followed(&mut self, partition: TopicPartition, epoch: LeaderEpoch) {
        let log = self.logs.get_mut(&partition);
        log.expect("a followed partition has a log").followed_in = Some(epoch);
    }

    /// Forgets a replica. The caller ends its role, and deletes its log from the store.
    pub(crate) fn close_log(&mut self, partition: TopicPartition) -> Option<LogSlot> {
        let log = self.logs.remove(&partition)?;
        self.damage.forget(partition);
        Some(log.slot)
    }

    /// All replicas, in the order of their partitions.
    pub(crate) fn held(&self) -> impl Iterator<Item = (TopicPartition, LogSlot)> {
        self.logs.iter().map(|(key, open)| (*key, open.slot))
    }

    /// Those behind a partition.
    pub(crate) fn held_after(
        &self,
        after: Option<TopicPartition>,
    ) -> impl Iterator<Item = (TopicPartition, LogSlot)> {
        let logs = self
            .logs
            .range((after.map_or(Unbounded, Excluded), Unbounded));
        logs.map(|(key, open)| (*key, open.slot))
    }

    /// The partitions of a topic that have a replica here.
    pub(crate) fn of_topic(&self, topic_id: TopicId) -> impl Iterator<Item = TopicPartition> {
        let at = |index| TopicPartition {
            topic_id,
            partition: PartitionIndex(index),
        };
        self.logs.range(at(0)..=at(i32::MAX)).map(|it| *it.0)
    }

    /// The slot of a replica, led or followed.
    pub(crate) fn slot_of(&self, partition: TopicPartition) -> Option<LogSlot> {
        self.logs.get(&partition).map(|open| open.slot)
    }

    /// The log of a partition that has a replica here.
    #[inline]
    pub(crate) fn held_log(&self, slot: LogSlot) -> &PartitionLog {
        self.store.log(slot).expect("a replica has its log")
    }

    /// The end of what a replica knows to be committed.
    pub(crate) fn committed_end(&self, slot: LogSlot) -> Offset {
        match self.partition_of(slot) {
            Some(led) => led.replica.high_watermark(),
            None => self.held_log(slot).high_watermark(),
        }
    }

    /// A ticket for [`LogStore::read`] that no other read has.
    pub(crate) const fn read_ticket(&mut self) -> u64 {
        self.read_tickets += 1;
        self.read_tickets
    }

    /// The slot of a partition that this node leads.
    #[inline]
    pub(crate) fn led_slot(&self, partition: TopicPartition) -> Option<LogSlot> {
        self.slots.get(&partition).copied()
    }

    /// The slots of the led partitions, in an order that is arbitrary but the same in each run.
    pub(crate) fn led_slots(&self) -> Vec<(TopicPartition, LogSlot)> {
        self.slots.iter().map(|(it, slot)| (*it, *slot)).collect()
    }

    /// The led partitions with their logs, in the order of the partitions.
    pub(crate) fn all_led(&self) -> impl Iterator<Item = (&Partition, &PartitionLog)> {
        let slots = self.logs.values().map(|open| open.slot);
        slots.filter_map(|slot| Some((self.partition_of(slot)?, self.held_log(slot))))
    }

    pub(crate) fn partition_of(&self, slot: LogSlot) -> Option<&Partition> {
        self.partitions
            .get(slot.0 as usize)
            .and_then(Option::as_ref)
    }

    pub(crate) fn partition_mut(&mut self, slot: LogSlot) -> Option<&mut Partition> {
        self.partitions
            .get_mut(slot.0 as usize)
            .and_then(Option::as_mut)
    }

    /// The epoch in which this node leads the partition whose log is in `slot`, if it does.
    pub(crate) fn leader_epoch(&self, slot: LogSlot) -> Option<LeaderEpoch> {
        Some(self.partition_of(slot)?.replica.leader_epoch())
    }

    /// A partition that its caller knows to be led.
    pub(crate) fn led(&self, slot: LogSlot) -> &Partition {
        self.partition_of(slot)
            .expect("this node leads the partition")
    }

    pub(crate) fn led_mut(&mut self, slot: LogSlot) -> &mut Partition {
        self.partition_mut(slot)
            .expect("this node leads the partition")
    }

    /// Lets followers have the batches that the journal begins to write. Nobody copies those of a log that is followed.
    pub(crate) fn show_writing(&mut self, mut frame: WritingFrame) {
        (frame.entries).retain(|it| self.partition_of(it.slot).is_some());
        self.store.writing(&frame);
    }

    pub(crate) fn host(&mut self, slot: LogSlot, partition: Partition) {
        let index = slot.0 as usize;
        if self.partitions.len() <= index {
            self.partitions.resize_with(index + 1, || None);
        }
        let known = self.slots.insert(partition.partition, slot);
        assert!(known.is_none(), "a partition is led in one epoch at a time");
        let place = self.partitions.get_mut(index).expect("room was just made");
        let known = place.replace(partition);
        assert!(known.is_none(), "{slot:?} has one partition");
    }

    /// Takes a partition that this node leads no more. Its traffic still counts for its topic.
    pub(crate) fn unhost(&mut self, partition: TopicPartition) -> Option<(LogSlot, Partition)> {
        let slot = self.slots.remove(&partition)?;
        let led = self.partitions.get_mut(slot.0 as usize);
        let led = led.and_then(Option::take).expect("it has a slot");
        assert_eq!(led.partition, partition, "a slot stays with its partition");
        let sum = self.unled_traffic_of(partition.topic_id);
        *sum = sum.plus(led.traffic);
        Some((slot, led))
    }

    /// Refuses what waits at any partition.
    pub(crate) fn refuse_waiting(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
        for partition in self.partitions.iter_mut().flatten() {
            partition.refuse_waiting(error, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::{LogId, Now, Offset};
    use chronik_storage::checkpoint::{LogCheckpoint, Vote};
    use chronik_test_cluster::Cluster;

    use super::PartitionLog;
    use crate::testing::{config, first_partition, whole_view};
    use crate::{Shard, ShardOutputs};

    #[test]
    fn a_recovered_log_has_a_high_watermark_unless_it_is_the_only_replica() {
        let check = |replicas: &[i32], expected: Option<Offset>| {
            let mut cluster = Cluster::with_failover();
            cluster.create_on("t", &[replicas], &[("min.insync.replicas", "1")]);
            let topic = cluster.view.image.topic_by_name("t").unwrap().id;
            let partition = first_partition(topic);
            let settings = cluster.view.log_config(topic);
            let log = PartitionLog::new(LogId(1), partition, "t".into(), settings);
            let mut shard = Shard::new(
                config(),
                chronik_memory::Memory::unlimited(),
                vec![log],
                Vote::default(),
            );
            let mut out = ShardOutputs::default();
            shard.step(Now::default(), whole_view(&cluster.view), &mut out);
            let (log, _) = shard.committed_log(partition).unwrap();
            assert_eq!(LogCheckpoint::of(log).high_watermark, expected);
        };
        check(&[2, 1], Some(Offset::ZERO));
        check(&[1], None);
    }
}
