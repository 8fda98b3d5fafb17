//! How long this broker is sure that the controller has not fenced it for its silence (rules L1 and L4).
//!
//! Heartbeats have no reply, but a ping follows each on the same connection, and its answer shows that the heartbeat has
//! arrived. Times are those at which this node sent, so an answer that has waited through a pause proves nothing.
//!
//! A broker acts only on metadata that it has stored. So the lease also ends when its disk does not take an entry: that
//! entry may say that others lead.
//!
//! ```text
//!         time is up              answers again: asks                 has applied the
//! Held ---------------> Lapsed -----------------------> Asked ------> Committed ------> Held
//!                                  for an empty entry                      entry
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_controller::{ControllerReply, ControllerRequest};
use chronik_messages::{
    Asker, ClusterView, Message, Order, Pong, Severity, ShardId, ShardInput, Successors,
};
use chronik_model::{IntoBTree, Mono, NodeId, Now, Offset, mutant};

use super::Quorum;

/// The evidence that the controller has not fenced this broker for its silence.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// When the first heartbeat left. No session of this process began earlier.
    began: Option<Mono>,
    /// When the newest heartbeat left that is known to have arrived.
    heartbeat: Mono,
    /// By node: when the newest ping left that it has answered.
    pings: BTreeMap<NodeId, Mono>,
    /// The writes to the metadata log that are not durable yet, each with its sequence and when it began.
    unstored: VecDeque<(u64, Mono)>,
    /// What the frontends were told last of these writes.
    is_stalled: bool,
    /// What they were told last of the lease itself. Only a cluster that stages needs that.
    is_cut_off: bool,
    /// What followed from all this at the last look.
    until: Option<Mono>,
    /// What the shards were told last.
    granted: Option<Mono>,
    state: State,
    /// By shard: the partitions for which it has resigned.
    successors: BTreeMap<ShardId, Successors>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Held,
    /// The broker may be fenced without knowing it.
    Lapsed,
    /// The question with this number is with the controller of this term.
    Asked { number: u64, term: u64 },
    /// Whatever the controller decided during the lapse is in the metadata up to this offset.
    Committed(Offset),
}

impl Lease {
    /// A heartbeat leaves. `has_arrived`: this node is the controller.
    pub(super) fn heartbeat_left(&mut self, now: Mono, has_arrived: bool) {
        if self.began.is_none() || has_arrived {
            self.began.get_or_insert(now);
            self.heartbeat = now;
        }
    }

    /// The write to the metadata log with this sequence begins.
    pub(super) fn store(&mut self, now: Mono, sequence: u64) {
        if !mutant!(HungLeaderKeepsLease) {
            self.unstored.push_back((sequence, now));
        }
    }

    /// That write and all before it are durable.
    pub(super) fn stored(&mut self, sequence: u64) {
        self.unstored.retain(|(later, _)| *later > sequence);
    }

    fn pong(&mut self, pong: Pong, controller: Option<NodeId>) {
        self.pings.insert(pong.node_id, pong.ping);
        // Other nodes get heartbeats with complaints, or have been the controller.
        let heartbeat = pong.heartbeat.filter(|_| controller == Some(pong.node_id));
        self.heartbeat = self.heartbeat.max(heartbeat.unwrap_or_default());
    }

    /// When the newest ping left that a node has answered.
    pub(super) fn pinged(&self, node_id: NodeId) -> Option<Mono> {
        self.pings.get(&node_id).copied()
    }

    /// The controller has answered a question, be it this one's or not.
    pub(super) fn answered(&mut self, answered: u64, reply: &ControllerReply, offset: Offset) {
        if matches!(self.state, State::Asked { number, .. } if number == answered) {
            self.state = if matches!(reply, ControllerReply::Partitions(_)) {
                State::Committed(offset)
            } else {
                State::Lapsed
            };
        }
    }

    /// The end of the lease by what is known now. Without the voters that have answered, the others are no majority.
    fn end(&self, own: NodeId, voters: &[NodeId], length: Duration) -> Option<Mono> {
        let began = self.began?;
        let others = voters.iter().filter(|voter| **voter != own);
        let pinged = |voter| self.pings.get(voter).map_or(began, |at| began.max(*at));
        let mut pings: Vec<Mono> = others.map(pinged).collect();
        pings.sort_unstable();
        // The oldest so many are the smallest majority that could decide without this node.
        let in_touch = pings.get(voters.len() / 2);
        let end = |at: &Mono| self.heartbeat.min(*at) + length;
        Some(in_touch.map_or(Mono::MAX, |at| end(at).min(self.stalls_at(length))))
    }

    /// When the oldest write to the metadata log has taken too long.
    fn stalls_at(&self, length: Duration) -> Mono {
        let oldest = self.unstored.front();
        oldest.map_or(Mono::MAX, |(_, at)| *at + length / 2)
    }

    /// Time passes, and the lease may end at `until` from now on. The shards have acted on the metadata up to `applied`.
    /// Returns whether the controller of `term` has to be asked.
    fn look(&mut self, now: Mono, until: Mono, term: u64, applied: Offset) -> bool {
        let before = self.until.replace(until);
        if before.is_some_and(|before| before <= now) || until <= now {
            self.state = State::Lapsed;
        }
        self.state = match self.state {
            State::Lapsed if now < until && mutant!(LapseNotChecked) => State::Held,
            State::Asked { term: asked, .. } if asked != term => State::Lapsed,
            State::Committed(offset) if offset <= applied => State::Held,
            state @ (State::Held | State::Lapsed | State::Asked { .. } | State::Committed(_)) => {
                state
            }
        };
        self.state == State::Lapsed && now < until
    }

    /// What the shards have to be told, if there is news.
    fn grant(&mut self) -> Option<Mono> {
        let until = self.until.filter(|_| self.state == State::Held)?;
        (self.granted.replace(until) != Some(until)).then_some(until)
    }

    /// A view as the frontends get it.
    pub(super) fn for_frontends(&self, view: &Arc<ClusterView>) -> Arc<ClusterView> {
        if self.successors.is_empty() && !self.is_stalled && !self.is_cut_off {
            return Arc::clone(view);
        }
        let successors = self.successors.values().flatten();
        Arc::new(ClusterView {
            successors: Arc::new(
                successors
                    .map(|(partition, successor)| (*partition, *successor))
                    .into_btree(),
            ),
            is_stalled: self.is_stalled,
            is_cut_off: self.is_cut_off,
            ..ClusterView::clone(view)
        })
    }
}

impl Quorum {
    pub(super) fn take_pong(&mut self, pong: Pong) {
        let controller = self.leader();
        self.member().lease.pong(pong, controller);
    }

    /// What follows from any input in a cluster. Only a tick asks the controller, so a refusal is not repeated at once.
    pub(super) fn keep_lease(&mut self, now: Now, may_ask: bool, out: &mut Vec<Message>) {
        let (term, has_controller) = (self.term(), self.leader().is_some());
        let Some((member, view)) = self.member.as_mut().zip(self.published.as_ref()) else {
            return;
        };
        let (lease, length) = (&mut member.lease, view.broker.cluster.lease());
        let Some(until) = lease.end(self.node_id, &view.voters, length) else {
            return;
        };
        // A lone controller has a lease without an end, and nobody else would answer its clients.
        let is_stalled = until <= now.mono && lease.stalls_at(length) <= now.mono;
        let is_cut_off = until <= now.mono && view.stages() && !mutant!(CutOffFollowerStandsIn);
        if (lease.is_stalled, lease.is_cut_off) != (is_stalled, is_cut_off) {
            (lease.is_stalled, lease.is_cut_off) = (is_stalled, is_cut_off);
            out.push(Message::Published(lease.for_frontends(view)));
        }
        let asks = lease.look(now.mono, until, term, view.image.offset());
        if let Some(until) = lease.grant() {
            let tell = |shard| Message::Shard(shard, ShardInput::Lease(until));
            out.extend(self.publications.shards().map(tell));
        }
        if asks && may_ask && has_controller {
            let number = self.next_ticket;
            lease.state = State::Asked { number, term };
            // It changes nothing, and is answered after a commit all the same (rule Q1).
            let request = ControllerRequest::AlterQuotas(Vec::new(), None);
            self.ask(now, Asker::Nobody, request, out);
        }
    }

    /// A shard has resigned for other partitions than before.
    pub(super) fn take_successors(
        &mut self,
        shard: ShardId,
        successors: Successors,
        out: &mut Vec<Message>,
    ) {
        let lease = &mut self.member().lease;
        let (had_resigned, waits_for_disk) =
            (!lease.successors.is_empty(), !lease.unstored.is_empty());
        lease.successors.insert(shard, successors);
        lease.successors.retain(|_, it| !it.is_empty());
        let line = match (had_resigned, !lease.successors.is_empty()) {
            (false, true) if waits_for_disk => Some((
                Severity::Warning,
                "this node can not store new metadata, and its followers have stopped fetching, so others may lead by now. It refuses writes, and sends clients elsewhere: check its disk",
            )),
            (false, true) => Some((
                Severity::Warning,
                "this node has lost touch with the controller and with its followers, so others may lead by now. It refuses writes, and sends clients elsewhere: check the other nodes and the network",
            )),
            (true, false) => Some((Severity::Info, "this node is in touch again")),
            (true, true) | (false, false) => None,
        };
        let tell = |(severity, line): (_, &str)| Order::Tell(severity, line.to_owned());
        out.extend(line.map(tell).map(Message::Process));
        if let Some(view) = self.published.clone() {
            out.push(Message::Published(self.member().lease.for_frontends(&view)));
        }
    }
}

#[cfg(test)]
mod tests;
