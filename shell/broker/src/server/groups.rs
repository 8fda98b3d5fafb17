//! What metrics say of groups: the coordinator of a group is on one shard, the partitions that it consumes are on any shard of any node.
//! The state of a share group is spread over all shards and nodes.
//!
//! Each node shows the lag of the share-partitions whose state it coordinates. It knows their start
//! offsets, for which the group's coordinator would have to poll.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_metrics::{GroupLag, GroupOffset, GroupSample, GroupStats, Reach};
use chronik_model::gap::without_gaps;
use chronik_model::{IntoBTree, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_node::{
    ClusterView, CommittedOffset, GroupCursor, GroupStatus, Shard, ShareCursor, ShareStatus,
};
use chronik_status::lag::{Ahead, Position};

use super::lags::Lags;
use crate::hub::Hub;

/// Groups, offsets and members that are looked at before a shard's lock is given back.
const STEP: usize = 1000;

const SHARE: &str = "share";

/// Groups of all shards.
#[derive(Debug)]
pub(super) struct Groups {
    pub(super) hub: Arc<Hub>,
    pub(super) lags: Arc<Lags>,
}

/// What one scrape knows of the logs.
struct Logs<'a> {
    view: &'a ClusterView,
    ahead: BTreeMap<Position, Ahead>,
    now_ms: i64,
}

impl GroupStats for Groups {
    fn groups(&self, reach: Reach) -> Vec<GroupSample> {
        let Some(view) = self.hub.view() else {
            return Vec::new();
        };
        let groups = self.gather(|shard, at: &mut GroupCursor| shard.group_status(at, STEP));
        let shares = self.gather(|shard, at: &mut ShareCursor| shard.share_status(at, STEP));
        let committed = groups.iter().flat_map(|it| &it.offsets);
        let committed = committed.filter_map(|it| Some((partition_of(&view, it)?, it.offset)));
        let started = shares.iter().filter(|it| it.start_offset.is_some());
        let starts = started.map(|it| (it.partition, it.summary.first_unfinished));
        let uncommitted = Vec::from_iter(groups.iter().map(|it| uncommitted(&view, it)));
        let whole = uncommitted.iter().flatten().map(|it| (*it, Offset(0)));
        let positions = committed.chain(starts).chain(whole).into_btree();
        let logs = Logs {
            view: &view,
            ahead: self.lags.ahead_of(&view, &positions, reach),
            now_ms: self.hub.clock.now().wall_ms,
        };
        let samples =
            (groups.into_iter().zip(&uncommitted)).map(|(group, more)| logs.sample(group, more));
        logs.with_shares(samples.collect(), shares)
    }
}

impl Groups {
    /// All that the shards give, a step at a time.
    fn gather<C: Default, T>(&self, next: impl Fn(&Shard, &mut C) -> Vec<T>) -> Vec<T> {
        let mut all = Vec::new();
        for index in 0..self.hub.shard_count() {
            let mut cursor = C::default();
            while let Some(shard) = self.hub.shard(index) {
                let more = next(&shard, &mut cursor);
                drop(shard);
                if more.is_empty() {
                    break;
                }
                all.extend(more);
            }
        }
        all
    }
}

impl Logs<'_> {
    fn sample(&self, group: GroupStatus, uncommitted: &BTreeSet<TopicPartition>) -> GroupSample {
        let offsets = group.offsets.into_iter().filter_map(|committed| {
            let position = (partition_of(self.view, &committed)?, committed.offset);
            let ahead = self.ahead.get(&position);
            Some(GroupOffset {
                lag: ahead.map(|it| self.lag(self.records(position, it.records), it.since_ms)),
                share: None,
                topic: committed.topic,
                partition: committed.partition,
                offset: Some(committed.offset.0),
            })
        });
        let mut offsets = Vec::from_iter(offsets);
        offsets.extend(uncommitted.iter().filter_map(|partition| {
            // Where the group begins is up to its members, so its lag is known only in an empty log.
            let ahead = self.ahead.get(&(*partition, Offset(0)));
            Some(GroupOffset {
                topic: self
                    .view
                    .image
                    .topic(partition.topic_id)?
                    .name
                    .as_str()
                    .into(),
                partition: partition.partition.0,
                offset: None,
                lag: ahead
                    .filter(|it| it.records == 0)
                    .map(|_| GroupLag::default()),
                share: None,
            })
        }));
        if !uncommitted.is_empty() {
            offsets.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        }
        GroupSample {
            offsets,
            group: group.group_id,
            state: Some(group.state),
            group_type: group.group_type,
            members: u64::try_from(group.members).unwrap_or(u64::MAX),
        }
    }

    /// Adds the share-partitions whose state this node keeps.
    fn with_shares(
        &self,
        groups: Vec<GroupSample>,
        mut shares: Vec<ShareStatus>,
    ) -> Vec<GroupSample> {
        if shares.is_empty() {
            return groups;
        }
        shares.sort_unstable_by_key(|it| it.partition);
        let by_id = groups.into_iter().map(|it| (Arc::clone(&it.group), it));
        let mut by_id: BTreeMap<Arc<str>, GroupSample> = by_id.into_btree();
        let mut delays = BTreeMap::new();
        for share in shares {
            let delay_ms = (delays.entry(Arc::clone(&share.group_id)))
                .or_insert_with_key(|id| self.view.share_config(id).delay_ms);
            let Some(offset) = self.share_offset(&share, *delay_ms) else {
                continue;
            };
            let group = by_id
                .entry(share.group_id)
                .or_insert_with_key(|id| GroupSample {
                    group: Arc::clone(id),
                    state: None,
                    group_type: SHARE,
                    members: 0,
                    offsets: Vec::new(),
                });
            // A state may outlive its group for a moment, and a group of another type may have the id by then.
            if group.group_type == SHARE {
                group.offsets.push(offset);
            }
        }
        by_id.into_values().collect()
    }

    fn share_offset(&self, share: &ShareStatus, delay_ms: Option<i64>) -> Option<GroupOffset> {
        let (partition, start) = (share.partition, share.start_offset?);
        let topic = self.view.image.topic(partition.topic_id)?;
        Some(GroupOffset {
            topic: topic.name.as_str().into(),
            partition: partition.partition.0,
            offset: Some(start.0),
            lag: self.share_lag(share, delay_ms),
            share: Some(Box::new(share.summary)),
        })
    }

    /// Its time counts from when the first unfinished record, or the next waiting one, became due.
    fn share_lag(&self, share: &ShareStatus, delay_ms: Option<i64>) -> Option<GroupLag> {
        let position = (share.partition, share.summary.first_unfinished);
        let ahead = self.ahead.get(&position)?;
        let records = self.records(
            position,
            (ahead.records).saturating_add_signed(share.finished.saturating_neg()),
        );
        let written_ms = ahead.since_ms.filter(|_| records > 0);
        let since_ms = written_ms.map(|it| it.saturating_add(delay_ms.unwrap_or(0)));
        Some(match share.summary.due_since_ms(delay_ms, self.now_ms) {
            Some(due_ms) => self.lag(records.max(1), Some(since_ms.unwrap_or(due_ms).min(due_ms))),
            None => self.lag(records, since_ms),
        })
    }

    /// How many of so many offsets from a position on are in no gap.
    fn records(&self, (partition, from): Position, offsets: u64) -> u64 {
        let gaps = self.view.image.written_gaps(partition);
        without_gaps(&gaps, from, offsets.cast_signed()).cast_unsigned()
    }

    fn lag(&self, records: u64, since_ms: Option<i64>) -> GroupLag {
        let since_ms = since_ms.filter(|_| records > 0);
        let ms = since_ms.map_or(0, |since| self.now_ms.saturating_sub(since));
        GroupLag {
            records,
            ms: u64::try_from(ms).unwrap_or(0),
            since_ms,
        }
    }
}

/// The partitions that exist and are assigned to a group, and in which it has committed nothing.
fn uncommitted(view: &ClusterView, group: &GroupStatus) -> BTreeSet<TopicPartition> {
    let mut assigned = group.assigned.by_id.clone();
    for (name, indexes) in &group.assigned.by_name {
        if let Some(topic) = view.image.topic_by_name(name) {
            assigned.extend(indexes.iter().map(|it| (topic.id, *it)));
        }
    }
    let partitions = assigned
        .into_iter()
        .map(|(topic_id, index)| TopicPartition {
            topic_id,
            partition: PartitionIndex(index),
        });
    let mut left: BTreeSet<_> =
        (partitions.filter(|it| view.image.partition(*it).is_some())).into_btree();
    if !left.is_empty() {
        for committed in group.offsets.iter().filter_map(|it| partition_of(view, it)) {
            left.remove(&committed);
        }
    }
    left
}

/// The partition of a committed offset, if it still exists.
fn partition_of(view: &ClusterView, committed: &CommittedOffset) -> Option<TopicPartition> {
    let topic = view.image.topic_by_name(&committed.topic)?;
    let partition = PartitionIndex(committed.partition);
    let is_meant = committed.topic_id == TopicId::ZERO || committed.topic_id == topic.id;
    (is_meant && topic.partition(partition).is_some()).then_some(TopicPartition {
        topic_id: topic.id,
        partition,
    })
}
