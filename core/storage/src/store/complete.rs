//! What the store makes of finished disk operations.

use bytes::Bytes;
use chronik_model::{LogId, Offset, mutant};

use super::indexes::LoadedIndex;
use super::read::WantedRange;
use super::{Extent, LogSlot, LogStore, Pending, ReadRequest};
use crate::disk::{DiskError, DiskErrorKind};
use crate::journal::Operation;
use crate::log::index::SegmentIndex;
use crate::log::segment::IndexState;
use crate::log::transactions::AbortedTransaction;
use crate::log::{IndexKind, Mode, PartitionLog, Segment, SegmentId};
use crate::request::{DiskData, DiskDone, DiskOp, FileRange, PinnedFile};
use crate::select::{Boundary, Selected, TimestampHit};

/// A finished operation that somebody outside the store waits for.
#[derive(Debug, Clone)]
pub enum Completion {
    /// A read of [`LogStore::read`] went to the disk and is back.
    Read {
        /// The ticket it was given.
        ticket: u64,
        /// The batches.
        result: Result<Selected, DiskError>,
        /// After [`LogStore::read_committed`], the aborted transactions that overlap them.
        aborted: Vec<AbortedTransaction>,
    },
    /// A read of [`LogStore::read`] that took a range is back with one.
    Range {
        /// The ticket it was given.
        ticket: u64,
        /// Where the batches lie.
        range: FileRange,
        /// Offset behind the last of them.
        next_offset: Offset,
        /// After [`LogStore::read_committed`], the aborted transactions that overlap them.
        aborted: Vec<AbortedTransaction>,
    },
    /// A timestamp lookup is back.
    Timestamp {
        /// The ticket it was given.
        ticket: u64,
        /// The record, if the segment has one.
        result: Result<Option<TimestampHit>, DiskError>,
    },
    /// A file of [`LogStore::replace_file`] is in place, or it is not.
    Replaced {
        /// The ticket it was given.
        ticket: u64,
        /// What came of it.
        result: Result<(), DiskError>,
    },
}

impl Completion {
    pub(super) const fn read(ticket: u64, result: Result<Selected, DiskError>) -> Self {
        Self::Read {
            ticket,
            result,
            aborted: Vec::new(),
        }
    }
}

impl LogStore {
    /// Takes in a finished operation.
    pub fn disk_done(&mut self, done: DiskDone) -> Option<Completion> {
        let pending = self.outbox.complete(done.token);
        let completion = if let Pending::Transactions(job) = pending {
            self.job_done(*job, done.result)?
        } else {
            let completion = self.complete(pending, done.result)?;
            self.add_aborted(completion)?
        };
        self.unless_of_upload(completion)
    }

    fn complete(
        &mut self,
        pending: Pending,
        result: Result<DiskData, DiskError>,
    ) -> Option<Completion> {
        match pending {
            Pending::Read {
                slot,
                log_id,
                segment,
                request,
                ticket,
                range,
            } => {
                let place = (slot, log_id, segment);
                self.read_done(place, &request, (ticket, range), result)
            }
            Pending::Timestamp {
                slot,
                log_id,
                segment,
                query,
                rest_in_memory,
                newest_in_memory,
                ticket,
            } => {
                let result = result.and_then(expect_timestamp);
                let result = result.map(|found| found.or(newest_in_memory));
                if result == Ok(None) {
                    let place = (slot, log_id, segment);
                    return self.look_on(place, &query, rest_in_memory, ticket);
                }
                Some(Completion::Timestamp { ticket, result })
            }
            Pending::Index {
                slot,
                log_id,
                segment,
                question,
                ticket,
            } => {
                self.index_done(slot, log_id, segment, result);
                self.answer(slot, log_id, &question, ticket)
            }
            Pending::Outdated {
                slot,
                log_id,
                question,
                ticket,
            } => self.answer(slot, log_id, &question, ticket),
            Pending::Replace { ticket } => Some(Completion::Replaced {
                ticket,
                result: result.map(drop),
            }),
            chore @ (Pending::Write { .. }
            | Pending::Sync { .. }
            | Pending::Locate { .. }
            | Pending::Cut { .. }
            | Pending::Removal { .. }
            | Pending::Compact { .. }
            | Pending::Return { .. }
            | Pending::Superseded
            | Pending::Name { .. }
            | Pending::SyncName
            | Pending::Chore) => {
                self.chore_done(chore, result);
                None
            }
            Pending::Transactions(_) => unreachable!("a job completes by itself"),
        }
    }

    fn read_done(
        &mut self,
        place: (LogSlot, LogId, SegmentId),
        request: &ReadRequest,
        (ticket, range): (u64, Option<WantedRange>),
        result: Result<DiskData, DiskError>,
    ) -> Option<Completion> {
        let (slot, log_id, segment) = place;
        if let (Some(range), Ok(DiskData::Pinned(file))) = (&range, &result) {
            if let Some(segment) = self.same_segment(slot, log_id, segment) {
                segment.read_end = range.end;
            }
            return Some(range.completion(ticket, PinnedFile::clone(file)));
        }
        let result = result.and_then(expect_batches);
        if let Ok(selected) = &result {
            if selected.is_next_too_large {
                return Some(Completion::read(ticket, result));
            }
            if selected.bytes.is_empty() {
                return self.read_on(slot, log_id, segment, request, ticket);
            }
            self.learn(slot, log_id, segment, selected);
            let is_large = selected.bytes.len() > self.limits.lent_batch_bytes;
            if is_large && range.is_none() && request.as_range {
                let range = WantedRange::of(selected);
                if self.ask_to_lend(place, range, request, ticket) {
                    return None;
                }
            }
        }
        Some(Completion::read(ticket, result))
    }

    /// Takes in an operation that nobody outside the store waits for.
    fn chore_done(&mut self, pending: Pending, result: Result<DiskData, DiskError>) {
        match pending {
            Pending::Write {
                slot,
                log_id,
                extent,
            } => self.write_done(slot, log_id, extent, result),
            Pending::Sync {
                slot,
                log_id,
                extent,
            } => self.sync_done(slot, log_id, extent, result),
            Pending::Locate {
                slot,
                log_id,
                segment,
                end_position,
            } if self.same_log(slot, log_id).is_some() => {
                let result = result.and_then(expect_batches);
                self.located(slot, segment, end_position, result);
            }
            Pending::Cut { slot, log_id } if self.same_log(slot, log_id).is_some() => {
                self.cut_done(slot, result);
            }
            Pending::Removal { log_id } => {
                // What is left of it after a failure is found again at the next start.
                self.removals.deletion_done(log_id);
            }
            Pending::Compact { run } => self.compaction_done(run, result),
            Pending::Return { log_id, number } => {
                self.return_step_done(log_id, number, result.map(drop));
            }
            Pending::Superseded => self.removals.end_replaced(),
            Pending::Name { log_id } => {
                let is_full = result.is_err_and(|error| error.kind == DiskErrorKind::Full);
                if is_full {
                    self.space.name_failed(log_id);
                }
                if let Some(slot) = self.slot_of(log_id) {
                    self.held_mut(slot).lacks_file = is_full;
                }
            }
            // Records may have come to the file meanwhile, and those that a failed sync was to write are lost. A file
            // that is not there had no space.
            Pending::SyncName => {
                let error = result.err();
                if let Some(error) = error.filter(|it| it.kind != DiskErrorKind::NotFound) {
                    self.go_offline(&error.to_string());
                }
            }
            // The log of this cut was deleted meanwhile.
            Pending::Locate { .. } | Pending::Cut { .. } | Pending::Chore => {}
            Pending::Read { .. }
            | Pending::Timestamp { .. }
            | Pending::Index { .. }
            | Pending::Outdated { .. }
            | Pending::Transactions(_)
            | Pending::Replace { .. } => unreachable!("a caller waits for {pending:?}"),
        }
    }

    fn write_done(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        extent: Extent,
        result: Result<DiskData, DiskError>,
    ) {
        let is_full = |error: &DiskError| error.kind == DiskErrorKind::Full;
        let result = self.fail_if_removed(slot, log_id, extent, result);
        if let Err(error) = result
            && !(is_full(&error) && mutant!(FullDiskIgnored))
        {
            // Without space the data stays in memory until `retry_writes` tries again.
            match error.kind {
                DiskErrorKind::Full => self.space.write_failed(),
                DiskErrorKind::NotFound | DiskErrorKind::Corrupt | DiskErrorKind::Failed => {
                    self.go_offline(&error.to_string());
                }
            }
            return;
        }
        self.space.end_exhaustion();
        // The log may have been deleted meanwhile.
        let Some(log) = self.same_log(slot, log_id) else {
            return;
        };
        let end = log.surviving_end(extent.generation, extent.end);
        assert!(
            extent.generation <= log.generation,
            "a write is of no later generation than its log"
        );
        let (before, mut is_begun) = (log.unwritten_bytes(), false);
        if let Some(segment) = log
            .segment_mut(extent.segment)
            .filter(|segment| segment.base_offset < end)
        {
            is_begun = segment.written_bytes == 0;
            let bytes = extent.bytes.min(segment.bytes);
            segment.written_bytes = segment.written_bytes.max(bytes);
        }
        log.progress.write(end);
        log.invariants();
        let written = before - log.unwritten_bytes();
        self.space.release(written);
        self.done.files += u64::from(is_begun);
        self.advanced.push(slot);
        self.seal_rolled(slot);
        // A log in bulk syncs what is written before it writes more.
        if self.held(slot).bulk.is_none() {
            self.write_back_if_due(&[slot]);
        }
        if self.held(slot).mode == Mode::Lazy {
            // What came while this write was under way is waited for as well.
            self.write_back(slot, true);
        }
        self.go_on(slot);
        self.flush_if_due(slot);
        if mutant!(TrimBeforeSync) {
            self.sync_done(slot, log_id, extent, Ok(DiskData::Done));
        }
        self.shrink_tail();
    }

    /// Fails a log whose file another process has removed. The operation then counts as done: the log acknowledges nothing
    /// any more, and must not keep the journal from being trimmed for the others.
    fn fail_if_removed(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        extent: Extent,
        result: Result<DiskData, DiskError>,
    ) -> Result<DiskData, DiskError> {
        match result {
            Err(error) if error.kind == DiskErrorKind::NotFound && log_id != LogId::METADATA => {
                // The log's own deletion or truncation may have removed the file.
                if let Some(log) = self.same_log(slot, log_id)
                    && log.surviving_end(extent.generation, extent.end) > extent.segment
                {
                    log.failed
                        .get_or_insert_with(|| format!("its files were removed or moved: {error}"));
                }
                Ok(DiskData::Done)
            }
            result => result,
        }
    }

    /// Segments that take no more appends get their index files and are made durable.
    fn seal_rolled(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        let rolled = log.segments.iter().rev().skip(1);
        let due: Vec<Offset> = rolled
            .take_while(|segment| !segment.sealed)
            .filter(|segment| segment.written_bytes == segment.bytes)
            .map(|segment| segment.base_offset)
            .collect();
        if !due.is_empty() && !log.cuts.is_empty() {
            return;
        }
        for base in due.iter().rev() {
            self.seal_segment(slot, *base);
        }
        if !due.is_empty() {
            self.sync_segments(slot);
        }
    }

    fn seal_segment(&mut self, slot: LogSlot, base: Offset) {
        let log = self.held_mut(slot);
        let file = log.file(base);
        let segment = log.segment_mut(base).expect("the caller found the segment");
        assert!(!segment.sealed, "an index file is written once");
        assert_eq!(segment.unwritten_bytes(), 0, "an index covers a whole file");
        segment.sealed = true;
        if segment.index_state == IndexState::Complete && segment.bytes > 0 {
            let segment_bytes = segment.bytes;
            let bytes = segment.index.encode(segment_bytes);
            segment.index = SegmentIndex::default();
            segment.index_state = IndexState::OnDisk;
            let op = DiskOp::WriteIndex {
                file,
                kind: IndexKind::Offsets,
                segment_bytes,
                bytes,
            };
            self.request(op, Pending::Chore);
        }
    }

    /// Writes what found no space once more. Appends are taken again when one of these writes
    /// succeeds, or none is left.
    pub fn retry_writes(&mut self) {
        if !self.space.take_retry() {
            return;
        }
        for log_id in self.space.take_fileless() {
            if let Some(slot) = self.slot_of(log_id).filter(|_| self.offline.is_none()) {
                self.keep_a_file(slot);
            }
        }
        let slots: Vec<LogSlot> = self.slots().collect();
        for slot in slots {
            let waits = |log: &PartitionLog| {
                log.mode == Mode::Lazy || log.switch.is_some() || log.bulk.is_some()
            };
            let stalled = self.log(slot).is_some_and(waits);
            self.write_back(slot, stalled);
            self.continue_trim(slot);
        }
        self.shrink_tail();
        if !self.outbox.has_writes() {
            self.space.end_exhaustion();
        }
    }

    fn sync_done(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        extent: Extent,
        result: Result<DiskData, DiskError>,
    ) {
        if let Err(error) = self.fail_if_removed(slot, log_id, extent, result) {
            if mutant!(FailedSyncRetried) {
                return self.sync_segments(slot);
            }
            // After a failed sync the kernel counts the pages as clean, so a second sync would prove nothing.
            self.go_offline(&error.to_string());
        }
        // For the same reason no later sync is believed.
        if self.offline.is_some() {
            return;
        }
        // The log may have been deleted meanwhile.
        let Some(log) = self.same_log(slot, log_id) else {
            return;
        };
        let end = log.surviving_end(extent.generation, extent.end);
        let mut gained = 0;
        if let Some(segment) = log
            .segment_mut(extent.segment)
            .filter(|segment| segment.base_offset < end)
        {
            let bytes = extent.bytes.min(segment.written_bytes);
            gained = bytes.saturating_sub(segment.synced_bytes);
            segment.synced_bytes += gained;
        }
        log.progress.sync(end);
        log.invariants();
        let is_closed = log.segments.back().map(|it| it.base_offset) != Some(extent.segment);
        if log.bulk.is_some() || log.mode == Mode::Lazy {
            self.done.synced_bytes += gained;
        }
        self.done.files += u64::from(is_closed);
        self.vouch_for_closed(slot, is_closed, gained);
        self.advanced.push(slot);
        // What was written meanwhile may want a sync of its own.
        self.go_on(slot);
        self.flush_if_due(slot);
        self.hurry_closed(slot);
    }

    /// Tells the journal what of a log that does not journal has become durable, once a segment is closed. Nothing else
    /// of such a log would ever ask for a checkpoint, and a start looks through all that is behind the last one.
    fn vouch_for_closed(&mut self, slot: LogSlot, is_closed: bool, bytes: u64) {
        let log = self.held(slot);
        if log.mode != Mode::Lazy || !log.is_steady() || self.flushing {
            return;
        }
        let operation = Operation::recovery_point(log.recovery_point(), log.generation);
        self.open.vouch(bytes);
        if is_closed {
            self.journal_control(slot, &operation, None);
        }
    }

    /// Remembers what a read has checked, and where it ended, so that the next one starts there.
    fn learn(&mut self, slot: LogSlot, log_id: LogId, id: SegmentId, selected: &Selected) {
        let interval = self.log(slot).map_or(0, PartitionLog::index_interval);
        // Retention or compaction may have removed the segment meanwhile.
        let Some(segment) = self.same_segment(slot, log_id, id) else {
            return;
        };
        let end = selected.position + selected.bytes.len() as u64;
        segment.checked.add(selected.position..end);
        segment.read_end = Boundary {
            position: end,
            offset: selected.next_offset,
        };
        if segment.index_state == IndexState::Missing {
            let start = Boundary {
                position: selected.position,
                offset: selected.base_offset,
            };
            segment.index.learn(start, interval);
            segment.index.learn(segment.read_end, interval);
        }
    }

    fn index_done(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        id: SegmentId,
        result: Result<DiskData, DiskError>,
    ) {
        let file = match result {
            Ok(DiskData::File(bytes)) => bytes,
            Ok(
                DiskData::Done
                | DiskData::Batches(_)
                | DiskData::Pinned(_)
                | DiskData::Timestamp(_)
                | DiskData::Compacted(_),
            )
            | Err(_) => Bytes::new(),
        };
        let segment = self.same_segment(slot, log_id, id);
        // The segment may be gone, or another read has loaded the index.
        let Some(segment) = segment.filter(|it| it.index_state == IndexState::OnDisk) else {
            return;
        };
        let Some(index) = SegmentIndex::decode(&file, segment.bytes) else {
            segment.index_state = IndexState::Missing;
            return;
        };
        let bytes = index.size_bytes();
        segment.index = index;
        segment.index_state = IndexState::Complete;
        self.indexes.push(
            &self.memory,
            LoadedIndex {
                slot,
                log_id,
                segment: id,
                kind: IndexKind::Offsets,
                bytes,
            },
        );
        self.let_go_of_indexes();
    }

    pub(super) fn let_go_of_indexes(&mut self) {
        while let Some(oldest) = self
            .indexes
            .pop_evicted(&self.memory, self.limits.index_bytes)
        {
            let segment = self.same_segment(oldest.slot, oldest.log_id, oldest.segment);
            match (segment, oldest.kind) {
                (Some(segment), IndexKind::Aborted) => segment.aborted = None,
                // A segment that takes appends again after a truncation has no index file.
                (Some(segment), IndexKind::Offsets) if segment.sealed => {
                    segment.index = SegmentIndex::default();
                    segment.index_state = IndexState::OnDisk;
                    segment.index_evicted = true;
                }
                (Some(_) | None, _) => {}
            }
        }
    }

    /// The segment, if neither its log nor compaction has let go of it meanwhile.
    pub(super) fn same_segment(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        id: SegmentId,
    ) -> Option<&mut Segment> {
        let log = self.same_log(slot, log_id)?;
        let segment = log.segment_mut(id.base_offset);
        segment.filter(|segment| segment.id() == id)
    }
}

fn unexpected() -> DiskError {
    DiskError::new(
        "",
        DiskErrorKind::Failed,
        "the disk answered another question",
    )
}

pub(super) fn expect_batches(data: DiskData) -> Result<Selected, DiskError> {
    match data {
        DiskData::Batches(selected) => Ok(selected),
        DiskData::Done
        | DiskData::Pinned(_)
        | DiskData::Timestamp(_)
        | DiskData::File(_)
        | DiskData::Compacted(_) => Err(unexpected()),
    }
}

fn expect_timestamp(data: DiskData) -> Result<Option<TimestampHit>, DiskError> {
    match data {
        DiskData::Timestamp(hit) => Ok(hit),
        DiskData::Done
        | DiskData::Batches(_)
        | DiskData::Pinned(_)
        | DiskData::File(_)
        | DiskData::Compacted(_) => Err(unexpected()),
    }
}
