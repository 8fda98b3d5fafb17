//! The slices of one log: which of them still hold, what they leave uncovered, and which are merged next.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use chronik_model::{IntoBTree, LeaderEpoch, Offset};

use super::slice::{MAX_BLOCKS, MAX_FACTS, Slice};
use crate::decoding::Fact;

/// So many slices are merged into one.
const FAN_IN: u32 = 8;
/// Slices count as alike if the largest has at most so many times the bytes of the others.
const ALIKE: u64 = 3;
/// A slice of this many bytes is not merged again.
const FINAL_BYTES: u64 = 64 << 20;
/// Slices may stand for twice the bytes that their log still has, and for so many more.
const OUTDATED_BYTES: u64 = 16 << 20;

/// What an index has to know of its log.
pub trait Log {
    /// From the log start to the high watermark.
    fn committed(&self) -> Range<Offset>;
    /// The offset of the next record.
    fn end(&self) -> Offset;
    /// The epoch that wrote an offset; [`LeaderEpoch::NONE`] if that is not known.
    fn epoch_of(&self, offset: Offset) -> LeaderEpoch;
    /// Bytes of the batches from an offset on, or somewhat more.
    fn bytes_from(&self, offset: Offset) -> u64;
}

/// The slices of one log. The slices are in order, and do not overlap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shelf {
    slices: Vec<Slice>,
}

impl Shelf {
    /// The slices that a start has found. A crash may have left the parts of a merged slice beside it: they stay out.
    #[must_use]
    pub fn of(mut slices: Vec<Slice>) -> Self {
        slices.sort_by_key(|it| (it.offsets.start, Reverse(it.offsets.end)));
        slices.dedup_by(|next, kept| next.offsets.start < kept.offsets.end);
        Self { slices }
    }

    /// The slices, oldest first.
    #[must_use]
    pub fn slices(&self) -> &[Slice] {
        &self.slices
    }

    /// Adds a slice, and returns those that it replaces.
    pub fn insert(&mut self, slice: Slice) -> Vec<Slice> {
        let Range { start, end } = slice.offsets;
        let first = self.slices.partition_point(|it| it.offsets.end <= start);
        let behind = self.slices.partition_point(|it| it.offsets.start < end);
        self.slices.splice(first..behind, [slice]).collect()
    }

    /// Takes a slice out. `false` if it was not there.
    pub fn remove(&mut self, slice: &Slice) -> bool {
        self.slices.extract_if(.., |it| it == slice).count() > 0
    }

    /// Takes out the slices whose records were deleted or truncated. It takes all if compaction has removed most of
    /// what they were made of: the index would grow for ever beside a log that does not.
    pub fn prune(&mut self, log: &impl Log) -> Vec<Slice> {
        let offsets = log.committed().start..log.end();
        let is_void = |it: &mut Slice| {
            let last = it.offsets.end - 1;
            !offsets.contains(&last) || log.epoch_of(last) != it.epoch
        };
        let mut void: Vec<_> = self.slices.extract_if(.., is_void).collect();
        let made_of = self.slices.iter().map(|it| it.log_bytes);
        if made_of.fold(0, u64::saturating_add) > 2 * log.bytes_from(offsets.start) + OUTDATED_BYTES
        {
            void.append(&mut self.slices);
        }
        void
    }

    /// The facts of all its slices.
    #[must_use]
    pub fn facts(&self) -> BTreeSet<Fact> {
        self.slices
            .iter()
            .flat_map(Slice::facts)
            .copied()
            .into_btree()
    }

    /// Whether a registry has answered one question in two ways, so that some slice is out of date.
    #[must_use]
    pub fn has_contradiction(&self) -> bool {
        let questions = self.facts().into_iter().map(|it| it.question);
        !questions.is_sorted_by(|one, next| one < next)
    }

    /// Takes out the slices that were built on one of these facts.
    pub fn refute(&mut self, facts: &BTreeSet<Fact>) -> Vec<Slice> {
        let is_void = |slice: &mut Slice| slice.facts.iter().any(|it| facts.contains(it));
        self.slices.extract_if(.., is_void).collect()
    }

    /// The committed offsets that no slice covers, oldest first.
    pub fn gaps(&self, log: &impl Log) -> impl Iterator<Item = Range<Offset>> {
        let Range { start, end } = log.committed();
        let starts = [start]
            .into_iter()
            .chain(self.slices.iter().map(|it| it.offsets.end));
        let ends = self.slices.iter().map(|it| it.offsets.start).chain([end]);
        let gaps = starts
            .zip(ends)
            .map(move |(from, to)| from.max(start)..to.min(end));
        gaps.filter(|gap| !gap.is_empty())
    }

    /// Bytes of the batches in the gaps, about. It is 0 only if there is no gap.
    pub fn unindexed_bytes(&self, log: &impl Log) -> u64 {
        let behind = |offset| match offset < log.committed().end {
            true => log.bytes_from(offset),
            false => 0,
        };
        let bytes = |gap: Range<Offset>| behind(gap.start).saturating_sub(behind(gap.end)).max(1);
        self.gaps(log).map(bytes).sum()
    }

    /// Neighbours that should become one slice.
    ///
    /// A run of neighbours falls into levels. A level reaches to the last slice that is like the largest one, so small
    /// slices between large ones are not left behind. A level with enough slices is merged.
    #[must_use]
    pub fn next_merge(&self) -> Option<&[Slice]> {
        let is_final = |it: &Slice| {
            it.file_bytes() >= FINAL_BYTES
                || it.blocks > MAX_BLOCKS / FAN_IN
                || it.facts.len() > MAX_FACTS / FAN_IN as usize
        };
        let runs = self.slices.split(is_final);
        let mut runs =
            runs.flat_map(|run| run.chunk_by(|one, next| one.offsets.end == next.offsets.start));
        runs.find_map(|mut run| {
            loop {
                let largest = run.iter().map(Slice::file_bytes).max()?;
                let last = run
                    .iter()
                    .rposition(|it| it.file_bytes() * ALIKE >= largest)?;
                let (level, smaller) = run.split_at(last + 1);
                if let Some(first) = level.get(..FAN_IN as usize) {
                    return Some(first);
                }
                run = smaller;
            }
        })
    }
}
