//! What holds for a classic group between two steps.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ClassicGroup, ClassicState, ClassicTimer};
use crate::group::Timers;

impl ClassicGroup {
    /// What follows from the members agrees with them.
    pub(super) fn check_indexes(&self) {
        let is_member = |id: &Arc<str>| self.members.contains_key(id);
        let is_led = self.leader.as_ref().is_some_and(is_member);
        assert_eq!(is_led, !self.members.is_empty(), "a member leads");
        assert!(!self.pending.iter().any(is_member), "a member is pending");
        assert!(self.pending_sync.iter().all(is_member), "only members sync");
        // A record may give two members one instance id, so the reverse need not hold.
        for (instance_id, member_id) in &self.static_members {
            let held = (self.members.get(member_id)).and_then(|it| it.instance_id.as_ref());
            assert_eq!(held, Some(instance_id), "an instance id names its member");
        }
        let mut support = BTreeMap::new();
        for (name, _) in self.members.values().flat_map(|member| &member.protocols) {
            *support.entry(Arc::clone(name)).or_default() += 1;
        }
        assert_eq!(self.support, support, "protocols are miscounted");
    }

    /// Requests wait only in the state that answers them, and every wait has an end.
    pub(super) fn check_waiting(&self, timers: &Timers) {
        let joining = self.members.values().filter(|it| it.joining.is_some());
        assert_eq!(self.awaiting_join, joining.count(), "joins are miscounted");
        if self.state == ClassicState::PreparingRebalance {
            let ends = timers.is_set(&self.key(ClassicTimer::Join));
            assert!(ends, "a rebalance has no deadline");
            assert!(self.pending_sync.is_empty(), "there is nothing to sync");
        } else {
            assert_eq!(self.awaiting_join, 0, "a join waits for no rebalance");
            let is_empty = self.state == ClassicState::Empty;
            assert_eq!(is_empty, self.members.is_empty(), "{:?}", self.state);
        }
        for (member_id, member) in &self.members {
            let may_sync = self.state == ClassicState::CompletingRebalance;
            assert!(may_sync || member.syncing.is_none(), "a sync waits in vain");
            let expires = member.may_be_silent() || timers.is_set(&self.session_key(member_id));
            assert!(expires, "member {member_id} has no session");
        }
    }
}
