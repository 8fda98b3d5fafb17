//! How far mirrors are. They change no verdict.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{NodeStatus, span};

/// A report names at most so many, so that its size has a limit.
pub const MOST_MIRRORS: usize = 100;
const CHECK: &str = "mirrors";
/// An election at the source is over sooner.
const LONG_WAIT_MS: u64 = 10_000;
/// A mirror that keeps up is less than 2 s behind.
const BEHIND_MS: u64 = 30_000;
const OLD_OFFSETS_MS: u64 = 300_000;

/// One mirror: in a report, the partitions that the node leads and the groups that it coordinates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    /// Its name.
    pub name: String,
    /// How many are in each state of `mirror status`, without sealed and open ones.
    pub partitions: BTreeMap<String, u64>,
    /// Offsets that the source has beyond their ends, as last seen.
    pub lag_offsets: u64,
    /// Since the slowest had all that the source had; `None` if none follows.
    pub lag_ms: Option<u64>,
    /// The age of the oldest offsets of a group that lives at the source; `None` without such a group.
    pub offsets_age_ms: Option<u64>,
    /// Partitions that lag by more than half of `retention.ms`.
    #[serde(default)]
    pub partitions_at_risk: u64,
    /// Offsets that the source deleted before they were copied, since the partitions got their leaders.
    #[serde(default)]
    pub missed_offsets: u64,
    /// Records that the source has lost, and that were quarantined, since then.
    #[serde(default)]
    pub aside_records: u64,
    /// Records that reached the source after a promotion. Every node counts all.
    #[serde(default)]
    pub late_records: u64,
    /// The first reason why a topic is not copied, or not written back. Every node knows it.
    #[serde(default)]
    pub obstacle: Option<String>,
}

impl MirrorStatus {
    /// What is wrong with it, or one line.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut findings = self.of_copy();
        findings.extend(self.of_losses());
        if findings.is_empty() {
            let (name, count) = (&self.name, self.partitions.values().sum::<u64>());
            let lag = self.lag_ms.map(|it| format!(", up to {} behind", span(it)));
            let message = format!("mirror {name} follows {count} partitions");
            findings.push(Finding::ok(CHECK, message + &lag.unwrap_or_default()));
        }
        findings
    }

    fn count(&self, state: &str) -> u64 {
        self.partitions.get(state).copied().unwrap_or(0)
    }

    /// Why it does not keep up.
    fn of_copy(&self) -> Vec<Finding> {
        let (name, lag_ms) = (&self.name, self.lag_ms.unwrap_or(0));
        let (lag, status) = (span(lag_ms), format!("`chronik mirror status {name}`"));
        let mut findings = Vec::new();
        if let count @ 1.. = self.count("stopped").saturating_add(self.count("diverged")) {
            findings.push(Finding::problem(
                CHECK,
                format!("mirror {name} has stopped copying {count} partitions"),
                format!("Run {status}, which says why, and names the command that leads out."),
            ));
        }
        if let (count @ 1.., LONG_WAIT_MS..) = (self.count("waiting"), lag_ms) {
            findings.push(Finding::problem(
                CHECK,
                format!("mirror {name} can not copy {count} partitions, and is {lag} behind"),
                format!("Run {status}, which says what it waits for. If the source is lost for good, `chronik mirror failover {name} --accept-data-loss` opens the topics here."),
            ));
        }
        if self.count("paused") > 0 {
            findings.push(Finding::warning(
                CHECK,
                format!("mirror {name} is paused, and {lag} behind"),
                format!("Run `chronik mirror resume {name}`."),
            ));
        }
        // Each of those explains a lag, and holds the offsets back.
        if findings.is_empty() {
            let old_ms = self.offsets_age_ms.filter(|it| *it >= OLD_OFFSETS_MS);
            if lag_ms >= BEHIND_MS {
                findings.push(Finding::warning(
                    CHECK,
                    format!("mirror {name} is {lag} behind, by {} offsets", self.lag_offsets),
                    format!("A first copy catches up: watch it with {status}. Otherwise check the source, the network and the mirror's --rate."),
                ));
            } else if let Some(age) = old_ms.map(span) {
                findings.push(Finding::warning(
                    CHECK,
                    format!("mirror {name} has offsets of groups that are {age} old, so consumers would read that much again here"),
                    format!("Run {status}, which says what holds them back."),
                ));
            }
        }
        findings.extend(self.obstacle.iter().map(|why| {
            let advice = format!("Remove the cause. {status} lists all that is in the way.");
            Finding::warning(CHECK, format!("mirror {name}: {why}"), advice)
        }));
        findings
    }

    /// Records that one side lacks, or soon may.
    fn of_losses(&self) -> impl Iterator<Item = Finding> {
        let all = [
            (
                self.count("orphaned"),
                "partitions are not copied any more, because the source has deleted their topics or created them again",
                "Save what you need of these topics, and delete them here.",
            ),
            (
                self.partitions_at_risk,
                "partitions lag by more than half of retention.ms",
                "Raise retention.ms at the source, or the mirror's --rate.",
            ),
            (
                self.missed_offsets,
                "offsets were deleted at the source before they were copied",
                "Raise retention.ms at the source. Only a backup may still have them.",
            ),
            (
                self.aside_records,
                "records that the source has lost are quarantined",
                "Read them in TOPIC.aside, and produce again those that you need.",
            ),
            (
                self.late_records,
                "records reached the source after the promotion",
                "Move the producers that still write there, and read the records in TOPIC.aside.",
            ),
        ];
        let name = &self.name;
        let found = all.into_iter().filter(|it| it.0 > 0);
        found.map(move |(count, what, advice)| {
            let advice = format!("{advice} `chronik mirror status {name}` names the topics.");
            Finding::warning(CHECK, format!("mirror {name}: {count} {what}"), advice)
        })
    }
}

/// What all nodes say, by name.
pub(crate) fn of(nodes: &[NodeStatus]) -> Vec<MirrorStatus> {
    let mut all = BTreeMap::<&str, MirrorStatus>::new();
    let reports = nodes.iter().filter_map(|it| it.report.as_ref());
    for it in reports.flat_map(|it| &it.mirrors) {
        let sum = all.entry(&it.name).or_default();
        sum.name.clone_from(&it.name);
        for (state, count) in &it.partitions {
            let total = sum.partitions.entry(state.clone()).or_default();
            *total = total.saturating_add(*count);
        }
        sum.lag_offsets = sum.lag_offsets.saturating_add(it.lag_offsets);
        sum.lag_ms = sum.lag_ms.max(it.lag_ms);
        sum.offsets_age_ms = sum.offsets_age_ms.max(it.offsets_age_ms);
        sum.partitions_at_risk = sum.partitions_at_risk.saturating_add(it.partitions_at_risk);
        sum.missed_offsets = sum.missed_offsets.saturating_add(it.missed_offsets);
        sum.aside_records = sum.aside_records.saturating_add(it.aside_records);
        sum.late_records = sum.late_records.max(it.late_records);
        sum.obstacle = sum.obstacle.take().or_else(|| it.obstacle.clone());
    }
    all.into_values().collect()
}
