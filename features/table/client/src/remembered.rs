//! What a cluster remembers of a table, in the settings of its topic: which table it is, and the offsets that the topic holds for it.
//!
//! Both only guard the table. Its own offsets alone say where a writer goes on.

use std::time::{Duration, Instant};

use chronik_client::calls::{self, ConfigEdits, ConfigResource};
use chronik_client::{Client, ClientError, OrRefused, now_ms};
use chronik_model::config::{Layers, TopicConfig, TopicHold, TopicTable};
use chronik_model::{IntoBTree, TopicName};
use chronik_table::iceberg::Metadata;
use chronik_table::{Progress, TableError, TableResult, Tombstones};

/// Each change of the hold is a change of the cluster's metadata. After a failure the writer has waited long already.
const HOLD_INTERVAL: Duration = Duration::from_secs(1);
const FAILED_HOLD_INTERVAL: Duration = Duration::from_secs(30);
/// With more, the offsets might not fit a setting. Further partitions are held whole.
const MAX_HELD_PARTITIONS: i32 = 1_500;
const KEYS: [&str; 6] = [
    TopicTable::ID,
    TopicHold::OFFSETS,
    TopicHold::TIMESTAMP,
    "chronik.retention.hold.bytes",
    "chronik.retention.hold.ms",
    "delete.retention.ms",
];

/// The settings of one topic, as they were read or written last.
#[derive(Debug)]
pub struct Remembered {
    topic: TopicName,
    config: TopicConfig,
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
        Ok(Self {
            topic: topic.clone(),
            config: TopicConfig::resolve(
                &values,
                &Layers::of_static(&std::collections::BTreeMap::new()),
            ),
            holds: false,
            hold_at: Instant::now(),
        })
    }

    /// The UUID and the location in a value of [`TopicTable::ID`].
    #[must_use]
    pub fn parse(id: &str) -> Option<(&str, &str)> {
        Some(id.split_once(' ').unwrap_or((id, "another place"))).filter(|_| !id.is_empty())
    }

    /// The UUID and the location of the table that the cluster writes.
    #[must_use]
    pub fn table(&self) -> Option<(&str, &str)> {
        Self::parse(&self.config.table_id)
    }

    /// Whether that is this table.
    #[must_use]
    pub fn is(&self, table: &Metadata) -> bool {
        self.table().is_some_and(|it| it.0 == table.uuid())
    }

    /// Lets the cluster's writer take the table that it finds, or begin one. With `releases` the topic also holds nothing any more.
    pub fn forget(&self, client: &mut Client, releases: bool) -> TableResult<()> {
        let releases = releases && !self.config.hold.offsets.is_empty();
        let keys = [
            (TopicTable::ID, self.table().is_some()),
            (TopicHold::OFFSETS, releases),
            (TopicHold::TIMESTAMP, releases),
        ];
        let set = keys.into_iter().filter(|it| it.1);
        self.alter(client, set.map(|it| (it.0.to_owned(), None)).collect())
    }

    /// A topic that has no hold yet keeps all for a table that may take long to open.
    pub(crate) fn begin_hold(&mut self, client: &mut Client) -> TableResult<()> {
        match self.config.hold.offsets.is_empty() {
            true => self.hold(client, vec![0]),
            false => Ok(()),
        }
    }

    /// A stopped table may lack any record, as after a rollback or a loss. So the topic keeps all for what is left of the
    /// hold's time, and nobody takes the hold for a sign that the table has them.
    pub(crate) fn hold_all(&self, client: &mut Client) -> TableResult<()> {
        let has_moved = self.config.hold.offsets.iter().any(|it| *it != 0);
        let edit = has_moved.then(|| (TopicHold::OFFSETS.to_owned(), Some("0".to_owned())));
        self.alter(client, Vec::from_iter(edit))
    }

    /// Refuses to begin a table, or to write `found`, if the cluster has written another.
    pub(crate) fn admit(&self, found: Option<&Metadata>) -> TableResult<()> {
        match (self.table(), found) {
            (Some((_, location)), None) => Err(TableError::Lost(location.to_owned())),
            (Some((_, location)), Some(it)) if !self.is(it) => {
                Err(TableError::OtherTable(location.to_owned()))
            }
            (Some(_) | None, _) => Ok(()),
        }
    }

    /// Makes this the cluster's table. It comes before the first row.
    pub(crate) fn remember(&mut self, client: &mut Client, table: &Metadata) -> TableResult<()> {
        let id = format!("{} {}", table.uuid(), table.location());
        if id != self.config.table_id {
            self.alter(client, vec![(TopicTable::ID.to_owned(), Some(id.clone()))])?;
            self.config.table_id = id;
        }
        Ok(())
    }

    /// Returns what a writer of this table can rely on.
    pub(crate) fn begin(&mut self, table: &Metadata) -> Tombstones {
        self.holds = self.is(table);
        let is_held = self.holds && self.config.hold.is_in_force(now_ms());
        Tombstones {
            retention_ms: self.config.delete_retention_ms,
            hold_ms: if is_held { self.config.hold.ms } else { 0 },
        }
    }

    /// Moves the hold to what the table has committed, and renews it for one that lacks nothing. A hold that stays behind does
    /// no harm, so a failure is none of the table.
    pub(crate) fn follow(&mut self, client: &mut Client, committed: &Progress, is_complete: bool) {
        if !self.holds || Instant::now() < self.hold_at {
            return;
        }
        let last = committed.partitions.keys().max().copied().unwrap_or(0);
        let partitions = 0..=last.clamp(0, MAX_HELD_PARTITIONS - 1);
        let offsets = Vec::from_iter(partitions.map(|it| committed.position(it).offset));
        let hold = &self.config.hold;
        let is_old =
            hold.ms > 0 && now_ms().abs_diff(hold.timestamp_ms) > hold.ms.unsigned_abs() / 16;
        if offsets != hold.offsets || (is_complete && is_old) {
            let held = self.hold(client, offsets);
            self.hold_at = Instant::now() + held.map_or(FAILED_HOLD_INTERVAL, |()| HOLD_INTERVAL);
        }
    }

    fn hold(&mut self, client: &mut Client, offsets: Vec<i64>) -> TableResult<()> {
        let (texts, timestamp_ms) = (Vec::from_iter(offsets.iter().map(i64::to_string)), now_ms());
        let edits = vec![
            (TopicHold::OFFSETS.to_owned(), Some(texts.join(","))),
            (
                TopicHold::TIMESTAMP.to_owned(),
                Some(timestamp_ms.to_string()),
            ),
        ];
        self.alter(client, edits)?;
        (self.config.hold.offsets, self.config.hold.timestamp_ms) = (offsets, timestamp_ms);
        Ok(())
    }

    fn alter(&self, client: &mut Client, edits: ConfigEdits) -> TableResult<()> {
        if edits.is_empty() {
            return Ok(());
        }
        let call =
            calls::alter_configs(&[(ConfigResource::Topic(self.topic.clone()), edits)], false);
        let mut answers = client.ask_any(&call).map_err(failed)?.into_values();
        (answers.try_for_each(|it| it.or_refused("change the topic's settings"))).map_err(failed)
    }
}

fn failed(error: ClientError) -> TableError {
    TableError::Cluster(error.to_string())
}
