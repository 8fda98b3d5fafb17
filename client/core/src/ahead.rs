//! Batches that are fetched before their reader asks for them, so that one round trip serves many partitions.
//!
//! The reader says which offsets it is going to read. A log has no index of bytes for clients, so sizes are estimated from the
//! batches so far. A wrong estimate costs bytes or a round trip, and never changes what is read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

use bytes::Bytes;
use chronik_model::Offset;
use chronik_model::batch::{Aborted, batches};

use crate::calls::{FetchPosition, PartitionName};

/// The most that one round asks of one partition.
const PARTITION_BYTES: usize = 4 << 20;
/// The most positions of one round.
const MAX_POSITIONS: usize = 1_000;
/// Batches are held in pieces of this size, so that those which were read can go.
const PIECE_BYTES: usize = 256 << 10;
/// Kafka's default for the largest batch. A larger one comes when its partition is first in a Fetch.
const USUAL_BATCH_BYTES: usize = 1 << 20;
/// The size of a record until one was seen.
const GUESSED_BYTES: usize = 1 << 10;
/// A reader that may stop early gets at most so many times what it is done with, beside its next steps.
const GROWTH: usize = 4;

/// The batches that one reader has fetched ahead.
#[derive(Debug)]
pub struct ReadAhead {
    limits: AheadLimits,
    logs: BTreeMap<PartitionName, Log>,
    /// They are left to the reader, which finds out what is wrong.
    failed: BTreeSet<PartitionName>,
    /// Of all partitions.
    seen: Sizes,
    /// What the last round has brought.
    round_bytes: usize,
    /// Of the batches that the reader is done with.
    used_bytes: usize,
}

/// The memory of a [`ReadAhead`]. It takes `held_bytes`, and during a round twice `round_bytes` more.
#[derive(Debug, Clone, Copy)]
pub struct AheadLimits {
    /// What one round asks of all leaders together.
    pub round_bytes: usize,
    /// What is kept when a round begins. The partitions that are read last lose theirs.
    pub held_bytes: usize,
    /// Whether the reader is likely to read everything. Otherwise the first rounds are small.
    pub reads_all: bool,
}

/// What a reader is going to read of one partition.
#[derive(Debug, Clone)]
pub struct Upcoming {
    /// The partition.
    pub partition: PartitionName,
    /// In the order in which they are read.
    pub ranges: Vec<Range<Offset>>,
    /// Offsets that may follow them. Their batches are kept, and not asked for.
    pub later: Range<Offset>,
    /// Whether each range is read in steps from its end to its start.
    pub is_backwards: bool,
    /// How many offsets the next step has.
    pub step_offsets: usize,
}

#[derive(Debug, Default)]
struct Log {
    /// By the offset behind them. They may overlap.
    pieces: BTreeMap<Offset, Piece>,
    seen: Sizes,
}

/// Whole batches, as a Fetch from `start` gets them.
#[derive(Debug)]
struct Piece {
    start: Offset,
    bytes: Bytes,
    aborted: Vec<Aborted>,
}

/// Of the batches that were fetched.
#[derive(Debug, Default, Clone, Copy)]
struct Sizes {
    bytes: usize,
    offsets: usize,
    batches: usize,
    largest_bytes: usize,
}

impl AheadLimits {
    /// For one request to a service, which shares the memory of its node.
    pub const SERVICE: Self = Self {
        round_bytes: 1 << 20,
        held_bytes: 2 << 20,
        reads_all: false,
    };
    /// For a command that merges partitions by time. It needs a batch of each at once, and holds that much only if they are large.
    pub const MERGE: Self = Self {
        round_bytes: 32 << 20,
        held_bytes: 256 << 20,
        reads_all: true,
    };
    /// For a command that copies one partition after the other.
    pub const COPY: Self = Self {
        round_bytes: 16 << 20,
        held_bytes: 96 << 20,
        reads_all: true,
    };
}

impl ReadAhead {
    /// Holds nothing yet.
    #[must_use]
    pub fn new(limits: AheadLimits) -> Self {
        Self {
            limits,
            logs: BTreeMap::new(),
            failed: BTreeSet::new(),
            seen: Sizes::default(),
            round_bytes: 0,
            used_bytes: 0,
        }
    }

    /// Those that it was made with.
    #[must_use]
    pub const fn limits(&self) -> AheadLimits {
        self.limits
    }

    /// What a Fetch from this offset would get, or the first part of it: batches, and the aborted transactions among them.
    #[must_use]
    pub fn get(&self, partition: &PartitionName, from: Offset) -> Option<(Bytes, Vec<Aborted>)> {
        let (_, piece) = self.logs.get(partition)?.piece_at(from)?;
        let (mut aborted, mut skipped) = (piece.aborted.clone(), 0);
        for batch in batches(&piece.bytes).map_while(Result::ok) {
            if batch.header().next_offset() > from {
                break;
            }
            Aborted::covers(&mut aborted, batch.header());
            skipped += batch.bytes().len();
        }
        Some((piece.bytes.slice(skipped..), aborted))
    }

    /// Whether a round could bring the batch at this offset.
    #[must_use]
    pub fn lacks(&self, partition: &PartitionName, from: Offset) -> bool {
        let piece = self.logs.get(partition).and_then(|it| it.piece_at(from));
        piece.is_none() && !self.failed.contains(partition)
    }

    /// Begins a round: drops what is not needed, and returns what to fetch. The partition that is needed first comes first, here
    /// and in `upcoming`.
    pub fn plan(
        &mut self,
        upcoming: &[Upcoming],
        may_ask: impl Fn(&PartitionName) -> bool,
    ) -> Vec<FetchPosition> {
        let held = self.keep(upcoming);
        let limits = self.limits;
        let all_bytes = match limits.reads_all {
            true => 2 * limits.round_bytes,
            false => (2 * limits.round_bytes).min(self.used_bytes.saturating_mul(GROWTH)),
        };
        let share_bytes = (all_bytes / upcoming.len().max(1)).min(PARTITION_BYTES);
        let (mut positions, mut asked_bytes, mut held_bytes) = (Vec::new(), 0, 0);
        for (it, bytes) in upcoming.iter().zip(held) {
            if may_ask(&it.partition) && !self.failed.contains(&it.partition) {
                asked_bytes += self.ask(it, share_bytes, &mut positions);
            }
            // What lies beyond would soon be dropped again.
            held_bytes += bytes;
            if asked_bytes >= limits.round_bytes
                || asked_bytes + held_bytes + limits.round_bytes >= limits.held_bytes
                || positions.len() >= MAX_POSITIONS
            {
                break;
            }
        }
        self.round_bytes = 0;
        positions
    }

    /// Takes the answer for a position of the round. Returns whether it has a whole batch. The batches are copied, so that
    /// none keeps the whole response in memory.
    pub fn put(&mut self, asked: &FetchPosition, bytes: &[u8], mut aborted: Vec<Aborted>) -> bool {
        let log = self.logs.entry(asked.key.clone()).or_default();
        let (mut start, mut rest) = (asked.offset, bytes);
        loop {
            let (before, mut end, mut length) = (aborted.clone(), start, 0);
            for batch in batches(rest).map_while(Result::ok) {
                let (header, size) = (batch.header(), batch.bytes().len());
                if end > start && length + size > PIECE_BYTES {
                    break;
                }
                Aborted::covers(&mut aborted, header);
                // A Fetch for any offset of the first batch would get the same.
                if rest.len() == bytes.len() && length == 0 && header.next_offset() > start {
                    start = start.min(header.base_offset());
                }
                (end, length) = (end.max(header.next_offset()), length + size);
                let offsets = count(&(header.base_offset()..header.next_offset()));
                log.seen.add(size, offsets);
                self.seen.add(size, offsets);
            }
            let Some((taken, behind)) = rest.split_at_checked(length).filter(|_| end > start)
            else {
                return rest.len() < bytes.len();
            };
            let piece = Piece {
                start,
                bytes: Bytes::copy_from_slice(taken),
                aborted: Vec::from_iter(before.into_iter().filter(|it| it.first_offset < end)),
            };
            if log.pieces.get(&end).is_none_or(|it| start < it.start) {
                log.pieces.insert(end, piece);
            }
            self.round_bytes += length;
            (start, rest) = (end, behind);
        }
    }

    /// Drops the batches of a partition.
    pub fn forget(&mut self, partition: &PartitionName) {
        self.logs.remove(partition);
    }

    /// A partition was refused, or its leader has not answered. It is not asked for until [`Self::resume`].
    pub fn fail(&mut self, partition: PartitionName) {
        self.failed.insert(partition);
    }

    /// The reader has read this partition by itself. Returns whether it had failed.
    pub fn resume(&mut self, partition: &PartitionName) -> bool {
        self.failed.remove(partition)
    }

    /// Returns how many bytes each of `upcoming` has kept.
    fn keep(&mut self, upcoming: &[Upcoming]) -> Vec<usize> {
        let (mut before, mut room) = (std::mem::take(&mut self.logs), self.limits.held_bytes);
        let kept = upcoming.iter().map(|it| {
            let Some((partition, mut log)) = before.remove_entry(&it.partition) else {
                return 0;
            };
            log.pieces.retain(|end, piece| {
                let mut wanted = it.ranges.iter().chain([&it.later]);
                let is_wanted = wanted.any(|it| it.start.max(piece.start) < it.end.min(*end));
                self.used_bytes += if is_wanted { 0 } else { piece.bytes.len() };
                is_wanted
            });
            let mut bytes = log.pieces.values().map(|it| it.bytes.len()).sum();
            if bytes > room {
                (log.pieces, bytes) = (BTreeMap::new(), 0);
            }
            room -= bytes;
            self.logs.insert(partition, log);
            bytes
        });
        kept.collect()
    }

    /// Adds the positions of one partition, and returns the bytes that they are expected to bring.
    fn ask(&self, it: &Upcoming, share_bytes: usize, positions: &mut Vec<FetchPosition>) -> usize {
        let nothing = Log::default();
        let log = self.logs.get(&it.partition).unwrap_or(&nothing);
        let sizes = [log.seen, self.seen].into_iter().find(|it| it.bytes > 0);
        let sizes = sizes.unwrap_or_default();
        let most_bytes = PARTITION_BYTES.min(self.limits.round_bytes);
        let step = match it.is_backwards {
            true => it.step_offsets,
            false => it.step_offsets.min(sizes.offsets_in(most_bytes)),
        };
        let share = sizes.offsets_in(share_bytes);
        let gaps = |offsets: usize| it.nearest(offsets).flat_map(|range| log.gaps(range));
        // Many small requests would each get a batch twice.
        if gaps(step.max(share / 2)).next().is_none() {
            return 0;
        }
        // A leader leaves out a batch that is above the limit. That is the likely cause of a round that has brought little.
        let largest_bytes = match self.round_bytes < most_bytes / 2 {
            true => self.seen.largest_bytes,
            false => sizes.largest_bytes,
        };
        let least_bytes = largest_bytes.min(USUAL_BATCH_BYTES) / 4 * 5;
        let batch_bytes = sizes.bytes / sizes.batches.max(1);
        // Only the ranges of an index are worth a Fetch each. A leader reads ahead from its bucket at one place of a log.
        let most_gaps = if sizes.bytes > 0 { it.ranges.len() } else { 1 };
        let mut asked_bytes = 0;
        for gap in gaps(step.max(share)).take(most_gaps) {
            let bytes = sizes.bytes_of(count(&gap)).min(most_bytes);
            // The first batch may begin before the gap. A whole batch more would bring the one behind the gap too.
            let limit = (bytes + bytes / 16 + batch_bytes / 4 * 3).max(least_bytes);
            let limit = i32::try_from(limit).unwrap_or(i32::MAX);
            positions.push(FetchPosition::new(it.partition.clone(), gap.start, limit));
            asked_bytes += bytes.max(batch_bytes);
            if asked_bytes >= most_bytes {
                break;
            }
        }
        asked_bytes
    }
}

impl Upcoming {
    /// All of these offsets, from their start on.
    #[must_use]
    pub fn forwards(partition: PartitionName, offsets: Range<Offset>) -> Self {
        Self {
            partition,
            ranges: vec![offsets],
            later: Range::default(),
            is_backwards: false,
            step_offsets: usize::MAX,
        }
    }

    /// So many of the offsets that are read first. A small rest of a range goes with them.
    fn nearest(&self, offsets: usize) -> impl Iterator<Item = Range<Offset>> {
        let mut left = offsets.max(1);
        self.ranges.iter().map_while(move |range| {
            let all = count(range);
            let taken = if all - all / 3 <= left { all } else { left };
            let part = i64::try_from(taken).ok().filter(|_| left > 0)?;
            left = left.saturating_sub(taken);
            Some(match self.is_backwards {
                true => range.end - part..range.end,
                false => range.start..range.start + part,
            })
        })
    }
}

impl Log {
    fn pieces_behind(&self, from: Offset) -> impl Iterator<Item = (&Offset, &Piece)> {
        self.pieces.range((Bound::Excluded(from), Bound::Unbounded))
    }

    fn piece_at(&self, from: Offset) -> Option<(&Offset, &Piece)> {
        self.pieces_behind(from).find(|it| it.1.start <= from)
    }

    /// The parts of a range that no piece has, from its start on.
    fn gaps(&self, mut range: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        std::iter::from_fn(move || {
            while let Some((end, _)) = self.piece_at(range.start) {
                range.start = *end;
            }
            let starts = self.pieces_behind(range.start).map(|it| it.1.start);
            let gap = range.start..starts.fold(range.end, Offset::min);
            range.start = range.start.max(gap.end);
            Some(gap).filter(|it| !it.is_empty())
        })
    }
}

impl Sizes {
    fn add(&mut self, bytes: usize, offsets: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.offsets = self.offsets.saturating_add(offsets);
        self.batches = self.batches.saturating_add(1);
        self.largest_bytes = self.largest_bytes.max(bytes);
    }

    fn bytes_of(&self, offsets: usize) -> usize {
        scaled(offsets, self.bytes, self.offsets)
            .unwrap_or_else(|| offsets.saturating_mul(GUESSED_BYTES))
    }

    fn offsets_in(&self, bytes: usize) -> usize {
        scaled(bytes, self.offsets, self.bytes).unwrap_or(bytes / GUESSED_BYTES)
    }
}

/// `None` if `divisor` is zero.
fn scaled(value: usize, factor: usize, divisor: usize) -> Option<usize> {
    let exact = (value as u128 * factor as u128).checked_div(divisor as u128)?;
    Some(exact.try_into().unwrap_or(usize::MAX))
}

fn count(offsets: &Range<Offset>) -> usize {
    usize::try_from(offsets.end.0.saturating_sub(offsets.start.0)).unwrap_or(0)
}

#[cfg(test)]
mod tests;
