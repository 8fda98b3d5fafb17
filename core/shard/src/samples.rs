//! The sizes and counters of the partitions that a shard leads, which the host collects for the controller.

use chronik_model::TopicPartition;
use chronik_model::load::PartitionSample;

use crate::Shard;

/// So many replicas take about a tenth of a millisecond.
const REPLICAS_PER_STEP: usize = 256;

impl Shard {
    /// Looks at the next replicas behind `after`. Returns the last of them; `None` at the end.
    pub fn add_samples(
        &self,
        after: Option<TopicPartition>,
        samples: &mut Vec<PartitionSample>,
    ) -> Option<TopicPartition> {
        let mut last = None;
        for (partition, slot) in self.replicas.held_after(after).take(REPLICAS_PER_STEP) {
            last = Some(partition);
            samples.extend(self.replicas.partition_of(slot).map(|led| PartitionSample {
                partition,
                leader_epoch: led.replica.leader_epoch(),
                bytes: self.replicas.held_log(slot).local_bytes(),
                bytes_in: led.traffic.bytes_in,
                bytes_out: led.traffic.bytes_out,
            }));
        }
        last
    }
}
