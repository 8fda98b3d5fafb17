//! The rows about tiered storage. A node tells of the partitions that it leads, and has no series without a bucket.

use std::time::Duration;

use chronik_status::{RemoteStatus, RemoteTopic};

use crate::family::{Family, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

const TOPIC: &[&str] = &["topic"];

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
        "chronik_remote_failing",
        "1 if this node has no bucket, is stopped, or has a failure of uploads, catalogs or reads",
        &[],
        |s, out| {
            put(s, out, |it| {
                u64::from(
                    !it.has_bucket
                        || it.is_stopped
                        || it.failure.is_some()
                        || !it.unserved.is_empty(),
                )
            })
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
        "Bytes of their batches in object storage",
        &[],
        |s, out| put(s, out, |it| it.bucket_bytes),
    ),
    gauges(
        "chronik_remote_lag_bytes",
        "Bytes that wait for their upload",
        &[],
        |s, out| put(s, out, |it| it.waiting_bytes),
    ),
    gauges(
        "chronik_remote_lag_seconds",
        "The longest time for which a partition has had such bytes; up to `chronik.remote.upload.ms` is usual",
        &[],
        |s, out| {
            if let Some(it) = &s.store.remote {
                let lag = Duration::from_millis(it.lag_ms);
                out.put(&[], lag.as_secs_f64());
            }
        },
    ),
    gauges(
        "chronik_remote_overdue_partitions",
        "Partitions whose upload should have come by now",
        &[],
        |s, out| put(s, out, |it| it.overdue_partitions),
    ),
    gauges(
        "chronik_remote_held_back_partitions",
        "Partitions in which an open transaction holds the uploads back; at most 10",
        &[],
        |s, out| put(s, out, |it| it.held_back.len() as u64),
    ),
    gauges(
        "chronik_remote_gaps",
        "Partitions with offsets that are neither in object storage nor on this disk; at most 10",
        &[],
        |s, out| put(s, out, |it| it.gaps.len() as u64),
    ),
    gauges(
        "chronik_remote_local_bytes",
        "Bytes of all tiered replicas on this disk, also of those that the node follows",
        &[],
        |s, out| put(s, out, |it| it.local_bytes),
    ),
    gauges(
        "chronik_remote_disk_full_seconds",
        "Time until this node refuses records for tiered topics; no series while the uploads keep up",
        &[],
        |s, out| {
            if let Some(ms) = s.store.remote.as_ref().and_then(|it| it.full_in_ms) {
                out.put(&[], Duration::from_millis(ms).as_secs_f64());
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
        "Bytes that were sent to the store",
        &[],
        |s, out| put(s, out, |it| it.requests.written_bytes),
    ),
    counters(
        "chronik_remote_read_bytes_total",
        "Bytes that came from the store, also to check uploads",
        &[],
        |s, out| put(s, out, |it| it.requests.read_bytes),
    ),
    gauges(
        "chronik_remote_cache_bytes",
        "Memory of the reads from object storage",
        &[],
        |s, out| put(s, out, |it| it.cache_bytes),
    ),
    gauges(
        "kafka_server_brokertopicmetrics_remotelogsizebytes",
        "Bytes in object storage, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.bucket_bytes),
    ),
    gauges(
        "kafka_server_brokertopicmetrics_remotecopylagbytes",
        "Bytes that wait for their upload, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.waiting_bytes),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotecopyrequests_total",
        "Objects that were sent to the store, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.copies),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotecopybytes_total",
        "Bytes of those objects, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.copied_bytes),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotecopyerrors_total",
        "Rounds of upload, compaction and deletion that have failed, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.copy_errors),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotedeleterequests_total",
        "Objects that leaders have deleted, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.deletions),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotefetchrequests_total",
        "Reads of a partition from object storage, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.fetches),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotefetchbytes_total",
        "Bytes of batches that they have given, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.fetched_bytes),
    ),
    counters(
        "kafka_server_brokertopicmetrics_remotefetcherrors_total",
        "Reads from object storage that have failed, in total and by topic",
        TOPIC,
        |s, out| by_topic(s, out, |it| it.fetch_errors),
    ),
];

fn put(scrape: &Scrape, out: &mut Series<'_>, value: fn(&RemoteStatus) -> u64) {
    if let Some(status) = &scrape.store.remote {
        out.put(&[], value(status));
    }
}

fn by_topic(scrape: &Scrape, out: &mut Series<'_>, value: fn(&RemoteTopic) -> u64) {
    if let Some(status) = &scrape.store.remote {
        let all = status.topics.iter().map(|it| value(&it.1));
        out.put(
            &[],
            all.fold(value(&status.deleted_topics), u64::saturating_add),
        );
        for (topic, figures) in &status.topics {
            out.put(&[topic.as_str().into()], value(figures));
        }
    }
}
