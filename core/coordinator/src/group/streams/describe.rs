//! StreamsGroupDescribe.

use std::collections::BTreeMap;

use chronik_model::ErrorCode;
use chronik_model::streams::{
    DescribedGroup, DescribedMember, DescribedSubtopology, InternalTopic, Subtopology, TaskOffset,
};
use chronik_streams::{Task, roles};

use super::StreamsGroup;
use super::assignment::layout_of;
use super::group::Member;
use crate::group::Group;
use crate::topics::Topics;

impl StreamsGroup {
    /// The topology is shown on the topics of this moment, whether or not a member has been here since the load.
    pub(super) fn describe(&self, topics: &dyn Topics) -> DescribedGroup {
        let topology = self.topology.as_ref().map(|topology| {
            let topics = layout_of(topology, topics)
                .trouble
                .is_none()
                .then_some(topics);
            let parts = topology
                .subtopologies
                .iter()
                .map(|it| described(it, topics));
            (topology.epoch, Some(parts.collect()))
        });
        let members = self
            .members
            .iter()
            .map(|(id, it)| self.describe_member(id, it));
        DescribedGroup {
            state: self.state_name().to_owned(),
            group_epoch: self.epochs.group_epoch(),
            assignment_epoch: self.target_epoch(),
            topology,
            assignor: Some("sticky".to_owned()),
            members: members.collect(),
            ..DescribedGroup::bare(self.id.to_string(), ErrorCode::None, None)
        }
    }

    fn describe_member(&self, member_id: &str, member: &Member) -> DescribedMember {
        let metadata = member.metadata.clone();
        DescribedMember {
            member_id: member_id.to_owned(),
            member_epoch: member.current.epoch,
            instance_id: metadata.instance_id,
            rack_id: metadata.rack_id,
            client_id: metadata.client_id,
            client_host: metadata.client_host,
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id,
            endpoint: metadata.endpoint,
            client_tags: metadata.client_tags,
            task_offsets: listed(&member.offsets),
            task_end_offsets: listed(&member.end_offsets),
            assignment: roles(&member.current.tasks()),
            target: self
                .epochs
                .targets()
                .get(member_id)
                .map(roles)
                .unwrap_or_default(),
            is_classic: false,
        }
    }
}

/// With `topics`, each internal topic has the partitions that it has there.
fn described(part: &Subtopology, topics: Option<&dyn Topics>) -> DescribedSubtopology {
    let sorted = |names: &[String]| {
        let mut names = names.to_vec();
        names.sort_unstable();
        names
    };
    let sized = |internal: &[InternalTopic]| {
        let mut internal = internal.to_vec();
        for topic in &mut internal {
            let found = topics.and_then(|topics| topics.by_name(&topic.name));
            topic.partitions = found.map_or(topic.partitions, |it| it.partitions);
        }
        internal.sort_by(|left, right| left.name.cmp(&right.name));
        internal
    };
    DescribedSubtopology {
        id: part.id.clone(),
        sources: sorted(&part.sources),
        repartition_sinks: sorted(&part.repartition_sinks),
        changelogs: sized(&part.changelogs),
        repartition_sources: sized(&part.repartition_sources),
    }
}

fn listed(offsets: &BTreeMap<Task, i64>) -> Vec<TaskOffset> {
    let offsets = offsets.iter().map(|(task, offset)| TaskOffset {
        subtopology: task.subtopology.to_string(),
        partition: task.partition,
        offset: *offset,
    });
    offsets.collect()
}
