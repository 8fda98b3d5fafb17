//! Where an upsert table has the row of each key. It is kept in memory only, and read from the table at each start.
//!
//! Rows are numbered through all files, in the order in which they are met:
//!
//! ```text
//! 0        a.parquet        900   b.parquet   1000   not yet in a file   1040
//! |--x-----------x-----------|------x----------|---------x----------------|     x: deleted
//!                                          filed_rows                   rows
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use twox_hash::XxHash3_128;

/// The rows of an upsert table, by key.
#[derive(Debug, Default)]
pub struct Keys {
    seed: u64,
    /// By a hash of 128 bits, as in compaction.
    live: BTreeMap<u128, u64>,
    /// By location.
    files: BTreeMap<String, Range<u64>>,
    /// The rows that a delete file of the table names.
    deleted: BTreeSet<u64>,
    /// The rows that the next commit deletes.
    replaced: BTreeSet<u64>,
    filed_rows: u64,
    rows: u64,
}

impl Keys {
    /// What a key takes of the memory, with its share of the deleted rows.
    pub const BYTES_PER_KEY: usize = 48;

    /// Without rows. The seed keeps a producer from choosing keys with equal hashes.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// How many keys have a row.
    #[must_use]
    pub fn count(&self) -> usize {
        self.live.len()
    }

    /// How many rows the next commit deletes.
    #[must_use]
    pub fn replaced_rows(&self) -> usize {
        self.replaced.len()
    }

    /// The next row is new, and replaces that of its key.
    pub fn upsert(&mut self, key: Option<&[u8]>) {
        let earlier = self.push(key);
        self.replaced.extend(earlier);
    }

    /// The key has no row any more.
    pub fn delete(&mut self, key: &[u8]) {
        let earlier = self.live.remove(&self.hash(key));
        self.replaced.extend(earlier);
    }

    /// The next row is one that the table has already, or that a merge has moved.
    pub fn restore(&mut self, key: Option<&[u8]>, is_deleted: bool) {
        self.deleted.extend(is_deleted.then_some(self.rows));
        self.push(key.filter(|_| !is_deleted));
    }

    /// So many rows after those of the last file are in this one.
    pub fn add_file(&mut self, location: &str, rows: u64) {
        let range = self.filed_rows..self.filed_rows + rows;
        assert!(range.end <= self.rows);
        self.filed_rows = range.end;
        self.files.insert(location.to_owned(), range);
    }

    /// A merge has moved the live rows of this file.
    pub fn remove_file(&mut self, location: &str) {
        let rows = self.files.remove(location).unwrap_or_default();
        self.deleted.extract_if(rows, |_| true).for_each(drop);
    }

    /// The positions of the deleted rows of a file, rising.
    pub fn deleted_in(&self, location: &str) -> impl Iterator<Item = u64> + use<'_> {
        positions(
            &self.deleted,
            self.files.get(location).cloned().unwrap_or_default(),
        )
    }

    /// The rows of a delete file that replaces all others.
    pub fn deleted(&self) -> impl Iterator<Item = (&str, u64)> {
        self.located(&self.deleted)
    }

    /// The rows of the next commit's delete file.
    pub fn replaced(&self) -> impl Iterator<Item = (&str, u64)> {
        self.located(&self.replaced)
    }

    /// That commit was made.
    pub fn committed(&mut self) {
        self.deleted.extend(std::mem::take(&mut self.replaced));
    }

    /// Sorted by location and position, as Iceberg demands.
    fn located<'a>(&'a self, rows: &'a BTreeSet<u64>) -> impl Iterator<Item = (&'a str, u64)> {
        assert_eq!(self.filed_rows, self.rows);
        let files = self.files.iter();
        files.flat_map(|(location, file)| {
            positions(rows, file.clone()).map(|it| (location.as_str(), it))
        })
    }

    fn push(&mut self, key: Option<&[u8]>) -> Option<u64> {
        self.rows += 1;
        self.live.insert(self.hash(key?), self.rows - 1)
    }

    fn hash(&self, key: &[u8]) -> u128 {
        XxHash3_128::oneshot_with_seed(self.seed, key)
    }
}

fn positions(rows: &BTreeSet<u64>, file: Range<u64>) -> impl Iterator<Item = u64> {
    rows.range(file.clone()).map(move |row| row - file.start)
}
