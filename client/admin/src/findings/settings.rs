//! What `doctor` finds of settings that take a promise away. Each broker has a file of its own, so each is asked.

use std::collections::BTreeMap;

use chronik_client::Client;
use chronik_model::NodeId;
use chronik_status::config::Caution;
use chronik_status::{ClusterStatus, Finding};

use crate::configs;

const CHECK: &str = "settings";

pub(super) fn examine(status: Option<&ClusterStatus>, client: &mut Client) -> Vec<Finding> {
    let (mut found, mut answers) = (BTreeMap::<Caution, Vec<String>>::new(), 0);
    // Other checks tell of a node that does not answer.
    let nodes = status.into_iter().flat_map(|it| &it.nodes);
    for node in nodes.filter(|it| it.report.is_some()) {
        let Some(cautions) = configs::cautions(client, NodeId(node.id)) else {
            continue;
        };
        answers += 1;
        for caution in cautions {
            found.entry(caution).or_default().push(node.id.to_string());
        }
    }
    if found.is_empty() && answers > 0 {
        let message = "no setting puts acknowledged records at risk";
        return vec![Finding::ok(CHECK, message)];
    }
    let finding = |(Caution { message, advice }, nodes): (Caution, Vec<String>)| {
        let place = match nodes.as_slice() {
            all if all.len() == answers => String::new(),
            [one] => format!("node {one}: "),
            some => format!("nodes {}: ", some.join(", ")),
        };
        Finding::warning(CHECK, format!("{place}{message}"), advice)
    };
    found.into_iter().map(finding).collect()
}
