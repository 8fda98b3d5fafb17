//! The Parquet files of a table in its warehouse: storing them, merging them, and reading an upsert table's keys from them.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;
use chronik_model::checksum::crc32c;
use chronik_table::iceberg::{DataFile, Field, FileContent};
use chronik_table::{Change, FileName, Keys, Merge, Storage, Table, TableError, TableResult};

use crate::memory::Share;
use crate::parquet::{self, FileReader};
use crate::warehouse::spooling;
use crate::{Finished, Warehouse};

/// The files of one table. Nothing here commits.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub warehouse: &'a Warehouse,
    pub table: &'a Table<'a>,
}

impl Stored<'_> {
    pub(crate) fn put(self, Finished { file, day, layout }: Finished) -> TableResult<DataFile> {
        let location = self.table.new_data_location(layout, crc32c(&file.bytes));
        let entry = DataFile::new(location, day, file.rows, file.bytes.len() as u64);
        self.warehouse.upload(&entry.file_path, file.bytes)?;
        Ok(DataFile {
            metrics: file.metrics,
            ..entry
        })
    }

    /// Stores a position delete file, unless it would be empty.
    pub(crate) fn put_deletes(
        self,
        deletes: &mut dyn Iterator<Item = (&str, u64)>,
    ) -> TableResult<Option<DataFile>> {
        let file = parquet::position_deletes(deletes, self.warehouse.spool()).map_err(spooling)?;
        let entry = file
            .map(|file| {
                self.put(Finished {
                    file,
                    day: None,
                    layout: 0,
                })
            })
            .transpose()?;
        Ok(entry.map(|it| DataFile {
            content: FileContent::POSITION_DELETES,
            ..it
        }))
    }

    /// Stores the result of a merge. The `keys` of an upsert table, from the column with that id, move to the new file.
    pub(crate) fn merge(
        self,
        merge: &Merge,
        mut keys: Option<&mut Keys>,
        key_column: i32,
    ) -> TableResult<Change<'static>> {
        let (mut change, mut inputs, mut live_rows) = (Change::default(), Vec::new(), 0);
        for file in &merge.files {
            let deleted = Vec::from_iter(keys.iter().flat_map(|it| it.deleted_in(&file.file_path)));
            let live = file.record_count - deleted.len() as u64;
            if live > 0 {
                inputs.push((self.get(file)?, deleted));
            }
            live_rows += live;
            change.removed.insert(file.file_path.clone());
        }
        if let Some(first) = merge.files.first().filter(|_| live_rows > 0) {
            let file = parquet::merge(&inputs, self.warehouse.spool()).map_err(spooling)?;
            if file.rows != live_rows {
                return Err(TableError::unusable(
                    &first.file_path,
                    "it or a file beside it has other rows than its manifest says",
                ));
            }
            let layout = FileName::of(&first.file_path)
                .expect("only our files are merged")
                .layout;
            let reader = FileReader::new(file.bytes.clone()).map_err(spooling)?;
            let merged = self.put(Finished {
                file,
                day: first.day(),
                layout,
            })?;
            if let Some(keys) = &mut keys {
                restore(keys, (&merged, &reader), key_column, &BTreeSet::new())?;
            }
            change.added.push(merged);
        }
        if let Some(keys) = keys {
            change.removed.iter().for_each(|it| keys.remove_file(it));
            let deletes = self.table.files().filter(|it| !it.is_data());
            change
                .removed
                .extend(deletes.map(|it| it.file_path.clone()));
            change.added.extend(self.put_deletes(&mut keys.deleted())?);
        }
        Ok(change)
    }

    /// Reads where an upsert table has the row of each key.
    pub(crate) fn keys(self, key_column: i32, share: &mut Share<'_>) -> TableResult<Keys> {
        // Before any download. Only the rows of rejected records can lack a key.
        let keyed_rows = self
            .table
            .totals()
            .rows
            .saturating_sub(self.table.progress().rejected_records);
        share.hold_keys(keyed_rows.try_into().unwrap_or(usize::MAX))?;
        let data = self.table.files().filter(|it| it.is_data());
        let mut deleted: BTreeMap<_, _> = data
            .clone()
            .map(|it| (it.file_path.as_bytes(), BTreeSet::new()))
            .into_btree();
        for file in self.table.files().filter(|it| !it.is_data()) {
            let [location, position] = Field::of_position_deletes().map(|it| it.id);
            let unusable = |why| TableError::unusable(&file.file_path, why);
            let (reader, mut positions) = (self.get(file)?, Vec::new());
            reader
                .each_long(position, &mut |it| {
                    positions.push(it.map(|it| it.cast_unsigned()))
                })
                .map_err(unusable)?;
            let mut positions = positions.into_iter();
            let mut note = |location: Option<&[u8]>| {
                if let (Some(position), Some(all)) = (
                    positions.next(),
                    location.and_then(|it| deleted.get_mut(it)),
                ) {
                    all.extend(position);
                }
            };
            reader.each_bytes(location, &mut note).map_err(unusable)?;
        }
        let mut keys = Keys::new(self.warehouse.random());
        for file in data {
            restore(
                &mut keys,
                (file, &self.get(file)?),
                key_column,
                &deleted[file.file_path.as_bytes()],
            )?;
            share.hold_keys(keys.count())?;
        }
        Ok(keys)
    }

    /// A merge would make damage permanent, so our own files are checked first.
    fn get(self, file: &DataFile) -> TableResult<FileReader> {
        let location = &file.file_path;
        let bytes = self.warehouse.download(location, file.file_size_in_bytes)?;
        if FileName::of(location).is_some_and(|it| it.checksum != crc32c(&bytes)) {
            return Err(TableError::unusable(
                location,
                "it has changed since it was written",
            ));
        }
        FileReader::new(bytes).map_err(|why| TableError::unusable(location, why))
    }
}

/// Adds the rows of a file to `keys`.
fn restore(
    keys: &mut Keys,
    (file, reader): (&DataFile, &FileReader),
    key_column: i32,
    deleted: &BTreeSet<u64>,
) -> TableResult<()> {
    let mut rows = 0;
    let read = reader.each_bytes(key_column, &mut |key| {
        keys.restore(key, deleted.contains(&rows));
        rows += 1;
    });
    read.map_err(|why| TableError::unusable(&file.file_path, why))?;
    if rows != file.record_count {
        return Err(TableError::unusable(
            &file.file_path,
            "it has other rows than its manifest says",
        ));
    }
    keys.add_file(&file.file_path, rows);
    Ok(())
}
