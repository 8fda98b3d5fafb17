//! Reads for `read_committed` consumers: the batches, and the aborted transactions that overlap them (rule X2).
//!
//! ```text
//!  read the batches -> load the list of their segment -> find it again in the log, if the file is lost or damaged
//! ```
//!
//! If the log was compacted or truncated between two of these steps, the read begins anew.

use std::ops::Range;

use chronik_model::{LogId, Offset};

use super::complete::expect_batches;
use super::indexes::LoadedIndex;
use super::read::read_completion;
use super::transactions::{Job, View, write_list};
use super::walk::{Stride, Walk};
use super::{Completion, LogStore, Pending, ReadOutcome, ReadRequest};
use crate::disk::DiskError;
use crate::log::transactions::{AbortedList, AbortedTransaction, Repair};
use crate::log::{IndexKind, LogSlot, PartitionLog, SegmentId};
use crate::request::{DiskData, DiskOp};

/// A read that waits for its batches, or for a list.
#[derive(Debug)]
pub(super) struct CommittedRead {
    view: View,
    generation: u32,
    request: ReadRequest,
    /// The offsets whose aborted transactions are not found yet.
    missing: Range<Offset>,
    found: Vec<AbortedTransaction>,
    /// The batches, while a list is loaded.
    held: Option<Completion>,
}

/// The list of a segment, and who waits for it.
#[derive(Debug, Clone, Copy)]
pub(super) struct WantedList {
    view: View,
    segment: SegmentId,
    waiter: Waiter,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Waiter {
    Read { ticket: u64 },
    Compaction { run: u64 },
}

impl CommittedRead {
    fn new(slot: LogSlot, log: &PartitionLog, request: &ReadRequest) -> Self {
        Self {
            view: View::of(slot, log),
            generation: log.generation,
            request: *request,
            missing: request.from..request.from,
            found: Vec::new(),
            held: None,
        }
    }

    /// The log `truncated` ends at `end` now.
    pub(super) fn truncate(&mut self, truncated: LogId, end: Offset) {
        if self.view.log_id == truncated {
            self.request.bound = self.request.bound.min(end);
        }
    }
}

/// Each transaction once, by first offset.
pub(super) fn each_once(mut found: Vec<AbortedTransaction>) -> Vec<AbortedTransaction> {
    found.sort_unstable_by_key(|it| (it.marker_offset, it.first_offset));
    found.dedup_by_key(|it| it.marker_offset);
    found.sort_unstable_by_key(|it| it.first_offset);
    found
}

impl LogStore {
    /// Like [`LogStore::read`], for a request whose bound is at most the last stable offset. Also returns the aborted
    /// transactions that overlap the batches, by first offset. After [`ReadOutcome::OnDisk`] they come with the completion.
    pub fn read_committed(
        &mut self,
        slot: LogSlot,
        request: &ReadRequest,
        ticket: u64,
    ) -> (ReadOutcome, Vec<AbortedTransaction>) {
        let outcome = self.read(slot, request, ticket);
        let Some(log) = self.log(slot) else {
            return (outcome, Vec::new());
        };
        let mut read = CommittedRead::new(slot, log, request);
        if let ReadOutcome::Batches {
            pieces,
            next_offset,
            ..
        } = &outcome
        {
            read.missing.end = *next_offset;
            let Err(segment) = log.find_aborted(&mut read.missing, &mut read.found) else {
                return (outcome, each_once(read.found));
            };
            read.held = Some(read_completion(request.from, pieces, *next_offset, ticket));
            self.load_list(slot, segment, Waiter::Read { ticket });
        }
        self.transactional.reads.insert(ticket, read);
        (ReadOutcome::OnDisk, Vec::new())
    }

    /// Adds the aborted transactions to a finished read that wants them. `None` if it has to wait for more.
    pub(super) fn add_aborted(&mut self, mut completion: Completion) -> Option<Completion> {
        let (ticket, next_offset, aborted) = match &mut completion {
            Completion::Read {
                ticket,
                result,
                aborted,
            } => {
                let selected = result.as_ref().ok().filter(|it| !it.bytes.is_empty());
                (*ticket, selected.map(|it| it.next_offset), aborted)
            }
            Completion::Range {
                ticket,
                next_offset,
                aborted,
                ..
            } => (*ticket, Some(*next_offset), aborted),
            Completion::Timestamp { .. } | Completion::Replaced { .. } => return Some(completion),
        };
        let read = self.transactional.reads.remove(&ticket);
        let Some((mut read, next_offset)) = read.zip(next_offset) else {
            return Some(completion);
        };
        let is_same = |log: &&PartitionLog| {
            log.generation == read.generation && log.local_start <= read.request.from
        };
        let Some(log) = self.log_in(read.view).filter(is_same) else {
            return self.read_anew(&read, ticket);
        };
        read.missing.end = next_offset;
        let Err(segment) = log.find_aborted(&mut read.missing, &mut read.found) else {
            *aborted = each_once(read.found);
            return Some(completion);
        };
        read.held = Some(completion);
        self.load_list(read.view.slot, segment, Waiter::Read { ticket });
        self.transactional.reads.insert(ticket, read);
        None
    }

    fn read_anew(&mut self, read: &CommittedRead, ticket: u64) -> Option<Completion> {
        let (View { slot, log_id, .. }, from) = (read.view, read.request.from);
        let log = self.same_log(slot, log_id);
        let Some(log) = log.filter(|log| log.local_start <= from) else {
            return Some(read_completion(from, &[], from, ticket));
        };
        let request = ReadRequest {
            bound: read.request.bound.min(log.last_stable_offset(log.log_end)),
            ..read.request
        };
        let (
            ReadOutcome::Batches {
                pieces,
                next_offset,
                ..
            },
            found,
        ) = self.read_committed(slot, &request, ticket)
        else {
            return None;
        };
        let mut completion = read_completion(from, &pieces, next_offset, ticket);
        if let Completion::Read { aborted, .. } = &mut completion {
            *aborted = found;
        }
        Some(completion)
    }

    /// Asks for the list of a closed segment.
    pub(super) fn load_list(&mut self, slot: LogSlot, segment: SegmentId, waiter: Waiter) {
        let log = self.held(slot);
        let wanted = WantedList {
            view: View::of(slot, log),
            segment,
            waiter,
        };
        let op = DiskOp::ReadIndex {
            file: log.file_of(segment),
            kind: IndexKind::Aborted,
        };
        self.request(op, Pending::Transactions(Box::new(Job::LoadList(wanted))));
    }

    pub(super) fn list_read(
        &mut self,
        wanted: WantedList,
        result: Result<DiskData, DiskError>,
    ) -> Option<Completion> {
        let Some((log, segment_bytes)) = self.lacks(&wanted) else {
            return self.wake(wanted.waiter, Ok(()));
        };
        if let Ok(DiskData::File(bytes)) = result
            && let Some(list) = AbortedList::decode(&bytes, wanted.segment, segment_bytes)
        {
            return self.list_found(&wanted, list);
        }
        let base = wanted.segment.base_offset;
        let repair = Repair::new(log, base);
        self.repair(wanted, Walk::new(base), repair)
    }

    /// The log and the size of the segment, unless the list is in memory by now or is not wanted any more.
    fn lacks(&self, wanted: &WantedList) -> Option<(&PartitionLog, u64)> {
        let log = self.log_in(wanted.view)?;
        let segment = log.segment(wanted.segment)?;
        segment.aborted.is_none().then_some((log, segment.bytes))
    }

    fn repair(
        &mut self,
        wanted: WantedList,
        mut walk: Walk,
        mut repair: Repair,
    ) -> Option<Completion> {
        let log = self.held(wanted.view.slot);
        while !repair.is_done(walk.at) {
            match walk.plan(log, log.log_end) {
                Stride::Memory(pieces) => walk.pass(&pieces, |batch| repair.take(batch)),
                Stride::Disk(op) => {
                    let job = Job::RepairList(wanted, walk, repair);
                    self.request(op, Pending::Transactions(Box::new(job)));
                    return None;
                }
                // The files are being cut. The reader gets nothing this time.
                Stride::Halt if !log.cuts.is_empty() => return self.give_up(wanted.waiter),
                Stride::Halt => break,
            }
        }
        let list = repair.list();
        let path = log.file_of(wanted.segment).index_path(IndexKind::Aborted);
        self.request(write_list(log, wanted.segment, &list), Pending::Chore);
        self.transactional.warnings.push(format!(
            "{path}: the list of aborted transactions could not be read, and was made again from the log"
        ));
        self.list_found(&wanted, list)
    }

    pub(super) fn repair_read(
        &mut self,
        wanted: WantedList,
        (mut walk, mut repair): (Walk, Repair),
        result: Result<DiskData, DiskError>,
    ) -> Option<Completion> {
        if self.lacks(&wanted).is_none() {
            return self.wake(wanted.waiter, Ok(()));
        }
        match result.and_then(expect_batches) {
            Ok(selected) => {
                let pieces = walk.arrived(selected);
                walk.pass(&pieces, |batch| repair.take(batch));
                self.repair(wanted, walk, repair)
            }
            Err(error) => self.wake(wanted.waiter, Err(error)),
        }
    }

    fn list_found(&mut self, wanted: &WantedList, list: AbortedList) -> Option<Completion> {
        let View { slot, log_id, .. } = wanted.view;
        let bytes = size_of_val(list.as_slice());
        let segment = self.same_segment(slot, log_id, wanted.segment);
        segment.expect("the segment lacked its list").aborted = Some(list);
        self.indexes.push(
            &self.memory,
            LoadedIndex {
                slot,
                log_id,
                segment: wanted.segment,
                kind: IndexKind::Aborted,
                bytes,
            },
        );
        let completion = self.wake(wanted.waiter, Ok(()));
        self.let_go_of_indexes();
        completion
    }

    /// Lets a waiter look for its list again, or tells it why there is none.
    fn wake(&mut self, waiter: Waiter, result: Result<(), DiskError>) -> Option<Completion> {
        let ticket = match waiter {
            Waiter::Read { ticket } => ticket,
            Waiter::Compaction { run } => {
                self.compaction_done(run, result.map(|()| DiskData::Done));
                return None;
            }
        };
        let read = self.transactional.reads.get_mut(&ticket);
        let held = read.and_then(|read| read.held.take());
        let held = held.expect("a read holds its batches while it waits for a list");
        self.add_aborted(
            result.map_or_else(|error| Completion::read(ticket, Err(error)), |()| held),
        )
    }

    fn give_up(&mut self, waiter: Waiter) -> Option<Completion> {
        let Waiter::Read { ticket } = waiter else {
            return self.wake(waiter, Ok(()));
        };
        let from = self.transactional.reads.remove(&ticket)?.request.from;
        Some(read_completion(from, &[], from, ticket))
    }
}
