//! Records in, Parquet files out, within a limit on memory however many days their timestamps have.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use chronik_client::Client;
use chronik_model::batch::RecordView;
use chronik_table::{Rows, Shredded, Shredder, TableResult, day_of};

use crate::Schemas;
use crate::parquet::{FileSchema, FileWriter, ParquetFile};
use crate::warehouse::spooling;

/// The days whose files stay open for further row groups.
const MAX_OPEN_FILES: usize = 4;
/// Unless somebody sets another limit.
const ROW_BYTES: usize = 32 << 20;
/// A wide table gets so much for each column at least, or each row would be a row group.
const MIN_COLUMN_BYTES: usize = 2 << 10;

type Day = Option<i32>;
/// Takes each file that is finished.
type Sink<'a> = &'a mut dyn FnMut(Finished) -> TableResult<()>;

/// Converts the records of one topic. The rows of one day keep their order, also from file to file.
#[derive(Debug)]
pub struct Converter {
    schemas: Schemas,
    shredder: Shredder,
    splits_days: bool,
    files: Files,
}

/// A file that is ready to be stored.
#[derive(Debug)]
pub struct Finished {
    /// Its content.
    pub file: ParquetFile,
    /// Its partition.
    pub day: Day,
    /// See [`Shredder::layout`].
    pub layout: u64,
}

/// The unfinished files, which all have the same columns.
#[derive(Debug)]
struct Files {
    layout: u64,
    schema: FileSchema,
    spool: PathBuf,
    rows: BTreeMap<Day, Rows>,
    row_bytes: usize,
    most_row_bytes: usize,
    open: BTreeMap<Day, FileWriter>,
}

impl Converter {
    /// With `splits_days`, a file has the records of one day. Files grow on the disk of `spool`.
    #[must_use]
    pub fn new(schemas: Schemas, shredder: Shredder, splits_days: bool, spool: &Path) -> Self {
        let files = Files {
            layout: shredder.layout(),
            schema: FileSchema::optional(shredder.fields()),
            spool: spool.to_owned(),
            rows: BTreeMap::new(),
            row_bytes: 0,
            most_row_bytes: ROW_BYTES,
            open: BTreeMap::new(),
        };
        Self {
            schemas,
            shredder,
            splits_days,
            files,
        }
    }

    /// Adds a record. `client` reaches the registry.
    ///
    /// # Errors
    /// If the record's schema can not be had, nothing has changed. After any other error, rows are lost.
    pub fn push(
        &mut self,
        client: &mut Client,
        partition: i32,
        record: &RecordView<'_>,
        sink: Sink<'_>,
    ) -> TableResult<Shredded> {
        let (shredder, files) = (&mut self.shredder, &mut self.files);
        let content = self.schemas.content(client, shredder, record)?;
        if files.layout != shredder.layout() {
            files.finish(sink)?;
            (files.layout, files.schema) =
                (shredder.layout(), FileSchema::optional(shredder.fields()));
        }
        let day = day_of(record.timestamp).filter(|_| self.splits_days);
        let rows = files
            .rows
            .entry(day)
            .or_insert_with(|| Rows::new(shredder.fields()));
        files.row_bytes -= rows.bytes();
        let shredded = shredder.shred(partition, record, &content, rows);
        files.row_bytes += rows.bytes();
        if files.row_bytes >= files.most_row_bytes.max(rows.width() * MIN_COLUMN_BYTES) {
            files.spill(sink)?;
        }
        Ok(shredded)
    }

    /// Hands out all rows so far.
    ///
    /// # Errors
    /// The local disk or `sink` has failed.
    pub fn finish(&mut self, sink: Sink<'_>) -> TableResult<()> {
        self.files.finish(sink)
    }

    /// A file that has the columns so far, and no row.
    ///
    /// # Errors
    /// The local disk has failed.
    pub fn empty_file(&self) -> TableResult<Finished> {
        self.files.close(None, self.files.create()?)
    }

    /// Prepares for newly fetched records, whose rows may take so much memory.
    pub(crate) fn refresh(&mut self, row_bytes: usize) {
        self.schemas.refresh();
        self.files.most_row_bytes = row_bytes;
    }

    pub(crate) const fn shredder(&self) -> &Shredder {
        &self.shredder
    }

    /// What the unfinished files have on the disk.
    pub(crate) fn spooled_bytes(&self) -> u64 {
        self.files.open.values().map(FileWriter::bytes).sum()
    }
}

impl Files {
    /// Writes the rows of each day as a row group. The files of the largest days stay open.
    fn spill(&mut self, sink: Sink<'_>) -> TableResult<()> {
        let mut days = Vec::from_iter(std::mem::take(&mut self.rows));
        days.retain(|it| it.1.bytes() > 0);
        days.sort_by_key(|it| Reverse(it.1.bytes()));
        self.row_bytes = 0;
        let mut earlier = std::mem::take(&mut self.open);
        for (day, rows) in days {
            let mut file = earlier.remove(&day).map_or_else(|| self.create(), Ok)?;
            file.write(rows.into_columns()).map_err(spooling)?;
            self.keep_or_close(day, file, sink)?;
        }
        earlier
            .into_iter()
            .try_for_each(|(day, file)| self.keep_or_close(day, file, sink))
    }

    fn finish(&mut self, sink: Sink<'_>) -> TableResult<()> {
        self.spill(sink)?;
        std::mem::take(&mut self.open)
            .into_iter()
            .try_for_each(|(day, file)| sink(self.close(day, file)?))
    }

    fn keep_or_close(&mut self, day: Day, file: FileWriter, sink: Sink<'_>) -> TableResult<()> {
        if self.open.len() >= MAX_OPEN_FILES || file.is_full() {
            return sink(self.close(day, file)?);
        }
        self.open.insert(day, file);
        Ok(())
    }

    fn create(&self) -> TableResult<FileWriter> {
        FileWriter::new(&self.schema, &self.spool).map_err(spooling)
    }

    fn close(&self, day: Day, file: FileWriter) -> TableResult<Finished> {
        Ok(Finished {
            file: file.finish().map_err(spooling)?,
            day,
            layout: self.layout,
        })
    }
}
