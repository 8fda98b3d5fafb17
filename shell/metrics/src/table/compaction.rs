//! The work of compaction.

use crate::family::{Family, counter, gauge};

pub(super) const COMPACTION: &[Family] = &[
    counter(
        "chronik_compaction_runs_total",
        "Compactions that were completed",
        |s| s.store.compaction.runs,
    ),
    counter(
        "chronik_compaction_aborted_total",
        "Compactions that were given up and are tried again",
        |s| s.store.compaction.aborted,
    ),
    counter(
        "chronik_compaction_read_bytes_total",
        "Bytes read by compactions",
        |s| s.store.compaction.bytes_read,
    ),
    counter(
        "chronik_compaction_written_bytes_total",
        "Bytes written by compactions",
        |s| s.store.compaction.bytes_written,
    ),
    gauge(
        "chronik_compaction_max_dirty_percent",
        "Largest share of a log that could be compacted and was not yet",
        |s| s.store.max_dirty_percent,
    )
    .also(&["kafka_log_logcleanermanager_max_dirty_percent"]),
    gauge(
        "chronik_compaction_uncleanable_partitions",
        "Partitions that are damaged and not compacted any more",
        |s| s.store.compaction.uncleanable,
    )
    .also(&["kafka_log_logcleanermanager_uncleanable_partitions_count"]),
    gauge(
        "chronik_compaction_since_last_run_ms",
        "Milliseconds since a compaction ended, or since the start",
        |s| {
            let last = s.store.compaction.last_end.unwrap_or_default();
            u64::try_from(s.now.since(last).as_millis()).unwrap_or(u64::MAX)
        },
    )
    .also(&["kafka_log_logcleanermanager_time_since_last_run_ms"]),
    gauge(
        "chronik_compaction_longest_ms",
        "Milliseconds that the longest compaction took",
        |s| s.store.compaction.longest_ms,
    )
    .also(&["kafka_log_logcleaner_max_clean_time_ms"]),
];
