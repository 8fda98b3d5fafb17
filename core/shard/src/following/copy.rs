//! What a follower does with the leader's answer for one partition: it truncates, appends and deletes.

use std::ops::Range;

use bytes::Bytes;
use chronik_model::batch::batches;
use chronik_model::{ErrorCode, LeaderEpoch, Offset, TopicPartition, mutant};
use chronik_protocol::fetch::replica::ReplicaRecords;
use chronik_storage::LogSlot;
use chronik_storage::store::StoreError;

use super::epoch_end;
use super::fetcher::Followed;
use crate::disk::Control;
use crate::replicas::Replicas;
use crate::{Shard, ShardOutputs};

/// No log comes near the end of this range, and no sum within it overflows.
const OFFSETS: Range<i64> = 0..i64::MAX / 2;

impl Shard {
    /// Makes the log more like the leader's.
    ///
    /// # Errors
    /// The log has not taken it. There is a text if the answer itself is wrong.
    pub(super) fn take_records(
        &mut self,
        followed: &mut Followed,
        found: &ReplicaRecords,
        out: &mut ShardOutputs,
    ) -> Result<(), Option<String>> {
        let slot = followed.slot;
        assert!(
            self.replicas.partition_of(slot).is_none(),
            "a leader copies nothing"
        );
        let is_out_of_range = found.error_code == ErrorCode::OffsetOutOfRange.code();
        let is_moved = found.error_code == ErrorCode::OffsetMovedToTieredStorage.code();
        let has_base = !found.records.is_empty()
            && (is_out_of_range || (is_moved && self.replicas.takes_base(slot)));
        let has_failed =
            found.error_code != ErrorCode::None.code() && !is_out_of_range && !has_base;
        // The views of the two nodes differ, or one of them has trouble with its disk.
        if has_failed || self.replicas.store.offline().is_some() {
            return Err(None);
        }
        if !OFFSETS.contains(&found.log_start.0)
            || found.diverging.is_some_and(|(_, end)| end.0 < 0)
        {
            return Err(Some("an offset is impossible".to_owned()));
        }
        if has_base {
            let sender = (followed.leader_epoch, found.log_start);
            self.replicas
                .follow_base(slot, sender, &found.records, out)?;
            self.take_log_start(followed, found);
            return Ok(());
        }
        if is_out_of_range {
            self.replicas.reset_to_log_start(slot, found.log_start, out);
            return Ok(());
        }
        if let Some((epoch, end)) = found.diverging {
            self.replicas.truncate_diverged(slot, epoch, end, out);
            return Ok(());
        }
        // Deleting comes first: it may be what a full disk needs.
        self.take_log_start(followed, found);
        if !found.records.is_empty() {
            if self.is_paused(found.partition) {
                return Err(None);
            }
            let checked = self.replicas.check_copy(slot, &found.records);
            checked.or(Err(None))?;
            self.replicas
                .store
                .expect_appends(slot, found.records.len());
            let copied =
                self.replicas
                    .append_copies(followed, &found.records, found.high_watermark);
            self.replicas.store.end_run();
            copied?;
        }
        let log = self.replicas.held_log(slot);
        let committed = found.high_watermark.min(log.log_end);
        if committed > log.high_watermark() {
            let before = log.last_stable_offset(log.high_watermark());
            self.replicas.store.set_high_watermark(slot, committed);
            let is_stable_news =
                self.replicas.held_log(slot).last_stable_offset(committed) != before;
            self.reads
                .wake_consumers(found.partition, is_stable_news, out);
        }
        if committed < found.high_watermark {
            let behind = (followed.leader_epoch, found.high_watermark);
            self.following.behind.insert(found.partition, behind);
        }
        Ok(())
    }

    fn is_paused(&self, partition: TopicPartition) -> bool {
        self.following.pauses_copies && {
            let view = self.replicas.view();
            let state = view.image.partition(partition);
            state.is_some_and(|it| it.copying().any(|node| node == view.node_id))
        }
    }

    /// Deletes what the leader has deleted. The log may begin there already, but only the journal's answer says that it
    /// will after a crash.
    fn take_log_start(&mut self, followed: &mut Followed, found: &ReplicaRecords) {
        let log = self.replicas.held_log(followed.slot);
        let start = found.log_start.min(log.stable_end());
        if followed.log_start < start {
            (followed.log_start, followed.is_start_durable) = (start, false);
            let start = start.max(log.log_start);
            let token = self.controls.add(Control::FollowLogStart {
                partition: found.partition,
                leader_epoch: followed.leader_epoch,
            });
            let store = &mut self.replicas.store;
            store.delete_records(followed.slot, start, Some(token));
        }
    }
}

impl Replicas {
    /// The store keeps large batches in the memory that they came in, and counts only their own bytes. So they get memory of
    /// their own, unless they are nearly all of an answer of `answer_bytes`.
    pub(super) fn detach_kept(&self, found: &mut [ReplicaRecords], answer_bytes: usize) {
        let kept_bytes = |it: &ReplicaRecords| {
            let slot = self.slot_of(it.partition);
            slot.map_or(0, |slot| self.store.kept_bytes(slot, &it.records))
        };
        let kept = found.iter().map(kept_bytes).sum();
        if (1..answer_bytes / 8 * 7).contains(&kept) && !mutant!(KeptBatchHoldsAnswer) {
            for part in found.iter_mut().filter(|it| kept_bytes(it) > 0) {
                part.records = Bytes::copy_from_slice(&part.records);
            }
        }
    }

    /// A follower takes from the reserve of its disk what its leader would: what coordinators have written (rule J9).
    fn check_copy(&self, slot: LogSlot, records: &[u8]) -> Result<(), StoreError> {
        self.store.check_writable(slot).or_else(|error| {
            let is_of_coordinator = self.is_internal(slot)
                || batches(records).all(|it| it.is_ok_and(|it| it.header().is_control()));
            match is_of_coordinator {
                true => self.store.check_writable_by_coordinator(slot),
                false => Err(error),
            }
        })
    }

    /// Appends batches with the leader's offsets, epochs and times. It has committed what lies below `committed`.
    fn append_copies(
        &mut self,
        followed: &mut Followed,
        records: &Bytes,
        committed: Offset,
    ) -> Result<(), String> {
        let (slot, leader_epoch) = (followed.slot, followed.leader_epoch);
        for batch in batches(records) {
            let batch = batch.map_err(|error| error.to_string())?;
            batch.check_crc().map_err(|error| error.to_string())?;
            let header = batch.header();
            let log = self.held_log(slot);
            let base = header.base_offset();
            // A later epoch may begin at the end, if a crash has taken its batches.
            let least = log.epochs.of_offset(Offset(log.log_end.0 - 1));
            // The checksum covers neither the epoch nor the offset.
            if !(least.unwrap_or(LeaderEpoch::NONE)..=leader_epoch).contains(&header.leader_epoch())
            {
                return Err(format!(
                    "the batch at offset {base} has an impossible leader epoch"
                ));
            }
            if !OFFSETS.contains(&base.0) || header.last_offset() < base {
                return Err(format!("a batch has the impossible offset {base}"));
            }
            if base < log.log_end {
                // DeleteRecords may put the log start inside a batch. An empty copy takes that batch whole.
                let holds_start =
                    log.log_start == log.log_end && header.last_offset() >= log.log_end;
                if !holds_start {
                    return Err(format!("offset {base} comes in place of {}", log.log_end));
                }
                self.store.reset(slot, base, None);
                followed.log_start = Offset::ZERO;
            }
            self.store
                .append_fetched(slot, header, batch.bytes(), records, committed);
            assert_eq!(
                self.held_log(slot).log_end,
                header.last_offset().next(),
                "a copy has the offsets of its leader"
            );
        }
        Ok(())
    }

    /// This log went another way than the leader's: the records that the leader does not have go (rule T3). The leader's
    /// `epoch` ends at `leader_end`.
    fn truncate_diverged(
        &mut self,
        slot: LogSlot,
        epoch: LeaderEpoch,
        leader_end: Offset,
        out: &mut ShardOutputs,
    ) {
        let log = self.held_log(slot);
        let end = leader_end.min(epoch_end(log, epoch).1);
        out.notes.push(format!(
            "{}: cut from offset {} to {end}, where its leader went another way",
            log.directory, log.log_end
        ));
        self.store.truncate(slot, end, None);
        assert!(
            self.held_log(slot).log_end <= end,
            "a truncation takes effect at once"
        );
    }

    /// The leader has deleted what comes next here: the copy goes on where the leader's log begins (rule T6).
    fn reset_to_log_start(&mut self, slot: LogSlot, log_start: Offset, out: &mut ShardOutputs) {
        out.notes.push(format!(
            "{}: begins anew at offset {log_start}, as its leader has nothing before that",
            self.held_log(slot).directory
        ));
        self.store.reset(slot, log_start, None);
    }
}

#[cfg(test)]
mod tests {
    use chronik_controller::{ControllerRequest, Reassign};
    use chronik_messages::log_config;
    use chronik_model::batch::{BatchBuilder, BatchSpec};
    use chronik_model::config::TopicConfig;
    use chronik_model::{LogId, NodeId, Now, PartitionIndex, TopicId};
    use chronik_storage::checkpoint::Vote;
    use chronik_storage::log::PartitionLog;
    use chronik_test_cluster::Cluster;

    use super::*;
    use crate::ShardConfig;
    use crate::testing::{empty_shard, whole_view};

    const PARTITION: TopicPartition = TopicPartition {
        topic_id: TopicId([1; 16]),
        partition: PartitionIndex(0),
    };

    /// A follower in epoch 6. A crash has taken all that it had, which began in epoch 5.
    fn follower() -> (Shard, Followed) {
        let config = ShardConfig {
            next_log_id: 2,
            ..crate::testing::config()
        };
        let mut shard = Shard::new(
            config,
            chronik_memory::Memory::unlimited(),
            Vec::new(),
            Vote::default(),
        );
        let mut log = PartitionLog::new(
            LogId(1),
            PARTITION,
            "t".into(),
            log_config(&TopicConfig::default()),
        );
        log.epochs.assign(LeaderEpoch(5), Offset::ZERO);
        let followed = Followed::new(shard.replicas.store.adopt(log), LeaderEpoch(6));
        (shard, followed)
    }

    fn batch(offset: i64, epoch: i32) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(offset),
            leader_epoch: LeaderEpoch(epoch),
            ..BatchSpec::default()
        });
        builder.append(0, None, None, &[]).unwrap();
        builder.finish().unwrap()
    }

    /// Whether a follower takes batches of these epochs.
    fn copies(epochs: &[i32]) -> bool {
        let (mut shard, mut followed) = follower();
        (0..).zip(epochs).all(|(offset, epoch)| {
            let batch = Bytes::from(batch(offset, *epoch));
            shard
                .replicas
                .append_copies(&mut followed, &batch, Offset::ZERO)
                .is_ok()
        })
    }

    /// The end of a follower with batches of epoch 2 at 0, 5 and 9, once it has heard what its leader has of that epoch.
    fn end_after_cut(leader: Range<i64>) -> i64 {
        let (mut shard, mut followed) = follower();
        let records = Bytes::from([0, 5, 9].map(|offset| batch(offset, 2)).concat());
        let replicas = &mut shard.replicas;
        replicas
            .append_copies(&mut followed, &records, Offset::ZERO)
            .unwrap();
        replicas.store.end_run();
        let found = ReplicaRecords {
            partition: PARTITION,
            error_code: 0,
            high_watermark: Offset(leader.end),
            log_start: Offset(leader.start),
            diverging: Some((LeaderEpoch(2), Offset(leader.end))),
            records: Bytes::new(),
        };
        let out = &mut ShardOutputs::default();
        shard.take_records(&mut followed, &found, out).unwrap();
        shard.replicas.held_log(followed.slot).log_end.0
    }

    /// Which parts of an answer get memory of their own. Each has one batch of so many kB, and 100 kB bypass the journal.
    fn detached(sizes_kb: &[usize]) -> Vec<bool> {
        let (mut cluster, mut shard) = (Cluster::new(&[]), empty_shard());
        cluster.create_on("t", &vec![&[2, 1][..]; sizes_kb.len()], &[]);
        let out = &mut ShardOutputs::default();
        shard.step(Now::default(), whole_view(&cluster.view), out);
        shard.replicas.store.set_journal_load(
            chronik_storage::journal::JournalLoad::with_threshold(100_000),
        );
        let part = |(partition, kb): (TopicPartition, &usize)| {
            let (mut builder, value) =
                (BatchBuilder::new(BatchSpec::default()), vec![7; kb * 1000]);
            builder.append(0, None, Some(&value), &[]).unwrap();
            ReplicaRecords {
                partition,
                error_code: 0,
                high_watermark: Offset::ZERO,
                log_start: Offset::ZERO,
                diverging: None,
                records: builder.finish().unwrap().into(),
            }
        };
        let partitions = cluster.view.partitions().map(|it| it.1);
        let mut found = Vec::from_iter(partitions.zip(sizes_kb).map(part));
        let sent = Vec::from_iter(found.iter().map(|it| it.records.clone()));
        let answer_bytes = sent.iter().map(Bytes::len).sum();
        shard.replicas.detach_kept(&mut found, answer_bytes);
        assert!(found.iter().map(|it| &it.records).eq(&sent));
        sent.iter().map(Bytes::is_unique).collect()
    }

    #[test]
    fn large_batches_keep_their_answer_in_memory_only_if_they_are_nearly_all_of_it() {
        assert_eq!(detached(&[100]), [false]);
        assert_eq!(detached(&[100, 100, 25]), [false; 3]);
        assert_eq!(detached(&[100, 100, 30]), [true, true, false]);
        // The journal makes its own copy of these 90 kB.
        assert_eq!(detached(&[100, 90]), [true, false]);
    }
    chronik_model::killed_by!(
        KeptBatchHoldsAnswer,
        large_batches_keep_their_answer_in_memory_only_if_they_are_nearly_all_of_it
    );

    /// The end of a log with one record once a new leader epoch begins. Its replica is being added, or else in sync.
    fn end_in_next_epoch(policy: &str, is_added: bool) -> i64 {
        let (mut cluster, mut shard) = (Cluster::with_failover(), empty_shard());
        let replicas: &[i32] = if is_added { &[2] } else { &[2, 1] };
        let topic_id = cluster.create_on("t", &[replicas], &[("cleanup.policy", policy)]);
        let partition = crate::testing::first_partition(topic_id);
        cluster.send(ControllerRequest::Reassign(Reassign {
            partitions: vec![(partition, Some(vec![NodeId(2), NodeId(1)]))],
            may_change_factor: true,
            throttle: None,
        }));
        let out = &mut ShardOutputs::default();
        shard.step(Now::default(), whole_view(&cluster.view), out);
        let slot = shard.replicas.slot_of(partition).unwrap();
        let mut followed = Followed::new(slot, LeaderEpoch(0));
        let records = Bytes::from(batch(0, 0));
        shard
            .replicas
            .append_copies(&mut followed, &records, Offset::ZERO)
            .unwrap();
        shard.replicas.store.end_run();
        shard.step(Now::default(), whole_view(&cluster.view), out);
        assert_eq!(shard.replicas.held_log(slot).log_end, Offset(1));
        shard.replicas.note_followed(partition, LeaderEpoch::NONE);
        shard.step(Now::default(), whole_view(&cluster.view), out);
        let slot = shard.replicas.slot_of(partition).unwrap();
        shard.replicas.held_log(slot).log_end.0
    }

    #[test]
    fn j23_a_compacted_log_that_was_never_in_sync_is_copied_from_one_leader() {
        assert_eq!(end_in_next_epoch("compact", true), 0);
        assert_eq!(end_in_next_epoch("compact", false), 1);
        assert_eq!(end_in_next_epoch("delete", true), 1);
    }
    chronik_model::killed_by!(
        NewReplicaKeepsLog,
        j23_a_compacted_log_that_was_never_in_sync_is_copied_from_one_leader
    );

    #[test]
    fn a_cut_among_uncommitted_gaps_keeps_what_the_leader_has() {
        assert_eq!(end_after_cut(0..6), 6);
        // A mirror's leader may have a batch that the source had compacted away when this log was written.
        assert_eq!(end_after_cut(0..8), 6);
        // An empty log may start in a gap.
        assert_eq!(end_after_cut(7..7), 6);
    }

    #[test]
    fn only_epochs_that_have_batches_bound_the_next_one() {
        assert!(copies(&[4, 4, 5, 6]));
        assert!(!copies(&[4, 3]));
        assert!(!copies(&[7]));
    }
}
