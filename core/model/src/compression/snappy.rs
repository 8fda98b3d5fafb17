//! Snappy as Kafka carries it.
//!
//! Java and librdkafka write the stream of snappy-java: a header of 16 bytes (eight of magic, two
//! big-endian version numbers), then blocks, each with its compressed length in four big-endian
//! bytes. Some clients write one bare block instead; reading takes both.

use super::decompress::{KEEP_BYTES, most_held_bytes};
use super::pieces::{Piece, Stop};
use super::{Codec, CompressionError};

/// Writes a stream behind what is in a buffer.
pub(super) struct Writer {
    encoder: snap::raw::Encoder,
    block: Vec<u8>,
    pub(super) output: Vec<u8>,
}

impl Writer {
    pub(super) fn new(mut output: Vec<u8>) -> Self {
        output.extend_from_slice(&MAGIC);
        output.extend_from_slice(&VERSION.to_be_bytes());
        output.extend_from_slice(&VERSION.to_be_bytes());
        Self {
            encoder: snap::raw::Encoder::new(),
            block: Vec::new(),
            output,
        }
    }

    pub(super) fn write(&mut self, piece: &[u8]) -> Result<(), CompressionError> {
        let failed = |error: snap::Error| CompressionError::encode(Codec::Snappy, error);
        for chunk in piece.chunks(BLOCK_BYTES) {
            let most = snap::raw::max_compress_len(chunk.len());
            if self.block.len() < most {
                self.block.resize(most, 0);
            }
            let count = self.encoder.compress(chunk, &mut self.block);
            let count = count.map_err(failed)?;
            let length = u32::try_from(count)
                .map_err(|error| CompressionError::encode(Codec::Snappy, error))?;
            self.output.extend_from_slice(&length.to_be_bytes());
            let block = self.block.get(..count).unwrap_or_default();
            self.output.extend_from_slice(block);
        }
        Ok(())
    }
}

/// The blocks of a stream, or a bare one.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    is_bare: bool,
}

impl<'a> Blocks<'a> {
    pub(super) fn of(input: &'a [u8]) -> Self {
        Self {
            rest: input,
            is_bare: !input.starts_with(&MAGIC),
        }
    }

    pub(super) fn advance(&mut self, piece: &mut Piece, left: usize) -> Result<bool, Stop> {
        if self.is_bare {
            self.is_bare = false;
            let block = std::mem::take(&mut self.rest);
            return decompress_block(block, piece, left);
        }
        loop {
            // Streams that were concatenated carry their header again.
            if self.rest.starts_with(&MAGIC) {
                let body = self.rest.get(HEADER_BYTES..);
                self.rest = body.ok_or("the stream header is cut off")?;
                continue;
            }
            if self.rest.is_empty() {
                return Ok(false);
            }
            let block = self.block()?;
            // Empty blocks are no pieces.
            if decompress_block(block, piece, left)? {
                return Ok(true);
            }
        }
    }

    fn block(&mut self) -> Result<&'a [u8], Stop> {
        let (length, tail) = self
            .rest
            .split_first_chunk()
            .ok_or("a block length is cut off")?;
        let block = usize::try_from(u32::from_be_bytes(*length))
            .ok()
            .and_then(|length| tail.split_at_checked(length));
        let (block, tail) = block.ok_or("a block is cut off")?;
        self.rest = tail;
        Ok(block)
    }
}

fn decompress_block(block: &[u8], piece: &mut Piece, left: usize) -> Result<bool, Stop> {
    let length = snap::raw::decompress_len(block).map_err(Stop::corrupt)?;
    if length > block.len().saturating_mul(MAX_RATIO) {
        return Err("a block claims more bytes than it can hold".into());
    }
    if length > left {
        return Err(Stop::Full);
    }
    if length > KEEP_BYTES {
        if length_of_elements(block) != Some(length) {
            return Err("a block holds another length than it claims".into());
        }
        let most = most_held_bytes(block.len());
        if length > most {
            return Err(Stop::Held(most));
        }
    }
    snap::raw::Decoder::new()
        .decompress(block, piece.room(length))
        .map_err(Stop::corrupt)?;
    piece.fill(length);
    Ok(length > 0)
}

/// Bytes that a block unpacks to by its elements, which nothing is unpacked for; `None` where one is cut off.
///
/// ```text
/// length varint | { tag | what the tag says }*
/// tag, low two bits: 0 literal, 1 copy with 3 bits of length, 2 and 3 copies with 6 bits of length
/// ```
fn length_of_elements(block: &[u8]) -> Option<usize> {
    let claim = block.iter().position(|byte| *byte < 0x80)?;
    let mut rest = block.get(claim + 1..)?;
    let mut total = 0_usize;
    while let Some((tag, behind)) = rest.split_first() {
        let high = usize::from(tag >> 2);
        let (length, skipped) = match tag & 3 {
            0 => literal(high, behind)?,
            1 => (4 + (high & 7), 1),
            2 => (high + 1, 2),
            _ => (high + 1, 4),
        };
        total = total.checked_add(length)?;
        rest = behind.get(skipped..)?;
    }
    Some(total)
}

/// The length of a literal, and the bytes behind its tag.
fn literal(high: usize, behind: &[u8]) -> Option<(usize, usize)> {
    /// Larger numbers say in how many bytes the length follows.
    const LONGEST_IN_TAG: usize = 59;
    let more = high.saturating_sub(LONGEST_IN_TAG);
    let length = match more {
        0 => high,
        _ => behind
            .get(..more)?
            .iter()
            .rev()
            .fold(0, |length, byte| (length << 8) | usize::from(*byte)),
    };
    Some((length + 1, more + length + 1))
}

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const HEADER_BYTES: usize = 16;

/// Both the version and the lowest compatible version.
const VERSION: u32 = 1;

/// Uncompressed bytes per block: what snappy-java writes by default.
const BLOCK_BYTES: usize = 32 * 1024;

/// Above what the format can reach: its densest element makes 64 bytes from 3.
const MAX_RATIO: usize = 22;
