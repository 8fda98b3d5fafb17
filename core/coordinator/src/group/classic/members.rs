//! Members: who waits for them, how long they may be silent, and how they leave.

use std::sync::Arc;

use chronik_model::ErrorCode;

use super::{ClassicGroup, ClassicState};
use crate::group::request::{Heartbeat, JoinGroup, LeavingMember, SyncGroup};
use crate::group::response::{GroupResponse, JoinResponse, SyncResponse};
use crate::group::{ClassicApi, Step};
use crate::outcome::Waiter;

impl ClassicApi for ClassicGroup {
    fn join(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup) {
        self.join_member(step, waiter, request);
    }

    fn sync(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &SyncGroup) {
        self.sync_member(step, waiter, request);
    }

    fn heartbeat(&mut self, step: &mut Step<'_>, request: &Heartbeat) -> Result<(), ErrorCode> {
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        self.check_generation(request.generation_id)?;
        self.start_session(step, &request.member_id);
        match self.state {
            ClassicState::Empty => Err(ErrorCode::UnknownMemberId),
            ClassicState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicState::CompletingRebalance | ClassicState::Stable => Ok(()),
        }
    }

    fn leave(&mut self, step: &mut Step<'_>, members: &[LeavingMember]) -> Vec<ErrorCode> {
        let leave = |member| {
            self.leave_one(step, member)
                .err()
                .unwrap_or(ErrorCode::None)
        };
        let codes: Vec<ErrorCode> = members.iter().map(leave).collect();
        if codes.contains(&ErrorCode::None) && self.state != ClassicState::Empty {
            self.rebalance_or_complete(step);
        }
        codes
    }
}

impl ClassicGroup {
    /// One member leaves. An administrator may name a static member by its instance alone.
    fn leave_one(&mut self, step: &mut Step<'_>, leaving: &LeavingMember) -> Result<(), ErrorCode> {
        let instance_id = leaving.group_instance_id.as_deref();
        let member_id: Arc<str> = if leaving.member_id.is_empty() {
            let known = instance_id.and_then(|id| self.static_members.get(id));
            Arc::clone(known.ok_or(ErrorCode::UnknownMemberId)?)
        } else {
            if !self.pending.contains(leaving.member_id.as_str()) {
                self.check_member(&leaving.member_id, instance_id)?;
            }
            leaving.member_id.as_str().into()
        };
        self.remove_member(step, &member_id);
        Ok(())
    }

    /// The session of a member has ended, or that of one that was only told its id.
    pub(super) fn session_due(&mut self, step: &mut Step<'_>, member_id: &Arc<str>) {
        let is_silent = (self.members.get(member_id)).is_some_and(|it| !it.may_be_silent());
        if !is_silent && !self.pending.contains(member_id) {
            return;
        }
        self.remove_member(step, member_id);
        match self.state {
            ClassicState::Stable | ClassicState::CompletingRebalance if is_silent => {
                self.prepare_rebalance(step)
            }
            // Also in the first rebalance of an empty group.
            ClassicState::PreparingRebalance if self.all_joined() => self.complete_join(step),
            ClassicState::Empty
            | ClassicState::PreparingRebalance
            | ClassicState::CompletingRebalance
            | ClassicState::Stable => {}
        }
    }

    /// Answers everyone who waits, because the group is replaced by another.
    pub(crate) fn refuse_all(&mut self, step: &mut Step<'_>, error: ErrorCode) {
        for member_id in self.member_ids() {
            self.refuse_member(step, &member_id, error);
        }
        assert_eq!(self.awaiting_join, 0, "a join would never be answered");
    }

    /// Answers the requests of one member that wait.
    pub(super) fn refuse_member(&mut self, step: &mut Step<'_>, member_id: &str, error: ErrorCode) {
        self.answer_join(step, member_id, JoinResponse::failed(member_id, error));
        self.answer_sync(step, member_id, SyncResponse::failed(error));
    }

    /// Removes a member, or one that was only told its id. Who waits for it is told that it is not
    /// known, so that it joins anew if it is still there.
    pub(super) fn remove_member(&mut self, step: &mut Step<'_>, member_id: &Arc<str>) {
        let error = ErrorCode::UnknownMemberId;
        self.answer_join(step, member_id, JoinResponse::failed("", error));
        self.answer_sync(step, member_id, SyncResponse::failed(error));
        step.timers.cancel(&self.session_key(member_id));
        self.remove(member_id);
    }

    /// Answers the JoinGroup of a member, if it has one that waits.
    pub(super) fn answer_join(
        &mut self,
        step: &mut Step<'_>,
        member_id: &str,
        response: JoinResponse,
    ) {
        if let Some(waiter) = (self.members.get_mut(member_id)).and_then(|it| it.joining.take()) {
            self.awaiting_join -= 1;
            step.reply(waiter, GroupResponse::Join(response));
        }
    }

    /// Answers the SyncGroup of a member, if it has one that waits. Says whether it has.
    pub(super) fn answer_sync(
        &mut self,
        step: &mut Step<'_>,
        member_id: &str,
        response: SyncResponse,
    ) -> bool {
        let waiter = (self.members.get_mut(member_id)).and_then(|it| it.syncing.take());
        if let Some(waiter) = waiter {
            step.reply(waiter, GroupResponse::Sync(response));
        }
        waiter.is_some()
    }
}
