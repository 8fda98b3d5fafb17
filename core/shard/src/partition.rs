//! What a shard keeps of a partition beside its log.

use chronik_messages::{Asker, PartitionAnswer, ProduceRun, Produced};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicName, TopicPartition, mutant};
use chronik_replication::Replica;
use chronik_storage::LogSlot;
use chronik_storage::log::Newest;

use super::open_transactions::Beginnings;
use super::parked::ParkedReplies;
use super::transactions::Dispatches;
use super::{Shard, ShardOutputs, Traffic};

/// How long a DeleteRecords waits for replicas outside the ISR, in ms. Nothing else ends the wait for one that is away.
const ELR_WAIT_MS: i64 = 5_000;

/// A partition that this broker leads.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) partition: TopicPartition,
    pub(super) replica: Replica,
    /// Replies that wait for the high watermark.
    pub(super) parked: ParkedReplies,
    /// Those that wait for the leader's disk only, while there are followers.
    pub(super) parked_for_leader: ParkedReplies,
    /// Lookups of the newest record that wait for records under way.
    pub(super) lookups: Vec<ParkedLookup>,
    /// DeleteRecords that wait for the followers.
    pub(super) deletions: Vec<ParkedDeletion>,
    /// The last stable offset when waiting fetches were last told of it.
    last_stable: Offset,
    pub(super) dispatches: Dispatches,
    pub(super) beginnings: Beginnings,
    pub(super) traffic: Traffic,
    /// A restore is filling the log. Clients with old metadata are refused as by a follower.
    pub(super) is_restoring: bool,
    /// The lease is over, and another replica may lead by now (rule L2).
    pub(super) has_resigned: bool,
}

/// A lookup of the newest record, which may not be durable yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct ParkedLookup {
    pub(super) asker: Asker,
    pub(super) newest: Newest,
    /// It starts when the high watermark is here, and looks no further.
    pub(super) bound: Offset,
    /// Nor does it look beyond the last stable offset.
    pub(super) is_committed: bool,
}

/// A DeleteRecords whose log start is in the leader's journal.
#[derive(Debug, Clone, Copy)]
pub(super) struct ParkedDeletion {
    pub(super) asker: Asker,
    pub(super) start: Offset,
    pub(super) since: Mono,
}

impl Partition {
    pub(super) fn new(partition: TopicPartition, replica: Replica) -> Self {
        Self {
            partition,
            replica,
            parked: ParkedReplies::default(),
            parked_for_leader: ParkedReplies::default(),
            lookups: Vec::new(),
            deletions: Vec::new(),
            last_stable: Offset(-1),
            dispatches: Dispatches::default(),
            beginnings: Beginnings::default(),
            traffic: Traffic::default(),
            is_restoring: false,
            has_resigned: false,
        }
    }

    /// Whether producers and coordinators of transactions may append.
    pub(super) const fn is_open(&self) -> bool {
        !self.is_restoring && !self.has_resigned
    }

    /// Answers all that waits for records to become durable: that is not to be expected any more.
    pub(super) fn refuse_waiting(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
        self.parked_for_leader.refuse(error, out);
        self.parked.refuse(error, out);
        self.refuse_lookups(error, out);
        for deletion in self.deletions.drain(..) {
            out.answer(deletion.asker, PartitionAnswer::Failed(error));
        }
    }

    pub(super) fn refuse_lookups(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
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

    /// A partition that its caller knows to be led.
    pub(super) fn led(&self, slot: LogSlot) -> &Partition {
        self.partition_of(slot)
            .expect("this node leads the partition")
    }

    pub(super) fn led_mut(&mut self, slot: LogSlot) -> &mut Partition {
        self.partition_mut(slot)
            .expect("this node leads the partition")
    }

    pub(super) fn host(&mut self, slot: LogSlot, partition: Partition) {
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

    /// A log's stable end moved: so may its high watermark, and with it replies and fetches.
    pub(super) fn advance(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        // The log may have been deleted in this step.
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
        if let Some(reason) = log
            .failed
            .as_ref()
            .filter(|_| self.logs.contains_key(&log.partition))
        {
            self.damage.note_failure(log.partition, reason);
        }
        self.following.note_progress(&self.store, log.partition);
        self.note_written(now, slot);
        self.load_any_further(now, slot, out);
        // Only consumers wait at a follower, and the leader tells it how far they may read.
        let Some(partition) = self.partition_mut(slot) else {
            return;
        };
        let partition_id = partition.partition;
        partition.parked_for_leader.release(stable, log_start, out);
        if partition.replica.advance(stable) {
            self.show(slot, out);
        }
        if self.has_followers() {
            self.wake_followers(partition_id, out);
        }
    }

    /// The high watermark has moved: answers the requests that waited for it.
    pub(super) fn show(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let (log_start, replica) = (self.held_log(slot).log_start, &self.led(slot).replica);
        let high_watermark = replica.high_watermark();
        assert!(
            log_start <= high_watermark,
            "only committed records are deleted"
        );
        if replica.has_followers() {
            self.store.set_high_watermark(slot, high_watermark);
        }
        let last_stable = self.held_log(slot).last_stable_offset(high_watermark);
        let partition = self.led_mut(slot);
        let is_stable_news =
            std::mem::replace(&mut partition.last_stable, last_stable) != last_stable;
        partition.parked.release(high_watermark, log_start, out);
        let is_due = |lookup: &mut ParkedLookup| lookup.bound <= high_watermark;
        let due: Vec<ParkedLookup> = partition.lookups.extract_if(.., is_due).collect();
        let partition = partition.partition;
        self.feeds.mark(partition);
        self.release_markers(slot, high_watermark);
        for lookup in due {
            self.look_up(lookup, slot, out);
        }
        self.wake_consumers(partition, is_stable_news, out);
    }

    /// Answers the DeleteRecords that no next leader could take back (rule T7), and those that have waited in vain.
    pub(super) fn answer_deletions(&mut self, now: Mono, slot: LogSlot, out: &mut ShardOutputs) {
        if self.led(slot).deletions.is_empty() {
            return;
        }
        let view = self.view.clone().expect("a view has named the leader");
        let Partition {
            partition,
            replica,
            deletions,
            ..
        } = self.led_mut(slot);
        let state = view.image.partition(*partition);
        let elr = &state.expect("a replica goes with its topic").elr;
        deletions.retain(|it| {
            let answer = if replica.all_start_at(it.start, elr) {
                PartitionAnswer::LogStart(it.start)
            } else if !replica.has_min_isr() && it.since.plus_ms(ELR_WAIT_MS) <= now {
                PartitionAnswer::Failed(ErrorCode::NotEnoughReplicas)
            } else {
                return true;
            };
            out.answer(it.asker, answer);
            false
        });
    }

    /// High watermark of the partition whose log is in `slot`.
    #[must_use]
    pub fn high_watermark(&self, slot: LogSlot) -> Option<Offset> {
        let partition = self.partitions.get(slot.0 as usize)?.as_ref()?;
        Some(partition.replica.high_watermark())
    }

    /// The epoch in which this node leads the partition whose log is in `slot`, if it does.
    #[must_use]
    pub fn leader_epoch(&self, slot: LogSlot) -> Option<LeaderEpoch> {
        self.partition_of(slot)
            .map(|led| led.replica.leader_epoch())
    }

    /// State of every replica, led or followed.
    #[must_use]
    pub fn status(&self) -> Vec<PartitionStatus> {
        let rows = self.logs.iter().map(|(partition, open)| {
            let topic = self
                .view
                .as_ref()
                .and_then(|view| view.image.topic(partition.topic_id));
            let log = self.held_log(open.slot);
            PartitionStatus {
                topic: topic.expect("a replica goes with its topic").name.clone(),
                partition: partition.partition.0,
                log_start: log.log_start,
                log_end: log.log_end,
                high_watermark: self
                    .high_watermark(open.slot)
                    .unwrap_or_else(|| log.high_watermark()),
                bytes: log.segments.iter().map(|segment| segment.bytes).sum(),
                segments: log.segments.len(),
                failed: log.failed.is_some(),
            }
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
