//! What the protocols share in which the broker assigns: consumer (KIP-848), share (KIP-932) and streams groups (KIP-1071).
//!
//! The *group epoch* grows when members, subscriptions or topics change. A *target assignment* is computed for that epoch.
//! With its heartbeats each member moves to its target, and its *member epoch* to that of the target.
//!
//! This module decides when an epoch grows and when a target is due. The protocol writes that down in its own records, and
//! hands their values back. It also chooses what a target is: partitions or tasks.

pub(super) mod heartbeat;
pub(super) mod metadata_hash;
pub(super) mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::TopicId;

use crate::topics::Topics;

/// Partitions that a member shall own. Topics without partitions are left out.
pub(crate) type Target = BTreeMap<TopicId, BTreeSet<i32>>;

/// Value of the group's own record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct GroupEpoch {
    /// Grows with everything that asks for a new assignment.
    pub(crate) epoch: i32,
    /// Of the subscribed topics, to see that they changed.
    pub(crate) metadata_hash: i64,
}

/// Value of the target assignment's own record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TargetEpoch {
    /// Group epoch that the assignment was computed for.
    pub(crate) epoch: i32,
    /// When, in ms since the Unix epoch; 0 where unknown.
    pub(crate) timestamp_ms: i64,
}

/// The epochs of a group, and a target `T` for each member.
#[derive(Debug, Default)]
pub(crate) struct Epochs<T> {
    group: GroupEpoch,
    /// When the group epoch was written, in ms. In a group without members that is when the last one left.
    written_ms: i64,
    /// The version of the topics that the metadata hash was last compared with. It is not stored.
    hashed_version: Option<i64>,
    target: TargetEpoch,
    targets: BTreeMap<Arc<str>, T>,
}

impl<T> Epochs<T> {
    /// The group epoch; 0 before the first record.
    pub(crate) const fn group_epoch(&self) -> i32 {
        self.group.epoch
    }

    /// The group epoch that the targets were computed for; 0 before the first assignment.
    pub(crate) const fn target_epoch(&self) -> i32 {
        self.target.epoch
    }

    /// When the group epoch last grew, in ms since the Unix epoch.
    pub(crate) const fn written_ms(&self) -> i64 {
        self.written_ms
    }

    /// When the targets were computed, in ms since the Unix epoch.
    pub(crate) const fn assigned_ms(&self) -> i64 {
        self.target.timestamp_ms
    }

    /// The targets by member id.
    pub(crate) const fn targets(&self) -> &BTreeMap<Arc<str>, T> {
        &self.targets
    }

    /// Whether the targets are older than the group epoch.
    pub(crate) const fn is_assigning(&self) -> bool {
        self.target.epoch < self.group.epoch
    }

    /// Takes in the record of the group epoch, which was written at that time, in ms.
    pub(crate) fn set_group_epoch(&mut self, value: Option<GroupEpoch>, written_ms: i64) {
        (self.group, self.written_ms) = (value.unwrap_or_default(), written_ms);
    }

    /// Takes in the record that completes a target assignment.
    pub(crate) fn set_target_epoch(&mut self, value: Option<TargetEpoch>) {
        self.target = value.unwrap_or_default();
    }

    /// Takes in the record of one member's target.
    pub(crate) fn set_target(&mut self, member_id: Arc<str>, value: Option<T>) {
        match value {
            Some(target) => self.targets.insert(member_id, target),
            None => self.targets.remove(&member_id),
        };
    }

    /// Whether any topic has changed since the last call. If none has, the metadata hash need not be computed.
    pub(crate) fn note_topics(&mut self, topics: &dyn Topics) -> bool {
        let version = Some(topics.version());
        std::mem::replace(&mut self.hashed_version, version) != version
    }

    /// The next group epoch, if `bump` asks for one or the subscribed topics have another hash.
    pub(crate) fn next_group_epoch(&self, bump: bool, metadata_hash: i64) -> Option<GroupEpoch> {
        (bump || metadata_hash != self.group.metadata_hash).then_some(GroupEpoch {
            epoch: self.group.epoch.saturating_add(1),
            metadata_hash,
        })
    }

    /// The epoch of the next target assignment, if one is due. Members that come within `interval_ms` of the last one are
    /// assigned together (KIP-1263). A clock that went back does not hold it up.
    pub(crate) fn next_target_epoch(&self, now_ms: i64, interval_ms: i32) -> Option<TargetEpoch> {
        let last_ms = self.target.timestamp_ms;
        let waits =
            last_ms != 0 && (0..i64::from(interval_ms)).contains(&now_ms.saturating_sub(last_ms));
        (self.is_assigning() && !waits).then_some(TargetEpoch {
            epoch: self.group.epoch,
            timestamp_ms: now_ms,
        })
    }
}
