//! After a start, an election waits for the voter with the best log (rule Q5).
//!
//! A disk may come back without entries that it had confirmed. That voter and one that lagged are a majority which lacks a
//! committed entry. Only a third voter can show the loss, by refusing its pre-vote. So a voter is *unproven* from its start
//! until a leader has vouched for its log. Its pre-vote counts only after the others have answered. The same holds for all
//! pre-votes that it gets, as its own is among them.

use std::collections::BTreeMap;

use chronik_model::mutant;
use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, RawNode, StateRole};

use super::amnesia::Amnesia;
use crate::raft_storage::RaftStorage;

/// Ticks for which a candidate waits for voters that do not answer.
const ANSWER_TICKS: usize = 2;
/// Ticks for which it leaves the election to a voter with a better log. That one may be unable to win.
const YIELD_TICKS: usize = 50;
/// The `reject_hint` of an unproven voter's pre-vote. The library leaves that field 0.
const UNPROVEN: u64 = 1;

/// Holds back the pre-votes of unproven voters until the others have answered.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    is_proven: bool,
    /// Pre-votes that do not count yet, by voter.
    held: BTreeMap<u64, Message>,
    /// Ticks since the first of them came.
    held_ticks: usize,
    /// Ticks since this voter first yielded, while there is no leader.
    yield_ticks: Option<usize>,
}

impl RollCall {
    /// An unproven voter takes no hand-over, which has no pre-votes.
    pub(super) const fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Returns a peer's message unless it has to wait. `term` is this voter's. [`RollCall::settle`] has to follow.
    pub(super) fn admit(&mut self, mut message: Message, term: u64) -> Option<Message> {
        if message.msg_type != MessageType::MsgRequestPreVoteResponse {
            return Some(message);
        }
        if message.reject {
            // A refusal has its sender's term, and the library drops older terms. The best log may have missed an election.
            message.term = message.term.max(term);
        } else if !self.is_proven || message.reject_hint == UNPROVEN {
            self.held.insert(message.from, message);
            return None;
        }
        Some(message)
    }

    /// [`RollCall::settle`] has to follow.
    pub(super) fn tick(&mut self) {
        self.held_ticks += usize::from(!self.held.is_empty());
        self.yield_ticks = self.yield_ticks.map(|ticks| ticks + 1);
    }

    /// Marks this voter's pre-votes, and counts or drops the held ones when it is time.
    pub(super) fn settle(&mut self, node: &mut RawNode<RaftStorage>, amnesia: &Amnesia) {
        self.is_proven |= amnesia.is_vouched_for()
            || node.raft.state == StateRole::Leader
            || mutant!(RollCallSkipped);
        if node.raft.leader_id != INVALID_ID {
            self.yield_ticks = None;
        }
        for answer in &mut node.raft.msgs {
            if !self.is_proven && answer.msg_type == MessageType::MsgRequestPreVoteResponse {
                answer.reject_hint = UNPROVEN;
            }
        }
        if self.held.is_empty() {
            return;
        }
        let (voters, votes) = (node.raft.prs().conf().voters(), node.raft.prs().votes());
        let is_refused = votes.values().any(|is_granted| !is_granted);
        let has_answered = |voter| votes.contains_key(&voter) || self.held.contains_key(&voter);
        let is_founding = node.raft.raft_log.last_index() == 0;
        let is_complete = is_founding || voters.ids().iter().all(has_answered);
        if node.raft.state != StateRole::PreCandidate
            || (is_refused && *self.yield_ticks.get_or_insert(0) < YIELD_TICKS)
        {
            self.held.clear();
        } else if is_complete || self.held_ticks >= ANSWER_TICKS {
            for grant in std::mem::take(&mut self.held).into_values() {
                // The library refuses what it can not use.
                drop(node.step(grant));
            }
        } else {
            return;
        }
        self.held_ticks = 0;
    }
}
