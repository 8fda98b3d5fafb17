//! What a shard keeps of a partition beside its log.

use chronik_coordinator::GroupCoordinator;
use chronik_model::{
    ErrorCode, LeaderEpoch, NodeId, Now, Offset, TopicName, TopicPartition, mutant,
};
use chronik_replication::Replica;
use chronik_storage::LogSlot;
use chronik_storage::log::Newest;

use super::parked::ParkedReplies;
use super::{Shard, ShardOutputs, Traffic};
use crate::messages::{Asker, PartitionAnswer, ProduceRun, Produced, ShardReply};

/// A partition that this broker hosts.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) partition: TopicPartition,
    pub(super) topic: TopicName,
    pub(super) replica: Replica,
    /// Replies that wait for the high watermark.
    pub(super) parked: ParkedReplies,
    /// Those that wait for the leader's disk only, while there are followers.
    pub(super) parked_for_leader: ParkedReplies,
    /// Lookups of the newest record that wait for records under way.
    pub(super) lookups: Vec<ParkedLookup>,
    pub(super) traffic: Traffic,
}

/// A lookup of the newest record, which may not be durable yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct ParkedLookup {
    pub(super) asker: Asker,
    pub(super) newest: Newest,
    /// It starts when the high watermark is here, and looks no further.
    pub(super) bound: Offset,
}

impl Partition {
    /// Answers all that waits for records to become durable: that is not to be expected any more.
    pub(super) fn refuse_waiting(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
        self.parked_for_leader.refuse(error, out);
        self.parked.refuse(error, out);
        for lookup in self.lookups.drain(..) {
            out.answer(lookup.asker, PartitionAnswer::Failed(error));
        }
    }
}

/// Produce replies that leave when the high watermark passes the last offset.
#[derive(Debug, Clone, Copy)]
pub(super) struct ParkedProduce {
    pub(super) run: ProduceRun,
    pub(super) base_offset: Offset,
    pub(super) last_offset: Offset,
    pub(super) append_time_ms: i64,
    /// [`Shard::asked`] when the requests came.
    pub(super) asked: u64,
}

impl ParkedProduce {
    /// Adds a request to this run if it arrived in the same step. A later one must not join, or earlier replies would
    /// wait for its records.
    pub(super) fn take_in(&mut self, next: &Self) -> bool {
        let Self { run, .. } = self;
        let end = ProduceRun {
            ticket: run.ticket.behind(run.requests),
            requests: 1,
            ..*run
        };
        let belongs = next.run == end
            && next.asked == self.asked
            && next.base_offset == self.last_offset.next()
            && next.append_time_ms == self.append_time_ms;
        if belongs {
            self.run.requests += 1;
            self.last_offset = next.last_offset;
        }
        belongs
    }

    pub(super) const fn produced(&self, log_start: Offset) -> Produced {
        Produced {
            base_offset: self.base_offset,
            append_time_ms: self.append_time_ms,
            log_start,
        }
    }
}

/// A partition's state, for metrics and people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStatus {
    /// Topic.
    pub topic: TopicName,
    /// Index in the topic.
    pub partition: i32,
    /// First offset.
    pub log_start: Offset,
    /// Offset of the next record.
    pub log_end: Offset,
    /// End of what consumers may read.
    pub high_watermark: Offset,
    /// Bytes of all segments.
    pub bytes: u64,
    /// Number of segments.
    pub segments: usize,
    /// Whether it can not be read or written any more.
    pub failed: bool,
    /// What went in and out.
    pub traffic: Traffic,
}

impl Shard {
    pub(super) fn partition_of(&self, slot: LogSlot) -> Option<&Partition> {
        self.partitions
            .get(slot.0 as usize)
            .and_then(Option::as_ref)
    }

    pub(super) fn partition_mut(&mut self, slot: LogSlot) -> Option<&mut Partition> {
        self.partitions
            .get_mut(slot.0 as usize)
            .and_then(Option::as_mut)
    }

    pub(super) fn host(&mut self, slot: LogSlot, partition: Partition) {
        let index = slot.0 as usize;
        if self.partitions.len() <= index {
            self.partitions.resize_with(index + 1, || None);
        }
        self.slots.insert(partition.partition, slot);
        if let Some(place) = self.partitions.get_mut(index) {
            *place = Some(partition);
        }
    }

    /// A log's stable end moved: so may its high watermark, and with it replies and fetches.
    pub(super) fn advance(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        let Some(log) = self.store.log(slot) else {
            return;
        };
        let (mut stable, log_start) = (log.stable_end(), log.log_start);
        if mutant!(HighWatermarkBeforeDurable) {
            stable = log.log_end;
        }
        if self.metadata == Some(slot) {
            return;
        }
        self.note_written(now, slot);
        self.load_further::<GroupCoordinator>(now, slot, out);
        let Some(partition) = self.partition_mut(slot) else {
            return;
        };
        let partition_id = partition.partition;
        partition.parked_for_leader.release(stable, log_start, out);
        if partition.replica.advance(stable) {
            self.show(slot, out);
        }
        for ticket in self.follower_watches.fire(partition_id) {
            out.replies.push(ShardReply::FetchReady(ticket));
        }
    }

    /// A follower has fetched everything before `end`, and has it on its disk.
    pub(super) fn follower_has(
        &mut self,
        slot: LogSlot,
        follower: NodeId,
        end: Offset,
        out: &mut ShardOutputs,
    ) {
        let partition = self.partition_mut(slot);
        if partition.is_some_and(|partition| partition.replica.follower_has(follower, end)) {
            self.show(slot, out);
        }
    }

    /// The high watermark has moved: answers who waited for that.
    fn show(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let log_start = self
            .store
            .log(slot)
            .map_or(Offset::ZERO, |log| log.log_start);
        let Some(partition) = self.partition_mut(slot) else {
            return;
        };
        let high_watermark = partition.replica.high_watermark();
        partition.parked.release(high_watermark, log_start, out);
        let is_due = |lookup: &mut ParkedLookup| lookup.bound <= high_watermark;
        let due: Vec<ParkedLookup> = partition.lookups.extract_if(.., is_due).collect();
        let partition = partition.partition;
        for lookup in due {
            self.look_up(lookup, slot, out);
        }
        for ticket in self.watches.fire(partition) {
            out.replies.push(ShardReply::FetchReady(ticket));
        }
    }

    /// High watermark of the partition whose log is in `slot`.
    #[must_use]
    pub fn high_watermark(&self, slot: LogSlot) -> Option<Offset> {
        let partition = self.partitions.get(slot.0 as usize)?.as_ref()?;
        Some(partition.replica.high_watermark())
    }

    /// Other nodes with a replica in sync of the partition whose log is in `slot`; none where another node leads.
    pub fn followers(&self, slot: LogSlot) -> impl Iterator<Item = NodeId> + '_ {
        let partition = self.partition_of(slot).into_iter();
        partition.flat_map(|partition| partition.replica.followers())
    }

    /// State of every partition.
    #[must_use]
    pub fn status(&self) -> Vec<PartitionStatus> {
        let hosted = self.partitions.iter().flatten();
        let rows = hosted.filter_map(|partition| {
            let slot = self.slots.get(&partition.partition)?;
            let log = self.store.log(*slot)?;
            Some(PartitionStatus {
                topic: partition.topic.clone(),
                partition: partition.partition.partition.0,
                log_start: log.log_start,
                log_end: log.log_end,
                high_watermark: partition.replica.high_watermark(),
                bytes: log.segments.iter().map(|segment| segment.bytes).sum(),
                segments: log.segments.len(),
                failed: log.failed.is_some(),
                traffic: partition.traffic,
            })
        });
        rows.collect()
    }
}

/// Epochs as clients state them against the leader's own (KIP-320).
pub(super) fn check_epoch(stated: LeaderEpoch, current: LeaderEpoch) -> Result<(), ErrorCode> {
    match stated {
        LeaderEpoch::NONE => Ok(()),
        stated if stated < current => Err(ErrorCode::FencedLeaderEpoch),
        stated if stated > current => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}
