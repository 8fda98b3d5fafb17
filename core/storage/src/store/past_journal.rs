//! Appends that the journal does not get.
//!
//! Batches that come together and follow each other in their segment stay together: the segment, the tail and the
//! memory's accounts have one stretch of bytes instead of many small ones.

use crate::log::LogSlot;
use bytes::{Bytes, BytesMut};
use chronik_memory::Kind;
use chronik_model::LogId;

use super::LogStore;
use crate::log::placement::Placement;

/// Bytes that are allocated at once, for many batches; a larger one gets as much as it takes.
const CHUNK_BYTES: usize = 256 << 10;

/// Batches that go to their segments without the journal.
#[derive(Debug, Default)]
pub(super) struct PastJournal {
    /// Logs that got something since the last end of a turn.
    pub(super) slots: Vec<LogSlot>,
    chunk: BytesMut,
    run: Option<OpenRun>,
}

/// What lies in the chunk, as long as more may follow.
#[derive(Debug)]
struct OpenRun {
    slot: LogSlot,
    log_id: LogId,
    placement: Placement,
}

impl LogStore {
    /// Copies one batch and returns its bytes for patching. The log has it in its tail after
    /// [`LogStore::end_run`].
    pub(super) fn append_past_journal(
        &mut self,
        (slot, log_id): (LogSlot, LogId),
        placement: Placement,
        batch: &[u8],
    ) -> &mut [u8] {
        let held = self.past_journal.chunk.len();
        let has_room = self.past_journal.chunk.capacity() - held >= batch.len();
        let run = self.past_journal.run.as_mut();
        let continued = run.filter(|run| {
            has_room && run.log_id == log_id && run.placement.is_followed_by(held, &placement)
        });
        if let Some(run) = continued {
            run.placement.last_offset = placement.last_offset;
        } else {
            self.end_run();
            assert!(
                self.past_journal.chunk.is_empty(),
                "a run has no bytes of the one before"
            );
            self.past_journal.run = Some(OpenRun {
                slot,
                log_id,
                placement,
            });
        }
        let chunk = &mut self.past_journal.chunk;
        if !has_room {
            *chunk = BytesMut::with_capacity(batch.len().max(CHUNK_BYTES));
        }
        let start = chunk.len();
        chunk.extend_from_slice(batch);
        chunk.get_mut(start..).expect("the batch was just copied")
    }

    /// Moves the batches that were appended past the journal to their log. Call it after the last append, before anything else.
    pub fn end_run(&mut self) {
        // Most steps append nothing past the journal.
        let Some(run) = self.past_journal.run.take() else {
            return;
        };
        let bytes = self.past_journal.chunk.split().freeze();
        self.push_run((run.slot, run.log_id), run.placement, bytes);
    }

    /// Puts batches into the tail of their log, in the memory that they have.
    pub(super) fn push_run(
        &mut self,
        (slot, log_id): (LogSlot, LogId),
        placement: Placement,
        bytes: Bytes,
    ) {
        assert!(!self.has_open_run(), "runs reach the tail in order");
        let length = bytes.len();
        let bytes = self.memory.node().take(Kind::Batches, length).keep(bytes);
        let log = self.held_mut(slot);
        assert_eq!(
            (log.log_id, log.generation),
            (log_id, placement.generation),
            "a run ends before its log is changed"
        );
        log.tail
            .push_past_journal(placement.holding(bytes), log.written_end());
        if let Some(bulk) = &mut log.bulk {
            bulk.appended_bytes += length as u64;
        }
        // Followers read these batches while the segment is written and synced.
        if log.high_watermark.is_some() {
            self.advanced.push(slot);
        }
        if self.past_journal.slots.last() != Some(&slot) {
            self.past_journal.slots.push(slot);
        }
        self.push_resident(length, vec![(slot, log_id, placement.last_offset)]);
    }

    /// Whether batches wait for [`LogStore::end_run`].
    pub(super) const fn has_open_run(&self) -> bool {
        self.past_journal.run.is_some()
    }
}
