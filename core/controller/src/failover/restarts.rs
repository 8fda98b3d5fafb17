//! Which brokers have just come back (rule E3).
//!
//! A client that could not reach a broker waits longer and longer before it tries again. If such a broker becomes leader, the
//! client's records wait for the end of that back-off.
//!
//! Every node notes restarts, because the controller may be the next to fail. A node that catches up takes old restarts for
//! new ones, but knows their order.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::{BrokerEpoch, Mono, NodeId, mutant};

use crate::image::MetadataImage;

/// librdkafka's `reconnect.backoff.max.ms`. Java's is shorter.
const LONGEST_BACKOFF: Duration = Duration::from_secs(10);

/// The epoch of each broker that has restarted, and when this node learned of it.
#[derive(Debug, Default)]
pub(crate) struct Restarts(BTreeMap<NodeId, (BrokerEpoch, Mono)>);

impl Restarts {
    /// The committed image has changed.
    pub(crate) fn note(&mut self, now: Mono, before: &MetadataImage, after: &MetadataImage) {
        self.0.retain(|node_id, _| after.broker(*node_id).is_some());
        for broker in after.brokers() {
            let former = before.broker(broker.node_id);
            if former.is_some_and(|former| former.epoch != broker.epoch) {
                self.0.insert(broker.node_id, (broker.epoch, now));
            }
        }
    }

    /// The epoch of a broker from which clients may still back off. The higher it is, the later the broker came back.
    pub(super) fn recent(&self, now: Mono, node_id: NodeId) -> Option<BrokerEpoch> {
        let (epoch, since) = *self.0.get(&node_id)?;
        (now.since(since) < LONGEST_BACKOFF && !mutant!(RestartedBrokerLeads)).then_some(epoch)
    }
}
