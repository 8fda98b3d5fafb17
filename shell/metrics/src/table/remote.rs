//! The rows about tiered storage. A node tells of the partitions that it leads, and has no series without a bucket.

use chronik_status::RemoteStatus;

use crate::family::{Family, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

pub(super) const REMOTE: &[Family] = &[
    gauges(
        "chronik_remote_working",
        "1 if this node has read the cluster's catalog, and no foreign one has stopped its uploads and evictions; no series before the first catalog",
        &[],
        |s, out| {
            let known = s.store.remote.iter();
            for it in known.filter(|it| it.catalog.is_some() || it.is_stopped || !it.has_bucket) {
                out.put(&[], u64::from(it.is_admitted && !it.is_stopped));
            }
        },
    ),
    gauges(
        "chronik_remote_partitions",
        "Tiered partitions that this node leads",
        &[],
        |s, out| put(s, out, |it| it.partitions),
    ),
    gauges(
        "chronik_remote_failing_partitions",
        "Those whose last upload, compaction or deletion has failed",
        &[],
        |s, out| put(s, out, |it| it.failing_partitions),
    ),
    gauges(
        "chronik_remote_log_bytes",
        "Bytes of their batches in the bucket; Kafka's RemoteLogSizeBytes",
        &[],
        |s, out| put(s, out, |it| it.bucket_bytes),
    ),
    gauges(
        "chronik_remote_lag_bytes",
        "Bytes that wait for their upload; Kafka's RemoteCopyLagBytes",
        &[],
        |s, out| put(s, out, |it| it.waiting_bytes),
    ),
    gauges(
        "chronik_remote_lag_seconds",
        "The longest time since a partition with such bytes was uploaded; up to `chronik.remote.upload.ms` is usual",
        &[],
        |s, out| {
            if let Some(it) = &s.store.remote {
                let lag = std::time::Duration::from_millis(it.lag_ms);
                out.put(&[], lag.as_secs_f64());
            }
        },
    ),
    counters(
        "chronik_remote_requests_total",
        "Requests to the object store, by operation: put, get, list or delete",
        &["operation"],
        |s, out| {
            if let Some(it) = s.store.remote.as_ref().map(|it| it.requests) {
                out.put(&["put".into()], it.puts);
                out.put(&["get".into()], it.gets);
                out.put(&["list".into()], it.lists);
                out.put(&["delete".into()], it.deletes);
            }
        },
    ),
    counters(
        "chronik_remote_request_errors_total",
        "Those that the store has refused or not answered",
        &[],
        |s, out| put(s, out, |it| it.requests.failed),
    ),
    counters(
        "chronik_remote_written_bytes_total",
        "Bytes that were sent to the store; Kafka's RemoteCopyBytesPerSec",
        &[],
        |s, out| put(s, out, |it| it.requests.written_bytes),
    ),
    counters(
        "chronik_remote_read_bytes_total",
        "Bytes that came from the store, also to check uploads; Kafka's RemoteFetchBytesPerSec",
        &[],
        |s, out| put(s, out, |it| it.requests.read_bytes),
    ),
    gauges(
        "chronik_remote_cache_bytes",
        "Memory of the reads from the bucket",
        &[],
        |s, out| put(s, out, |it| it.cache_bytes),
    ),
];

fn put(scrape: &Scrape, out: &mut Series<'_>, value: fn(&RemoteStatus) -> u64) {
    if let Some(status) = &scrape.store.remote {
        out.put(&[], value(status));
    }
}
