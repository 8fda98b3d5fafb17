//! State, members and lag of a group.

use std::collections::BTreeMap;

use chronik_client::shape::Shape;
use chronik_client::{
    Client, ClientError, ClientResult, assigned_partitions, call_coordinator, check, described,
    list_offset,
};
use chronik_client_core::calls::{IfMissing, LATEST, wire_group};
use chronik_model::{ErrorCode, PartitionIndex, TopicName};
use chronik_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
};
use serde::Serialize;

use super::{
    Committed, Stored, Tasks, Unfinished, committed, if_served, is_of_no_group, shared, streams,
};
use crate::known_offsets::KnownOffsets;

/// A group of any type.
#[derive(Debug, Default, Serialize)]
pub struct Group {
    /// Its id.
    pub group: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub r#type: &'static str,
    /// As Kafka's tools write it.
    pub state: String,
    /// Empty without members.
    pub assignor: String,
    /// The sum of the lags of its partitions.
    pub lag: i64,
    /// In the coordinator's order.
    pub members: Vec<GroupMember>,
    /// Those that are committed or assigned, by topic and index.
    pub partitions: Vec<Position>,
}

described! {
    /// A member of a group.
    #[derive(Debug, Serialize)]
    pub struct GroupMember {
        /// Its id.
        pub member: String,
        /// Its client.id.
        pub client_id: String,
        /// Its address.
        pub host: String,
        // Topic names and partitions; empty where the protocol is not the consumers'. JSON has their number.
        /// How many it has.
        #[serde(serialize_with = "count")]
        pub partitions: Vec<(String, i32)> as Shape::Integer,
        /// Only in a streams group.
        #[serde(flatten)]
        pub tasks: Option<Tasks>,
    }
}

described! {
    /// One partition of a group.
    #[derive(Debug, Serialize)]
    pub struct Position {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// Null if the group has committed nothing. Of a share group, its start offset.
        pub committed: Option<i64>,
        /// The high watermark.
        pub end: Option<i64>,
        /// Records between them, without those that are finished or waiting in a share group.
        pub lag: Option<i64>,
        /// Who reads it.
        pub member: Option<String>,
        /// Of that member.
        pub client_id: Option<String>,
        /// Of that member.
        pub host: Option<String>,
        /// Only in a share group.
        #[serde(flatten)]
        pub stored: Option<Stored>,
        /// Only in a share group, if the leader tells it.
        #[serde(flatten)]
        pub unfinished: Option<Unfinished>,
    }
}

impl Group {
    /// The type of a share group.
    pub const SHARE: &'static str = "share";
    /// The type of a streams group.
    pub const STREAMS: &'static str = "streams";
}

/// A group with its members and its lag.
///
/// # Errors
/// Those of [`call_coordinator`] and [`list_offset`], and [`ClientError::Refused`] for a group that is not there.
pub fn describe(client: &mut Client, name: &str) -> ClientResult<Group> {
    let mut group = ask(client, name)?;
    if group.r#type == Group::SHARE {
        group.partitions = shared_positions(client, name)?;
        shared::add_unfinished(client, &mut group);
    } else {
        let offsets = committed(client, name)?;
        group.partitions = positions(client, &group, &offsets)?;
    }
    if group.r#type == Group::STREAMS {
        // A source may have fewer partitions than its subtopology has tasks.
        group
            .partitions
            .retain(|it| it.committed.or(it.end).is_some());
    }
    group.lag = group.partitions.iter().filter_map(|it| it.lag).sum();
    Ok(group)
}

fn count<S: serde::Serializer>(partitions: &[(String, i32)], to: S) -> Result<S::Ok, S::Error> {
    partitions.len().serialize(to)
}

/// Asks in the classic way first, which every broker knows; groups of the other types
/// are not there for it.
pub(super) fn ask(client: &mut Client, name: &str) -> ClientResult<Group> {
    let mut request = DescribeGroupsRequest::default();
    request.groups = vec![wire_group(name)];
    let answer = call_coordinator(client, name, &request, |answer| {
        answer.groups.iter().map(|group| group.error_code).collect()
    })?;
    let what = || format!("describe group {name}");
    let missing = ErrorCode::GroupIdNotFound.code();
    let Some(group) = answer.groups.into_iter().next() else {
        return Err(ClientError::refused(what(), missing, None));
    };
    if group.error_code == ErrorCode::None.code() && &*group.group_state != "Dead" {
        return Ok(of_classic(name, &group));
    }
    if group.error_code != ErrorCode::None.code() && group.error_code != missing {
        let message = group.error_message.as_deref();
        return Err(ClientError::refused(what(), group.error_code, message));
    }
    for ask in [describe_consumer, shared::ask, streams::ask] {
        if let Some(group) = ask(client, name)? {
            return Ok(group);
        }
    }
    let why = format!("Group {name} not found");
    Err(ClientError::refused(what(), missing, Some(&why)))
}

fn describe_consumer(client: &mut Client, name: &str) -> ClientResult<Option<Group>> {
    let mut request = ConsumerGroupDescribeRequest::default();
    request.group_ids = vec![wire_group(name)];
    let answer = call_coordinator(client, name, &request, |answer| {
        answer.groups.iter().map(|group| group.error_code).collect()
    });
    let group = if_served(answer)?.and_then(|it| it.groups.into_iter().next());
    let Some(group) = group.filter(|it| !is_of_no_group(it.error_code)) else {
        return Ok(None);
    };
    let what = format_args!("describe group {name}");
    check(group.error_code, group.error_message.as_deref(), what)?;
    Ok(Some(of_consumer(name, &group)))
}

pub(super) fn of_classic(name: &str, group: &classic::DescribedGroup) -> Group {
    let is_consumer = &*group.protocol_type == "consumer";
    let member = |member: &classic::DescribedGroupMember| GroupMember {
        member: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: match is_consumer {
            true => assigned_partitions(&member.member_assignment).unwrap_or_default(),
            false => Vec::new(),
        },
        tasks: None,
    };
    Group {
        group: name.to_owned(),
        r#type: "classic",
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        members: group.members.iter().map(member).collect(),
        ..Group::default()
    }
}

pub(super) fn of_consumer(name: &str, group: &consumer::DescribedGroup) -> Group {
    let member = |member: &consumer::Member| {
        let topics = member.assignment.topic_partitions.iter();
        let assigned = topics.flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| (topic.topic_name.to_string(), *index))
        });
        GroupMember {
            member: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: assigned.collect(),
            tasks: None,
        }
    };
    Group {
        group: name.to_owned(),
        r#type: "consumer",
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: group.members.iter().map(member).collect(),
        ..Group::default()
    }
}

/// What was committed and what is assigned, with the ends of the partitions.
fn positions(
    client: &mut Client,
    group: &Group,
    offsets: &[Committed],
) -> ClientResult<Vec<Position>> {
    let mut known: BTreeMap<_, (Option<i64>, Option<&GroupMember>)> = BTreeMap::new();
    for offset in offsets {
        let key = (offset.topic.to_string(), offset.partition);
        known.entry(key).or_default().0 = Some(offset.offset);
    }
    for member in &group.members {
        for assigned in &member.partitions {
            known.entry(assigned.clone()).or_default().1 = Some(member);
        }
    }
    let mut positions = Vec::with_capacity(known.len());
    let mut ends = KnownOffsets::default();
    for ((topic, partition), (committed, member)) in known {
        let end = end_of(client, &mut ends, &topic, partition)?;
        positions.push(Position {
            topic,
            partition,
            committed,
            end,
            lag: committed.zip(end).map(|(at, end)| (end - at).max(0)),
            member: member.map(|it| it.member.clone()),
            client_id: member.map(|it| it.client_id.clone()),
            host: member.map(|it| it.host.clone()),
            stored: None,
            unfinished: None,
        });
    }
    Ok(positions)
}

/// The partitions of a share group with their ends.
fn shared_positions(client: &mut Client, name: &str) -> ClientResult<Vec<Position>> {
    let (mut positions, mut ends) = (Vec::new(), KnownOffsets::default());
    for (start, (lag, stored)) in shared::starts(client, name)? {
        let end = end_of(client, &mut ends, start.topic.as_str(), start.partition)?;
        positions.push(Position {
            topic: start.topic.to_string(),
            partition: start.partition,
            committed: (start.offset >= 0).then_some(start.offset),
            end,
            lag: (lag >= 0).then_some(lag),
            member: None,
            client_id: None,
            host: None,
            stored: Some(stored),
            unfinished: None,
        });
    }
    Ok(positions)
}

/// The end of a partition; none when its topic is gone.
fn end_of(
    client: &mut Client,
    ends: &mut KnownOffsets,
    topic: &str,
    partition: i32,
) -> ClientResult<Option<i64>> {
    let Ok(name) = TopicName::new(topic) else {
        return Ok(None);
    };
    if let Some(end) = ends.get(client, (&name, PartitionIndex(partition)), LATEST) {
        return Ok(Some(end.0));
    }
    let exists = match client.topic(&name, IfMissing::Fail) {
        Ok(topic) => topic
            .partitions
            .iter()
            .any(|known| known.index.0 == partition),
        Err(ClientError::Refused { .. }) => false,
        Err(error) => return Err(error),
    };
    if !exists {
        return Ok(None);
    }
    list_offset(client, &name, PartitionIndex(partition), LATEST).map(|end| Some(end.0))
}
