//! The groups of a snapshot: committed offsets, the state of share groups, and settings.

use std::collections::BTreeMap;

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{Cluster, Listed, Owner, Positions, ShareReading};
use chronik_cli::transfer::state::{Settings, SharePartition};
use chronik_model::{IntoBTree, Offset};

use super::omissions::{Omissions, is_denial, without_snapshot};
use crate::snapshot::{Group, ShareGroup, Snapshot};

/// The groups of a cluster, as they were before the ends of its partitions are read.
#[derive(Debug, Default)]
pub(super) struct Groups {
    consumers: Vec<Group>,
    shares: Vec<(String, Positions)>,
    /// Why some may be absent.
    missing: Option<String>,
}

impl Groups {
    /// Without `listed` it lists them itself. Share groups have only their start offsets as yet.
    pub(super) fn read(
        cluster: &mut Cluster,
        listed: Option<BTreeMap<String, Listed>>,
        allow_missing: bool,
        omissions: &mut Omissions<'_>,
    ) -> Result<Self, CommandError> {
        let mut all = Self::default();
        let listed = match listed.map_or_else(|| cluster.all_groups(), Ok) {
            Ok(listed) => listed,
            Err(error) if is_denial(&error) => {
                omissions.failed("some groups may be missing", &error)?;
                cluster.some_groups()
            }
            Err(error) if allow_missing => {
                all.missing = Some(error.to_string());
                cluster.some_groups()
            }
            Err(error) => return Err(without_snapshot(&error)),
        };
        let mut known = cluster.committed_at_once(&listed);
        for (name, group) in listed {
            let read = if group.is_share {
                let starts = known.starts.remove(&name);
                let starts = starts.map_or_else(|| cluster.share_starts(&name), Ok);
                starts.map(|starts| all.shares.push((name, starts)))
            } else {
                let offsets = known.offsets.remove(&name);
                let offsets = offsets.map_or_else(|| cluster.committed(&name), Ok);
                offsets.map(|offsets| all.consumers.push(Group { name, offsets }))
            };
            match read {
                Ok(()) => {}
                Err(error) if is_denial(&error) => {
                    omissions.failed("a group is missing", &error)?
                }
                Err(error) if allow_missing => all.missing = Some(error.to_string()),
                Err(error) => return Err(without_snapshot(&error)),
            }
        }
        Ok(all)
    }

    /// What [`Self::add_states`] needs.
    pub(super) fn read_states(
        &self,
        cluster: &mut Cluster,
        omissions: &mut Omissions<'_>,
    ) -> Result<Vec<ShareReading>, CommandError> {
        let readings = cluster.read_share_states(&self.shares);
        for ((name, _), reading) in self.shares.iter().zip(&readings) {
            let Err(why) = reading.outcome() else {
                continue;
            };
            let line = format!(
                "share group {name} has only its start offsets, so a restore repeats some finished or cancelled records: {why}"
            );
            match why == Cluster::LACKS_CLUSTER_ACTION {
                true => omissions.denied(line)?,
                false => omissions.missing(line)?,
            }
        }
        Ok(readings)
    }

    /// Adds what share groups know of the records behind their start offsets.
    pub(super) fn add_states(&mut self, cluster: &mut Cluster, readings: Vec<ShareReading>) {
        cluster.add_share_ranges(&mut self.shares, readings);
    }

    /// Adds what lies in the snapshot's partitions. A partition that could not be read has an older end.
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
        let mut shares = Vec::from_iter(self.shares.into_iter().map(share_group));
        for group in &mut shares {
            let of_topics = group.partitions.chunk_by(|a, b| a.topic == b.topic);
            let all = of_topics.flat_map(|known| with_added(known, &end));
            group.partitions = all.filter(|it| it.start >= 0).collect();
            group.partitions.retain_mut(|it| {
                let end = end(&it.topic, it.partition);
                end.map(|end| cut(it, end)).is_some()
            });
        }
        self.consumers.retain(|group| !group.offsets.is_empty());
        shares.retain(|group| !group.partitions.is_empty());
        (snapshot.groups, snapshot.share_groups) = (self.consumers, shares);
        snapshot.groups_missing = self.missing;
    }
}

/// What is set on groups of any type, by their names.
pub(super) fn read_settings(
    cluster: &mut Cluster,
    omissions: &mut Omissions<'_>,
) -> Result<BTreeMap<String, Settings>, CommandError> {
    let names = cluster.groups_with_settings()?.unwrap_or_else(|| {
        let shares = cluster.some_groups().into_iter().filter(|it| it.1.is_share);
        shares.map(|it| it.0).collect()
    });
    let mut all = BTreeMap::new();
    let owners = Vec::from_iter(names.iter().map(|it| Owner::Group(it)));
    for (name, settings) in names.iter().zip(cluster.settings_of_each(&owners)) {
        match settings {
            Ok((own, _)) => all.extend((!own.is_empty()).then(|| (name.clone(), own))),
            Err(error) => omissions.failed("settings of a group are missing", &error)?,
        }
    }
    Ok(all)
}

fn share_group((name, positions): (String, Positions)) -> ShareGroup {
    let mut partitions: Vec<_> = positions.into_values().collect();
    partitions.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    ShareGroup { name, partitions }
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
