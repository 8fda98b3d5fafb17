//! SyncGroup: the leader brings the assignment, everyone fetches a part.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::{ErrorCode, IntoBTree};

use super::{ClassicGroup, ClassicState, ClassicTimer};
use crate::group::Group;
use crate::group::request::SyncGroup;
use crate::group::response::{GroupResponse, SyncResponse};
use crate::group::step::Step;
use crate::outcome::Waiter;

impl ClassicGroup {
    pub(super) fn sync_member(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &SyncGroup) {
        if let Err(error) = self.check_sync(request) {
            return step.reply(waiter, GroupResponse::Sync(SyncResponse::failed(error)));
        }
        if self.pending_sync.remove(request.member_id.as_str()) && self.pending_sync.is_empty() {
            step.timers.cancel(&self.key(ClassicTimer::Sync));
        }
        if self.state == ClassicState::Stable {
            let response = self.sync_response(&request.member_id);
            step.reply(waiter, GroupResponse::Sync(response));
            return;
        }
        let member = self.members.get_mut(request.member_id.as_str());
        let earlier = member.and_then(|member| member.syncing.replace(waiter));
        if let Some(earlier) = earlier {
            // One request of a member is answered; the client behind this one is gone or confused.
            let error = ErrorCode::RebalanceInProgress;
            step.reply(earlier, GroupResponse::Sync(SyncResponse::failed(error)));
        }
        if self.is_leader(&request.member_id) {
            self.assign(step, request);
        }
    }

    /// The leader brought the assignment: it is recorded, and everyone who waits gets it together
    /// with the record.
    fn assign(&mut self, step: &mut Step<'_>, request: &SyncGroup) {
        assert_eq!(
            self.state,
            ClassicState::CompletingRebalance,
            "nobody waits"
        );
        let assignments: BTreeMap<&str, &Bytes> = request
            .assignments
            .iter()
            .map(|(member_id, assignment)| (member_id.as_str(), assignment))
            .into_btree();
        let value = self.record_with(step.now.wall_ms, |member_id, _| {
            let assignment = assignments.get(member_id);
            assignment.map_or_else(Bytes::new, |bytes| Bytes::copy_from_slice(bytes))
        });
        if !self.try_store(step, value) {
            self.refuse_syncs(step, ErrorCode::UnknownServerError);
            self.rebalance_or_complete(step);
            return;
        }
        for member_id in self.member_ids() {
            let response = self.sync_response(&member_id);
            if self.answer_sync(step, &member_id, response) {
                self.start_session(step, &member_id);
            }
        }
    }

    fn check_sync(&self, request: &SyncGroup) -> Result<(), ErrorCode> {
        if self.is_empty() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        self.check_generation(request.generation_id)?;
        let differs = |theirs: &Option<String>, ours: Option<&str>| {
            let pair = theirs.as_deref().zip(ours);
            pair.is_some_and(|(theirs, ours)| theirs != ours)
        };
        if differs(&request.protocol_type, self.protocol_type())
            || differs(&request.protocol_name, self.protocol())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if self.state == ClassicState::PreparingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    fn sync_response(&self, member_id: &str) -> SyncResponse {
        let member = self.members.get(member_id);
        SyncResponse {
            error: ErrorCode::None,
            protocol_type: self.protocol_type().map(str::to_owned),
            protocol_name: self.protocol().map(str::to_owned),
            assignment: member.map_or_else(Bytes::new, |member| member.assignment.clone()),
        }
    }
}
