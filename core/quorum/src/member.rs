//! What the quorum does only as a member of a cluster: it keeps Raft's clock, sends heartbeats, and hands over at a stop.

use std::collections::{BTreeMap, BTreeSet};

use chronik_controller::{
    Cause, ControllerInput, ControllerRequest, DirectoryId, PartitionReport, PeerMessage,
};
use chronik_messages::{
    Asker, DirectoryInput, Message, Order, PeersInput, Severity, ShardId, ShardInput,
};
use chronik_model::load::{Disk, LoadReport, PartitionSample};
use chronik_model::{IntoBTree, Level, Mono, NodeId, Now};

use super::Quorum;
use super::lease::Lease;
use super::membership::Membership;
use super::probes::Probes;
use super::session::Session;

/// Raft's clock: a leader is heard of every other tick, and replaced after 10 to 20 without a word.
const TICK_MS: i64 = 100;
/// A stop waits this long at most for followers to catch up, and as long again for others to take over.
const HAND_OVER_MS: i64 = 3_000;

/// The state that the quorum has only in a cluster.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) session: Session,
    pub(super) lease: Lease,
    pub(super) probes: Probes,
    pub(super) membership: Membership,
    /// When Raft is told that time has passed.
    pub(super) next_tick: Mono,
    /// Set while a stop waits for the followers of these shards, until this time (rule O4).
    catching_up: Option<(BTreeSet<ShardId>, Mono)>,
    /// Set while a stop waits for others to take over.
    hand_over_by: Option<Mono>,
    /// Set behind that, while there are other nodes that clients can move to.
    lingers: bool,
    /// The last controller that the operator was told of, and its term.
    announced: Option<(NodeId, u64)>,
    /// The last unknown directory that each node came with.
    strangers: BTreeMap<NodeId, DirectoryId>,
}

impl Member {
    pub(super) fn new(now: Mono, membership: Membership) -> Self {
        Self {
            session: Session::default(),
            lease: Lease::default(),
            probes: Probes::default(),
            membership,
            next_tick: now.plus_ms(TICK_MS),
            catching_up: None,
            hand_over_by: None,
            lingers: false,
            announced: None,
            strangers: BTreeMap::new(),
        }
    }

    pub(super) fn handed_over(&mut self, shard: ShardId) {
        if let Some((shards, _)) = &mut self.catching_up {
            shards.remove(&shard);
        }
    }
}

impl Quorum {
    pub(super) const fn member(&mut self) -> &mut Member {
        self.member
            .as_mut()
            .expect("only a member of a cluster has peers")
    }

    /// The process stops.
    pub(super) fn leave(&mut self, now: Mono, out: &mut Vec<Message>) {
        let shards: BTreeSet<ShardId> = self.publications.shards().into_btree();
        out.extend(
            shards
                .iter()
                .map(|it| Message::Shard(*it, ShardInput::HandOver)),
        );
        self.member().catching_up = Some((shards, now.plus_ms(HAND_OVER_MS)));
    }

    /// A node that stops asks to be fenced once its followers have caught up, or never will.
    fn ask_to_leave(&mut self, now: Mono) {
        let is_vain = self.controller.lacks_majority() || self.member().session.leaving().is_some();
        let member = self.member();
        let is_over = |(shards, by): &mut (BTreeSet<ShardId>, Mono)| {
            is_vain || shards.is_empty() || *by <= now
        };
        if member.catching_up.take_if(is_over).is_some() {
            member.session.stop();
            member.hand_over_by = Some(now.plus_ms(HAND_OVER_MS));
        }
    }

    /// A node with a new data directory has forgotten its votes and entries. It is heard once it is bound as a learner.
    pub(super) fn hear_voter(
        &mut self,
        now: Now,
        from: NodeId,
        directory: DirectoryId,
        message: PeerMessage,
        out: &mut Vec<Message>,
    ) {
        assert_ne!(
            from, self.node_id,
            "peers refuse messages in this node's name"
        );
        let is_bound = self
            .controller
            .raft_members()
            .iter()
            .any(|it| it.node_id == from && it.directory.is_some());
        if self.controller.hears(from, directory, &message) {
            self.tell(now, ControllerInput::Peer(message));
        } else if is_bound && self.member().strangers.insert(from, directory) != Some(directory) {
            out.push(Message::Process(Order::Tell(Severity::Warning, format!(
                "node {} comes with a new data directory, and has no vote until it has caught up. If its disk was not replaced, two nodes have the same node_id: correct their cluster files",
                from.0
            ))));
        }
    }

    pub(super) fn tick_raft(&mut self, now: Now, out: &mut Vec<Message>) {
        if let Some(member) = self.member.as_mut().filter(|it| it.next_tick <= now.mono) {
            let late = now.mono.since(member.next_tick);
            member.next_tick = now.mono.plus_ms(TICK_MS);
            self.tell(now, ControllerInput::Tick);
            self.observe(late, out);
            self.review_membership(now, out);
            self.register(now, out);
        }
    }

    /// What follows from any input in a cluster.
    pub(super) fn keep_session(&mut self, now: Now, out: &mut Vec<Message>) {
        self.keep_membership(now, out);
        if self.member().catching_up.is_some() {
            self.ask_to_leave(now.mono);
        }
        if let Some(leader) = self.leader() {
            let controller = (leader, self.term());
            if self.member().announced.replace(controller) != Some(controller) {
                let line = format!(
                    "node {} is the controller in term {}",
                    leader.0, controller.1
                );
                out.push(Message::Process(Order::Tell(Severity::Info, line)));
                self.register(now, out);
            }
            self.send_heartbeat(now, controller, out);
            self.doubt_controller(now, leader);
        }
        if let Some(cause) = self.member().session.leaving() {
            self.hand_over(now, cause, out);
        }
    }

    fn send_heartbeat(&mut self, now: Now, controller: (NodeId, u64), out: &mut Vec<Message>) {
        let image = self.controller.image();
        let is_outdated = |report: &PartitionReport| {
            let epoch = image
                .partition(report.partition)
                .map(|it| it.partition_epoch);
            assert!(
                epoch.is_none_or(|epoch| report.partition_epoch <= epoch),
                "no shard is ahead of the controller"
            );
            epoch != Some(report.partition_epoch)
        };
        let known = self.member.as_mut().zip(self.published.as_ref());
        let heartbeat = known.and_then(|(member, view)| {
            member
                .session
                .heartbeat(now.mono, controller, view, is_outdated)
        });
        if heartbeat.is_some() {
            let is_own = controller.0 == self.node_id;
            self.member().lease.heartbeat_left(now.mono, is_own);
        }
        match (heartbeat, controller.0) {
            (Some(heartbeat), to) if to == self.node_id => {
                self.tell(now, ControllerInput::Heartbeat(heartbeat))
            }
            (Some(heartbeat), to) => {
                self.complain(to, &heartbeat, out);
                out.push(Message::Peers(PeersInput::Heartbeat(to, heartbeat)));
            }
            (None, _) => {}
        }
    }

    /// Passes the load on to the controller. Nothing is kept or repeated, as the next report replaces it.
    pub(super) fn report_load(
        &mut self,
        now: Now,
        disk: Disk,
        partitions: Vec<PartitionSample>,
        out: &mut Vec<Message>,
    ) {
        let view = self.published.as_ref();
        let is_wanted = view.is_some_and(|it| it.is_live() && it.image.level() >= Level::FOUR);
        let is_there = |id| self.controller.unreachable().all(|it| it != id);
        if is_wanted && self.leader().is_some_and(is_there) {
            let report = LoadReport {
                node_id: self.node_id,
                disk,
                partitions,
            };
            self.ask(now, Asker::Nobody, ControllerRequest::Load(report), out);
        }
    }

    /// The partitions go first, then the answers to open requests, then Raft's leadership. A stuck journal
    /// can commit nothing, so there Raft goes at once.
    fn hand_over(&mut self, now: Now, cause: Cause, out: &mut Vec<Message>) {
        // Answers of this step no longer count as open.
        self.emit(now, out);
        let is_live = self.published.as_ref().is_some_and(|view| view.is_live());
        let owes_raft =
            self.leader() == Some(self.node_id) && self.controller.successors().next().is_some();
        if owes_raft && ((!is_live && self.asked.is_empty()) || cause == Cause::Stuck) {
            self.tell(now, ControllerInput::HandOver);
        }
        let is_done =
            !(is_live || owes_raft || self.owes_nodes()) || self.controller.lacks_majority();
        let has_successors =
            self.controller.successors().next().is_some() && !self.controller.lacks_majority();
        let member = self.member();
        let ended = member.hand_over_by.take_if(|by| is_done || *by <= now.mono);
        member.lingers |= ended.is_some();
        if !has_successors && std::mem::take(&mut member.lingers) {
            out.push(Message::Directory(DirectoryInput::Deserted));
        } else if ended.is_some() {
            out.push(Message::Directory(DirectoryInput::HandedOver));
        }
    }
}
