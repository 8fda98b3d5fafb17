//! Where an upsert table has the row of each key. It lasts as long as its writer, and is read from the table at each start.
//!
//! Rows are numbered through all files, in the order in which they are met:
//!
//! ```text
//! 0        a.parquet        900   b.parquet   1000   not yet in a file   1040
//! |--x-----------x-----------|------x----------|---------x----------------|     x: deleted
//!                                          filed_rows                   rows
//! ```

mod identity;
mod index;
mod rounds;
mod row_set;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use twox_hash::XxHash3_128;

pub(crate) use self::identity::KeyChange;
pub use self::identity::KeyType;
use self::index::{Entry, Index, NO_ROW, RECENT_ROUNDS};
pub use self::index::{Run, Spill};
pub use self::rounds::Rounds;
pub use self::row_set::RowSet;
use crate::TableResult;

/// The rows of an upsert table, by key.
#[derive(Debug, Default)]
pub struct Keys {
    seed: u64,
    index: Index,
    /// By location.
    files: BTreeMap<String, Range<u64>>,
    /// The rows that a delete file of the table names.
    deleted: RowSet,
    /// The rows that the next commit deletes.
    replaced: RowSet,
    filed_rows: u64,
    rows: u64,
    /// See [`Rounds`].
    round: u32,
}

/// The key of one record or row.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// Of 128 bits, as in compaction.
    hash: u128,
    partition: i32,
    timestamp_ms: i64,
}

/// A key, with what the table has of it. It is good until the next change of [`Keys`].
#[derive(Debug, Clone, Copy)]
pub struct Found {
    key: Key,
    row: u64,
    has_moved: bool,
    is_unordered: bool,
    is_superseded: bool,
}

impl Found {
    /// Whether the table has a row for it.
    #[must_use]
    pub const fn has_row(self) -> bool {
        self.row != NO_ROW
    }

    /// Whether its last record was in another partition.
    #[must_use]
    pub const fn has_moved(self) -> bool {
        self.has_moved
    }

    /// Whether either of the two may be the newer.
    #[must_use]
    pub const fn is_unordered(self) -> bool {
        self.is_unordered
    }

    /// Whether that is so, and the other has the later timestamp.
    #[must_use]
    pub const fn is_superseded(self) -> bool {
        self.is_superseded
    }
}

impl Keys {
    /// What a key takes of the memory until it is spilled.
    pub const BYTES_PER_KEY: usize = 64;

    /// Without rows. The seed keeps a producer from choosing keys with equal hashes.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// Whether it has ever had one.
    #[must_use]
    pub const fn has_rows(&self) -> bool {
        self.rows > 0
    }

    /// How many rows the next commit deletes.
    #[must_use]
    pub const fn replaced_rows(&self) -> usize {
        self.replaced.count()
    }

    /// `identity` is the key's bytes, or what [`KeyType::identify`] makes of them.
    #[must_use]
    pub fn key(&self, identity: &[u8], partition: i32, timestamp_ms: i64) -> Key {
        Key {
            hash: XxHash3_128::oneshot_with_seed(self.seed, identity),
            partition,
            timestamp_ms,
        }
    }

    /// Looks up the key of a new record.
    #[must_use]
    pub fn find(&self, key: Key) -> Found {
        let earlier = self.index.get(key.hash);
        let elsewhere = earlier.filter(|it| it.partition != key.partition);
        let recent = elsewhere.filter(|it| it.is_recent(self.round));
        Found {
            key,
            row: earlier.map_or(NO_ROW, |it| it.row),
            has_moved: elsewhere.is_some(),
            is_unordered: recent.is_some(),
            is_superseded: recent.is_some_and(|it| it.timestamp_ms > key.timestamp_ms),
        }
    }

    /// See [`Rounds::follow`].
    pub const fn end_round(&mut self) {
        self.round = self.round.wrapping_add(1);
    }

    /// The next row is new, and replaces that of its key.
    pub fn upsert(&mut self, found: Option<Found>) {
        self.replace(found.map_or(NO_ROW, |it| it.row));
        if let Some(found) = found {
            self.enter(found.key, self.rows, self.round);
        }
        self.rows += 1;
    }

    /// The table has this record of the key already, but another partition may have an older one that was not read.
    pub fn recall(&mut self, found: Found) {
        if !found.is_superseded {
            self.enter(found.key, found.row, self.round);
        }
    }

    /// The key has no row any more.
    pub fn delete(&mut self, found: Found) {
        self.replace(found.row);
        self.enter(found.key, NO_ROW, self.round);
    }

    /// No key has a row any more.
    pub fn delete_all(&mut self) {
        let filed = self.files.values().cloned();
        for row in filed.chain(Some(self.filed_rows..self.rows)).flatten() {
            if !self.deleted.contains(row) {
                self.replaced.insert(row);
            }
        }
        self.index = Index::default();
    }

    /// The next row is one that the table has already. Its record is older than all unread ones, unless it is recalled.
    pub fn restore(&mut self, key: Option<Key>, is_deleted: bool) {
        if is_deleted {
            self.deleted.insert(self.rows);
        } else if let Some(key) = key {
            self.enter(key, self.rows, self.round.wrapping_sub(RECENT_ROUNDS));
        }
        self.rows += 1;
    }

    /// The next row is one that a merge has moved.
    pub fn restore_moved(&mut self, key: Key) {
        let round = self.index.get(key.hash).map_or(self.round, |it| it.round);
        self.enter(key, self.rows, round);
        self.rows += 1;
    }

    /// Restores a live row whose key may have another one, from a writer that has compared bytes. The older is replaced.
    pub fn restore_newest(&mut self, key: Key) {
        let other = self.index.get(key.hash);
        if self.replaced.contains(self.rows)
            || other.is_some_and(|it| it.timestamp_ms > key.timestamp_ms)
        {
            self.replace(self.rows);
            self.restore(None, false);
        } else {
            self.replace(other.map_or(NO_ROW, |it| it.row));
            self.restore(Some(key), false);
        }
    }

    /// The same among the rows of one partition, which offsets order. Only [`Self::rewind`] makes the keys usable again.
    pub fn restore_by_offset(&mut self, identity: &[u8], partition: i32, offset: i64) {
        let seed = self.seed ^ u64::from(partition.cast_unsigned());
        self.restore_newest(Key {
            hash: XxHash3_128::oneshot_with_seed(seed, identity),
            partition,
            timestamp_ms: offset,
        });
    }

    /// Forgets all but which rows are replaced. The same rows are to be restored again, in the same order.
    pub fn rewind(&mut self) {
        *self = Self {
            replaced: std::mem::take(&mut self.replaced),
            ..Self::new(self.seed)
        };
    }

    /// Moves the keys in memory to the disk, if there are more than so many.
    ///
    /// # Errors
    /// Those of `spill`. Nothing has changed then.
    pub fn spill_above(&mut self, keys: usize, spill: Spill<'_>) -> TableResult<()> {
        match self.index.in_memory() > keys {
            true => self.index.spill(spill, self.round),
            false => Ok(()),
        }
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
        self.deleted.remove(rows);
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
        for row in std::mem::take(&mut self.replaced).range(0..self.rows) {
            self.deleted.insert(row);
        }
    }

    /// Sorted by location and position, as Iceberg demands.
    fn located<'a>(&'a self, rows: &'a RowSet) -> impl Iterator<Item = (&'a str, u64)> {
        assert_eq!(self.filed_rows, self.rows);
        let files = self.files.iter();
        files.flat_map(|(location, file)| {
            positions(rows, file.clone()).map(|it| (location.as_str(), it))
        })
    }

    fn replace(&mut self, row: u64) {
        if row != NO_ROW {
            self.replaced.insert(row);
        }
    }

    fn enter(&mut self, key: Key, row: u64, round: u32) {
        let entry = Entry {
            row,
            timestamp_ms: key.timestamp_ms,
            partition: key.partition,
            round,
        };
        self.index.insert(key.hash, entry);
    }
}

fn positions(rows: &RowSet, file: Range<u64>) -> impl Iterator<Item = u64> {
    rows.range(file.clone()).map(move |row| row - file.start)
}
