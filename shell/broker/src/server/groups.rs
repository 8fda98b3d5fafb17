//! What metrics say of groups: the coordinator of a group is on one shard, the partitions that it consumes are on others.
//! The state of a share group is spread over all shards and nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_metrics::{GroupLag, GroupOffset, GroupSample, GroupStats};
use chronik_model::{Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_node::{
    Ahead, ClusterView, CommittedOffset, GroupCursor, GroupStatus, Shard, ShardId, ShareCursor,
    ShareStatus,
};

use crate::hub::Hub;

/// Groups, offsets and members that are looked at before a shard's lock is given back.
const STEP: usize = 1000;

const SHARE: &str = "share";

/// Groups of all shards.
#[derive(Debug)]
pub(super) struct Groups(pub(super) Arc<Hub>);

/// A committed offset, and where it goes.
#[derive(Debug, Clone, Copy)]
struct LagQuestion {
    partition: TopicPartition,
    offset: Offset,
    group: usize,
    index: usize,
}

impl GroupStats for Groups {
    fn groups(&self) -> Vec<GroupSample> {
        let Some(view) = self.0.view() else {
            return Vec::new();
        };
        let groups = self.gather(|shard, at: &mut GroupCursor| shard.group_status(at, STEP));
        let mut answers: Vec<Vec<Option<Ahead>>> = groups
            .iter()
            .map(|group| vec![None; group.offsets.len()])
            .collect();
        for (shard, questions) in self.questions(&view, &groups) {
            self.ask(shard, &questions, &mut answers);
        }
        let now_ms = self.0.clock.now().wall_ms;
        let both = groups.into_iter().zip(answers);
        let samples = both.map(|(group, answers)| sample(&view, group, &answers, now_ms));
        self.with_shares(&view, samples.collect(), now_ms)
    }
}

impl Groups {
    /// All that the shards give, a step at a time.
    fn gather<C: Default, T>(&self, next: impl Fn(&Shard, &mut C) -> Vec<T>) -> Vec<T> {
        let mut all = Vec::new();
        for index in 0..self.0.shard_count() {
            let mut cursor = C::default();
            while let Some(shard) = self.0.shard(index) {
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

    /// Adds the share-partitions whose state this node keeps.
    fn with_shares(
        &self,
        view: &ClusterView,
        groups: Vec<GroupSample>,
        now_ms: i64,
    ) -> Vec<GroupSample> {
        let mut shares = self.gather(|shard, at: &mut ShareCursor| shard.share_status(at, STEP));
        if shares.is_empty() {
            return groups;
        }
        shares.sort_unstable_by_key(|it| it.partition);
        let by_id = groups.into_iter().map(|it| (Arc::clone(&it.group), it));
        let mut by_id: BTreeMap<Arc<str>, GroupSample> = by_id.collect();
        for share in shares {
            let Some(offset) = self.share_offset(view, &share, now_ms) else {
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

    fn share_offset(
        &self,
        view: &ClusterView,
        share: &ShareStatus,
        now_ms: i64,
    ) -> Option<GroupOffset> {
        let (partition, start) = (share.partition, share.start_offset?);
        let topic = view.image.topic(partition.topic_id)?;
        let shards = u16::try_from(self.0.shard_count()).unwrap_or(u16::MAX);
        let index = usize::from(ShardId::of(partition, shards).0);
        let ahead = self
            .0
            .shard(index)?
            .ahead_of(partition, start)
            .map(|ahead| {
                let records = ahead.records.saturating_sub(share.finished);
                let since_ms = ahead.since_ms.filter(|_| records > 0);
                Ahead { records, since_ms }
            });
        Some(GroupOffset {
            topic: topic.name.as_str().into(),
            partition: partition.partition.0,
            offset: start.0,
            lag: ahead.map(|ahead| lag(ahead, now_ms)),
        })
    }

    /// By the shard that knows.
    fn questions(
        &self,
        view: &ClusterView,
        groups: &[GroupStatus],
    ) -> BTreeMap<ShardId, Vec<LagQuestion>> {
        let shards = u16::try_from(self.0.shard_count()).unwrap_or(u16::MAX);
        let mut questions: BTreeMap<ShardId, Vec<LagQuestion>> = BTreeMap::new();
        for (group, status) in groups.iter().enumerate() {
            for (index, committed) in status.offsets.iter().enumerate() {
                let Some(partition) = partition_of(view, committed) else {
                    continue;
                };
                let of_shard = questions.entry(ShardId::of(partition, shards)).or_default();
                of_shard.push(LagQuestion {
                    partition,
                    offset: committed.offset,
                    group,
                    index,
                });
            }
        }
        questions
    }

    fn ask(&self, shard: ShardId, questions: &[LagQuestion], answers: &mut [Vec<Option<Ahead>>]) {
        for step in questions.chunks(STEP) {
            let Some(shard) = self.0.shard(usize::from(shard.0)) else {
                return;
            };
            let answered = step
                .iter()
                .map(|it| shard.ahead_of(it.partition, it.offset));
            let answered: Vec<_> = answered.collect();
            drop(shard);
            for (question, answer) in step.iter().zip(answered) {
                let place = answers
                    .get_mut(question.group)
                    .and_then(|group| group.get_mut(question.index));
                if let Some(place) = place {
                    *place = answer;
                }
            }
        }
    }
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

fn sample(
    view: &ClusterView,
    group: GroupStatus,
    answers: &[Option<Ahead>],
    now_ms: i64,
) -> GroupSample {
    let offsets = group.offsets.into_iter().zip(answers);
    let offsets = offsets.filter_map(|(committed, ahead)| {
        partition_of(view, &committed)?;
        Some(GroupOffset {
            topic: committed.topic,
            partition: committed.partition,
            offset: committed.offset.0,
            lag: ahead.map(|ahead| lag(ahead, now_ms)),
        })
    });
    GroupSample {
        offsets: offsets.collect(),
        group: group.group_id,
        state: Some(group.state),
        group_type: group.group_type,
        members: u64::try_from(group.members).unwrap_or(u64::MAX),
    }
}

fn lag(Ahead { records, since_ms }: Ahead, now_ms: i64) -> GroupLag {
    let ms = since_ms.map_or(0, |since| now_ms.saturating_sub(since));
    GroupLag {
        records,
        ms: u64::try_from(ms).unwrap_or(0),
        since_ms,
    }
}
