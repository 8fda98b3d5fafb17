//! The question that a search puts to the index of one partition, and its answer. Both travel as JSON.

use std::collections::BTreeSet;
use std::ops::Range;

use chronik_model::{Offset, PartitionIndex, TopicId, TopicPartition};
use serde::{Deserialize, Serialize};

use super::pages::{Damaged, Pages};
use super::plan::{MAX_TERMS, Plan};
use super::reader::SliceReader;
use super::shelf::Shelf;
use super::slice::{DIALECT, MAX_FACTS, Slice};
use super::terms::{self, OPAQUE};
use crate::decoding::Fact;

/// Most ranges of an answer.
const MAX_RANGES: usize = 1_024;
/// An answer looks into no further slice after so many pages.
const MAX_PAGES: usize = 4_096;
/// Nor after so many candidate blocks: the search may need no more than their first hits.
const MAX_CANDIDATE_BLOCKS: usize = 1_024;
/// Nor after so many facts: the search has to check each.
const ENOUGH_FACTS: usize = 1_024;
/// Most facts that a question disputes. A search that disputes more scans the topic.
pub(crate) const MAX_DISPUTED: usize = 1_024;

/// Which of these offsets may have a hit?
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    dialect: [u8; 4],
    topic_id: [u8; 16],
    partition: i32,
    offsets: Range<i64>,
    /// The answer begins at the end of the offsets.
    is_backwards: bool,
    max_ranges: usize,
    plan: Plan,
    /// Every block that was read on one of these is a candidate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) disputed: BTreeSet<Fact>,
}

/// What a broker says to a [`Question`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// The index was asked.
    Candidates(Candidates),
    /// The index can not be asked now. The search reads on, and asks again.
    Later,
    /// The topic has no index that understands the question. The search does not ask again.
    NoIndex,
    /// The value that a [`super::SettingQuestion`] has asked for.
    Setting(String),
}

/// Within `known`, every hit lies in one of the ranges, if the facts hold that the question has not disputed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidates {
    /// The offsets that were asked for, or the part of them that the search reaches first.
    known: Range<i64>,
    /// Oldest first.
    ranges: Vec<Range<i64>>,
    /// Those of the slices that have excluded offsets.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) facts: BTreeSet<Fact>,
}

/// The files of a shelf.
pub trait Files {
    /// An open file.
    type File: Pages;

    /// Opens the file of a slice.
    ///
    /// # Errors
    /// It is missing.
    fn open(&mut self, slice: &Slice) -> Result<Self::File, Damaged>;

    /// The slice could not be used. Its offsets are candidates.
    fn damaged(&mut self, slice: &Slice);
}

/// An answer while it grows, in the direction of the search.
struct Gathering<'a> {
    question: &'a Question,
    /// What the answer does not know yet.
    rest: Range<i64>,
    ranges: Vec<Range<i64>>,
    pages: usize,
    blocks: usize,
    facts: BTreeSet<Fact>,
}

impl Question {
    /// Most bytes of an encoded question.
    pub const MAX_BYTES: usize = 256 << 10;

    pub(crate) const fn new(
        partition: TopicPartition,
        offsets: &Range<Offset>,
        is_backwards: bool,
        max_ranges: usize,
        plan: Plan,
    ) -> Self {
        Self {
            dialect: DIALECT,
            topic_id: partition.topic_id.0,
            partition: partition.partition.0,
            offsets: offsets.start.0..offsets.end.0,
            is_backwards,
            max_ranges,
            plan,
            disputed: BTreeSet::new(),
        }
    }

    /// `None` for bytes that are no question, or one whose terms are made in another way.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes = Some(bytes).filter(|it| it.len() <= Self::MAX_BYTES)?;
        let question: Self = serde_json::from_slice(bytes).ok()?;
        let is_sound = !question.offsets.is_empty() && question.plan.terms() <= MAX_TERMS;
        (is_sound && question.dialect == DIALECT).then_some(question)
    }

    /// The bytes of the request.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a question is JSON")
    }

    /// The partition that it is about.
    #[must_use]
    pub const fn partition(&self) -> TopicPartition {
        TopicPartition {
            topic_id: TopicId(self.topic_id),
            partition: PartitionIndex(self.partition),
        }
    }

    /// Whether the search has other answers from its registry than some slice had.
    #[must_use]
    pub fn disputes(&self, shelf: &Shelf) -> bool {
        !self.disputed.is_empty() && !self.disputed.is_disjoint(&shelf.facts())
    }

    /// Looks into the slices of a shelf that was pruned since the question came.
    pub fn answer(&self, shelf: &Shelf, files: &mut impl Files) -> Candidates {
        let mut found = Gathering {
            question: self,
            rest: self.offsets.clone(),
            ranges: Vec::new(),
            pages: 0,
            blocks: 0,
            facts: BTreeSet::new(),
        };
        let mut slices = shelf.slices().iter();
        while !found.is_enough() {
            let Some(slice) = self.next_of(&mut slices) else {
                found.add(self.offsets.clone());
                break;
            };
            let covered = slice.offsets.start.0..slice.offsets.end.0;
            found.add(match self.is_backwards {
                true => covered.end..i64::MAX,
                false => i64::MIN..covered.start,
            });
            if found.is_enough() || overlap(&covered, &found.rest).is_empty() {
                continue;
            }
            let opened = files
                .open(slice)
                .and_then(|it| SliceReader::open(slice, it));
            if opened.and_then(|mut it| found.look_into(&mut it)).is_err() {
                files.damaged(slice);
                found.add(covered);
            }
        }
        found.finish()
    }

    fn next_of<T>(&self, items: &mut impl DoubleEndedIterator<Item = T>) -> Option<T> {
        match self.is_backwards {
            true => items.next_back(),
            false => items.next(),
        }
    }
}

impl Gathering<'_> {
    fn is_enough(&self) -> bool {
        self.is_full()
            || self.pages >= MAX_PAGES
            || self.blocks >= MAX_CANDIDATE_BLOCKS
            || self.facts.len() >= ENOUGH_FACTS
    }

    fn is_full(&self) -> bool {
        self.rest.is_empty() || self.ranges.len() >= self.question.max_ranges.clamp(1, MAX_RANGES)
    }

    /// These offsets may have a hit, and those on the way to them have none.
    fn add(&mut self, range: Range<i64>) {
        let range = overlap(&range, &self.rest);
        if range.is_empty() {
            return;
        }
        self.pass(&range);
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            Some(last) if last.start == range.end => last.start = range.start,
            Some(_) | None => self.ranges.push(range),
        }
    }

    /// The answer knows everything up to the far end of these offsets.
    fn pass(&mut self, range: &Range<i64>) {
        let Range { start, end } = self.rest;
        match self.question.is_backwards {
            true => self.rest.end = range.start.clamp(start, end),
            false => self.rest.start = range.end.clamp(start, end),
        }
    }

    fn look_into(&mut self, reader: &mut SliceReader<'_, impl Pages>) -> Result<(), Damaged> {
        let slice = reader.slice();
        let mut set = blocks_of(&self.question.plan, reader)?;
        if slice.has_opaque {
            reader.find(OPAQUE, |block| mark(&mut set, block))?;
        }
        for fact in slice.facts() {
            self.facts.insert(*fact);
            if self.question.disputed.contains(fact) {
                reader.find(terms::of_fact(fact), |block| mark(&mut set, block))?;
            }
        }
        let words = (0..).step_by(64).zip(set).filter(|(_, word)| *word != 0);
        let blocks = words.flat_map(|(first, word): (u32, u64)| {
            (0..64)
                .filter(move |bit| word >> bit & 1 == 1)
                .map(move |bit| first + bit)
        });
        let mut blocks = blocks.collect::<Vec<_>>().into_iter();
        while !self.is_full() {
            let Some(block) = self.question.next_of(&mut blocks) else {
                self.pass(&(slice.offsets.start.0..slice.offsets.end.0));
                break;
            };
            let range = reader.start_of(block)?.0..reader.start_of(block + 1)?.0;
            self.blocks += usize::from(!overlap(&range, &self.rest).is_empty());
            self.add(range);
        }
        self.pages += reader.reads();
        Ok(())
    }

    fn finish(mut self) -> Candidates {
        let asked = &self.question.offsets;
        self.ranges.sort_by_key(|it| it.start);
        Candidates {
            known: match self.question.is_backwards {
                true => self.rest.end..asked.end,
                false => asked.start..self.rest.start,
            },
            ranges: self.ranges,
            facts: self.facts,
        }
    }
}

impl Answer {
    /// The bytes of the response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("an answer is JSON")
    }

    /// Bytes that are no answer count as [`Self::NoIndex`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let is_sound = |answer: &Self| match answer {
            Self::Candidates(Candidates { ranges, facts, .. }) => {
                ranges.len() <= MAX_RANGES
                    && facts.len() <= ENOUGH_FACTS + MAX_FACTS
                    && ranges.iter().all(|it| !it.is_empty())
                    && ranges.is_sorted_by(|one, next| one.end <= next.start)
            }
            Self::Later | Self::NoIndex | Self::Setting(_) => true,
        };
        let answer = serde_json::from_slice(bytes).ok();
        answer.filter(is_sound).unwrap_or(Self::NoIndex)
    }
}

impl Candidates {
    /// The first stretch of `rest` that has to be read, in the direction of the search. It is empty, at the far end of
    /// what is known, if there is none. `None` if nothing is known of the place where `rest` begins.
    pub(crate) fn next(&self, rest: &Range<Offset>, is_backwards: bool) -> Option<Range<Offset>> {
        let rest = rest.start.0..rest.end.0;
        let first = if is_backwards {
            rest.end - 1
        } else {
            rest.start
        };
        if !self.known.contains(&first) {
            return None;
        }
        let known = overlap(&self.known, &rest);
        let (nearest, far_end) = if is_backwards {
            let behind = self.ranges.partition_point(|it| it.start < known.end);
            (self.ranges.split_at(behind).0.last(), known.start)
        } else {
            let passed = self.ranges.partition_point(|it| it.end <= known.start);
            (self.ranges.get(passed), known.end)
        };
        let stretch = nearest
            .map(|it| overlap(it, &known))
            .filter(|it| !it.is_empty());
        let stretch = stretch.unwrap_or(far_end..far_end);
        Some(Offset(stretch.start)..Offset(stretch.end))
    }
}

/// A bit for each block of the slice for which the plan holds.
fn blocks_of(plan: &Plan, reader: &mut SliceReader<'_, impl Pages>) -> Result<Vec<u64>, Damaged> {
    let count = reader.slice().blocks;
    let mut set = vec![0; count.div_ceil(64) as usize];
    match plan {
        Plan::Term(term) => reader.find(*term, |block| mark(&mut set, block))?,
        Plan::Any(parts) => {
            for part in parts {
                let other = blocks_of(part, reader)?;
                set.iter_mut()
                    .zip(other)
                    .for_each(|(own, other)| *own |= other);
            }
        }
        Plan::All(parts) => {
            // Bits behind the last block stand for no offsets.
            set.fill(u64::MAX);
            for part in parts {
                let other = blocks_of(part, reader)?;
                set.iter_mut()
                    .zip(other)
                    .for_each(|(own, other)| *own &= other);
                if set.iter().all(|word| *word == 0) {
                    break;
                }
            }
        }
    }
    Ok(set)
}

fn mark(set: &mut [u64], block: u32) {
    *set.get_mut(block as usize / 64)
        .expect("the reader gives blocks of its slice") |= 1 << (block % 64);
}

fn overlap(one: &Range<i64>, other: &Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
}
