//! Replicas, leaders and quotas.

use crate::config::key::{ANY, Validator, at_least, config_keys};

config_keys! { REPLICATION:
    "alter.log.dirs.replication.quota.window.num" Int ["11"] at_least(1), ReadOnly AcceptedNoEffect
        "Windows over which moves between data directories are measured.";
    "alter.log.dirs.replication.quota.window.size.seconds" Int ["1"] at_least(1), ReadOnly AcceptedNoEffect
        "Seconds in one window of that quota.";
    "auto.leader.rebalance.enable" Boolean ["true"] ANY, ClusterWide Honoured
        "Moves leadership back to the preferred replicas at intervals.";
    "chronik.balance.mode" String ["relieve"] Validator::OneOfIgnoreCase(&["off", "relieve", "even"]), ClusterWide Honoured
        "What the controller moves by itself: nothing, replicas off a node that fills, or also whatever keeps bytes and traffic even.";
    "chronik.slow.node.detection.enable" Boolean ["true"] ANY, ClusterWide Honoured
        "Demotes a node while it is much slower than the others, or while its disk is full.";
    "default.replication.factor" Int ["1"] at_least(1), ClusterWide Honoured(NewTopics)
        "Replication factor of a new topic that does not name one.";
    "fetch.max.bytes" Int ["57671680"] at_least(1024), ClusterWide Honoured
        "Largest fetch response in bytes, whatever the client asks for.";
    "follower.replication.throttled.rate" Long ["9223372036854775807"] at_least(0), ClusterWide Honoured
        "Bytes per second that all throttled followers on a broker may fetch.";
    "leader.imbalance.check.interval.seconds" Long ["300"] at_least(1), ClusterWide Honoured
        "Seconds between checks for leaders that are not the preferred replica.";
    "leader.imbalance.per.broker.percentage" Int ["10"] ANY, ReadOnly AcceptedNoEffect
        "Share of displaced leaders that ZooKeeper-era controllers put up with.";
    "leader.replication.throttled.rate" Long ["9223372036854775807"] at_least(0), ClusterWide Honoured
        "Bytes per second that a broker may send to all throttled followers.";
    "max.incremental.fetch.session.cache.slots" Int ["1000"] at_least(0), ClusterWide Honoured
        "Incremental fetch sessions that the broker remembers (KIP-227).";
    "max.request.partition.size.limit" Int ["2000"] at_least(1), ClusterWide Honoured
        "Maximum number of partitions in one response to DescribeTopicPartitions (KIP-966).";
    "min.insync.replicas" Int ["1"] at_least(1), ClusterWide Honoured
        "In-sync replicas that a partition needs to accept a write with acks=all.";
    "num.replica.fetchers" Int ["1"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that fetch from each leader; the shards fetch here.";
    "quota.window.num" Int ["11"] at_least(1), ReadOnly Honoured
        "Number of windows over which client quotas are measured.";
    "quota.window.size.seconds" Int ["1"] at_least(1), ReadOnly Honoured
        "Seconds in one window of client quotas.";
    "replica.alter.log.dirs.io.max.bytes.per.second" Long ["9223372036854775807"] at_least(0), ClusterWide AcceptedNoEffect
        "Bytes per second when replicas move between data directories.";
    "replica.fetch.backoff.ms" Int ["1000"] at_least(0), ReadOnly AcceptedNoEffect
        "Milliseconds before a replica fetches again after an error.";
    "replica.fetch.max.bytes" Int ["1048576"] at_least(0), ReadOnly AcceptedNoEffect
        "Bytes of one partition that a replica asks for at once; a larger first batch still comes.";
    "replica.fetch.min.bytes" Int ["1"] ANY, ReadOnly AcceptedNoEffect
        "Bytes that a leader waits for before it answers a replica.";
    "replica.fetch.response.max.bytes" Int ["10485760"] at_least(0), ReadOnly AcceptedNoEffect
        "Bytes of all partitions that a replica asks for at once.";
    "replica.fetch.wait.max.ms" Int ["500"] ANY, ReadOnly AcceptedNoEffect
        "Milliseconds that a leader may keep a replica waiting for new records.";
    "replica.high.watermark.checkpoint.interval.ms" Long ["5000"] ANY, ReadOnly AcceptedNoEffect
        "Milliseconds between two writes of the high watermark checkpoint.";
    "replica.lag.time.max.ms" Long ["30000"] ANY, ClusterWide Honoured
        "Milliseconds that a replica may lag before it leaves the in-sync replicas (ISR).";
    "replica.selector.class" String [] ANY, ClusterWide Honoured
        "With org.apache.kafka.common.replica.RackAwareReplicaSelector, consumers read from a replica in their rack.";
    "replica.socket.receive.buffer.bytes" Int ["65536"] ANY, ReadOnly AcceptedNoEffect
        "Receive buffer of replication sockets in bytes.";
    "replica.socket.timeout.ms" Int ["30000"] ANY, ReadOnly AcceptedNoEffect
        "Milliseconds that a replication request may take.";
    "replication.quota.window.num" Int ["11"] at_least(1), ReadOnly AcceptedNoEffect
        "Windows over which replication quotas are measured.";
    "replication.quota.window.size.seconds" Int ["1"] at_least(1), ReadOnly AcceptedNoEffect
        "Seconds in one window of replication quotas.";
    "unclean.leader.election.enable" Boolean ["false"] ANY, ClusterWide Honoured
        "Lets a replica that is not in sync become the leader when no other is left. This can lose acknowledged records.";
    "unclean.leader.election.interval.ms" Long ["300000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds between two looks for partitions that need an unclean leader.";
    "unclean.recovery.timeout.ms" Long ["300000"] at_least(0), ClusterWide Honoured Internal
        "Milliseconds that a crashed replica waits for a second one to compare logs with, before it becomes the leader alone.";
}
