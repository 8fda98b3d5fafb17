//! Retention, deletion, flushing and the journal's wish to trim.

use chronik_model::{LogId, Now, Offset};

use super::removals::Doomed;
use super::{LogStore, Pending, Token, TransferError};
use crate::checkpoint::LogCheckpoint;
use crate::journal::Operation;

use crate::log::producers::Expiring;
use crate::log::{Expired, LogSlot, Mode, PartitionLog, SegmentId};
use crate::request::{DiskOp, WriteWay};

/// The failure of a recovered log whose deletion was cut short by a crash. The caller deletes it again.
pub const DELETION_UNDERWAY: &str = "its deletion was underway";

/// How far a store is with letting the journal trim.
#[derive(Debug)]
pub enum TrimProgress {
    /// Segments are being written and synced.
    Underway,
    /// Nothing below the asked sequence is needed for recovery from these points.
    Ready(Vec<LogCheckpoint>),
}

impl LogStore {
    /// The journal wants everything below frame `sequence` to be durable in the segments. Every frame
    /// below it must have been passed to [`LogStore::committed`].
    pub fn start_trim(&mut self, sequence: u64) {
        self.trim = Some(sequence);
        self.journaled_rolls = 0;
        self.write_what_is_behind();
    }

    fn write_what_is_behind(&mut self) {
        let slots: Vec<LogSlot> = self.slots().collect();
        for slot in slots {
            self.name_again(slot);
            self.continue_trim(slot);
        }
    }

    /// A trim may drop the OPEN of a log. It is repeated now if the journal has appends of the log that are in no file.
    fn name_again(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        if log.note_open_trimmed() && log.written_end() < log.log_end {
            self.ensure_open(slot);
        }
        self.repeat_start(slot);
    }

    /// While no file names the end of an empty log, the journal does. So a start needs no checkpoint to know it.
    pub(super) fn repeat_start(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        let is_sound = self.offline.is_none() && log.failed.is_none();
        if log.lacks_file && is_sound && log.unwritten_file().is_some() {
            self.journal_local_start(slot);
        }
    }

    /// Whether a trim that was asked for is done.
    pub fn trim_progress(&mut self) -> Option<TrimProgress> {
        let sequence = self.trim?;
        if self.offline.is_some() {
            return Some(TrimProgress::Underway);
        }
        // The files must reflect a journaled truncation or removal before the journal drops it. One that is not journaled
        // yet does not count: it may be waiting for this trim.
        let waits = |log: &PartitionLog| log.cuts.has_journaled() || is_behind(log, sequence);
        if self.removals.is_removing() || self.logs.any(waits) {
            return Some(TrimProgress::Underway);
        }
        self.trim = None;
        Some(TrimProgress::Ready(self.checkpoints()))
    }

    /// Where recovery may start, for every log that has anything to recover.
    #[must_use]
    pub fn checkpoints(&self) -> Vec<LogCheckpoint> {
        let opened = self.logs.iter().filter(|log| log.is_opened());
        let deleted = self.removals.checkpoints().cloned();
        opened.map(LogCheckpoint::of).chain(deleted).collect()
    }

    /// Writes and syncs everything, for a clean stop. Once [`LogStore::is_clean`], [`LogStore::end_flush`] is due. A trim
    /// goes on meanwhile: the journal may need it before it can take the rest.
    pub fn flush_all(&mut self) {
        self.abort_compaction();
        self.flushing = true;
        self.write_what_is_behind();
        let slots: Vec<LogSlot> = self.slots().collect();
        for slot in slots {
            if self
                .log(slot)
                .is_some_and(|log| log.written_end() < log.log_end)
            {
                self.write_back(slot, false);
            }
        }
    }

    /// Ends what [`LogStore::flush_all`] began.
    pub const fn end_flush(&mut self) {
        self.flushing = false;
    }

    /// Whether everything appended is durable in the segments.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        let dirty = |log: &PartitionLog| {
            is_behind(log, u64::MAX) || !log.cuts.is_empty() || log.switch.is_some()
        };
        let removed = self.removals.is_idle();
        let underway = self.wants_commit() || self.logs.any(dirty);
        self.offline.is_some() || (removed && !underway)
    }

    pub(super) fn continue_trim(&mut self, slot: LogSlot) {
        let everything = self.flushing.then_some(u64::MAX);
        // Most of the time neither a trim nor a stop waits.
        let Some(sequence) = everything.or(self.trim) else {
            return;
        };
        let log = self.held(slot);
        // A stop waits for cuts: without the journal, records behind one must not count as written yet.
        let holds_up_trim = || self.trim.is_some_and(|trim| is_behind(log, trim));
        if is_behind(log, sequence) && (log.cuts.is_empty() || holds_up_trim()) {
            self.write_or_sync_for_trim(slot);
        }
    }

    /// Syncs a log that does not journal, once `flush.messages` records wait.
    pub(super) fn flush_if_due(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        let waiting = log.written_end().since(log.synced_end());
        let limit = i64::try_from(log.config.flush_messages).unwrap_or(i64::MAX);
        if log.mode == Mode::Lazy && waiting >= limit {
            self.sync_segments(slot);
        }
    }

    /// Syncs what is written of a log that does not journal, for `flush.ms`.
    pub fn flush(&mut self, slot: LogSlot) {
        let is_lazy = |log: &PartitionLog| log.mode == Mode::Lazy;
        if self.log(slot).is_some_and(is_lazy) {
            self.sync_written(slot);
        }
    }

    /// `flush.ms` of a log that has something to sync by it.
    #[must_use]
    pub fn flush_interval_ms(&self, slot: LogSlot) -> Option<i64> {
        let log = self.log(slot)?;
        let waits = log.mode == Mode::Lazy && log.synced_end() < log.written_end();
        // Nothing is synced any more once the directory is offline.
        let may_sync = self.offline.is_none();
        log.config.flush_ms.filter(|_| waits && may_sync)
    }

    /// Moves the log start; `token` comes back when that is durable. Files go after that.
    pub fn delete_records(&mut self, slot: LogSlot, start_offset: Offset, token: Option<u64>) {
        self.journal_producers_below(slot, start_offset);
        self.journal_control(slot, &Operation::LogStart { start_offset }, token);
        let gone = self.held_mut(slot).advance_start(start_offset);
        self.doom_segments(slot, &gone);
    }

    /// The local start has moved. The files of the segments that are `gone` go once the last operation is durable.
    pub(super) fn doom_segments(&mut self, slot: LogSlot, gone: &[SegmentId]) {
        let log = self.held_mut(slot);
        log.compaction.reconsider();
        let kept = log.first_base();
        // Segments go only when written whole, and what is removed needs no sync.
        log.progress.sync(kept.min(log.written_end()));
        log.invariants();
        let log_id = log.log_id;
        let files: Vec<_> = gone.iter().map(|id| log.file_of(*id)).collect();
        if !files.is_empty() {
            let doomed = Doomed {
                files,
                replaced_by: None,
            };
            self.removals.doom(log_id, doomed);
            self.open.tell(Token::Start(log_id).encode());
        }
    }

    /// Removes segments that lie below the local start, and that a deletion or an eviction had to leave: the active one,
    /// those that were being cut, and those that were not written whole. The latter are written now, and go at the next call.
    #[inline]
    pub fn remove_emptied(&mut self, slot: LogSlot) {
        let Some(log) = self.log(slot) else { return };
        let next = log.segments.get(1).map(|segment| segment.base_offset);
        let start = log.local_start;
        if next.unwrap_or(log.log_end) > start {
            return;
        }
        let is_sound = self.offline.is_none() && log.failed.is_none() && log.cuts.is_empty();
        let Some(first) = log.segments.front().filter(|it| is_sound && it.bytes > 0) else {
            return;
        };
        if first.written_bytes < first.bytes {
            return self.write_back(slot, false);
        }
        if next.is_none() {
            if log.stable_end() < log.log_end {
                return;
            }
            self.held_mut(slot).roll();
        }
        self.journal_local_start(slot);
    }

    /// Journals the local start that the log has, and drops the segments below it.
    fn journal_local_start(&mut self, slot: LogSlot) {
        let start = self.held(slot).local_start;
        if self.held(slot).is_evicted() {
            self.evict_below(slot, start);
        } else {
            self.delete_records(slot, start, None);
        }
    }

    /// Journals the producers' batches that a new log start removes, and the transactions that are open there. The last
    /// checkpoint may lack them. A start would then refuse the next sequences, and take the transactions for ended.
    pub(super) fn journal_producers_below(&mut self, slot: LogSlot, start_offset: Offset) {
        let log = self.held(slot);
        let open = log.transactions_open_at(start_offset);
        for (producer_id, entry) in log.producers.entries_in(log.local_start..start_offset) {
            self.journal_control(slot, &Operation::Producer { producer_id, entry }, None);
        }
        for transaction in open {
            self.journal_control(slot, &Operation::OpenTransaction(transaction), None);
        }
    }

    /// A log start, or a compaction, is durable in the journal: the segments that it does without may
    /// go, oldest first (J10).
    pub(super) fn remove_doomed(&mut self, log_id: LogId) {
        // The deletion of the log removes its whole directory.
        let Some(slot) = self.slot_of(log_id) else {
            return;
        };
        let Doomed { files, replaced_by } = self.removals.take_doomed(log_id);
        let Some(generation) = replaced_by else {
            self.keep_a_file(slot);
            for file in files {
                self.request(DiskOp::RemoveSegment { file }, Pending::Chore);
            }
            return;
        };
        self.held_mut(slot).note_journaled(generation);
        if self.offline.is_none() {
            self.removals.begin_replaced(files.len());
        }
        for file in files {
            self.request(DiskOp::RemoveSegment { file }, Pending::Superseded);
        }
    }

    /// Creates the empty file of a log that has no other. If the checkpoints are lost, its name tells the log end.
    pub(super) fn keep_a_file(&mut self, slot: LogSlot) {
        // Any other file tells the end as well.
        let Some(file) = self.held(slot).unwritten_file() else {
            return;
        };
        let log_id = file.log_id;
        let create = DiskOp::Write {
            file: file.clone(),
            position: 0,
            buffers: Vec::new(),
            way: WriteWay::Cached,
        };
        self.request(create, Pending::Name { log_id });
        self.request(DiskOp::Sync { file }, Pending::SyncName);
    }

    /// Applies `retention.ms` and `retention.bytes` to what one log holds before `visible_end`. Of a tiered log it only
    /// dates the segments whose timestamps tell no age.
    pub fn retain(&mut self, slot: LogSlot, now: Now, visible_end: Offset) {
        let log = self.held_mut(slot);
        if !(log.config.cleanup_delete || log.config.is_tiered) || log.failed.is_some() {
            return;
        }
        for segment in &mut log.segments {
            segment.note_seen(now.latest_ms());
        }
        let retention = log.config.retention();
        if !retention.deletes {
            return;
        }
        let stable = log.stable_end().min(visible_end);
        let active_expired = retention.closes_active(log, now.wall_ms);
        // An expired tail is written first; a later look finds it closed.
        let unwritten = log.written_end() < log.log_end;
        if active_expired && !unwritten && stable == log.log_end {
            log.roll();
        }
        let expired = retention.choose(log, now.wall_ms, stable, None);
        if active_expired && unwritten {
            self.write_back(slot, false);
        }
        if let Some(Expired { start, .. }) = expired {
            assert!(
                start <= self.held(slot).log_end,
                "retention ends inside the log"
            );
            self.delete_records(slot, start, None);
        }
    }

    /// Forgets producers that have been idle since `before_ms`, unless they have an open transaction.
    pub fn expire_producers(
        &mut self,
        slot: LogSlot,
        now_ms: i64,
        (which, before_ms): (Expiring, i64),
    ) {
        self.held_mut(slot)
            .expire_producers(now_ms, (which, before_ms));
        self.push_transactions(slot);
    }

    /// Lets a start find a log, also if it stays empty.
    pub fn make_known(&mut self, slot: LogSlot) {
        if !self.held(slot).is_opened() {
            self.ensure_open(slot);
        }
    }

    /// Removes a log for good. Its id is never used again.
    pub fn delete(&mut self, slot: LogSlot) {
        self.end_return(self.held(slot).log_id, Err(TransferError::Changed));
        let log = self.logs.remove(slot);
        self.space.release(log.unwritten_bytes());
        if log.is_opened() {
            let token = Token::Delete(log.log_id).encode();
            self.open
                .control(log.log_id, &Operation::Delete, Some(token));
            let mut checkpoint = LogCheckpoint::of(&log);
            checkpoint.failed = Some(DELETION_UNDERWAY.to_owned());
            self.removals.delete(checkpoint);
        }
    }

    /// A log's removal is durable in the journal: its files may go (rule J6).
    pub(super) fn remove_deleted(&mut self, log_id: LogId) {
        let directory = self.removals.deletion_journaled(log_id);
        self.request(
            DiskOp::RemoveLog { log_id, directory },
            Pending::Removal { log_id },
        );
    }
}

/// Whether segments miss data of frames below `sequence`, or, when everything is wanted, any data.
fn is_behind(log: &PartitionLog, sequence: u64) -> bool {
    let stopping = sequence == u64::MAX && log.failed.is_none() && log.synced_end() < log.log_end;
    let frames = log.progress.oldest_unsynced();
    stopping || frames.is_some_and(|oldest| oldest < sequence)
}
