//! Groups as metrics show them.

use std::ops::Bound;
use std::sync::Arc;

use chronik_model::{Offset, TopicId};

use crate::group::coordinator::GroupCoordinator;

/// A group at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group_id: Arc<str>,
    /// As ListGroups names it: "Empty", "Stable", "Reconciling", ...
    pub state: &'static str,
    /// "classic" or "consumer".
    pub group_type: &'static str,
    /// Number of members.
    pub members: usize,
    /// What is committed, by topic and partition.
    pub offsets: Vec<CommittedOffset>,
    /// What its members read, whether they have committed there or not.
    pub assigned: Assigned,
}

/// Partitions as the protocol of a group names them. They may be gone, or be named twice.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assigned {
    /// Of a classic group or a streams group.
    pub by_name: Vec<(String, Vec<i32>)>,
    /// Of a consumer group.
    pub by_id: Vec<(TopicId, i32)>,
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Topic; it may be gone.
    pub topic: Arc<str>,
    /// Its id, or [`TopicId::ZERO`] where that was not written down.
    pub topic_id: TopicId,
    /// Partition; it may be gone.
    pub partition: i32,
    /// Next offset to consume.
    pub offset: Offset,
}

/// A committed offset with all that its consumer has said.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredOffset<'a> {
    /// Topic; it may be gone.
    pub topic: &'a str,
    /// Partition; it may be gone.
    pub partition: i32,
    /// Next offset to consume.
    pub offset: Offset,
    /// Leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// The client's own.
    pub metadata: &'a str,
    /// Wall clock of the commit, in ms.
    pub commit_ms: i64,
}

impl GroupCoordinator {
    /// The ids of its groups from `first` on, in order.
    pub fn group_ids_from<'a>(&'a self, first: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let range = (Bound::Included(first), Bound::Unbounded);
        self.groups.by_id.range::<str, _>(range).map(|it| &**it.0)
    }

    /// The groups behind `after`, or all, in order of their ids, each with its offsets.
    pub fn stored_offsets(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&str, Vec<StoredOffset<'_>>)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let groups = self.groups.by_id.range::<str, _>((start, Bound::Unbounded));
        groups.map(|(group_id, _)| {
            let topics = self.groups.offsets.of_group(group_id).into_iter().flatten();
            let offsets = topics.flat_map(|(topic, partitions)| {
                partitions.iter().map(|(partition, value)| StoredOffset {
                    topic,
                    partition: *partition,
                    offset: value.offset,
                    leader_epoch: value.leader_epoch,
                    metadata: &value.metadata,
                    commit_ms: value.commit_ms,
                })
            });
            (&**group_id, offsets.collect())
        })
    }

    /// All groups behind `after`, or all, in order of their ids. Each is made when it is asked for and
    /// costs as much as it has offsets and members, so a caller that takes some at a time and comes
    /// back with the last id keeps its steps short.
    pub fn status(&self, after: Option<&str>) -> impl Iterator<Item = GroupStatus> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let groups = self.groups.by_id.range::<str, _>((start, Bound::Unbounded));
        groups.map(|(group_id, group)| GroupStatus {
            group_id: Arc::clone(group_id),
            state: group.state_name(),
            group_type: group.type_name(),
            members: group.member_count(),
            offsets: self.committed(group_id),
            assigned: group.assigned(),
        })
    }

    fn committed(&self, group_id: &str) -> Vec<CommittedOffset> {
        let topics = self.groups.offsets.of_group(group_id).into_iter().flatten();
        let offsets = topics.flat_map(|(topic, partitions)| {
            partitions.iter().map(|(partition, value)| CommittedOffset {
                topic: Arc::clone(topic),
                topic_id: value.topic_id,
                partition: *partition,
                offset: value.offset,
            })
        });
        offsets.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::config::GroupConfig;
    use crate::group::offsets::record::OffsetValue;
    use crate::group::record::CoordinatorRecord;
    use crate::machine::Coordinator;

    fn coordinator(commits: &[(&str, &str, i32, i64)]) -> GroupCoordinator {
        let mut coordinator = GroupCoordinator::new(GroupConfig::default(), 7);
        for (group_id, topic, partition, offset) in commits {
            let record = CoordinatorRecord::OffsetCommit {
                group_id: (*group_id).into(),
                topic: (*topic).into(),
                partition: *partition,
                value: Some(OffsetValue {
                    offset: Offset(*offset),
                    leader_epoch: -1,
                    metadata: "".into(),
                    commit_ms: 0,
                    expire_ms: None,
                    topic_id: TopicId::ZERO,
                    is_copied: false,
                }),
            };
            coordinator.replay(&record.encode(), 0).unwrap();
        }
        coordinator
    }

    /// A group, and what it committed by topic and partition.
    type Expected<'a> = (&'a str, &'a [(&'a str, i32, i64)]);

    #[test]
    fn groups_come_in_order_with_all_they_committed() {
        let coordinator = coordinator(&[
            ("b", "t", 1, 5),
            ("a", "u", 0, 1),
            ("b", "s", 0, 2),
            ("b", "t", 1, 6),
        ]);
        let check = |after, expected: &[Expected<'_>]| {
            let found: Vec<_> = coordinator.status(after).collect();
            let found: Vec<_> = found
                .iter()
                .map(|group| {
                    assert_eq!((group.state, group.group_type), ("Empty", "classic"));
                    assert_eq!(group.members, 0);
                    let offsets = group.offsets.iter();
                    let offsets = offsets.map(|it| (&*it.topic, it.partition, it.offset.0));
                    (&*group.group_id, offsets.collect::<Vec<_>>())
                })
                .collect();
            let expected: Vec<_> = expected.iter().map(|(id, it)| (*id, it.to_vec())).collect();
            assert_eq!(found, expected, "after {after:?}");
        };
        check(
            None,
            &[("a", &[("u", 0, 1)]), ("b", &[("s", 0, 2), ("t", 1, 6)])],
        );
        check(Some("a"), &[("b", &[("s", 0, 2), ("t", 1, 6)])]);
        check(Some("aa"), &[("b", &[("s", 0, 2), ("t", 1, 6)])]);
        check(Some("b"), &[]);
    }
}
