//! What is known of a slice without its terms: its name and its footer.

use std::ops::Range;
use std::sync::Arc;

use chronik_model::{LeaderEpoch, Offset, TopicPartition};

use super::pages::{Damaged, PAGE_BYTES, PAYLOAD_BYTES, PageReader, Pages};
use super::terms::TERM_BITS;
use crate::decoding::Fact;

/// Version of the files, and of how terms are made. A slice of another version is built anew.
pub const SEARCH_INDEX_FORMAT_VERSION: u8 = 3;
/// With the versions of Unicode that say what a word is: that of letters, and that of normal forms.
/// Only those who agree on this can share terms.
pub(super) const DIALECT: [u8; 4] = {
    let (major, minor, _update) = char::UNICODE_VERSION;
    let forms = unicode_normalization::UNICODE_VERSION.0;
    [SEARCH_INDEX_FORMAT_VERSION, major, minor, forms]
};
/// Most blocks of a slice.
pub(super) const MAX_BLOCKS: u32 = 1 << 19;
/// A directory has at most two to the power of this many buckets.
pub(super) const MAX_BUCKET_BITS: u8 = 17;
/// Most facts of a slice.
pub(super) const MAX_FACTS: usize = 2_048;

const FACT_BYTES: usize = 26;
const FOOTER_BYTES: usize = 28;
const SUFFIX: &str = ".csx";

/// One file of the index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slice {
    pub(super) partition: TopicPartition,
    pub(super) offsets: Range<Offset>,
    /// The epoch that wrote the last offset. A log that agrees on it has the same history up to there.
    pub(super) epoch: LeaderEpoch,
    /// Bytes of the batches that it was made of.
    pub(super) log_bytes: u64,
    pub(super) blocks: u32,
    /// Where the terms end in the stream, and the directory begins.
    pub(super) terms_end: u32,
    pub(super) bucket_bits: u8,
    /// Whether some block has the term [`super::terms::OPAQUE`].
    pub(super) has_opaque: bool,
    /// By which its records were decoded, or were not.
    pub(super) facts: Arc<[Fact]>,
}

impl Slice {
    /// Reads the footer of a file with this name and length.
    ///
    /// # Errors
    /// It is no slice of this partition and this version.
    pub fn load(
        partition: TopicPartition,
        name: &str,
        file_bytes: u64,
        pages: impl Pages,
    ) -> Result<Self, Damaged> {
        let offsets = name.strip_suffix(SUFFIX).and_then(|name| {
            let (start, end) = name.split_once('-')?;
            Some(Offset(start.parse().ok()?)..Offset(end.parse().ok()?))
        });
        let offsets = offsets.filter(|it| !it.is_empty()).ok_or(Damaged)?;
        let mut stream = PageReader::new(pages, seed(partition, &offsets));
        let slice = Self::read_footer(partition, offsets, file_bytes, &mut stream)?;
        (slice.file_name() == name).then_some(slice).ok_or(Damaged)
    }

    /// The offsets that it covers.
    #[must_use]
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// What a registry has said about its records.
    #[must_use]
    pub fn facts(&self) -> &[Fact] {
        &self.facts
    }

    /// The name of its file.
    #[must_use]
    pub fn file_name(&self) -> String {
        format!(
            "{:020}-{:020}{SUFFIX}",
            self.offsets.start.0, self.offsets.end.0
        )
    }

    /// The length of its file.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        let last = FACT_BYTES * self.facts.len() + FOOTER_BYTES;
        let stream = u64::from(self.terms_end) + (4 << self.bucket_bits) + last as u64;
        stream.div_ceil(PAYLOAD_BYTES as u64) * PAGE_BYTES as u64
    }

    /// Where the table of blocks ends in the stream, and the terms begin.
    pub(super) const fn terms_start(&self) -> u64 {
        8 * self.blocks as u64
    }

    /// The entry of the directory that a term is found by.
    pub(super) const fn bucket_of(&self, term: u64) -> u64 {
        term >> (TERM_BITS - self.bucket_bits as u32)
    }

    pub(super) fn seed(&self) -> u32 {
        seed(self.partition, &self.offsets)
    }

    /// With the facts before it.
    pub(super) fn footer(&self) -> Vec<u8> {
        let facts = self.facts.iter();
        let facts = facts.flat_map(|it| it.question.into_iter().chain(it.answer.to_le_bytes()));
        let count = u16::try_from(self.facts.len()).expect("a slice has few facts");
        let fields: [&[u8]; 8] = [
            &facts.collect::<Vec<_>>(),
            &count.to_le_bytes(),
            &self.log_bytes.to_le_bytes(),
            &self.epoch.0.to_le_bytes(),
            &self.blocks.to_le_bytes(),
            &self.terms_end.to_le_bytes(),
            &[self.bucket_bits, self.has_opaque.into()],
            &DIALECT,
        ];
        fields.concat()
    }

    pub(super) fn read_footer(
        partition: TopicPartition,
        offsets: Range<Offset>,
        file_bytes: u64,
        stream: &mut PageReader<impl Pages>,
    ) -> Result<Self, Damaged> {
        let end = file_bytes / PAGE_BYTES as u64 * PAYLOAD_BYTES as u64;
        let footer = end.checked_sub(FOOTER_BYTES as u64).ok_or(Damaged)?;
        stream.position = footer;
        let count = usize::from(u16::from_le_bytes(stream.array()?));
        let first = footer.checked_sub((FACT_BYTES * count) as u64);
        stream.position = first.filter(|_| count <= MAX_FACTS).ok_or(Damaged)?;
        let fact = |_| {
            let (question, answer) = (stream.array()?, u64::from_le_bytes(stream.array()?));
            Ok(Fact { question, answer })
        };
        let facts = (0..count).map(fact).collect::<Result<_, _>>()?;
        stream.position += size_of::<u16>() as u64;
        let slice = Self {
            facts,
            partition,
            offsets,
            log_bytes: u64::from_le_bytes(stream.array()?),
            epoch: LeaderEpoch(i32::from_le_bytes(stream.array()?)),
            blocks: u32::from_le_bytes(stream.array()?),
            terms_end: u32::from_le_bytes(stream.array()?),
            bucket_bits: u8::from_le_bytes(stream.array()?),
            has_opaque: stream.array()? != [0],
        };
        let is_sound = stream.array()? == DIALECT
            && slice.blocks <= MAX_BLOCKS
            && slice.bucket_bits <= MAX_BUCKET_BITS
            && slice.terms_start() <= slice.terms_end.into()
            && slice.file_bytes() == file_bytes;
        is_sound.then_some(slice).ok_or(Damaged)
    }
}

/// What the checksum of each page begins with.
fn seed(partition: TopicPartition, offsets: &Range<Offset>) -> u32 {
    let fields: [&[u8]; 4] = [
        &partition.topic_id.0,
        &partition.partition.0.to_le_bytes(),
        &offsets.start.0.to_le_bytes(),
        &offsets.end.0.to_le_bytes(),
    ];
    crc32c::crc32c(&fields.concat())
}
