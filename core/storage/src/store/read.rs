//! Reading: from the tail where it is in memory, from segments where it is not.

use bytes::Bytes;
use chronik_model::batch::BatchView;
use chronik_model::{LogId, Offset, mutant};

use super::{Completion, LogStore, Pending};
use crate::log::segment::IndexState;
use crate::log::{IndexKind, LogSlot, PartitionLog, Segment, SegmentId};
use crate::request::{DiskOp, FileRange, PinnedFile};
use crate::select::{Boundary, Selected, Selection, TimestampQuery};

/// What to read.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    /// First offset wanted; the batch that holds it comes whole.
    pub from: Offset,
    /// Nothing at or behind this offset.
    pub bound: Offset,
    /// Most bytes.
    pub max_bytes: usize,
    /// Whether one batch is returned even if it is larger than that.
    pub at_least_one: bool,
    /// Whether the answer may be a range of a segment's file: a [`Completion::Range`].
    pub as_range: bool,
    /// Whether replication or a coordinator waits for it, so that it goes before the reads of consumers.
    pub is_urgent: bool,
}

/// What waits for the index of a segment, which tells where in it to look.
#[derive(Debug, Clone, Copy)]
pub(super) enum IndexLookup {
    Read(ReadRequest),
    /// In segments behind `after` only.
    Timestamp {
        after: Option<Offset>,
        query: TimestampQuery,
    },
}

/// What a read gave.
#[derive(Debug)]
pub enum ReadOutcome {
    /// Batches from memory; empty when there is nothing below the bound.
    Batches {
        /// The batches, in order; a piece may hold several.
        pieces: Vec<Bytes>,
        /// Their size.
        bytes: usize,
        /// Offset behind the last of them, or the one that was asked for when there is none.
        next_offset: Offset,
    },
    /// A disk operation was requested; a [`super::Completion`] with the ticket follows.
    OnDisk,
}

impl LogStore {
    /// Reads batches of one log. Offsets must have been checked against its start and end.
    pub fn read(&mut self, slot: LogSlot, request: &ReadRequest, ticket: u64) -> ReadOutcome {
        let nothing = ReadOutcome::Batches {
            pieces: Vec::new(),
            bytes: 0,
            next_offset: request.from,
        };
        // A parked Fetch may outlive its log.
        let Some(log) = self.log_mut(slot).filter(|_| request.from < request.bound) else {
            return nothing;
        };
        log.audience.note_read();
        let log = self.held(slot);
        if mutant!(RetentionHidesSegment)
            && log.config.cleanup_delete
            && log.config.retention_ms.is_some()
            && let Some(from) = log
                .next_base(log.local_start)
                .filter(|it| *it > request.from)
        {
            return self.read(slot, &ReadRequest { from, ..*request }, ticket);
        }
        if request.from < log.tail_start() {
            self.read_segment(slot, request, ticket);
            return ReadOutcome::OnDisk;
        }
        if let Some((place, range)) = self.large_in_file(slot, log, request)
            && self.ask_to_lend(place, range, request, ticket)
        {
            return ReadOutcome::OnDisk;
        }
        let log = self.held(slot);
        let mut next_offset = request.from + i64::from(mutant!(ReadSkipsABatch));

        let (mut pieces, mut bytes) = (Vec::new(), 0);
        for run in log.tail.readable(next_offset) {
            let room = request.max_bytes.saturating_sub(bytes);
            let at_least_one = pieces.is_empty() && request.at_least_one;
            let (piece, next) = run.select(next_offset, request.bound, room, at_least_one);
            if piece.is_empty() {
                break;
            }
            bytes += piece.len();
            pieces.push(piece);
            next_offset = next;
            if next <= run.last_offset {
                break;
            }
        }
        ReadOutcome::Batches {
            pieces,
            bytes,
            next_offset,
        }
    }

    /// The first batch for a read, if it is large and in its file as well as in memory.
    fn large_in_file(
        &self,
        slot: LogSlot,
        log: &PartitionLog,
        request: &ReadRequest,
    ) -> Option<((LogSlot, LogId, SegmentId), WantedRange)> {
        let most = self.limits.lent_batch_bytes;
        let run = log
            .tail
            .readable(request.from)
            .next()
            .filter(|run| run.bytes.len() > most)?;
        let holds = |batch: &BatchView<'_>| batch.header().last_offset() >= request.from;
        let (position, batch) = run.batches().find(|(_, batch)| holds(batch))?;
        let (header, size) = (batch.header(), batch.bytes().len());
        let end = Boundary {
            position: position + size as u64,
            offset: header.next_offset(),
        };
        let is_there = end.offset <= log.written_end().min(request.bound);
        let range = WantedRange {
            start: Boundary {
                position,
                offset: header.base_offset(),
            },
            end,
        };
        // What compaction has put in the place of a segment lies elsewhere in its file.
        let segment = log.segment(SegmentId::appended(run.segment))?.id();
        let fits = request.at_least_one || size <= request.max_bytes;
        let may_be_lent = request.as_range && size > most && is_there && fits;
        may_be_lent.then_some(((slot, log.log_id, segment), range))
    }

    /// Asks for the open file of checked batches, so that they leave as they lie in it. If it is not to be had they are
    /// read.
    pub(super) fn ask_to_lend(
        &mut self,
        (slot, log_id, segment): (LogSlot, LogId, SegmentId),
        range: WantedRange,
        request: &ReadRequest,
        ticket: u64,
    ) -> bool {
        let log = self.same_log(slot, log_id);
        // A file that is still to be cut must not show what was taken back.
        let Some(log) = log.filter(|log| log.cuts.is_empty()) else {
            return false;
        };
        // Retention or compaction may have removed the segment during the read.
        let Some(known) = log.segment(segment) else {
            return false;
        };
        let op = DiskOp::Read {
            file: log.file_of(segment),
            selection: Selection {
                from: request.from,
                bound: range.end.offset,
                start: range.start,
                end_position: range.end.position,
                offsets: log.offsets_of(known),
                max_bytes: request.max_bytes,
                at_least_one: true,
            },
            may_pin: true,
        };
        let pending = Pending::Read {
            slot,
            log_id,
            segment,
            request: *request,
            ticket,
            range: Some(range),
        };
        self.request(op, pending);
        true
    }

    fn read_segment(&mut self, slot: LogSlot, request: &ReadRequest, ticket: u64) {
        let log = self.held(slot);
        let segment = log.segment_of(request.from).expect("a log has a segment");
        let (id, base) = (segment.id(), segment.base_offset);
        if needs_index(segment, request) {
            self.load_index(slot, id, IndexLookup::Read(*request), ticket);
            return;
        }
        let next = log.segments.iter().rev().map(|later| later.base_offset);
        let next = next.take_while(|later| *later > base).last();
        // A file that is still to be cut must not show what was taken back.
        let bound = next.map_or(request.bound, |next| next.min(request.bound));
        let resumed = Some(segment.read_end).filter(|end| end.offset == request.from);
        let start = resumed.unwrap_or_else(|| segment.index.floor(request.from, base));
        // Where the next read can start without looking for its first batch.
        let end = boundary_of_read(segment, start, next, &ReadRequest { bound, ..*request });
        let selection = Selection {
            from: request.from,
            bound,
            start,
            end_position: end.map_or(segment.written_bytes, |end| end.position),
            offsets: log.offsets_of(segment),
            max_bytes: request.max_bytes,
            at_least_one: request.at_least_one,
        };
        let range = end
            .filter(|_| request.as_range && start.offset == request.from && log.cuts.is_empty())
            .filter(|end| segment.checked.covers(&(start.position..end.position)))
            .map(|end| WantedRange { start, end });
        let (file, log_id) = (log.file_of(id), log.log_id);
        let pending = Pending::Read {
            slot,
            log_id,
            segment: id,
            request: *request,
            ticket,
            range,
        };
        let op = DiskOp::Read {
            file,
            selection,
            may_pin: range.is_some(),
        };
        self.request(op, pending);
    }

    /// A segment had nothing left for a read: goes on where the log goes on.
    pub(super) fn read_on(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        segment: SegmentId,
        request: &ReadRequest,
        ticket: u64,
    ) -> Option<Completion> {
        let log = self.same_log(slot, log_id);
        let replaced = log
            .is_some_and(|log| log.segment(segment).is_none() && request.from >= log.local_start);
        let next = self.same_log(slot, log_id).and_then(|log| {
            if replaced {
                // Compaction has put another segment in its place, which may reach further.
                return Some(request.from);
            }
            let mut bases = log.segments.iter().map(|later| later.base_offset);
            let next = bases.find(|base| *base > segment.base_offset);
            let tail = Some(log.tail_start()).filter(|start| *start > request.from);
            next.into_iter().chain(tail).min()
        });
        let goes_on = |next: &Offset| replaced || *next > request.from;
        match next.filter(|next| goes_on(next) && *next < request.bound) {
            Some(from) => self.read_again(slot, &ReadRequest { from, ..*request }, ticket),
            None => Some(read_completion(request.from, &[], request.from, ticket)),
        }
    }

    /// Reads for somebody who waits already.
    fn read_again(
        &mut self,
        slot: LogSlot,
        request: &ReadRequest,
        ticket: u64,
    ) -> Option<Completion> {
        match self.read(slot, request, ticket) {
            ReadOutcome::OnDisk => None,
            ReadOutcome::Batches {
                pieces,
                next_offset,
                ..
            } => Some(read_completion(request.from, &pieces, next_offset, ticket)),
        }
    }

    /// Asks for the index of a closed segment. Without it, what is sought would be looked for from the segment's first
    /// byte on.
    pub(super) fn load_index(
        &mut self,
        slot: LogSlot,
        segment: SegmentId,
        question: IndexLookup,
        ticket: u64,
    ) {
        let log = self.held(slot);
        let (log_id, file) = (log.log_id, log.file_of(segment));
        let pending = Pending::Index {
            slot,
            log_id,
            segment,
            question,
            ticket,
        };
        let kind = IndexKind::Offsets;
        self.request(DiskOp::ReadIndex { file, kind }, pending);
    }

    /// The index that a question waited for is there, or never will be.
    pub(super) fn answer(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        question: &IndexLookup,
        ticket: u64,
    ) -> Option<Completion> {
        let is_gone = self.same_log(slot, log_id).is_none();
        match question {
            IndexLookup::Read(request) if is_gone => {
                Some(read_completion(request.from, &[], request.from, ticket))
            }
            IndexLookup::Read(request) => self.read_again(slot, request, ticket),
            IndexLookup::Timestamp { after, query } => {
                let found = if is_gone {
                    None
                } else {
                    self.look_behind(slot, *after, query, ticket).ok()?
                };
                let result = Ok(found);
                Some(Completion::Timestamp { ticket, result })
            }
        }
    }
}

/// Whole batches that may be sent as they lie in their file.
#[derive(Debug, Clone, Copy)]
pub(super) struct WantedRange {
    start: Boundary,
    pub(super) end: Boundary,
}

impl WantedRange {
    /// Where batches lie that were read.
    pub(super) fn of(selected: &Selected) -> Self {
        Self {
            start: Boundary {
                position: selected.position,
                offset: selected.base_offset,
            },
            end: Boundary {
                position: selected.position + selected.bytes.len() as u64,
                offset: selected.next_offset,
            },
        }
    }

    pub(super) fn completion(&self, ticket: u64, file: PinnedFile) -> Completion {
        let length = self.end.position - self.start.position;
        let range = FileRange {
            file,
            position: self.start.position,
            length: usize::try_from(length).unwrap_or(usize::MAX),
        };
        Completion::Range {
            ticket,
            range,
            next_offset: self.end.offset,
            aborted: Vec::new(),
        }
    }
}

/// Whether a read waits for the index of a closed segment. A read that continues the last one, or begins the segment, knows
/// its position. It needs the index only to find the end of a range of the file, and does without if the index was evicted.
fn needs_index(segment: &Segment, request: &ReadRequest) -> bool {
    let place = if segment.read_end.offset == request.from {
        Some(segment.read_end.position)
    } else {
        (segment.base_offset == request.from).then_some(0)
    };
    let has_place = place.is_some_and(|place| {
        let may_be_sent = request.as_range && segment.checked.covers(&(place..place + 1));
        !may_be_sent || segment.index_evicted
    });
    segment.index_state == IndexState::OnDisk && !has_place
}

/// The last boundary that is known behind the wanted batch, among what is in the file and what the
/// request has room for from `start` on. `next` is where the segment behind starts.
fn boundary_of_read(
    segment: &Segment,
    start: Boundary,
    next: Option<Offset>,
    request: &ReadRequest,
) -> Option<Boundary> {
    let limit = start.position.saturating_add(request.max_bytes as u64);
    let limit = limit.min(segment.written_bytes);
    let whole = next.filter(|next| *next <= request.bound && segment.bytes <= limit);
    let end = whole.map(|offset| Boundary {
        position: segment.bytes,
        offset,
    });
    // If the wanted offset lies in a gap, the next index entry may be the start of the wanted batch.
    let is_behind_batch = segment.generation == 0 || start.offset == request.from;
    let indexed = || {
        segment
            .index
            .last_within(limit, request.bound)
            .filter(|_| is_behind_batch)
    };
    end.or_else(indexed)
        .filter(|end| end.offset > request.from && end.position > start.position)
}

/// Batches from memory as a finished read; `from` is where the reader goes on if there are none.
pub(super) fn read_completion(
    from: Offset,
    pieces: &[Bytes],
    next_offset: Offset,
    ticket: u64,
) -> Completion {
    let selected = Selected {
        bytes: Bytes::from(pieces.concat()),
        position: 0,
        skipped_bytes: 0,
        base_offset: from,
        next_offset,
        is_next_too_large: false,
    };
    Completion::read(ticket, Ok(selected))
}
