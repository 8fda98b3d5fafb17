//! Makes a slice of batches, in bounded memory.

use std::collections::BTreeSet;
use std::ops::Range;

use chronik_model::batch::{BatchView, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{LeaderEpoch, Offset, TopicPartition};

use super::entries::{BLOCK_BITS, Entries};
use super::pages::{Sink, Stopped};
use super::slice::Slice;
use super::terms::{self, OPAQUE};
use super::writer::{Origin, SliceWriter};
use crate::decoding::{Decoding, Fact, Part, Schemas};

/// Most blocks of a slice that is not merged.
const MAX_NEW_BLOCKS: usize = 1 << 14;
/// Most facts of such a slice. Bytes that only look like framing name any number of schemas.
const MAX_NEW_FACTS: usize = 256;

/// How large a slice and its parts get.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// A block ends with the batch that brings its records to so many bytes.
    pub block_bytes: usize,
    /// A slice ends with the batch that brings its batches to so many bytes.
    pub slice_bytes: u64,
    /// Room for pairs of a term and a block. Each takes 8 bytes of memory.
    pub entries: usize,
    /// A batch that unpacks to more bytes, and to more than four times its size, is not indexed.
    pub unpacked_bytes: usize,
}

/// Builds slices from batches. Its memory serves one slice after the other.
#[derive(Debug)]
pub struct Builder {
    limits: Limits,
    /// From the start of the slice to the end of what was added.
    offsets: Range<Offset>,
    /// The slice ends here at the latest.
    bound: Offset,
    /// First offset of each block.
    blocks: Vec<Offset>,
    /// Bytes of the records of the last block.
    block_bytes: usize,
    log_bytes: u64,
    entries: Entries,
    facts: BTreeSet<Fact>,
    scratch: Decompressor,
    largest_unpacked: usize,
}

impl Limits {
    /// For a builder that takes `bytes` of memory for its entries, and as much again for a batch that it unpacks.
    #[must_use]
    pub const fn within(bytes: usize) -> Self {
        Self {
            block_bytes: 32 << 10,
            slice_bytes: 64 << 20,
            entries: bytes / 8,
            unpacked_bytes: bytes,
        }
    }
}

impl Builder {
    /// [`Self::begin`] comes next.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            offsets: Offset::ZERO..Offset::ZERO,
            bound: Offset::ZERO,
            blocks: Vec::new(),
            block_bytes: 0,
            log_bytes: 0,
            entries: Entries::new(limits.entries),
            facts: BTreeSet::new(),
            scratch: Decompressor::new(),
            largest_unpacked: 0,
        }
    }

    /// Begins a slice for these offsets, or for as many of the first as have room.
    pub fn begin(&mut self, offsets: Range<Offset>) {
        (self.offsets, self.bound) = (offsets.start..offsets.start, offsets.end);
        self.log_bytes = 0;
        self.blocks.clear();
        self.facts.clear();
        self.entries.go_back(Default::default());
    }

    /// The end of what the slice covers so far. The log is read on from here.
    #[must_use]
    pub const fn end(&self) -> Offset {
        self.offsets.end
    }

    /// Whether the slice takes no more batches.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.offsets.end >= self.bound
            || self.log_bytes >= self.limits.slice_bytes
            || self.blocks.len() >= MAX_NEW_BLOCKS
    }

    /// The memory that it holds.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.entries.memory_bytes() + 8 * self.blocks.capacity() + self.largest_unpacked
    }

    /// The log has no record from [`Self::end`] up to this offset.
    pub fn skip_to(&mut self, offset: Offset) {
        self.offsets.end = offset.min(self.bound).max(self.offsets.end);
    }

    /// Adds the next batch of the log, whose checksum was compared. `false` if it is left to the next slice.
    ///
    /// # Errors
    /// The registry does not answer. The slice ends before this batch, and may be empty.
    pub fn add(
        &mut self,
        batch: &BatchView<'_>,
        decoding: &mut Decoding,
        schemas: &mut dyn Schemas,
    ) -> Result<bool, String> {
        let header = batch.header();
        if !self.is_full() {
            self.skip_to(header.base_offset());
        }
        if self.is_full() {
            return Ok(false);
        }
        let (counts, blocks) = (self.entries.counts(), self.blocks.len());
        if blocks == 0 || self.block_bytes >= self.limits.block_bytes {
            self.blocks.push(self.offsets.end);
            self.block_bytes = 0;
        }
        let is_read = match header.is_control() {
            true => Ok(true),
            false => self.add_records(batch, decoding, schemas),
        };
        let has_room = self.entries.has_room();
        if !has_room || is_read.is_err() {
            self.entries.go_back(counts);
        }
        if (!has_room && blocks > 0) || is_read.is_err() {
            self.bound = self.offsets.end;
            self.blocks.truncate(blocks);
            return is_read.and(Ok(false));
        }
        if !has_room || !is_read? {
            self.entries.add(OPAQUE, self.blocks.len() as u64 - 1);
        }
        self.log_bytes += header.size_bytes() as u64;
        self.skip_to(header.next_offset());
        Ok(true)
    }

    /// Writes the slice. `epoch` is the one that wrote the offset before [`Self::end`].
    ///
    /// # Errors
    /// The sink has stopped.
    pub fn finish(
        &mut self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        sink: &mut Sink<'_>,
    ) -> Result<Slice, Stopped> {
        let origin = Origin {
            partition,
            offsets: self.offsets.clone(),
            epoch,
            log_bytes: self.log_bytes,
            facts: self.facts.clone(),
        };
        let expected_bytes = 4 * self.entries.counts().iter().sum::<usize>();
        let mut writer = SliceWriter::new(origin, expected_bytes as u64, sink);
        self.blocks
            .iter()
            .try_for_each(|start| writer.block(*start))?;
        let mut blocks = Vec::new();
        let is_same = |one: &u64, next: &u64| one >> BLOCK_BITS == next >> BLOCK_BITS;
        for same in self.entries.sorted().flat_map(|bin| bin.chunk_by(is_same)) {
            blocks.clear();
            blocks.extend(
                same.iter()
                    .map(|entry| (entry & ((1 << BLOCK_BITS) - 1)) as u32),
            );
            blocks.dedup();
            let term = same.first().expect("a run has an entry") >> BLOCK_BITS;
            writer.term(term, &blocks)?;
        }
        writer.finish()
    }

    /// `false` if some record was left out.
    fn add_records(
        &mut self,
        batch: &BatchView<'_>,
        decoding: &mut Decoding,
        schemas: &mut dyn Schemas,
    ) -> Result<bool, String> {
        let limits = DecompressLimits {
            max_bytes: self.limits.unpacked_bytes,
            max_ratio: usize::MAX,
        };
        let records = records(batch, &mut self.scratch, limits);
        let bytes = records
            .as_ref()
            .map_or(limits.max_bytes, |it| it.unread_bytes());
        self.block_bytes += bytes;
        if bytes != batch.payload().len() {
            self.largest_unpacked = self.largest_unpacked.max(bytes);
        }
        let block = self.blocks.len() as u64 - 1;
        let Ok(records) = records else {
            return Ok(false);
        };
        for record in records {
            let Ok(record) = record else {
                return Ok(false);
            };
            let mut is_noted = true;
            let note = &mut |fact| {
                if self.facts.len() < MAX_NEW_FACTS {
                    self.facts.insert(fact);
                } else {
                    is_noted &= self.facts.contains(&fact);
                }
                self.entries.add(terms::of_fact(&fact), block);
            };
            let opened = decoding.open(&record, &Part::BOTH, schemas, Some(note))?;
            if !is_noted {
                return Ok(false);
            }
            terms::of_record(&opened, &mut |term| self.entries.add(term, block));
        }
        Ok(true)
    }
}
