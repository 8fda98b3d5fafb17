//! A file that is written piece by piece, and then stored as one object.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Stdio;

use bytes::Bytes;
use memmap2::Mmap;

/// A temporary file without a name. It is gone when it is dropped, and after a crash.
#[derive(Debug)]
pub struct Spooled(File);

impl Spooled {
    /// An empty file on the disk of this directory.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn new(directory: &Path) -> io::Result<Self> {
        tempfile::tempfile_in(directory).map(Self)
    }

    /// The input of a process that reads the file with [`Self::of_stdin`]. Nothing is written before that has ended.
    ///
    /// # Errors
    /// No more files may be open.
    pub fn to_stdin(&self) -> io::Result<Stdio> {
        self.0.try_clone().map(Stdio::from)
    }

    /// The file that the parent of this process has given to it.
    ///
    /// # Errors
    /// No more files may be open.
    pub fn of_stdin() -> io::Result<Self> {
        Ok(Self(io::stdin().as_fd().try_clone_to_owned()?.into()))
    }

    /// Goes on writing at this position. What is skipped reads as zeros, and takes no space.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn skip_to(&mut self, position: u64) -> io::Result<()> {
        self.0.seek(SeekFrom::Start(position)).map(drop)
    }

    /// Its content. That stays in the page cache, which the system can take back.
    ///
    /// # Errors
    /// The file can not be mapped.
    pub fn into_bytes(self) -> io::Result<Bytes> {
        #[expect(
            unsafe_code,
            reason = "a mapping is sound only while nobody changes its file"
        )]
        // SAFETY: the file has no name, and this descriptor is closed at the end of this function. A parent that has
        // another waits for this process.
        let mapped = unsafe { Mmap::map(&self.0) }?;
        Ok(Bytes::from_owner(mapped))
    }
}

impl Write for Spooled {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
