//! Latencies of requests and of the journal, and the load of event loops.

use crate::family::{Family, counter, counters, gauge, gauges, histogram, put_seconds};

/// As the JMX exporter writes them.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];

pub(super) const SPEED: &[Family] = &[
    histogram(
        "chronik_produce_latency_seconds",
        "Time from reading a produce request to its response",
        &["acks"],
        |s, out| {
            s.produce_latencies()
                .for_each(|(acks, took)| put_seconds(out, &[acks.into()], &took));
        },
    ),
    gauges(
        "kafka_network_requestmetrics_totaltimems",
        "Request time in milliseconds over about the last half minute, estimated from the buckets; Produce only",
        &["request", "quantile"],
        |s, out| {
            for (label, share) in QUANTILES {
                out.put(
                    &["Produce".into(), label.into()],
                    s.recent_produces.quantile(share, 1e6),
                );
            }
        },
    ),
    counter(
        "chronik_forwarded_produce_requests_total",
        "Produce requests that a forwarding listener has sent on to leaders",
        |s| s.sum(|one| &one.forwarded_produces),
    ),
    histogram(
        "chronik_forwarded_produce_duration_seconds",
        "Time from reading a forwarded produce request to its response",
        &[],
        |s, out| {
            let of_loops = s.loops.iter().map(|one| one.forwarded_latency.snapshot());
            if let Some(took) = of_loops.reduce(|sum, next| sum.merge(&next)) {
                put_seconds(out, &[], &took);
            }
        },
    ),
    counter(
        "chronik_forwarding_failures_total",
        "Forwarded requests of any kind that a node did not answer",
        |s| s.sum(|one| &one.forwarding_failures),
    ),
    histogram(
        "chronik_journal_commit_duration_seconds",
        "Time that a write to the journal takes until it is on disk",
        &[],
        |s, out| put_seconds(out, &[], &s.journal.commit_duration.snapshot()),
    ),
    histogram(
        "chronik_journal_commit_records",
        "Records in one write to the journal",
        &[],
        |s, out| out.put_histogram(&[], 1.0, &s.journal.commit_records.snapshot()),
    ),
    histogram(
        "chronik_journal_commit_bytes",
        "Bytes in one write to the journal",
        &[],
        |s, out| out.put_histogram(&[], 1.0, &s.journal.commit_bytes.snapshot()),
    ),
    gauge(
        "chronik_journal_queue_depth",
        "Appends that wait for the next write to the journal",
        |s| s.journal.queue_depth.get(),
    ),
    gauges(
        "chronik_event_loop_stall_seconds",
        "Longest stall of an event loop in the last one to two minutes",
        &["loop"],
        |s, out| {
            s.numbered()
                .for_each(|(n, one)| out.put(&[n.into()], one.longest_turn(s.now).as_secs_f64()));
        },
    ),
    counters(
        "chronik_event_loop_busy_seconds_total",
        "Time that an event loop was busy",
        &["loop"],
        |s, out| {
            s.numbered()
                .for_each(|(n, one)| out.put(&[n.into()], one.busy().as_secs_f64()));
        },
    ),
    gauges(
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "Share of the time in which event loops had nothing to do, from 0 to 1",
        &[],
        |s, out| out.put(&[], s.average.idle),
    )
    .also(&["kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent"]),
];
