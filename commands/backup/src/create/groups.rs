//! The groups of a snapshot: committed offsets, the state of share groups, and settings.

use std::collections::BTreeMap;

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{Cluster, Owner};
use chronik_cli::transfer::state::{Settings, SharePartition};
use chronik_client::ClientError;
use chronik_model::{IntoBTree, Offset};

use super::copy::without_snapshot;
use crate::snapshot::{Group, ShareGroup, Snapshot};

/// The groups of a cluster, as they were before the ends of its partitions are read.
#[derive(Debug, Default)]
pub(super) struct Groups {
    consumers: Vec<Group>,
    shares: Vec<ShareGroup>,
    settings: BTreeMap<String, Settings>,
    /// Why some may be absent.
    missing: Option<String>,
}

impl Groups {
    pub(super) fn read(
        cluster: &mut Cluster,
        allow_missing: bool,
        notes: &mut Vec<String>,
    ) -> Result<Self, CommandError> {
        let mut all = Self::default();
        let listed = match cluster.all_groups() {
            Ok(listed) => listed,
            Err(error) if allow_missing => {
                all.missing = Some(error.to_string());
                cluster.some_groups()
            }
            Err(error) => return Err(without_snapshot(&error)),
        };
        let mut known = cluster.committed_at_once(&listed);
        for (name, group) in listed {
            if !group.is_share {
                let offsets = known
                    .remove(&name)
                    .map_or_else(|| cluster.committed(&name), Ok)?;
                all.consumers.push(Group { name, offsets });
                continue;
            }
            match read_share_group(cluster, name, notes) {
                Ok(group) => all.shares.push(group),
                Err(error) if allow_missing => all.missing = Some(error.to_string()),
                Err(error) => return Err(without_snapshot(&error)),
            }
        }
        all.read_settings(cluster, notes)?;
        Ok(all)
    }

    /// A user who may not read them still gets a backup.
    fn read_settings(
        &mut self,
        cluster: &mut Cluster,
        notes: &mut Vec<String>,
    ) -> Result<(), CommandError> {
        let names = cluster.groups_with_settings()?;
        let shares = || self.shares.iter().map(|it| it.name.clone()).collect();
        for name in names.unwrap_or_else(shares) {
            match cluster.settings(Owner::Group(&name)) {
                Ok((own, _)) => self
                    .settings
                    .extend((!own.is_empty()).then_some((name, own))),
                Err(error @ ClientError::Refused { .. }) => notes.push(error.to_string()),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Adds what lies in the snapshot's partitions. A consumer of uncommitted records may be ahead of the stable end.
    pub(super) fn add_to(mut self, snapshot: &mut Snapshot) {
        let topics: BTreeMap<_, _> = snapshot.topics.iter().map(|it| (&it.name, it)).into_btree();
        let end = |topic: &String, index: i32| {
            let partitions = &topics.get(topic)?.partitions;
            Some(partitions.get(usize::try_from(index).ok()?)?.end)
        };
        for group in &mut self.consumers {
            group.offsets.retain_mut(|it| {
                let end = end(&it.topic, it.partition);
                end.map(|end| it.offset = it.offset.min(end)).is_some()
            });
        }
        for group in &mut self.shares {
            let of_topics = group.partitions.chunk_by(|a, b| a.topic == b.topic);
            let all = of_topics.flat_map(|known| with_added(known, &end));
            group.partitions = all.filter(|it| it.start >= 0).collect();
            group.partitions.retain_mut(|it| {
                let end = end(&it.topic, it.partition);
                end.map(|end| cut(it, end)).is_some()
            });
        }
        self.consumers.retain(|group| !group.offsets.is_empty());
        self.shares.retain(|group| !group.partitions.is_empty());
        (snapshot.groups, snapshot.share_groups) = (self.consumers, self.shares);
        (snapshot.group_settings, snapshot.groups_missing) = (self.settings, self.missing);
    }
}

fn read_share_group(
    cluster: &mut Cluster,
    name: String,
    notes: &mut Vec<String>,
) -> Result<ShareGroup, ClientError> {
    let mut positions = cluster.share_starts(&name)?;
    if let Err(why) = cluster.add_share_ranges(&name, &mut positions) {
        notes.push(format!(
            "share group {name} has only its start offsets, so a restore repeats some finished or cancelled records: {why}"
        ));
    }
    let mut partitions: Vec<_> = positions.into_values().collect();
    partitions.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(ShareGroup { name, partitions })
}

/// The partitions of one topic that a group knows, and those that were added since it had a member. It would read these from
/// offset 0. A restored group can not tell them from the others, and would follow `share.auto.offset.reset`.
fn with_added(
    known: &[SharePartition],
    end: &dyn Fn(&String, i32) -> Option<i64>,
) -> Vec<SharePartition> {
    let mut all = known.to_vec();
    while let Some(last) = all.last()
        && let Some(partition) = last.partition.checked_add(1)
        && end(&last.topic, partition).is_some()
    {
        all.push(SharePartition::at(last.topic.clone(), partition, 0));
    }
    all
}

/// After a restore, other records take the offsets from `end` on.
fn cut(partition: &mut SharePartition, end: i64) {
    let mut state = partition.state();
    state.cut(Offset(end));
    partition.set_state(&state);
}
