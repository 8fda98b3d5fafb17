//! Groups and how far behind they are, for metrics.

use std::sync::Arc;

use chronik_coordinator::GroupStatus;
use chronik_model::{Offset, ShareSummary, TopicPartition};
use chronik_share::state::ShareKey;
use chronik_status::lag::Ahead;
use chronik_storage::LogSlot;

use crate::Shard;
use crate::coordinators::{Kind, State};
use crate::replicas::Replicas;

/// How far somebody got through the groups of a shard; see [`Shard::group_status`].
#[derive(Debug, Default)]
pub struct GroupCursor(Option<(LogSlot, Option<Arc<str>>)>);

/// How far somebody got through the share-partitions of a shard; see [`Shard::share_status`].
#[derive(Debug, Default)]
pub struct ShareCursor(Option<(LogSlot, ShareKey)>);

/// How far a share group has come in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStatus {
    /// The group.
    pub group_id: Arc<str>,
    /// The partition; it may be gone.
    pub partition: TopicPartition,
    /// The first offset that is unfinished or waiting; `None` until the group has fetched.
    pub start_offset: Option<Offset>,
    /// By how much the lag is less than the records from the first unfinished one on. Due records before it add to the lag.
    pub finished: i64,
    /// That offset, and the waiting and lost records.
    pub summary: ShareSummary,
}

impl Shard {
    /// How many groups have an id with this prefix.
    #[must_use]
    pub fn groups_with_prefix(&self, prefix: &str) -> u64 {
        let hosted = self.coordinators.groups.hosted.values();
        let ids = hosted.flat_map(|it| {
            let ids = it.machine.group_ids_from(prefix);
            ids.take_while(|id| id.starts_with(prefix))
        });
        ids.count() as u64
    }

    /// Whether a partition has its coordinator here, and that has no group with this id.
    pub(crate) fn lacks_group(&self, partition: TopicPartition, id: &str) -> bool {
        let slot = self.replicas.led_slot(partition);
        let hosted = slot.and_then(|it| self.coordinators.groups.hosted.get(&it));
        hosted.is_some_and(|it| !it.machine.has_group(id))
    }

    /// The next groups of the coordinators that answer: about as many as have `most` offsets and
    /// members together, and at least one. None are left when nothing comes. Groups that come and go
    /// between two calls may be missed.
    pub fn group_status(&self, cursor: &mut GroupCursor, most: usize) -> Vec<GroupStatus> {
        let mut found = Vec::new();
        let mut weight = 0;
        let start = cursor.0.as_ref().map_or(LogSlot(0), |(slot, _)| *slot);
        for (slot, hosted) in self.coordinators.groups.hosted.range(start..) {
            if hosted.state != State::Ready {
                continue;
            }
            let after = match &cursor.0 {
                Some((at, after)) if at == slot => after.clone(),
                Some(_) | None => None,
            };
            for group in hosted.machine.status(after.as_deref()) {
                weight += 1 + group.offsets.len() + group.members;
                cursor.0 = Some((*slot, Some(Arc::clone(&group.group_id))));
                found.push(group);
                if weight >= most {
                    return found;
                }
            }
        }
        found
    }

    /// The next `most` share-partitions of the state coordinators that answer. None are left when nothing comes.
    pub fn share_status(&self, cursor: &mut ShareCursor, most: usize) -> Vec<ShareStatus> {
        let from = cursor.0.clone();
        let start = from.as_ref().map_or(LogSlot(0), |(slot, _)| *slot);
        let hosted = self.coordinators.share_state.hosted.range(start..);
        let ready = hosted.filter(|(_, hosted)| hosted.state == State::Ready);
        let states = ready.flat_map(|(slot, hosted)| {
            let after = from.as_ref().filter(|(at, _)| at == slot);
            let states = hosted.machine.states(after.map(|(_, key)| key));
            states.map(move |state| (*slot, state))
        });
        let found = states.take(most).map(|(slot, (key, state))| {
            cursor.0 = Some((slot, key.clone()));
            let summary = state.summary().unwrap_or_default();
            let leading = (state.start_offset).map_or(0, |it| summary.first_unfinished.since(it));
            ShareStatus {
                group_id: Arc::clone(&key.group),
                partition: key.partition,
                start_offset: state.start_offset,
                finished: state.not_lagging().saturating_sub(leading),
                summary,
            }
        });
        found.collect()
    }

    /// What is ahead of a consumer that goes on at `offset`; `None` for partitions that are not here.
    /// Records before the start of the log are gone, so that nobody is behind for their sake.
    #[must_use]
    pub fn ahead_of(&self, partition: TopicPartition, offset: Offset) -> Option<Ahead> {
        self.replicas.ahead_of(partition, offset)
    }
}

impl Replicas {
    /// See [`Shard::ahead_of`].
    pub(crate) fn ahead_of(&self, partition: TopicPartition, offset: Offset) -> Option<Ahead> {
        let slot = self.slot_of(partition)?;
        let log = self.held_log(slot);
        let high_watermark = self.committed_end(slot);
        let next = offset.max(log.log_start);
        let records = u64::try_from(high_watermark.since(next)).unwrap_or(0);
        let since_ms = (records > 0).then(|| log.time_bound(next)).flatten();
        Some(Ahead { records, since_ms })
    }
}
