//! What the tasks of groups read at the source.

use std::collections::{BTreeMap, BTreeSet};

use chronik_executor::join_all;
use chronik_messages::OFFSETS_TOPIC;
use chronik_model::{ErrorCode, NodeId, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::api::Versions;
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use chronik_protocol::messages::{
    BrokerId, DescribeGroupsRequest, GroupId, ListGroupsRequest, ListOffsetsRequest,
    OffsetFetchRequest, ShareGroupDescribeRequest, StrBytes,
};
use chronik_protocol::own::handover::CopiedOffset;

use super::{AT_ONCE, Ends, Scope, fits};
use crate::runtime::{Cluster, Failure, Leadership, Line, Target, wire_name};

/// By group id.
pub(super) type Listed = BTreeMap<String, ListedGroup>;

#[derive(Debug, Clone, Copy)]
pub(super) struct ListedGroup {
    coordinator: NodeId,
    pub(super) has_members: bool,
    is_share: bool,
}

/// By group id, its offsets in order.
type Fetched = BTreeMap<String, Result<Vec<CopiedOffset>, Failure>>;

/// The groups of the brokers that answer, and why another did not.
pub(super) async fn some_groups(source: &Cluster) -> Result<(Listed, Option<Failure>), Failure> {
    let brokers = source.brokers().await?;
    let (mut listed, mut failure) = (Listed::new(), None);
    for answer in join_all(brokers.into_iter().map(|it| groups_of(source, it))).await {
        match answer {
            Ok(groups) => groups.into_iter().for_each(|(id, group)| {
                // A former coordinator may still name the group.
                let known = listed.entry(id).or_insert(group);
                known.has_members |= group.has_members;
            }),
            Err(error) => failure = Some(error),
        }
    }
    Ok((listed, failure))
}

/// All groups.
pub(super) async fn all_groups(source: &Cluster) -> Result<Listed, Failure> {
    let list = async {
        let (listed, failure) = some_groups(source).await?;
        failure.map_or(Ok(listed), Err)
    };
    whole(source, OFFSETS_TOPIC, list).await
}

/// A broker lists what it coordinates, and says nothing of what has no coordinator at the moment. So a list counts only if
/// each partition of the coordinators' topic had one leader before and after. Who may not see that topic can not tell.
pub(super) async fn whole<T>(
    source: &Cluster,
    topic: &str,
    list: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let names = [TopicName::new(topic).expect("an internal topic has a valid name")];
    let leaders = async || -> Result<Vec<Leadership>, Failure> {
        let topics = source.topics(Some(&names)).await?.into_iter();
        Ok(topics.flat_map(|it| it.partitions.into_values()).collect())
    };
    let before = leaders().await?;
    let listed = Box::pin(list).await?;
    if before.iter().all(|it| it.leader.is_some()) && before == leaders().await? {
        Ok(listed)
    } else {
        Err(Failure::Unreachable(format!(
            "a partition of {topic} at the source is between two leaders"
        )))
    }
}

/// The committed offsets of `groups` in these topics. With `is_last`, a group fails while a transaction commits one.
pub(super) async fn offsets(
    source: &Cluster,
    listed: &Listed,
    groups: BTreeSet<String>,
    topics: &BTreeSet<&str>,
    is_last: bool,
) -> Fetched {
    let mut by_target = BTreeMap::<Target, Vec<String>>::new();
    for group in groups {
        let coordinator = listed.get(&group).map(|it| Target::Broker(it.coordinator));
        let target = coordinator.unwrap_or_else(|| Target::Group(group.clone()));
        by_target.entry(target).or_default().push(group);
    }
    let chunks = by_target.iter();
    let chunks = chunks.flat_map(|(target, all)| all.chunks(AT_ONCE).map(move |it| (target, it)));
    let calls = chunks.map(async |(target, groups)| {
        let fetch = async |line: &mut Line| fetch(line, groups, topics, is_last).await;
        let mut fetched = source.on_line(target, fetch).await;
        let results = groups.iter().map(|group| {
            let found = fetched.as_mut().map_err(|it| it.clone());
            let missing = || Failure::Lost(format!("the source said nothing of group {group:?}"));
            let result = found.and_then(|it| it.remove(group).ok_or_else(missing)?);
            (group.clone(), result.inspect_err(|_| source.forget(target)))
        });
        results.collect::<Vec<_>>()
    });
    join_all(calls).await.into_iter().flatten().collect()
}

/// The share groups that have a member which subscribes to one of these topics. Those that may not be described are left out.
pub(super) async fn sharers(
    source: &Cluster,
    listed: &Listed,
    topics: &BTreeSet<&str>,
) -> Result<Vec<String>, Failure> {
    use ErrorCode::{GroupAuthorizationFailed, GroupIdNotFound, TopicAuthorizationFailed};
    let hidden = [
        GroupAuthorizationFailed,
        TopicAuthorizationFailed,
        GroupIdNotFound,
    ];
    let mut found = Vec::new();
    for (name, group) in listed.iter().filter(|(_, it)| it.is_share) {
        let ids = vec![GroupId(StrBytes::from_string(name.clone()))];
        let request = ShareGroupDescribeRequest::default().with_group_ids(ids);
        let target = Target::Broker(group.coordinator);
        for described in source.call(&target, &request).await?.groups {
            if !hidden.map(ErrorCode::code).contains(&described.error_code) {
                Failure::check(
                    described.error_code,
                    format_args!("describe group {name:?}"),
                )?;
            }
            let mut names = (described.members.iter()).flat_map(|it| &it.subscribed_topic_names);
            found.extend((names.any(|it| topics.contains(it.as_str()))).then(|| name.clone()));
        }
    }
    Ok(found)
}

/// The high watermarks of the chosen partitions.
///
/// It fails if any topic of the scope is gone. The source has then dropped its offsets, and we must not follow it in that.
pub(super) async fn ends(
    source: &Cluster,
    scope: &Scope,
    is_chosen: impl Fn(&str, i32) -> bool,
) -> Result<Ends, String> {
    let names: Vec<TopicName> = scope.topics.keys().cloned().collect();
    let seen = source.topics(Some(&names)).await;
    let seen = seen.map_err(|it| it.to_string())?.into_iter();
    let seen: BTreeMap<_, _> = seen.map(|it| (it.name.clone(), it)).collect();
    let mut by_leader = BTreeMap::<NodeId, BTreeMap<&TopicName, Vec<_>>>::new();
    for (name, id) in &scope.topics {
        let topic = seen.get(name).filter(|it| it.error_code == 0);
        let topic = topic.filter(|it| it.id == *id || [it.id, *id].contains(&TopicId::ZERO));
        let topic = topic.ok_or_else(|| format!("the source does not show the topic {name}"))?;
        for (index, led) in (topic.partitions.iter()).filter(|it| is_chosen(name.as_str(), it.0.0))
        {
            let leader = led.leader;
            let leader = leader
                .ok_or_else(|| format!("{name} [{}] has no leader at the source", index.0))?;
            let partition = ListOffsetsPartition::default()
                .with_partition_index(index.0)
                .with_current_leader_epoch(led.epoch.0)
                .with_timestamp(-1);
            (by_leader
                .entry(leader)
                .or_default()
                .entry(name)
                .or_default())
            .push(partition);
        }
    }
    let calls = (by_leader.into_iter()).map(|(leader, topics)| ends_at(source, leader, topics));
    let mut ends = Ends::new();
    for answer in join_all(calls).await {
        ends.extend(answer.map_err(|it| it.to_string())?);
    }
    Ok(ends)
}

async fn ends_at(
    source: &Cluster,
    leader: NodeId,
    asked: BTreeMap<&TopicName, Vec<ListOffsetsPartition>>,
) -> Result<Ends, Failure> {
    let topics = asked.iter().map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(wire_name(name))
            .with_partitions(partitions.clone())
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(topics.collect());
    let answer = source.call(&Target::Broker(leader), &request).await?;
    let mut answers = BTreeMap::new();
    for topic in &answer.topics {
        let partitions = topic.partitions.iter();
        answers.extend(partitions.map(|it| ((topic.name.as_str(), it.partition_index), it)));
    }
    let mut ends = Ends::new();
    for (name, partitions) in asked {
        for index in partitions.iter().map(|it| it.partition_index) {
            let found = answers.get(&(name.as_str(), index));
            let (code, end) = found.map_or((-1, -1), |it| (it.error_code, it.offset));
            Failure::check(
                code,
                format_args!("read the source's end of {name} [{index}]"),
            )?;
            ends.insert((name.clone(), PartitionIndex(index)), Offset(end));
        }
    }
    Ok(ends)
}

async fn groups_of(source: &Cluster, coordinator: NodeId) -> Result<Listed, Failure> {
    let target = Target::Broker(coordinator);
    let answer = source.call(&target, &ListGroupsRequest::default()).await?;
    Failure::check(answer.error_code, "list the groups of the source")?;
    let groups = answer.groups.into_iter().filter(|it| fits(&it.group_id));
    let groups: Vec<_> = groups.collect();
    let shares = groups.iter().filter(|it| &*it.protocol_type == "share");
    let shares: BTreeSet<GroupId> = shares.map(|it| it.group_id.clone()).collect();
    let groups = groups.into_iter();
    let mut states: BTreeMap<_, _> = groups.map(|it| (it.group_id, it.group_state)).collect();
    // A list has the states from Kafka 2.6 on.
    let stateless = states.iter().filter(|(_, state)| state.is_empty());
    let stateless: Vec<GroupId> = stateless.map(|(id, _)| id.clone()).collect();
    for groups in stateless.chunks(AT_ONCE) {
        let request = DescribeGroupsRequest::default().with_groups(groups.to_vec());
        for group in source.call(&target, &request).await?.groups {
            let state = states.get_mut(&group.group_id);
            if let Some(state) = state.filter(|_| group.error_code == 0) {
                *state = group.group_state;
            }
        }
    }
    let groups = states.into_iter().map(|(id, state)| {
        let has_members = !matches!(&*state, "Empty" | "Dead");
        let group = ListedGroup {
            coordinator,
            has_members,
            is_share: shares.contains(&id),
        };
        (id.to_string(), group)
    });
    Ok(groups.collect())
}

/// From version 8 on, one request asks for many groups.
async fn fetch(
    line: &mut Line,
    groups: &[String],
    topics: &BTreeSet<&str>,
    is_last: bool,
) -> Result<Fetched, Failure> {
    // The two layouts have the same fields in different types.
    macro_rules! read {
        ($group:expr, $answer:expr) => {{
            let partitions = $answer.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| {
                    let offset = CopiedOffset {
                        topic: topic.name.to_string(),
                        partition: it.partition_index,
                        offset: Offset(it.committed_offset),
                        metadata: it.metadata.as_deref().unwrap_or_default().to_owned(),
                    };
                    (it.error_code, offset)
                })
            });
            let own = partitions.filter(|(_, it)| topics.contains(it.topic.as_str()));
            (
                $group.to_string(),
                committed(&$group, $answer.error_code, own),
            )
        }};
    }
    let version = line.version_of::<OffsetFetchRequest>(Versions { min: 2, max: 8 })?;
    let request = OffsetFetchRequest::default().with_require_stable(is_last && version >= 7);
    let id = |group: &String| GroupId(StrBytes::from_string(group.clone()));
    if version >= 8 {
        let all = OffsetFetchRequestGroup::default().with_topics(None);
        let asked = groups.iter().map(|it| all.clone().with_group_id(id(it)));
        let request = request.with_groups(asked.collect());
        let answer = line.call_in(version, &request).await?;
        return Ok((answer.groups.iter().map(|it| read!(it.group_id, it))).collect());
    }
    let mut fetched = Fetched::new();
    for group in groups {
        let request = request.clone().with_group_id(id(group)).with_topics(None);
        let answer = line.call_in(version, &request).await?;
        fetched.extend([read!(group, answer)]);
    }
    Ok(fetched)
}

fn committed(
    group: &str,
    code: i16,
    partitions: impl Iterator<Item = (i16, CopiedOffset)>,
) -> Result<Vec<CopiedOffset>, Failure> {
    let check = |code| Failure::check(code, format_args!("read the offsets of group {group:?}"));
    // Share groups have no offsets of this kind.
    if code != ErrorCode::GroupIdNotFound.code() {
        check(code)?;
    }
    let mut offsets = Vec::new();
    for (code, offset) in partitions {
        check(code)?;
        if !fits(&offset.metadata) {
            check(ErrorCode::OffsetMetadataTooLarge.code())?;
        }
        offsets.extend((offset.offset >= Offset::ZERO).then_some(offset));
    }
    offsets.sort();
    Ok(offsets)
}
