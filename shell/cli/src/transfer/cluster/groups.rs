//! Groups and their committed offsets.

use std::collections::BTreeMap;

use chronik_client::{ClientError, ClientResult, Target, call_coordinator, check, wire_group};
use chronik_model::batch::partition_for_group;
use chronik_model::{ErrorCode, PartitionIndex};
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::{
    self, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest, StrBytes,
};

use super::{Cluster, OFFSETS_TOPIC};
use crate::transfer::state::Committed;

/// Most offsets of one commit, which becomes one batch.
const OFFSETS_AT_ONCE: usize = 200;

/// A group as brokers list it.
#[derive(Debug, Clone, Copy)]
pub struct Listed {
    /// Whether it has members.
    pub has_members: bool,
    /// Whether it is a share group.
    pub is_share: bool,
}

impl Cluster {
    /// Every group, and whether it has members.
    pub fn groups(&mut self) -> ClientResult<BTreeMap<String, bool>> {
        let groups = self.all_groups()?.into_iter();
        Ok(groups.map(|(name, it)| (name, it.has_members)).collect())
    }

    /// Every group.
    ///
    /// A broker lists the groups that it coordinates, and says nothing of those that have no coordinator at the moment.
    /// So the list counts only if every partition of the offsets had the same leader before and after.
    pub fn all_groups(&mut self) -> ClientResult<BTreeMap<String, Listed>> {
        self.patiently(None, |it| {
            let before = it.coordinators()?;
            let groups = it.listed_groups()?;
            if before == it.coordinators()? {
                Ok(groups)
            } else {
                Err(ClientError::cannot(
                    "list the groups",
                    "their coordinators keep moving",
                ))
            }
        })
    }

    /// The groups of the brokers that answer.
    pub fn some_groups(&mut self) -> BTreeMap<String, Listed> {
        let mut groups = BTreeMap::new();
        for node in self.client.nodes().unwrap_or_default() {
            groups.extend(self.groups_of(Target::Broker(node)).unwrap_or_default());
        }
        groups
    }

    /// The leader epochs of the offsets' partitions, if the coordinator of each answers.
    fn coordinators(&mut self) -> ClientResult<Vec<i32>> {
        let topics = self.client.all_topics()?;
        let Some(topic) = topics.iter().find(|it| it.name.as_str() == OFFSETS_TOPIC) else {
            return Ok(Vec::new());
        };
        let groups = group_of_each(topic.partitions.len());
        for (partition, group) in topic.partitions.iter().zip(groups.values()) {
            let what = &format!("list the groups of {OFFSETS_TOPIC} [{}]", partition.index.0);
            let leader = partition
                .leader
                .ok_or_else(|| ClientError::cannot(what, "it has no leader"))?;
            let answer = self
                .client
                .call(Target::Broker(leader), &all_offsets_of(group))?;
            check(answer.error_code, None, what)?;
        }
        Ok(topic
            .partitions
            .iter()
            .map(|it| it.leader_epoch.0)
            .collect())
    }

    fn listed_groups(&mut self) -> ClientResult<BTreeMap<String, Listed>> {
        let mut groups = BTreeMap::new();
        for node in self.client.nodes()? {
            groups.extend(self.groups_of(Target::Broker(node))?);
        }
        Ok(groups)
    }

    fn groups_of(&mut self, broker: Target) -> ClientResult<Vec<(String, Listed)>> {
        let answer = self.client.call(broker, &ListGroupsRequest::default())?;
        check(answer.error_code, None, "list the groups")?;
        let groups = answer.groups.into_iter().map(|group| {
            let listed = Listed {
                has_members: !matches!(&*group.group_state, "Empty" | "Dead"),
                is_share: group.group_type.eq_ignore_ascii_case("share"),
            };
            (group.group_id.to_string(), listed)
        });
        Ok(groups.collect())
    }

    /// Everything that a group has committed, by topic and partition.
    pub fn committed(&mut self, group: &str) -> ClientResult<Vec<Committed>> {
        let what = &format!("read the offsets of group {group}");
        let request = all_offsets_of(group);
        self.patiently(None, |it| {
            let answer = call_coordinator(&mut it.client, group, &request, |_| Vec::new())?;
            // Share groups have no offsets of this kind.
            if answer.error_code != ErrorCode::GroupIdNotFound.code() {
                check(answer.error_code, None, what)?;
            }
            let mut found = Vec::new();
            for topic in &answer.topics {
                for partition in &topic.partitions {
                    check(partition.error_code, None, what)?;
                    found.extend((partition.committed_offset >= 0).then(|| Committed {
                        topic: topic.name.to_string(),
                        partition: partition.partition_index,
                        offset: partition.committed_offset,
                        metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                    }));
                }
            }
            found.sort();
            Ok(found)
        })
    }

    /// Commits for a group without members. The offsets have no leader epoch: it would be another cluster's.
    pub fn commit(&mut self, group: &str, offsets: &[Committed]) -> ClientResult<()> {
        let partition = |it: &Committed| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(it.partition)
                .with_committed_offset(it.offset)
                .with_committed_leader_epoch(-1)
                .with_committed_metadata(Some(StrBytes::from_string(it.metadata.clone())))
        };
        let topic = |of_topic: &[Committed]| {
            let name = StrBytes::from_string(of_topic[0].topic.clone());
            OffsetCommitRequestTopic::default()
                .with_name(messages::TopicName(name))
                .with_partitions(of_topic.iter().map(partition).collect())
        };
        for offsets in offsets.chunks(OFFSETS_AT_ONCE) {
            let request = OffsetCommitRequest::default()
                .with_group_id(wire_group(group))
                .with_generation_id_or_member_epoch(-1)
                .with_retention_time_ms(-1)
                .with_topics(
                    offsets
                        .chunk_by(|a, b| a.topic == b.topic)
                        .map(topic)
                        .collect(),
                );
            self.patiently(None, |it| {
                let answer = call_coordinator(&mut it.client, group, &request, |_| Vec::new())?;
                let mut partitions = answer.topics.iter().flat_map(|it| &it.partitions);
                let what = &format!("restore the offsets of group {group}");
                partitions.try_for_each(|it| check(it.error_code, None, what))
            })?;
        }
        Ok(())
    }
}

fn all_offsets_of(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest::default()
        .with_group_id(wire_group(group))
        .with_topics(None)
}

/// For each of so many partitions of the offsets, the name of a group that belongs to it.
fn group_of_each(partitions: usize) -> BTreeMap<PartitionIndex, String> {
    let mut groups = BTreeMap::new();
    for number in 0.. {
        if groups.len() == partitions {
            break;
        }
        let group = format!("chronik-backup-{number}");
        groups
            .entry(partition_for_group(&group, partitions))
            .or_insert(group);
    }
    groups
}
