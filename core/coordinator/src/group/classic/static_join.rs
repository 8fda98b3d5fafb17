//! A static member comes back under its instance id, and takes the place of the member that it was
//! (KIP-345, KIP-814).

use std::sync::Arc;

use chronik_model::ErrorCode;

use super::join::refuse_join;
use super::{ClassicGroup, ClassicState, Member};
use crate::group::request::JoinGroup;
use crate::group::response::JoinResponse;
use crate::group::step::Step;
use crate::outcome::Waiter;

impl ClassicGroup {
    /// The member `old_id` is now `new_id`. Requests that wait under the old id are fenced.
    pub(super) fn replace_static(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        request: &JoinGroup,
        old_id: &Arc<str>,
        new_id: &Arc<str>,
    ) {
        self.refuse_member(step, old_id, ErrorCode::FencedInstanceId);
        let old = self.members.get(old_id).cloned();
        let old = old.expect("an instance id names a member");
        let old_leader = self.leader.clone();
        step.timers.cancel(&self.session_key(old_id));
        self.swap_member(old_id, new_id, old.clone());
        self.start_session(step, new_id);
        self.update_member(step, waiter, request, new_id);

        // While a rebalance completes the leader may assign to the old id, and the new one would get nothing.
        if self.state != ClassicState::Stable || self.select_protocol() != self.protocol {
            return self.rebalance_or_complete(step);
        }
        if !self.try_store(step, self.record(step.now.wall_ms)) {
            step.timers.cancel(&self.session_key(new_id));
            self.swap_member(new_id, old_id, old);
            self.start_session(step, old_id);
            return refuse_join(step, waiter, "", ErrorCode::UnknownServerError);
        }
        let response = if request.supports_skipping_assignment {
            self.join_response(new_id, self.is_leader(new_id))
        } else {
            // A client that can not be told to skip the assignment must not take itself for the
            // leader: it is told the leader that was.
            JoinResponse {
                leader: old_leader.as_deref().unwrap_or_default().to_owned(),
                members: Vec::new(),
                ..self.join_response(new_id, false)
            }
        };
        self.answer_join(step, new_id, response);
    }

    /// Puts `member` under the id `to` in place of the member `from`.
    fn swap_member(&mut self, from: &Arc<str>, to: &Arc<str>, member: Member) {
        self.members.remove(from);
        self.members.insert(Arc::clone(to), member);
        if self.is_leader(from) {
            self.leader = Some(Arc::clone(to));
        }
        if self.pending_sync.remove(from) {
            self.pending_sync.insert(Arc::clone(to));
        }
        self.recount();
    }
}
