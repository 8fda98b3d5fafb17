//! Reads for another tier: across segments, with the aborted transactions, and never past a missing offset.

use std::ops::Range;

use bytes::Bytes;
use chronik_model::Offset;
use chronik_model::batch::BatchHeader;

use super::aborted::each_once;
use super::transactions::View;
use super::{Completion, LogStore, ReadOutcome, ReadRequest, StoreError, Transfer, TransferError};
use crate::log::transactions::AbortedTransaction;
use crate::log::{LogSlot, PartitionLog};

/// Bytes of one read: an operation of another log may have to wait for it.
const STEP_BYTES: usize = 1 << 20;
/// The tickets of the store's own reads have this bit. Callers count theirs from 0.
const OWN_TICKET: u64 = 1 << 63;

/// The batches of one upload, while they are gathered.
#[derive(Debug)]
pub(super) struct Upload {
    view: View,
    ticket: u64,
    /// What is still to be read.
    offsets: Range<Offset>,
    /// Bytes that may still be added.
    room: usize,
    pieces: Vec<Bytes>,
    aborted: Vec<AbortedTransaction>,
}

/// What one read has found.
struct Found {
    pieces: Vec<Bytes>,
    next_offset: Offset,
    aborted: Vec<AbortedTransaction>,
}

impl LogStore {
    /// Reads the batch that holds the first offset, or the next one behind a gap, and those that follow it. None reaches
    /// beyond the offsets or the last stable offset. They have at most `max_bytes`, unless the first one is larger.
    ///
    /// [`LogStore::take_transfers`] has the answer. It is an error if an offset was deleted or evicted before it was read.
    pub fn read_upload(
        &mut self,
        slot: LogSlot,
        offsets: Range<Offset>,
        max_bytes: u64,
        ticket: u64,
    ) {
        let log = self.held(slot);
        let end = offsets.end.min(log.last_stable_offset(log.stable_end()));
        let upload = Upload {
            view: View::of(slot, log),
            ticket,
            offsets: offsets.start..end,
            room: usize::try_from(max_bytes).unwrap_or(usize::MAX),
            pieces: Vec::new(),
            aborted: Vec::new(),
        };
        self.transfers.begun += 1;
        self.gather(OWN_TICKET | self.transfers.begun, upload, None);
    }

    /// Takes a finished read if it is that of an upload, and returns any other.
    pub(super) fn unless_of_upload(&mut self, completion: Completion) -> Option<Completion> {
        let (own, result, aborted) = match completion {
            Completion::Read {
                ticket,
                result,
                aborted,
            } if self.transfers.uploads.contains_key(&ticket) => (ticket, result, aborted),
            Completion::Read { .. }
            | Completion::Range { .. }
            | Completion::Timestamp { .. }
            | Completion::Replaced { .. } => return Some(completion),
        };
        let upload = self.transfers.uploads.remove(&own)?;
        match result {
            Ok(selected) => {
                let found = Found {
                    pieces: vec![selected.bytes],
                    next_offset: selected.next_offset,
                    aborted,
                };
                self.gather(own, upload, Some(found));
            }
            Err(error) => {
                // A file that was evicted during the read is no damage.
                let error = self.log_of(&upload).err().unwrap_or_else(|| error.into());
                self.transfers.answers.push((upload.ticket, Err(error)));
            }
        }
        None
    }

    /// Goes on until the upload is whole, or waits for the disk.
    fn gather(&mut self, own: u64, mut upload: Upload, mut found: Option<Found>) {
        let result = loop {
            let goes_on = self.log_of(&upload).and_then(|log| match found.take() {
                Some(found) => upload.add(log, found),
                None => Ok(true),
            });
            match goes_on {
                Ok(true) => {}
                Ok(false) => break Ok(()),
                Err(error) => break Err(error),
            }
            match self.read_committed(upload.view.slot, &upload.request(), own) {
                (
                    ReadOutcome::Batches {
                        pieces,
                        next_offset,
                        ..
                    },
                    aborted,
                ) => {
                    found = Some(Found {
                        pieces,
                        next_offset,
                        aborted,
                    });
                }
                (ReadOutcome::OnDisk, _) => {
                    self.transfers.uploads.insert(own, upload);
                    return;
                }
            }
        };
        let read = Transfer::Read {
            pieces: upload.pieces,
            aborted: each_once(upload.aborted),
        };
        let answer = (upload.ticket, result.map(|()| read));
        self.transfers.answers.push(answer);
    }

    /// The log, if it still has what the upload reads next.
    fn log_of(&self, upload: &Upload) -> Result<&PartitionLog, TransferError> {
        let log = self.log_in(upload.view).filter(|log| log.cuts.is_empty());
        let log = log.ok_or(TransferError::Changed)?;
        if let Some(reason) = &log.failed {
            return Err(StoreError::LogFailed(reason.clone()).into());
        }
        if upload.offsets.start < log.local_start {
            return Err(TransferError::Gone(upload.offsets.start));
        }
        Ok(log)
    }
}

impl Upload {
    fn request(&self) -> ReadRequest {
        ReadRequest {
            from: self.offsets.start,
            bound: self.offsets.end,
            max_bytes: self.room.min(STEP_BYTES),
            at_least_one: true,
            as_range: false,
            is_urgent: false,
        }
    }

    /// Takes in what a read has found. Returns whether more may fit.
    fn add(&mut self, log: &PartitionLog, found: Found) -> Result<bool, TransferError> {
        let bytes: usize = found.pieces.iter().map(Bytes::len).sum();
        if bytes == 0 || (bytes > self.room && !self.pieces.is_empty()) {
            return Ok(false);
        }
        let due = self.offsets.start;
        let first = found.pieces.first().map(|piece| BatchHeader::parse(piece));
        let first = first.and_then(Result::ok).map(|it| it.base_offset());
        let is_dense = log.segment_of(due).is_some_and(|it| it.generation == 0);
        if first.is_none_or(|first| first > due && is_dense) {
            let reason = format!("{}: the segments lack offset {due}", log.directory);
            return Err(TransferError::Unfit(reason));
        }
        self.pieces.extend(found.pieces);
        self.aborted.extend(found.aborted);
        self.offsets.start = found.next_offset;
        self.room = self.room.saturating_sub(bytes);
        Ok(self.room > 0 && !self.offsets.is_empty())
    }
}
