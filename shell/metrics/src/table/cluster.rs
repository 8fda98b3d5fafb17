//! Brokers, topics and partitions.

use super::TOPIC;
use crate::family::{Family, MOST_APART, gauge, gauges, replicas};

pub(super) const CLUSTER: &[Family] = &[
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
