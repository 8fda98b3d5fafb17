//! What the log says about connections to other nodes. An absent node is dialled many times a second, and each reason
//! for its absence is logged once.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::NodeId;
use chronik_node::{Peer, PeerAddress};

/// A connection that stood this long has ended an absence. A node that rejects this one closes sooner.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);
/// Most lines about one absence.
const MAX_LINES: usize = 4;

/// See the module.
#[derive(Debug)]
pub(super) struct Troubles {
    nodes: Vec<Peer>,
    absences: BTreeMap<NodeId, Absence>,
}

#[derive(Debug, Default)]
struct Absence {
    last_reason: String,
    logged: Vec<String>,
}

impl Troubles {
    /// `nodes` are all other nodes.
    pub(super) const fn new(nodes: Vec<Peer>) -> Self {
        Self {
            nodes,
            absences: BTreeMap::new(),
        }
    }

    /// Notes that a connection ended after `stood`, which is zero for a failed connect. Returns the line to log, if the
    /// reason is new. A node that waits for its cluster logs [`Troubles::report`] instead.
    pub(super) fn note(
        &mut self,
        address: &PeerAddress,
        reason: &str,
        stood: Duration,
        is_waiting: bool,
    ) -> Option<String> {
        let mut nodes = self.nodes.iter();
        let node = nodes.find(|node| node.quorum == *address || node.brokers == *address)?;
        let absence = self.absences.entry(node.node_id).or_default();
        reason.clone_into(&mut absence.last_reason);
        let logged = &mut absence.logged;
        if stood >= HEALTHY_AFTER {
            logged.clear();
        }
        if is_waiting || logged.len() >= MAX_LINES || logged.contains(&absence.last_reason) {
            return None;
        }
        logged.push(reason.to_owned());
        let id = node.node_id.0;
        Some(format!("no connection to node {id} at {address}: {reason}"))
    }

    /// Says which nodes this one waits for.
    pub(super) fn report(&self, is_connected: impl Fn(&PeerAddress) -> bool) -> String {
        let missing = self.nodes.iter().filter(|node| !is_connected(&node.quorum));
        let missing: Vec<String> = missing
            .map(|node| {
                let absence = self.absences.get(&node.node_id);
                let reason = absence.map_or("not connected yet", |it| &it.last_reason);
                format!("node {} at {} ({reason})", node.node_id.0, node.quorum)
            })
            .collect();
        if missing.is_empty() {
            return "all nodes are connected, and no controller has registered this one yet. If that lasts, check that the others reach this node at its raft address in [[peers]], and that no other node has the same node_id"
                .to_owned();
        }
        format!(
            "waiting until more than half of the nodes are there: {}",
            missing.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_logged_once_per_absence() {
        let at = |port| PeerAddress {
            host: "n2".to_owned(),
            port,
        };
        let mut troubles = Troubles::new(vec![Peer {
            node_id: NodeId(2),
            brokers: at(9291),
            quorum: at(5001),
        }]);
        let mut is_logged = |reason, stood_s, is_waiting| {
            let stood = Duration::from_secs(stood_s);
            troubles
                .note(&at(5001), reason, stood, is_waiting)
                .is_some()
        };
        assert!(!is_logged("refused", 0, true));
        assert!(is_logged("refused", 0, false));
        assert!(is_logged("closed", 1, false));
        assert!(!is_logged("refused", 0, false));
        assert!(!is_logged("closed", 1, false));
        assert!(is_logged("closed", 60, false));
        assert!(is_logged("refused", 0, false));
    }
}
