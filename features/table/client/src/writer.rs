//! A writer's life: one session after the other, until its host ends it.
//!
//! A writer that is stopped keeps looking at the table too. So a command that repairs the table need not reach the writer.

use std::time::{Duration, Instant};

use chronik_client::{Client, now_ms, plain};
use chronik_model::TopicName;
use chronik_model::config::TopicTable;
use chronik_registry_client::Registry;
use chronik_status::{MOST_TABLE_CHANGES, MOST_TABLE_OFFSETS, TableStatus, TableTrouble};
use chronik_table::{Catalog, Progress, Table, TableError, TableResult};

use crate::session::Session;
use crate::{Flush, Remembered, Source, Warehouse};

/// The pause after a failure doubles between these.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LAST_PAUSE: Duration = Duration::from_secs(5);
/// Instead, between the attempts of one commit. Each may leave manifests for the cleanup.
const LAST_COMMIT_PAUSE: Duration = Duration::from_secs(30);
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
    /// Whether the cluster is to remember the table, and never to write another. See [`Remembered`].
    pub is_of_cluster: bool,
}

/// The node or the command in which a writer runs.
pub trait Host {
    /// Hears how the table is, and waits for up to `pause`. Returns whether the writer is to go on.
    fn rest(&mut self, status: &TableStatus, pause: Duration) -> bool;

    /// The newest flush that somebody has asked for since the last call.
    fn flush(&mut self) -> Option<Flush> {
        None
    }
}

/// What outlives a session.
struct Standing {
    status: TableStatus,
    /// Sessions that have failed since one last had all its rows in the table.
    failures: u32,
    /// How long the last session took to read its keys.
    opening: Duration,
    /// The flush that waits for an answer.
    flush: Option<Flush>,
}

impl Standing {
    /// A newer flush stands for the one before.
    fn hear(&mut self, host: &mut dyn Host) {
        if let Some(new) = host.flush() {
            self.flush = Some(new.after(self.flush.as_ref()));
        }
    }

    /// Answers the flush if waiting longer is of no use.
    fn refuse_flush(&mut self, client: &mut Client) {
        let (status, failures) = (&self.status, self.failures);
        self.flush.take_if(|it| it.refuse(client, status, failures));
    }

    /// A log may have lost only records that were not committed yet, and another engine may just have deleted a file.
    /// So the operator is called when a new session fails too.
    const fn is_stopped_by(&self, error: &TableError) -> bool {
        error.needs_operator() && self.failures > 0
    }
}

/// What a table says of itself. It does not know its lag in offsets.
#[must_use]
pub fn status_of(table: &Table<'_>) -> TableStatus {
    let (progress, totals) = (table.progress(), table.totals());
    let partitions = 0..=progress.partitions.keys().max().copied().unwrap_or(0);
    let changes = table.changes();
    let listed = changes.iter().take(MOST_TABLE_CHANGES);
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
        moved_keys: progress.moved_keys.map_or(0, |it| it.0),
        changes: listed.map(|it| plain(it).into_owned()).collect(),
        change_count: changes.len() as u64,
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
            flush: None,
        };
        loop {
            standing.hear(host);
            let Err(error) = self.session(client, host, &mut standing) else {
                return;
            };
            if self.is_of_cluster && standing.is_stopped_by(&error) {
                // After a failure, the next session's end tries again.
                drop(
                    Remembered::read(client, &self.topic, true).and_then(|it| it.hold_all(client)),
                );
            }
            if !self.rest_after(client, &error, LAST_PAUSE, host, &mut standing) {
                return;
            }
        }
    }

    /// Tells `host` of a failure, and waits. Returns whether the writer is to go on.
    fn rest_after(
        &self,
        client: &mut Client,
        error: &TableError,
        longest: Duration,
        host: &mut dyn Host,
        standing: &mut Standing,
    ) -> bool {
        let mut pause = FIRST_PAUSE
            .saturating_mul(2_u32.saturating_pow(standing.failures))
            .min(longest);
        if standing.failures > 0 {
            pause = pause.max(std::mem::take(&mut standing.opening) * REST_FACTOR);
        }
        standing.status.trouble = Some(TableTrouble {
            is_stopped: standing.is_stopped_by(error),
            ..trouble(error, &self.topic)
        });
        standing.failures = standing.failures.saturating_add(1);
        standing.refuse_flush(client);
        let longest = (standing.flush.as_ref()).map_or(pause, |_| Flush::LONGEST_PAUSE);
        host.rest(&standing.status, pause.min(longest))
    }

    fn create(&self, catalog: &dyn Catalog, source: &mut Source<'_>) -> TableResult<()> {
        let (origin, starts) = (source.origin().clone(), source.starts()?);
        let mut progress = Progress::new(origin, self.settings.is_upsert, starts, now_ms());
        progress.first_ends = source.ends()?;
        Table::create(catalog, &progress, self.settings.partition_spec.as_deref())
    }

    fn session(
        &self,
        client: &mut Client,
        host: &mut dyn Host,
        standing: &mut Standing,
    ) -> TableResult<()> {
        let mut remembered = Remembered::read(client, &self.topic, self.is_of_cluster)?;
        if self.is_of_cluster {
            remembered.begin_hold(client)?;
        }
        self.warehouse.probe()?;
        let catalog = self.warehouse.catalog(self.topic.as_str());
        let mut source = Source::open(client, &self.topic)?;
        let mut table = Table::open(self.warehouse, &*catalog)?;
        if self.is_of_cluster {
            remembered.admit(table.as_ref().map(Table::metadata))?;
        }
        if table.is_none() {
            self.create(&*catalog, &mut source)?;
            table = Table::open(self.warehouse, &*catalog)?;
        }
        let table = table.ok_or(TableError::Outdated("the new table has vanished"))?;
        table.progress().check_name(self.topic.as_str())?;
        standing.status = TableStatus {
            trouble: standing.status.trouble.take(),
            ..status_of(&table)
        };

        let (began, session) = (
            Instant::now(),
            Session::open(self, source, table, remembered),
        );
        // A store that is away has only let time pass.
        if !matches!(session, Err(TableError::Storage(_))) {
            standing.opening = began.elapsed();
        }
        self.write(session?, host, standing)
    }

    fn write(
        &self,
        mut session: Session<'_>,
        host: &mut dyn Host,
        standing: &mut Standing,
    ) -> TableResult<()> {
        loop {
            standing.hear(host);
            let step = match session.step_for(&mut standing.flush, &mut standing.status) {
                Err(error) if session.outlasts(&error) => {
                    let opening = std::mem::take(&mut standing.opening);
                    let longest = if session.has_pending_commit() {
                        LAST_COMMIT_PAUSE
                    } else {
                        LAST_PAUSE
                    };
                    let goes_on =
                        self.rest_after(session.client(), &error, longest, host, standing);
                    standing.opening = opening;
                    match goes_on {
                        true => continue,
                        false => return Ok(()),
                    }
                }
                step => step?,
            };
            let Standing {
                status, failures, ..
            } = standing;
            // A failure is over only when a commit has worked.
            if step.is_settled {
                *failures = 0;
            }
            if *failures == 0 {
                status.trouble = step.trouble.map(|it| trouble(&it, &self.topic));
            }
            // Until a new session has settled, the status has the trouble of the last one.
            if standing.failures == 0 || standing.status.state() != "stopped" {
                standing.refuse_flush(session.client());
            }
            if !host.rest(&standing.status, step.pause) {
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
