//! Every metric, by the question that it answers. To add one, count it where it happens, and add its row here:
//! `docs/reference/metrics.md` is made of this table.

mod clients;
mod logins;
mod mirrors;
mod process;
mod quotas;
mod registry;
mod remote;
mod replication;
mod schemas;
mod shares;
mod tls;
mod transactions;

pub(super) use clients::write_pushed;

use super::Replicas;
use super::family::{
    Family, MOST_APART, Section, counter, counters, gauge, gauges, histogram, partitions,
    put_seconds, replicas,
};
use super::requests::{FETCH, PRODUCE, api_name};

pub(super) const TABLE: &[Section] = &[
    Section {
        question: "Is something wrong?",
        families: TROUBLE,
    },
    Section {
        question: "What does the status say?",
        families: super::status::STATUS,
    },
    Section {
        question: "Are the certificates in order?",
        families: tls::TLS,
    },
    Section {
        question: "How much comes and goes?",
        families: TRAFFIC,
    },
    Section {
        question: "Is it quick?",
        families: SPEED,
    },
    Section {
        question: "Which consumers are behind?",
        families: GROUPS,
    },
    Section {
        question: "What do share groups do with their records?",
        families: shares::SHARES,
    },
    Section {
        question: "Do transactions end?",
        families: transactions::TRANSACTIONS,
    },
    Section {
        question: "Does the bucket keep up?",
        families: remote::REMOTE,
    },
    Section {
        question: "Do mirrors keep up?",
        families: mirrors::MIRRORS,
    },
    Section {
        question: "Does the schema registry answer?",
        families: registry::REGISTRY,
    },
    Section {
        question: "Do records fit their schemas?",
        families: schemas::SCHEMAS,
    },
    Section {
        question: "How full is it?",
        families: SPACE,
    },
    Section {
        question: "Who is connected?",
        families: CONNECTIONS,
    },
    Section {
        question: "Do clients push their metrics?",
        families: clients::TELEMETRY,
    },
    Section {
        question: "Do logins succeed?",
        families: logins::LOGINS,
    },
    Section {
        question: "Who is throttled?",
        families: quotas::THROTTLED,
    },
    Section {
        question: "What is in the cluster?",
        families: CLUSTER,
    },
    Section {
        question: "Do followers keep up?",
        families: replication::FOLLOWERS,
    },
    Section {
        question: "Does the quorum work?",
        families: replication::RAFT,
    },
    Section {
        question: "Does compaction keep up?",
        families: COMPACTION,
    },
    Section {
        question: "What does the process use?",
        families: process::PROCESS,
    },
];

const TOPIC: &[&str] = &["topic"];
/// As the JMX exporter writes them.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];

const TROUBLE: &[Family] = &[
    gauge(
        "chronik_offline_partitions",
        "Partitions that can not be read or written",
        |s| s.offline_partitions(),
    )
    .also(&["kafka_controller_kafkacontroller_offlinepartitionscount"]),
    gauge(
        "kafka_server_replicamanager_offlinereplicacount",
        "Replicas on this node that can not be read or written",
        |s| s.offline_replicas().count() as u64,
    ),
    gauge(
        "chronik_offline_directories",
        "Data directories whose disk failed",
        |s| s.store.offline.into(),
    )
    .also(&["kafka_log_logmanager_offlinelogdirectorycount"]),
    counter(
        "chronik_journal_failures_total",
        "Writes to the journal that failed",
        |s| s.journal.failures.get(),
    ),
    counter(
        "chronik_request_errors_total",
        "Requests that could not be read or answered",
        |s| s.sum(|one| &one.errors),
    ),
    gauge(
        "kafka_controller_kafkacontroller_activecontrollercount",
        "Whether this node is the controller",
        |s| (s.leads_quorum() && !s.store.offline).into(),
    ),
    gauge(
        "kafka_server_replicamanager_underreplicatedpartitions",
        "Partitions with replicas out of sync",
        |s| s.led(Replicas::is_under_replicated),
    ),
    gauge(
        "kafka_server_replicamanager_underminisrpartitioncount",
        "Partitions with too few replicas in sync to be written",
        |s| s.led(Replicas::is_under_min_isr),
    ),
    gauge(
        "kafka_server_replicamanager_atminisrpartitioncount",
        "Partitions with exactly min.insync.replicas in sync",
        |s| s.led(Replicas::is_at_min_isr),
    ),
    counter(
        "kafka_server_replicamanager_isrshrinks_total",
        "Times that a replica left the in-sync replicas",
        |s| s.store.changes.isr_shrinks,
    ),
    counter(
        "kafka_server_replicamanager_isrexpands_total",
        "Times that a replica returned to the in-sync replicas",
        |s| s.store.changes.isr_expands,
    ),
    counter(
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "Times that this node became a leader although it may lack records",
        |s| s.store.changes.unclean_elections,
    ),
    gauge(
        "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
        "Partitions whose leader is not the preferred replica",
        |s| s.store.cluster.displaced,
    ),
    replicas(
        "kafka_cluster_partition_underreplicated",
        "Whether replicas are out of sync",
        |_, led| led.is_under_replicated().into(),
    )
    .also(&["kafka_topic_partition_under_replicated_partition"]),
    replicas(
        "kafka_cluster_partition_underminisr",
        "Whether too few replicas are in sync to write",
        |_, led| led.is_under_min_isr().into(),
    ),
    replicas(
        "kafka_cluster_partition_atminisr",
        "Whether exactly min.insync.replicas are in sync",
        |one, led| (!one.failed && led.is_at_min_isr()).into(),
    ),
];

const TRAFFIC: &[Family] = &[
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

const SPEED: &[Family] = &[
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

const GROUPS: &[Family] = &[
    gauges(
        "chronik_group_topic_lag_records",
        "Lag of a group in a topic, in records",
        &["group", "topic"],
        |s, out| s.groups.topic_lag_records(out),
    ),
    gauges(
        "chronik_group_topic_lag_seconds",
        "Lag as time: the minimum age of the next unread record, in the partition that is furthest behind",
        &["group", "topic"],
        |s, out| s.groups.topic_lag_seconds(out),
    ),
    gauges(
        "chronik_group_lag_records",
        "Lag of a group in a partition, in records",
        &["group", "topic", "partition"],
        |s, out| s.groups.lag_records(out),
    ),
    gauges(
        "chronik_group_lag_seconds",
        "Lag as time: the minimum age of the next unread record; 0 if there is none",
        &["group", "topic", "partition"],
        |s, out| s.groups.lag_seconds(out),
    ),
    gauges(
        "chronik_group_members",
        "Members of a group",
        &["group"],
        |s, out| s.groups.members(out),
    ),
    gauges(
        "chronik_group_state",
        "The state that a group is in",
        &["group", "type", "state"],
        |s, out| s.groups.states(out),
    ),
    gauges(
        "kafka_consumergroup_lag",
        "Lag of a group in a partition, in records",
        &["consumergroup", "topic", "partition"],
        |s, out| s.groups.lag_records(out),
    ),
    gauges(
        "kafka_consumergroup_lag_sum",
        "Lag of a group in a topic, in records",
        &["consumergroup", "topic"],
        |s, out| s.groups.topic_lag_records(out),
    ),
    gauges(
        "kafka_consumergroup_current_offset",
        "Committed offset",
        &["consumergroup", "topic", "partition"],
        |s, out| s.groups.offsets(out),
    ),
    gauges(
        "kafka_consumergroup_current_offset_sum",
        "Committed offsets of a topic",
        &["consumergroup", "topic"],
        |s, out| s.groups.topic_offsets(out),
    ),
    gauges(
        "kafka_consumergroup_members",
        "Members of a group",
        &["consumergroup"],
        |s, out| s.groups.members(out),
    ),
];

const SPACE: &[Family] = &[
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
    gauges(
        "chronik_memory_held_bytes",
        "Memory by what it is held for; batches can be in the tail and in replies at once",
        &["kind"],
        |s, out| {
            let kinds = s.store.memory_by_kind.iter();
            kinds.for_each(|(kind, bytes)| out.put(&[(*kind).into()], *bytes));
        },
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

const CONNECTIONS: &[Family] = &[
    gauge("chronik_connections", "Open connections", |s| {
        let opened = s.sum(|one| &one.connections_opened);
        opened.saturating_sub(s.sum(|one| &one.connections_closed))
    }),
    counter(
        "chronik_connections_opened_total",
        "Connections accepted",
        |s| s.sum(|one| &one.connections_opened),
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

const CLUSTER: &[Family] = &[
    gauge("chronik_partitions", "Partitions on this node", |s| {
        s.partitions.len() as u64
    })
    .also(&["kafka_server_replicamanager_partitioncount"]),
    gauge(
        "kafka_controller_kafkacontroller_globalpartitioncount",
        "Partitions in the cluster",
        |s| s.store.cluster.topics.iter().map(|(_, count)| count).sum(),
    ),
    gauge(
        "kafka_server_replicamanager_leadercount",
        "Partitions that this node leads",
        |s| s.led(|_| true),
    ),
    gauge(
        "kafka_controller_kafkacontroller_globaltopiccount",
        "Topics in the cluster",
        |s| s.store.cluster.topics.len() as u64,
    ),
    gauges(
        "kafka_topic_partitions",
        "Partitions of a topic, as the controller says",
        TOPIC,
        |s, out| {
            for (topic, count) in s.store.cluster.topics.iter().filter(|_| s.leads_quorum()) {
                out.put(&[topic.as_str().into()], *count);
            }
        },
    ),
    replicas(
        "kafka_cluster_partition_replicascount",
        "Replicas of a partition",
        |_, led| led.all,
    )
    .also(&["kafka_topic_partition_replicas"]),
    replicas(
        "kafka_cluster_partition_insyncreplicascount",
        "Replicas in sync",
        |one, led| led.in_sync.saturating_sub(one.failed.into()),
    )
    .also(&["kafka_topic_partition_in_sync_replica"]),
    replicas(
        "kafka_topic_partition_leader_is_preferred",
        "Whether the leader is the preferred replica",
        |_, led| led.is_preferred.into(),
    ),
    gauges(
        "kafka_topic_partition_leader",
        "The node that leads a partition; left out where series are added up by topic",
        &["topic", "partition"],
        |s, out| {
            if s.partitions.len() <= MOST_APART {
                s.put_led(out, |_| s.store.node_id.into());
            }
        },
    ),
    gauge("kafka_brokers", "Brokers that are not fenced", |s| {
        s.store.cluster.live_brokers
    })
    .also(&["kafka_controller_kafkacontroller_activebrokercount"]),
    gauge(
        "kafka_controller_kafkacontroller_fencedbrokercount",
        "Brokers that are fenced",
        |s| s.store.cluster.fenced_brokers,
    ),
    gauges(
        "kafka_broker_info",
        "Where clients reach a broker",
        &["id", "address"],
        |s, out| {
            let labels = [s.store.node_id.into(), s.store.address.as_str().into()];
            out.put(&labels, 1u64);
        },
    ),
];

const COMPACTION: &[Family] = &[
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
