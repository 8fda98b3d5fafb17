//! Who may commit and delete offsets of a classic group, and when they expire.

use chronik_model::ErrorCode;

use super::{ClassicGroup, ClassicState};
use crate::group::request::{CommitOffsets, OffsetsFence};
use crate::group::{Group, OffsetRules, Step};

impl OffsetRules for ClassicGroup {
    /// Consumers whose subscription can not be read may read anything.
    fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.is_of_consumers(),
        }
    }

    fn retention_base_ms(&self, commit_ms: i64) -> Option<i64> {
        if self.protocol_type.is_none() {
            return Some(commit_ms);
        }
        match self.state {
            ClassicState::Empty => Some(self.state_ms.unwrap_or(commit_ms)),
            ClassicState::Stable if self.is_of_consumers() && self.subscribed.is_some() => {
                Some(commit_ms)
            }
            ClassicState::Stable
            | ClassicState::PreparingRebalance
            | ClassicState::CompletingRebalance => None,
        }
    }

    fn admit_commit(&self, step: &mut Step<'_>, request: &CommitOffsets) -> Result<(), ErrorCode> {
        let fence = &request.fence;
        let (member_id, generation) = (&fence.member_id, fence.generation_or_epoch);
        if self.is_empty() && generation < 0 {
            return Ok(());
        }
        if generation < 0 && member_id.is_empty() && fence.group_instance_id.is_none() {
            // Whoever is no member may commit only where there are none.
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_transactional_commit(fence)?;
        if self.state == ClassicState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.start_session(step, member_id);
        Ok(())
    }

    fn check_transactional_commit(&self, fence: &OffsetsFence) -> Result<(), ErrorCode> {
        self.check_member(&fence.member_id, fence.group_instance_id.as_deref())?;
        self.check_generation(fence.generation_or_epoch)
    }

    /// Of groups with members, only what consumers read is known.
    fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        let is_known = self.is_empty() || self.is_of_consumers();
        is_known.then_some(()).ok_or(ErrorCode::NonEmptyGroup)
    }
}
