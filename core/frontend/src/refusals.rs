//! A leader that has resigned names an heir in Metadata, but only to a connection that it has refused (rule L3).
//!
//! The node can not tell whether it is cut off or the last one alive. A client that it refuses loses nothing by trying the
//! heir. All others still find this node, and read what it has.

use chronik_messages::ConnectionId;
use chronik_model::{Mono, Now, TopicPartition, mutant};

use super::Frontend;

/// How long a refusal counts. A client asks more than once before it is at the heir, and must not be called back.
const REMEMBERED_MS: i64 = 5_000;

/// What one connection was refused of late.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// Sorted. This node led each of them.
    partitions: Vec<TopicPartition>,
    until: Mono,
}

impl Frontend {
    /// A Produce or a Fetch has failed for these partitions. The view that names their heirs may still be on its way.
    #[cold]
    pub(super) fn note_refusals(&mut self, now: Now, id: ConnectionId, failed: &[TopicPartition]) {
        let could_resign = |partition: &TopicPartition| {
            let state = self.view.image.partition(*partition);
            state.is_some_and(|it| it.leader == Some(self.view.node_id) && it.replicas.len() > 1)
        };
        let failed: Vec<_> = failed.iter().copied().filter(could_resign).collect();
        let Some(connection) = self.connection(id).filter(|_| !failed.is_empty()) else {
            return;
        };
        connection.refusals.take_if(|it| it.until <= now.mono);
        let refusals = connection.refusals.get_or_insert_default();
        refusals.until = now.mono.plus_ms(REMEMBERED_MS);
        for partition in failed {
            if let Err(place) = refusals.partitions.binary_search(&partition) {
                refusals.partitions.insert(place, partition);
            }
        }
    }

    /// The partitions whose heirs a connection is told, sorted.
    pub(super) fn refusals(&mut self, now: Now, id: ConnectionId) -> Vec<TopicPartition> {
        if self.view.heirs.is_empty() || mutant!(RefusedClientKept) {
            return Vec::new();
        }
        let refusals = self.connection(id).and_then(|it| it.refusals.as_ref());
        let refusals = refusals.filter(|it| now.mono < it.until);
        refusals.map_or_else(Vec::new, |it| it.partitions.clone())
    }
}
