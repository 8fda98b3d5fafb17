//! The timers of members.

use std::sync::Arc;

use super::ConsumerGroup;
use super::member::{Member, MemberState};
use crate::group::epochs::heartbeat::{MemberTimer, STATIC_LEAVE_EPOCH};
use crate::group::{Step, Timers};

impl ConsumerGroup {
    /// Gives every member a whole session, and a whole rebalance where one is on its way.
    pub(crate) fn start_timers(&self, step: &mut Step<'_>) {
        for (member_id, member) in &self.members {
            self.restart_session(step, member_id);
            if is_revoking(member) && !member.uses_classic_protocol() {
                let key = MemberTimer::Rebalance.key(&self.id, member_id);
                step.set_timer(key, member.metadata.rebalance_timeout_ms);
            }
        }
    }

    /// The member was heard of.
    pub(super) fn restart_session(&self, step: &mut Step<'_>, member_id: &Arc<str>) {
        let timeout_ms = match &self.member(member_id).metadata.classic {
            Some(classic) => classic.session_timeout_ms,
            None => step.config.times(&self.id).session_timeout_ms,
        };
        step.set_timer(MemberTimer::Session.key(&self.id, member_id), timeout_ms);
    }

    /// A classic member is told to join anew. Its time for that counts from the first time that it was told.
    pub(super) fn await_join(&self, step: &mut Step<'_>, member_id: &Arc<str>) {
        let key = MemberTimer::Join.key(&self.id, member_id);
        if !step.timers.is_set(&key) {
            step.set_timer(key, self.member(member_id).metadata.rebalance_timeout_ms);
        }
    }

    /// The member is gone.
    pub(super) fn cancel_timers_of(&self, member_id: &Arc<str>, timers: &mut Timers) {
        for timer in MemberTimer::ALL {
            timers.cancel(&timer.key(&self.id, member_id));
        }
    }

    /// Whether the reason for a timer that is due still holds.
    pub(super) fn is_overdue(&self, timer: MemberTimer, member_id: &str) -> bool {
        (self.members.get(member_id)).is_some_and(|member| match timer {
            MemberTimer::Session => true,
            MemberTimer::Rebalance => is_revoking(member),
            MemberTimer::Join | MemberTimer::Sync => member.uses_classic_protocol(),
        })
    }
}

/// A static member that is away has nothing to give back.
fn is_revoking(member: &Member) -> bool {
    member.current.state == MemberState::UnrevokedPartitions
        && member.current.epoch != STATIC_LEAVE_EPOCH
}
