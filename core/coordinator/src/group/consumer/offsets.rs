//! Who may commit and fetch offsets of a consumer group, and when they expire.

use chronik_model::ErrorCode;

use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::Member;
use crate::group::request::{CommitOffsets, CommittedPartition, OffsetsFence};
use crate::group::{OffsetRules, Step};

/// First version of OffsetCommit that members of the consumer protocol may use.
const COMMIT_BY_EPOCH: i16 = 9;

impl OffsetRules for ConsumerGroup {
    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscriptions.contains_key(topic)
    }

    /// A member need not commit what has not moved: its last commit may be older than the retention when it goes away for
    /// a moment.
    fn retention_base_ms(&self, commit_ms: i64) -> Option<i64> {
        let emptied_ms = self.members.is_empty().then(|| self.epochs.written_ms());
        emptied_ms.max(Some(commit_ms))
    }

    fn admit_commit(&self, _step: &mut Step<'_>, request: &CommitOffsets) -> Result<(), ErrorCode> {
        let epoch = request.fence.generation_or_epoch;
        // An administrator, or a consumer that assigns itself.
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.fenced(&request.fence)?;
        if !member.uses_classic_protocol() && request.api_version < COMMIT_BY_EPOCH {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if epoch > member.current.epoch {
            return Err(stale(member));
        }
        Ok(())
    }

    fn check_transactional_commit(&self, fence: &OffsetsFence) -> Result<(), ErrorCode> {
        let member = self.fenced(fence)?;
        let is_known = fence.generation_or_epoch <= member.current.epoch;
        is_known.then_some(()).ok_or_else(|| stale(member))
    }

    /// A member that has not heard of its newest epoch may commit what it was given before (KIP-1251).
    fn check_commit_partition(
        &self,
        fence: &OffsetsFence,
        partition: &CommittedPartition,
    ) -> Result<(), ErrorCode> {
        let Some(member) = self.members.get(&*fence.member_id) else {
            return Ok(());
        };
        let current = &member.current;
        if fence.generation_or_epoch == current.epoch {
            return Ok(());
        }
        let given = [&current.assigned, &current.pending_revocation]
            .into_iter()
            .find_map(|owned| owned.get(&partition.topic_id)?.get(&partition.partition));
        match given {
            Some(given) if fence.generation_or_epoch >= *given => Ok(()),
            Some(_) | None => Err(stale(member)),
        }
    }

    fn check_fetch(&self, fence: &OffsetsFence) -> Result<(), ErrorCode> {
        if fence.member_id.is_empty() && fence.generation_or_epoch < 0 {
            return Ok(());
        }
        let member = self.fenced(fence)?;
        if fence.generation_or_epoch == member.current.epoch {
            Ok(())
        } else {
            Err(stale(member))
        }
    }
}

impl ConsumerGroup {
    fn fenced(&self, fence: &OffsetsFence) -> Result<&Member, ErrorCode> {
        let member = self.members.get(&*fence.member_id);
        member.ok_or(ErrorCode::UnknownMemberId)
    }
}

fn stale(member: &Member) -> ErrorCode {
    if member.uses_classic_protocol() {
        ErrorCode::IllegalGeneration
    } else {
        ErrorCode::StaleMemberEpoch
    }
}
