//! What teams have on a shard, and what they may add there.
//!
//! The host counts what all nodes have, and tells each shard what is left of a limit. The shard takes from that what it adds
//! until the next count, so it refuses nobody below a limit. It may take only a small part, as other shards do
//! the same. Further batches and new groups wait for the next count.

use chronik_messages::{PartitionOp, ShardRequest};
use chronik_model::config::Allowances;
use chronik_model::{Now, TopicPartition};

use crate::{Shard, ShardOutputs};

/// Requests whose teams have used their parts.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// In the order in which they came.
    requests: Vec<ShardRequest>,
    /// There are new allowances, so they come before any other request.
    is_due: bool,
}

impl Shard {
    /// The size of a log that this node leads; 0 for any other.
    #[must_use]
    pub fn led_bytes(&self, partition: TopicPartition) -> u64 {
        let slot = self.replicas.led_slot(partition);
        let segments = slot
            .into_iter()
            .flat_map(|it| self.replicas.held_log(it).segments.iter());
        segments.map(|it| it.bytes).sum()
    }

    /// Replaces what teams may add. A count that is not `is_exact` only renews their parts. Returns whether a team had used
    /// half of its part: the caller then steps the shard with requests, if only with none.
    pub fn set_allowances(&mut self, new: &Allowances, is_exact: bool) -> bool {
        let mut is_busy = !self.waiting.requests.is_empty();
        self.waiting.is_due = is_busy;
        for (prefix, old) in &mut self.replicas.allowances.0 {
            if let Some(new) = new.0.get(prefix) {
                is_busy |= old.bytes > 0 && old.burst_bytes < new.burst_bytes / 2;
                is_busy |= old.groups > 0 && old.burst_groups < new.burst_groups / 2;
                old.burst_bytes = new.burst_bytes.min(new.bytes);
                old.burst_groups = new.burst_groups.min(new.groups);
            }
        }
        if is_exact {
            self.replicas.allowances.clone_from(new);
        }
        is_busy
    }

    /// Takes requests of a frontend, after those that have waited.
    #[inline]
    pub(crate) fn take_requests(
        &mut self,
        now: Now,
        requests: Vec<ShardRequest>,
        out: &mut ShardOutputs,
    ) {
        if std::mem::take(&mut self.waiting.is_due) {
            let waiting = std::mem::take(&mut self.waiting.requests);
            self.take_requests(now, waiting, out);
        }
        self.replicas.begin_requests();
        for request in requests {
            if !self.replicas.allowances.0.is_empty() && self.must_wait(&request) {
                self.waiting.requests.push(request);
            } else {
                self.request(now, request, out);
            }
        }
    }

    /// Bytes in flight wait with their batches, so that their connections are not read meanwhile. All requests for a new
    /// group wait, so that none overtakes the one that creates it.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others bring no records and no group"
    )]
    fn must_wait(&mut self, request: &ShardRequest) -> bool {
        let partition = match request {
            ShardRequest::Produce(part) => part.partition,
            ShardRequest::InFlight(partition, _)
            | ShardRequest::Partition {
                partition,
                op: PartitionOp::Restore(_),
                ..
            } => *partition,
            ShardRequest::Group {
                partition, request, ..
            } => {
                return request.group_id().is_some_and(|id| {
                    let left = self.replicas.allowances.of(id);
                    left.is_some_and(|it| it.burst_groups == 0 && it.groups > 0)
                        && self.lacks_group(*partition, id)
                });
            }
            _ => return false,
        };
        let left = self.replicas.allowance_of(partition);
        left.is_some_and(|(it, _)| it.burst_bytes == 0 && it.bytes > 0)
    }
}
