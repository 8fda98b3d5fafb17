//! Groups and their committed offsets.

use chronik_protocol::api::Versions;
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use chronik_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic,
};
use chronik_protocol::messages::{
    DescribeGroupsRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest,
};
use serde::{Deserialize, Serialize};

use super::{PartitionName, by_topic, text, wire_group};
use crate::error::check;
use crate::{Answer, BrokerVersions, TypedCall};

/// A group as its coordinator lists it. What an older broker does not tell is empty.
#[derive(Debug, Clone)]
pub struct GroupListing {
    /// Its id.
    pub id: String,
    /// Its type, from Kafka 3.8 on.
    pub kind: String,
    /// What its members speak, such as `consumer`.
    pub protocol: String,
    /// As Kafka's tools write it, from Kafka 2.6 on.
    pub state: String,
}

/// The offset of a group in one partition. Backups store its JSON.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Of the next record to consume.
    pub offset: i64,
    /// The consumer's own.
    pub metadata: String,
}

/// The answer to OffsetFetch for one group.
#[derive(Debug)]
pub struct GroupOffsets {
    /// Of the whole group; 0 for none.
    pub error_code: i16,
    /// Each with its error code. The offset is negative where nothing is committed.
    pub partitions: Vec<(i16, CommittedOffset)>,
}

impl GroupListing {
    /// True also if the state is not known.
    #[must_use]
    pub fn has_members(&self) -> bool {
        !matches!(&*self.state, "Empty" | "Dead")
    }
}

impl GroupOffsets {
    /// The error codes of the group and of its partitions.
    #[must_use]
    pub fn codes(&self) -> Vec<i16> {
        let of_partitions = self.partitions.iter().map(|it| it.0);
        [self.error_code].into_iter().chain(of_partitions).collect()
    }

    /// What is committed, by topic and partition; or the first error.
    pub fn committed(self) -> Answer<Vec<CommittedOffset>> {
        (self.codes().into_iter()).try_for_each(|code| check(code, None))?;
        let all = self.partitions.into_iter().map(|it| it.1);
        let mut offsets: Vec<_> = all.filter(|it| it.offset >= 0).collect();
        offsets.sort();
        Ok(offsets)
    }
}

/// The groups that one broker coordinates: those in these states, or without any all.
pub fn list_groups(states: &[String]) -> TypedCall<ListGroupsRequest, Answer<Vec<GroupListing>>> {
    let states = states.iter().map(|it| text(it)).collect();
    let request = ListGroupsRequest::default().with_states_filter(states);
    TypedCall::new(request, |response| {
        check(response.error_code, None)?;
        let groups = response.groups.iter().map(|it| GroupListing {
            id: it.group_id.to_string(),
            kind: it.group_type.to_string(),
            protocol: it.protocol_type.to_string(),
            state: it.group_state.to_string(),
        });
        Ok(groups.collect())
    })
}

/// The id and the state of each of these classic groups that can be described.
pub fn group_states(groups: &[String]) -> TypedCall<DescribeGroupsRequest, Vec<(String, String)>> {
    let groups = groups.iter().map(|it| wire_group(it)).collect();
    let request = DescribeGroupsRequest::default().with_groups(groups);
    TypedCall::new(request, |response| {
        let groups = response.groups.iter().filter(|it| it.error_code == 0);
        Vec::from_iter(groups.map(|it| (it.group_id.to_string(), it.group_state.to_string())))
    })
}

/// The two layouts of OffsetFetch have the same fields in different types.
macro_rules! group_offsets {
    ($group:expr) => {{
        let partitions = $group.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let offset = CommittedOffset {
                    topic: topic.name.to_string(),
                    partition: it.partition_index,
                    offset: it.committed_offset,
                    metadata: it.metadata.as_deref().unwrap_or_default().to_owned(),
                };
                (it.error_code, offset)
            })
        });
        GroupOffsets {
            error_code: $group.error_code,
            partitions: partitions.collect(),
        }
    }};
}

/// The offsets of a group in these partitions, or in all.
pub fn fetch_offsets(
    group: &str,
    partitions: Option<&[PartitionName]>,
) -> TypedCall<OffsetFetchRequest, GroupOffsets> {
    let topic = |name, indexes| {
        OffsetFetchRequestTopic::default()
            .with_name(name)
            .with_partition_indexes(indexes)
    };
    let topics =
        partitions.map(|all| by_topic(all.iter().map(|it| (it.0.as_str(), it.1.0)), topic));
    let request = OffsetFetchRequest::default().with_group_id(wire_group(group));
    TypedCall::new(request.with_topics(topics), |it| group_offsets!(it))
}

/// All offsets of groups of one coordinator, in as few calls as its versions allow. With `require_stable`, a broker from Kafka 2.5
/// on refuses an offset while a transaction commits it.
pub fn fetch_offsets_of_groups(
    broker: &BrokerVersions,
    groups: &[String],
    require_stable: bool,
) -> Vec<TypedCall<OffsetFetchRequest, Vec<(String, GroupOffsets)>>> {
    let versions = Versions { min: 2, max: 8 };
    let version = broker.highest::<OffsetFetchRequest>(versions);
    let request =
        OffsetFetchRequest::default().with_require_stable(require_stable && version >= Some(7));
    let mut calls = Vec::new();
    if version >= Some(8) {
        let all = OffsetFetchRequestGroup::default().with_topics(None);
        let asked = (groups.iter()).map(|it| all.clone().with_group_id(wire_group(it)));
        let request = request.with_groups(asked.collect());
        calls.push(TypedCall::new(request, |response| {
            let groups = response.groups.iter();
            Vec::from_iter(groups.map(|it| (it.group_id.to_string(), group_offsets!(it))))
        }));
    } else {
        calls.extend(groups.iter().cloned().map(|group| {
            let request = request.clone().with_group_id(wire_group(&group));
            TypedCall::new(request.with_topics(None), move |it| {
                vec![(group.clone(), group_offsets!(it))]
            })
        }));
    }
    calls.iter_mut().for_each(|it| it.versions = versions);
    calls
}

/// Commits as the member with this id and generation, or from outside the group. The offsets get no leader epoch. The answer has
/// the error codes of the partitions that have failed.
pub fn commit_offsets(
    group: &str,
    member: Option<(String, i32)>,
    offsets: &[CommittedOffset],
) -> TypedCall<OffsetCommitRequest, Vec<i16>> {
    let partitions = offsets.iter().map(|it| {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(it.partition)
            .with_committed_offset(it.offset)
            .with_committed_metadata(Some(text(&it.metadata)));
        (it.topic.as_str(), partition)
    });
    let topics = by_topic(partitions, |name, all| {
        OffsetCommitRequestTopic::default()
            .with_name(name)
            .with_partitions(all)
    });
    let (member_id, generation) = member.unwrap_or((String::new(), -1));
    let request = OffsetCommitRequest::default()
        .with_group_id(wire_group(group))
        .with_member_id(member_id.into())
        .with_generation_id_or_member_epoch(generation)
        .with_topics(topics);
    TypedCall::new(request, |response| {
        let partitions = response.topics.iter().flat_map(|it| &it.partitions);
        Vec::from_iter(partitions.map(|it| it.error_code).filter(|it| *it != 0))
    })
}

/// The same from outside the group, for offsets that never expire. Only the versions up to 4 can say so.
pub fn commit_offsets_for_good(
    group: &str,
    offsets: &[CommittedOffset],
) -> TypedCall<OffsetCommitRequest, Vec<i16>> {
    let mut call = commit_offsets(group, None, offsets);
    // A broker adds it to the present time.
    (call.request.retention_time_ms, call.versions.max) = (i64::MAX / 2, 4);
    call
}

/// Deletes committed offsets. The answer has the error codes of the group and of the partitions, 0 for none.
pub fn delete_offsets(
    group: &str,
    offsets: &[CommittedOffset],
) -> TypedCall<OffsetDeleteRequest, Vec<i16>> {
    let partition = |index| OffsetDeleteRequestPartition::default().with_partition_index(index);
    let partitions = offsets
        .iter()
        .map(|it| (&*it.topic, partition(it.partition)));
    let topics = by_topic(partitions, |name, all| {
        OffsetDeleteRequestTopic::default()
            .with_name(name)
            .with_partitions(all)
    });
    let request = OffsetDeleteRequest::default().with_group_id(wire_group(group));
    TypedCall::new(request.with_topics(topics), |response| {
        let partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let codes = partitions.map(|it| it.error_code);
        [response.error_code].into_iter().chain(codes).collect()
    })
}
