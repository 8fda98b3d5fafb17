//! Writes a slice from front to back: blocks, terms, directory, footer.

use std::collections::BTreeSet;
use std::ops::Range;

use chronik_model::{LeaderEpoch, Offset, TopicPartition};

use super::pages::{PageWriter, Sink, Stopped};
use super::slice::{MAX_BLOCKS, MAX_BUCKET_BITS, Slice};
use super::terms::OPAQUE;
use crate::decoding::Fact;

/// Bytes of terms in a bucket, about.
const BUCKET_BYTES: u64 = 2_048;

/// What a slice is made of.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) partition: TopicPartition,
    pub(super) offsets: Range<Offset>,
    pub(super) epoch: LeaderEpoch,
    pub(super) log_bytes: u64,
    pub(super) facts: BTreeSet<Fact>,
}

/// The writer of one slice.
pub(super) struct SliceWriter<'a> {
    stream: PageWriter<'a>,
    slice: Slice,
    /// Where the first term of each bucket so far begins.
    directory: Vec<u32>,
    last_term: Option<u64>,
    entry: Vec<u8>,
    list: Vec<u8>,
}

impl<'a> SliceWriter<'a> {
    /// `expected_bytes` of terms only choose the size of the directory.
    pub(super) fn new(origin: Origin, expected_bytes: u64, sink: &'a mut Sink<'a>) -> Self {
        assert!(!origin.offsets.is_empty(), "a slice covers an offset");
        let bits = (expected_bytes / BUCKET_BYTES).max(1).ilog2();
        let slice = Slice {
            partition: origin.partition,
            offsets: origin.offsets,
            epoch: origin.epoch,
            log_bytes: origin.log_bytes,
            blocks: 0,
            terms_end: 0,
            bucket_bits: u8::try_from(bits).unwrap_or(u8::MAX).min(MAX_BUCKET_BITS),
            has_opaque: false,
            facts: origin.facts.into_iter().collect(),
        };
        Self {
            stream: PageWriter::new(sink, slice.seed()),
            directory: Vec::with_capacity(1 << slice.bucket_bits),
            slice,
            last_term: None,
            entry: Vec::new(),
            list: Vec::new(),
        }
    }

    /// Adds the next block, which begins at this offset.
    pub(super) fn block(&mut self, start: Offset) -> Result<(), Stopped> {
        assert!(self.last_term.is_none(), "blocks come before terms");
        assert!(
            self.slice.blocks < MAX_BLOCKS,
            "a slice has room for its blocks"
        );
        self.slice.blocks += 1;
        self.stream.put(&start.0.to_le_bytes())
    }

    /// Adds the next term with its blocks, which rise.
    pub(super) fn term(&mut self, term: u64, blocks: &[u32]) -> Result<(), Stopped> {
        assert!(self.last_term.replace(term) < Some(term), "terms rise");
        self.slice.has_opaque |= term == OPAQUE;
        self.begin_buckets(self.slice.bucket_of(term) + 1);
        self.entry.clear();
        self.list.clear();
        self.entry
            .extend_from_slice(term.to_le_bytes().split_at(5).0);
        if let [only] = blocks {
            put_varint(&mut self.entry, (only << 1) | 1);
        } else {
            let mut before = 0;
            for block in blocks {
                put_varint(
                    &mut self.list,
                    block - std::mem::replace(&mut before, *block),
                );
            }
            let bytes = u32::try_from(self.list.len()).expect("a slice has few blocks");
            put_varint(&mut self.entry, bytes << 1);
        }
        self.stream.put(&self.entry)?;
        self.stream.put(&self.list)
    }

    pub(super) fn finish(mut self) -> Result<Slice, Stopped> {
        self.begin_buckets(1 << self.slice.bucket_bits);
        self.slice.terms_end = self.position();
        for start in &self.directory {
            self.stream.put(&start.to_le_bytes())?;
        }
        self.stream.finish(&self.slice.footer())?;
        Ok(self.slice)
    }

    fn begin_buckets(&mut self, count: u64) {
        while (self.directory.len() as u64) < count {
            self.directory.push(self.position());
        }
    }

    fn position(&self) -> u32 {
        u32::try_from(self.stream.position()).expect("large slices are not merged")
    }
}

#[inline]
fn put_varint(out: &mut Vec<u8>, mut number: u32) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}
