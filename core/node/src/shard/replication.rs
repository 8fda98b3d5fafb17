//! Partitions that another node leads: their records are fetched from there.
//!
//! ```text
//! Fetch from the end of the log - records, appended as they are - durable - the next Fetch
//! ```
//!
//! A Fetch says that everything before its offset is on this node's disk: the leader counts on it. So the next one waits
//! until what the last one brought is durable. The leader keeps it until there is more.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_controller::{PartitionImage, TopicImage};
use chronik_model::batch::{BatchView, batches};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, NodeId, Now, Offset, TopicPartition, mutant};
use chronik_protocol::fetch::replica::{self, ReplicaPosition, ReplicaRecords};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;
use chronik_storage::store::Append;

use super::metadata::log_config;
use super::{Shard, ShardOutputs};
use crate::peers::PeersInput;
use crate::view::ClusterView;
use crate::wiring::Message;

/// After this a leader that could not be asked, or did not take itself for one, is asked again; after twice as long the next
/// time, and so on.
const FIRST_RETRY_MS: i64 = 50;
const LAST_RETRY_MS: i64 = 1_000;

/// A partition that another node leads.
#[derive(Debug, Clone, Copy)]
struct Followed {
    slot: LogSlot,
    leader_epoch: LeaderEpoch,
}

/// Another node, as the leader of partitions.
#[derive(Debug, Default)]
struct Leader {
    /// It has a Fetch of this shard.
    is_asked: bool,
    partitions: BTreeMap<TopicPartition, Followed>,
}

/// The followed partitions of a shard.
#[derive(Debug, Default)]
pub(super) struct Replication {
    leaders: BTreeMap<NodeId, Leader>,
    /// Logs of partitions that this node led, and has no other part in yet.
    kept: BTreeMap<TopicPartition, LogSlot>,
    /// When leaders are asked again, after one had nothing to give.
    retry: Option<Mono>,
    /// How long that was, or will be; 0 once all went well.
    retry_ms: i64,
}

impl Replication {
    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.retry
    }

    /// The log of a partition that another node leads.
    pub(super) fn slot(&self, partition: TopicPartition) -> Option<LogSlot> {
        let mut leaders = self.leaders.values();
        let followed = leaders.find_map(|leader| leader.partitions.get(&partition));
        let kept = || self.kept.get(&partition).copied();
        followed.map(|followed| followed.slot).or_else(kept)
    }

    fn try_again(&mut self, now: Now) {
        if self.retry.is_none() {
            self.retry_ms = (self.retry_ms * 2).clamp(FIRST_RETRY_MS, LAST_RETRY_MS);
            self.retry = Some(now.mono.plus_ms(self.retry_ms));
        }
    }
}

impl Shard {
    /// Another node leads a partition of which this one has a replica.
    pub(super) fn follow(
        &mut self,
        view: &ClusterView,
        topic: &TopicImage,
        partition: TopicPartition,
        state: &PartitionImage,
    ) {
        let Some(leader) = state.leader else { return };
        let known = self.unfollow(partition);
        let slot = known.unwrap_or_else(|| self.open_log(view, topic, partition));
        let followed = Followed {
            slot,
            leader_epoch: state.leader_epoch,
        };
        let leader = self.replication.leaders.entry(leader).or_default();
        leader.partitions.insert(partition, followed);
    }

    /// This node leads the partition from now on, or has no replica any more. Returns its log, if it followed.
    pub(super) fn unfollow(&mut self, partition: TopicPartition) -> Option<LogSlot> {
        let mut leaders = self.replication.leaders.values_mut();
        let followed = leaders.find_map(|leader| leader.partitions.remove(&partition));
        let kept = self.replication.kept.remove(&partition);
        followed.map(|followed| followed.slot).or(kept)
    }

    /// This node leads a partition no more. Its log stays.
    pub(super) fn keep_log(&mut self, partition: TopicPartition, slot: LogSlot) {
        self.replication.kept.insert(partition, slot);
    }

    /// The log of a partition that this node has not opened yet in this life.
    pub(super) fn open_log(
        &mut self,
        view: &ClusterView,
        topic: &TopicImage,
        partition: TopicPartition,
    ) -> LogSlot {
        let config = log_config(view.topic_config(topic.id));
        match self.recovered.remove(&partition) {
            Some(log) => {
                let slot = self.store.adopt(log);
                self.store.configure(slot, config);
                slot
            }
            None => self.store.create(partition, topic.name.as_str(), config),
        }
    }

    /// Asks every leader that has no Fetch of this shard, if there is something to ask for.
    pub(super) fn fetch_from_leaders(&mut self, out: &mut ShardOutputs) {
        if self.replication.retry.is_some() || self.store.offline().is_some() {
            return;
        }
        let leaders = self.replication.leaders.iter();
        let idle = leaders.filter(|(_, leader)| !leader.is_asked);
        let ready = idle.filter_map(|(id, leader)| Some((*id, self.next_fetch(leader)?)));
        for (to, frame) in ready.collect::<Vec<_>>() {
            self.replication.leaders.entry(to).or_default().is_asked = true;
            let shard = self.config.id;
            let fetch = PeersInput::Fetch { to, shard, frame };
            out.messages.push(Message::Peers(fetch));
        }
    }

    /// Asks again where asking was of no use.
    pub(super) fn retry_fetches(&mut self, now: Now, out: &mut ShardOutputs) {
        let retry = &mut self.replication.retry;
        if retry.take_if(|due| *due <= now.mono).is_some() {
            self.fetch_from_leaders(out);
        }
    }

    /// The next Fetch for a leader; `None` while something of its partitions is on its way to the disk.
    fn next_fetch(&self, leader: &Leader) -> Option<Bytes> {
        let view = self.view.as_ref()?;
        let mut positions = Vec::new();
        for (partition, followed) in &leader.partitions {
            let log = self.store.log(followed.slot)?;
            if log.failed.is_some() {
                continue;
            }
            if log.stable_end() < log.log_end && !mutant!(PositionBeforeSync) {
                return None;
            }
            positions.push(ReplicaPosition {
                partition: *partition,
                leader_epoch: followed.leader_epoch,
                end: log.log_end,
                last_epoch: log.epochs.latest().unwrap_or(LeaderEpoch::NONE),
                log_start: log.log_start,
            });
        }
        let follower = (view.node_id, view.broker_epoch());
        (!positions.is_empty()).then(|| replica::encode(follower, positions))
    }

    /// A leader has answered, or can not be reached.
    pub(super) fn fetched_from(
        &mut self,
        now: Now,
        leader: NodeId,
        frame: Option<&Bytes>,
        out: &mut ShardOutputs,
    ) {
        self.replication.leaders.entry(leader).or_default().is_asked = false;
        match frame.map(replica::decode) {
            Some(Ok(Some(partitions))) => {
                let before = self.replication.retry;
                for found in &partitions {
                    self.take_records(now, leader, found, out);
                }
                if before.is_none() && self.replication.retry.is_none() {
                    self.replication.retry_ms = 0;
                }
            }
            Some(Err(error)) => {
                let line = format!(
                    "node {} answers a Fetch with something else: {error}",
                    leader.0
                );
                out.warnings.push(line);
                self.replication.try_again(now);
            }
            Some(Ok(None)) | None => self.replication.try_again(now),
        }
        // No request follows whose turn could end: copies that go past the journal would wait for one.
        self.store.end_turn();
        self.fetch_from_leaders(out);
    }

    fn take_records(
        &mut self,
        now: Now,
        leader: NodeId,
        found: &ReplicaRecords,
        out: &mut ShardOutputs,
    ) {
        let known = self.replication.leaders.get(&leader);
        // Its leader may have changed, or it is gone.
        let Some(followed) = known.and_then(|leader| leader.partitions.get(&found.partition))
        else {
            return;
        };
        let followed = *followed;
        let slot = followed.slot;
        let log_start = found.log_start;
        let is_behind = log_start > self.held_log(slot).log_end;
        if found.error_code == ErrorCode::OffsetOutOfRange.code() && is_behind {
            return self.start_anew(slot, log_start, out);
        }
        if found.error_code != ErrorCode::None.code() {
            // The views of both nodes differ, or the leader has trouble with its disk.
            return self.replication.try_again(now);
        }
        if let Some((epoch, end)) = found.diverging {
            return self.cut_off(slot, epoch, end, out);
        }
        let copied = self.append_copies(slot, followed.leader_epoch, &found.records);
        self.store.end_run();
        if let Err(reason) = copied {
            let line = format!(
                "node {} sends what is no copy of its log: {reason}",
                leader.0
            );
            out.warnings.push(line);
            return self.replication.try_again(now);
        }
        // What was deleted at the leader is deleted here.
        let log = self.held_log(slot);
        let log_start = log_start.min(log.log_end);
        if log.log_start < log_start {
            self.store.delete_records(slot, log_start, None);
        }
    }

    /// Appends batches as the leader has them: with its offsets, epochs and times.
    fn append_copies(
        &mut self,
        slot: LogSlot,
        leader_epoch: LeaderEpoch,
        records: &Bytes,
    ) -> Result<(), String> {
        for batch in batches(records) {
            let batch: BatchView<'_> = batch.map_err(|error| error.to_string())?;
            batch.check_crc().map_err(|error| error.to_string())?;
            let header = *batch.header();
            let log_end = self.held_log(slot).log_end;
            if header.base_offset() != log_end {
                let found = header.base_offset().0;
                return Err(format!("offset {found} in place of {}", log_end.0));
            }
            if header.leader_epoch() > leader_epoch {
                // The leader went on in an epoch that this node has yet to hear of, and its log may have been cut before.
                return Ok(());
            }
            let append = Append {
                header: &header,
                batch: batch.bytes(),
                leader_epoch: header.leader_epoch(),
                append_time_ms: None,
            };
            let placement = self.store.append(slot, &append);
            let placement = placement.expect("the log of a followed partition is open");
            assert_eq!(
                placement.base_offset, log_end,
                "a copy has the offsets of its leader"
            );
        }
        Ok(())
    }

    /// This log went another way than the leader's: what the leader does not have goes (rule T3).
    fn cut_off(&mut self, slot: LogSlot, epoch: LeaderEpoch, end: Offset, out: &mut ShardOutputs) {
        let log = self.held_log(slot);
        let own_end = log.epochs.end_of(epoch, log.log_end);
        let own_end = own_end.map_or(log.log_start, |(_, end)| end);
        let end = end.min(own_end);
        out.notes.push(format!(
            "{}: cut from offset {} to {}, where its leader went another way",
            log.directory, log.log_end.0, end.0
        ));
        self.store.truncate(slot, end, None);
    }

    /// The leader has deleted what comes next here: the copy goes on where the leader's log begins (rule T6).
    fn start_anew(&mut self, slot: LogSlot, log_start: Offset, out: &mut ShardOutputs) {
        let log = self.held_log(slot);
        out.notes.push(format!(
            "{}: begins anew at offset {}, as its leader has nothing before that",
            log.directory, log_start.0
        ));
        self.store.reset(slot, log_start, None);
    }

    fn held_log(&self, slot: LogSlot) -> &PartitionLog {
        let log = self.store.log(slot);
        log.expect("a followed partition has a log")
    }
}
