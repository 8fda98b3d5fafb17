//! Everything that waits, in one synchronous write, over and over.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt, OpenOptionsExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use mio::Waker;

/// Direct writes begin and end at multiples of this.
const BLOCK_BYTES: usize = 4096;
/// The file is written to its end and then from its beginning.
const FILE_BYTES: u64 = 256 << 20;
/// Zeros are written in pieces of this size before the first commit.
const FILL_BYTES: usize = 1 << 20;

/// When a batch counts as written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Safety {
    /// When the write has returned.
    PageCache,
    /// When the device has it.
    Disk,
}

/// The event loop's side of the journal thread.
#[derive(Debug)]
pub(crate) struct Journal {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Held by whoever writes, with the bytes of that write.
    ring: Mutex<(Ring, Vec<u8>)>,
    waiting: Mutex<Waiting>,
    wake: Condvar,
    /// Bytes that are as safe as they are to be.
    written: AtomicU64,
}

#[derive(Debug, Default)]
struct Waiting {
    bytes: Vec<u8>,
    /// Bytes so far, those in `bytes` included.
    end: u64,
}

impl Journal {
    /// Prepares the file and starts the thread, which wakes the loop behind every write.
    pub(crate) fn start(directory: &Path, safety: Safety, waker: Waker) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            ring: Mutex::new((Ring::prepare(directory, safety)?, Vec::new())),
            waiting: Mutex::default(),
            wake: Condvar::new(),
            written: AtomicU64::new(0),
        });
        let theirs = Arc::clone(&shared);
        thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || {
                if let Err(error) = write_forever(&theirs, &waker) {
                    // Clients wait for answers that can not come any more.
                    drop(writeln!(io::stderr(), "the journal failed: {error}"));
                    std::process::exit(1);
                }
            })?;
        Ok(Self { shared })
    }

    /// Takes the batches of one turn and returns their end, in bytes since the start.
    pub(crate) fn append(&self, batches: &[bytes::Bytes]) -> u64 {
        let mut waiting = lock(&self.shared);
        for batch in batches {
            waiting.bytes.extend_from_slice(batch);
            waiting.end += batch.len() as u64;
        }
        waiting.end
    }

    /// Has the thread write what waits.
    pub(crate) fn wake(&self) {
        self.shared.wake.notify_one();
    }

    /// Writes what waits on the calling thread.
    pub(crate) fn write_here(&self) -> io::Result<()> {
        write_waiting(&self.shared)
    }

    /// The end of what is written.
    pub(crate) fn written(&self) -> u64 {
        self.shared.written.load(Ordering::Acquire)
    }
}

fn lock(shared: &Shared) -> MutexGuard<'_, Waiting> {
    shared
        .waiting
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

/// The file of a journal.
#[derive(Debug)]
struct Ring {
    file: File,
    aligned: Aligned,
    position: u64,
}

impl Ring {
    /// A file whose blocks all exist, so that a synchronous write has no metadata to sync.
    fn prepare(directory: &Path, safety: Safety) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let path = directory.join("journal");
        let file = File::create(&path)?;
        let zeros = vec![0; FILL_BYTES];
        for position in (0..FILE_BYTES).step_by(FILL_BYTES) {
            file.write_all_at(&zeros, position)?;
        }
        file.sync_all()?;
        let flags = match safety {
            Safety::PageCache => 0,
            Safety::Disk => libc::O_DIRECT | libc::O_DSYNC,
        };
        Ok(Self {
            file: File::options()
                .write(true)
                .custom_flags(flags)
                .open(&path)?,
            aligned: Aligned::default(),
            position: 0,
        })
    }

    /// One write, behind the last one.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let block = self.aligned.fill(bytes);
        let length = block.len() as u64;
        if self.position + length > FILE_BYTES {
            self.position = 0;
        }
        self.file.write_all_at(block, self.position)?;
        self.position += length;
        Ok(())
    }
}

fn write_forever(shared: &Shared, waker: &Waker) -> io::Result<()> {
    loop {
        drop(
            shared
                .wake
                .wait_while(lock(shared), |it| it.bytes.is_empty()),
        );
        write_waiting(shared)?;
        waker.wake()?;
    }
}

fn write_waiting(shared: &Shared) -> io::Result<()> {
    let (ring, taken) = &mut *shared.ring.lock().unwrap_or_else(PoisonError::into_inner);
    taken.clear();
    let mut waiting = lock(shared);
    std::mem::swap(taken, &mut waiting.bytes);
    let end = waiting.end;
    drop(waiting);
    ring.write(taken)?;
    shared.written.store(end, Ordering::Release);
    Ok(())
}

/// A buffer that begins at a block's boundary in memory, as direct writes want it.
#[derive(Debug, Default)]
struct Aligned {
    memory: Vec<u8>,
}

impl Aligned {
    /// The bytes, with zeros up to the end of the last block.
    fn fill(&mut self, bytes: &[u8]) -> &[u8] {
        let padded = bytes.len().next_multiple_of(BLOCK_BYTES);
        if self.memory.len() < padded + BLOCK_BYTES {
            self.memory = vec![0; 2 * padded + BLOCK_BYTES];
        }
        let start = self.memory.as_ptr().align_offset(BLOCK_BYTES);
        let block = &mut self.memory[start..start + padded];
        let (content, padding) = block.split_at_mut(bytes.len());
        content.copy_from_slice(bytes);
        padding.fill(0);
        block
    }
}

#[cfg(test)]
mod tests {
    use super::{Aligned, BLOCK_BYTES};

    #[test]
    fn blocks_are_whole_and_aligned() {
        let mut aligned = Aligned::default();
        for length in [1, 4095, 4096, 4097, 100_000, 3] {
            let bytes = vec![7; length];
            let block = aligned.fill(&bytes);
            assert_eq!(block.len(), length.next_multiple_of(BLOCK_BYTES));
            assert!(block.as_ptr().cast::<[u8; BLOCK_BYTES]>().align_offset(1) == 0);
            assert_eq!(block.as_ptr().align_offset(BLOCK_BYTES), 0);
            assert_eq!(&block[..length], &bytes[..]);
            assert!(block[length..].iter().all(|byte| *byte == 0));
        }
    }
}
