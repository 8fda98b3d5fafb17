//! Commits of logs that are [in bulk](crate::log::bulk): write, sync, tell the journal.

use crate::journal::{JournalLoad, Operation};
use crate::log::{LogSlot, Mode};
use chronik_model::{LogId, Offset, mutant};

use super::{LogStore, Token};
use crate::log::bulk::BulkPoint;
use crate::log::placement::Placement;
use crate::request::DiskToken;

/// What the disk has done for the segments of a store, since the start.
#[derive(Debug, Clone, Copy, Default)]
pub struct SegmentWork {
    /// What syncs have made durable that the journal has not got.
    pub synced_bytes: u64,
    /// How often a segment was begun, or a closed one synced.
    pub files: u64,
}

impl LogStore {
    /// Takes in what the journal asks of its writers.
    pub const fn set_journal_load(&mut self, load: JournalLoad) {
        self.limits.bulk_bytes = load.bulk_bytes;
        self.is_trim_behind = load.is_trim_behind;
    }

    /// Batches of so many bytes are about to be appended together. If that is much, the first ones skip the journal too.
    pub fn expect_appends(&mut self, slot: LogSlot, bytes: usize) {
        let limits = self.limits;
        let log = self.held_mut(slot);
        if log.mode == Mode::Journaled {
            log.appends_in_bulk(&limits, bytes, 0);
        }
    }

    /// The end of a log's batches for which no producer has to wait any more.
    #[must_use]
    pub fn finished_end(&self, slot: LogSlot) -> Offset {
        self.held(slot).finished_end(self.limits.unsynced_segments)
    }

    /// The newest write or sync of a segment that an acknowledgement waits for.
    #[must_use]
    pub fn newest_awaited(&self) -> Option<DiskToken> {
        self.outbox.newest_awaited()
    }

    /// What is done, and about how many bytes are being read, or are on their way past the journal.
    #[must_use]
    pub fn segment_work(&self) -> (SegmentWork, u64) {
        let slots = self.outbox.awaited_logs().into_iter();
        let logs = slots.filter_map(|slot| self.log(slot).filter(|it| it.bulk.is_some()));
        let unsynced = logs.flat_map(|log| {
            let newest = log.segments.iter().rev();
            let lacking = newest.map(|it| it.bytes.saturating_sub(it.synced_bytes));
            lacking.take_while(|bytes| *bytes > 0)
        });
        (
            self.done,
            self.outbox.reading_bytes() + unsynced.sum::<u64>(),
        )
    }

    /// Takes the next step of a commit in bulk. What comes meanwhile is for the next one, and is written already
    /// where it is much.
    pub(super) fn push_bulk(&mut self, slot: LogSlot) {
        let log = self.logs.get(slot).expect("the caller holds the log");
        if log.bulk.is_some() && !mutant!(BulkWaitsInBackground) {
            self.outbox.hurry(log.log_id);
        }
        // A cut or a change of mode that is on its way goes first.
        let Some(bulk) = log.bulk.filter(|_| log.is_steady()) else {
            return;
        };
        if self.offline.is_some() {
            return;
        }
        let synced_end = if mutant!(BulkWithoutSync) {
            log.written_end()
        } else {
            log.synced_end()
        };
        if bulk.point.is_some() || self.outbox.is_syncing(log.log_id) {
            if log.has_unwritten(self.limits.write_ahead_bytes()) {
                self.write_back(slot, false);
            }
        } else if synced_end > log.committed_end() {
            self.commit_until(slot, synced_end);
        } else if log.written_end() > log.committed_end() && !self.outbox.is_writing(log.log_id) {
            // Asked for during a write, it would wait for that write and still not count for it.
            self.sync_segments(slot);
        } else {
            self.write_back(slot, false);
        }
    }

    /// Has the journal say how far the log is durable without it.
    fn commit_until(&mut self, slot: LogSlot, end: Offset) {
        let log = self.held_mut(slot);
        assert_eq!(
            log.mode,
            Mode::Journaled,
            "only a log that journals is in bulk"
        );
        assert_ne!(
            log.log_id,
            LogId::METADATA,
            "metadata never goes past the journal"
        );
        let operation = Operation::recovery_point(log.recovery_point(), log.generation);
        let token = Token::Bulk(log.log_id).encode();
        let bulk = log.bulk.as_mut().expect("the log is in bulk");
        assert!(
            bulk.point.is_none(),
            "a log has one commit in bulk at a time"
        );
        let bytes = std::mem::take(&mut bulk.appended_bytes);
        bulk.point = Some(BulkPoint { end, bytes });
        self.open.vouch(bytes);
        self.journal_control(slot, &operation, Some(token));
    }

    /// A recovery point that commits in bulk is durable. After a small one the log journals again.
    pub(super) fn bulk_committed(&mut self, slot: LogSlot) {
        let committed = self.held_mut(slot).bulk_committed();
        let bulk = self.held_mut(slot).bulk.as_mut();
        let much = match bulk.is_some_and(|it| std::mem::take(&mut it.has_large_batch)) {
            true => self.limits.bulk_bytes,
            false => self.limits.many_small_bytes(),
        };
        if committed.is_some_and(|bytes| bytes < much) {
            self.leave_bulk(slot, much);
        }
        self.held(slot).invariants();
        self.advanced.push(slot);
        self.push_bulk(slot);
    }

    /// Ends the bulk, unless `much` has come during the last commit. A little goes to the journal after all: a steady producer
    /// always has sent something, and would pay for a sync with each record from then on.
    fn leave_bulk(&mut self, slot: LogSlot, much: u64) {
        let (log, limits) = (self.held(slot), self.limits);
        if log.committed_end() < log.log_end {
            let most = much.min(limits.journaled_batch_bytes as u64);
            let is_at_rest = log.is_steady() && !self.outbox.is_writing(log.log_id);
            let is_little = log.has_small_rest(most) && !self.begins_after_small(log);
            if !is_at_rest || !is_little || mutant!(BulkNeverEnds) {
                return;
            }
            self.journal_unwritten(slot);
        }
        self.held_mut(slot).bulk = None;
    }

    fn journal_unwritten(&mut self, slot: LogSlot) {
        self.ensure_open(slot);
        let log = self.logs.get_mut(slot).expect("the caller holds the log");
        for run in log.tail.return_to_journal(log.written_end()) {
            let placement = Placement {
                base_offset: run.base_offset,
                last_offset: run.last_offset,
                segment: run.segment,
                position: run.position,
                generation: log.generation,
            };
            self.open.append((slot, log.log_id), placement, &run.bytes);
        }
    }
}
