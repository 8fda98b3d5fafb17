//! What a shard keeps of a partition beside its log.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_memory::InFlight;
use chronik_messages::{Asker, PartitionAnswer, ProducePart, ProduceRun, Produced};
use chronik_model::gap::Gap;
use chronik_model::{
    ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicId, TopicName, TopicPartition, mutant,
};
use chronik_replication::{Position, Replica};
use chronik_storage::LogSlot;
use chronik_storage::log::{Newest, PartitionLog};

use super::handover::Handover;
use super::mirror::LedMirror;
use super::open_transactions::Beginnings;
use super::operations::Seeker;
use super::parked::ParkedReplies;
use super::replicas::Replicas;
use super::{Shard, ShardOutputs, Traffic};

/// How long a DeleteRecords waits for replicas outside the ISR, in ms. Nothing else ends the wait for one that is away.
const ELR_WAIT_MS: i64 = 5_000;
/// How long a leader counts as new, in ms. By default an idle client renews its metadata in half of that.
const NEW_LEADER_MS: i64 = 600_000;

/// A partition that this broker leads.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) partition: TopicPartition,
    pub(super) replica: Replica,
    /// Replies that wait for the high watermark.
    pub(super) parked: ParkedReplies,
    /// Those that wait for the leader's disk only, while there are followers.
    pub(super) parked_for_leader: ParkedReplies,
    /// What producers have in flight, each with the end of the log behind it.
    pub(super) in_flight: VecDeque<(Offset, InFlight)>,
    pub(super) references: crate::staging::References,
    /// The last producer has asked for `acks=1`.
    pub(super) is_last_for_leader: bool,
    /// Lookups of the newest record that wait for records under way.
    pub(super) lookups: Vec<ParkedLookup>,
    /// DeleteRecords that wait for the followers.
    pub(super) deletions: Vec<ParkedDeletion>,
    /// The last stable offset when waiting fetches were last told of it.
    last_stable: Offset,
    pub(super) beginnings: Beginnings,
    pub(super) traffic: Traffic,
    /// A restore is filling the log. Clients with old metadata are refused as by a follower.
    pub(super) is_restoring: bool,
    /// No new record gets an offset below it, after a recovery or a restore.
    pub(super) gap_end: Offset,
    /// That gap, until the controller is told that it is written.
    pub(super) unreported_gap: Option<Gap>,
    /// Set if the topic has or had a mirror, or is fenced.
    pub(super) mirror: Option<Box<LedMirror>>,
    /// The lease is over, and another replica may lead by now (rule L2).
    pub(super) has_resigned: bool,
    /// Set while another replica is to lead (rule O2).
    pub(super) handover: Option<Box<Handover>>,
    /// Until then producers may come from a node that has refused their batches.
    new_until: Mono,
}

/// A lookup of the newest record, which may not be durable yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct ParkedLookup {
    pub(super) seeker: Seeker,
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
            in_flight: VecDeque::new(),
            references: crate::staging::References::default(),
            is_last_for_leader: false,
            lookups: Vec::new(),
            deletions: Vec::new(),
            last_stable: Offset(-1),
            beginnings: Beginnings::default(),
            traffic: Traffic::default(),
            is_restoring: false,
            gap_end: Offset::ZERO,
            unreported_gap: None,
            mirror: None,
            has_resigned: false,
            handover: None,
            new_until: Mono(0),
        }
    }

    /// A producer's batch stands in the log from `base_offset` on.
    #[inline]
    pub(super) fn note_appended(&mut self, now: Mono, part: &ProducePart, base_offset: Offset) {
        self.traffic.appended(&part.header, part.batch.len());
        if let Some(staged) = &part.staged {
            let batch = (base_offset, (**staged).clone());
            (self.references).add(now, self.replica.high_watermark(), batch);
        }
    }

    /// Clients may have taken another node for the leader until now.
    pub(super) fn take_over(&mut self, now: Mono) {
        self.new_until = now.plus_ms(NEW_LEADER_MS);
    }

    /// Whether it has taken over so lately that it doubts gaps in sequences. [`chronik_messages::setbacks`] says why.
    #[inline]
    pub(super) fn is_new(&self, now: Mono) -> bool {
        now < self.new_until
    }

    /// Whether a request may be waiting for the followers to have the newest batches.
    pub(super) fn awaits_followers(&self) -> bool {
        !self.is_last_for_leader
            || self.parked.iter().next().is_some()
            || !self.deletions.is_empty()
    }

    /// Whether producers and coordinators of transactions may append.
    #[inline]
    pub(super) fn is_open(&self) -> bool {
        !self.is_restoring && !self.has_resigned && !self.has_mirror(LedMirror::is_opening)
    }

    /// Whether the topic has a mirror or a fence of which this holds.
    #[inline]
    pub(super) fn has_mirror(&self, holds: impl FnOnce(&LedMirror) -> bool) -> bool {
        self.mirror.as_deref().is_some_and(holds)
    }

    /// Answers all that waits for records to become durable: that is not to be expected any more.
    pub(super) fn refuse_waiting(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
        self.in_flight.clear();
        self.parked_for_leader.refuse(error, out);
        self.parked.refuse(error, out);
        self.refuse_lookups(error, out);
        if let Some(handover) = &mut self.handover {
            handover.release(out);
        }
        for deletion in self.deletions.drain(..) {
            out.answer(deletion.asker, PartitionAnswer::Failed(error));
        }
    }

    pub(super) fn refuse_lookups(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
        for lookup in self.lookups.drain(..) {
            out.answer(lookup.seeker.asker, PartitionAnswer::Failed(error));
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
    /// The group of requests that they came in.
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

impl Replicas {
    /// Answers the DeleteRecords that no next leader could take back (rule T7), and those that have waited in vain.
    pub(super) fn answer_deletions(&mut self, now: Mono, slot: LogSlot, out: &mut ShardOutputs) {
        if self.led(slot).deletions.is_empty() {
            return;
        }
        let view = Arc::clone(self.view());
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
}

impl Shard {
    /// A log's stable end moved: so may its high watermark, and with it replies and fetches.
    pub(super) fn advance(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        // The log may have been deleted in this step.
        let Some(log) = self.replicas.store.log(slot) else {
            return;
        };
        let (mut stable, log_start) = (log.stable_end(), log.log_start);
        if mutant!(HighWatermarkBeforeDurable) {
            stable = log.log_end;
        }
        if self.metadata.is_in(slot) || self.replicas.is_former(log.partition, slot) {
            return;
        }
        let partition_id = log.partition;
        let has_failed = log.failed.is_some();
        if has_failed {
            self.replicas.note_failure(slot, out);
        }
        self.following
            .note_progress(&self.replicas.store, partition_id);
        self.maintenance.note_written(now, &mut self.replicas, slot);
        if self.coordinators.can_load(slot) {
            self.coordinate(out).load_further(now, slot);
        }
        // Only consumers wait at a follower, and the leader tells it how far they may read.
        let Some(partition) = self.replicas.partition_mut(slot) else {
            return;
        };
        if has_failed {
            return partition.refuse_waiting(ErrorCode::KafkaStorageError, out);
        }
        partition.parked_for_leader.release(stable, log_start, out);
        let is_opening = partition.has_mirror(LedMirror::is_opening);
        if partition.replica.advance(stable) {
            self.show(slot, out);
        }
        self.replicas.note_copied(slot);
        if is_opening {
            self.replicas.finish_opening(now, slot);
        }
        if self.has_followers() {
            let end = self.replicas.held_log(slot).replicable_end();
            let replica = &mut self.replicas.led_mut(slot).replica;
            replica.compare(now.mono, Position { log_start, end });
            self.wake_followers(partition_id, out);
            self.review_handover(now.mono, slot, out);
        }
    }

    /// The high watermark has moved: answers the requests that waited for it.
    pub(super) fn show(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let replicas = &mut self.replicas;
        replicas.report_gap(slot, out);
        let log_start = replicas.held_log(slot).log_start;
        let replica = &replicas.led(slot).replica;
        let high_watermark = replica.high_watermark();
        assert!(
            log_start <= high_watermark,
            "only committed records are deleted"
        );
        if replica.has_followers() {
            replicas.store.set_high_watermark(slot, high_watermark);
        }
        let last_stable = replicas.held_log(slot).last_stable_offset(high_watermark);
        let partition = replicas.led_mut(slot);
        let is_stable_news =
            std::mem::replace(&mut partition.last_stable, last_stable) != last_stable;
        partition.parked.release(high_watermark, log_start, out);
        let (has_lookups, partition) = (!partition.lookups.is_empty(), partition.partition);
        self.reads.note_commit(partition);
        self.pushes.note_commit(partition);
        let deliveries = &mut self.txn.deliveries;
        self.coordinators
            .release_markers(slot, high_watermark, deliveries);
        (self.coordinators).release_orders(slot, high_watermark, replicas, &mut self.state_calls);
        if has_lookups {
            self.lookups.start_due(replicas, slot, out);
        }
        self.reads.wake_consumers(partition, is_stable_news, out);
        self.shares.note_news(partition);
        self.tiering.hurry_schemas(replicas, partition, out);
    }

    /// The log of a replica, led or followed, and the end of what is known to be committed. `None` if it has failed.
    #[must_use]
    pub fn committed_log(&self, partition: TopicPartition) -> Option<(&PartitionLog, Offset)> {
        let slot = self.replicas.slot_of(partition)?;
        let log = self.replicas.held_log(slot);
        let end = self.replicas.committed_end(slot);
        log.failed.is_none().then_some((log, end))
    }

    /// The partitions of a topic that have a replica here.
    pub fn replicas_of(&self, topic_id: TopicId) -> impl Iterator<Item = TopicPartition> {
        self.replicas.of_topic(topic_id)
    }

    /// High watermark of the partition whose log is in `slot`.
    #[must_use]
    pub fn high_watermark(&self, slot: LogSlot) -> Option<Offset> {
        Some(self.replicas.partition_of(slot)?.replica.high_watermark())
    }

    /// The epoch in which this node leads the partition whose log is in `slot`, if it does.
    #[must_use]
    pub fn leader_epoch(&self, slot: LogSlot) -> Option<LeaderEpoch> {
        self.replicas.leader_epoch(slot)
    }

    /// State of every replica, led or followed.
    #[must_use]
    pub fn status(&self) -> Vec<PartitionStatus> {
        let rows = self.replicas.held().map(|(partition, slot)| {
            let topic = self.replicas.view().image.topic(partition.topic_id);
            let log = self.replicas.held_log(slot);
            let attached = self.replicas.view().image.attached_head(partition);
            let end = attached.map(|head| head.end());
            PartitionStatus {
                topic: topic.expect("a replica goes with its topic").name.clone(),
                partition: partition.partition.0,
                log_start: attached.map_or(log.log_start, |head| head.start),
                log_end: end.unwrap_or(log.log_end),
                high_watermark: end.unwrap_or_else(|| self.replicas.committed_end(slot)),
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
