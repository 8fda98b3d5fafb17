//! How the writers of a process share `chronik.table.memory.bytes`: half for rows, in equal parts, and half for keys.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard};

use chronik_table::{Keys, TableError, TableResult};

/// With less, row groups would be too small to be of use.
const MIN_ROW_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct Memory {
    bytes: usize,
    /// Those that have rows.
    writers: AtomicUsize,
    keys: AtomicUsize,
    /// One is held during a merge. Nobody waits for them.
    merges: [Mutex<()>; 2],
}

/// The part of one writer, until it is dropped.
#[derive(Debug)]
pub(crate) struct Share<'a> {
    memory: &'a Memory,
    has_rows: bool,
    keys: usize,
}

impl Memory {
    pub(crate) const fn new(bytes: usize) -> Self {
        Self {
            bytes,
            writers: AtomicUsize::new(0),
            keys: AtomicUsize::new(0),
            merges: [const { Mutex::new(()) }; 2],
        }
    }

    /// `None` while other writers merge, as all would when a day has ended.
    pub(crate) fn place_for_merge(&self) -> Option<MutexGuard<'_, ()>> {
        self.merges.iter().find_map(|it| it.try_lock().ok())
    }

    pub(crate) fn share(&self) -> Share<'_> {
        Share {
            memory: self,
            has_rows: false,
            keys: 0,
        }
    }
}

impl Share<'_> {
    /// For rows that wait for their row group. Fetching and encoding them takes as much again.
    pub(crate) fn row_bytes(&self) -> usize {
        let writers = self.memory.writers.load(Relaxed) + usize::from(!self.has_rows);
        (self.memory.bytes / 4 / writers).max(MIN_ROW_BYTES)
    }

    /// Notes whether the writer has rows that are not committed. An idle one leaves its part to the others.
    pub(crate) fn hold_rows(&mut self, has_rows: bool) {
        let had_rows = std::mem::replace(&mut self.has_rows, has_rows);
        self.memory.writers.fetch_add(has_rows.into(), Relaxed);
        self.memory.writers.fetch_sub(had_rows.into(), Relaxed);
    }

    /// Notes how many keys the writer has now. It fails, and takes nothing, if the others leave no room for them.
    pub(crate) fn hold_keys(&mut self, keys: usize) -> TableResult<()> {
        let most = self.memory.bytes / 2 / Keys::BYTES_PER_KEY;
        let with_these = |all: usize| (all - self.keys).checked_add(keys).filter(|it| *it <= most);
        let taken = self.memory.keys.fetch_update(Relaxed, Relaxed, with_these);
        taken.map_err(|all| TableError::TooManyKeys(most - (all - self.keys)))?;
        self.keys = keys;
        Ok(())
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.hold_rows(false);
        self.memory.keys.fetch_sub(self.keys, Relaxed);
    }
}
