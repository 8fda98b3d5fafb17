//! What teams use. Every node has the figures of the whole cluster.

use chronik_model::config::TeamLimit;
use chronik_status::{ClusterStatus, TeamUse};

use crate::family::{Family, of_status};
use crate::text::Series;

const LABELS: &[&str] = &["team", "resource"];

pub(super) const TEAMS: &[Family] = &[
    of_status(
        "chronik_team_used",
        "A team's partitions, bytes and groups in the cluster, and its connections to the node that has the most",
        LABELS,
        |s, out| put(s, out, |it| Some(it.used)),
    ),
    of_status(
        "chronik_team_limit",
        "The team's limit of that, if it has one",
        LABELS,
        |s, out| put(s, out, |it| it.limit),
    ),
];

fn put(status: &ClusterStatus, out: &mut Series<'_>, value: fn(TeamUse) -> Option<u64>) {
    for team in &status.teams {
        for limit in TeamLimit::ALL {
            if let Some(value) = value(team.use_of(limit)) {
                out.put(&[team.name.as_str().into(), limit.name().into()], value);
            }
        }
    }
}
