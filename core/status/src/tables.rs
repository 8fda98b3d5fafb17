//! How far the tables of topics are. They change no verdict.

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{ClusterStatus, span};

/// A report names at most so many, those in trouble first.
pub const MOST_TABLES: usize = 200;
/// It has the offsets of so many partitions of each.
pub const MOST_TABLE_OFFSETS: usize = 64;
/// And so many of its changes.
pub const MOST_TABLE_CHANGES: usize = 8;
/// A gap is mentioned for a day.
const RECENT_MS: i64 = 86_400_000;
/// A writer that is this far beyond twice its `chronik.table.lag.ms` does not keep up.
const BEHIND_MS: u64 = 300_000;

/// One table, as its writer has last seen it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableStatus {
    /// The topic that it is made of.
    pub topic: String,
    /// Its folder.
    pub location: String,
    /// Why the writer does not go on.
    pub trouble: Option<TableTrouble>,
    /// Why a merge or a cleanup has failed lately. The writer goes on.
    pub upkeep_failure: Option<String>,
    /// Why new files do not have the partition spec that the topic or another engine has chosen.
    pub ignored_spec: Option<String>,
    /// For each partition, the first offset that the table lacks.
    pub offsets: Vec<i64>,
    /// Stable offsets beyond those.
    pub lag_offsets: u64,
    /// When the topic last had nothing that the table lacks now, in ms since 1970.
    pub complete_at_ms: i64,
    /// How long the topic keeps what the table needs; `None` for no limit.
    pub retention_ms: Option<i64>,
    /// Its `chronik.table.lag.ms`; `None` from an older node.
    pub wanted_lag_ms: Option<u64>,
    /// Without deleted ones.
    pub rows: u64,
    /// Data files and delete files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// Records that became rows with an error.
    pub rejected_records: u64,
    /// Offsets that the topic deleted before the writer had read them.
    pub missed_offsets: u64,
    /// When the writer last found such a gap, in ms since 1970.
    pub missed_at_ms: Option<i64>,
    /// The first of the changes that queries have to know of, such as a renamed column, until they are accepted.
    pub changes: Vec<String>,
    /// How many there are in all.
    pub change_count: u64,
    /// How often a key of an upsert table was met in another partition than before.
    pub moved_keys: u64,
    /// Offsets from the first open transaction of each partition on, which the writer can not read yet.
    pub unstable_offsets: u64,
    /// Since when the oldest of these transactions has held the writer up, in ms since 1970.
    pub unstable_since_ms: Option<i64>,
    /// Another node writes the table, and this one does not find it. Only topic and trouble are set.
    pub is_unshared: bool,
}

/// Why a table's writer does not go on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableTrouble {
    /// Only an operator can end it.
    pub is_stopped: bool,
    /// What has happened.
    pub reason: String,
    /// What to do, as a sentence.
    pub advice: String,
}

impl TableStatus {
    /// `starting`, `writing`, `waiting` or `stopped`.
    #[must_use]
    pub const fn state(&self) -> &'static str {
        match &self.trouble {
            Some(trouble) if trouble.is_stopped => "stopped",
            Some(_) => "waiting",
            None if self.location.is_empty() => "starting",
            None => "writing",
        }
    }

    /// No record has waited longer for its row.
    #[must_use]
    pub fn lag_ms(&self, now_ms: i64) -> u64 {
        u64::try_from(now_ms.saturating_sub(self.complete_at_ms)).unwrap_or(0)
    }

    /// The changes in one sentence, and what to do about them.
    #[must_use]
    pub fn change_warning(&self) -> Option<(String, String)> {
        let (topic, mut listed) = (&self.topic, self.changes.clone());
        let others = self.change_count.saturating_sub(listed.len() as u64);
        listed.extend((others > 0).then(|| format!("and {others} more")));
        (!listed.is_empty()).then(|| (
            format!("queries of the table of {topic} may be wrong: {}", listed.join("; ")),
            format!("Check the queries, and then end this warning with `chronik table accept {topic}`."),
        ))
    }

    fn findings(&self, now_ms: i64) -> Vec<Finding> {
        let table = format!("the table of {}", self.topic);
        if let Some(it) = self.trouble.as_ref().filter(|_| self.is_unshared) {
            return vec![Finding::warning(
                CHECK,
                it.reason.clone(),
                it.advice.clone(),
            )];
        }
        let mut findings = Vec::from_iter(self.trouble.as_ref().map(|it| {
            let message = format!("{table} is {}: {}", self.state(), it.reason);
            match it.is_stopped {
                true => Finding::problem(CHECK, message, it.advice.clone()),
                false => Finding::warning(CHECK, message, it.advice.clone()),
            }
        }));
        findings.extend(self.upkeep_failure.as_ref().map(|why| Finding::warning(CHECK, format!("{table} has files that can not be merged or cleaned up: {why}"),
"If a file is damaged, restore it, or remove it from the table with another engine. New rows are still written.")));
        findings.extend(self.ignored_spec.as_ref().map(|why| Finding::warning(CHECK, format!("{table} is not partitioned as asked: {why}"),
"Correct chronik.table.partition.spec, or the table's own spec. No row is lost, but queries may read more files.")));
        let changes = self.change_warning();
        findings.extend(changes.map(|(message, advice)| Finding::warning(CHECK, message, advice)));
        let lag_ms = self.lag_ms(now_ms);
        if self
            .retention_ms
            .is_some_and(|it| lag_ms > it.unsigned_abs() / 2)
        {
            findings.push(Finding::warning(
                CHECK,
                format!("{table} is {} behind, more than half of the topic's retention", span(lag_ms)),
                "Raise retention.ms, delete.retention.ms of a compacted topic, or chronik.retention.hold.ms.",
            ));
        } else if self.trouble.is_none()
            && self.lag_offsets > 0
            && (self.wanted_lag_ms).is_some_and(|it| lag_ms.saturating_sub(BEHIND_MS) / 2 > it)
        {
            findings.push(Finding::warning(
                CHECK,
                format!("{table} is {} behind, by {} offsets", span(lag_ms), self.lag_offsets),
                "A new table catches up: watch it with `chronik table status`. Otherwise check the store's speed, and the CPU of the node that leads partition 0.",
            ));
        }
        findings.extend(self.doubts(&table, now_ms));
        findings
    }

    /// The rows that it lacks.
    fn doubts(&self, table: &str, now_ms: i64) -> Vec<Finding> {
        let age_ms = |at_ms: Option<i64>| Some(now_ms.saturating_sub(at_ms?));
        let is_recent = |at_ms| age_ms(at_ms).is_some_and(|it| it < RECENT_MS);
        let mut findings = Vec::new();
        if is_recent(self.missed_at_ms) {
            findings.push(Finding::warning(
                CHECK,
                format!(
                    "{table} lacks {} offsets that were deleted before it had read them",
                    self.missed_offsets
                ),
                "Raise the topic's retention, or chronik.retention.hold.bytes and .ms. The table's property chronik.offsets lists the gaps.",
            ));
        }
        if let Some(age_ms) =
            age_ms(self.unstable_since_ms).filter(|it| *it > BEHIND_MS.cast_signed())
        {
            findings.push(Finding::warning(
                CHECK,
                format!(
                    "{table} lacks {} offsets behind a transaction that has been open for {}",
                    self.unstable_offsets,
                    span(age_ms.unsigned_abs())
                ),
                "Find its producer with `chronik transaction list`.",
            ));
        }
        findings
    }
}

/// What is wrong with each table, or one line for all.
pub(crate) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let (mut findings, mut count) = (Vec::new(), 0);
    for report in status.nodes.iter().filter_map(|it| it.report.as_ref()) {
        findings.extend(
            report
                .tables
                .iter()
                .flat_map(|it| it.findings(report.at_ms)),
        );
        count += report.tables.len();
    }
    if findings.is_empty() && count > 0 {
        findings.push(Finding::ok(
            CHECK,
            format!("tables that are being written: {count}"),
        ));
    }
    findings
}

const CHECK: &str = "tables";
