//! Groups and their committed offsets.

use std::collections::BTreeMap;

use chronik_client::{
    BrokerError, BrokerVersions, ClientError, ClientResult, OrRefused, Target, Topic,
    call_coordinator, calls, check,
};
use chronik_model::batch::partition_for_group;
use chronik_model::{ErrorCode, IntoBTree, NodeId, PartitionIndex};

use super::shares::{Positions, positions_in};
use super::{Cluster, OFFSETS_TOPIC};
use crate::transfer::state::CommittedOffset;

/// Most offsets of one commit, which becomes one batch.
const OFFSETS_AT_ONCE: usize = 200;
/// Most groups of one OffsetFetch.
const GROUPS_AT_ONCE: usize = 100;

/// A group as brokers list it.
#[derive(Debug, Clone, Copy)]
pub struct Listed {
    /// Whether it has members.
    pub has_members: bool,
    /// Whether it is a share group.
    pub is_share: bool,
    /// The broker that has listed it.
    pub coordinator: NodeId,
}

/// What one round trip tells of many groups, by their names.
#[derive(Debug, Default)]
pub struct KnownGroups {
    /// See [`Cluster::committed`].
    pub offsets: BTreeMap<String, Vec<CommittedOffset>>,
    /// See [`Cluster::share_starts`].
    pub starts: BTreeMap<String, Positions>,
}

impl Cluster {
    /// Every group, and whether it has members.
    pub fn groups(&mut self) -> ClientResult<BTreeMap<String, bool>> {
        let groups = self.all_groups()?.into_iter();
        Ok(groups.map(|(name, it)| (name, it.has_members)).into_btree())
    }

    /// Every group.
    ///
    /// A broker lists the groups that it coordinates, and says nothing of those that have no coordinator at the moment.
    /// So the list counts only if every partition of the offsets had the same leader before and after.
    pub fn all_groups(&mut self) -> ClientResult<BTreeMap<String, Listed>> {
        self.with_retries(None, |it| {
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

    /// [`Self::all_groups`] in one round trip, without a second attempt. `topics` are those of the last Metadata. The list counts
    /// only if a later one has the same [`coordinator_epochs`].
    pub fn groups_at_once(&mut self, topics: &[Topic]) -> Option<BTreeMap<String, Listed>> {
        let (mut probes, mut asked) = (Vec::new(), 0);
        for (leader, (_, groups)) in probed_groups(topics).ok()? {
            let make = |it: &_| calls::fetch_offsets_of_groups(it, &groups, false);
            let made = self.client.by_versions(&leader, make).ok()?;
            probes.extend(made.into_iter().map(|it| (leader.clone(), it)));
            asked += groups.len();
        }
        let nodes = Vec::from_iter(self.client.known_brokers().into_keys());
        let lists = nodes
            .iter()
            .map(|it| (Target::Broker(*it), calls::list_groups(&[])));
        let lists = Vec::from_iter(lists);
        let (before, lists, after) = self.client.call_in_order(&probes, &lists, &probes);
        let told = before.into_iter().chain(after).flatten().flatten();
        if nodes.is_empty() || told.filter(|it| it.1.error_code == 0).count() != 2 * asked {
            return None;
        }
        let mut groups = BTreeMap::new();
        for (node, list) in nodes.into_iter().zip(lists) {
            groups.extend(list.ok()?.ok()?.into_iter().map(|it| listed(it, node)));
        }
        Some(groups)
    }

    /// The groups of the brokers that answer.
    pub fn some_groups(&mut self) -> BTreeMap<String, Listed> {
        let mut groups = BTreeMap::new();
        for node in self.client.nodes().unwrap_or_default() {
            groups.extend(self.groups_of(node).unwrap_or_default());
        }
        groups
    }

    /// The leader epochs of the offsets' partitions, if the coordinator of each answers.
    fn coordinators(&mut self) -> ClientResult<Vec<i32>> {
        let topics = self.client.all_topics()?;
        for (leader, (indexes, groups)) in probed_groups(&topics)? {
            let make = |it: &_| calls::fetch_offsets_of_groups(it, &groups, false);
            let mut told = BTreeMap::new();
            for call in self.client.by_versions(&leader, make)? {
                told.extend(self.client.call(leader.clone(), &call)?);
            }
            for (index, group) in indexes.into_iter().zip(&groups) {
                let code = (told.get(group)).map_or(BrokerError::LEFT_OUT.code, |it| it.error_code);
                check(code, None, listing(index))?;
            }
        }
        Ok(coordinator_epochs(&topics))
    }

    fn listed_groups(&mut self) -> ClientResult<BTreeMap<String, Listed>> {
        let mut groups = BTreeMap::new();
        for node in self.client.nodes()? {
            groups.extend(self.groups_of(node)?);
        }
        Ok(groups)
    }

    fn groups_of(&mut self, coordinator: NodeId) -> ClientResult<Vec<(String, Listed)>> {
        let answer = self
            .client
            .call(Target::Broker(coordinator), &calls::list_groups(&[]))?;
        let groups = answer.or_refused("list the groups")?.into_iter();
        Ok(groups.map(|it| listed(it, coordinator)).collect())
    }

    /// Everything that a group has committed, by topic and partition.
    pub fn committed(&mut self, group: &str) -> ClientResult<Vec<CommittedOffset>> {
        let what = &format!("read the offsets of group {group}");
        let request = calls::fetch_offsets(group, None);
        self.with_retries(None, |it| {
            let mut answer = call_coordinator(&mut it.client, group, &request, |_| Vec::new())?;
            // Share groups have no offsets of this kind.
            if answer.error_code == ErrorCode::GroupIdNotFound.code() {
                answer.error_code = 0;
            }
            answer.committed().or_refused(what)
        })
    }

    /// The offsets of many groups, in one round trip and with no second attempt. A group without an answer is left out.
    pub fn committed_at_once(&mut self, groups: &BTreeMap<String, Listed>) -> KnownGroups {
        let (mut by_node, mut fetches) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (name, group) in groups.iter().filter(|it| !it.1.is_share) {
            by_node
                .entry(Target::Broker(group.coordinator))
                .or_default()
                .push(name.clone());
        }
        for (node, names) in by_node {
            let make = |versions: &BrokerVersions| {
                let chunks = names.chunks(GROUPS_AT_ONCE);
                Vec::from_iter(
                    chunks.flat_map(|it| calls::fetch_offsets_of_groups(versions, it, false)),
                )
            };
            let made = self.client.by_versions(&node, make).unwrap_or_default();
            fetches.extend(made.into_iter().map(|it| (node.clone(), it)));
        }
        let shares = groups.iter().filter(|it| it.1.is_share);
        let describes = Vec::from_iter(shares.clone().map(|(name, it)| {
            (
                Target::Broker(it.coordinator),
                calls::describe_share_offsets(name),
            )
        }));
        let (offsets, starts, _) = self
            .client
            .call_in_order(&fetches, &describes, &fetches[..0]);
        let offsets = offsets.into_iter().flatten().flatten();
        let offsets = offsets.filter_map(|(name, it)| Some((name, it.committed().ok()?)));
        let starts = shares.zip(starts).filter_map(|((name, _), told)| {
            Some((name.clone(), positions_in(&told.ok()?, name).ok()?))
        });
        KnownGroups {
            offsets: offsets.into_btree(),
            starts: starts.into_btree(),
        }
    }

    /// Commits for a group without members. The offsets have no leader epoch: it would be another cluster's.
    pub fn commit(&mut self, group: &str, offsets: &[CommittedOffset]) -> ClientResult<()> {
        let what = &format!("restore the offsets of group {group}");
        for offsets in offsets.chunks(OFFSETS_AT_ONCE) {
            let call = calls::commit_offsets(group, None, offsets);
            self.with_retries(None, |it| {
                let codes = call_coordinator(&mut it.client, group, &call, |_| Vec::new())?;
                codes.iter().try_for_each(|code| check(*code, None, what))
            }).map_err(|error| match error.code() == Some(ErrorCode::PolicyViolation) {
                true => error.advising(". The nodes have no memory for more groups, or its team is at its limit: raise chronik.memory.state.bytes, or that limit"),
                false => error,
            })?;
        }
        Ok(())
    }
}

/// The leader epochs of the offsets' partitions.
#[must_use]
pub fn coordinator_epochs(topics: &[Topic]) -> Vec<i32> {
    let topic = topics.iter().filter(|it| it.name.as_str() == OFFSETS_TOPIC);
    Vec::from_iter(
        topic
            .flat_map(|it| &it.partitions)
            .map(|it| it.leader_epoch.0),
    )
}

/// Partitions of the offsets, and a group of each.
type Probed = (Vec<PartitionIndex>, Vec<String>);

/// What each coordinator is asked for, to see that it serves all of its partitions.
fn probed_groups(topics: &[Topic]) -> ClientResult<BTreeMap<Target, Probed>> {
    let mut by_leader = BTreeMap::<_, Probed>::new();
    let Some(topic) = topics.iter().find(|it| it.name.as_str() == OFFSETS_TOPIC) else {
        return Ok(by_leader);
    };
    check(topic.error_code, None, "list the groups")?;
    let groups = group_of_each(topic.partitions.len()).into_values();
    for (partition, group) in topic.partitions.iter().zip(groups) {
        let leaderless = || ClientError::cannot(listing(partition.index), "it has no leader");
        let leader = Target::Broker(partition.leader.ok_or_else(leaderless)?);
        by_leader
            .entry(leader)
            .or_default()
            .extend([(partition.index, group)]);
    }
    Ok(by_leader)
}

fn listing(index: PartitionIndex) -> String {
    format!("list the groups of {OFFSETS_TOPIC} [{}]", index.0)
}

fn listed(group: calls::GroupListing, coordinator: NodeId) -> (String, Listed) {
    let listed = Listed {
        has_members: group.has_members(),
        is_share: group.kind.eq_ignore_ascii_case("share"),
        coordinator,
    };
    (group.id, listed)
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
