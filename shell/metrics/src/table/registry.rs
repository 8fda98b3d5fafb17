//! The rows about the schema registry. A node knows its schemas once it has been asked.

use crate::family::{Family, counters, gauge};

pub(super) const REGISTRY: &[Family] = &[
    counters(
        "chronik_registry_calls_total",
        "Calls of the schema registry, by result: ok, refused for a status of 4xx, or failed for one of 5xx",
        &["result"],
        |s, out| {
            let results = ["ok", "refused", "failed"];
            for (result, count) in results.into_iter().zip(s.store.registry.answers) {
                out.put(&[result.into()], count);
            }
        },
    ),
    gauge(
        "chronik_registry_stale",
        "1 while the topic of the registry has no leader that answers, so that this node serves only what it has in memory",
        |s| s.store.registry.is_stale.into(),
    ),
    gauge(
        "chronik_registry_versions",
        "Versions of subjects in memory, as of the last call",
        |s| s.store.registry.versions,
    ),
    gauge(
        "chronik_registry_bytes",
        "Memory that they take, with the settings of subjects",
        |s| s.store.registry.bytes,
    ),
    gauge(
        "chronik_registry_limit_bytes",
        "Above this the registry takes no new version: a third of the memory budget",
        |s| s.store.registry.limit_bytes,
    ),
    gauge(
        "chronik_registry_skipped_records",
        "Records of its topic that do not count, up to 1,000; chronik doctor names them",
        |s| s.store.registry.skipped_records,
    ),
    counters(
        "chronik_registry_outside_requests_total",
        "Requests to registry.url, by result: answered or failed",
        &["result"],
        |s, out| {
            out.put(&["answered".into()], s.store.registry.outside_answers);
            out.put(&["failed".into()], s.store.registry.outside_failures);
        },
    ),
];
