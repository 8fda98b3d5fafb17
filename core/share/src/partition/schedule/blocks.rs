//! What a leader knows of its waiting records: for each block of offsets, their number and their earliest timestamp. A block is
//! read again when that is due. So the memory does not follow the number of records.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::Offset;

use super::count_cancelled;
use crate::partition::Span;
use crate::partition::ranges::overlap;
use crate::state::Cancelled;

/// Most blocks of a share-partition, and the fewest that a small budget leaves it.
pub(super) const MAX_BLOCKS: usize = 16_384;
const MIN_BLOCKS: usize = 64;
/// About what one block takes in both trees.
pub(in crate::partition) const BLOCK_BYTES: usize = 112;
/// Offsets of a block while there are few.
const MIN_WIDTH: i64 = 16;
/// The time of a block that has to be counted again. Such a block is always due.
const RECOUNT_MS: i64 = i64::MIN;

/// The blocks that have waiting records.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    /// By their first offsets.
    by_offset: BTreeMap<Offset, Block>,
    /// The `earliest_ms` and the first offset of each.
    by_time: BTreeSet<(i64, Offset)>,
    /// How often [`MIN_WIDTH`] was doubled.
    doublings: u32,
    waiting: u64,
    /// The first offsets of the blocks that a pass has yet to read, the next one last.
    due: Vec<Offset>,
    reading: Option<Reading>,
    /// The block that a count reads: its first offset, the next one to read, and what was found so far.
    counting: Option<(Offset, Offset, Counted)>,
}

#[derive(Debug, Clone, Copy)]
struct Block {
    end: Offset,
    waiting: u64,
    /// No waiting record has an earlier timestamp.
    earliest_ms: i64,
    counted: Counted,
}

/// What a count has found in a block.
#[derive(Debug, Clone, Copy)]
struct Counted {
    due: u64,
    /// No other waiting record has an earlier timestamp.
    next_ms: i64,
}

/// The block that a pass reads, with what it has found so far.
#[derive(Debug)]
struct Reading {
    first: Offset,
    next: Offset,
    /// The records that go on waiting.
    kept: Block,
}

/// What a pass makes of a record behind its cursor that is not cancelled.
#[derive(Debug, Clone, Copy)]
pub(super) enum Found {
    Admitted,
    /// With its timestamp.
    Waiting(i64),
}

impl Blocks {
    pub(super) const fn waiting(&self) -> u64 {
        self.waiting
    }

    pub(super) fn earliest_ms(&self) -> Option<i64> {
        self.by_time.first().map(|it| it.0)
    }

    pub(super) fn first_offset(&self) -> Option<Offset> {
        self.by_offset.first_key_value().map(|it| *it.0)
    }

    pub(super) fn has_recount(&self) -> bool {
        self.earliest_ms() == Some(RECOUNT_MS)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.by_offset.len() * BLOCK_BYTES + size_of_val(&*self.due)
    }

    /// The blocks with their earliest timestamps, in the order of those.
    pub(super) fn by_time(&self) -> impl Iterator<Item = (i64, Span)> {
        (self.by_time.iter())
            .map(|(earliest_ms, first)| (*earliest_ms, *first..self.block(*first).end))
    }

    /// Adds a waiting record behind all others. There are at most `most` blocks afterwards.
    pub(super) fn add(&mut self, offset: Offset, timestamp_ms: i64, most: usize) {
        let (width, most) = (self.width(), most.clamp(MIN_BLOCKS, MAX_BLOCKS));
        let new = Block {
            end: offset.next(),
            waiting: 1,
            earliest_ms: timestamp_ms,
            counted: Counted::NOT_YET,
        };
        self.waiting += 1;
        let last = self.by_offset.last_key_value().map(|it| *it.0);
        let is_read = self
            .reading
            .as_ref()
            .is_some_and(|it| Some(it.first) == last);
        if !is_read && last.is_some_and(|first| offset.since(first) < width) {
            return self.extend_last(new);
        }
        self.insert(offset, new);
        if self.by_offset.len() > most {
            self.widen(most - most / 4);
        } else if self.by_offset.len() < most / 8 {
            self.doublings = self.doublings.saturating_sub(1);
        }
    }

    /// Takes over blocks of other offsets.
    pub(super) fn join(&mut self, other: Self) {
        self.waiting += other.waiting;
        self.doublings = self.doublings.max(other.doublings);
        for (first, block) in other.by_offset {
            self.insert(first, block);
        }
        self.forget_pass();
    }

    /// What a pass has to read next, if it has come to `from` and admits the records up to `to_ms`.
    pub(super) fn unread(&mut self, from: Offset, to_ms: i64) -> Option<Span> {
        if self.reading.is_none() {
            if self.due.is_empty() {
                let due = self.by_time().take_while(|it| it.0 <= to_ms);
                self.due = Vec::from_iter(due.filter(|it| from < it.1.end).map(|it| it.1.start));
                self.due.sort_unstable_by(|a, b| b.cmp(a));
            }
            let first = self.due.pop()?;
            let kept = Block {
                end: self.block(first).end,
                waiting: 0,
                earliest_ms: i64::MAX,
                counted: Counted::NOT_YET,
            };
            self.reading = Some(Reading {
                first,
                next: first,
                kept,
            });
        }
        self.reading.as_ref().map(|it| it.next..it.kept.end)
    }

    /// Takes a record of what was [unread](Self::unread).
    pub(super) fn found(&mut self, record: Found) {
        let reading = self.reading.as_mut().expect("it was asked for");
        match record {
            Found::Waiting(timestamp_ms) => {
                reading.kept.waiting += 1;
                reading.kept.earliest_ms = reading.kept.earliest_ms.min(timestamp_ms);
            }
            Found::Admitted => {
                let block = self.by_offset.get_mut(&reading.first).expect("it is read");
                // Another isolation level may show more records than were counted.
                self.waiting -= block.waiting.min(1);
                block.waiting -= block.waiting.min(1);
                block.counted.due = block.counted.due.saturating_sub(1);
                self.counting.take_if(|it| it.0 == reading.first);
            }
        }
    }

    /// All records before `end` were [found](Self::found). Returns how many waiting records the log no longer has.
    pub(super) fn read_to(&mut self, end: Offset, cancelled: &[Cancelled]) -> u64 {
        self.reading.as_mut().expect("it was asked for").next = end;
        let Some(read) = self.reading.take_if(|it| it.next >= it.kept.end) else {
            return 0;
        };
        let before = self.remove(read.first);
        self.waiting = self.waiting - before.waiting + read.kept.waiting;
        if read.kept.waiting > 0 {
            self.insert(read.first, read.kept);
        }
        let uncounted = match before.earliest_ms {
            RECOUNT_MS => count_cancelled(cancelled, &(read.first..before.end)),
            _ => 0,
        };
        (before.waiting).saturating_sub(read.kept.waiting + uncounted)
    }

    /// The next call of [`Self::unread`] looks for the due blocks anew.
    pub(super) fn forget_pass(&mut self) {
        (self.due, self.reading, self.counting) = (Vec::new(), None, None);
    }

    /// The due records that counts have found.
    pub(super) fn due(&self) -> u64 {
        self.by_offset.values().map(|it| it.counted.due).sum()
    }

    /// The counts were for a later time.
    pub(super) fn forget_counts(&mut self) {
        for block in self.by_offset.values_mut() {
            block.counted = Counted::NOT_YET;
        }
    }

    /// What a count of the records up to `to_ms` has to read next, if it has come to `from`.
    pub(super) fn uncounted(&mut self, from: Offset, to_ms: i64) -> Option<Span> {
        if self.counting.is_none() {
            let mut rest = self.by_offset.range(from..);
            let (first, _) =
                rest.find(|(_, it)| it.counted.next_ms.max(it.earliest_ms) <= to_ms)?;
            let (due, next_ms) = (0, i64::MAX);
            self.counting = Some((*first, *first, Counted { due, next_ms }));
        }
        let (first, next, _) = self.counting?;
        Some(next..self.block(first).end)
    }

    /// Takes the timestamps of the waiting records of what was [uncounted](Self::uncounted), up to `end`. Returns the offset
    /// from which blocks are left to count.
    pub(super) fn counted_to(&mut self, end: Offset, times: &[i64], to_ms: i64) -> Offset {
        let (first, _, mut found) = self.counting.take().expect("it was asked for");
        found.due += times.iter().filter(|it| **it <= to_ms).count() as u64;
        let later = times.iter().copied().filter(|it| *it > to_ms);
        found.next_ms = later.fold(found.next_ms, i64::min);
        let block = self.by_offset.get_mut(&first).expect("it is read");
        if end < block.end {
            self.counting = Some((first, end, found));
            return first;
        }
        block.counted = found;
        end
    }

    /// Has the blocks with an offset of `span` counted again.
    pub(super) fn recount(&mut self, span: &Span) {
        let before = self.by_offset.range(..span.end).rev();
        let hit = before.take_while(|(first, it)| overlap(&(**first..it.end), span));
        for first in Vec::from_iter(hit.map(|it| *it.0)) {
            let block = self.remove(first);
            self.insert(first, block.for_recount());
            self.forget_pass();
        }
    }

    /// Forgets the offsets before `start`. Returns the number of records in the blocks that are gone as a whole.
    pub(super) fn drop_before(&mut self, start: Offset) -> u64 {
        let mut gone = 0;
        while let Some(first) = self.first_offset().filter(|it| *it < start) {
            let block = self.remove(first);
            if block.end <= start {
                gone += block.waiting;
            } else {
                self.insert(start, block.for_recount());
            }
            self.forget_pass();
        }
        self.waiting -= gone;
        gone
    }

    fn width(&self) -> i64 {
        MIN_WIDTH.saturating_mul(2_i64.saturating_pow(self.doublings))
    }

    /// Doubles the width until so many blocks are enough.
    fn widen(&mut self, most: usize) {
        self.forget_pass();
        while self.by_offset.len() > most {
            self.doublings += 1;
            self.by_time.clear();
            for (first, block) in std::mem::take(&mut self.by_offset) {
                match self.by_offset.last_key_value() {
                    Some((last, _)) if block.end.since(*last) <= self.width() => {
                        self.extend_last(block)
                    }
                    Some(_) | None => self.insert(first, block),
                }
            }
        }
    }

    fn extend_last(&mut self, next: Block) {
        let mut entry = self.by_offset.last_entry().expect("there is a block");
        let (first, last) = (*entry.key(), entry.get_mut());
        (last.end, last.waiting) = (next.end, last.waiting + next.waiting);
        last.counted.due += next.counted.due;
        let next_ms = next.counted.next_ms.max(next.earliest_ms);
        last.counted.next_ms = last.counted.next_ms.min(next_ms);
        if next.earliest_ms < last.earliest_ms {
            self.by_time.remove(&(last.earliest_ms, first));
            self.by_time.insert((next.earliest_ms, first));
            last.earliest_ms = next.earliest_ms;
        }
    }

    fn block(&self, first: Offset) -> &Block {
        self.by_offset.get(&first).expect("a block begins there")
    }

    fn insert(&mut self, first: Offset, block: Block) {
        self.by_time.insert((block.earliest_ms, first));
        self.by_offset.insert(first, block);
    }

    fn remove(&mut self, first: Offset) -> Block {
        let block = self.by_offset.remove(&first).expect("a block begins there");
        self.by_time.remove(&(block.earliest_ms, first));
        self.counting.take_if(|it| it.0 == first);
        block
    }
}

impl Counted {
    const NOT_YET: Self = Self {
        due: 0,
        next_ms: i64::MIN,
    };
}

impl Block {
    const fn for_recount(self) -> Self {
        Self {
            earliest_ms: RECOUNT_MS,
            counted: Counted::NOT_YET,
            ..self
        }
    }
}
