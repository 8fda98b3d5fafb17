//! What a process reports of its disk and its partitions, as the server's thread for that does.

use chronik_model::load::Disk;
use chronik_model::{Mono, TopicPartition};
use chronik_node::{QuorumInput, Shard};

const INTERVAL_MS: i64 = 1_000;
const DISK_BYTES: u64 = 1 << 30;

/// Makes the reports of one process.
#[derive(Debug)]
pub(super) struct LoadWatch {
    /// Only a cluster with more brokers than replicas is told of full disks. The others have no moves, and no checks for them.
    tells_of_space: bool,
    pub(super) is_full: bool,
    due: Mono,
}

impl LoadWatch {
    pub(super) const fn new(tells_of_space: bool) -> Self {
        Self {
            tells_of_space,
            is_full: false,
            due: Mono(0),
        }
    }

    /// The next report, if one is due.
    pub(super) fn look(&mut self, now: Mono, shards: &[Shard]) -> Option<QuorumInput> {
        (self.due <= now).then(|| self.due = now.plus_ms(INTERVAL_MS))?;
        let mut samples = Vec::new();
        for shard in shards {
            let mut after: Option<TopicPartition> = None;
            while let Some(last) = shard.add_samples(after, &mut samples) {
                after = Some(last);
            }
        }
        let room_bytes = match self.is_full && self.tells_of_space {
            true => -1,
            false => (DISK_BYTES / 2).cast_signed(),
        };
        let disk = Disk {
            total_bytes: DISK_BYTES,
            room_bytes,
        };
        Some(QuorumInput::Load(disk, samples))
    }
}
