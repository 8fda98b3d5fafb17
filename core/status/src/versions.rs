//! Which programs the nodes run, and whether an upgrade is left unfinished.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::doctor::Finding;
use crate::status::{ClusterStatus, Node, list};

/// An upgrade may stay open for this long, as its way back.
const WEEK_MS: u64 = 7 * 86_400_000;

/// A program, and the nodes that run it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Build {
    /// Its version.
    pub version: String,
    /// Its commit; `None` for a version without levels.
    pub commit: Option<String>,
    /// The highest level of `chronik.version` that it knows.
    pub highest_level: u8,
    /// By id.
    pub nodes: Vec<Node>,
    /// Of the oldest of these processes.
    pub uptime_ms: u64,
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.version)?;
        if let Some(commit) = &self.commit {
            write!(f, " {commit}")?;
        }
        let nodes = list(self.nodes.iter().copied());
        write!(
            f,
            " (knows feature version {}) on node {nodes}",
            self.highest_level
        )
    }
}

impl ClusterStatus {
    /// What the nodes run that have answered, the lowest level first.
    #[must_use]
    pub fn builds(&self) -> Vec<Build> {
        let mut builds = BTreeMap::new();
        for node in &self.nodes {
            let Some(report) = &node.report else { continue };
            let key = (report.highest_level, &report.version, &report.commit);
            let build = builds.entry(key).or_insert_with(|| Build {
                version: report.version.clone(),
                commit: report.commit.clone(),
                highest_level: report.highest_level,
                nodes: Vec::new(),
                uptime_ms: 0,
            });
            build.nodes.push(node.id);
            build.uptime_ms = build.uptime_ms.max(report.uptime_ms);
        }
        builds.into_values().collect()
    }

    /// The level and the builds in one line; `None` if the answering node knows no levels, and drops what others say of them.
    #[must_use]
    pub fn versions(&self) -> Option<String> {
        let builds: Vec<String> = self.builds().iter().map(Build::to_string).collect();
        Some(format!(
            "chronik.version is {}; running: {}",
            self.level?,
            builds.join("; ")
        ))
    }
}

/// No time of an upgrade is stored. The age of the processes says how long a state has lasted at least.
pub(crate) fn finding(status: &ClusterStatus) -> Option<Finding> {
    let (finding, builds) = (Finding::ok("version", status.versions()?), status.builds());
    let is_old = builds.iter().all(|it| it.uptime_ms >= WEEK_MS);
    Some(match builds.as_slice() {
        [only] => finding.warn_if(
            is_old && Some(only.highest_level) > status.level,
            "The upgrade has been open for a week. If you will not go back, run `cluster upgrade --finalize`.",
        ),
        mixed => finding.warn_if(
            is_old && !mixed.is_empty(),
            "Versions have been mixed for a week: finish the upgrade, or go back.",
        ),
    })
}
