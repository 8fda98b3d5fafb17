//! Streams groups (KIP-1071).

use crate::config::key::{ANY, at_least, config_keys};

config_keys! { STREAMS_GROUPS:
    "group.streams.acceptable.recovery.lag" Long ["10000"] at_least(0), ReadOnly AcceptedNoEffect Internal
        "Offsets that a warm-up task may lack when it becomes active.";
    "group.streams.assignment.interval.ms" Int ["1000"] at_least(0), ClusterWide Honoured(NextHeartbeat)
        "Least milliseconds between two assignments of one streams group.";
    "group.streams.assignor.offload.enable" Boolean ["true"] ANY, ClusterWide AcceptedNoEffect Internal
        "Computes assignments on background threads.";
    "group.streams.assignors" List ["sticky"] ANY, ReadOnly AcceptedNoEffect
        "Assignors of streams groups.";
    "group.streams.heartbeat.interval.ms" Int ["5000"] at_least(1), ReadOnly Honoured
        "Milliseconds between heartbeats of a streams member.";
    "group.streams.initial.rebalance.delay.ms" Int ["3000"] at_least(0), ReadOnly Honoured
        "Milliseconds that a new streams group waits for more members before its first assignment.";
    "group.streams.max.assignment.interval.ms" Int ["15000"] at_least(0), ReadOnly Honoured
        "Largest assignment interval that a streams group may set for itself, in milliseconds.";
    "group.streams.max.heartbeat.interval.ms" Int ["15000"] at_least(1), ReadOnly Honoured
        "Largest heartbeat interval that a streams group may set for itself, in milliseconds.";
    "group.streams.max.session.timeout.ms" Int ["60000"] at_least(1), ReadOnly Honoured
        "Largest session timeout that a streams group may set for itself, in milliseconds.";
    "group.streams.max.size" Int ["2147483647"] at_least(1), ReadOnly Honoured
        "Members that a streams group may have.";
    "group.streams.max.standby.replicas" Int ["2"] at_least(0), ReadOnly Honoured
        "Largest number of standby tasks that a streams group may set for itself.";
    "group.streams.max.warmup.replicas" Int ["20"] at_least(0), ReadOnly AcceptedNoEffect Internal
        "Largest number of warm-up tasks that a streams group may set for itself.";
    "group.streams.min.assignment.interval.ms" Int ["0"] at_least(0), ReadOnly Honoured
        "Smallest assignment interval that a streams group may set for itself, in milliseconds.";
    "group.streams.min.heartbeat.interval.ms" Int ["5000"] at_least(1), ReadOnly Honoured
        "Smallest heartbeat interval that a streams group may set for itself, in milliseconds.";
    "group.streams.min.session.timeout.ms" Int ["45000"] at_least(1), ReadOnly Honoured
        "Smallest session timeout that a streams group may set for itself, in milliseconds.";
    "group.streams.min.task.offset.interval.ms" Int ["15000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Smallest task offset interval that a streams group may set for itself, in milliseconds.";
    "group.streams.num.standby.replicas" Int ["0"] at_least(0), ReadOnly Honoured
        "Standby tasks of each stateful task.";
    "group.streams.num.warmup.replicas" Int ["2"] at_least(0), ReadOnly AcceptedNoEffect Internal
        "Warm-up tasks of a streams group.";
    "group.streams.rack.aware.assignment.tags" List [""] ANY, ReadOnly AcceptedNoEffect
        "Client tags over which standby tasks are spread.";
    "group.streams.session.timeout.ms" Int ["45000"] at_least(1), ReadOnly Honoured
        "Milliseconds without heartbeat after which a streams member is dropped.";
    "group.streams.task.offset.interval.ms" Int ["60000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds between two reports of a member's task offsets.";
    "group.streams.topology.description.plugin.class" Class [] ANY, ReadOnly AcceptedNoEffect
        "Java class that stores descriptions of topologies.";
}
