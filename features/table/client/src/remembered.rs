//! What a cluster remembers of a table: which table it is, and the offsets that the topic holds for it.
//!
//! Both only guard the table. Its own offsets alone say where a writer goes on.

use std::time::{Duration, Instant};

use chronik_client::calls::{self, ConfigResource};
use chronik_client::{Client, ClientError, OrRefused, now_ms};
use chronik_model::config::{Layers, TopicConfig};
use chronik_model::table::{Growth, TableChange, TableId, TableState};
use chronik_model::{IntoBTree, TopicName};
use chronik_table::iceberg::Metadata;
use chronik_table::{Progress, TableError, TableResult, Tombstones};

/// Each change of the hold is a change of the cluster's metadata. After a failure the writer has waited long already.
const HOLD_INTERVAL: Duration = Duration::from_secs(1);
const FAILED_HOLD_INTERVAL: Duration = Duration::from_secs(30);
/// As many as a topic may have. The number comes from the table, which others may change.
const MAX_HELD_PARTITIONS: i32 = 100_000;
const KEYS: [&str; 3] = [
    "chronik.retention.hold.bytes",
    "chronik.retention.hold.ms",
    "delete.retention.ms",
];

/// The settings of one topic and the state of its table, as they were read or written last.
#[derive(Debug)]
pub struct Remembered {
    topic: TopicName,
    config: TopicConfig,
    state: TableState,
    /// Whether the writer has the cluster's table, and so moves the hold.
    holds: bool,
    hold_at: Instant,
}

impl Remembered {
    /// Asks the cluster. A topic that is gone, and a caller who may not see its settings, give the defaults unless it `is_needed`.
    ///
    /// # Errors
    /// Here and below: the cluster does not answer, or refuses.
    pub fn read(client: &mut Client, topic: &TopicName, is_needed: bool) -> TableResult<Self> {
        let resource = [ConfigResource::Topic(topic.clone())];
        let call = calls::describe_configs(&resource, &KEYS.map(str::to_owned));
        let mut values = Vec::new();
        for answer in client.ask_any(&call).map_err(failed)?.into_values() {
            match answer.or_refused("read the topic's settings") {
                Ok(it) => values.extend(it.own.into_iter().chain(it.inherited)),
                Err(error) if is_needed => return Err(failed(error)),
                Err(_) => {}
            }
        }
        let values = values.into_iter().into_btree();
        let state = match client.table_state(topic) {
            Err(error) if !is_needed && error.code().is_some() => TableState::default(),
            state => state.map_err(failed)?,
        };
        Ok(Self {
            topic: topic.clone(),
            config: TopicConfig::resolve(
                &values,
                &Layers::of_static(&std::collections::BTreeMap::new()),
            ),
            state,
            holds: false,
            hold_at: Instant::now(),
        })
    }

    /// The table that the cluster writes.
    #[must_use]
    pub const fn table(&self) -> Option<&TableId> {
        self.state.table.as_ref()
    }

    /// Whether that is this table.
    #[must_use]
    pub fn is(&self, table: &Metadata) -> bool {
        self.table().is_some_and(|it| it.uuid == table.uuid())
    }

    /// Lets the cluster's writer take the table that it finds, or begin one. With `releases` the topic also holds nothing any more.
    pub fn forget(&self, client: &mut Client, releases: bool) -> TableResult<()> {
        if self.table().is_some() {
            self.change(client, &TableChange::Remember(None))?;
        }
        if releases && !self.state.offsets.is_empty() {
            self.change(client, &TableChange::Hold(Vec::new()))?;
        }
        Ok(())
    }

    pub(crate) fn growths(&self) -> &[Growth] {
        &self.state.growths
    }

    /// A topic that has no hold yet keeps all for a table that may take long to open.
    pub(crate) fn begin_hold(&mut self, client: &mut Client) -> TableResult<()> {
        match self.state.offsets.is_empty() {
            true => self.make(client, TableChange::Hold(vec![0])),
            false => Ok(()),
        }
    }

    /// A stopped table may lack any record, as after a rollback or a loss. So the topic keeps all for what is left of the
    /// hold's time, and nobody takes the hold for a sign that the table has them.
    pub(crate) fn hold_all(&self, client: &mut Client) -> TableResult<()> {
        match self.state.offsets.iter().any(|it| *it != 0) {
            true => self.change(client, &TableChange::HoldAll),
            false => Ok(()),
        }
    }

    /// Refuses to begin a table, or to write `found`, if the cluster has written another.
    pub(crate) fn admit(&self, found: Option<&Metadata>) -> TableResult<()> {
        match (self.table(), found) {
            (Some(own), None) => Err(TableError::Lost(own.location.clone())),
            (Some(own), Some(it)) if !self.is(it) => {
                Err(TableError::OtherTable(own.location.clone()))
            }
            (Some(_) | None, _) => Ok(()),
        }
    }

    /// Makes this the cluster's table. It comes before the first row.
    pub(crate) fn remember(&mut self, client: &mut Client, table: &Metadata) -> TableResult<()> {
        let id = Some(TableId {
            uuid: table.uuid().to_owned(),
            location: table.location().to_owned(),
        });
        match id == self.state.table {
            true => Ok(()),
            false => self.make(client, TableChange::Remember(id)),
        }
    }

    /// Returns what a writer of this table can rely on.
    pub(crate) fn begin(&mut self, table: &Metadata) -> Tombstones {
        self.holds = self.is(table);
        let hold = self.config.hold.of_state(&self.state);
        let is_held = self.holds && hold.is_in_force(now_ms());
        Tombstones {
            retention_ms: self.config.delete_retention_ms,
            hold_ms: if is_held { hold.ms } else { 0 },
        }
    }

    /// Moves the hold to what the table has committed, and renews it for one that lacks nothing. A hold that stays behind does
    /// no harm, so a failure is none of the table.
    pub(crate) fn follow(&mut self, client: &mut Client, committed: &Progress, is_complete: bool) {
        if !self.holds || Instant::now() < self.hold_at {
            return;
        }
        let hold_ms = self.config.hold.ms;
        let is_old =
            hold_ms > 0 && now_ms().abs_diff(self.state.held_ms) > hold_ms.unsigned_abs() / 16;
        if offsets_of(committed) != self.state.offsets || (is_complete && is_old) {
            let held = self.hold(client, committed);
            self.hold_at = Instant::now() + held.map_or(FAILED_HOLD_INTERVAL, |()| HOLD_INTERVAL);
        }
    }

    /// Moves the hold to what the table has committed.
    pub(crate) fn hold(&mut self, client: &mut Client, committed: &Progress) -> TableResult<()> {
        self.make(client, TableChange::Hold(offsets_of(committed)))
    }

    fn make(&mut self, client: &mut Client, change: TableChange) -> TableResult<()> {
        self.change(client, &change)?;
        self.state.apply(change, now_ms());
        Ok(())
    }

    fn change(&self, client: &mut Client, change: &TableChange) -> TableResult<()> {
        (client.change_table(&self.topic, change).map(drop)).map_err(failed)
    }
}

fn offsets_of(progress: &Progress) -> Vec<i64> {
    let last = progress.partitions.keys().max().copied().unwrap_or(0);
    let partitions = 0..=last.clamp(0, MAX_HELD_PARTITIONS - 1);
    partitions.map(|it| progress.position(it).offset).collect()
}

fn failed(error: ClientError) -> TableError {
    TableError::Cluster(error.to_string())
}
