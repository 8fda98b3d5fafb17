//! What teams have on a shard, and what they may add there.
//!
//! The host counts what all nodes have, and gives each shard all that is left of a limit. The shard takes from that what it
//! adds until the next count. So it refuses nobody below a limit, and several shards together can exceed one.

use chronik_model::TopicPartition;
use chronik_model::config::Allowances;

use crate::Shard;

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

    /// Replaces what teams may add.
    pub fn set_allowances(&mut self, allowances: Allowances) {
        self.replicas.allowances = allowances;
    }
}
