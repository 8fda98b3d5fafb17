//! Truncation and reset of a log in memory. The files follow once the journal has the operation.
//!
//! ```text
//!  truncate(60)      journal has TRUNCATE       files are cut
//!      |-- held back: write-back, syncs, trims ------|
//!  appends go on in a new segment at 60 all the while
//! ```
//! Only what a trim needs is written and synced earlier, while the journal does not have the cut yet.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_model::{Offset, mutant};

use super::cuts::{Cut, CutState};
use super::gaps::Gaps;
use super::placement::Placement;
use super::progress::Progress;
use super::segment::TailRun;
use super::tail::Tail;
use super::{PartitionLog, Segment, SegmentId};
use crate::log::epochs::EpochHistory;
use crate::log::producers::ProducerTable;

impl PartitionLog {
    /// An end that the log had in `generation`, lowered by the cuts since then.
    #[must_use]
    pub fn surviving_end(&self, generation: u32, end: Offset) -> Offset {
        let later = self.cuts.iter().filter(|cut| cut.generation > generation);
        later.fold(end, |end, cut| end.min(cut.end))
    }

    /// The batches of a frame that no truncation has removed since they were placed.
    pub(crate) fn surviving_run(&mut self, placement: Placement, bytes: Bytes) -> Option<TailRun> {
        let end = self.surviving_end(placement.generation, placement.last_offset.next());
        let mut run = placement.holding(bytes);
        run.truncate(end);
        if run.last_offset.next() < end {
            self.fail_inside_batch(end);
        }
        (!run.bytes.is_empty()).then_some(run)
    }

    /// Where the log ends after a truncation to `end`. A log always ends with a batch, never with a gap.
    ///
    /// The place is exact in memory, and from the high watermark on. Among committed gaps on disk it is the base of the
    /// segment. Only an unclean election or a mirror's cut goes there, and the segment is then copied again.
    #[must_use]
    pub fn truncation_point(&self, end: Offset) -> Offset {
        if end >= self.log_end {
            return self.log_end;
        }
        if end <= self.local_start {
            return end;
        }
        let segment = self.segment_of(end).expect("a log has a segment");
        let mut runs = self.tail.all();
        if let Some(run) = runs.find(|run| (run.base_offset..=run.last_offset).contains(&end)) {
            let mut kept = run.clone();
            kept.truncate(end);
            kept.last_offset.next()
        } else if segment.id().is_compacted() {
            segment.base_offset
        } else if end < segment.dense_from {
            self.gaps.lower(end).unwrap_or(segment.base_offset)
        } else {
            end
        }
    }

    /// Takes the log out of service: a truncation to `end` turned out to lie inside a batch. Appends may have followed,
    /// so the end can not be lowered any more.
    pub(crate) fn fail_inside_batch(&mut self, end: Offset) {
        let reason = format!(
            "{}: truncated to offset {end}, which lies inside a batch",
            self.directory
        );
        self.failed.get_or_insert(reason);
    }

    /// Names of the files that the segments from `end` on may have.
    fn files_from(&self, end: Offset) -> Vec<SegmentId> {
        let gone = self
            .segments
            .iter()
            .filter(|segment| segment.base_offset >= end);
        gone.flat_map(|segment| segment.former_id().into_iter().chain([segment.id()]))
            .collect()
    }

    /// Forgets everything at and behind `end`, which is a batch boundary above the local start.
    pub(crate) fn truncate_to(&mut self, end: Offset) {
        self.generation += 1;
        assert!(
            self.local_start < end && end < self.log_end,
            "a truncation lies inside the log"
        );
        if !mutant!(TruncationKeepsProducers) {
            self.producers.truncate_end(end);
            self.cut_transactions(end);
        }
        let is_in_flight =
            end > self.tail_end() || (end == self.written_end() && self.tail.newest().is_none());
        self.tail.truncate(end);
        self.gaps.truncate(end);
        // A file has no batches behind the tail.
        let shortened = self.shortened_by(end).filter(|_| !is_in_flight);
        let removed = self.files_from(end);
        self.compaction.taken_back(end);
        self.segments.retain(|segment| segment.base_offset < end);
        if let (Some(segment), Some((_, position))) = (self.segments.back_mut(), shortened) {
            // What is below the tail is all written; where it ends is found out later.
            segment.truncate(position.unwrap_or(segment.written_bytes));
        }
        self.forget_newest_from(end);
        self.segments.push_back(Segment::new(end));
        self.lower_high_watermark(end);
        self.epochs.truncate_end(end);
        self.log_end = end;
        self.progress.truncate(end);
        self.note_cut(end, None, removed, shortened);
        if let Some(switch) = &mut self.switch {
            switch.at = switch.at.min(end);
            switch.since = switch.since.min(end);
        }
        self.shorten_bulk(end);
    }

    /// Empties the log; it goes on at `start`.
    pub(crate) fn reset_to(&mut self, start: Offset) {
        self.generation += 1;
        let removed = self.files_from(Offset(i64::MIN));
        self.lower_high_watermark(start);
        self.compaction.taken_back(Offset(i64::MIN));
        self.restart_at(start);
        self.epochs = EpochHistory::default();
        self.producers = ProducerTable::default();
        if !mutant!(HoleKeepsTransactions) {
            self.transactions.restart_at(start);
        }
        self.note_cut(Offset(i64::MIN), Some(start), removed, None);
        if let Some(switch) = &mut self.switch {
            (switch.at, switch.since) = (start, start);
        }
        self.shorten_bulk(start);
    }

    /// Makes the log an empty one that begins at `start`, with the same producers and epochs.
    pub(crate) fn restart_at(&mut self, start: Offset) {
        self.segments = VecDeque::from([Segment::new(start)]);
        self.tail = Tail::default();
        self.gaps = Gaps::new(start);
        self.progress = Progress::at(start);
        (self.log_start, self.local_start, self.log_end) = (start, start, start);
    }

    /// A cut at `end` is done, and all that an earlier generation still had in flight has arrived:
    /// corrects the size of the segment that ends there.
    pub(crate) fn settle(&mut self, end: Offset) {
        // A later cut took that segment back, or moved its end.
        if self.cuts.iter().any(|later| later.end <= end) {
            return;
        }
        let starts_here = |segment: &Segment| segment.base_offset == end;
        // A reset leaves no such segment, and retention may have removed it.
        let Some(next) = self.segments.iter().position(starts_here) else {
            return;
        };
        let Some(segment) = next
            .checked_sub(1)
            .and_then(|kept| self.segments.get_mut(kept))
        else {
            return;
        };
        let base = segment.base_offset;
        let last = self.tail.iter().rev().find(|batch| batch.segment == base);
        let in_memory = last.map_or(0, |batch| batch.position + batch.bytes.len() as u64);
        segment.bytes = segment.written_bytes.max(in_memory);
    }

    fn note_cut(
        &mut self,
        end: Offset,
        restart: Option<Offset>,
        removed: Vec<SegmentId>,
        shortened: Option<(SegmentId, Option<u64>)>,
    ) {
        self.cuts.push(Cut {
            generation: self.generation,
            end,
            restart,
            removed,
            shortened,
            state: CutState::Journaling,
        });
    }

    /// Which segment's file reaches beyond `end`, and where the rest of it starts.
    fn shortened_by(&self, end: Offset) -> Option<(SegmentId, Option<u64>)> {
        let segment = self.segment_of(end - 1)?;
        let (id, base) = (segment.id(), segment.base_offset);
        if let Some(run) = self.tail.newest() {
            let position = run.position + run.bytes.len() as u64;
            return (run.segment == base).then_some((id, Some(position)));
        }
        let next = self
            .segments
            .iter()
            .find(|segment| segment.base_offset > base);
        let whole = next.is_some_and(|next| next.base_offset <= end);
        (!whole).then_some((id, None))
    }
}
