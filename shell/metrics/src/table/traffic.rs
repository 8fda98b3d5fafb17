//! Records, bytes and requests that come and go.

use super::TOPIC;
use crate::family::{Family, counter, counters};
use crate::requests::{FETCH, PRODUCE};

pub(super) const TRAFFIC: &[Family] = &[
    counter("chronik_produced_records_total", "Records appended", |s| {
        s.sum(|one| &one.produced_records)
    }),
    counter("chronik_produced_bytes_total", "Batches appended", |s| {
        s.sum(|one| &one.produced_bytes)
    }),
    counter(
        "chronik_fetched_bytes_total",
        "Batches sent to consumers",
        |s| s.sum(|one| &one.fetched_bytes),
    ),
    counter(
        "chronik_network_received_bytes_total",
        "Bytes read from sockets",
        |s| s.sum(|one| &one.bytes_in),
    ),
    counter(
        "chronik_network_sent_bytes_total",
        "Bytes written to sockets",
        |s| s.sum(|one| &one.bytes_out),
    ),
    counters(
        "kafka_server_brokertopicmetrics_messagesin_total",
        "Records appended, in total and by topic",
        TOPIC,
        |s, out| {
            out.put(&[], s.sum(|one| &one.produced_records));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.records_in));
        },
    ),
    counters(
        "kafka_server_brokertopicmetrics_bytesin_total",
        "Bytes of batches appended, in total and by topic",
        TOPIC,
        |s, out| {
            out.put(&[], s.sum(|one| &one.produced_bytes));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.bytes_in));
        },
    ),
    counters(
        "kafka_server_brokertopicmetrics_bytesout_total",
        "Bytes of batches sent to consumers, in total and by topic",
        TOPIC,
        |s, out| {
            out.put(&[], s.sum(|one| &one.fetched_bytes));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.bytes_out));
        },
    ),
    counter(
        "kafka_server_brokertopicmetrics_bytesrejected_total",
        "Bytes of batches refused",
        |s| s.sum(|one| &one.rejected_bytes),
    ),
    counters(
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        "Produce requests; by topic, once for each partition",
        TOPIC,
        |s, out| {
            out.put(&[], s.requests_to(PRODUCE));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.produces));
        },
    ),
    counters(
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Produce requests refused; by topic, once for each partition",
        TOPIC,
        |s, out| {
            out.put(&[], s.sum(|one| &one.failed_produces));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.failed_produces));
        },
    ),
    counters(
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        "Fetch requests; by topic, once for each partition",
        TOPIC,
        |s, out| {
            out.put(&[], s.requests_to(FETCH));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.fetches));
        },
    ),
    counters(
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "Fetch requests refused; by topic, once for each partition",
        TOPIC,
        |s, out| {
            out.put(&[], s.sum(|one| &one.failed_fetches));
            s.traffic()
                .for_each(|(topic, of)| out.put(&[topic.into()], of.failed_fetches));
        },
    ),
    counter(
        "kafka_server_brokertopicmetrics_replicationbytesin_total",
        "Bytes fetched from leaders",
        |s| s.store.replica_bytes_in,
    ),
    counter(
        "kafka_server_brokertopicmetrics_replicationbytesout_total",
        "Bytes sent to followers",
        |s| s.sum(|one| &one.replicated_bytes),
    ),
];
