//! How far the tables of topics are. They change no verdict.

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{ClusterStatus, span};

/// A report names at most so many, those in trouble first.
pub const MOST_TABLES: usize = 200;
/// It has the offsets of so many partitions of each.
pub const MOST_TABLE_OFFSETS: usize = 64;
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

    fn findings(&self, now_ms: i64) -> Vec<Finding> {
        let table = format!("the table of {}", self.topic);
        let mut findings = Vec::from_iter(self.trouble.as_ref().map(|it| {
            let message = format!("{table} is {}: {}", self.state(), it.reason);
            match it.is_stopped {
                true => Finding::problem(CHECK, message, it.advice.clone()),
                false => Finding::warning(CHECK, message, it.advice.clone()),
            }
        }));
        findings.extend(self.upkeep_failure.as_ref().map(|why| Finding::warning(CHECK, format!("{table} has files that can not be merged or cleaned up: {why}"),
"If a file is damaged, restore it, or remove it from the table with another engine. New rows are still written.")));
        let lag_ms = self.lag_ms(now_ms);
        if self
            .retention_ms
            .is_some_and(|it| lag_ms > it.unsigned_abs() / 2)
        {
            findings.push(Finding::warning(
                CHECK,
                format!("{table} is {} behind, more than half of the topic's retention", span(lag_ms)),
                "Raise retention.ms, or delete.retention.ms of a compacted topic: retention does not wait for a table.",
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
        if self
            .missed_at_ms
            .is_some_and(|it| now_ms.saturating_sub(it) < RECENT_MS)
        {
            findings.push(Finding::warning(
                CHECK,
                format!(
                    "{table} lacks {} offsets that were deleted before it had read them",
                    self.missed_offsets
                ),
                "Raise the topic's retention. The table's property chronik.offsets lists the gaps.",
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
