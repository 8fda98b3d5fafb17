//! Failures, and replicas that are out of sync.

use crate::Replicas;
use crate::family::{Family, counter, gauge, replicas};

pub(super) const TROUBLE: &[Family] = &[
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
