//! How the writers of a process share `chronik.table.memory.bytes`: half for rows, in equal parts, and half for keys.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use chronik_table::{Keys, TableError, TableResult};

/// With less, row groups would be too small to be of use.
const MIN_ROW_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct Memory {
    bytes: usize,
    writers: AtomicUsize,
    keys: AtomicUsize,
}

/// The part of one writer, until it is dropped.
#[derive(Debug)]
pub(crate) struct Share<'a> {
    memory: &'a Memory,
    keys: usize,
}

impl Memory {
    pub(crate) const fn new(bytes: usize) -> Self {
        Self {
            bytes,
            writers: AtomicUsize::new(0),
            keys: AtomicUsize::new(0),
        }
    }

    pub(crate) fn share(&self) -> Share<'_> {
        self.writers.fetch_add(1, Relaxed);
        Share {
            memory: self,
            keys: 0,
        }
    }
}

impl Share<'_> {
    /// For rows that wait for their row group. Fetching and encoding them takes as much again.
    pub(crate) fn row_bytes(&self) -> usize {
        (self.memory.bytes / 4 / self.memory.writers.load(Relaxed)).max(MIN_ROW_BYTES)
    }

    /// Notes how many keys the writer has now. It fails if they have grown beyond what the others leave.
    pub(crate) fn hold_keys(&mut self, keys: &Keys) -> TableResult<()> {
        let before = std::mem::replace(&mut self.keys, keys.count());
        let of_others = self.memory.keys.fetch_sub(before, Relaxed) - before;
        self.memory.keys.fetch_add(self.keys, Relaxed);
        let room = (self.memory.bytes / 2 / Keys::BYTES_PER_KEY).saturating_sub(of_others);
        match self.keys > room.max(before) {
            true => Err(TableError::TooManyKeys(room)),
            false => Ok(()),
        }
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.memory.writers.fetch_sub(1, Relaxed);
        self.memory.keys.fetch_sub(self.keys, Relaxed);
    }
}
