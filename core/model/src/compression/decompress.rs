//! Bounded decompression.

use std::fmt;

use super::pieces::{Pieces, Tools};
use super::{Codec, CompressionError};

/// How much the records of one batch may grow when decompressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecompressLimits {
    /// Most bytes of output, unless [`DecompressLimits::HARMLESS_RATIO`] allows more.
    pub max_bytes: usize,
    /// Most bytes of output per byte of input, for outputs above
    /// [`DecompressLimits::RATIO_FREE_BYTES`].
    pub max_ratio: usize,
}

impl DecompressLimits {
    /// Output up to this size is not held to the ratio: short runs of equal bytes compress
    /// thousandfold without ill intent.
    pub const RATIO_FREE_BYTES: usize = 4 * 1024 * 1024;
    /// Output of up to this many bytes per byte of input is allowed even above
    /// [`DecompressLimits::max_bytes`]: who sends that much is no bomb.
    pub const HARMLESS_RATIO: usize = 4;
    /// What compaction unpacks of a batch, which it needs in memory as a whole. It has no ratio, as a topic's codec and
    /// compaction itself pack records anew.
    pub const COMPACTION: Self = Self {
        max_bytes: 64 * 1024 * 1024,
        max_ratio: usize::MAX,
    };

    /// For records that are checked piece by piece, in a topic that takes batches of this size. What they
    /// cost in memory has a bound of its own, so the limit is for the time that one batch can take.
    #[must_use]
    pub const fn of_topic(max_message_bytes: usize) -> Self {
        /// What a batch may hold in any topic.
        const ANY_TOPIC_BYTES: usize = 128 * 1024 * 1024;
        /// Text seldom compresses better.
        const TOPIC_RATIO: usize = 32;
        let of_topic = max_message_bytes.saturating_mul(TOPIC_RATIO);
        Self {
            max_bytes: if of_topic > ANY_TOPIC_BYTES {
                of_topic
            } else {
                ANY_TOPIC_BYTES
            },
            max_ratio: 1024,
        }
    }

    /// Bytes of output that `input_bytes` of input may give.
    #[must_use]
    pub fn for_input(self, input_bytes: usize) -> usize {
        let by_ratio = input_bytes
            .saturating_mul(self.max_ratio)
            .max(Self::RATIO_FREE_BYTES);
        let harmless = input_bytes.saturating_mul(Self::HARMLESS_RATIO);
        by_ratio.min(self.max_bytes.max(harmless))
    }
}

impl Default for DecompressLimits {
    fn default() -> Self {
        Self {
            max_bytes: 16 * 1024 * 1024,
            max_ratio: 1024,
        }
    }
}

/// Reusable buffers and decoder state, so that reading batch after batch allocates once.
#[derive(Default)]
pub struct Decompressor {
    pub(super) output: Vec<u8>,
    tools: Tools,
}

impl Decompressor {
    /// A decompressor that owns no memory yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Decompresses `input` into the buffer, which the next call overwrites.
    ///
    /// # Errors
    /// [`CompressionError::LimitExceeded`] above `limit_bytes` of output,
    /// [`CompressionError::Corrupt`] when `input` is not what `codec` writes.
    pub fn decompress(
        &mut self,
        codec: Codec,
        input: &[u8],
        limit_bytes: usize,
    ) -> Result<&[u8], CompressionError> {
        self.output.clear();
        self.output.shrink_to(KEEP_BYTES);
        let mut pieces = Pieces::open(&mut self.tools, codec, input, limit_bytes)?;
        while pieces.advance()? {
            extend(&mut self.output, pieces.bytes(), limit_bytes);
        }
        Ok(&self.output)
    }

    /// Decompresses `input` piece by piece: only the newest piece is in memory.
    ///
    /// # Errors
    /// Those of [`Decompressor::decompress`], here or from [`Pieces::advance`].
    pub fn pieces<'a>(
        &'a mut self,
        codec: Codec,
        input: &'a [u8],
        limit_bytes: usize,
    ) -> Result<Pieces<'a>, CompressionError> {
        Pieces::open(&mut self.tools, codec, input, limit_bytes)
    }

    /// Bytes of memory that are kept for the next batch, beside the output.
    #[cfg(test)]
    pub(super) fn held_bytes(&self) -> usize {
        self.tools.held_bytes()
    }

    /// Bytes that came out since this was asked last.
    pub const fn take_unpacked_bytes(&mut self) -> u64 {
        std::mem::replace(&mut self.tools.unpacked_bytes, 0)
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor")
            .field("capacity", &self.output.capacity())
            .finish_non_exhaustive()
    }
}

/// Decompresses `input` into memory of its own.
///
/// # Errors
/// Those of [`Decompressor::decompress`].
pub fn decompress(
    codec: Codec,
    input: &[u8],
    limit_bytes: usize,
) -> Result<Vec<u8>, CompressionError> {
    let mut decompressor = Decompressor::new();
    decompressor.decompress(codec, input, limit_bytes)?;
    Ok(decompressor.output)
}

/// Appends a piece, of which there are no more than `limit_bytes`. Capacity doubles, as `Vec` does, yet
/// never above the limit.
fn extend(output: &mut Vec<u8>, piece: &[u8], limit_bytes: usize) {
    let wanted = output.len() + piece.len();
    if wanted > output.capacity() {
        let doubled = output.capacity().saturating_mul(2);
        let target = doubled.clamp(wanted, limit_bytes.max(wanted));
        output.reserve_exact(target - output.len());
    }
    output.extend_from_slice(piece);
}

/// Bytes of its output that a codec may have to hold at once, for so much input: as far back as zstd may refer to, and
/// the whole of a Snappy block.
pub(super) fn most_held_bytes(input_bytes: usize) -> usize {
    /// The window of all levels of zstd but the last two.
    const ANY_INPUT_BYTES: usize = 32 * 1024 * 1024;
    ANY_INPUT_BYTES.max(input_bytes.saturating_mul(DecompressLimits::HARMLESS_RATIO))
}

/// Capacity that a decompressor keeps between batches.
pub(super) const KEEP_BYTES: usize = 1024 * 1024;
