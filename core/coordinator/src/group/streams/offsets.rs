//! Who may commit and fetch offsets of a streams group, and when they expire.

use std::sync::Arc;

use chronik_model::ErrorCode;
use chronik_streams::{Current, Role, Task};

use super::StreamsGroup;
use crate::group::request::{CommitOffsets, CommittedPartition, OffsetsFence};
use crate::group::{OffsetRules, Step};

/// First version of OffsetCommit that members may use.
const COMMIT_BY_EPOCH: i16 = 9;

impl OffsetRules for StreamsGroup {
    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.readers.contains_key(topic)
    }

    /// A member does not commit what has not moved. So the retention begins no sooner than the last member leaves.
    fn retention_base_ms(&self, commit_ms: i64) -> Option<i64> {
        let emptied_ms = self.members.is_empty().then(|| self.epochs.written_ms());
        emptied_ms.max(Some(commit_ms))
    }

    fn admit_commit(&self, _step: &mut Step<'_>, request: &CommitOffsets) -> Result<(), ErrorCode> {
        let epoch = request.fence.generation_or_epoch;
        // An administrator.
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let current = self.current_of(&request.fence)?;
        if request.api_version < COMMIT_BY_EPOCH {
            return Err(ErrorCode::UnsupportedVersion);
        }
        (epoch <= current.epoch)
            .then_some(())
            .ok_or(ErrorCode::StaleMemberEpoch)
    }

    fn check_transactional_commit(&self, fence: &OffsetsFence) -> Result<(), ErrorCode> {
        let is_known = fence.generation_or_epoch <= self.current_of(fence)?.epoch;
        is_known.then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
    }

    /// A commit with an older epoch counts for the tasks that the member has had active since then.
    fn check_commit_partition(
        &self,
        fence: &OffsetsFence,
        partition: &CommittedPartition,
    ) -> Result<(), ErrorCode> {
        let epoch = fence.generation_or_epoch;
        let Some(current) = self.current_of(fence).ok().filter(|it| it.epoch != epoch) else {
            return Ok(());
        };
        let held = self.readers.get(&partition.topic).and_then(|subtopology| {
            let task = Task {
                subtopology: Arc::clone(subtopology),
                partition: partition.partition,
            };
            current
                .assigned
                .get(&task)
                .or_else(|| current.revoking.get(&task))
        });
        match held {
            Some((Role::Active, since)) if *since <= epoch => Ok(()),
            Some(_) | None => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    fn check_fetch(&self, fence: &OffsetsFence) -> Result<(), ErrorCode> {
        let epoch = fence.generation_or_epoch;
        if (fence.member_id.is_empty() && epoch < 0) || epoch == self.current_of(fence)?.epoch {
            return Ok(());
        }
        Err(ErrorCode::StaleMemberEpoch)
    }
}

impl StreamsGroup {
    fn current_of(&self, fence: &OffsetsFence) -> Result<&Current, ErrorCode> {
        let member = self.members.get(&*fence.member_id);
        member
            .map(|it| &it.current)
            .ok_or(ErrorCode::UnknownMemberId)
    }
}
