//! Memory that lies in one piece, from which the journal is written past the page cache.
//!
//! A device gets a direct write as a list of the physical pages that it lies in, and a virtual one looks at each on its
//! own: 1 MiB from scattered pages of 4 KiB took 1.5 ms to be durable, and 0.75 ms from one huge page.

use std::fs::File;
use std::io;

use bytes::Bytes;
use chronik_runtime::log;
use memmap2::{Advice, MmapMut};

use super::file_io::write_all_direct;

/// A huge page of `x86_64`, and of `aarch64` with pages of 4 KiB.
const AREA_BYTES: usize = 2 << 20;

/// One huge page, where the system has one to give; of zeros until something is written.
#[derive(Debug)]
pub(super) struct Staging {
    /// Twice as large as the area, so that an aligned one fits in.
    memory: MmapMut,
    /// Where the area begins.
    start: usize,
    bytes: usize,
}

impl Staging {
    /// Takes the memory.
    ///
    /// # Errors
    /// The process may have no more.
    pub(super) fn new() -> io::Result<Self> {
        Self::of(AREA_BYTES)
    }

    /// The same with an area of `bytes`, a power of two.
    pub(super) fn of(bytes: usize) -> io::Result<Self> {
        let memory = MmapMut::map_anon(2 * bytes)?;
        if let Err(error) = memory.advise(Advice::HugePage) {
            log!(DEBUG, %error, "the journal does without huge pages");
        }
        let start = memory.as_ptr().align_offset(bytes);
        let mut staging = Self {
            memory,
            start,
            bytes,
        };
        // What was never written shares its page with everybody else's zeros.
        staging.area_mut().fill(0);
        Ok(staging)
    }

    /// All of it: zeros where nothing was written from here yet.
    pub(super) fn area(&self) -> &[u8] {
        let (_, aligned) = self.memory.split_at(self.start);
        aligned.split_at(self.bytes).0
    }

    fn area_mut(&mut self) -> &mut [u8] {
        let (_, aligned) = self.memory.split_at_mut(self.start);
        aligned.split_at_mut(self.bytes).0
    }

    /// Writes buffers back to back at `position` of a file opened with `O_DIRECT`.
    ///
    /// # Errors
    /// As [`write_all_direct`].
    pub(super) fn write(
        &mut self,
        file: &File,
        mut position: u64,
        buffers: &[Bytes],
    ) -> io::Result<()> {
        let area = self.area_mut();
        let mut filled = 0;
        for buffer in buffers {
            let mut rest = buffer.as_ref();
            while !rest.is_empty() {
                if filled == area.len() {
                    write_all_direct(file, position, &[&*area])?;
                    position += area.len() as u64;
                    filled = 0;
                }
                let (_, free) = area.split_at_mut(filled);
                let (now, later) = rest.split_at(rest.len().min(free.len()));
                free.split_at_mut(now.len()).0.copy_from_slice(now);
                filled += now.len();
                rest = later;
            }
        }
        write_all_direct(file, position, &[area.split_at(filled).0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_arrive_whole_however_they_lie_to_the_area() {
        // The staging does not care whether a file is written directly.
        let file = tempfile::tempfile().unwrap();
        let mut staging = Staging::new().unwrap();
        let block = 4096;
        for blocks in [
            vec![],
            vec![1],
            vec![1, 511],
            vec![512, 1],
            vec![3, 1600, 7],
        ] {
            let buffers: Vec<Bytes> = blocks
                .iter()
                .map(|count| {
                    let content = (0..count * block / 4)
                        .flat_map(|n: usize| u32::try_from(n * 31 + count).unwrap().to_le_bytes());
                    content.collect()
                })
                .collect();
            file.set_len(0).unwrap();
            staging.write(&file, block as u64, &buffers).unwrap();
            let written = super::super::file_io::read_at(&file, block as u64, usize::MAX).unwrap();
            assert!(written == buffers.concat(), "{blocks:?}");
        }
    }
}
