//! The timers of a classic group. They are not stored, and start anew after loading.

use std::sync::Arc;

use super::ClassicGroup;
use crate::group::timers::TimerKey;
use crate::group::{GroupTimer, Step};

/// What a classic group waits for no longer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum ClassicTimer {
    /// A heartbeat of this member, or the JoinGroup of one that was only told its id.
    Session(Arc<str>),
    /// Members that have not joined.
    Join,
    /// Members that have not asked for their assignment.
    Sync,
}

impl ClassicGroup {
    /// Gives every member a whole session.
    pub(crate) fn start_sessions(&self, step: &mut Step<'_>) {
        for member_id in self.members.keys() {
            self.start_session(step, member_id);
        }
    }

    /// A member was heard of: its session starts anew.
    pub(super) fn start_session(&self, step: &mut Step<'_>, member_id: &str) {
        if let Some((member_id, member)) = self.members.get_key_value(member_id) {
            step.set_timer(self.session_key(member_id), member.session_timeout_ms);
        }
    }

    /// Waits for the longest rebalance timeout of a member. That is never no time, so that a timer that sets itself anew
    /// makes progress.
    pub(super) fn wait_for_members(&self, step: &mut Step<'_>, timer: ClassicTimer) {
        step.set_timer(self.key(timer), self.rebalance_timeout_ms().max(1));
    }

    pub(super) fn session_key(&self, member_id: &Arc<str>) -> TimerKey {
        self.key(ClassicTimer::Session(Arc::clone(member_id)))
    }

    pub(super) fn key(&self, timer: ClassicTimer) -> TimerKey {
        TimerKey::Group(Arc::clone(&self.id), GroupTimer::Classic(timer))
    }
}
