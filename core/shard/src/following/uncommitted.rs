//! How long a follower lets its leader keep a Fetch.
//!
//! A leader answers at once only with records. The high watermark that covers them comes with the next answer, and the
//! follower's consumers wait for it. So the follower asks for a short wait while it has uncommitted records. Under load
//! the next records come sooner than that, and there is no message more.

use std::collections::BTreeSet;

use chronik_model::{Offset, TopicPartition};
use chronik_protocol::fetch::replica::{MAX_WAIT_MS, ReplicaRecords};

/// The first wait behind new records. It doubles while the high watermark stands still.
const FIRST_WAIT_MS: i32 = 10;

/// The partitions of one leader whose copies end behind the high watermark.
#[derive(Debug, Default)]
pub(super) struct Uncommitted {
    partitions: BTreeSet<TopicPartition>,
    wait_ms: i32,
}

impl Uncommitted {
    /// An answer is taken, and the copy ends at `log_end`.
    pub(super) fn note(&mut self, found: &ReplicaRecords, log_end: Offset) {
        if found.high_watermark >= log_end {
            self.partitions.remove(&found.partition);
        } else if !found.records.is_empty() {
            self.partitions.insert(found.partition);
            self.wait_ms = FIRST_WAIT_MS;
        }
    }

    /// The wait of a Fetch that leaves now.
    pub(super) fn next_wait_ms(&mut self) -> i32 {
        let wait_ms = self.wait_ms;
        if self.partitions.is_empty() || wait_ms >= MAX_WAIT_MS {
            self.partitions.clear();
            return MAX_WAIT_MS;
        }
        self.wait_ms *= 2;
        wait_ms
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn waits_are_short_until_the_records_are_committed_or_the_leader_is_stuck() {
        let found = |high_watermark, records: &'static str| ReplicaRecords {
            partition: TopicPartition {
                topic_id: TopicId::ZERO,
                partition: PartitionIndex(0),
            },
            error_code: 0,
            high_watermark: Offset(high_watermark),
            log_start: Offset::ZERO,
            diverging: None,
            records: records.into(),
        };
        let mut uncommitted = Uncommitted::default();
        let mut wait_after = |found| {
            uncommitted.note(&found, Offset(2));
            uncommitted.next_wait_ms()
        };
        assert_eq!(wait_after(found(0, "batch")), 10);
        assert_eq!(wait_after(found(2, "")), 500);
        assert_eq!(wait_after(found(0, "batch")), 10);
        assert_eq!(
            [1; 7].map(|end| wait_after(found(end, ""))),
            [20, 40, 80, 160, 320, 500, 500]
        );
    }
}
