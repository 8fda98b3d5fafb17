//! Raft assumes that a voter keeps what it has confirmed. A replaced disk, an old copy or a cache that lied breaks that.
//!
//! The leader's heartbeat names a commit index that relies on what the voter once confirmed. So after a start the voter
//! believes no heartbeat until an append has shown that the logs agree. It marks its answers, and the leader probes anew.

use raft::eraftpb::{Message, MessageType};
use raft::{Progress, RawNode, StateRole};

use crate::raft_storage::RaftStorage;

/// Keeps a voter that may have lost entries from acting as if it had them.
#[derive(Debug, Default)]
pub(super) struct Amnesia {
    /// An append has succeeded in this life.
    is_compared: bool,
    /// The highest committed index that a leader counted this voter for.
    confirmed: u64,
}

impl Amnesia {
    /// Whether a log that ends at this index may win this voter's vote. The voter judges as if it had lost nothing.
    pub(super) const fn may_lead(&self, last_index: u64) -> bool {
        last_index >= self.confirmed
    }

    /// Whether a leader has said what this voter had confirmed, or an append has shown that nothing is missing.
    pub(super) const fn is_vouched_for(&self) -> bool {
        self.confirmed > 0 || self.is_compared
    }

    /// Hands a peer's message to the library.
    pub(super) fn step(&mut self, node: &mut RawNode<RaftStorage>, mut message: Message) {
        let kind = message.msg_type;
        let asks_vote = matches!(
            kind,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        );
        if asks_vote && !self.may_lead(message.index) {
            return;
        }
        if kind == MessageType::MsgHeartbeat && message.term >= node.raft.term {
            self.confirmed = self.confirmed.max(message.commit);
            self.is_compared &= message.commit <= node.raft.raft_log.last_index();
            if !self.is_compared {
                message.commit = 0;
            }
        }
        if kind == MessageType::MsgHeartbeatResponse && message.reject {
            probe_anew(node, &message);
        }
        let sent = node.raft.msgs.len();
        // The library refuses what it can not use.
        drop(node.step(message));
        for answer in node.raft.msgs.iter_mut().skip(sent) {
            if answer.msg_type == MessageType::MsgAppendResponse {
                self.is_compared |= !answer.reject && answer.index > 0;
            } else if answer.msg_type == MessageType::MsgHeartbeatResponse {
                answer.reject = !self.is_compared;
            }
        }
    }
}

/// The leader forgets what the sender had confirmed.
fn probe_anew(node: &mut RawNode<RaftStorage>, message: &Message) {
    let raft = &mut node.raft;
    let fresh = Progress::new(raft.raft_log.last_index() + 1, raft.max_inflight);
    if raft.state == StateRole::Leader
        && raft.term == message.term
        && let Some(progress) = raft.mut_prs().get_mut(message.from)
        && progress.matched > 0
    {
        *progress = fresh;
    }
}
