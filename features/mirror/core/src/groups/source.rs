//! What the tasks of groups read at the source.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client_core::calls::{self, GroupOffsets, LATEST, PartitionName, ReadLimit, Topic};
use chronik_executor::join_all;
use chronik_messages::OFFSETS_TOPIC;
use chronik_model::{
    ErrorCode, IntoBTree, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicName,
};
use chronik_protocol::own::handover::CopiedOffset;

use super::{AT_ONCE, Ends, Scope, fits};
use crate::runtime::{Cluster, Connection, Failure, Target};

/// By group id.
pub(super) type Listed = BTreeMap<String, ListedGroup>;

#[derive(Debug, Clone, Copy)]
pub(super) struct ListedGroup {
    coordinator: NodeId,
    pub(super) has_members: bool,
    is_share: bool,
}

/// By name.
pub(super) type Topics = BTreeMap<TopicName, Topic>;

/// By group id, its offsets in order.
type Fetched = BTreeMap<String, Result<Vec<CopiedOffset>, Failure>>;

/// The groups of the brokers that answer, and why another did not.
pub(super) async fn some_groups(source: &Cluster) -> Result<(Listed, Option<Failure>), Failure> {
    let brokers = source.nodes().await?;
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
pub(crate) async fn whole<T>(
    source: &Cluster,
    topic: &str,
    list: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let names = [TopicName::new(topic).expect("an internal topic has a valid name")];
    let leaders = async || -> Result<Vec<_>, Failure> {
        let topics = source.topics(Some(&names)).await?.into_iter();
        let partitions = topics.flat_map(|it| it.partitions);
        Ok(partitions.map(|it| (it.leader, it.leader_epoch)).collect())
    };
    let before = leaders().await?;
    let listed = Box::pin(list).await?;
    if before.iter().all(|it| it.0.is_some()) && before == leaders().await? {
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
        let fetch =
            async |connection: &mut Connection| fetch(connection, groups, topics, is_last).await;
        let mut fetched = source.on_connection(target, fetch).await;
        let results = groups.iter().map(|group| {
            let found = fetched.as_mut().map_err(|it| it.clone());
            let missing = || Failure::Lost(format!("the source said nothing of group {group:?}"));
            let result = found.and_then(|it| it.remove(group).ok_or_else(missing)?);
            (group.clone(), result.inspect_err(|_| source.forget(target)))
        });
        results.collect::<Vec<_>>()
    });
    join_all(calls).await.into_iter().flatten().into_btree()
}

pub(super) fn is_share(listed: &Listed, group: &str) -> bool {
    listed.get(group).is_some_and(|it| it.is_share)
}

/// The share groups that the mirror has chosen.
pub(super) fn share_groups(listed: &Listed, scope: &Scope) -> BTreeSet<String> {
    let chosen = (listed.iter()).filter(|(id, it)| it.is_share && scope.document.groups.has(id));
    chosen.map(|it| it.0.clone()).into_btree()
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
        let (target, call) = (
            Target::Broker(group.coordinator),
            calls::share_subscriptions(name),
        );
        match source.call(&target, &call).await? {
            Ok(all) if all.iter().any(|it| topics.contains(&**it)) => found.push(name.clone()),
            Err(it) if !hidden.map(ErrorCode::code).contains(&it.code) => {
                return Err(Failure::refused(
                    it.code,
                    format!("describe group {name:?}"),
                ));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(found)
}

/// The topics of the scope, by name.
///
/// It fails if any is gone. The source has then dropped its offsets, and we must not follow it in that.
pub(super) async fn topics(source: &Cluster, scope: &Scope) -> Result<Topics, String> {
    let names: Vec<TopicName> = scope.topics.keys().cloned().collect();
    let seen = source.topics(Some(&names)).await?.into_iter();
    let mut seen: Topics = seen.map(|it| (it.name.clone(), it)).into_btree();
    let found = scope.topics.iter().map(|(name, id)| {
        let topic = seen.remove(name).filter(|it| it.error_code == 0);
        let topic = topic.filter(|it| it.id == *id || [it.id, *id].contains(&TopicId::ZERO));
        let topic = topic.ok_or_else(|| format!("the source does not show the topic {name}"))?;
        Ok((name.clone(), topic))
    });
    found.collect()
}

/// The high watermarks of all partitions of the scope.
pub(super) async fn all_ends(source: &Cluster, scope: &Scope) -> Result<Ends, String> {
    let topics = topics(source, scope).await?;
    let all = (topics.values())
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it.index)));
    ends(source, all).await
}

/// The high watermarks of those of the partitions that exist.
pub(super) async fn ends(
    source: &Cluster,
    partitions: impl Iterator<Item = (&Topic, PartitionIndex)>,
) -> Result<Ends, String> {
    let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
    for (name, led) in partitions.filter_map(|(it, index)| Some((&it.name, it.partition(index)?))) {
        let lacks = || format!("{name} [{}] has no leader at the source", led.index.0);
        let asked = by_leader.entry(led.leader.ok_or_else(lacks)?).or_default();
        asked.push(((name.clone(), led.index), led.leader_epoch));
    }
    let calls = (by_leader.into_iter()).map(|(leader, topics)| ends_at(source, leader, topics));
    let mut ends = Ends::new();
    for answer in join_all(calls).await {
        ends.extend(answer.map_err(|it| it.to_string())?);
    }
    Ok(ends)
}

/// The high watermarks of partitions of one leader, which must have these epochs.
pub(crate) async fn ends_at(
    source: &Cluster,
    leader: NodeId,
    asked: Vec<(PartitionName, LeaderEpoch)>,
) -> Result<Ends, Failure> {
    let call = calls::list_offsets(&asked, LATEST, ReadLimit::HighWatermark);
    let mut answers = source.call(&Target::Broker(leader), &call).await?;
    let ends = asked.into_iter().map(|(key, _)| {
        let what = || format!("read the source's end of {} [{}]", key.0, key.1.0);
        let end = answers.remove(&key).unwrap_or(Err(-1));
        let end = end.map_err(|code| Failure::refused(code, what()))?;
        Ok((key, end))
    });
    ends.collect()
}

async fn groups_of(source: &Cluster, coordinator: NodeId) -> Result<Listed, Failure> {
    let target = Target::Broker(coordinator);
    let groups = source.call(&target, &calls::list_groups(&[])).await?;
    let groups = groups.map_err(|it| Failure::refused(it.code, "list the groups of the source"))?;
    let groups = groups.into_iter().filter(|it| fits(&it.id));
    let mut groups: BTreeMap<_, _> = groups.map(|it| (it.id.clone(), it)).into_btree();
    // A list has the states from Kafka 2.6 on.
    let stateless = groups.values().filter(|it| it.state.is_empty());
    let stateless: Vec<_> = stateless.map(|it| it.id.clone()).collect();
    for ids in stateless.chunks(AT_ONCE) {
        for (id, state) in source.call(&target, &calls::group_states(ids)).await? {
            groups.entry(id).and_modify(|it| it.state = state);
        }
    }
    let groups = groups.into_iter().map(|(id, it)| {
        let group = ListedGroup {
            coordinator,
            has_members: it.has_members(),
            is_share: it.protocol == "share",
        };
        (id, group)
    });
    Ok(groups.into_btree())
}

async fn fetch(
    connection: &mut Connection,
    groups: &[String],
    topics: &BTreeSet<&str>,
    is_last: bool,
) -> Result<Fetched, Failure> {
    let mut fetched = Fetched::new();
    for call in calls::fetch_offsets_of_groups(&connection.versions, groups, is_last) {
        for (group, mut offsets) in connection.call(&call).await? {
            (offsets.partitions).retain(|(_, it)| topics.contains(it.topic.as_str()));
            let what = || format!("read the offsets of group {group:?}");
            let copies = copies(offsets).map_err(|code| Failure::refused(code, what()));
            fetched.insert(group, copies);
        }
    }
    Ok(fetched)
}

fn copies(mut offsets: GroupOffsets) -> Result<Vec<CopiedOffset>, i16> {
    // Share groups have no offsets of this kind.
    if offsets.error_code == ErrorCode::GroupIdNotFound.code() {
        offsets.error_code = 0;
    }
    let offsets = offsets.committed().map_err(|it| it.code)?;
    if !offsets.iter().all(|it| fits(&it.metadata)) {
        return Err(ErrorCode::OffsetMetadataTooLarge.code());
    }
    let copies = offsets.into_iter().map(|it| CopiedOffset {
        topic: it.topic,
        partition: it.partition,
        offset: Offset(it.offset),
        metadata: it.metadata,
    });
    Ok(copies.collect())
}
