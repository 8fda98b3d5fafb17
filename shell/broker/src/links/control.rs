//! The control thread of a cluster node: it owns the [`Quorum`], its listener and its connections.
//!
//! The thread takes no shard's lock and touches no file, so a busy broker still answers heartbeats. What the quorum has
//! for shards goes to the thread of [`apply`]. No other thread steps the quorum or these links, so their deadlines can not
//! change while this one sleeps.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

use chronik_metrics::QuorumSample;
use chronik_model::Mono;
use chronik_node::api::controller_endpoint;
use chronik_node::{ClusterView, Message, PeersInput, Quorum, QuorumInput, ShardId, ShardInput};
use chronik_runtime::freeze::{Liveness, Role};
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_runtime::waiting::Notice;
use chronik_status::Pace;
use mio::Events;

use super::{EVENTS_PER_TURN, Links, LinksMessage, REPEAT_INTERVAL};
use crate::hub::Hub;

/// Nodes that are started together find each other before this.
const FIRST_REPORT: Duration = Duration::from_secs(3);

/// The state of the thread that steps the quorum.
pub(crate) struct Control {
    hub: Arc<Hub>,
    links: Links,
    quorum: Quorum,
    /// Limited by what the quorum can have under way: Raft waits for its entries to be written.
    to_apply: Sender<Message>,
    /// When to say which nodes this one waits for, until it is registered.
    next_report: Option<Mono>,
    /// Says the same to commands on this machine, for as long.
    notice: Option<Notice>,
}

impl Control {
    /// `first` is what the quorum wanted when it was opened.
    pub(crate) fn new(
        links: Links,
        quorum: Quorum,
        first: Vec<Message>,
        to_apply: Sender<Message>,
        notice: Notice,
    ) -> Self {
        let hub = Arc::clone(&links.hub);
        hub.cluster.stepped(hub.clock.mono(), &quorum, &first);
        let mut control = Self {
            next_report: Some(hub.clock.mono() + FIRST_REPORT),
            notice: Some(notice),
            hub,
            links,
            quorum,
            to_apply,
        };
        control.links.outbox.extend(first);
        control
    }

    /// Runs until the process ends: the quorum has a part in a stop after the links are closed.
    pub(crate) fn run(mut self) -> ! {
        let mut events = Events::with_capacity(EVENTS_PER_TURN);
        let _watched = self.links.handle.inbox.liveness.watch(Role::Vital);
        let mut pace = Pace::default();
        loop {
            let deadline = self.quorum.deadline().into_iter().chain(self.next_report);
            self.links.turn(&mut events, deadline.min());
            // Before the tick: a heartbeat that has arrived is not overdue.
            self.carry();
            self.timers();
            self.answer_tools();
            self.carry();
            let report = self.quorum.report(self.hub.clock.mono(), &mut pace);
            *lock(&self.hub.raft) = Some(report);
            self.links.flush();
            *lock(&self.hub.cluster.quorum) = QuorumSample {
                leader: self.quorum.leader().filter(|_| !self.links.closed),
                term: self.quorum.term(),
            };
        }
    }

    fn timers(&mut self) {
        let now = self.hub.clock.mono();
        if self.quorum.deadline().is_some_and(|due| due <= now) {
            self.step(QuorumInput::Tick);
        }
        if self.next_report.take_if(|at| *at <= now).is_some() && self.seeks_cluster() {
            self.next_report = Some(now + REPEAT_INTERVAL);
            log!(INFO, "{}", self.waiting());
        }
    }

    fn seeks_cluster(&self) -> bool {
        !self.hub.is_registered() && self.hub.removal.get().is_none()
    }

    /// For whom this node waits.
    fn waiting(&self) -> String {
        let forming = self
            .quorum
            .waiting(&|address| self.links.troubles.last_reason(address));
        forming.unwrap_or_else(|| self.links.report())
    }

    fn answer_tools(&mut self) {
        if !self.seeks_cluster() {
            self.notice = None;
        }
        if let Some(notice) = &self.notice {
            notice.tell(|| self.waiting());
        }
        for (id, frame) in std::mem::take(&mut self.links.questions) {
            if !self.links.connections.contains_key(&id) {
                continue;
            }
            let view = self.hub.view();
            let view = view.ok_or_else(|| "this node has no cluster to describe yet".to_owned());
            let (now, ends) = (self.hub.clock.now(), self.quorum.log_ends());
            match view.and_then(|view| controller_endpoint::answer(&view, now, &ends, &frame)) {
                Ok(reply) => self.links.send(id, reply),
                Err(reason) => self.links.refuse(id, &reason),
            }
            self.links.tell();
        }
    }

    fn step(&mut self, input: QuorumInput) {
        let mut messages = Vec::new();
        let now = self.hub.clock.now();
        self.quorum.step(now, input, &mut messages);
        self.hub.cluster.stepped(now.mono, &self.quorum, &messages);
        self.links.outbox.extend(messages);
    }

    /// Carries messages until both machines have nothing more to say.
    fn carry(&mut self) {
        while let Some(message) = self.links.outbox.pop_front() {
            match message {
                Message::Quorum(input) => self.step(input),
                Message::Peers(PeersInput::Roster(roster)) => {
                    if let Some(fetcher) = self.hub.links().map(|it| &it.fetcher) {
                        fetcher
                            .inbox
                            .send([LinksMessage::Peers(PeersInput::Roster(roster.clone()))]);
                    }
                    self.links.step(PeersInput::Roster(roster));
                }
                Message::Peers(PeersInput::Probe) => {
                    // While the node writes. Another process may have filled the disk.
                    self.hub.journal.look_at_free_space();
                    self.links.step(PeersInput::Probe);
                }
                // Only the links of the shards lead to that listener.
                reach @ Message::Peers(PeersInput::Reach(_)) => self.hub.carry([reach]),
                Message::Peers(input) => self.links.step(input),
                // The directory must not hear that the controller has ended before shards have its last writes.
                Message::Shard(..) | Message::Directory(_) => drop(self.to_apply.send(message)),
                Message::Frontend(..)
                | Message::Published(_)
                | Message::Suspect(_)
                | Message::Status(..)
                | Message::Tier(_)
                | Message::Remote(_)
                | Message::Staging(_)
                | Message::Process(_) => {
                    self.hub.carry([message]);
                }
            }
        }
    }
}

/// Steps shards with the quorum's entries and views, in order. A view of thousands of partitions takes long.
pub(crate) fn apply(hub: &Hub, messages: Receiver<Message>) {
    let mut last: Option<Arc<ClusterView>> = None;
    let liveness = Liveness::default().watch(Role::Vital);
    for message in messages {
        liveness.work();
        if let Message::Shard(ShardId::METADATA, ShardInput::View(view, delta)) = &message
            && let Some(before) = last.replace(Arc::clone(view))
        {
            hub.cluster.count(&before, view, delta);
        }
        hub.carry([message]);
        liveness.rest();
    }
}
