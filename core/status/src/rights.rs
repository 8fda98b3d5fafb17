//! Whether the nodes accept each other. Each has its own `super.users`, and ACLs count only while there is a quorum.

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;
use crate::status::{ClusterStatus, Node, list};

const CHECK: &str = "peers";
/// A report names at most so many callers, so that its size has a limit.
pub const MOST_CALLERS: usize = 32;

/// What a node with an authorizer says of its quorum listener. It names no super user but itself: the status is public.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RightsReport {
    /// Who it is to other nodes; `None` if it never votes.
    pub principal: Option<String>,
    /// Callers that are no super users, and that only an ACL has let in.
    pub admitted: Vec<String>,
    /// Callers that it has refused a moment ago.
    pub refused: Vec<String>,
}

/// Nodes that vote, or may, although another one lacks them in `super.users`; and callers that are refused now.
#[must_use]
pub fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let reports = status.nodes.iter();
    let reports = reports.filter_map(|it| Some((it.id, it.report.as_ref()?.rights.as_ref()?)));
    let nodes_that = |holds: &dyn Fn(&RightsReport) -> bool| -> Vec<Node> {
        let holding = reports.clone().filter(|it| holds(it.1));
        holding.map(|it| it.0).collect()
    };
    let (mut findings, mut named) = (Vec::new(), Vec::new());
    for (id, report) in reports.clone() {
        let Some(own) = &report.principal else {
            continue;
        };
        let lacking = nodes_that(&|it| it.admitted.contains(own) || it.refused.contains(own));
        if lacking.is_empty() {
            continue;
        }
        named.push(own);
        let votes = status.quorum.voters.iter().any(|it| it.id == id);
        let message = format!(
            "node {id} {}, but super.users of node {} lacks {own}: after a restart it is refused there until there is a quorum without it",
            if votes { "votes" } else { "may get a vote" },
            list(lacking)
        );
        findings.push(Finding::problem(CHECK, message, advice(own)).softened_unless(votes));
    }
    for caller in reports.clone().flat_map(|it| &it.1.refused) {
        if !named.contains(&caller) {
            named.push(caller);
            let refusing = list(nodes_that(&|it| it.refused.contains(caller)));
            let message = format!("{caller} is refused at the raft address of node {refusing}");
            let advice = format!("Is it a node? {}", advice(caller));
            // In a healthy cluster, no member is missed.
            let finding = Finding::problem(CHECK, message, advice);
            findings.push(finding.softened_unless(!status.healed.ok));
        }
    }
    findings
}

fn advice(principal: &str) -> String {
    format!("Add {principal} to super.users on every node, and restart them one at a time.")
}
