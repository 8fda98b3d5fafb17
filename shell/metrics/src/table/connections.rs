//! Connections and their requests.

use crate::family::{Family, counter, counters, gauge, gauges};
use crate::requests::api_name;

pub(super) const CONNECTIONS: &[Family] = &[
    gauge("chronik_connections", "Open connections", |s| {
        let opened = s.sum(|one| &one.connections_opened);
        opened.saturating_sub(s.sum(|one| &one.connections_closed))
    }),
    counter(
        "chronik_connections_opened_total",
        "Connections accepted",
        |s| s.sum(|one| &one.connections_opened),
    ),
    counters(
        "chronik_connections_refused_total",
        "Connections closed at a limit, by its key or team, and by the user who is at it or has the most; for 100 such pairs",
        &["limit", "user"],
        |s, out| {
            for ((limit, user), count) in &s.store.refused_connections {
                out.put(&[(*limit).into(), user.as_str().into()], *count);
            }
        },
    ),
    counter(
        "chronik_rest_requests_total",
        "Requests on the REST port",
        |s| s.store.rest.requests,
    ),
    counter(
        "chronik_rest_failed_records_total",
        "Records that have got an error of their own in an answer of the REST port",
        |s| s.store.rest.failed_records,
    ),
    gauge(
        "chronik_rest_consumers",
        "Consumer instances of the REST port",
        |s| s.store.rest.consumers,
    ),
    gauges(
        "kafka_server_socket_server_metrics_connection_count",
        "Open connections by listener and event loop",
        &["listener", "networkProcessor"],
        |s, out| {
            for (n, one) in s.numbered() {
                for (listener, open) in s.listeners.iter().zip(&one.open) {
                    out.put(&[listener.as_str().into(), n.into()], open.get());
                }
            }
        },
    ),
    counters(
        "chronik_requests_total",
        "Requests whose header was read",
        &["api"],
        |s, out| {
            let apis = s.requests_by_api();
            apis.iter()
                .for_each(|(api, count)| out.put(&[(*api).into()], *count));
        },
    ),
    counters(
        "kafka_network_requestmetrics_requests_total",
        "Requests by version",
        &["request", "version"],
        |s, out| {
            for ((api_key, version), count) in &s.requests {
                let version = i32::try_from(*version).unwrap_or(i32::MAX);
                out.put(&[api_name(*api_key).into(), version.into()], *count);
            }
        },
    ),
];
