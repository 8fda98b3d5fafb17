//! The rebalance: a group waits for its members to join, elects a leader, starts a generation, and
//! waits for its members to sync.

use std::sync::Arc;

use chronik_model::ErrorCode;

use super::{ClassicGroup, ClassicState, ClassicTimer};
use crate::group::Group;
use crate::group::response::{JoinResponse, SyncResponse};
use crate::group::step::Step;

/// The wait of an empty group for its first members, which newcomers make longer. In ms.
#[derive(Debug, Clone, Copy)]
pub(super) struct InitialWait {
    /// The turn of waiting that goes on now.
    delay_ms: i64,
    /// What may be added to it.
    remaining_ms: i64,
    /// Somebody joined in this turn.
    newcomer: bool,
}

impl ClassicGroup {
    /// Members changed: starts a rebalance, or ends the joining of one on its way if nobody is
    /// missing any more. The first rebalance of an empty group waits its time.
    pub(super) fn rebalance_or_complete(&mut self, step: &mut Step<'_>) {
        if self.state != ClassicState::PreparingRebalance {
            self.prepare_rebalance(step);
        } else if self.previous != ClassicState::Empty && self.all_joined() {
            self.complete_join(step);
        }
    }

    /// A group that was loaded may be above a `group.max.size` that was lowered since.
    pub(crate) fn rebalance_if_too_large(&mut self, step: &mut Step<'_>) {
        if self.state == ClassicState::Stable && self.members.len() > step.config.max_size {
            self.prepare_rebalance(step);
        }
    }

    /// Starts a rebalance.
    pub(crate) fn prepare_rebalance(&mut self, step: &mut Step<'_>) {
        self.refuse_syncs(step, ErrorCode::RebalanceInProgress);
        let delay_ms = i64::from(step.config.initial_rebalance_delay_ms.max(0));
        self.pending_sync.clear();
        step.timers.cancel(&self.key(ClassicTimer::Sync));
        let is_first = self.is_empty();
        self.transition(ClassicState::PreparingRebalance, step.now.wall_ms);
        if is_first {
            self.initial_wait = Some(InitialWait {
                delay_ms,
                remaining_ms: (self.rebalance_timeout_ms() - delay_ms).max(0),
                newcomer: false,
            });
            step.set_timer(self.key(ClassicTimer::Join), delay_ms);
        } else if self.all_joined() {
            self.complete_join(step);
        } else {
            self.wait_for_members(step, ClassicTimer::Join);
        }
    }

    /// [`ClassicTimer::Join`] is due.
    pub(super) fn join_due(&mut self, step: &mut Step<'_>) {
        let delay_ms = i64::from(step.config.initial_rebalance_delay_ms.max(0));
        if self.state != ClassicState::PreparingRebalance {
            return;
        }
        match self.initial_wait {
            Some(wait) if wait.newcomer && wait.remaining_ms > 0 => {
                let next_ms = delay_ms.min(wait.remaining_ms);
                self.initial_wait = Some(InitialWait {
                    delay_ms: next_ms,
                    remaining_ms: (wait.remaining_ms - wait.delay_ms).max(0),
                    newcomer: false,
                });
                step.set_timer(self.key(ClassicTimer::Join), next_ms.max(1));
            }
            Some(_) | None => self.complete_join(step),
        }
    }

    /// Ends the joining: dynamic members that did not join are out, static ones stay until their
    /// session ends.
    pub(super) fn complete_join(&mut self, step: &mut Step<'_>) {
        assert_eq!(self.state, ClassicState::PreparingRebalance, "nobody joins");
        step.timers.cancel(&self.key(ClassicTimer::Join));
        for member_id in self.absent_dynamic_members() {
            self.remove_member(step, &member_id);
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            self.wait_for_members(step, ClassicTimer::Join);
            return;
        }
        self.initial_wait = None;
        self.start_generation(step.now.wall_ms);
        if !self.is_empty() {
            self.answer_joins(step);
            return;
        }
        self.store(step, self.record(step.now.wall_ms));
    }

    /// Tells all members of the new generation, and waits for them to sync.
    fn answer_joins(&mut self, step: &mut Step<'_>) {
        for member_id in self.member_ids() {
            let response = self.join_response(&member_id, false);
            self.answer_join(step, &member_id, response);
            self.start_session(step, &member_id);
            if let Some(member) = self.members.get_mut(&member_id) {
                member.is_new = false;
            }
            self.pending_sync.insert(member_id);
        }
        assert_eq!(self.awaiting_join, 0, "a generation answers every join");
        self.wait_for_members(step, ClassicTimer::Sync);
    }

    /// [`ClassicTimer::Sync`] is due: members of the generation that never asked for their assignment
    /// are out.
    pub(super) fn sync_due(&mut self, step: &mut Step<'_>) {
        let in_generation = matches!(
            self.state,
            ClassicState::CompletingRebalance | ClassicState::Stable
        );
        if !in_generation || self.pending_sync.is_empty() {
            return;
        }
        for member_id in std::mem::take(&mut self.pending_sync) {
            self.remove_member(step, &member_id);
        }
        self.prepare_rebalance(step);
    }

    /// Answers everyone who waits for an assignment of the generation that comes to nothing.
    pub(super) fn refuse_syncs(&mut self, step: &mut Step<'_>, error: ErrorCode) {
        if self.state != ClassicState::CompletingRebalance {
            return;
        }
        for member_id in self.member_ids() {
            if let Some(member) = self.members.get_mut(&member_id) {
                member.assignment.clear();
            }
            if self.answer_sync(step, &member_id, SyncResponse::failed(error)) {
                self.start_session(step, &member_id);
            }
        }
    }

    /// Somebody joined who was not in the group.
    pub(super) fn note_newcomer(&mut self) {
        if let Some(wait) = &mut self.initial_wait {
            wait.newcomer = true;
        }
    }

    fn absent_dynamic_members(&self) -> Vec<Arc<str>> {
        let absent = self
            .members
            .iter()
            .filter(|(_, member)| member.joining.is_none() && member.instance_id.is_none());
        absent.map(|(id, _)| Arc::clone(id)).collect()
    }

    /// Makes sure that a member leads that has joined. Says whether there is one.
    fn elect_joined_leader(&mut self) -> bool {
        let joined = |id: &Arc<str>| self.members.get(id).is_some_and(|m| m.joining.is_some());
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let first = self.members.keys().find(|id| joined(id)).cloned();
        let found = first.is_some();
        if found {
            self.leader = first;
        }
        found
    }

    fn start_generation(&mut self, wall_ms: i64) {
        // Negative numbers stand for "no generation".
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.select_protocol();
        self.subscribed = self.subscribed_topics();
        self.pending_sync.clear();
        let state = if self.members.is_empty() {
            ClassicState::Empty
        } else {
            ClassicState::CompletingRebalance
        };
        self.transition(state, wall_ms);
    }

    /// What a member of this generation is told; the leader is told all members, also where it need
    /// not assign.
    pub(super) fn join_response(&self, member_id: &str, skip_assignment: bool) -> JoinResponse {
        let mut members = Vec::new();
        if self.is_leader(member_id) {
            let protocol = self.protocol.as_deref().unwrap_or_default();
            members.extend(self.members.iter().map(|(id, member)| {
                let instance_id = member.instance_id.as_deref().map(str::to_owned);
                let metadata = member.metadata(protocol).cloned().unwrap_or_default();
                (id.to_string(), instance_id, metadata)
            }));
        }
        JoinResponse {
            error: ErrorCode::None,
            generation_id: self.generation,
            protocol_type: self.protocol_type().map(str::to_owned),
            protocol_name: self.protocol().map(str::to_owned),
            leader: self.leader.as_deref().unwrap_or_default().to_owned(),
            member_id: member_id.to_owned(),
            skip_assignment,
            members,
        }
    }
}
