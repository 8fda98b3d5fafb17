//! The batches of a log that are in memory.
//!
//! ```text
//! |---- runs ----|---- writing ----|-- in the open frame --|---- held ----|
//! ```
//!
//! **Invariants:** offsets rise from left to right. Only `runs` are written to the segments. `written_end` is always
//! the log's: an empty tail ends there.

use std::collections::VecDeque;

use chronik_model::Offset;

use super::segment::TailRun;

/// Room for so many runs is never given back.
const MIN_CAPACITY: usize = 64;

/// The newest batches of one log, in memory.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// Batches that are durable in the journal, or go past it.
    runs: VecDeque<TailRun>,
    /// Batches that the journal is writing. Only followers read them.
    writing: VecDeque<TailRun>,
    /// Batches that go past the journal, and wait for journaled batches before them.
    held: VecDeque<TailRun>,
}

impl Tail {
    /// The runs, oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &TailRun> {
        self.runs.iter()
    }

    /// All batches in memory, oldest first.
    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &TailRun> {
        self.runs.iter().chain(&self.writing).chain(&self.held)
    }

    /// The last of the runs.
    pub(crate) fn newest(&self) -> Option<&TailRun> {
        self.runs.back()
    }

    /// First offset that can be read from memory.
    pub(super) fn start(&self) -> Option<Offset> {
        let first = self.runs.front().or_else(|| self.writing.front());
        first.map(|run| run.base_offset)
    }

    /// End of the runs.
    pub(super) fn end(&self, written_end: Offset) -> Offset {
        self.newest()
            .map_or(written_end, |run| run.last_offset.next())
    }

    /// End of the batches that a follower can read.
    pub(super) fn readable_end(&self, written_end: Offset) -> Offset {
        let last = self.writing.back().or_else(|| self.newest());
        last.map_or(written_end, |run| run.last_offset.next())
    }

    /// The batches that can be read, from the run that holds `from` on.
    pub(crate) fn readable(&self, from: Offset) -> impl Iterator<Item = &TailRun> {
        // Most readers have all but the newest run. A search would load a dozen others into the CPU's cache.
        let newest = self.runs.len().saturating_sub(1);
        let first = match self.newest().filter(|run| run.base_offset <= from) {
            Some(run) => newest + usize::from(run.last_offset < from),
            None => self.runs.partition_point(|run| run.last_offset < from),
        };
        let writing = self
            .writing
            .iter()
            .skip_while(move |run| run.last_offset < from);
        self.runs.range(first..).chain(writing)
    }

    /// The runs that are not in the segment files.
    pub(crate) fn unwritten(&self, written_end: Offset) -> impl Iterator<Item = &TailRun> {
        let first = self
            .runs
            .partition_point(|run| run.base_offset < written_end);
        self.runs.range(first..)
    }

    /// Size of those runs; `u64::MAX` if they span segments, because a rolled segment is written at once.
    pub(crate) fn unwritten_bytes(&self, written_end: Offset) -> u64 {
        match self.unwritten(written_end).next().zip(self.newest()) {
            Some((oldest, newest)) if oldest.segment == newest.segment => {
                newest.position + newest.bytes.len() as u64 - oldest.position
            }
            Some(_) => u64::MAX,
            None => 0,
        }
    }

    /// Adds batches that the journal is writing. Returns false if the frame before them was not shown.
    pub(crate) fn push_writing(&mut self, run: TailRun, written_end: Offset) -> bool {
        let follows = run.base_offset == self.readable_end(written_end);
        if follows {
            self.writing.push_back(run);
        }
        follows
    }

    /// Adds batches that are durable in the journal.
    pub(super) fn push_committed(&mut self, run: TailRun) {
        assert!(!run.bytes.is_empty(), "a run has a batch");
        let follows = self
            .newest()
            .is_none_or(|last| last.last_offset < run.base_offset);
        assert!(
            follows,
            "batches are committed in the order of their offsets"
        );
        let is_covered = |shown: &mut TailRun| shown.last_offset <= run.last_offset;
        while self.writing.pop_front_if(is_covered).is_some() {}
        self.runs.push_back(run);
    }

    /// Adds batches that the journal does not get.
    pub(crate) fn push_past_journal(&mut self, run: TailRun, written_end: Offset) {
        assert!(
            run.base_offset >= written_end,
            "a new batch is not written yet"
        );
        assert!(
            self.all()
                .next_back()
                .is_none_or(|last| last.last_offset < run.base_offset),
            "a new batch lies behind all others"
        );
        self.held.push_back(run);
        self.release_held(written_end);
    }

    /// The unwritten runs wait for the journal from now on, and followers can still read them. Returns them.
    pub(crate) fn return_to_journal(&mut self, written_end: Offset) -> &VecDeque<TailRun> {
        assert!(
            self.writing.is_empty() && self.held.is_empty(),
            "the runs reach the end of the log"
        );
        let kept = self.runs.len() - self.unwritten(written_end).count();
        self.writing = self.runs.split_off(kept);
        &self.writing
    }

    /// Moves the held batches to the runs, if no batch before them is missing.
    pub(super) fn release_held(&mut self, written_end: Offset) {
        if self
            .held
            .front()
            .is_some_and(|first| first.base_offset <= self.end(written_end))
        {
            self.runs.append(&mut self.held);
        }
    }

    /// Drops the runs that lie wholly below `offset`.
    pub(crate) fn evict_below(&mut self, offset: Offset) {
        while self
            .runs
            .pop_front_if(|run| run.last_offset < offset)
            .is_some()
        {}
        // Otherwise each log would keep the room of its largest burst of small batches.
        if self.runs.capacity() > MIN_CAPACITY.max(4 * self.runs.len()) {
            self.runs.shrink_to(MIN_CAPACITY.max(2 * self.runs.len()));
        }
    }

    /// What its lists take, without the batches.
    pub(super) fn list_bytes(&self) -> usize {
        let runs = self.runs.capacity() + self.writing.capacity() + self.held.capacity();
        runs * size_of::<TailRun>()
    }

    /// Drops the batches that do not end before `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        for runs in [&mut self.runs, &mut self.writing, &mut self.held] {
            runs.retain_mut(|run| {
                run.truncate(end);
                !run.bytes.is_empty()
            });
        }
    }

    pub(crate) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    pub(crate) fn is_in_order(&self) -> bool {
        self.all()
            .is_sorted_by(|run, next| run.last_offset < next.base_offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_evicted_burst_leaves_no_large_list() {
        let mut tail = Tail::default();
        for offset in (0..10_000).map(Offset) {
            tail.push_committed(TailRun {
                base_offset: offset,
                last_offset: offset,
                segment: Offset::ZERO,
                position: 0,
                bytes: "batch".into(),
            });
        }
        let before = tail.list_bytes();
        tail.evict_below(Offset(9_990));
        assert_eq!(tail.iter().count(), 10);
        assert!(tail.list_bytes() < before / 100);
    }
}
