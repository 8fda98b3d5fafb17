//! The committed offsets or the share-partitions of one coordinator, for the bucket.

use chronik_coordinator::StoredOffset;
use chronik_messages::{GroupsPage, Leadership};
use chronik_model::{LeaderEpoch, PartitionIndex};
use chronik_share::state::{ShareKey, StateCoordinator, encode_progress};
use chronik_tier::catalog::{CommittedOffset, StoredShare};
use chronik_tier::format::Many;

use crate::coordinators::{Coordinators, State};
use crate::replicas::Replicas;

/// A page ends with the group that brings it to so many groups and offsets.
const PAGE_WEIGHT: usize = 1000;

impl Coordinators {
    /// The next groups behind `after`; `None` unless the coordinator of this epoch answers.
    pub(crate) fn groups_page(
        &self,
        replicas: &Replicas,
        leadership: Leadership,
        after: Option<&str>,
    ) -> Option<GroupsPage> {
        let slot = replicas.slot_of(leadership.partition)?;
        if let Some(hosted) = self.share_state.hosted.get(&slot) {
            let answers = hosted.state == State::Ready && hosted.leader_epoch == leadership.epoch;
            return shares_page(answers.then_some(&hosted.machine)?, after);
        }
        let hosted = self.groups.hosted.get(&slot)?;
        if hosted.state != State::Ready || hosted.leader_epoch != leadership.epoch {
            return None;
        }
        let (mut page, mut weight) = (GroupsPage::default(), 0);
        for (group_id, offsets) in hosted.machine.stored_offsets(after) {
            weight += 1 + offsets.len();
            if !offsets.is_empty() {
                let offsets = offsets.into_iter().map(committed).collect();
                page.groups.push((group_id.to_owned(), Many(offsets)));
            }
            if weight >= PAGE_WEIGHT {
                page.after = Some(group_id.to_owned());
                break;
            }
        }
        Some(page)
    }
}

fn shares_page(coordinator: &StateCoordinator, after: Option<&str>) -> Option<GroupsPage> {
    let after = after.map_or(Some(None), |it| ShareKey::parse(it).map(Some))?;
    let (mut page, mut weight) = (GroupsPage::default(), 0);
    for (key, state) in coordinator.states(after.as_ref()) {
        page.shares
            .extend(state.start_offset.map(|start| StoredShare {
                group: key.group.to_string(),
                partition: key.partition,
                written_epoch: state.written_epoch,
                start,
                progress: encode_progress(&state.ranges, &state.supplement),
            }));
        weight += 1 + state.ranges.len();
        if weight >= PAGE_WEIGHT {
            page.after = Some(key.to_string());
            break;
        }
    }
    Some(page)
}

fn committed(stored: StoredOffset<'_>) -> CommittedOffset {
    CommittedOffset {
        topic: stored.topic.to_owned(),
        partition: PartitionIndex(stored.partition),
        offset: stored.offset,
        leader_epoch: LeaderEpoch(stored.leader_epoch),
        metadata: stored.metadata.to_owned(),
        committed_ms: stored.commit_ms,
    }
}
