//! The Parquet files of a table in its warehouse: storing them, merging them, and downloading them whole or in part.

use std::ops::Range;
use std::slice;

use bytes::Bytes;
use chronik_client::Client;
use chronik_model::checksum::crc32c;
use chronik_table::iceberg::{DataFile, Field, FileContent, Partition};
use chronik_table::{Change, FileName, FolderCatalog, Merge, Table, TableError, TableResult};

use crate::parquet::{self, FileReader};
use crate::upserts::Upserts;
use crate::warehouse::spooling;
use crate::{Finished, Warehouse, trial};

/// A smaller file is downloaded whole, as its parts would take more requests.
const MIN_PARTED_BYTES: u64 = 256 << 10;
/// Most footers are shorter.
const FOOTER_BYTES: u64 = 32 << 10;

/// The files of one table. Nothing here commits.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub warehouse: &'a Warehouse,
    pub table: &'a Table<'a>,
    /// Of an upsert table, whose files have a checksum of these columns.
    pub key_columns: Option<[i32; 3]>,
}

impl<'a> Stored<'a> {
    pub(crate) fn of(
        warehouse: &'a Warehouse,
        table: &'a Table<'a>,
        upserts: Option<&Upserts<'_>>,
    ) -> Self {
        Self {
            warehouse,
            table,
            key_columns: upserts.map(|it| it.columns),
        }
    }

    pub(crate) fn put(
        self,
        Finished {
            file,
            partition,
            layout,
        }: Finished,
    ) -> TableResult<DataFile> {
        let of_keys = (self.key_columns).and_then(|it| parquet::checksum_of(&it, &file.bytes));
        let location = self
            .table
            .new_data_location(layout, crc32c(&file.bytes), of_keys);
        let entry = DataFile::new(location, partition, file.rows, file.bytes.len() as u64);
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
                    partition: Partition::default(),
                    layout: 0,
                })
            })
            .transpose()?;
        Ok(entry.map(|it| DataFile {
            content: FileContent::POSITION_DELETES,
            ..it
        }))
    }

    /// Stores the result of a merge. The keys of an upsert table move to the new file.
    pub(crate) fn merge(
        self,
        merge: &Merge,
        mut upserts: Option<&mut Upserts<'_>>,
        client: &mut Client,
    ) -> TableResult<Change<'static>> {
        let (mut change, mut inputs, mut live_rows) = (Change::default(), Vec::new(), 0);
        for file in &merge.files {
            let deleted = Vec::from_iter(
                upserts
                    .iter()
                    .flat_map(|it| it.keys.deleted_in(&file.file_path)),
            );
            let live = file.record_count - deleted.len() as u64;
            if live > 0 {
                inputs.push((self.warehouse.parquet(file, &[])?, deleted));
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
                partition: first.partition.clone(),
                layout,
            })?;
            if let Some(upserts) = &mut upserts {
                upserts.restore(client, (&merged, &reader), None)?;
            }
            change.added.push(merged);
        }
        if let Some(Upserts { keys, .. }) = upserts {
            change.removed.iter().for_each(|it| keys.remove_file(it));
            let deletes = self.table.files().filter(|it| !it.is_data());
            change
                .removed
                .extend(deletes.map(|it| it.file_path.clone()));
            change.added.extend(self.put_deletes(&mut keys.deleted())?);
        }
        Ok(change)
    }

    /// A file of which only these columns may be read.
    pub(crate) fn get_columns(self, file: &DataFile, columns: &[i32]) -> TableResult<FileReader> {
        let name = FileName::of(&file.file_path);
        // Damage in a file could abort the process. Ours are read in part only if they have a checksum of that part.
        let may_part = name.is_none_or(|it| it.keys_checksum.is_some());
        if may_part
            && file.file_size_in_bytes >= MIN_PARTED_BYTES
            && let Some(bytes) = self.download_columns(file, columns)?
            && name.is_none_or(|it| it.keys_checksum == parquet::checksum_of(columns, &bytes))
        {
            return FileReader::new(bytes)
                .map_err(|why| TableError::unusable(&file.file_path, why));
        }
        self.warehouse.parquet(file, columns)
    }

    /// `None` if the file has no sound footer.
    fn download_columns(self, file: &DataFile, columns: &[i32]) -> TableResult<Option<Bytes>> {
        let (location, size) = (&file.file_path, file.file_size_in_bytes);
        let from = |start: u64| {
            self.warehouse
                .download_parquet(location, slice::from_ref(&(start..size)), &[])
        };
        let mut end = from(size - FOOTER_BYTES)?;
        if let Some(start) =
            parquet::footer_start(&end, size).filter(|it| *it < size - FOOTER_BYTES)
        {
            end = from(start)?;
        }
        let parts = parquet::parts_with(columns, &end, size);
        parts
            .map(|it| self.warehouse.download_parquet(location, &it, columns))
            .transpose()
    }
}

impl Warehouse {
    /// Makes the table of a topic name the files in its folder, after that was copied or moved.
    ///
    /// # Errors
    /// Those of [`FolderCatalog::adopt`].
    pub fn adopt(&self, topic: &str) -> TableResult<()> {
        FolderCatalog::new(self, self.location(topic)).adopt(topic, &|moved, location, size| {
            let mut deletes = Vec::<(String, Vec<u64>)>::new();
            let old = DataFile::new(location.to_owned(), Partition::default(), 0, size);
            self.each_delete(&old, &mut |location, position| match deletes.last_mut() {
                Some(last) if last.0.as_bytes() == location => last.1.push(position),
                _ => deletes.push((
                    String::from_utf8_lossy(location).into_owned(),
                    vec![position],
                )),
            })?;
            deletes.iter_mut().for_each(|it| it.0 = moved.to(&it.0));
            let mut rows = deletes
                .iter()
                .flat_map(|it| it.1.iter().map(|at| (it.0.as_str(), *at)));
            let Some(file) =
                parquet::position_deletes(&mut rows, self.spool()).map_err(spooling)?
            else {
                return Ok((location.to_owned(), size));
            };
            let new = moved.new_location("data", crc32c(&file.bytes), "parquet");
            let size = file.bytes.len() as u64;
            self.upload(&new, file.bytes).map(|()| (new, size))
        })
    }

    /// Shows `see` the location and the position in each row of a position delete file.
    pub(crate) fn each_delete(
        &self,
        file: &DataFile,
        see: &mut dyn FnMut(&[u8], u64),
    ) -> TableResult<()> {
        let [location, position] = Field::of_position_deletes().map(|it| it.id);
        let unusable = |why| TableError::unusable(&file.file_path, why);
        let reader = self.parquet(file, &[location, position])?;
        for group in 0..reader.groups() {
            let mut positions = reader
                .numbers(group, position)
                .map_err(unusable)?
                .into_iter();
            let mut note = |location: Option<&[u8]>| {
                if let (Some(location), Some(position)) = (location, positions.next()) {
                    see(location, position.cast_unsigned());
                }
            };
            reader
                .each_bytes(group, location, &mut note)
                .map_err(unusable)?;
        }
        Ok(())
    }

    /// Parts of a Parquet file. Of another engine's, only the footer and these columns may be read.
    fn download_parquet(
        &self,
        location: &str,
        parts: &[Range<u64>],
        columns: &[i32],
    ) -> TableResult<Bytes> {
        let file = self.download(location, parts)?;
        if FileName::of(location).is_none() {
            trial::check(location, &file, columns)?;
        }
        file.into_bytes().map_err(spooling)
    }

    /// A merge would make damage permanent, so our own files are checked first. Of others, only `columns` may be read.
    fn parquet(&self, file: &DataFile, columns: &[i32]) -> TableResult<FileReader> {
        let (location, whole) = (&file.file_path, 0..file.file_size_in_bytes);
        let bytes = self.download_parquet(location, slice::from_ref(&whole), columns)?;
        if FileName::of(location).is_some_and(|it| it.checksum != crc32c(&bytes)) {
            return Err(TableError::unusable(
                location,
                "it has changed since it was written",
            ));
        }
        FileReader::new(bytes).map_err(|why| TableError::unusable(location, why))
    }
}
