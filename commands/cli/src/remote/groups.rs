//! The committed offsets in a bucket, and their way back into a cluster.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;
use chronik_tier::catalog::{CommittedOffset, GroupOffsets, OfCoordinator};
use chronik_tier::inspect;

use super::bucket::Bucket;
use crate::error::CommandError;
use crate::transfer::cluster::Cluster;
use crate::transfer::state;

/// Something for each partition, by topic and index.
pub(super) type ByPartition<T> = BTreeMap<(String, i32), T>;

/// What the coordinators have written.
#[derive(Debug, Default)]
pub(super) struct Stored {
    groups: BTreeMap<String, ByPartition<CommittedOffset>>,
    /// The objects that can not be read, in words.
    pub(super) faults: Vec<String>,
}

pub(super) fn read(bucket: &Bucket) -> Result<Stored, CommandError> {
    let mut stored = Stored::default();
    for offsets in objects(bucket, &mut stored.faults)? {
        stored.take(offsets);
    }
    Ok(stored)
}

/// The newest object of each coordinator. Those that can not be read are added to `faults`.
pub(super) fn objects<T: OfCoordinator>(
    bucket: &Bucket,
    faults: &mut Vec<String>,
) -> Result<Vec<T>, CommandError> {
    let (mut whole, all) = (Vec::new(), bucket.run(inspect::group_offsets::<T>));
    for object in all.map_err(|failure| bucket.failed(&failure))? {
        match object {
            Ok(object) => whole.push(object),
            // A new coordinator has replaced it.
            Err(failure) if failure.is_absent() => {}
            Err(failure) => faults.push(bucket.fault(&failure)?),
        }
    }
    Ok(whole)
}

impl Stored {
    /// The latest commit counts. A group is in two objects after a recovery into another number of coordinators.
    fn take(&mut self, object: GroupOffsets) {
        for (group, offsets) in object.groups.0 {
            let known = self.groups.entry(group).or_default();
            for offset in offsets.0 {
                let key = (offset.topic.clone(), offset.partition.0);
                if known
                    .get(&key)
                    .is_none_or(|it| it.committed_ms <= offset.committed_ms)
                {
                    known.insert(key, offset);
                }
            }
        }
    }

    /// The highest offset that any group has committed in each partition.
    pub(super) fn highest(&self) -> ByPartition<i64> {
        let mut highest = ByPartition::new();
        for (key, it) in self.groups.values().flatten() {
            let known = highest.entry(key.clone()).or_insert(0);
            *known = it.offset.0.max(*known);
        }
        highest
    }

    /// Commits the offsets that the cluster's groups lack, or that they have in `replaced` logs, cut to `ends`. Returns how many
    /// groups got some, and a note for each group that was left alone.
    pub(super) fn restore(
        &self,
        cluster: &mut Cluster,
        ends: &ByPartition<i64>,
        replaced: &BTreeSet<(String, i32)>,
    ) -> Result<(usize, Vec<String>), CommandError> {
        let (mut restored, mut notes) = (0, Vec::new());
        let present = cluster.all_groups()?;
        for (group, offsets) in &self.groups {
            let mut wanted = cut(offsets, ends);
            if present.contains_key(group) {
                let own = cluster.committed(group)?.into_iter();
                let own = own.map(|it| (it.topic, it.partition));
                own.filter(|it| !replaced.contains(it))
                    .for_each(|it| drop(wanted.remove(&it)));
            }
            if wanted.is_empty() {
                continue;
            }
            let obstacle = present.get(group).and_then(|it| match it.is_share {
                true => Some("is a share group now"),
                false => it.has_members.then_some("has members"),
            });
            if let Some(obstacle) = obstacle {
                notes.push(format!(
                    "group {group} {obstacle}, so its offsets were not restored"
                ));
            } else {
                cluster.commit(group, &wanted.into_values().collect::<Vec<_>>())?;
                restored += 1;
            }
        }
        Ok((restored, notes))
    }
}

/// An offset beyond the end would skip the records that are written there next.
fn cut(
    offsets: &ByPartition<CommittedOffset>,
    ends: &ByPartition<i64>,
) -> ByPartition<state::CommittedOffset> {
    let kept = offsets.iter().filter_map(|(key, it)| {
        let committed = state::CommittedOffset {
            topic: it.topic.clone(),
            partition: it.partition.0,
            offset: it.offset.0.min(*ends.get(key)?),
            metadata: it.metadata.clone(),
        };
        Some((key.clone(), committed))
    });
    kept.into_btree()
}

#[cfg(test)]
mod tests {
    use chronik_model::{LeaderEpoch, Offset, PartitionIndex};
    use chronik_tier::format::Many;

    use super::*;

    #[test]
    fn the_latest_commit_counts_and_ends_with_its_partition() {
        let offset = |(partition, offset, committed_ms)| CommittedOffset {
            topic: "t".to_owned(),
            partition: PartitionIndex(partition),
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
            committed_ms,
        };
        let mut stored = Stored::default();
        for offsets in [
            [(0, 3, 20), (1, 5, 10), (2, 1, 10)],
            [(0, 7, 10), (1, 50, 20), (2, 1, 10)],
        ] {
            let groups = Many(vec![("g".to_owned(), Many(offsets.map(offset).to_vec()))]);
            stored.take(GroupOffsets {
                written_ms: 0,
                groups,
            });
        }
        let ends = [0, 1].map(|index| (("t".to_owned(), index), 10)).into();
        let kept = cut(&stored.groups["g"], &ends).into_values();
        let kept: Vec<_> = kept.map(|it| (it.partition, it.offset)).collect();
        assert_eq!(kept, [(0, 3), (1, 10)]);
    }
}
