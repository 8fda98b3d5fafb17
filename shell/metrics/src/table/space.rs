//! What is used of the disk, the journal and the memory.

use chronik_model::usage::Usage;

use crate::family::{Family, gauge, gauges, partitions};
use crate::scrape::Scrape;
use crate::text::Series;

/// Stacks, buffers and the allocator's pages of the threads that every server has, and of each event loop.
const FIXED_BYTES: u64 = 11 << 20;
const LOOP_BYTES: u64 = 2 << 20;

pub(super) const SPACE: &[Family] = &[
    gauge(
        "chronik_disk_free_bytes",
        "Free bytes on the disk of the data directory",
        |s| s.store.disk_free_bytes,
    ),
    gauge(
        "chronik_disk_size_bytes",
        "Size of the disk of the data directory",
        |s| s.store.disk_size_bytes,
    ),
    partitions("chronik_partition_size_bytes", "Bytes on disk", |one| {
        i64::try_from(one.bytes).unwrap_or(i64::MAX)
    })
    .also(&["kafka_log_log_size"]),
    partitions("kafka_log_log_numlogsegments", "Segments on disk", |one| {
        i64::try_from(one.segments).unwrap_or(i64::MAX)
    }),
    partitions(
        "chronik_partition_high_watermark",
        "High watermark",
        |one| one.high_watermark.0,
    ),
    gauges(
        "kafka_topic_partition_current_offset",
        "High watermark, reported by the leader",
        &["topic", "partition"],
        |s, out| s.put_led(out, |one| one.high_watermark.0),
    ),
    partitions(
        "chronik_partition_log_end_offset",
        "Log end offset",
        |one| one.log_end.0,
    )
    .also(&["kafka_log_log_logendoffset"]),
    partitions(
        "chronik_partition_log_start_offset",
        "Log start offset",
        |one| one.log_start.0,
    )
    .also(&["kafka_log_log_logstartoffset"]),
    gauges(
        "kafka_topic_partition_oldest_offset",
        "Log start offset, reported by the leader",
        &["topic", "partition"],
        |s, out| s.put_led(out, |one| one.log_start.0),
    ),
    gauge("chronik_memory_used_bytes", "Memory budget in use", |s| {
        s.store.memory_used_bytes
    }),
    gauge("chronik_memory_limit_bytes", "Memory budget", |s| {
        s.store.memory_limit_bytes
    }),
    gauge(
        "chronik_produce_in_flight_bytes",
        "Batches that the node has taken from producers in the last 2 s, and that not all replicas in sync have yet",
        |s| s.store.produce_window.0,
    ),
    gauge(
        "chronik_produce_window_bytes",
        "While so much is in flight, large Produce requests wait in their sockets",
        |s| s.store.produce_window.1,
    ),
    gauges(
        "chronik_memory_held_bytes",
        "Memory by what it is held for; batches can be in the tail and in replies at once",
        &["kind"],
        |s, out| {
            let kinds = s.store.memory_by_kind.iter();
            kinds.for_each(|(kind, bytes)| out.put(&[(*kind).into()], *bytes));
        },
    ),
    gauges(
        "chronik_state_entries",
        "State that clients create: producers, transactional_ids, groups, offsets, members, partitions, sessions, connections and schemas",
        &["kind"],
        |s, out| put_state(s, out, |it| Some(it.count)),
    ),
    gauges(
        "chronik_state_bytes",
        "Estimated memory of that state",
        &["kind"],
        |s, out| put_state(s, out, |it| Some(it.bytes)),
    ),
    gauges(
        "chronik_state_limit_bytes",
        "Limit of that memory: what the other kinds leave",
        &["kind"],
        |s, out| put_state(s, out, |it| it.limit_bytes),
    ),
    gauge(
        "chronik_memory_accounted_bytes",
        "Sum of the budget in use, that state, the metadata log, the cache of tiered storage, and the program itself",
        accounted_bytes,
    ),
    gauge(
        "chronik_search_index_bytes",
        "Files of the search index",
        |s| s.store.search.file_bytes,
    ),
    gauge(
        "chronik_search_unindexed_bytes",
        "Committed bytes of indexed topics that a search still has to scan",
        |s| s.store.search.unindexed_bytes,
    ),
    gauge(
        "chronik_journal_used_bytes",
        "Bytes of the journal in use",
        |s| s.store.journal_used_bytes,
    ),
    gauge("chronik_journal_limit_bytes", "Size of the journal", |s| {
        s.store.journal_limit_bytes
    }),
];

fn put_state(scrape: &Scrape, out: &mut Series<'_>, value: fn(&Usage) -> Option<usize>) {
    for (kind, usage) in scrape.store.state.iter() {
        if let Some(value) = value(usage) {
            out.put(&[kind.name().into()], value as u64);
        }
    }
}

fn accounted_bytes(scrape: &Scrape) -> u64 {
    let store = &scrape.store;
    let state = store.state.total_bytes() as u64 + store.raft.log_bytes;
    let cache = store.remote.as_ref().map_or(0, |it| it.cache_bytes);
    let own = scrape.process.code_bytes + FIXED_BYTES + LOOP_BYTES * scrape.loops.len() as u64;
    store.memory_used_bytes + state + cache + own
}
