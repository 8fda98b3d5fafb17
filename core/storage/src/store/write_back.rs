//! Moving the tail into the segments, and letting memory go.

use chronik_memory::Cache;
use chronik_model::{LogId, Offset, mutant};

use super::resident::{EVICTED_TOGETHER, Share};
use super::{Extent, LogStore, Pending, Token};
use crate::journal::Operation;
use crate::log::{LogSlot, Mode, ModeSwitch, PartitionLog, RecoveryPoint, Segment};
use crate::request::{DiskOp, WriteWay};

/// Bytes of one write, so that a large backlog does not hold up others.
const MAX_WRITE_BYTES: u64 = 4 << 20;

impl LogStore {
    /// Whether [`LogStore::end_turn`] would do anything.
    #[must_use]
    pub fn wants_end_turn(&self) -> bool {
        !self.past_journal.slots.is_empty() || self.is_tail_too_long()
    }

    #[inline]
    fn is_tail_too_long(&self) -> bool {
        let is_evicted = |stamp| self.memory.is_evicted(Cache::Tail, stamp);
        self.resident.bytes() > self.limits.tail_bytes
            || self.resident.oldest_stamp().is_some_and(is_evicted)
    }

    /// Whether the journal takes batches faster than the segments do: its trim is behind, or the tail is longer than a window of
    /// producers explains. A disk that takes nothing is not behind. It refuses batches.
    #[must_use]
    pub fn is_write_back_behind(&self) -> bool {
        let overdue = self.resident.bytes().saturating_sub(self.tail_bytes());
        (self.is_trim_behind || overdue as u64 > self.memory.node().largest_window())
            && !self.usage().is_stuck
    }

    /// Ends a turn: what was appended without the journal goes to the segments now, as
    /// acknowledgements wait for it.
    pub fn end_turn(&mut self) {
        assert!(!self.has_open_run(), "a run ends within its turn");
        if mutant!(EndTurnForgets) {
            self.past_journal.slots.pop();
        }
        for slot in std::mem::take(&mut self.past_journal.slots) {
            if self.log(slot).is_some_and(|log| log.bulk.is_some()) {
                self.push_bulk(slot);
            } else {
                self.write_back(slot, true);
            }
        }
        self.shrink_tail();
    }

    pub(super) fn write_back_if_due(&mut self, slots: &[LogSlot]) {
        for slot in slots {
            let log = self.held(*slot);
            if log.has_unwritten(self.limits.write_back_bytes) {
                self.write_back(*slot, false);
            }
        }
    }

    /// Writes what of the log is in memory only, as far as one segment and one write go. Another
    /// write follows when this one is done.
    pub(super) fn write_back(&mut self, slot: LogSlot, urgent: bool) {
        // At the end of a turn, the log may have been deleted since it was appended to.
        if self.log(slot).is_some_and(|log| log.cuts.is_empty()) {
            self.write_below_cuts(slot, urgent);
        }
    }

    /// Takes the next step of making durable what a trim waits for: a write, or else a sync.
    ///
    /// It does not wait for cuts that are not journaled, because a full journal takes them only after the trim. What they
    /// leave of the log goes to the files as if they had come later.
    pub(super) fn write_or_sync_for_trim(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        if log.cuts.has_journaled() {
            return;
        }
        let end = log.committed_end().max(log.tail_end());
        if log.written_end() < end.min(log.cuts.lowest_end()) {
            self.write_below_cuts(slot, false);
        } else if !self.outbox.is_syncing(log.log_id) {
            self.sync_oldest_segment(slot);
        }
    }

    fn write_below_cuts(&mut self, slot: LogSlot, urgent: bool) {
        let log = self.held(slot);
        let (log_id, generation) = (log.log_id, log.generation);
        if self.offline.is_some() || self.outbox.is_writing(log_id) {
            return;
        }
        let (unwritten, cut) = (log.tail.unwritten(log.written_end()), log.cuts.lowest_end());
        let mut unwritten = unwritten.take_while(|it| it.last_offset < cut).peekable();
        // Everything is written, or still waits for the journal.
        let Some(front) = unwritten.peek() else {
            return;
        };
        let (segment, position) = (front.segment, front.position);
        let mut buffers = Vec::new();
        let (mut bytes, mut end) = (0, log.written_end());
        for batch in unwritten.take_while(|batch| batch.segment == segment) {
            if bytes >= MAX_WRITE_BYTES {
                break;
            }
            assert_eq!(
                batch.position,
                position + bytes,
                "runs lie back to back in their segment"
            );
            bytes += batch.bytes.len() as u64;
            end = batch.last_offset.next();
            buffers.push(batch.bytes.clone());
        }
        assert!(end > log.written_end(), "a write moves the written end");
        let file = log.file(segment);
        assert!(
            !file.segment.is_compacted(),
            "a compacted file is never appended to"
        );
        let way = match (urgent, log.is_unread()) {
            (true, _) => WriteWay::Urgent,
            (false, true) => WriteWay::Uncached,
            (false, false) => WriteWay::Cached,
        };
        let extent = Extent {
            segment,
            bytes: position + bytes,
            end,
            generation,
        };
        let pending = Pending::Write {
            slot,
            log_id,
            extent,
        };
        // A scan must not find two appended files with one base offset.
        if let Some(former) = log.segment(file.segment).and_then(Segment::former_id) {
            let file = log.file_of(former);
            self.request(DiskOp::RemoveSegment { file }, Pending::Chore);
        }

        self.request(
            DiskOp::Write {
                file,
                position,
                buffers,
                way,
            },
            pending,
        );
    }

    /// Lets the oldest frames go while there are more than the budget allows; those that are not
    /// written yet are written first.
    pub(super) fn shrink_tail(&mut self) {
        while self.is_tail_too_long() {
            let entries = self.resident.oldest().to_vec();
            let unwritten = Vec::from_iter(self.unwritten_of(entries.iter()));
            let is_new = |it: &LogSlot| !self.outbox.is_writing(self.held(*it).log_id);
            // Each wake-up of a disk thread costs more than a small write, so it gets those that are due soon too.
            let next = match unwritten.iter().any(is_new) {
                true => self
                    .unwritten_of(self.resident.next_oldest())
                    .take(EVICTED_TOGETHER)
                    .collect(),
                false => Vec::new(),
            };
            for slot in unwritten.iter().chain(&next) {
                self.write_back(*slot, false);
            }
            if !unwritten.is_empty() && !mutant!(UnwrittenEvicted) {
                return;
            }
            for (slot, log_id, last) in entries {
                if let Some(log) = self.same_log(slot, log_id) {
                    log.tail.evict_below(last.next());
                }
            }
            self.resident.pop();
        }
    }

    /// The logs whose segments lack some of these shares.
    fn unwritten_of<'a>(
        &'a self,
        shares: impl Iterator<Item = &'a Share>,
    ) -> impl Iterator<Item = LogSlot> {
        let is_unwritten = |(slot, log_id, last): &&Share| {
            let log = self.log(*slot).filter(|log| log.log_id == *log_id);
            log.is_some_and(|log| log.written_end() <= *last)
        };
        shares.filter(is_unwritten).map(|(slot, ..)| *slot)
    }

    /// Makes the log durable in its segments as far as it is written, one segment at a time.
    pub(super) fn sync_segments(&mut self, slot: LogSlot) {
        if self.may_sync(self.held(slot)) {
            self.sync_oldest_segment(slot);
        }
    }

    fn sync_oldest_segment(&mut self, slot: LogSlot) {
        let mut segments = self.held(slot).segments.iter();
        let unsynced = segments.find(|segment| segment.synced_bytes < segment.written_bytes);
        if let Some(base) = unsynced.map(|segment| segment.base_offset) {
            self.sync_segment(slot, base);
        }
    }

    /// Syncs all that is written, oldest segment first.
    pub(super) fn sync_written(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        if !self.may_sync(log) {
            return;
        }
        let segments = log.segments.iter();
        let unsynced: Vec<Offset> = segments
            .filter(|segment| segment.synced_bytes < segment.written_bytes)
            .map(|segment| segment.base_offset)
            .collect();
        for base in unsynced {
            self.sync_segment(slot, base);
        }
    }

    /// But for a trim, a sync waits for the log's cuts. It waits for the sync under way: one more
    /// sync then covers all writes that overtook it.
    fn may_sync(&self, log: &PartitionLog) -> bool {
        log.cuts.is_empty() && !self.outbox.is_syncing(log.log_id)
    }

    fn sync_segment(&mut self, slot: LogSlot, base: Offset) {
        let log = self.held(slot);
        assert!(!log.cuts.has_journaled(), "a sync waits for cuts of files");
        let mut segments = log.segments.iter();
        let segment = segments
            .find(|segment| segment.base_offset == base)
            .expect("the caller found the segment");
        let bytes = segment.written_bytes;
        assert!(bytes <= segment.bytes, "only appended bytes are written");
        let next = log
            .segments
            .iter()
            .find(|segment| segment.base_offset > base);
        let written_end = log.written_end();
        let end = next.map_or(written_end, |next| next.base_offset.min(written_end));
        let (file, log_id, generation) = (log.file(base), log.log_id, log.generation);
        let extent = Extent {
            segment: base,
            bytes,
            end,
            generation,
        };
        let pending = Pending::Sync {
            slot,
            log_id,
            extent,
        };
        self.request(DiskOp::Sync { file }, pending);
    }

    /// Takes the next step of a change of mode: write, sync, tell the journal.
    pub(super) fn push_switch(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        // There is no change of mode, or it waits for the journal only.
        let Some(switch) = log.switch.filter(|switch| !switch.journaling) else {
            return;
        };
        if !log.cuts.is_empty() || self.offline.is_some() {
            return;
        }
        if log.written_end() < switch.since {
            self.write_back(slot, false);
            return;
        }
        if log.synced_end() < switch.since && !mutant!(SwitchWithoutSync) {
            self.sync_segments(slot);
            return;
        }
        let point = RecoveryPoint {
            is_lazy: log.mode == Mode::Lazy,
            ..log.recovery_point()
        };
        let token = Token::Switch(log.log_id).encode();
        let operation = Operation::recovery_point(point, log.generation + 1);
        self.journal_control(slot, &operation, Some(token));
        let log = self.held_mut(slot);
        log.generation += 1;
        log.cuts.cover();
        log.switch = Some(ModeSwitch {
            journaling: true,
            generation: log.generation,
            ..switch
        });
    }

    /// A control operation of this store is durable. Returns the token if it was not the store's own.
    pub fn control_committed(&mut self, token: u64) -> Option<u64> {
        // The log may have been deleted while the journal was writing.
        match Token::decode(token) {
            Token::Callers => return Some(token),
            Token::Delete(log_id) => self.remove_deleted(log_id),
            Token::Start(log_id) => self.remove_doomed(log_id),
            Token::Return(log_id) => self.return_committed(log_id),
            Token::Bulk(log_id) => {
                if let Some(slot) = self.slot_of(log_id) {
                    self.bulk_committed(slot);
                }
            }
            Token::Cut(log_id) => {
                if let Some(slot) = self.slot_of(log_id) {
                    self.cut_committed(slot);
                }
            }
            Token::Switch(log_id) => {
                if let Some(slot) = self.slot_of(log_id) {
                    self.switch_committed(slot);
                }
            }
        }
        self.push_returns();
        None
    }

    pub(super) fn slot_of(&self, log_id: LogId) -> Option<LogSlot> {
        self.logs.slot_of(log_id)
    }

    fn switch_committed(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        let switch = log
            .switch
            .take()
            .expect("a change of mode stays until it is journaled");
        assert!(switch.journaling, "the journal was told of the change");
        assert!(
            switch.since <= log.synced_end() || mutant!(SwitchWithoutSync),
            "a change of mode commits synced records only"
        );
        log.progress.commit(switch.since);
        log.note_journaled(switch.generation);
        log.release_held();
        log.invariants();
        self.advanced.push(slot);
        self.reconsider_mode(slot);
        self.write_back(slot, true);
        self.push_bulk(slot);
    }
}
