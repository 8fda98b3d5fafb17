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
const LIST: &str = "list the groups";

/// A group as brokers list it.
#[derive(Debug, Clone)]
pub struct Listed {
    /// Its type, in lower case. Before Kafka 3.8 all are classic.
    pub kind: String,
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
            let topics = it.client.all_topics()?;
            it.groups_unless_moved(&topics)
        })
    }

    /// The same for a caller that has just read all topics.
    pub fn all_groups_after(&mut self, topics: &[Topic]) -> ClientResult<BTreeMap<String, Listed>> {
        (self.groups_unless_moved(topics)).or_else(|_first_failure| self.all_groups())
    }

    /// [`Self::all_groups`] in one round trip, without a second attempt. `topics` are those of the last Metadata. The list counts
    /// only if a later one has the same [`coordinator_epochs`].
    pub fn groups_at_once(&mut self, topics: &[Topic]) -> ClientResult<BTreeMap<String, Listed>> {
        let (probed, mut probes) = (probed_groups(topics)?, Vec::new());
        self.client.connect_all();
        for (leader, (_, groups)) in &probed {
            let make = |it: &_| calls::fetch_offsets_of_groups(it, groups, false);
            let made = self.client.by_versions(leader, make)?;
            probes.extend(made.into_iter().map(|it| (leader.clone(), it)));
        }
        let nodes = Vec::from_iter(self.client.known_brokers().into_keys());
        let list = |node: &NodeId| (Target::Broker(*node), calls::list_groups(&[]));
        let lists = Vec::from_iter(nodes.iter().map(list));
        let (before, lists, after) = self.client.call_in_order(&probes, &lists, &probes);
        for answers in [before, after] {
            let mut told = BTreeMap::new();
            for answer in answers {
                told.extend(answer?);
            }
            for (index, group) in probed.values().flat_map(|it| it.0.iter().zip(&it.1)) {
                let code = (told.get(group)).map_or(BrokerError::LEFT_OUT.code, |it| it.error_code);
                check(code, None, listing(*index))?;
            }
        }
        let mut groups = BTreeMap::new();
        for (node, list) in nodes.into_iter().zip(lists) {
            let list = list?.or_refused(LIST)?.into_iter();
            groups.extend(list.map(|it| listed(it, node)));
        }
        Ok(groups)
    }

    /// The groups of the brokers that answer.
    pub fn some_groups(&mut self) -> BTreeMap<String, Listed> {
        let mut groups = BTreeMap::new();
        if self.client.nodes().is_ok() {
            for (node, list) in self.call_brokers(|| calls::list_groups(&[])) {
                let list = list.into_iter().flatten().flatten();
                groups.extend(list.map(|it| listed(it, node)));
            }
        }
        groups
    }

    fn groups_unless_moved(&mut self, topics: &[Topic]) -> ClientResult<BTreeMap<String, Listed>> {
        let (groups, epochs) = (self.groups_at_once(topics)?, coordinator_epochs(topics));
        match epochs.is_empty() || epochs == coordinator_epochs(&self.client.all_topics()?) {
            true => Ok(groups),
            false => Err(ClientError::cannot(LIST, "their coordinators keep moving")),
        }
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
    check(topic.error_code, None, LIST)?;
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
    let kind = Some(group.kind.as_str()).filter(|it| !it.is_empty());
    let listed = Listed {
        kind: kind.unwrap_or("classic").to_lowercase(),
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
