//! The lag, offsets and members of groups.

use crate::family::{Family, gauges};

pub(super) const GROUPS: &[Family] = &[
    gauges(
        "chronik_group_topic_lag_records",
        "Lag of a group in a topic, in records. Absent while that of a partition is unknown",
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
        "chronik_group_topic_lag_unknown_partitions",
        "Partitions whose lag is unknown: their leader has not answered, or they have records and a member but no committed offset",
        &["group", "topic"],
        |s, out| s.groups.topic_lag_unknown(out),
    ),
    gauges(
        "chronik_group_topic_waiting_records",
        "Records that wait for their time in a share group with a delay. They are no lag",
        &["group", "topic"],
        |s, out| s.groups.topic_waiting(out),
    ),
    gauges(
        "chronik_group_topic_given_up_records",
        "Records that a share group has given up without a dead letter, since its offsets were last set",
        &["group", "topic"],
        |s, out| s.groups.topic_given_up(out),
    ),
    gauges(
        "chronik_group_topic_expired_records",
        "Records that were deleted before a share group had finished them, since its offsets were last set",
        &["group", "topic"],
        |s, out| s.groups.topic_expired(out),
    ),
    gauges(
        "chronik_group_topic_last_loss_timestamp_seconds",
        "When a record of a share group was last given up or has expired, in seconds since 1970",
        &["group", "topic"],
        |s, out| s.groups.topic_last_loss(out),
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
