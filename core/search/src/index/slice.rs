//! What is known of a slice without its terms: its name and its footer.

use std::ops::Range;

use chronik_model::{LeaderEpoch, Offset, TopicPartition};

use super::pages::{Damaged, PAGE_BYTES, PAYLOAD_BYTES, PageReader, Pages};
use super::terms::TERM_BITS;

/// Version of the files, and of how terms are made. A slice of another version is built anew.
pub const SEARCH_INDEX_FORMAT_VERSION: u8 = 2;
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

const FOOTER_BYTES: usize = 26;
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
    pub const fn file_bytes(&self) -> u64 {
        let stream = self.terms_end as u64 + (4 << self.bucket_bits) + FOOTER_BYTES as u64;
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

    pub(super) fn footer(&self) -> Vec<u8> {
        let fields: [&[u8]; 6] = [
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
        stream.position = end.checked_sub(FOOTER_BYTES as u64).ok_or(Damaged)?;
        let slice = Self {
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
