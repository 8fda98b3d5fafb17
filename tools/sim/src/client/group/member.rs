//! Who somebody is in a group, and the requests that say so.

use bytes::Bytes;
use chronik_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use chronik_protocol::messages::leave_group_request::MemberIdentity;
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use chronik_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use chronik_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use chronik_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, StrBytes,
    SyncGroupRequest,
};

use crate::client::catalog::Partition;
use crate::client::requests::{by_topic, indexes_by_topic};

/// A member as its coordinator knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) group: GroupId,
    /// Empty without membership.
    pub(crate) id: StrBytes,
    /// `group.instance.id` of a static member.
    pub(crate) instance: Option<StrBytes>,
    /// Generation or member epoch; -1 without membership.
    pub(crate) epoch: i32,
}

impl Member {
    /// Somebody who has not joined.
    pub(crate) const fn outside(group: StrBytes) -> Self {
        Self {
            group: GroupId(group),
            id: StrBytes::new(),
            instance: None,
            epoch: -1,
        }
    }

    /// The caller adds the timeouts.
    pub(crate) fn join(&self, assignor: &'static str, subscription: Bytes) -> JoinGroupRequest {
        let protocol = JoinGroupRequestProtocol::default().with_name(assignor.into());
        JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol.with_metadata(subscription)])
    }

    /// The leader brings the assignment for each member id.
    pub(crate) fn sync(
        &self,
        joined: JoinGroupResponse,
        assignments: Vec<(StrBytes, Bytes)>,
    ) -> SyncGroupRequest {
        let assignments = assignments.into_iter().map(|(member, assignment)| {
            let entry = SyncGroupRequestAssignment::default().with_member_id(member);
            entry.with_assignment(assignment)
        });
        SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.epoch)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_protocol_type(joined.protocol_type)
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments.collect())
    }

    pub(super) fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.epoch)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
    }

    pub(crate) fn leave(&self, version: i16) -> LeaveGroupRequest {
        let request = LeaveGroupRequest::default().with_group_id(self.group.clone());
        let id = self.id.clone();
        match version {
            ..3 => request.with_member_id(id),
            3.. => request.with_members(vec![MemberIdentity::default().with_member_id(id)]),
        }
    }

    /// One that says that nothing has changed.
    pub(super) fn consumer_heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_instance_id(self.instance.clone())
            .with_rebalance_timeout_ms(-1)
            .with_subscribed_topic_names(None)
            .with_topic_partitions(None)
    }

    pub(crate) fn commit(&self, offsets: &[(Partition, i64)]) -> OffsetCommitRequest {
        let parts = offsets.iter().map(|&(it, offset)| {
            let part = OffsetCommitRequestPartition::default().with_partition_index(it.index);
            (it, part.with_committed_offset(offset))
        });
        let topics = by_topic(parts, |it, parts| {
            let topic = OffsetCommitRequestTopic::default().with_name(it.name());
            topic.with_partitions(parts)
        });
        OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(topics)
    }

    pub(crate) fn delete_offset(&self, partition: Partition) -> OffsetDeleteRequest {
        let part = OffsetDeleteRequestPartition::default().with_partition_index(partition.index);
        let topic = OffsetDeleteRequestTopic::default().with_name(partition.name());
        let request = OffsetDeleteRequest::default().with_group_id(self.group.clone());
        request.with_topics(vec![topic.with_partitions(vec![part])])
    }

    /// Up to version 7.
    pub(crate) fn fetch_offsets(&self, partitions: &[Partition]) -> OffsetFetchRequest {
        let topics = indexes_by_topic(partitions, |it, indexes| {
            let topic = OffsetFetchRequestTopic::default().with_name(it.name());
            topic.with_partition_indexes(indexes)
        });
        let request = OffsetFetchRequest::default().with_group_id(self.group.clone());
        request.with_topics(Some(topics))
    }

    /// The same from version 8 on.
    pub(crate) fn fetch_group_offsets(
        &self,
        partitions: &[Partition],
        names_itself: bool,
    ) -> OffsetFetchRequest {
        let topics = indexes_by_topic(partitions, |it, indexes| {
            let topic = OffsetFetchRequestTopics::default().with_name(it.name());
            topic.with_partition_indexes(indexes)
        });
        let mut group = OffsetFetchRequestGroup::default().with_group_id(self.group.clone());
        if names_itself {
            (group.member_id, group.member_epoch) = (Some(self.id.clone()), self.epoch);
        }
        OffsetFetchRequest::default().with_groups(vec![group.with_topics(Some(topics))])
    }
}
