//! A writer's work from opening a table to the first failure: read, commit when it is due, and keep the table in shape.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use chronik_client::{Client, now_ms};
use chronik_model::batch::RecordView;
use chronik_status::TableStatus;
use chronik_table::iceberg::DataFile;
use chronik_table::{
    Change, Cleanup, Keys, Progress, Shredded, TARGET_FILE_BYTES, Table, TableError, TableResult,
};

use crate::memory::Share;
use crate::source::Consumer;
use crate::stored::Stored;
use crate::{Converter, Schemas, Source, Warehouse, Writer, status_of};

/// A commit is due early at so many files, or at so many deleted rows. Both wait in memory.
const MAX_FILES: usize = 1_000;
const MAX_REPLACED_ROWS: usize = 200_000;
const MAX_FETCH_BYTES: usize = 4 << 20;
/// With a shorter lag, a writer that is behind or idle still goes to the table only so often.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Between two fetches at the end of the topic. The pause makes them few and large.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// After so long, a merge that has failed is tried again.
const SPARED_TIME: Duration = Duration::from_secs(3_600);

pub(crate) struct Session<'a> {
    source: Source<'a>,
    /// The table's, with what was read since the last commit.
    progress: Progress,
    target: Target<'a>,
    lag: Duration,
    /// When the last commit began, or else this session.
    committed_at: Instant,
    /// Whether a commit has left nothing to read.
    has_caught_up: bool,
    /// When an idle writer looks at the table again.
    look_at: Instant,
    needs_upkeep: bool,
    cleanup: Cleanup,
    /// When and why upkeep has last failed without harm to new rows.
    upkeep_failure: Option<(Instant, String)>,
    /// The files of the merges that have failed.
    spared: BTreeSet<String>,
}

/// The table, and what its next commit adds.
struct Target<'a> {
    warehouse: &'a Warehouse,
    table: Table<'a>,
    share: Share<'a>,
    converter: Converter,
    /// Of an upsert table.
    keys: Option<Keys>,
    added: Vec<DataFile>,
    rejected_records: u64,
}

/// What a step has come to.
pub(crate) struct Step {
    /// Why a partition has to wait.
    pub trouble: Option<TableError>,
    /// Whether the table has all that was read.
    pub is_settled: bool,
    /// Until the next step.
    pub pause: Duration,
}

impl<'a> Session<'a> {
    pub(crate) fn open(
        writer: &Writer<'a>,
        source: Source<'a>,
        table: Table<'a>,
    ) -> TableResult<Self> {
        let (warehouse, settings) = (writer.warehouse, writer.settings);
        table
            .progress()
            .admit(source.origin(), settings.is_upsert)?;
        let (shredder, mut share) = (table.shredder()?, warehouse.memory().share());
        let stored = Stored {
            warehouse,
            table: &table,
        };
        let keys = settings
            .is_upsert
            .then(|| stored.keys(shredder.key_column(), &mut share))
            .transpose()?;
        let schemas = Schemas::new(&writer.registry, &writer.topic, settings.format);
        let converter = Converter::new(schemas, shredder, !settings.is_upsert, warehouse.spool());
        Ok(Self {
            source,
            progress: table.progress().clone(),
            target: Target {
                warehouse,
                table,
                share,
                converter,
                keys,
                added: Vec::new(),
                rejected_records: 0,
            },
            lag: Duration::from_millis(settings.lag_ms),
            committed_at: Instant::now(),
            has_caught_up: false,
            look_at: Instant::now(),
            needs_upkeep: false,
            cleanup: Cleanup::default(),
            upkeep_failure: None,
            spared: BTreeSet::new(),
        })
    }

    /// Reads once, does what is due then, and brings the figures of `status` up to date.
    pub(crate) fn step(&mut self, status: &mut TableStatus) -> TableResult<Step> {
        let (began_ms, before) = (now_ms(), self.progress.partitions.clone());
        let fetch_bytes = (self.target.share.row_bytes() / 4).min(MAX_FETCH_BYTES);
        let trouble = self
            .source
            .poll(&mut self.progress, fetch_bytes, &mut self.target)?;
        status.lag_offsets = self.source.lag(self.target.table.progress());
        if let Some(keys) = &self.target.keys {
            self.target.share.hold_keys(keys.count())?;
        }
        let is_at_end = self.source.is_at_end(&self.progress);
        if is_at_end && trouble.is_none() {
            self.progress.complete_at_ms = began_ms;
        }
        let has_more = !is_at_end && self.progress.partitions != before;

        if !self.is_settled() && self.is_due(has_more) {
            self.committed_at = Instant::now();
            self.has_caught_up |= !has_more;
            self.target.commit(&mut self.progress)?;
            self.looked();
        } else if self.is_settled() && self.look_at <= Instant::now() {
            self.target.table.check_unchanged()?;
            self.looked();
        }
        let is_settled = self.is_settled();
        self.target.share.hold_rows(!is_settled);
        if is_settled && self.needs_upkeep {
            self.needs_upkeep = self.upkeep()?;
            *status = TableStatus {
                trouble: status.trouble.take(),
                upkeep_failure: self
                    .upkeep_failure
                    .as_ref()
                    .map(|it| format!("{:.500}", it.1)),
                ..status_of(&self.target.table)
            };
        }
        if is_settled {
            status.lag_offsets = self.source.lag(&self.progress);
            status.complete_at_ms = self.progress.complete_at_ms;
        }
        let pause = match has_more || (is_settled && self.needs_upkeep) {
            true => Duration::ZERO,
            false if trouble.is_some() => MAX_PAUSE,
            false => (self.lag / 4).clamp(MIN_PAUSE, MAX_PAUSE),
        };
        Ok(Step {
            trouble,
            is_settled,
            pause,
        })
    }

    fn is_settled(&self) -> bool {
        self.progress.partitions == self.target.table.progress().partitions
    }

    /// A new writer commits as soon as it has caught up, as its records have waited already.
    fn is_due(&self, has_more: bool) -> bool {
        let interval = match (has_more, self.has_caught_up) {
            (true, _) => self.lag.max(MIN_INTERVAL),
            (false, true) => self.lag,
            (false, false) => Duration::ZERO,
        };
        self.committed_at.elapsed() >= interval
            || self.target.is_full()
            || self.target.bytes() >= TARGET_FILE_BYTES
    }

    fn looked(&mut self) {
        (self.look_at, self.needs_upkeep) = (Instant::now() + self.lag.max(MIN_INTERVAL), true);
    }

    /// Merges and cleans up, each for about an eighth of the time between two commits. Returns whether work may be left.
    fn upkeep(&mut self) -> TableResult<bool> {
        if self
            .upkeep_failure
            .take_if(|it| it.0.elapsed() >= SPARED_TIME)
            .is_some()
        {
            self.spared.clear();
        }
        let time = self.lag.max(MIN_INTERVAL) / 8;
        let mut has_more = false;
        for step in [Self::merge as fn(&mut Self) -> _, Self::clean_up] {
            let began = Instant::now();
            let mut goes_on = step(self)?;
            while goes_on && began.elapsed() < time {
                goes_on = step(self)?;
            }
            has_more |= goes_on;
        }
        Ok(has_more)
    }

    /// Returns whether it has tried one.
    fn merge(&mut self) -> TableResult<bool> {
        let Target {
            warehouse,
            table,
            keys,
            converter,
            ..
        } = &mut self.target;
        let merge = table.next_merge(keys.as_ref(), &self.spared);
        let Some((merge, _place)) =
            merge.and_then(|it| Some((it, warehouse.memory().place_for_merge()?)))
        else {
            return Ok(false);
        };
        let stored = Stored { warehouse, table };
        match stored.merge(&merge, keys.as_mut(), converter.shredder().key_column()) {
            Ok(change) => table.commit(&change)?,
            // Some keys may have moved.
            Err(error) if keys.is_some() => return Err(error),
            Err(error) => {
                self.spared
                    .extend(merge.files.into_iter().map(|it| it.file_path));
                self.upkeep_failure = Some((Instant::now(), error.to_string()));
            }
        }
        Ok(true)
    }

    /// Returns whether it has more to do.
    fn clean_up(&mut self) -> TableResult<bool> {
        let delay_ms = self.target.warehouse.delete_delay_ms();
        match self.target.table.clean_up(&mut self.cleanup, delay_ms) {
            Err(TableError::Unusable(why)) => {
                self.upkeep_failure = Some((Instant::now(), why));
                Ok(false)
            }
            outcome => outcome,
        }
    }
}

impl Target<'_> {
    fn bytes(&self) -> u64 {
        self.added
            .iter()
            .map(|it| it.file_size_in_bytes)
            .sum::<u64>()
            + self.converter.spooled_bytes()
    }

    fn commit(&mut self, progress: &mut Progress) -> TableResult<()> {
        let stored = Stored {
            warehouse: self.warehouse,
            table: &self.table,
        };
        let mut added = std::mem::take(&mut self.added);
        self.converter
            .finish(&mut |file| stored.put(file).map(|it| added.push(it)))?;
        if let Some(keys) = &mut self.keys {
            added
                .iter()
                .for_each(|it| keys.add_file(&it.file_path, it.record_count));
            added.extend(stored.put_deletes(&mut keys.replaced())?);
            keys.committed();
        }
        progress.rejected_records += std::mem::take(&mut self.rejected_records);
        self.table.commit(&Change {
            added,
            progress: Some(progress),
            shredder: Some(self.converter.shredder()),
            ..Change::default()
        })
    }
}

impl Consumer for Target<'_> {
    fn fetched(&mut self) {
        self.converter.refresh(self.share.row_bytes());
    }

    fn is_full(&self) -> bool {
        self.added.len() >= MAX_FILES
            || self
                .keys
                .as_ref()
                .is_some_and(|it| it.replaced_rows() >= MAX_REPLACED_ROWS)
    }

    fn take(
        &mut self,
        client: &mut Client,
        partition: i32,
        record: &RecordView<'_>,
    ) -> TableResult<()> {
        let stored = Stored {
            warehouse: self.warehouse,
            table: &self.table,
        };
        let sink = &mut |file| stored.put(file).map(|it| self.added.push(it));
        let shredded = self.converter.push(client, partition, record, sink)?;
        self.rejected_records += u64::from(shredded == Shredded::Rejected);
        match (&mut self.keys, shredded) {
            (Some(keys), Shredded::Deletion) => {
                keys.delete(record.key.expect("a record without a key is rejected"))
            }
            (Some(keys), Shredded::Row | Shredded::Rejected) => keys.upsert(record.key),
            (None, _) => {}
        }
        Ok(())
    }
}
