//! What groups take in memory, and which requests add to that.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::TopicId;
use chronik_model::usage::{StateKind, StateUsage, text_bytes, tree_bytes};

use super::Groups;
use super::offsets::record::OffsetValue;
use super::request::{CommitOffsets, CommittedPartition, GroupRequest};
use super::share::api::ShareGroupRequest;
use super::streams::StreamsRequest;

/// What each member takes for its timers, its host and its places in the maps of its group.
const MEMBER_BYTES: usize = 500;
/// What a subscribed topic takes for the maps of the member's target and current assignment.
const TOPIC_BYTES: usize = 200;
/// What a group takes in a map of all groups.
const ENTRY_BYTES: usize = 64;
/// What a new group takes at most with its first member or offset, beside the texts of its request.
const NEW_BYTES: usize = 5_000;
/// What an offset takes beside its texts.
const OFFSET_BYTES: usize = 180;

impl Groups {
    /// Looks at each group, member and offset.
    pub(super) fn add_usage(&self, usage: &mut StateUsage) {
        for (id, group) in &self.by_id {
            let owner = usage.of(StateKind::Groups).pattern_of(id);
            let bytes = ENTRY_BYTES + text_bytes(id) + size_of_val(&**group);
            usage.of(StateKind::Groups).add_owned(&owner, 1, bytes);
            (usage.of(StateKind::Members)).add_owned(
                &owner,
                group.member_count(),
                group.member_bytes(),
            );
            let Some(topics) = self.offsets.of_group(id) else {
                continue;
            };
            let (mut count, mut bytes) = (
                0,
                ENTRY_BYTES + tree_bytes::<(Arc<str>, BTreeSet<i32>)>(topics.len()),
            );
            for (topic, offsets) in topics {
                count += offsets.len();
                bytes += text_bytes(topic) + tree_bytes::<(i32, OffsetValue)>(offsets.len());
                bytes += offsets.values().map(|it| it.metadata.len()).sum::<usize>();
            }
            usage.of(StateKind::Offsets).add_owned(&owner, count, bytes);
        }
    }

    /// See [`crate::Coordinator::adds`]. A commit that takes no more memory adds nothing: its consumer would otherwise repeat records.
    pub(super) fn adds(&self, request: &GroupRequest, kind: StateKind) -> bool {
        use GroupRequest::{CommitOffsets, CommitTransactional, Share};
        let (group, joiner) = (
            request.group_id().and_then(|id| self.get(id)),
            joiner(request),
        );
        if kind == StateKind::Offsets {
            let (group_id, all) = committed(request);
            return all.iter().any(|it| {
                let old = self.offsets.get(group_id, &it.topic, it.partition);
                old.is_none_or(|old| it.metadata.len() > old.metadata.len().max(OFFSET_BYTES))
            });
        }
        if kind == StateKind::Members {
            return joiner
                .is_some_and(|(id, instance)| group.is_none_or(|it| !it.knows(id, instance)));
        }
        let commits = matches!(request, CommitOffsets(_) | CommitTransactional(_))
            || matches!(
                request,
                Share {
                    request: ShareGroupRequest::AlterOffsets(_),
                    ..
                }
            );
        kind == StateKind::Groups && group.is_none() && (commits || joiner.is_some())
    }

    /// See [`crate::Coordinator::added_bytes`].
    pub(super) fn added_bytes(&self, request: &GroupRequest) -> usize {
        if !self.adds(request, StateKind::Groups) && !self.adds(request, StateKind::Members) {
            // Without long metadata, offsets grow too slowly to make a commit wait for the next count.
            let (group_id, all) = committed(request);
            let long = all.iter().filter(|it| it.metadata.len() > OFFSET_BYTES);
            let added = long.map(|it| {
                let old = self.offsets.get(group_id, &it.topic, it.partition);
                (it.metadata.len()).saturating_sub(old.map_or(0, |old| old.metadata.len()))
            });
            return added.sum();
        }
        NEW_BYTES + 2 * request.group_id().map_or(0, str::len) + carried_bytes(request)
    }
}

/// The group and the offsets of a commit. Other requests have none.
fn committed(request: &GroupRequest) -> (&str, &[CommittedPartition]) {
    if let GroupRequest::CommitOffsets(it) = request {
        (&it.group_id, &it.partitions)
    } else if let GroupRequest::CommitTransactional(it) = request {
        (&it.offsets.group_id, &it.offsets.partitions)
    } else {
        ("", &[])
    }
}

/// About what a group keeps of the lists in a request.
fn carried_bytes(request: &GroupRequest) -> usize {
    let of_topics = |names: &Option<Vec<String>>| {
        let names = names.iter().flatten();
        names.map(|it| text_bytes(it) + TOPIC_BYTES).sum()
    };
    let of_offsets = |commit: &CommitOffsets| {
        let all = commit.partitions.iter();
        all.map(|it| OFFSET_BYTES + it.topic.len() + it.metadata.len())
            .sum()
    };
    if let GroupRequest::Join(it) = request {
        let protocols = it.protocols.iter();
        protocols
            .map(|(name, metadata)| text_bytes(name) + metadata.len())
            .sum()
    } else if let GroupRequest::ConsumerHeartbeat(it) = request {
        of_topics(&it.subscribed_topic_names)
    } else if let GroupRequest::Share {
        request: ShareGroupRequest::Heartbeat(it),
        ..
    } = request
    {
        of_topics(&it.subscribed_topic_names)
    } else if let GroupRequest::CommitOffsets(it) = request {
        of_offsets(it)
    } else if let GroupRequest::CommitTransactional(it) = request {
        of_offsets(&it.offsets)
    } else {
        0
    }
}

/// About what a member of any protocol takes outside the map of members.
pub(super) const fn member_bytes(member_id: &str, client_id: &str) -> usize {
    MEMBER_BYTES + text_bytes(member_id) + text_bytes(client_id)
}

/// What a member takes for the topics of which the broker assigns it partitions.
pub(super) fn subscription_bytes(topics: &BTreeSet<String>) -> usize {
    let names: usize = topics.iter().map(|it| text_bytes(it) + TOPIC_BYTES).sum();
    names
        + tree_bytes::<String>(topics.len())
        + 2 * tree_bytes::<(TopicId, BTreeSet<i32>)>(topics.len())
}

/// Member id and instance id of a request that joins a group.
fn joiner(request: &GroupRequest) -> Option<(&str, Option<&str>)> {
    if let GroupRequest::Join(it) = request {
        Some((&it.member_id, it.group_instance_id.as_deref()))
    } else if let GroupRequest::ConsumerHeartbeat(it) = request {
        (it.member_epoch == 0).then_some((&it.member_id, it.instance_id.as_deref()))
    } else if let GroupRequest::Share {
        request: ShareGroupRequest::Heartbeat(it),
        ..
    } = request
    {
        (it.member_epoch == 0).then_some((&it.member_id, None))
    } else if let GroupRequest::Streams(StreamsRequest::Heartbeat(it)) = request {
        (it.said.member_epoch == 0).then_some((&it.said.member_id, None))
    } else {
        None
    }
}
