//! Groups, offsets, transactions and producers.

use crate::config::key::{ANY, Validator, at_least, between, config_keys};

const REBALANCE_PROTOCOLS: &[&str] = &["consumer", "classic", "share", "streams"];
/// Names, and the classes that Kafka has under them.
const CONSUMER_ASSIGNORS: &[&str] = &[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
];
const MIGRATION_POLICIES: &[&str] = &["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"];

config_keys! { GROUPS:
    "add.partitions.to.txn.retry.backoff.max.ms" Int ["100"] at_least(0), ReadOnly Honoured
        "Milliseconds that a request waits at the coordinator for the markers of the previous transaction.";
    "add.partitions.to.txn.retry.backoff.ms" Int ["20"] at_least(1), ReadOnly AcceptedNoEffect
        "First wait in milliseconds before a partition is added to a transaction again.";
    "chronik.offsets.record.version" Int ["4"] between(3, 4), ClusterWide Honoured(NewRecords)
        "Version of committed offsets in `__consumer_offsets`. Older lag monitors need 3, which has no topic ids: an offset may then outlive its deleted topic, as before Kafka 4.1.";
    "group.consumer.assignment.interval.ms" Int ["1000"] at_least(0), ClusterWide Honoured(NextHeartbeat)
        "Minimum milliseconds between two assignments of a group with group.protocol=consumer (KIP-1263).";
    "group.consumer.assignor.offload.enable" Boolean ["true"] ANY, ClusterWide AcceptedNoEffect Internal
        "Computes assignments on background threads.";
    "group.consumer.assignors" List ["uniform,range"] Validator::ListOf(CONSUMER_ASSIGNORS), ClusterWide Honoured(NextHeartbeat)
        "Assignors for groups with group.protocol=consumer (KIP-848). The first is the default.";
    "group.consumer.heartbeat.interval.ms" Int ["5000"] at_least(1), ClusterWide Honoured(NextHeartbeat)
        "Milliseconds between heartbeats of members with group.protocol=consumer.";
    "group.consumer.max.assignment.interval.ms" Int ["15000"] at_least(0), ClusterWide Honoured(NextHeartbeat)
        "Largest consumer.assignment.interval.ms that a group may have, in milliseconds.";
    "group.consumer.max.heartbeat.interval.ms" Int ["15000"] at_least(1), ClusterWide Honoured(NextHeartbeat)
        "Largest consumer.heartbeat.interval.ms that a group may have, in milliseconds.";
    "group.consumer.max.session.timeout.ms" Int ["60000"] at_least(1), ClusterWide Honoured(NextHeartbeat)
        "Largest consumer.session.timeout.ms that a group may have, in milliseconds.";
    "group.consumer.max.size" Int ["2147483647"] at_least(1), ClusterWide Honoured(NextJoin)
        "Maximum number of members in a group with group.protocol=consumer.";
    "group.consumer.migration.policy" String ["bidirectional"] Validator::OneOfIgnoreCase(MIGRATION_POLICIES), ClusterWide Honoured(NextJoin)
        "In which direction a group with members may migrate between the classic and the consumer protocol.";
    "group.consumer.min.assignment.interval.ms" Int ["0"] at_least(0), ClusterWide Honoured(NextHeartbeat)
        "Smallest consumer.assignment.interval.ms that a group may have, in milliseconds.";
    "group.consumer.min.heartbeat.interval.ms" Int ["5000"] at_least(1), ClusterWide Honoured(NextHeartbeat)
        "Smallest consumer.heartbeat.interval.ms that a group may have, in milliseconds.";
    "group.consumer.min.session.timeout.ms" Int ["45000"] at_least(1), ClusterWide Honoured(NextHeartbeat)
        "Smallest consumer.session.timeout.ms that a group may have, in milliseconds.";
    "group.consumer.regex.refresh.interval.ms" Int ["600000"] at_least(10_000), ReadOnly Honoured Internal
        "Milliseconds between two matches of subscribed regular expressions against the topics.";
    "group.consumer.session.timeout.ms" Int ["45000"] at_least(1), ClusterWide Honoured(NextHeartbeat)
        "Milliseconds without a heartbeat after which a member with group.protocol=consumer is removed.";
    "group.coordinator.append.linger.ms" Int ["-1"] at_least(-1), ReadOnly AcceptedNoEffect
        "Milliseconds that the coordinator gathers writes; the journal gathers them here.";
    "group.coordinator.background.threads" Int ["2"] at_least(1), ReadOnly AcceptedNoEffect
        "Threads that compute assignments; the shards do it here.";
    "group.coordinator.cached.buffer.max.bytes" Int ["1048588"] at_least(524288), ClusterWide AcceptedNoEffect
        "Largest write buffer that the coordinator keeps for the next write.";
    "group.coordinator.new.enable" Boolean ["true"] ANY, ReadOnly AcceptedNoEffect
        "Chooses between two coordinators of Kafka 3.";
    "group.coordinator.rebalance.protocols" List ["classic,consumer,streams"] Validator::ListOf(REBALANCE_PROTOCOLS), ReadOnly AcceptedNoEffect
        "Group protocols that the coordinator speaks.";
    "group.coordinator.threads" Int ["4"] at_least(1), ReadOnly AcceptedNoEffect
        "Threads of the coordinator; it runs on the shards here.";
    "group.initial.rebalance.delay.ms" Int ["3000"] ANY, ClusterWide Honoured(NextJoin)
        "Milliseconds that a new classic group waits for more members before its first assignment.";
    "group.max.session.timeout.ms" Int ["1800000"] ANY, ClusterWide Honoured(NextJoin)
        "Largest session timeout that a classic member may ask for, in milliseconds.";
    "group.max.size" Int ["2147483647"] at_least(1), ClusterWide Honoured(NextJoin)
        "Maximum number of members in a classic group.";
    "group.min.session.timeout.ms" Int ["6000"] ANY, ClusterWide Honoured(NextJoin)
        "Smallest session timeout that a classic member may ask for, in milliseconds.";
    "offset.metadata.max.bytes" Int ["4096"] ANY, ClusterWide Honoured
        "Longest metadata of a committed offset, in characters.";
    "offsets.commit.timeout.ms" Int ["5000"] at_least(1), ClusterWide Honoured
        "Milliseconds that an offset commit may wait for its replicas.";
    "offsets.load.buffer.size" Int ["5242880"] at_least(1), ReadOnly AcceptedNoEffect
        "Bytes read at once when the coordinator loads a partition.";
    "offsets.retention.check.interval.ms" Long ["600000"] at_least(1), ClusterWide Honoured
        "Milliseconds between checks for expired offsets.";
    "offsets.retention.minutes" Int ["10080"] at_least(1), ClusterWide Honoured(NextCheck)
        "Minutes that committed offsets are kept after the last member has left their group.";
    "offsets.topic.compression.codec" Int ["0"] ANY, ReadOnly AcceptedNoEffect
        "Codec number of the offsets topic.";
    "offsets.topic.num.partitions" Int ["50"] at_least(1), ClusterWide Honoured(NewTopics)
        "Partitions of __consumer_offsets, when the first group creates that topic.";
    "offsets.topic.replication.factor" Short ["3"] at_least(1), ClusterWide Honoured(NewTopics)
        "Replication factor of __consumer_offsets.";
    "offsets.topic.segment.bytes" Int ["104857600"] at_least(1), ClusterWide Honoured(NewTopics)
        "Segment size of __consumer_offsets in bytes.";
    "producer.id.expiration.check.interval.ms" Int ["600000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds between two looks for idle producers.";
    "producer.id.expiration.ms" Int ["86400000"] at_least(1), ClusterWide Honoured(NextCheck)
        "Milliseconds after which a partition forgets an idle idempotent producer.";
    "transaction.abort.timed.out.transaction.cleanup.interval.ms" Int ["10000"] at_least(1), ReadOnly AcceptedNoEffect
        "Milliseconds between two looks for transactions to abort.";
    "transaction.max.timeout.ms" Int ["900000"] at_least(1), ReadOnly Honoured
        "Largest transaction timeout that a producer may ask for, in milliseconds.";
    "transaction.partition.verification.enable" Boolean ["true"] ANY, ClusterWide Honoured
        "Checks with the coordinator that a partition belongs to the transaction (KIP-890).";
    "transaction.remove.expired.transaction.cleanup.interval.ms" Int ["3600000"] at_least(1), ReadOnly AcceptedNoEffect
        "Milliseconds between two looks for expired transactional ids.";
    "transaction.state.log.load.buffer.size" Int ["5242880"] at_least(1), ReadOnly AcceptedNoEffect
        "Bytes read at once when the transaction coordinator loads a partition.";
    "transaction.state.log.min.isr" Int ["2"] at_least(1), ReadOnly Honoured
        "min.insync.replicas of __transaction_state.";
    "transaction.state.log.num.partitions" Int ["50"] at_least(1), ReadOnly Honoured
        "Partitions of __transaction_state, when that topic is created.";
    "transaction.state.log.replication.factor" Short ["3"] at_least(1), ReadOnly Honoured
        "Replication factor of __transaction_state.";
    "transaction.state.log.segment.bytes" Int ["104857600"] at_least(1), ReadOnly Honoured
        "Segment size of __transaction_state in bytes.";
    "transaction.two.phase.commit.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Allows two-phase commit, where another system decides how a transaction ends (KIP-939).";
    "transactional.id.expiration.ms" Int ["604800000"] at_least(1), ReadOnly Honoured
        "Milliseconds after which an unused transactional id is forgotten.";
}
