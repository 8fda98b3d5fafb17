//! Metadata and FindCoordinator requests wait while another broker may just have died.
//!
//! A client asks for Metadata within a millisecond of losing its connection, and the election takes some tens. When
//! librdkafka is told the dead leader once more, it asks again only up to a second later. So the request waits until the
//! broker is fenced, as a barrier of its connection.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_messages::{ClusterView, ConnectionId};
use chronik_model::{BrokerEpoch, Mono, NodeId, Now};

use crate::{Frontend, FrontendOutput};

/// Longest wait: the broker may be alive, or there may be no controller to fence it.
const HOLD_MS: i64 = 500;

/// Brokers that may have died, and the connections that wait to learn whether they have.
#[derive(Debug)]
pub(crate) struct Suspects {
    /// With the epoch in which each was live.
    brokers: BTreeMap<NodeId, BrokerEpoch>,
    pub(crate) until: Mono,
    /// Connections whose backlog begins with such a request.
    held: Vec<ConnectionId>,
}

impl Frontend {
    pub(crate) fn suspect(&mut self, now: Now, node_id: NodeId) {
        assert_ne!(
            node_id, self.env.view.node_id,
            "a node has no link to itself"
        );
        if let Some(epoch) = live_epoch(&self.env.view, node_id) {
            let suspects = self.suspects.get_or_insert_with(|| Suspects {
                brokers: BTreeMap::new(),
                until: now.mono.plus_ms(HOLD_MS),
                held: Vec::new(),
            });
            suspects.brokers.insert(node_id, epoch);
        }
    }

    /// Keeps such a request for later if a broker is suspected. Returns whether it did.
    pub(crate) fn hold_metadata(&mut self, id: ConnectionId, frame: &Bytes) -> bool {
        let Some(suspects) = &mut self.suspects else {
            return false;
        };
        suspects.held.push(id);
        let connection = self.connections.of_request(id);
        connection.hold(frame);
        true
    }

    /// Answers the held requests once every suspect is fenced or has registered anew, or the time is up.
    pub(crate) fn review_suspects(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        let settled = self.suspects.take_if(|suspects| {
            let mut brokers = suspects.brokers.iter();
            suspects.until <= now.mono
                || brokers.all(|(id, epoch)| live_epoch(&self.env.view, *id) != Some(*epoch))
        });
        for id in settled.into_iter().flat_map(|suspects| suspects.held) {
            self.lower_barrier(now, id, out);
        }
    }
}

fn live_epoch(view: &ClusterView, node_id: NodeId) -> Option<BrokerEpoch> {
    let broker = view.image.broker(node_id)?;
    broker.is_live().then_some(broker.epoch)
}
