//! How far retention and compaction wait for a table, or another reader with a hold (rule J30).
//!
//! ```text
//!  log start      hold                                               log end
//!     |-- taken ----|-- taken, but for tombstones --|-- left alone --|
//!                                                   |<- hold.bytes ->|
//! ```

use chronik_model::{Offset, mutant};
use chronik_storage::LogSlot;
use chronik_storage::compaction::Committed;
use chronik_storage::log::PartitionLog;

use crate::replicas::Replicas;

/// Where retention ends on the disk, if a hold says so. A disk that refuses records waits for nobody.
pub(crate) fn retention_end(replicas: &Replicas, slot: LogSlot, wall_ms: i64) -> Option<Offset> {
    let log = replicas.held_log(slot);
    let hold = &replicas
        .try_view()?
        .topic_config(log.partition.topic_id)
        .hold;
    let start = hold.start(log.partition.partition, wall_ms)?;
    let waits = !replicas.store.is_short_of_space() && !mutant!(RetentionIgnoresHold);
    waits.then(|| start.max(start_of_newest(log, hold.bytes)))
}

/// The part of `committed` that compaction may take on the disk.
pub(crate) fn to_compact(
    replicas: &Replicas,
    log: &PartitionLog,
    committed: Committed,
    wall_ms: i64,
) -> Committed {
    let hold = &replicas.view().topic_config(log.partition.topic_id).hold;
    let start = hold.start(log.partition.partition, wall_ms);
    let Some(start) = start.filter(|_| !mutant!(CompactionIgnoresHold)) else {
        return committed;
    };
    let end = start.max(start_of_newest(log, hold.bytes));
    Committed {
        end: committed.end.min(end),
        // The reader would keep a key for good if it missed its tombstone, as a replica would.
        is_on_all_replicas: committed.is_on_all_replicas && end <= start.max(log.local_start),
        ..committed
    }
}

/// Where retention and compaction end in the bucket. Only the `waiting_bytes` that it lacks have to stay on the disk.
pub(crate) fn bucket_end(
    replicas: &Replicas,
    log: &PartitionLog,
    waiting_bytes: u64,
    wall_ms: i64,
) -> Option<Offset> {
    let hold = &replicas.view().topic_config(log.partition.topic_id).hold;
    let has_room = waiting_bytes <= hold.bytes && !replicas.store.is_short_of_space();
    let start = hold.start(log.partition.partition, wall_ms);
    start.filter(|_| has_room && !mutant!(BucketIgnoresHold))
}

/// Where the fewest of the newest segments begin that have so many bytes.
fn start_of_newest(log: &PartitionLog, bytes: u64) -> Offset {
    let mut sum = 0;
    let oldest = log.segments.iter().rev().find(|it| {
        sum += it.bytes;
        sum >= bytes
    });
    oldest.map_or(log.local_start, |it| it.base_offset.max(log.local_start))
}
