//! A writer's life: one session after the other, until its host ends it.
//!
//! A writer that is stopped keeps looking at the table too. So a command that repairs the table need not reach the writer.

use std::time::{Duration, Instant};

use chronik_client::{Client, now_ms, plain};
use chronik_model::TopicName;
use chronik_model::config::TopicTable;
use chronik_registry_client::Registry;
use chronik_status::{MOST_TABLE_OFFSETS, TableStatus, TableTrouble};
use chronik_table::{Progress, Table, TableError, TableResult};

use crate::session::Session;
use crate::{Source, Warehouse};

/// The pause after a failure doubles between these.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LAST_PAUSE: Duration = Duration::from_secs(5);
/// A writer that fails again and again rests so many times as long as it takes to read the keys of its table.
const REST_FACTOR: u32 = 10;

/// Writes the table of one topic.
#[derive(Debug)]
pub struct Writer<'a> {
    /// Where the table is.
    pub warehouse: &'a Warehouse,
    /// Where the schemas are.
    pub registry: Registry,
    /// The topic.
    pub topic: TopicName,
    /// Its settings.
    pub settings: TopicTable,
}

/// The node or the command in which a writer runs.
pub trait Host {
    /// Hears how the table is, and waits for up to `pause`. Returns whether the writer is to go on.
    fn rest(&mut self, status: &TableStatus, pause: Duration) -> bool;
}

/// What outlives a session.
struct Standing {
    status: TableStatus,
    /// Sessions that have failed since one last had all its rows in the table.
    failures: u32,
    /// How long the last session took to read its keys.
    opening: Duration,
}

/// What a table says of itself. It does not know its lag in offsets.
#[must_use]
pub fn status_of(table: &Table<'_>) -> TableStatus {
    let (progress, totals) = (table.progress(), table.totals());
    let partitions = 0..=progress.partitions.keys().max().copied().unwrap_or(0);
    TableStatus {
        topic: progress.origin.topic.clone(),
        location: table.metadata().location().to_owned(),
        offsets: partitions
            .take(MOST_TABLE_OFFSETS)
            .map(|it| progress.position(it).offset)
            .collect(),
        complete_at_ms: progress.complete_at_ms,
        rows: totals.rows,
        files: totals.files,
        bytes: totals.bytes,
        rejected_records: progress.rejected_records,
        missed_offsets: progress.missed_offsets,
        missed_at_ms: progress.gaps.last().map(|it| it.found_ms),
        ..TableStatus::default()
    }
}

impl Writer<'_> {
    /// The status of a writer that has not seen its table, with the error that keeps it from starting.
    #[must_use]
    pub fn first_status(topic: &TopicName, error: Option<&TableError>) -> TableStatus {
        TableStatus {
            topic: topic.to_string(),
            complete_at_ms: now_ms(),
            trouble: error.map(|it| trouble(it, topic)),
            ..TableStatus::default()
        }
    }

    /// Writes until `host` ends it. What it has read and not committed by then is left to the next writer.
    pub fn run(&self, client: &mut Client, host: &mut dyn Host) {
        let mut standing = Standing {
            status: Self::first_status(&self.topic, None),
            failures: 0,
            opening: Duration::ZERO,
        };
        loop {
            let Err(error) = self.session(client, host, &mut standing) else {
                return;
            };
            let mut pause = FIRST_PAUSE
                .saturating_mul(2_u32.saturating_pow(standing.failures))
                .min(LAST_PAUSE);
            if standing.failures > 0 {
                pause = pause.max(std::mem::take(&mut standing.opening) * REST_FACTOR);
            }
            // A log may have lost only records that were not committed yet, and another engine may just have deleted a file.
            // So the operator is called when a new session fails too.
            let mut trouble = trouble(&error, &self.topic);
            trouble.is_stopped &= standing.failures > 0;
            standing.status.trouble = Some(trouble);
            standing.failures = standing.failures.saturating_add(1);
            if !host.rest(&standing.status, pause) {
                return;
            }
        }
    }

    fn session(
        &self,
        client: &mut Client,
        host: &mut dyn Host,
        Standing {
            status,
            failures,
            opening,
        }: &mut Standing,
    ) -> TableResult<()> {
        self.warehouse.probe()?;
        let catalog = self.warehouse.catalog(self.topic.as_str());
        let mut source = Source::open(client, &self.topic)?;
        let mut table = Table::open(self.warehouse, &*catalog)?;
        if table.is_none() {
            let starts = source.starts()?;
            Table::create(
                &*catalog,
                &Progress::new(
                    source.origin().clone(),
                    self.settings.is_upsert,
                    starts,
                    now_ms(),
                ),
            )?;
            table = Table::open(self.warehouse, &*catalog)?;
        }
        let table = table.ok_or(TableError::Outdated("the new table has vanished"))?;
        table.progress().check_name(self.topic.as_str())?;
        *status = TableStatus {
            trouble: status.trouble.take(),
            ..status_of(&table)
        };

        let (began, session) = (Instant::now(), Session::open(self, source, table));
        // A store that is away has only let time pass.
        if !matches!(session, Err(TableError::Storage(_))) {
            *opening = began.elapsed();
        }
        let mut session = session?;
        loop {
            let step = session.step(status)?;
            // A failure is over only when a commit has worked.
            if step.is_settled {
                *failures = 0;
            }
            if *failures == 0 {
                status.trouble = step.trouble.map(|it| trouble(&it, &self.topic));
            }
            if !host.rest(status, step.pause) {
                return Ok(());
            }
        }
    }
}

fn trouble(error: &TableError, topic: &TopicName) -> TableTrouble {
    TableTrouble {
        is_stopped: error.needs_operator(),
        reason: format!("{:.500}", plain(&error.to_string())),
        advice: error.advice(topic.as_str()),
    }
}
