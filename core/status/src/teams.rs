//! What teams use: the part of each node, its sum for the limits, and what the status and `doctor` say of it.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::config::{Allowance, Allowances, Team, TeamLimit, Teams};
use chronik_model::words::size;
use chronik_model::{IntoBTree, Mono};
use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{ClusterStatus, Node, NodeStatus};

const CHECK: &str = "teams";
/// The first byte of a [`TeamNote`]. It tells these notes from others.
const NOTE_MARK: u8 = b'T';
/// How long [`TeamTally::allowances`] waits for all nodes to count by the same metadata.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between two counts, all shards together take one part in so many of a limit.
const BURST_SHARE: u64 = 32;

/// What `team list` gets.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TeamList {
    /// Without Describe on the cluster, only those of the caller.
    pub teams: Vec<TeamStatus>,
    /// A node has not answered.
    pub is_partial: bool,
}

/// One team in the status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamStatus {
    /// Its name.
    pub name: String,
    /// Begins the names of its topics and groups.
    pub prefix: String,
    /// Its principals.
    pub users: Vec<String>,
    /// Of its topics.
    pub partitions: TeamUse,
    /// Of all replicas on the disks.
    pub bytes: TeamUse,
    /// Of any protocol.
    pub groups: TeamUse,
    /// To the node that has the most of them.
    pub connections: TeamUse,
    /// The first topics that break a bound, each with that bound.
    pub outside_bounds: Vec<String>,
}

/// How much of something a team has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamUse {
    /// On the nodes that have answered.
    pub used: u64,
    /// `None` for no limit.
    pub limit: Option<u64>,
}

/// What a team has on one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamShare {
    /// The logs that the node leads, each times its replication factor. So a move adds nothing.
    pub bytes: u64,
    /// The groups that it coordinates.
    pub groups: u64,
    /// Those of the team's users.
    pub connections: u64,
}

/// The shares of one node, by the names of the teams.
pub type TeamShares = BTreeMap<String, TeamShare>;

/// What a node has counted, for the others. A note may be lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamNote {
    /// The offset of the metadata by which it has counted.
    pub offset: i64,
    /// What it has found.
    pub shares: TeamShares,
}

/// The last notes of all nodes.
#[derive(Debug, Default)]
pub struct TeamTally {
    notes: BTreeMap<Node, TeamNote>,
    /// When exact allowances were last given.
    given_at: Option<Mono>,
}

impl TeamList {
    /// The value of [`STATUS_TAG`](crate::STATUS_TAG) that asks for it.
    pub const QUESTION: &[u8] = b"teams";
}

impl TeamStatus {
    /// A team that has so many partitions, before the nodes are asked for the rest.
    #[must_use]
    pub fn of(team: &Team, partitions: u64, outside_bounds: Vec<String>) -> Self {
        let of = |limit, used| TeamUse {
            used,
            limit: team.limit(limit),
        };
        Self {
            name: team.name.clone(),
            prefix: team.prefix().to_owned(),
            users: team.users().map(str::to_owned).collect(),
            partitions: of(TeamLimit::Partitions, partitions),
            bytes: of(TeamLimit::Bytes, 0),
            groups: of(TeamLimit::Groups, 0),
            connections: of(TeamLimit::Connections, 0),
            outside_bounds,
        }
    }

    /// One of its four fields of that type.
    #[must_use]
    pub const fn use_of(&self, limit: TeamLimit) -> TeamUse {
        match limit {
            TeamLimit::Partitions => self.partitions,
            TeamLimit::Bytes => self.bytes,
            TeamLimit::Groups => self.groups,
            TeamLimit::Connections => self.connections,
        }
    }

    /// For people: `3 of 10`, or `3` without a limit.
    #[must_use]
    pub fn words(&self, limit: TeamLimit) -> String {
        let spell = |number: u64| match limit == TeamLimit::Bytes {
            true => size(number),
            false => number.to_string(),
        };
        let TeamUse { used, limit } = self.use_of(limit);
        limit.map_or_else(
            || spell(used),
            |it| format!("{} of {}", spell(used), spell(it)),
        )
    }

    /// A warning from nine tenths of the limit on. It is no problem of the cluster.
    fn finding(&self, kind: TeamLimit) -> Option<Finding> {
        let TeamUse { used, limit } = self.use_of(kind);
        let limit = limit.filter(|it| used > 0 && used >= it - it / 10)?;
        let (what, refused, remedy) = match kind {
            TeamLimit::Partitions => (" partitions", "new partitions", "delete topics"),
            TeamLimit::Bytes => (
                "",
                "records",
                "delete records or topics, or lower their retention",
            ),
            TeamLimit::Groups => (" groups", "new groups", "delete unused groups"),
            TeamLimit::Connections => {
                (" connections to a node", "new connections", "close clients")
            }
        };
        let (name, words) = (&self.name, self.words(kind));
        let when = if used >= limit {
            ", so"
        } else {
            "; at the limit,"
        };
        Some(Finding::warning(
            CHECK,
            format!("team {name} has {words}{what}{when} its {refused} are refused"),
            format!("Have the team {remedy}. Or raise its limit, with `chronik apply`."),
        ))
    }
}

impl TeamNote {
    /// The note as bytes.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("all keys are strings");
        [&[NOTE_MARK], &*json].concat()
    }

    /// `None` for a note of another kind, and for one that is damaged.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes.strip_prefix(&[NOTE_MARK])?).ok()
    }
}

impl TeamTally {
    /// Takes the note of a node, also of this one.
    pub fn hear(&mut self, from: Node, note: TeamNote) {
        self.notes.insert(from, note);
    }

    /// What a node has said last.
    #[must_use]
    pub fn shares_of(&self, node: Node) -> TeamShares {
        let note = self.notes.get(&node);
        note.map(|it| it.shares.clone()).unwrap_or_default()
    }

    /// What is left of the limits for each of the cluster's `shards`, by the notes of the nodes that are live, and whether that
    /// is exact. It is not for a while if these have counted by different metadata: a partition whose leader has changed could
    /// count twice.
    pub fn allowances(
        &mut self,
        now: Mono,
        teams: &Teams,
        shards: u64,
        is_live: impl Fn(Node) -> bool,
    ) -> (Allowances, bool) {
        let live = self.notes.iter().filter(|it| is_live(*it.0));
        let notes = Vec::from_iter(live.map(|it| it.1));
        let is_settled = notes
            .array_windows()
            .all(|[one, next]| one.offset == next.offset);
        let is_exact = is_settled || self.given_at.is_none_or(|at| now >= at + PATIENCE);
        if is_exact {
            self.given_at = Some(now);
        }
        let allowance = |team: &Team| {
            let left = |limit, part: fn(&TeamShare) -> u64| {
                let shares = notes.iter().filter_map(|it| it.shares.get(&team.name));
                Some(
                    shares
                        .map(part)
                        .fold(team.limit(limit)?, u64::saturating_sub),
                )
            };
            let bytes = left(TeamLimit::Bytes, |it| it.bytes);
            let groups = left(TeamLimit::Groups, |it| it.groups);
            let burst = |limit| team.limit(limit).unwrap_or(u64::MAX) / BURST_SHARE / shards + 1;
            let allowance = Allowance {
                bytes: bytes.unwrap_or(u64::MAX),
                burst_bytes: burst(TeamLimit::Bytes),
                groups: groups.unwrap_or(u64::MAX),
                burst_groups: burst(TeamLimit::Groups),
            };
            bytes
                .or(groups)
                .map(|_| (team.prefix().to_owned(), allowance))
        };
        let all = teams.iter().filter_map(allowance);
        (Allowances(all.into_btree()), is_exact)
    }
}

/// The teams of the metadata, with what the nodes report of them.
pub(crate) fn of(teams: &[TeamStatus], nodes: &[NodeStatus]) -> Vec<TeamStatus> {
    let mut teams = teams.to_vec();
    let reports = nodes.iter().filter_map(|it| it.report.as_ref());
    for team in &mut teams {
        for share in reports.clone().filter_map(|it| it.teams.get(&team.name)) {
            team.bytes.used = team.bytes.used.saturating_add(share.bytes);
            team.groups.used = team.groups.used.saturating_add(share.groups);
            team.connections.used = team.connections.used.max(share.connections);
        }
    }
    teams
}

/// The teams that are near a limit, and the topics that are older than a bound.
pub(crate) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    for team in &status.teams {
        findings.extend(TeamLimit::ALL.into_iter().filter_map(|it| team.finding(it)));
        let advice = "Change the topic, or the team's bounds.";
        let outside = team.outside_bounds.iter();
        findings.extend(outside.map(|it| Finding::warning(CHECK, it, advice)));
    }
    if findings.is_empty() && !status.teams.is_empty() {
        findings.push(Finding::ok(CHECK, "no team is near a limit"));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_changes_its_leader_does_not_count_twice() {
        let (mut teams, mut tally) = (Teams::default(), TeamTally::default());
        teams.set("ads", "prefix", Some("ads."));
        teams.set("ads", "limits.bytes", Some("100"));
        let mut check = |ms, (node, offset, bytes), fenced, expected: Option<u64>| {
            let share = TeamShare {
                bytes,
                ..TeamShare::default()
            };
            let shares = [("ads".to_owned(), share)].into();
            let note = TeamNote { offset, shares }.to_bytes();
            tally.hear(node, TeamNote::from_bytes(&note).unwrap());
            let (given, is_exact) =
                tally.allowances(Mono(0).plus_ms(ms), &teams, 1, |it| it != fenced);
            assert_eq!(is_exact.then(|| given.0["ads."].bytes), expected, "at {ms}");
        };
        check(0, (1, 7, 60), 0, Some(40));
        check(200, (2, 8, 60), 0, None);
        check(400, (1, 8, 0), 0, Some(40));
        // Node 2 dies, and node 1 leads again.
        check(600, (1, 9, 60), 2, Some(40));
        // Metadata that changes all the time does not suspend the limit.
        check(800, (2, 10, 50), 0, None);
        check(1_600, (2, 11, 50), 0, Some(0));
    }
}
