//! State, members and lag of a group.

use std::collections::BTreeMap;

use chronik_client::shape::Shape;
use chronik_client::{
    Client, ClientError, ClientResult, assigned_partitions, call_coordinator, check, described,
};
use chronik_client_core::calls::{IfMissing, PartitionName, wire_group};
use chronik_model::{ErrorCode, IntoBTree, PartitionIndex, TopicName};
use chronik_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
};
use serde::Serialize;

use super::progress::{Behind, Progress};
use super::{
    Committed, Stored, Tasks, Unfinished, batches, checked, committed, if_served, is_of_no_group,
    shared, streams,
};
use crate::brokers::{Brokers, Leaders, leaders_of};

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
    /// The sum of the lags of its partitions. `None` if any is not known, or there is none.
    pub lag: Option<i64>,
    /// Records that were deleted before it had read them, as far as that is known.
    pub deleted_unread: Option<i64>,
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
    #[derive(Debug, Default, Serialize)]
    pub struct Position {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// Null if the group has committed nothing. Of a share group, its start offset.
        pub committed: Option<i64>,
        /// The high watermark.
        pub end: Option<i64>,
        /// Stored records between them, without those that are finished or waiting in a share group. Null if it is not known.
        pub lag: Option<i64>,
        /// Records that were deleted before the group had read them.
        pub deleted_unread: Option<i64>,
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
/// Those of [`call_coordinator`], and [`ClientError::Refused`] for a group that is not there.
pub fn describe(client: &mut Client, name: &str) -> ClientResult<Group> {
    Ok(describe_all(client, &[name.to_owned()])?.remove(0))
}

/// [`describe`] for each. Several groups share their requests.
///
/// # Errors
/// As [`describe`].
pub fn describe_all(client: &mut Client, names: &[String]) -> ClientResult<Vec<Group>> {
    let (mut brokers, mut found) = (Brokers::default(), Vec::new());
    let mut together = ask_together(client, names)?;
    for name in names {
        let group = together.remove(name);
        found.push(group.map_or_else(|| ask_alone(client, name), Ok)?);
    }
    let leaders = leaders(client, found.iter().flat_map(|it| &it.1))?;
    let logs = brokers.logs_with_retries(client, &leaders);
    let mut groups = Vec::new();
    for (mut group, positions) in found {
        let mut all = Vec::new();
        for (mut position, progress) in positions {
            match position.name().filter(|it| leaders.contains_key(it)) {
                Some(name) => {
                    let behind = progress.behind(logs.get(&name), brokers.gaps(&name));
                    position.end = logs.get(&name).map(|it| it.end);
                    (position.lag, position.deleted_unread) = (behind.lag, behind.deleted_unread);
                    all.push(behind);
                }
                // A source may have fewer partitions than its subtopology has tasks.
                None if group.r#type == Group::STREAMS && position.committed.is_none() => continue,
                None => {}
            }
            group.partitions.push(position);
        }
        let sum = Behind::sum(all.into_iter());
        (group.lag, group.deleted_unread) = (sum.lag, sum.deleted_unread);
        if group.r#type == Group::SHARE {
            shared::add_unfinished(client, &mut group);
        }
        groups.push(group);
    }
    Ok(groups)
}

/// A group without its partitions, and these without their logs.
type Found = (Group, Vec<(Position, Progress)>);

/// Those of several groups that their coordinators describe together.
fn ask_together(client: &mut Client, names: &[String]) -> ClientResult<BTreeMap<String, Found>> {
    let (brokers, mut found) = (&mut Brokers::default(), BTreeMap::new());
    for batch in batches::named(client, names) {
        let groups = batches::find(client, brokers, &batch);
        let mut offsets = batches::offsets(client, brokers, &batch);
        for group in groups {
            if let Some((name, offsets)) = offsets.remove_entry(&group.group) {
                let positions = positions(&group, &checked(&name, offsets)?);
                found.insert(name, (group, positions));
            }
        }
    }
    Ok(found)
}

fn ask_alone(client: &mut Client, name: &str) -> ClientResult<Found> {
    let group = ask(client, name)?;
    let positions = match group.r#type {
        Group::SHARE => shared_positions(client, name)?,
        _ => positions(&group, &committed(client, name)?),
    };
    Ok((group, positions))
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

/// What was committed and what is assigned.
fn positions(group: &Group, offsets: &[Committed]) -> Vec<(Position, Progress)> {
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
    for ((topic, partition), (committed, member)) in known {
        let position = Position {
            topic,
            partition,
            committed,
            member: member.map(|it| it.member.clone()),
            client_id: member.map(|it| it.client_id.clone()),
            host: member.map(|it| it.host.clone()),
            ..Position::default()
        };
        positions.push((position, committed.map(Progress::at).unwrap_or_default()));
    }
    positions
}

fn shared_positions(client: &mut Client, name: &str) -> ClientResult<Vec<(Position, Progress)>> {
    let mut positions = Vec::new();
    for (start, (lag, stored)) in shared::starts(client, name)? {
        let progress = Progress::of_share(lag, &stored);
        let position = Position {
            topic: start.topic.to_string(),
            partition: start.partition,
            committed: (start.offset >= 0).then_some(start.offset),
            stored: Some(stored),
            ..Position::default()
        };
        positions.push((position, progress));
    }
    Ok(positions)
}

/// Without the partitions that are gone, or that the client may not describe.
fn leaders<'a>(
    client: &mut Client,
    positions: impl Iterator<Item = &'a (Position, Progress)>,
) -> ClientResult<Leaders> {
    let mut names = Vec::from_iter(positions.filter_map(|it| it.0.name()));
    names.sort_unstable();
    client.learn_topics(names.iter().map(|it| &it.0))?;
    let mut all = Leaders::new();
    for same in names.chunk_by(|a, b| a.0 == b.0) {
        match client.topic(&same[0].0, IfMissing::Fail) {
            Ok(topic) => all.extend(leaders_of([&topic])),
            Err(ClientError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    let known = names.iter().filter_map(|it| all.remove_entry(it));
    Ok(known.into_btree())
}

impl Position {
    pub(super) fn name(&self) -> Option<PartitionName> {
        let topic = TopicName::new(&self.topic).ok()?;
        Some((topic, PartitionIndex(self.partition)))
    }
}
