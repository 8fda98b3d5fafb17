//! The content of a volume, packed into memory that was touched beforehand.
//!
//! A virtual machine gets a page from its host when it first touches it. During a measurement that would take more CPU than
//! the nodes do, and a cloud's volume takes none.

use std::ops::Range;

/// About what a scene writes to a volume.
const TOUCHED_PERCENT: usize = 30;
const BLOCK_BYTES: usize = 4_096;

pub(super) struct Memory {
    /// In the order in which they were first written. The first block stands for all that never were.
    blocks: Vec<u8>,
    /// Where each block of the volume begins there.
    places: Vec<usize>,
    newest: usize,
}

impl Memory {
    /// A volume of zeros. It takes some seconds.
    pub(super) fn new(bytes: usize) -> Self {
        let mut blocks = vec![0; BLOCK_BYTES + bytes];
        std::hint::black_box(&mut blocks[..bytes / 100 * TOUCHED_PERCENT]).fill(0);
        Self {
            blocks,
            places: vec![0; bytes / BLOCK_BYTES],
            newest: 0,
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.places.len() * BLOCK_BYTES
    }

    pub(super) fn read(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        parts(range).map(|(block, part)| &self.blocks[self.places[block]..][part])
    }

    pub(super) fn write(&mut self, start: usize, mut bytes: &[u8]) {
        for (block, part) in parts(start..start + bytes.len()) {
            if self.places[block] == 0 {
                self.newest += BLOCK_BYTES;
                self.places[block] = self.newest;
            }
            let (first, rest) = bytes.split_at(part.len());
            self.blocks[self.places[block]..][part].copy_from_slice(first);
            bytes = rest;
        }
    }
}

/// The blocks that a range of the volume touches, each with its part of them.
fn parts(range: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
    (range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES)).map(move |block| {
        let within = |at: usize| at.saturating_sub(block * BLOCK_BYTES).min(BLOCK_BYTES);
        (block, within(range.start)..within(range.end))
    })
}
