//! JoinGroup.

use std::sync::Arc;

use chronik_model::ErrorCode;

use super::member::owned;
use super::{ClassicGroup, ClassicState, Member};
use crate::group::request::JoinGroup;
use crate::group::response::{GroupResponse, JoinResponse};
use crate::group::step::Step;
use crate::group::{Group, Groups};
use crate::outcome::Waiter;

/// Time that a new member may wait for its first generation, in ms. It can not send heartbeats, and
/// its client may be gone.
const NEW_MEMBER_TIMEOUT_MS: i64 = 5 * 60 * 1_000;
/// Longest front of a client id that becomes part of a member id, in bytes. With what follows it
/// stays below the longest string of the protocol.
const CLIENT_ID_BYTES: usize = 32_000;

impl Groups {
    /// JoinGroup. A new member makes a classic group where there is none, or in place of an empty group of another protocol.
    pub(crate) fn join(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup) {
        let (group_id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let is_classic = self.of::<ClassicGroup>(group_id).is_some();
        if !is_classic && self.get(group_id).is_none_or(Group::is_disposable) {
            if !step.config.allows_session(request.session_timeout_ms) {
                return refuse_join(step, waiter, member_id, ErrorCode::InvalidSessionTimeout);
            }
            if !member_id.is_empty() {
                return refuse_join(step, waiter, member_id, ErrorCode::UnknownMemberId);
            }
            for tombstone in self.get(group_id).map_or_else(Vec::new, Group::tombstones) {
                self.emit(step, tombstone);
            }
            let mut group = ClassicGroup::new(group_id.into());
            group.store(step, group.record(step.now.wall_ms));
            self.insert(Box::new(group));
        }
        match self.classic_api(group_id) {
            Some(group) => group.join(step, waiter, request),
            None => refuse_join(
                step,
                waiter,
                member_id,
                ErrorCode::InconsistentGroupProtocol,
            ),
        }
    }
}

impl ClassicGroup {
    pub(super) fn join_member(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup) {
        let member_id = request.member_id.as_str();
        if !step.config.allows_session(request.session_timeout_ms) {
            refuse_join(step, waiter, member_id, ErrorCode::InvalidSessionTimeout);
        } else if !self.has_room_for(member_id, step.config.max_size) {
            self.remove_member(step, &member_id.into());
            refuse_join(step, waiter, "", ErrorCode::GroupMaxSizeReached);
        } else if !self.supports(&request.protocol_type, &request.protocols) {
            let error = ErrorCode::InconsistentGroupProtocol;
            refuse_join(step, waiter, member_id, error);
        } else if member_id.is_empty() {
            self.join_new(step, waiter, request);
        } else {
            self.join_known(step, waiter, request);
        }
    }

    fn join_new(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup) {
        let instance_id = request.group_instance_id.as_deref();
        let member_id = self.new_member_id(step, instance_id.unwrap_or(&request.client_id));
        if let Some(known) = instance_id.and_then(|id| self.static_members.get(id).cloned()) {
            return self.replace_static(step, waiter, request, &known, &member_id);
        }
        if instance_id.is_some() || !request.requires_known_member_id {
            return self.add_member(step, waiter, request, &member_id);
        }
        self.pending.insert(Arc::clone(&member_id));
        step.set_timer(self.session_key(&member_id), request.session_timeout_ms);
        refuse_join(step, waiter, &member_id, ErrorCode::MemberIdRequired);
    }

    fn join_known(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup) {
        let member_id = request.member_id.as_str();
        let instance_id = request.group_instance_id.as_deref();
        if let Some(pending) = self.pending.get(member_id).cloned() {
            if instance_id.is_some() {
                // Static members never have to wait for an id.
                return refuse_join(step, waiter, member_id, ErrorCode::UnknownServerError);
            }
            return self.add_member(step, waiter, request, &pending);
        }
        if let Err(error) = self.check_member(member_id, instance_id) {
            return refuse_join(step, waiter, member_id, error);
        }
        let members = &self.members;
        let unchanged = (members.get(member_id)).is_some_and(|m| m.matches(&request.protocols));
        let answered = match self.state {
            ClassicState::Empty => {
                return refuse_join(step, waiter, member_id, ErrorCode::UnknownMemberId);
            }
            ClassicState::PreparingRebalance => false,
            // The response of before may not have arrived.
            ClassicState::CompletingRebalance => unchanged,
            // The leader asks for a rebalance by joining again, as when topics changed.
            ClassicState::Stable => unchanged && !self.is_leader(member_id),
        };
        if answered {
            let response = self.join_response(member_id, false);
            step.reply(waiter, GroupResponse::Join(response));
            return;
        }
        self.update_member(step, waiter, request, member_id);
        self.rebalance_or_complete(step);
    }

    fn add_member(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        request: &JoinGroup,
        member_id: &Arc<str>,
    ) {
        let mut member = Member::new(request);
        member.joining = Some(waiter);
        self.note_newcomer();
        self.add(member_id, &request.protocol_type, member);
        step.set_timer(self.session_key(member_id), NEW_MEMBER_TIMEOUT_MS);
        self.rebalance_or_complete(step);
    }

    /// Takes over what a member says of itself now; its request waits.
    pub(super) fn update_member(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        request: &JoinGroup,
        member_id: &str,
    ) {
        let member = self.members.get_mut(member_id).expect("it was checked");
        let before = std::mem::replace(&mut member.protocols, owned(&request.protocols));
        let after = member.protocols.clone();
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        match member.joining.replace(waiter) {
            // One request of a member is answered; the client behind this one is gone or confused.
            Some(earlier) => refuse_join(step, earlier, member_id, ErrorCode::RebalanceInProgress),
            None => self.awaiting_join += 1,
        }
        self.discount_support(&before);
        self.count_support(&after);
    }

    /// An id for a member: `front`, and what makes it unique.
    fn new_member_id(&self, step: &mut Step<'_>, front: &str) -> Arc<str> {
        let front = &front[..front.floor_char_boundary(CLIENT_ID_BYTES)];
        loop {
            let id: Arc<str> = format!("{front}-{}", uuid(step.rng.bytes16())).into();
            // A record may hold any id: members of a consumer group choose their own.
            if !self.members.contains_key(&id) && !self.pending.contains(&id) {
                return id;
            }
        }
    }

    /// Whether a member may join. In a rebalance those who are in time count, so that a group above
    /// a limit that was made smaller loses the last to come.
    fn has_room_for(&self, member_id: &str, max_size: usize) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            ClassicState::Empty => true,
            ClassicState::PreparingRebalance => {
                member.is_some_and(|member| member.joining.is_some())
                    || self.awaiting_join < max_size
            }
            ClassicState::CompletingRebalance | ClassicState::Stable => {
                member.is_some() || self.members.len() < max_size
            }
        }
    }
}

/// Answers a JoinGroup that comes to nothing.
pub(super) fn refuse_join(step: &mut Step<'_>, waiter: Waiter, member_id: &str, error: ErrorCode) {
    let response = JoinResponse::failed(member_id, error);
    step.reply(waiter, GroupResponse::Join(response));
}

/// The text of a random UUID.
fn uuid(mut bytes: [u8; 16]) -> String {
    bytes[6] = (bytes[6] & 0x0F) | 0x40;
    bytes[8] = (bytes[8] & 0x3F) | 0x80;
    let number = u128::from_be_bytes(bytes);
    let hex = format!("{number:032x}");
    let part = |from, to| hex.get(from..to).unwrap_or_default();
    [
        part(0, 8),
        part(8, 12),
        part(12, 16),
        part(16, 20),
        part(20, 32),
    ]
    .join("-")
}
