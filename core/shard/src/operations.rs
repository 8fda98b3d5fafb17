//! What is asked of one partition beside produce and fetch: its offsets, epochs, size and producers,
//! and to forget records.

use chronik_messages::{Asker, PartitionAnswer, PartitionOp, error_code};
use chronik_model::{ErrorCode, LeaderEpoch, Now, Offset, TopicPartition, mutant};
use chronik_storage::disk::DiskError;
use chronik_storage::log::PartitionLog;
use chronik_storage::select::TimestampHit;
use chronik_storage::store::OnDisk;
use chronik_storage::{LogSlot, LogStore};
use rustc_hash::FxHashMap;

use super::disk::Control;
use super::disk_waits::{DiskWait, Verdict, ended};
use super::features::TierContext;
use super::following::epoch_end;
use super::mirror::LedMirror;
use super::partition::{ParkedDeletion, ParkedLookup, check_epoch};
use super::replicas::Replicas;
use super::shares::key_of;
use super::tiering::{Across, OffsetQuery, Tiering};
use super::{Shard, ShardOutputs};

/// ListOffsets' names for special places (KIP-734, KIP-405, KIP-1005).
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const MAX_TIMESTAMP: i64 = -3;
pub(super) const EARLIEST_LOCAL: i64 = -4;
pub(super) const LATEST_TIERED: i64 = -5;
pub(super) const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Lookups by time that are on their way to the disk.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    waiting: FxHashMap<u64, Seeker>,
    next: u64,
}

/// Who looks for an offset.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seeker {
    pub(super) asker: Asker,
    pub(super) wait: DiskWait,
    /// Set for a partition with a head.
    pub(super) across: Option<Across>,
}

impl Seeker {
    /// The end of what it may see.
    fn end(&self, log: &PartitionLog, high_watermark: Offset, is_committed: bool) -> Offset {
        if !is_committed {
            return high_watermark;
        }
        let stable = log.last_stable_offset(high_watermark);
        let uploaded = self.across.map(|it| it.bucket_end.min(high_watermark));
        uploaded.map_or(stable, |end| end.max(stable))
    }

    fn answer(&self, replicas: &Replicas, hit: Option<TimestampHit>) -> PartitionAnswer {
        match self.across {
            Some(across) => across.answer(replicas, hit),
            None => answer_of(hit),
        }
    }
}

pub(super) const NOTHING: PartitionAnswer = PartitionAnswer::Offset {
    offset: Offset(-1),
    timestamp_ms: -1,
    leader_epoch: LeaderEpoch::NONE,
};

impl Shard {
    pub(super) fn operate(
        &mut self,
        now: Now,
        asker: Asker,
        partition: TopicPartition,
        op: PartitionOp,
        out: &mut ShardOutputs,
    ) {
        let attached = |it: &mut Tiering, cx: &mut TierContext<'_>| {
            it.operate_attached(asker, partition, &op, cx)
        };
        if self.replicas.is_attached(partition) && self.with_tiering(now, out, attached) {
            return;
        }
        if let PartitionOp::WriteMarker(sent) = &op {
            return self.write_marker(now, asker, partition, sent, out);
        }
        let slot = self.replicas.slot_for(partition, &op);
        let answer = slot.and_then(|slot| match op {
            PartitionOp::ListOffset {
                timestamp,
                is_committed,
                current_leader_epoch,
                timeout_ms,
            } => {
                let current = self.replicas.led(slot).replica.leader_epoch();
                check_epoch(current_leader_epoch, current)?;
                let query = OffsetQuery {
                    asker,
                    timestamp,
                    is_committed,
                    timeout_ms,
                };
                self.list_offset(now, slot, query, out)
            }
            PartitionOp::DeleteRecords { before } => {
                self.delete_records(now, asker, slot, before, out)
            }
            PartitionOp::EpochEnd {
                epoch,
                current_leader_epoch,
            } => self.replicas.epoch_end(slot, epoch, current_leader_epoch),
            PartitionOp::Size => self.replicas.size(slot),
            PartitionOp::DescribeShare(group, stored_start) => {
                let (key, shares) = (key_of(&group, partition), &self.shares);
                let described = shares.describe(now.mono, &self.replicas, &key, stored_start);
                described.map(Some)
            }
            PartitionOp::ChangeShare(change) => {
                let taken = self.with_shares(now, out, |it, cx| {
                    it.change_records(asker, partition, *change, cx)
                });
                taken.map(|()| None)
            }
            PartitionOp::Producers => self.replicas.producers(slot),
            PartitionOp::WriteMarker(_) => panic!("a marker finds its partition by itself"),
            PartitionOp::Restore(batches) => self.replicas.restore(asker, slot, &batches),
            PartitionOp::Mirror(append) => self.append_mirrored(now, asker, slot, &append, out),
            PartitionOp::Ends => {
                let ends = self.replicas.ends(slot)?;
                Ok(Some(PartitionAnswer::Ends(Box::new(ends))))
            }
            PartitionOp::Registry(append) => {
                self.replicas.keep_registry(asker, slot, append.as_deref())
            }
            PartitionOp::PreviewRetention(retention) => {
                let (maintenance, replicas) = (&mut self.maintenance, &self.replicas);
                let preview = maintenance.preview_retention(now, replicas, slot, *retention, out);
                Ok(Some(preview))
            }
        });
        if let Some(answer) = answer.transpose() {
            out.answer(asker, answer.unwrap_or_else(PartitionAnswer::Failed));
        }
    }

    fn list_offset(
        &mut self,
        now: Now,
        slot: LogSlot,
        query: OffsetQuery,
        out: &mut ShardOutputs,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let replicas = &mut self.replicas;
        let (partition, since) = (replicas.led(slot).partition, now.mono);
        if let Some(head) = replicas.head(partition) {
            return self.with_tiering(now, out, |it, cx| it.list_offset(slot, &head, query, cx));
        }
        let seeker = Seeker {
            asker: query.asker,
            wait: DiskWait { partition, since },
            across: None,
        };
        self.lookups
            .list_offset(replicas, seeker, slot, query.timestamp, query.is_committed)
    }

    fn delete_records(
        &mut self,
        now: Now,
        asker: Asker,
        slot: LogSlot,
        before: Offset,
        out: &mut ShardOutputs,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let partition = self.replicas.led(slot);
        if partition.has_mirror(LedMirror::may_lag) {
            return Err(ErrorCode::PolicyViolation);
        }
        let high_watermark = partition.replica.high_watermark();
        // A stale high watermark catches up soon. Below min ISR it does not, and full disks may be why.
        let is_worth_waiting = partition.replica.has_min_isr() || before > high_watermark;
        if !partition.replica.is_caught_up() && is_worth_waiting {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        let before = if before.0 == -1 {
            high_watermark
        } else {
            before
        };
        let log_start = self.replicas.online(slot)?.log_start;
        if before > high_watermark || before.0 < 0 {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let partition = partition.partition;
        if self.tiering.has(partition) {
            self.with_tiering(now, out, |it, cx| {
                it.delete_records(asker, partition, before, cx)
            });
            return Ok(None);
        }
        if mutant!(DeleteRecordsAnsweredEarly) {
            self.replicas.store.delete_records(slot, before, None);
            return Ok(Some(PartitionAnswer::LogStart(before)));
        }
        // Where the log begins so far is known here, and may not be on disk yet: it is written again.
        let start = before.max(log_start);
        let since = now.mono;
        let token = self.controls.add(Control::DeleteRecords {
            asker: Some(asker),
            wait: DiskWait { partition, since },
            start,
        });
        self.replicas.store.delete_records(slot, start, Some(token));
        Ok(None)
    }

    /// The leader's journal has the log start of a DeleteRecords. The answer waits for the followers.
    pub(super) fn log_start_is_durable(
        &mut self,
        now: Now,
        asker: Option<Asker>,
        partition: TopicPartition,
        start: Offset,
        out: &mut ShardOutputs,
    ) {
        let Some(slot) = self.replicas.led_slot(partition) else {
            return assert!(asker.is_none(), "the end of a leadership ends its waits");
        };
        let since = now.mono;
        let deletion = asker.map(|asker| ParkedDeletion {
            asker,
            start,
            since,
        });
        self.replicas.led_mut(slot).deletions.extend(deletion);
        self.replicas.answer_deletions(now.mono, slot, out);
        self.maintenance.remove_emptied(&mut self.replicas, slot);
        self.wake_followers(partition, out);
    }
}

impl Lookups {
    pub(super) fn list_offset(
        &mut self,
        replicas: &mut Replicas,
        seeker: Seeker,
        slot: LogSlot,
        timestamp: i64,
        is_committed: bool,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let partition = replicas.led(slot);
        let (current, high_watermark) = (
            partition.replica.leader_epoch(),
            partition.replica.high_watermark(),
        );
        let is_caught_up = partition.replica.is_caught_up();
        let log = replicas.held_log(slot);
        if log.failed.is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        // While the log is reread, its last stable offset is lower than consumers have seen it.
        let is_caught_up = is_caught_up && (!is_committed || log.knows_transactions());
        let end = seeker.end(log, high_watermark, is_committed);
        let place = |offset: Offset, leader_epoch| {
            Ok(Some(PartitionAnswer::Offset {
                offset,
                timestamp_ms: -1,
                leader_epoch,
            }))
        };
        match timestamp {
            // The high watermark may lie before what consumers have seen in the epoch before.
            LATEST | MAX_TIMESTAMP | 0.. if !is_caught_up => Err(ErrorCode::OffsetNotAvailable),
            LATEST => place(end, current),
            EARLIEST | EARLIEST_LOCAL => place(
                log.log_start,
                log.epochs.of_offset(log.log_start).unwrap_or(current),
            ),
            // The bucket has nothing of this partition.
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD => Ok(Some(NOTHING)),
            MAX_TIMESTAMP => {
                let (newest, bound) = (log.newest(), log.log_end);
                let is_stuck =
                    replicas.store.offline().is_some() || replicas.store.is_out_of_space();
                if bound <= high_watermark || end < high_watermark || is_stuck {
                    return Ok(self.find(replicas, seeker, |store, lookup| {
                        store.find_newest(slot, newest, end, lookup)
                    }));
                }
                // It may be that of a record which nobody may see yet.
                if let Some(partition) = replicas.partition_mut(slot) {
                    partition.lookups.push(ParkedLookup {
                        seeker,
                        newest,
                        bound,
                        is_committed,
                    });
                }
                Ok(None)
            }
            time if time >= 0 => Ok(self.find(replicas, seeker, |store, lookup| {
                store.find_timestamp(slot, time, end, lookup)
            })),
            _ => Err(ErrorCode::InvalidRequest),
        }
    }

    /// Nobody knows when there is space for the records that lookups wait for: they go without.
    pub(super) fn release(&mut self, replicas: &mut Replicas, out: &mut ShardOutputs) {
        for (_, slot) in replicas.led_slots() {
            let partition = replicas.led_mut(slot);
            let bound = partition.replica.high_watermark();
            for parked in std::mem::take(&mut partition.lookups) {
                self.start(replicas, ParkedLookup { bound, ..parked }, slot, out);
            }
        }
    }

    /// Starts the lookups of a partition whose bound the high watermark has reached.
    #[cold]
    pub(super) fn start_due(
        &mut self,
        replicas: &mut Replicas,
        slot: LogSlot,
        out: &mut ShardOutputs,
    ) {
        let led = replicas.led_mut(slot);
        let high_watermark = led.replica.high_watermark();
        let due = led.lookups.extract_if(.., |it| it.bound <= high_watermark);
        for parked in due.collect::<Vec<_>>() {
            self.start(replicas, parked, slot, out);
        }
    }

    /// Starts a lookup that has waited.
    fn start(
        &mut self,
        replicas: &mut Replicas,
        parked: ParkedLookup,
        slot: LogSlot,
        out: &mut ShardOutputs,
    ) {
        let ParkedLookup {
            seeker,
            newest,
            bound,
            is_committed,
        } = parked;
        let high_watermark = replicas.led(slot).replica.high_watermark();
        let log = replicas.held_log(slot);
        let bound = bound.min(seeker.end(log, high_watermark, is_committed));
        let found = self.find(replicas, seeker, |store, lookup| {
            store.find_newest(slot, newest, bound, lookup)
        });
        if let Some(answer) = found {
            out.answer(seeker.asker, answer);
        }
    }

    fn find(
        &mut self,
        replicas: &mut Replicas,
        seeker: Seeker,
        find: impl FnOnce(&mut LogStore, u64) -> Result<Option<TimestampHit>, OnDisk>,
    ) -> Option<PartitionAnswer> {
        let lookup = self.next;
        self.next += 1;
        match find(&mut replicas.store, lookup) {
            Ok(hit) => Some(seeker.answer(replicas, hit)),
            Err(OnDisk) => {
                self.waiting.insert(lookup, seeker);
                None
            }
        }
    }

    pub(super) fn disk_waits(&self) -> impl Iterator<Item = DiskWait> {
        self.waiting.values().map(|it| it.wait)
    }

    pub(super) fn end_disk_waits(&mut self, verdict: Verdict<'_>, out: &mut ShardOutputs) {
        let waits = self.waiting.iter().map(|(key, it)| (*key, it.wait));
        for (lookup, error) in ended(waits, verdict) {
            let seeker = self.waiting.remove(&lookup).expect("it waits");
            out.answer(seeker.asker, PartitionAnswer::Failed(error));
        }
    }

    /// A lookup by time came back from disk. Its request may have been answered without it.
    pub(super) fn done(
        &mut self,
        replicas: &Replicas,
        lookup: u64,
        result: Result<Option<TimestampHit>, DiskError>,
        out: &mut ShardOutputs,
    ) {
        let Some(seeker) = self.waiting.remove(&lookup) else {
            return;
        };
        let answer = match result {
            Ok(hit) => seeker.answer(replicas, hit),
            Err(error) => {
                out.warnings.push(format!("list offsets: {error}"));
                PartitionAnswer::Failed(error_code::of_disk(&error))
            }
        };
        out.answer(seeker.asker, answer);
    }
}

impl Replicas {
    /// The log of a partition, if this node answers `op` for it.
    fn slot_for(&self, partition: TopicPartition, op: &PartitionOp) -> Result<LogSlot, ErrorCode> {
        // Followers tell their size, too.
        let slot = if *op == PartitionOp::Size {
            self.slot_of(partition)
        } else {
            self.led_slot(partition)
        };
        let is_of_consumer = matches!(
            op,
            PartitionOp::ListOffset { .. } | PartitionOp::EpochEnd { .. }
        );
        // The log of a leader that has resigned may go on elsewhere (rule L3).
        let needs_end = matches!(op, PartitionOp::ListOffset { timestamp, .. } if !matches!(*timestamp, EARLIEST | EARLIEST_LOCAL));
        let slot = slot.filter(|slot| !(is_of_consumer && self.led(*slot).is_restoring));
        let slot = slot.filter(|slot| !(needs_end && self.led(*slot).has_resigned));
        slot.ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Kafka's leader knows its own epoch from the moment it leads: it starts at the end of what was
    /// there before. Here an epoch is in the log from its first record on.
    fn epoch_end(
        &self,
        slot: LogSlot,
        epoch: LeaderEpoch,
        stated_epoch: LeaderEpoch,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let partition = self.led(slot);
        let current = partition.replica.leader_epoch();
        check_epoch(stated_epoch, current)?;
        let log = self.online(slot)?;
        let found = if epoch.0 < 0 || epoch > current {
            None
        } else if epoch == current {
            Some((epoch, log.log_end))
        } else {
            Some(epoch_end(log, epoch))
        };
        Ok(Some(PartitionAnswer::EpochEnd(found)))
    }

    /// Damage to one log is no failure of the directory, which is what an error here stands for.
    fn size(&self, slot: LogSlot) -> Result<Option<PartitionAnswer>, ErrorCode> {
        if self.store.offline().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let log = self.held_log(slot);
        let bytes = log.segments.iter().map(|segment| segment.bytes).sum();
        Ok(Some(PartitionAnswer::Size(bytes)))
    }

    fn producers(&self, slot: LogSlot) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let producers = self.online(slot)?.describe_producers();
        Ok(Some(PartitionAnswer::Producers(producers)))
    }

    /// A log that can be believed.
    pub(super) fn online(&self, slot: LogSlot) -> Result<&PartitionLog, ErrorCode> {
        let log = self.held_log(slot);
        if log.failed.is_some() || self.store.offline().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok(log)
    }
}

pub(super) fn answer_of(hit: Option<TimestampHit>) -> PartitionAnswer {
    hit.map_or(NOTHING, |hit| PartitionAnswer::Offset {
        offset: hit.offset,
        timestamp_ms: hit.timestamp_ms,
        leader_epoch: hit.leader_epoch,
    })
}
