//! Replication: followers append copies, and read the frames that the leader's journal is writing.

use chronik_model::Offset;
use chronik_model::batch::BatchHeader;

use super::{LogStore, goes_past_journal};
use crate::journal::frame::WritingFrame;
use crate::log::LogSlot;
use crate::log::placement::NewBatch;

impl LogStore {
    /// Appends a batch of the leader as it is, with its offsets and epoch. The caller has checked its CRC. It may begin behind
    /// the log end, where the leader has compacted. [`LogStore::end_run`] follows the last batch, as after [`LogStore::append`].
    ///
    /// # Panics
    /// The batch begins below the log end, or the slot has no log.
    pub fn append_copy(&mut self, slot: LogSlot, header: &BatchHeader, batch: &[u8]) {
        assert_eq!(
            header.size_bytes(),
            batch.len(),
            "a copy is one whole batch"
        );
        self.ensure_open(slot);
        let limits = self.limits;
        let log = self.held_mut(slot);
        log.high_watermark.get_or_insert(Offset::ZERO);
        let past_journal = goes_past_journal(log, &limits, batch);
        let placement = log.place(&NewBatch::stored(header));
        if header.is_transactional() {
            log.note_transactional(batch, header.leader_epoch(), None);
        }
        log.invariants();
        let log_id = log.log_id;
        self.copy_in((slot, log_id), placement, batch, past_journal);
    }

    /// Forgets what producers have written below `start`. Nothing is written: a start may know it again.
    pub fn forget_producers(&mut self, slot: LogSlot, start: Offset) {
        self.held_mut(slot).producers.forget_before(start, |_| true);
    }

    /// Sets the high watermark of a log that has other replicas. Producer state is kept for any truncation above it.
    /// Nothing is written: the next checkpoint has the value.
    pub fn set_high_watermark(&mut self, slot: LogSlot, high_watermark: Offset) {
        self.held_mut(slot).high_watermark = Some(high_watermark);
    }

    /// The log is the only replica now: nothing that is durable will be truncated.
    pub fn clear_high_watermark(&mut self, slot: LogSlot) {
        self.held_mut(slot).high_watermark = None;
    }

    /// The journal begins to write a frame of this store. Its batches can be read up to each log's
    /// [replicable end](crate::log::PartitionLog::replicable_end). This call is optional, and precedes the frame's
    /// [`LogStore::committed`].
    pub fn writing(&mut self, frame: &WritingFrame) {
        for entry in &frame.entries {
            let bytes = frame.bytes.slice(entry.range.clone());
            // The log may have been deleted or truncated since the append.
            if let Some(log) = self.same_log(entry.slot, entry.log_id)
                && let Some(run) = log.surviving_run(entry.placement, bytes)
                && log.tail.push_writing(run, log.written_end())
                && self.advanced.last() != Some(&entry.slot)
            {
                self.advanced.push(entry.slot);
            }
        }
    }
}
