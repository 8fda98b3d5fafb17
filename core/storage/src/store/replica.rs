//! Replication: followers append copies, and read the frames that the leader's journal is writing.

use bytes::Bytes;
use chronik_model::batch::{BatchHeader, batches};
use chronik_model::{LogId, Offset, ProducerId};

use super::{LogStore, goes_past_journal};
use crate::journal::frame::WritingFrame;
use crate::log::placement::{NewBatch, Placement};
use crate::log::{LogSlot, Mode};

/// Smaller batches are copied together, so that the tail has few runs.
const MIN_SHARED_BYTES: u64 = 48 << 10;

impl LogStore {
    /// Appends a batch of the leader as it is, with its offsets and epoch. The caller has checked its CRC. It may begin behind
    /// the log end, where the leader has compacted. [`LogStore::end_run`] follows the last batch, as after [`LogStore::append`].
    ///
    /// # Panics
    /// The batch begins below the log end, or the slot has no log.
    pub fn append_copy(&mut self, slot: LogSlot, header: &BatchHeader, batch: &[u8]) {
        let (log_id, placement, past_journal) = self.place_copy(slot, header, batch, false);
        self.copy_in(slot, log_id, placement, batch, past_journal);
    }

    /// The same for a batch within a leader's `answer`. A large one that goes past the journal stays in that memory, and
    /// keeps all of it alive. The leader has committed what lies below `committed`.
    pub fn append_fetched(
        &mut self,
        slot: LogSlot,
        header: &BatchHeader,
        batch: &[u8],
        answer: &Bytes,
        committed: Offset,
    ) {
        let is_of_past = header.last_offset() < committed;
        let (log_id, placement, past_journal) = self.place_copy(slot, header, batch, is_of_past);
        self.held_mut(slot).audience.note_copy();
        let bytes = batch.len() as u64;
        if past_journal && self.is_large(batch) {
            self.end_run();
            self.space.promise(bytes);
            self.push_run((slot, log_id), placement, answer.slice_ref(batch));
        } else {
            self.copy_in(slot, log_id, placement, batch, past_journal);
        }
    }

    /// About how many bytes of these batches [`LogStore::append_fetched`] would keep where they are.
    #[must_use]
    pub fn kept_bytes(&self, slot: LogSlot, records: &[u8]) -> usize {
        let log = self.held(slot);
        let is_much = records.len() as u64 >= self.limits.bulk_bytes;
        if log.mode == Mode::Journaled && log.bulk.is_none() && !is_much {
            return 0;
        }
        let all = batches(records).map_while(Result::ok);
        all.filter(|it| self.is_large(it.bytes()))
            .map(|it| it.bytes().len())
            .sum()
    }

    fn is_large(&self, batch: &[u8]) -> bool {
        batch.len() as u64 >= MIN_SHARED_BYTES.min(self.limits.bulk_bytes)
    }

    /// Gives a batch its place in the log. The flag says that it goes past the journal.
    fn place_copy(
        &mut self,
        slot: LogSlot,
        header: &BatchHeader,
        batch: &[u8],
        is_of_past: bool,
    ) -> (LogId, Placement, bool) {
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
        let new = NewBatch::stored(header);
        let placement = log.place(&new);
        if header.is_transactional() {
            log.note_transactional(batch, header.leader_epoch(), None);
        }
        log.invariants();
        let log_id = log.log_id;
        self.note_arrival(slot, (new.base_offset, new.max_timestamp_ms), is_of_past);
        let past_journal = past_journal || self.rolls_past_journal(slot, placement);
        (log_id, placement, past_journal)
    }

    /// Forgets what producers have written below `start`. Nothing is written: a start may know it again.
    pub fn forget_producers(&mut self, slot: LogSlot, start: Offset) {
        let producers = &mut self.held_mut(slot).producers;
        producers.forget_before(start, ProducerId(i64::MAX));
    }

    /// Sets the high watermark of a log that has other replicas. Producer state and gaps are kept for any truncation above it.
    /// Nothing is written: the next checkpoint has the value.
    pub fn set_high_watermark(&mut self, slot: LogSlot, high_watermark: Offset) {
        let log = self.held_mut(slot);
        log.high_watermark = Some(high_watermark);
        log.gaps.forget_before(high_watermark);
    }

    /// The log is the only replica now: nothing that is durable will be truncated.
    pub fn clear_high_watermark(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        log.high_watermark = None;
        log.gaps.forget_before(log.log_end);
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
