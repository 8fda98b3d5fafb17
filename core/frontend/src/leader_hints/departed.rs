//! A broker that was just fenced stays in the Metadata answers of open connections for a moment.
//!
//! When one answer both moves a leader and drops the old leader from the list of brokers, librdkafka forgets the new leader
//! with the old broker, and asks again only up to a second later. A client that connects later sees live brokers only.

use std::sync::Arc;

use chronik_controller::Cause;
use chronik_messages::ClusterView;
use chronik_model::{Mono, NodeId, Now};

use super::LeaderHints;
use crate::Connections;

/// librdkafka looks for lost leaders once a second.
const LISTED_MS: i64 = 1_500;
/// A broker that stops is to be gone from the list while it still answers (`farewell.rs`).
const LISTED_IN_STOP_MS: i64 = 500;

/// The brokers that one view has fenced.
#[derive(Debug)]
pub(super) struct DepartedBrokers {
    brokers: Vec<NodeId>,
    until: Mono,
}

impl LeaderHints {
    /// The fenced brokers that the connection is still told of.
    pub(crate) fn departed(&self, now: Now) -> &[NodeId] {
        let listed = self.departed.as_ref().filter(|it| now.mono < it.until);
        listed.map_or(&[], |it| &it.brokers)
    }
}

/// Compares the next view with the current one.
pub(crate) fn note_departed(
    now: Now,
    view: &ClusterView,
    next: &ClusterView,
    connections: &mut Connections,
) {
    let live = view.image.live_brokers().map(|broker| broker.node_id);
    let brokers: Vec<NodeId> = live
        .filter(|id| next.image.live_epoch(*id).is_none())
        .collect();
    if !brokers.is_empty() {
        let mut causes = brokers
            .iter()
            .filter_map(|id| next.image.broker(*id)?.fenced);
        let is_stop = causes.all(|cause| cause == Cause::Shutdown);
        let until = now.mono.plus_ms(if is_stop {
            LISTED_IN_STOP_MS
        } else {
            LISTED_MS
        });
        let departed = Arc::new(DepartedBrokers { brokers, until });
        for connection in connections.iter_mut() {
            connection.hints.departed = Some(Arc::clone(&departed));
        }
    }
}
