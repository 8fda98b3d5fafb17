//! A leader whose topic comes from a backup: it takes batches as a follower does, and serves no client until the end.
//!
//! Every leader of a restore is handed the same bytes for the same offsets. So each replica is a prefix of one log, and
//! followers compare epochs with their leader as always. The leader's own epoch enters the log with the first produce.

use chronik_controller::TopicImage;
use chronik_messages::{Asker, PartitionAnswer, RestoredBatches, error_code};
use chronik_model::batch::{BatchView, batches};
use chronik_model::{ErrorCode, mutant};
use chronik_storage::LogSlot;

use super::following::epoch_end;
use super::parked::{Parked, ParkedAnswer};
use super::replicas::Replicas;

impl Replicas {
    /// Tells a partition that this node leads how far the restore of its topic is, if it had one.
    pub(super) fn note_restore(&mut self, topic: &TopicImage, slot: LogSlot) {
        let Some(restore) = topic.restore else {
            return;
        };
        self.led_mut(slot).is_restoring = !restore.is_finished;
        if restore.is_finished {
            // A producer of this cluster may have the id of a restored one. Its batches would look like duplicates.
            let (_, end) = epoch_end(self.held_log(slot), restore.newest_epoch);
            self.store.forget_producers(slot, end);
        }
    }

    /// Appends checked batches if they continue the log. The answer is the log end, and waits for the high watermark.
    pub(super) fn restore(
        &mut self,
        asker: Asker,
        slot: LogSlot,
        restored: &RestoredBatches,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let led = self.led(slot);
        if !led.is_restoring {
            return Err(ErrorCode::InvalidRequest);
        }
        if led.has_resigned {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if !led.replica.has_min_isr() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if self.spares_disk(led.partition) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let writable = self.store.check_writable(slot);
        writable.map_err(|error| error_code::of_store(&error))?;
        let log = self.held_log(slot);
        if log.log_start == log.log_end && log.log_end < restored.begin {
            self.store.reset(slot, restored.begin, None);
            self.led_mut(slot).replica.begin_at(restored.begin);
        }
        if self.held_log(slot).log_end == restored.at {
            if !self.take_allowance(self.led(slot).partition, restored.records.len()) {
                return Err(ErrorCode::PolicyViolation);
            }
            self.append_restored(slot, &restored.records)?;
        }
        let until = self.held_log(slot).log_end;
        let answer = PartitionAnswer::LogEnd(until);
        let led = self.led_mut(slot);
        if until <= led.replica.high_watermark() || mutant!(RestoreAnsweredEarly) {
            return Ok(Some(answer));
        }
        led.parked.park(Parked::Answer(ParkedAnswer {
            asker,
            answer,
            until,
            deadline: None,
        }));
        Ok(None)
    }

    fn append_restored(&mut self, slot: LogSlot, records: &[u8]) -> Result<(), ErrorCode> {
        let checked = batches(records).map(|batch| batch.expect("the frontend has checked them"));
        let mut checked = checked.peekable();
        let first_epoch = checked.peek().map(|batch| batch.header().leader_epoch());
        if first_epoch.is_some() && first_epoch < self.held_log(slot).epochs.latest() {
            return Err(ErrorCode::InvalidRecord);
        }
        self.append_foreign(slot, checked);
        Ok(())
    }

    /// Appends batches that keep their offsets and epochs, as a follower would.
    pub(super) fn append_foreign<'a>(
        &mut self,
        slot: LogSlot,
        copies: impl Iterator<Item = BatchView<'a>>,
    ) {
        // The log keeps the state of every batch and transaction above this, in case they are cut.
        let committed = self.led(slot).replica.high_watermark();
        self.store.set_high_watermark(slot, committed);
        for batch in copies {
            self.store.append_copy(slot, batch.header(), batch.bytes());
        }
        self.store.end_run();
        if !self.led(slot).replica.has_followers() {
            self.store.clear_high_watermark(slot);
        }
    }
}
