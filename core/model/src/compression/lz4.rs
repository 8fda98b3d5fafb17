//! LZ4 frames, format version 1.6.
//!
//! Frames are written as Java's producer writes them: independent blocks of 64 KiB, no checksums
//! but the header's. Reading takes linked blocks, all block sizes and all checksums. The size of block
//! that a header announces (up to 4 MiB) costs nothing by itself.
//!
//! ```text
//! magic 184D2204 | flags | block size | [content size: 8] | header checksum | blocks | 0 | [xxh32]
//! block: length (high bit: stored as is) | bytes | [xxh32]
//! ```
//!
//! Only blocks are left to a library. The frame decoders of `lz4_flex` and of the C library reserve
//! up to 12 MiB on the word of a header, so a few hundred connections could ask for gigabytes.

use std::hash::Hasher;

use lz4_flex::block::DecompressError;
use twox_hash::XxHash32;

use super::pieces::{Piece, Stop};
use super::{Codec, CompressionError};

/// Writes a frame behind what is in a buffer.
pub(super) struct Writer {
    block: Vec<u8>,
    pub(super) output: Vec<u8>,
}

impl Writer {
    pub(super) fn new(mut output: Vec<u8>) -> Self {
        let descriptor = [
            VERSION | INDEPENDENT_BLOCKS,
            BLOCK_SIZE_64_KIB << BLOCK_SIZE_SHIFT,
        ];
        output.extend_from_slice(&MAGIC);
        output.extend_from_slice(&descriptor);
        output.push(header_checksum(&descriptor));
        Self {
            block: Vec::new(),
            output,
        }
    }

    pub(super) fn write(&mut self, piece: &[u8]) -> Result<(), CompressionError> {
        let failed = |detail: String| CompressionError::encode(Codec::Lz4, detail);
        for chunk in piece.chunks(BLOCK_BYTES) {
            let most = lz4_flex::block::get_maximum_output_size(chunk.len());
            if self.block.len() < most {
                self.block.resize(most, 0);
            }
            let count = lz4_flex::block::compress_into(chunk, &mut self.block)
                .map_err(|error| failed(error.to_string()))?;
            let (stored, flag) = match self.block.get(..count) {
                Some(compressed) if count < chunk.len() => (compressed, 0),
                Some(_) | None => (chunk, STORED),
            };
            let length = u32::try_from(stored.len()).map_err(|error| failed(error.to_string()))?;
            self.output
                .extend_from_slice(&(length | flag).to_le_bytes());
            self.output.extend_from_slice(stored);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.output.extend_from_slice(&END_MARK.to_le_bytes());
        self.output
    }
}

/// The blocks of a frame.
pub(super) struct Blocks<'a> {
    input: Input<'a>,
    frame: Frame,
    content: XxHash32,
    content_bytes: u64,
}

impl<'a> Blocks<'a> {
    pub(super) fn open(input: &'a [u8]) -> Result<Self, Stop> {
        let mut input = Input { rest: input };
        let frame = input.frame()?;
        Ok(Self {
            input,
            frame,
            content: XxHash32::with_seed(0),
            content_bytes: 0,
        })
    }

    /// Whether blocks refer to those before them.
    pub(super) const fn are_linked(&self) -> bool {
        self.frame.linked
    }

    pub(super) fn advance(&mut self, piece: &mut Piece, left: usize) -> Result<bool, Stop> {
        loop {
            let word = self.input.u32()?;
            if word == END_MARK {
                self.finish()?;
                return Ok(false);
            }
            let block = self.input.block(&self.frame, word)?;
            let count = if word & STORED == 0 {
                self.frame.decompress_block(block, piece, left)?
            } else if block.len() <= left {
                let (_, fresh) = piece.room_behind(self.frame.history_bytes(), block.len());
                fresh.copy_from_slice(block);
                block.len()
            } else {
                return Err(Stop::Full);
            };
            piece.fill(count);
            self.content_bytes += count as u64;
            if self.frame.content_checksum {
                self.content.write(piece.bytes());
            }
            // Empty blocks are no pieces.
            if count > 0 {
                return Ok(true);
            }
        }
    }

    /// Compares what came out with what the frame says of it.
    fn finish(&mut self) -> Result<(), Stop> {
        if self.frame.content_checksum && self.input.u32()? != self.content.finish_32() {
            return Err("the content checksum does not match".into());
        }
        let announced = self.frame.content_bytes;
        if announced.is_some_and(|announced| announced != self.content_bytes) {
            return Err("the content has another length than announced".into());
        }
        if self.input.rest.is_empty() {
            Ok(())
        } else {
            Err(Stop::Trailing)
        }
    }
}

/// What the frame header says.
struct Frame {
    block_bytes: usize,
    linked: bool,
    block_checksums: bool,
    content_checksum: bool,
    content_bytes: Option<u64>,
}

impl Frame {
    /// Bytes before a block that it may refer to.
    const fn history_bytes(&self) -> usize {
        if self.linked { WINDOW_BYTES } else { 0 }
    }

    fn decompress_block(
        &self,
        block: &[u8],
        piece: &mut Piece,
        left: usize,
    ) -> Result<usize, Stop> {
        let most = self.block_bytes.min(block.len().saturating_mul(MAX_RATIO));
        let granted = most.min(left);
        let (history, fresh) = piece.room_behind(self.history_bytes(), granted);
        let result = if self.linked {
            lz4_flex::block::decompress_into_with_dict(block, fresh, history)
        } else {
            lz4_flex::block::decompress_into(block, fresh)
        };
        match result {
            Err(DecompressError::OutputTooSmall { .. }) if granted < most => Err(Stop::Full),
            result => result.map_err(Stop::corrupt),
        }
    }
}

/// The bytes that are still to be read; errors say what was wrong with them.
struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        let (head, tail) = self
            .rest
            .split_at_checked(count)
            .ok_or("the frame is cut off")?;
        self.rest = tail;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        let (head, tail) = self
            .rest
            .split_first_chunk()
            .ok_or("the frame is cut off")?;
        self.rest = tail;
        Ok(*head)
    }

    fn u32(&mut self) -> Result<u32, &'static str> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    fn frame(&mut self) -> Result<Frame, &'static str> {
        if self.array()? != MAGIC {
            return Err("no LZ4 frame");
        }
        let after_magic = self.rest;
        let [flags, sizes] = self.array()?;
        if flags & VERSION_MASK != VERSION || flags & (RESERVED | DICTIONARY) != 0 {
            return Err("a frame of an unknown version, or with a dictionary");
        }
        let content_bytes = match flags & CONTENT_SIZE {
            0 => None,
            _ => Some(u64::from_le_bytes(self.array()?)),
        };
        let descriptor_bytes = after_magic.len() - self.rest.len();
        let [checksum] = self.array()?;
        if after_magic.get(..descriptor_bytes).map(header_checksum) != Some(checksum) {
            return Err("the header checksum does not match");
        }
        Ok(Frame {
            block_bytes: block_bytes(sizes).ok_or("an unknown block size")?,
            linked: flags & INDEPENDENT_BLOCKS == 0,
            block_checksums: flags & BLOCK_CHECKSUMS != 0,
            content_checksum: flags & CONTENT_CHECKSUM != 0,
            content_bytes,
        })
    }

    fn block(&mut self, frame: &Frame, word: u32) -> Result<&'a [u8], &'static str> {
        let length = usize::try_from(word & !STORED).unwrap_or(usize::MAX);
        if length > frame.block_bytes {
            return Err("a block is larger than announced");
        }
        let block = self.take(length)?;
        if frame.block_checksums && self.u32()? != XxHash32::oneshot(0, block) {
            return Err("a block checksum does not match");
        }
        Ok(block)
    }
}

/// Largest uncompressed block that the descriptor's second byte allows.
fn block_bytes(sizes: u8) -> Option<usize> {
    match sizes {
        0x40 => Some(64 * 1024),
        0x50 => Some(256 * 1024),
        0x60 => Some(1024 * 1024),
        0x70 => Some(4 * 1024 * 1024),
        _ => None,
    }
}

/// The second byte of the descriptor's xxHash32.
fn header_checksum(descriptor: &[u8]) -> u8 {
    let [_, second, ..] = XxHash32::oneshot(0, descriptor).to_le_bytes();
    second
}

const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
const VERSION_MASK: u8 = 0b1100_0000;
const VERSION: u8 = 0b0100_0000;
const INDEPENDENT_BLOCKS: u8 = 0b0010_0000;
const BLOCK_CHECKSUMS: u8 = 0b0001_0000;
const CONTENT_SIZE: u8 = 0b0000_1000;
const CONTENT_CHECKSUM: u8 = 0b0000_0100;
const RESERVED: u8 = 0b0000_0010;
const DICTIONARY: u8 = 0b0000_0001;
const BLOCK_SIZE_64_KIB: u8 = 4;
const BLOCK_SIZE_SHIFT: u8 = 4;
const STORED: u32 = 1 << 31;
const END_MARK: u32 = 0;

/// Uncompressed bytes per block when writing.
const BLOCK_BYTES: usize = 64 * 1024;

/// How far back a match in a linked block can reach.
const WINDOW_BYTES: usize = 64 * 1024;

/// No byte of an LZ4 block stands for more output than this.
const MAX_RATIO: usize = 255;
