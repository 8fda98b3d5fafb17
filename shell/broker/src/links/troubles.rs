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

/// The failures of connections to other nodes that the log has told of.
#[derive(Debug)]
pub(super) struct Troubles {
    nodes: Vec<Peer>,
    /// The reasons that were logged of each node's absence.
    absences: BTreeMap<NodeId, Vec<String>>,
    last_reasons: BTreeMap<PeerAddress, String>,
}

impl Troubles {
    /// `nodes` are all other nodes.
    pub(super) const fn new(nodes: Vec<Peer>) -> Self {
        Self {
            nodes,
            absences: BTreeMap::new(),
            last_reasons: BTreeMap::new(),
        }
    }

    /// The other nodes have changed.
    pub(super) fn follow(&mut self, nodes: &[Peer]) {
        nodes.clone_into(&mut self.nodes);
        self.absences
            .retain(|id, _| nodes.iter().any(|node| node.node_id == *id));
        self.last_reasons.clear();
    }

    /// What became of the last connection to an address.
    pub(super) fn last_reason(&self, address: &PeerAddress) -> String {
        self.last_reasons
            .get(address)
            .map_or("not connected yet", String::as_str)
            .to_owned()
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
        self.last_reasons.insert(address.clone(), reason.to_owned());
        let mut nodes = self.nodes.iter();
        let node =
            nodes.find(|node| node.quorum == *address || node.brokers.as_ref() == Some(address))?;
        let logged = self.absences.entry(node.node_id).or_default();
        if stood >= HEALTHY_AFTER {
            logged.clear();
        }
        if is_waiting || logged.len() >= MAX_LINES || logged.iter().any(|it| it == reason) {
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
                let reason = self.last_reason(&node.quorum);
                format!("node {} at {} ({reason})", node.node_id.0, node.quorum)
            })
            .collect();
        if missing.is_empty() {
            return "all nodes are connected, and no controller has registered this one yet. If that lasts, check that the others reach this node at its raft address in [[peers]], and that no other node has the same node_id. If most voters have lost their disks, see `cluster recover --help`"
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
            brokers: Some(at(9291)),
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
