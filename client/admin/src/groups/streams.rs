//! Streams groups (KIP-1071): members with tasks.

use chronik_client::{Client, ClientResult, call_coordinator, check, described};
use chronik_model::streams::{DescribedMember, DescribedSubtopology, Numbered};
use chronik_protocol::streams::DescribeRequest;
use serde::Serialize;

use super::{Group, GroupMember};

described! {
    /// What a member of a streams group runs. A task is written as Kafka Streams does: `SUBTOPOLOGY_PARTITION`.
    #[derive(Debug, Serialize)]
    pub struct Tasks {
        /// Of a streams group: the id of its process.
        pub process: String,
        /// Of a streams group: the tasks that it processes.
        pub active: Vec<String>,
        /// Of a streams group: the tasks of whose state it keeps a copy.
        pub standby: Vec<String>,
    }
}

/// The group without its partitions; `None` if there is no streams group of this name.
pub(super) fn ask(client: &mut Client, name: &str) -> ClientResult<Option<Group>> {
    let request = DescribeRequest {
        include_description: false,
        group_ids: vec![name.to_owned()],
        include_authorized_operations: false,
    };
    let answer = call_coordinator(client, name, &request, |answer| {
        answer.groups.iter().map(|it| it.error.code()).collect()
    });
    let group = super::if_served(answer)?.and_then(|it| it.groups.into_iter().next());
    let Some(group) = group.filter(|it| !super::is_of_no_group(it.error.code())) else {
        return Ok(None);
    };
    let what = format_args!("describe group {name}");
    check(group.error.code(), group.message.as_deref(), what)?;
    let subtopologies = group.topology.and_then(|it| it.1).unwrap_or_default();
    let members = group
        .members
        .into_iter()
        .map(|it| member(it, &subtopologies));
    Ok(Some(Group {
        group: name.to_owned(),
        r#type: Group::STREAMS,
        state: group.state,
        members: members.collect(),
        ..Group::default()
    }))
}

/// An active task reads its partition of each source of its subtopology.
fn member(member: DescribedMember, subtopologies: &[DescribedSubtopology]) -> GroupMember {
    let mut partitions = Vec::new();
    for (id, indexes) in &member.assignment.active {
        for subtopology in subtopologies.iter().filter(|it| it.id == *id) {
            let repartitioned = subtopology.repartition_sources.iter().map(|it| &it.name);
            for topic in subtopology.sources.iter().chain(repartitioned) {
                partitions.extend(indexes.iter().map(|index| (topic.clone(), *index)));
            }
        }
    }
    GroupMember {
        member: member.member_id,
        client_id: member.client_id,
        host: member.client_host,
        partitions,
        tasks: Some(Tasks {
            process: member.process_id,
            active: names(&member.assignment.active),
            standby: names(&member.assignment.standby),
        }),
    }
}

fn names(tasks: &Numbered) -> Vec<String> {
    let all = tasks
        .iter()
        .flat_map(|(id, indexes)| indexes.iter().map(move |it| format!("{id}_{it}")));
    all.collect()
}
