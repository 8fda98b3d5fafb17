//! Keeps the machine's memory full of what was read from files, as it is on one that has run for a while.
//!
//! A virtual machine does not have all of its memory at once: pages that it has not used yet, or not for some
//! seconds, come from its host when they are touched. That can take longer than all that a broker does
//! with them, and whoever comes first pays. In full memory, new pages are those of the file that was read
//! the longest time ago.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::machine::memory_bytes;

/// A file as large as the memory and without content, of which parts are read when memory is free.
#[derive(Debug)]
pub(crate) struct Filler {
    path: PathBuf,
    file: File,
    bytes: u64,
    /// Where the next read begins: what lies there was read the longest time ago.
    position: u64,
}

impl Filler {
    /// Makes the file.
    pub(crate) fn new(folder: &Path) -> Result<Self, String> {
        Self::with_bytes(folder, memory_bytes("MemTotal"))
    }

    fn with_bytes(folder: &Path, bytes: u64) -> Result<Self, String> {
        let path = folder.join("filler");
        let open = || {
            let file = File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .open(&path)?;
            file.set_len(bytes)?;
            Ok(file)
        };
        let file = open().map_err(crate::at::<io::Error>(&path))?;
        Ok(Self {
            path,
            file,
            bytes,
            position: 0,
        })
    }

    /// Reads until next to no memory is free.
    pub(crate) fn fill(&mut self) -> Result<(), String> {
        let enough = self.bytes / FREE_SHARE;
        self.read_while(|| memory_bytes("MemFree") > enough)
            .map_err(crate::at(&self.path))
    }

    /// Reads on while there is reason to, once through the file at most.
    fn read_while(&mut self, mut is_wanted: impl FnMut() -> bool) -> io::Result<()> {
        let mut buffer = vec![0; READ_BYTES];
        let mut left = self.bytes;
        while left > 0 && is_wanted() {
            let read = self.file.read_at(&mut buffer, self.position)? as u64;
            self.position += read;
            if self.position >= self.bytes || read == 0 {
                self.position = 0;
            }
            left = left.saturating_sub(read.max(1));
        }
        Ok(())
    }
}

/// One part in this many may stay free: some kernels keep nearly as much for itself.
const FREE_SHARE: u64 = 16;
const READ_BYTES: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::{Filler, READ_BYTES};

    #[test]
    fn reading_goes_on_where_it_ended_and_ends_after_one_round() {
        let folder = tempfile::tempdir().unwrap();
        let read = READ_BYTES as u64;
        let mut filler = Filler::with_bytes(folder.path(), read * 5 / 2).unwrap();
        let mut check = |wanted: u32, expected_reads: u32, expected_position: u64| {
            let mut asked = 0;
            let is_wanted = || {
                asked += 1;
                asked <= wanted
            };
            filler.read_while(is_wanted).unwrap();
            assert_eq!(asked.min(wanted), expected_reads);
            assert_eq!(filler.position, expected_position);
        };
        check(0, 0, 0);
        check(2, 2, read * 2);
        check(1, 1, 0);
        check(100, 3, 0);
    }
}
