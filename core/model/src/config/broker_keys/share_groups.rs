//! Share groups (KIP-932) and their dead letters (KIP-1191).

use crate::config::key::{ANY, at_least, between, config_keys};

config_keys! { SHARE_GROUPS:
    "errors.deadletterqueue.auto.create.topics.enable" Boolean ["false"] ANY, ClusterWide Honoured
        "Creates the topic that a share group names for its dead letters, when the first is due.";
    "errors.deadletterqueue.topic.name.prefix" String ["dlq."] ANY, ClusterWide Honoured
        "How the name of a topic must begin that takes the dead letters of share groups; empty for any name.";
    "group.share.assignment.interval.ms" Int ["1000"] at_least(0), ClusterWide Honoured(NextHeartbeat)
        "Least milliseconds between two assignments of one share group.";
    "group.share.assignor.offload.enable" Boolean ["true"] ANY, ClusterWide AcceptedNoEffect Internal
        "Computes assignments on background threads.";
    "group.share.assignors" List ["simple"] ANY, ReadOnly AcceptedNoEffect
        "Assignors of share groups.";
    "group.share.delivery.count.limit" Int ["5"] between(2, 10), ReadOnly Honoured
        "Deliveries after which a record that nobody acknowledges is given up.";
    "group.share.dlq.manager.class.name" String ["org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager"] ANY, ReadOnly AcceptedNoEffect Internal
        "Java class that writes dead letters.";
    "group.share.heartbeat.interval.ms" Int ["5000"] at_least(1), ReadOnly Honoured
        "Milliseconds between heartbeats of a share member.";
    "group.share.initialize.retry.interval.ms" Int ["30000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds before the state of a partition is set up again.";
    "group.share.max.assignment.interval.ms" Int ["15000"] at_least(0), ReadOnly Honoured
        "Largest assignment interval that a share group may set for itself, in milliseconds.";
    "group.share.max.delivery.count.limit" Int ["10"] between(5, 25), ClusterWide Honoured
        "Largest delivery limit that a share group may set for itself.";
    "group.share.max.heartbeat.interval.ms" Int ["15000"] at_least(1), ReadOnly Honoured
        "Largest heartbeat interval that a share group may set for itself, in milliseconds.";
    "group.share.max.partition.max.record.locks" Int ["4000"] between(2000, 10000), ClusterWide Honoured
        "Largest number of locked records that a share group may set for itself.";
    "group.share.max.record.lock.duration.ms" Int ["60000"] between(30000, 3600000), ClusterWide Honoured
        "Longest lock that a share group may set for itself, in milliseconds.";
    "group.share.max.session.timeout.ms" Int ["60000"] at_least(1), ReadOnly Honoured
        "Largest session timeout that a share group may set for itself, in milliseconds.";
    "group.share.max.share.sessions" Int ["2000"] at_least(1), ReadOnly Honoured
        "Share sessions that one node keeps at a time.";
    "group.share.max.size" Int ["200"] between(1, 1000), ReadOnly Honoured
        "Members that a share group may have.";
    "group.share.min.assignment.interval.ms" Int ["0"] at_least(0), ReadOnly Honoured
        "Smallest assignment interval that a share group may set for itself, in milliseconds.";
    "group.share.min.delivery.count.limit" Int ["2"] between(2, 5), ReadOnly Honoured
        "Smallest delivery limit that a share group may set for itself.";
    "group.share.min.heartbeat.interval.ms" Int ["5000"] at_least(1), ReadOnly Honoured
        "Smallest heartbeat interval that a share group may set for itself, in milliseconds.";
    "group.share.min.partition.max.record.locks" Int ["100"] between(100, 2000), ReadOnly Honoured
        "Smallest number of locked records that a share group may set for itself.";
    "group.share.min.record.lock.duration.ms" Int ["15000"] between(1000, 30000), ReadOnly Honoured
        "Shortest lock that a share group may set for itself, in milliseconds.";
    "group.share.min.session.timeout.ms" Int ["45000"] at_least(1), ReadOnly Honoured
        "Smallest session timeout that a share group may set for itself, in milliseconds.";
    "group.share.partition.max.record.locks" Int ["2000"] between(100, 10000), ReadOnly Honoured
        "Unfinished records of one partition that a share group may have in flight.";
    "group.share.persister.class.name" String ["org.apache.kafka.server.share.persister.DefaultStatePersister"] ANY, ReadOnly AcceptedNoEffect Internal
        "Java class that keeps the state of share groups.";
    "group.share.record.lock.duration.ms" Int ["30000"] between(1000, 3600000), ReadOnly Honoured
        "Milliseconds that a record stays locked for the member that got it.";
    "group.share.session.timeout.ms" Int ["45000"] at_least(1), ReadOnly Honoured
        "Milliseconds without heartbeat after which a share member is dropped.";
    "share.coordinator.append.linger.ms" Int ["-1"] at_least(-1), ReadOnly AcceptedNoEffect
        "Milliseconds that the share coordinator gathers writes.";
    "share.coordinator.cached.buffer.max.bytes" Int ["1048588"] at_least(524288), ClusterWide AcceptedNoEffect
        "Largest write buffer that the share coordinator keeps for the next write.";
    "share.coordinator.cold.partition.snapshot.interval.ms" Int ["300000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds after which the state of a quiet partition is written as a whole.";
    "share.coordinator.load.buffer.size" Int ["5242880"] at_least(1), ReadOnly AcceptedNoEffect
        "Bytes read at once when the share coordinator loads a partition.";
    "share.coordinator.snapshot.update.records.per.snapshot" Int ["500"] between(0, 500), ReadOnly AcceptedNoEffect
        "Changes of a partition after which its state is written as a whole.";
    "share.coordinator.state.topic.compression.codec" Int ["0"] ANY, ReadOnly AcceptedNoEffect
        "Codec number of the topic that holds the state of share groups.";
    "share.coordinator.state.topic.min.isr" Short ["2"] at_least(1), ReadOnly Honoured
        "min.insync.replicas of __share_group_state.";
    "share.coordinator.state.topic.num.partitions" Int ["50"] at_least(1), ReadOnly Honoured
        "Partitions of __share_group_state, when that topic is created.";
    "share.coordinator.state.topic.prune.interval.ms" Int ["300000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds between two deletions of records that nobody needs in that topic.";
    "share.coordinator.state.topic.replication.factor" Short ["3"] at_least(1), ReadOnly Honoured
        "Replication factor of __share_group_state.";
    "share.coordinator.state.topic.segment.bytes" Int ["8388608"] at_least(1), ReadOnly Honoured
        "Segment size of __share_group_state in bytes.";
    "share.coordinator.threads" Int ["1"] at_least(1), ReadOnly AcceptedNoEffect
        "Threads of the share coordinator.";
    "share.coordinator.write.timeout.ms" Int ["5000"] at_least(1), ReadOnly Honoured
        "Milliseconds that an acknowledgement may wait until it is durable.";
    "share.fetch.purgatory.purge.interval.requests" Int ["1000"] ANY, ReadOnly AcceptedNoEffect
        "Answered requests after which waiting fetches of share groups are tidied up.";
}
