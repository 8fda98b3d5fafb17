//! The segments of a return, until they are in the log. They have names like those of compaction, and may have gaps.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::batch::{BatchHeader, batches};
use chronik_model::{Now, Offset, ProducerId};

use crate::checkpoint::MAX_OFFSET;
use crate::log::placement::NewBatch;
use crate::log::segment::{Arrival, IndexState};
use crate::log::transactions::{AbortedList, AbortedTransaction};
use crate::log::{
    EpochHistory, FileKey, IndexKind, PartitionLog, Segment, SegmentCheckpoint, SegmentId,
};
use crate::request::{DiskOp, WriteWay};
use crate::store::TransferError;

/// What has come back of one log.
#[derive(Debug)]
pub(super) struct Staged {
    /// The new local start.
    from: Offset,
    /// Base of the log's first segment.
    until: Offset,
    /// All batches below this offset have come.
    at: Offset,
    /// End of the last batch, if one has come.
    batches_end: Option<Offset>,
    /// Oldest first. The last one takes batches until it is sealed.
    segments: Vec<Segment>,
    /// The first offsets of aborted transactions that may overlap the last segment, by marker and producer.
    aborted: BTreeMap<(Offset, ProducerId), Offset>,
    /// Most offsets between the first record and the marker of an aborted transaction.
    longest: i64,
    epochs: EpochHistory,
}

impl Staged {
    pub(super) fn new(from: Offset, until: Offset) -> Self {
        Self {
            from,
            until,
            at: from,
            batches_end: None,
            segments: Vec::new(),
            aborted: BTreeMap::new(),
            longest: 0,
            epochs: EpochHistory::default(),
        }
    }

    pub(super) const fn until(&self) -> Offset {
        self.until
    }

    /// Whether the batches reach the log.
    pub(super) fn is_whole(&self) -> bool {
        self.at >= self.until
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = SegmentId> {
        self.segments.iter().map(Segment::id)
    }

    /// Most bytes that this adds to the log's checkpoint.
    pub(super) fn checkpoint_bytes(&self) -> usize {
        self.segments.len() * SegmentCheckpoint::BYTES
            + self.epochs.pairs().len() * EpochHistory::PAIR_BYTES
    }

    /// All files are durable.
    pub(super) fn put_into(self, log: &mut PartitionLog) {
        log.put_in_front(self.from, self.segments, &self.epochs, self.longest);
    }

    /// Takes in the batches below `end`, and returns what the disk has to do for them.
    pub(super) fn take(
        &mut self,
        log: &mut PartitionLog,
        bytes: &Bytes,
        aborted: &[AbortedTransaction],
        end: Offset,
        now: Now,
    ) -> Result<Vec<DiskOp>, TransferError> {
        let directory = log.directory.clone();
        let unfit = |why: String| TransferError::Unfit(format!("{directory}: {why}"));
        self.note_aborted(aborted).map_err(unfit)?;
        let mut steps = Vec::new();
        for batch in batches(bytes) {
            let checked = batch.and_then(|batch| batch.check_crc().map(|()| batch));
            let batch = checked.map_err(|error| unfit(format!("offset {}: {error}", self.at)))?;
            if self.is_due(batch.header()).map_err(unfit)? {
                let batch_bytes = bytes.slice_ref(batch.bytes());
                self.append(log, batch.header(), batch_bytes, now, &mut steps);
            }
        }
        self.at = self.at.max(end);
        if self.is_whole() && self.from < self.until {
            if self.segments.is_empty() {
                // The offsets are one gap. The local start still needs a segment.
                let id = self.open(log, self.from);
                steps.push(write(log.file_of(id), 0, Vec::new()));
            }
            self.seal(log, self.until, &mut steps);
        }
        Ok(steps)
    }

    fn note_aborted(&mut self, aborted: &[AbortedTransaction]) -> Result<(), String> {
        for it in aborted {
            let (first, marker) = (it.first_offset, it.marker_offset);
            if first < Offset::ZERO || first >= marker || marker > MAX_OFFSET {
                return Err(format!(
                    "no transaction has the offsets {first} to {marker}"
                ));
            }
            let known = self.aborted.entry((marker, it.producer_id));
            let known = known.or_insert(first);
            *known = first.min(*known);
            self.longest = self.longest.max(marker.since(first));
        }
        Ok(())
    }

    /// Whether this is the next batch. It is not if it lies before the return, or if the log has it.
    fn is_due(&self, header: &BatchHeader) -> Result<bool, String> {
        let base = header.base_offset();
        if base >= self.until || self.from >= self.until {
            return Ok(false);
        }
        let last = header.last_offset();
        let is_first = self.batches_end.is_none() && self.at == self.from;
        if is_first && last < self.from {
            return Ok(false);
        }
        // Only the new local start may lie inside a batch.
        let lowest = if is_first { Offset::ZERO } else { self.at };
        if base < lowest || last < base || last >= self.until {
            return Err(format!(
                "a batch has the offsets {base} to {last}, but only {} to {} are missing",
                self.at,
                self.until - 1
            ));
        }
        Ok(true)
    }

    fn append(
        &mut self,
        log: &mut PartitionLog,
        header: &BatchHeader,
        bytes: Bytes,
        now: Now,
        steps: &mut Vec<DiskOp>,
    ) {
        let batch = NewBatch::stored(header).appended();
        // A gap belongs to the segment and the epoch behind it.
        let first = self.from.min(batch.base_offset);
        let after = self.batches_end.unwrap_or(first);
        let has_room = |it: &Segment| it.bytes + batch.bytes <= log.config.segment_bytes;
        if !self.segments.last().is_some_and(has_room) {
            self.seal(log, after, steps);
            self.open(log, after);
        }
        let segment = self.segments.last_mut().expect("a segment is open");
        let position = segment.append(&batch, log.index_interval());
        let arrival = Arrival {
            now,
            is_of_past: true,
        };
        segment.note_arrival(batch.max_timestamp_ms, &log.config, arrival);
        match steps.last_mut() {
            Some(DiskOp::Write { buffers, .. }) => buffers.push(bytes),
            Some(_) | None => steps.push(write(log.file_of(segment.id()), position, vec![bytes])),
        }
        self.epochs.assign(header.leader_epoch(), after);
        self.at = header.next_offset();
        self.batches_end = Some(self.at);
    }

    fn open(&mut self, log: &mut PartitionLog, base: Offset) -> SegmentId {
        let mut segment = Segment::new(base);
        segment.generation = log.compaction.next_generation();
        let id = segment.id();
        self.segments.push(segment);
        id
    }

    /// Ends the last segment at `end`. It is durable, with its indexes, once `steps` are done.
    fn seal(&mut self, log: &PartitionLog, end: Offset, steps: &mut Vec<DiskOp>) {
        let Some(segment) = self.segments.last_mut() else {
            return;
        };
        let (id, segment_bytes) = (segment.id(), segment.bytes);
        let all = self.aborted.iter();
        let all = all.map(|((marker, producer_id), first)| AbortedTransaction {
            producer_id: *producer_id,
            first_offset: *first,
            marker_offset: *marker,
        });
        let overlaps =
            |it: &AbortedTransaction| it.first_offset < end && it.marker_offset >= id.base_offset;
        let list: AbortedList = all.filter(overlaps).collect();
        self.aborted.retain(|(marker, _), _| *marker >= end);
        (segment.written_bytes, segment.synced_bytes) = (segment_bytes, segment_bytes);
        (segment.sealed, segment.index_state) = (true, IndexState::OnDisk);
        segment.aborted_count = u32::try_from(list.as_slice().len()).unwrap_or(u32::MAX);
        let index = |kind, bytes| DiskOp::WriteIndex {
            file: log.file_of(id),
            kind,
            segment_bytes,
            bytes,
        };
        let file = log.file_of(id);
        steps.push(DiskOp::Sync { file });
        let offsets = std::mem::take(&mut segment.index).encode(segment_bytes);
        steps.push(index(IndexKind::Offsets, offsets));
        if segment.aborted_count > 0 {
            steps.push(index(IndexKind::Aborted, list.encode(id, segment_bytes)));
        }
    }
}

pub(super) const fn write(file: FileKey, position: u64, buffers: Vec<Bytes>) -> DiskOp {
    DiskOp::Write {
        file,
        position,
        buffers,
        way: WriteWay::Cached,
    }
}
