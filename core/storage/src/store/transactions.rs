//! Markers, and what the store does for transactions by itself: it rereads a log after a deep truncation, and writes the
//! lists of closed segments. A log has one such disk operation at a time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_model::batch::{BatchHeader, EndTxnMarker, Marker};
use chronik_model::{LeaderEpoch, LogId, Offset, ProducerId};

use super::aborted::{CommittedRead, WantedList};
use super::complete::expect_batches;
use super::walk::{Stride, Walk};
use super::{Completion, LogAppend, LogStore, Pending};
use crate::disk::DiskError;
use crate::log::producers::{MarkerError, MarkerTry};
use crate::log::transactions::{AbortedList, Repair};
use crate::log::{IndexKind, LogSlot, PartitionLog, SegmentId};
use crate::request::{DiskData, DiskOp};

/// Reads in a row that may fail while a log is reread. Then the log counts as damaged.
const MAX_FAILED_READS: u8 = 3;

/// What is under way for transactions.
#[derive(Debug, Default)]
pub(super) struct Transactional {
    /// Logs that are being reread, or whose list is being written.
    busy: BTreeSet<LogId>,
    /// Reads of `read_committed` consumers that wait for the disk, by ticket.
    pub(super) reads: BTreeMap<u64, CommittedRead>,
    pub(super) warnings: Vec<String>,
}

/// A log, as long as its transactions are not taken back.
#[derive(Debug, Clone, Copy)]
pub(super) struct View {
    pub(super) slot: LogSlot,
    pub(super) log_id: LogId,
    cuts: u32,
}

/// What a disk operation for transactions was for.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a job is kept in a box")]
pub(super) enum Job {
    Reread {
        view: View,
        walk: Walk,
        failures: u8,
    },
    WriteList {
        view: View,
        segment: SegmentId,
        count: u32,
    },
    LoadList(WantedList),
    RepairList(WantedList, Walk, Repair),
}

impl View {
    pub(super) const fn of(slot: LogSlot, log: &PartitionLog) -> Self {
        Self {
            slot,
            log_id: log.log_id,
            cuts: log.transactions.cuts,
        }
    }
}

impl LogStore {
    /// Checks a marker and appends it, like [`LogStore::append`]. Returns its offset.
    ///
    /// # Errors
    /// Those of [`PartitionLog::check_marker`].
    ///
    /// # Panics
    /// The slot has no log.
    pub fn append_marker(
        &mut self,
        slot: LogSlot,
        marker: &Marker,
        leader_epoch: LeaderEpoch,
        wall_ms: i64,
    ) -> Result<Offset, MarkerError> {
        self.held(slot).check_marker(marker)?;
        let batch = marker.to_batch(wall_ms);
        let append = LogAppend {
            header: &BatchHeader::parse(&batch).expect("a marker is a batch"),
            batch: &batch,
            leader_epoch,
            append_time_ms: None,
        };
        let placement = self.append(slot, &append).expect("the slot has a log");
        Ok(placement.base_offset)
    }

    /// Notes the try of the marker that was just appended.
    pub fn note_marker_try(&mut self, slot: LogSlot, producer_id: ProducerId, newest: MarkerTry) {
        let producers = &mut self.held_mut(slot).producers;
        producers.note_marker_try(producer_id, newest);
    }

    /// The batches of a log up to leader epoch `newest` come from a backup. They are committed, and open no transaction: a
    /// backup may end between a batch and its marker.
    pub fn note_restored(&mut self, slot: LogSlot, newest: LeaderEpoch) {
        self.held_mut(slot).set_restored_epoch(newest);
        self.push_transactions(slot);
    }

    /// Lines for the operator about transactions since the last call.
    pub fn take_transaction_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.transactional.warnings)
    }

    /// Begins what is due for the transactions of a log.
    #[inline]
    pub(super) fn push_transactions(&mut self, slot: LogSlot) {
        if self.held(slot).transactions.has_work() {
            self.begin_job(slot);
        }
    }

    #[inline(never)]
    fn begin_job(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        let is_busy = self.transactional.busy.contains(&log.log_id);
        if is_busy || log.failed.is_some() || !log.cuts.is_empty() {
            return;
        }
        let view = View::of(slot, log);
        if let Some(unread) = log.unread_transactions() {
            return self.reread(view, Walk::new(unread.start), 0);
        }
        if let Some((segment, list)) = self.held_mut(slot).next_list() {
            let count = u32::try_from(list.as_slice().len()).unwrap_or(u32::MAX);
            let job = Job::WriteList {
                view,
                segment,
                count,
            };
            let op = write_list(self.held(slot), segment, &list);
            self.ask_for(view, op, job);
        }
    }

    /// Takes in what memory has of the offsets to reread, and asks the disk for more.
    fn reread(&mut self, view: View, mut walk: Walk, failures: u8) {
        while let Some(unread) = self.held(view.slot).unread_transactions() {
            match walk.plan(self.held(view.slot), unread.end) {
                Stride::Memory(pieces) => self.take_reread(view.slot, &mut walk, &pieces),
                Stride::Disk(op) => {
                    let job = Job::Reread {
                        view,
                        walk,
                        failures,
                    };
                    return self.ask_for(view, op, job);
                }
                Stride::Halt => return,
            }
        }
    }

    fn take_reread(&mut self, slot: LogSlot, walk: &mut Walk, pieces: &[Bytes]) {
        let log = self.held_mut(slot);
        walk.pass(pieces, |batch| {
            log.reread_batch(batch.header(), EndTxnMarker::of_batch(batch))
        });
        log.reread_to(walk.at);
        self.advanced.push(slot);
    }

    fn ask_for(&mut self, view: View, op: DiskOp, job: Job) {
        self.transactional.busy.insert(view.log_id);
        self.request(op, Pending::Transactions(Box::new(job)));
    }

    pub(super) fn job_done(
        &mut self,
        job: Job,
        result: Result<DiskData, DiskError>,
    ) -> Option<Completion> {
        let view = match job {
            Job::LoadList(wanted) => return self.list_read(wanted, result),
            Job::RepairList(wanted, walk, repair) => {
                return self.repair_read(wanted, (walk, repair), result);
            }
            Job::Reread { view, .. } | Job::WriteList { view, .. } => view,
        };
        self.transactional.busy.remove(&view.log_id);
        self.same_log(view.slot, view.log_id)?;
        if self.log_in(view).is_none() {
            self.push_transactions(view.slot);
        } else if let Job::Reread { walk, failures, .. } = job {
            self.reread_done(view, walk, failures, result);
        } else if let (Job::WriteList { segment, count, .. }, Ok(_)) = (job, result) {
            // After a failure the transactions stay in memory, and the next write or sync of the log tries again.
            self.held_mut(view.slot).note_list(segment, count);
            self.push_transactions(view.slot);
        }
        None
    }

    fn reread_done(
        &mut self,
        view: View,
        mut walk: Walk,
        failures: u8,
        result: Result<DiskData, DiskError>,
    ) {
        match result.and_then(expect_batches) {
            Ok(selected) => {
                let pieces = walk.arrived(selected);
                self.take_reread(view.slot, &mut walk, &pieces);
                self.reread(view, walk, 0);
            }
            Err(_) if failures < MAX_FAILED_READS => self.reread(view, walk, failures + 1),
            Err(error) => {
                let failed = &mut self.held_mut(view.slot).failed;
                failed.get_or_insert_with(|| error.to_string());
                self.advanced.push(view.slot);
            }
        }
    }

    /// The log, unless it was deleted or its transactions were taken back meanwhile.
    pub(super) fn log_in(&self, view: View) -> Option<&PartitionLog> {
        let log = self.log(view.slot)?;
        (log.log_id == view.log_id && log.transactions.cuts == view.cuts).then_some(log)
    }
}

/// The operation that writes the list of a closed segment.
pub(super) fn write_list(log: &PartitionLog, segment: SegmentId, list: &AbortedList) -> DiskOp {
    let segment_bytes = log.segment(segment).expect("a list has its segment").bytes;
    DiskOp::WriteIndex {
        file: log.file_of(segment),
        kind: IndexKind::Aborted,
        segment_bytes,
        bytes: list.encode(segment, segment_bytes),
    }
}
