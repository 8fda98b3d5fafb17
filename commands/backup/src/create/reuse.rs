//! Whether the stored files of a partition may go into the next snapshot.

use crate::data_file::FILE_BYTES;
use crate::snapshot::{Partition, Topic};

/// Kafka's default `delete.retention.ms`.
const TOMBSTONES_MS: i64 = 86_400_000;

pub(super) fn is_compacted(topic: &Topic) -> bool {
    topic
        .effective("cleanup.policy")
        .is_some_and(|it| it.contains("compact"))
}

/// Whether a compacted partition is copied from its start again at `now_ms`.
///
/// A tombstone may have come and gone since it was last read, and a restore would bring the deleted key back. And stored
/// files keep what compaction has removed, so they would grow for ever.
pub(super) fn is_outdated(topic: &Topic, stored: &Partition, now_ms: i64) -> bool {
    let tombstones_ms = topic
        .effective("delete.retention.ms")
        .and_then(|it| it.parse().ok());
    let is_old = now_ms.saturating_sub(stored.read_ms) >= tombstones_ms.unwrap_or(TOMBSTONES_MS);
    let has_doubled = stored.bytes()
        > stored
            .full_copy_bytes
            .saturating_mul(2)
            .max(FILE_BYTES as u64);
    is_compacted(topic) && (is_old || has_doubled)
}
