//! Metadata and FindCoordinator requests wait while another broker may just have died.
//!
//! A client asks for Metadata within a millisecond of losing its connection, and the election takes some tens. When
//! librdkafka is told the dead leader once more, it asks again only up to a second later. So the request waits until the
//! broker is fenced, as a barrier of its connection.

use std::collections::BTreeMap;

use chronik_messages::{ClusterView, ConnectionId};
use chronik_model::{BrokerEpoch, Mono, NodeId, Now};

/// Longest wait: the broker may be alive, or there may be no controller to fence it.
const HOLD_MS: i64 = 500;

/// Brokers that may have died, and the connections that wait to learn whether they have.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    /// With the epoch in which each was live.
    brokers: BTreeMap<NodeId, BrokerEpoch>,
    /// The end of the wait, which counts from the first suspect. `None` without one.
    until: Option<Mono>,
    /// Connections whose backlog begins with such a request.
    held: Vec<ConnectionId>,
}

impl Suspects {
    #[inline]
    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.until
    }

    /// This node has lost its link to another.
    pub(crate) fn add(&mut self, now: Now, view: &ClusterView, node_id: NodeId) {
        assert_ne!(node_id, view.node_id, "a node has no link to itself");
        if let Some(epoch) = view.image.live_epoch(node_id) {
            self.until.get_or_insert_with(|| now.mono.plus_ms(HOLD_MS));
            self.brokers.insert(node_id, epoch);
        }
    }

    /// Lets a connection wait if a broker is suspected. Returns whether it did.
    pub(super) fn hold(&mut self, id: ConnectionId) -> bool {
        self.held.extend(self.until.map(|_| id));
        self.until.is_some()
    }

    /// The connections that have waited, once every suspect is fenced or has registered anew, or the time is up.
    pub(crate) fn take_settled(
        &mut self,
        now: Now,
        view: &ClusterView,
    ) -> Option<Vec<ConnectionId>> {
        let is_settled = self.until? <= now.mono
            || (self.brokers.iter()).all(|(id, epoch)| view.image.live_epoch(*id) != Some(*epoch));
        is_settled.then(|| std::mem::take(self).held)
    }
}
