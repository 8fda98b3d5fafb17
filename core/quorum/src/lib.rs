//! The controller as the node sees it: requests of frontends in, entries for the metadata log, views
//! and answers out.
//!
//! **Invariant**: frontends get a view only after every shard has acted on it.

mod demotion;
mod events;
mod formation;
mod lease;
mod level;
mod member;
mod membership;
mod observer;
mod probes;
mod publications;
mod reach;
mod relay;
mod report;
mod session;
mod snapshots;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_controller::{
    ConsensusSnapshot, Controller, ControllerConfig, ControllerInput, ControllerOutput,
    ControllerReply, ControllerRequest, MetadataDelta, MetadataImage, OpenError, Recovered,
    RegisterBroker,
};
use chronik_messages::{
    Asker, ClusterView, DirectoryInput, FrontendInput, Message, MetadataTrim, MetadataWrite, Order,
    PeersInput, QuorumInput, Severity, ShardId, ShardInput, SnapshotId, SnapshotWritten,
    ViewBuilder,
};
use chronik_model::{ErrorCode, Level, Mono, NodeId, Now, Offset, mutant};

pub use formation::{ClusterStart, Formation, Listed};
use level::Mark;
use member::Member;
use membership::Membership;
use publications::Publications;
use relay::Held;
pub use snapshots::Snapshots;

/// The machine that runs the controller within a node, and publishes views.
#[derive(Debug)]
pub struct Quorum {
    node_id: NodeId,
    controller: Controller,
    views: ViewBuilder,
    snapshots: Snapshots,
    /// The snapshot that is on its way to disk.
    writing: Option<SnapshotId>,
    asked: BTreeMap<u64, Asker>,
    held: Held,
    next_ticket: u64,
    /// What this broker registers with.
    registration: RegisterBroker,
    /// The controller has accepted it at this offset.
    registered: Option<Offset>,
    /// `None` for a broker that is alone.
    member: Option<Member>,
    outputs: Vec<ControllerOutput>,
    mark: Mark,
    publications: Publications,
    /// The newest view that every shard has acted on.
    published: Option<Arc<ClusterView>>,
    /// Clients were let in.
    serves: bool,
    offline: bool,
}

impl Quorum {
    /// Continues from what an earlier life left, and registers this broker: a new life leads in a
    /// new epoch, so that no two lives write different bytes at one offset of one epoch (rule J5).
    ///
    /// # Errors
    /// What is on disk is damaged or of a later version.
    pub fn open(
        config: ControllerConfig,
        (recovered, snapshots, marked): (Recovered, Snapshots, Level),
        (registration, formation): (RegisterBroker, Option<Formation>),
        (views, shard_count): (ViewBuilder, u16),
        now: Now,
        out: &mut Vec<Message>,
    ) -> Result<Self, OpenError> {
        let node_id = config.node_id;
        let mut outputs = Vec::new();
        let controller = Controller::open(config, recovered, &mut outputs)?;
        let mut quorum = Self {
            node_id,
            controller,
            views,
            snapshots,
            writing: None,
            asked: BTreeMap::new(),
            held: Held::default(),
            next_ticket: 0,
            registration,
            member: None,
            serves: false,
            outputs,
            mark: Mark::of(marked),
            publications: Publications::new(shard_count),
            published: None,
            registered: None,
            offline: false,
        };
        if let Some(formation) = formation {
            let stored = (quorum.last_entry() > 0).then_some(marked);
            quorum.member = Some(Member::new(now.mono, Membership::new(formation, stored)));
            out.push(Message::Peers(PeersInput::Watch));
            quorum.review_membership(now, out);
        }
        quorum.register(now, out);
        quorum.emit(now, out);
        Ok(quorum)
    }

    /// When [`QuorumInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let tick = self.member.iter().map(|member| member.next_tick);
        let deadline = tick
            .chain(self.controller.deadline())
            .chain(self.mark.retry_at)
            .min();
        deadline.filter(|_| !self.offline)
    }

    /// The term in which this node decides for the cluster, if it does.
    #[must_use]
    pub fn deciding_term(&self) -> Option<u64> {
        self.controller.deciding_term()
    }

    /// The index of the last entry in this node's metadata log, committed or not.
    #[must_use]
    pub fn last_entry(&self) -> u64 {
        self.controller.last_entry()
    }

    /// Raft's leader, if this node knows one.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.controller.leader()
    }

    /// Raft's current term on this node.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.controller.term()
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: QuorumInput, out: &mut Vec<Message>) {
        if let QuorumInput::ViewTaken(shard) = input {
            self.view_taken(shard, out);
        }
        if self.offline {
            return refuse(input, out);
        }
        let is_tick = matches!(input, QuorumInput::Tick);
        match input {
            QuorumInput::Offline => return self.go_offline(out),
            QuorumInput::ViewTaken(_) => {}
            QuorumInput::Request { asker, request } => self.relay(now, asker, request, out),
            QuorumInput::Peer {
                from,
                directory,
                message,
            } => self.hear_voter(now, from, directory, message, out),
            QuorumInput::Greeting(greeting) => self.greeting(now, *greeting, out),
            QuorumInput::Pong(pong) => self.take_pong(pong),
            QuorumInput::Resigned(shard, named) => self.take_successors(shard, named, out),
            QuorumInput::Heartbeat(heartbeat) => self.hear_heartbeat(now, heartbeat),
            QuorumInput::Health(sign) => self.take_sign(sign, out),
            QuorumInput::Presence { node_id, gone } => {
                let gone = gone.map(|cause| ControllerInput::Gone(node_id, cause));
                self.tell(now, gone.unwrap_or(ControllerInput::Back(node_id)));
            }
            QuorumInput::KnownLevel(node_id, level) => {
                self.tell(now, ControllerInput::KnownLevel(node_id, level))
            }
            QuorumInput::ReplicaLimit(limit) => self.take_replica_limit(now, limit),
            QuorumInput::ExpiryTime(ms) => self.tell(now, ControllerInput::ExpiryTime(ms)),
            QuorumInput::Load(disk, samples) => self.report_load(now, disk, samples, out),
            QuorumInput::Marked(result) => self.marked(now, result, out),
            // Damaged metadata may give a lone broker a partition without a leader, or with other replicas.
            QuorumInput::Reports(_)
            | QuorumInput::Stuck(..)
            | QuorumInput::Frozen(_)
            | QuorumInput::Probe(..)
                if self.member.is_none() => {}
            QuorumInput::Probe(from, at) => self.probe(now, from, at, out),
            QuorumInput::Reports(reports) => self.member().session.report(reports),
            QuorumInput::Stuck(shard, is_stuck) => self.member().session.set_stuck(shard, is_stuck),
            QuorumInput::Frozen(is_frozen) => self.member().session.set_frozen(is_frozen),
            QuorumInput::Leave => self.leave(now.mono, out),
            QuorumInput::HandedOver(shard) => self.member().handed_over(shard),
            QuorumInput::Asked(ticket, request) => self.relay_for_node(now, ticket, request, out),
            QuorumInput::Answered(number, answered) => {
                let lost = ControllerReply::NotController { leader: None };
                let (reply, offset) = answered.unwrap_or((lost, Offset::ZERO));
                self.reply(number, reply, offset, out);
            }
            QuorumInput::Persisted(sequence) => {
                if let Some(member) = &mut self.member {
                    member.lease.stored(sequence);
                }
                self.tell(now, ControllerInput::Persisted { sequence });
            }
            QuorumInput::Snapshot(written) => self.tell(now, snapshot_input(written)),
            QuorumInput::Tick => {
                self.tell(now, ControllerInput::Due);
                self.retry_mark(now, out);
                self.tick_raft(now, out);
            }
        }
        if self.member.is_some() {
            self.release_held(now, out);
            self.keep_session(now, out);
            self.keep_lease(now, is_tick, out);
            self.answer_probes(now, out);
        }
        self.emit(now, out);
    }

    fn go_offline(&mut self, out: &mut Vec<Message>) {
        self.offline = true;
        let asked = std::mem::take(&mut self.asked).into_values();
        // Nobody misses the registration of a broker that ends.
        let others = asked.filter(|asker| !matches!(asker, Asker::Quorum));
        out.extend(others.filter_map(refusal));
        out.extend(std::mem::take(&mut self.held).askers().filter_map(refusal));
        out.push(Message::Directory(DirectoryInput::ControllerEnded));
    }

    /// Frontends get a view once every shard has acted on it: a topic that a client reads of is one that it can write to.
    fn view_taken(&mut self, shard: ShardId, out: &mut Vec<Message>) {
        for view in self.publications.taken(shard) {
            let offset = view.image.offset();
            let before = self.published.replace(Arc::clone(&view));
            assert!(
                before.is_none_or(|before| before.image.offset() < offset),
                "views are published in order"
            );
            let mut view = view;
            if let Some(member) = &mut self.member {
                member.session.hurry();
                view = member.lease.for_frontends(&view);
            }
            let is_live = view.is_live();
            out.push(Message::Published(view));
            if is_live && !std::mem::replace(&mut self.serves, true) {
                out.push(Message::Process(Order::Serve));
            }
        }
    }

    /// Registers this broker, unless it is or that is under way. Until there is a controller, every tick tries again.
    fn register(&mut self, now: Now, out: &mut Vec<Message>) {
        let asks = self
            .asked
            .values()
            .any(|asker| matches!(asker, Asker::Quorum));
        if let Some(view) = self.published.as_ref().filter(|view| !view.is_current) {
            // A late request of a former process has replaced this registration.
            self.registered
                .take_if(|offset| *offset <= view.image.offset());
        }
        let is_broker = self
            .member
            .as_ref()
            .is_none_or(|it| it.membership.hello().node.is_broker());
        if self.registered.is_none() && !asks && is_broker {
            let request = ControllerRequest::RegisterBroker(self.registration.clone());
            self.ask(now, Asker::Quorum, request, out);
        }
    }

    /// Asks the controller, on whichever node it is.
    fn ask(&mut self, now: Now, asker: Asker, request: ControllerRequest, out: &mut Vec<Message>) {
        let leader = self.controller.leader();
        let Some(to) = leader.filter(|leader| *leader != self.node_id) else {
            return self.ask_here(now, asker, request);
        };
        let number = self.note(asker);
        out.push(Message::Peers(PeersInput::Ask {
            to,
            number,
            request,
        }));
    }

    fn ask_here(&mut self, now: Now, asker: Asker, request: ControllerRequest) {
        let ticket = self.note(asker);
        self.tell(now, ControllerInput::Request { ticket, request });
    }

    /// Remembers who waits for an answer.
    fn note(&mut self, asker: Asker) -> u64 {
        let number = self.next_ticket;
        self.next_ticket += 1;
        let known = self.asked.insert(number, asker);
        assert!(known.is_none(), "no number is given twice");
        number
    }

    fn reply(
        &mut self,
        number: u64,
        reply: ControllerReply,
        offset: Offset,
        out: &mut Vec<Message>,
    ) {
        let asker = self.asked.remove(&number);
        let asker = asker.expect("the controller answers what it was asked, once");
        if let Some(member) = &mut self.member {
            member.lease.answered(number, &reply, offset);
        }
        match (asker, &reply) {
            (Asker::Quorum, ControllerReply::RegisterBroker(Ok(_))) => {
                self.registered = Some(offset);
            }
            // The process has asked for its first user, and watches the views for it.
            (Asker::Quorum, ControllerReply::Partitions(_)) => {}
            // The next tick tries again.
            (Asker::Quorum, reply) if self.member.is_some() && is_transient(reply) => {}
            _ => out.extend(answer(asker, reply, offset)),
        }
    }

    fn tell(&mut self, now: Now, input: ControllerInput) {
        self.controller.step(now, input, &mut self.outputs);
    }

    fn publish(
        &mut self,
        image: Arc<MetadataImage>,
        delta: &Arc<MetadataDelta>,
        out: &mut Vec<Message>,
    ) {
        let before = self.publications.newest().or(self.published.as_ref());
        // What happened before this process was registered is history.
        if let Some(before) = before.filter(|view| view.is_current) {
            let lines = events::lines(&before.image, &image, delta).into_iter();
            out.extend(lines.map(|(severity, line)| Message::Process(Order::Tell(severity, line))));
        }
        let controller = self.leader().filter(|_| self.term() == image.term());
        self.views.set_controller(controller);
        let view = self.views.build(image, delta);
        self.publications.begin(&view, delta, out);
    }

    fn emit(&mut self, now: Now, out: &mut Vec<Message>) {
        let metadata_log = |input| Message::Shard(ShardId::METADATA, input);
        for output in std::mem::take(&mut self.outputs) {
            match output {
                ControllerOutput::Persist {
                    sequence,
                    hard_state,
                    reset,
                    entries,
                } => {
                    if let Some(member) = &mut self.member {
                        member.lease.store(now.mono, sequence);
                    }
                    let install = reset.map(|snapshot| self.snapshots.install(snapshot));
                    out.push(metadata_log(ShardInput::Persist(MetadataWrite {
                        sequence,
                        hard_state,
                        install,
                        entries,
                    })));
                }
                ControllerOutput::Publish { image, delta } => {
                    self.publish_when_marked(image, delta, out)
                }
                ControllerOutput::Reply {
                    ticket,
                    reply,
                    offset,
                } => self.reply(ticket, reply, offset, out),
                ControllerOutput::Warn(line) => {
                    out.push(Message::Process(Order::Tell(Severity::Warning, line)));
                }
                ControllerOutput::Halt { reason } => {
                    out.push(Message::Process(Order::Halt(reason)));
                }
                ControllerOutput::Snapshot(ConsensusSnapshot { index, term, bytes }) => {
                    let id = SnapshotId { index, term };
                    self.writing = Some(id);
                    out.push(metadata_log(ShardInput::Snapshot { id, bytes }));
                    if mutant!(MetadataTrimmedEarly) {
                        let (start, remove) = (id.end(), Vec::new());
                        let trim = MetadataTrim { start, remove };
                        out.push(metadata_log(ShardInput::TrimMetadata(trim)));
                    }
                }
                // Which index that is follows from the snapshots that are kept.
                ControllerOutput::TruncateBefore { index: _ } => {
                    if let Some(id) = self.writing.take() {
                        let trim = self.snapshots.add(id);
                        out.push(metadata_log(ShardInput::TrimMetadata(trim)));
                    }
                }
                ControllerOutput::Send(message) => {
                    out.push(Message::Peers(PeersInput::Vote(message)));
                }
            }
        }
    }
}

const fn snapshot_input(written: SnapshotWritten) -> ControllerInput {
    let index = written.id.index;
    if written.durable {
        ControllerInput::SnapshotPersisted { index }
    } else {
        ControllerInput::SnapshotFailed { index }
    }
}

/// There is no controller yet, or it has not fenced the broker's former process yet.
fn is_transient(reply: &ControllerReply) -> bool {
    matches!(
        reply,
        ControllerReply::NotController { .. } | ControllerReply::Overloaded
    ) || matches!(reply, ControllerReply::RegisterBroker(Err(error)) if error.code == ErrorCode::DuplicateBrokerRegistration)
}

/// Answers what is asked of a controller that can not write.
fn refuse(input: QuorumInput, out: &mut Vec<Message>) {
    let asker = match input {
        QuorumInput::Request { asker, .. } => asker,
        QuorumInput::Asked(ticket, _) => Asker::Node(ticket),
        QuorumInput::Peer { .. }
        | QuorumInput::Greeting(_)
        | QuorumInput::Heartbeat(_)
        | QuorumInput::Pong(_)
        | QuorumInput::Probe(..)
        | QuorumInput::Resigned(..)
        | QuorumInput::Presence { .. }
        | QuorumInput::KnownLevel(..)
        | QuorumInput::ReplicaLimit(_)
        | QuorumInput::ExpiryTime(_)
        | QuorumInput::Load(..)
        | QuorumInput::Marked(_)
        | QuorumInput::Reports(_)
        | QuorumInput::Health(_)
        | QuorumInput::Stuck(..)
        | QuorumInput::Frozen(_)
        | QuorumInput::Leave
        | QuorumInput::HandedOver(_)
        | QuorumInput::Answered(..)
        | QuorumInput::Persisted(_)
        | QuorumInput::Snapshot(_)
        | QuorumInput::ViewTaken(_)
        | QuorumInput::Tick
        | QuorumInput::Offline => return,
    };
    out.extend(refusal(asker));
}

/// Clients take it as a reason to look for another controller, and to try again.
fn refusal(asker: Asker) -> Option<Message> {
    let refused = ControllerReply::NotController { leader: None };
    answer(asker, refused, Offset::ZERO)
}

/// Empty if there are none to be had now.
fn producer_ids(reply: &ControllerReply) -> std::ops::Range<i64> {
    if let ControllerReply::AllocateProducerIds(Ok(block)) = reply {
        block.first.0..block.first.0 + i64::from(block.count)
    } else {
        0..0
    }
}

fn answer(asker: Asker, reply: ControllerReply, offset: Offset) -> Option<Message> {
    Some(match (asker, reply) {
        (Asker::Nobody, _) => return None,
        (Asker::Request(ticket), reply) => {
            let input = FrontendInput::Controller(ticket, reply, offset);
            Message::Frontend(ticket.frontend, input)
        }
        (Asker::Frontend(frontend), reply) => {
            Message::Frontend(frontend, FrontendInput::ProducerIds(producer_ids(&reply)))
        }
        (Asker::Shard(shard), reply) => {
            Message::Shard(shard, ShardInput::ProducerIds(producer_ids(&reply)))
        }
        (Asker::Node(ticket), reply) => Message::Peers(PeersInput::Answer(ticket, reply, offset)),
        (Asker::Remote(token), reply) => {
            let input = chronik_messages::RemoteInput::Controller(token, reply, offset);
            Message::Remote(Box::new(input))
        }
        (Asker::ShardCall(..), _) => panic!("shard calls are for shards"),
        (Asker::Quorum, reply) => {
            let reason = if let ControllerReply::RegisterBroker(Err(error)) = reply {
                error.message
            } else {
                format!("{reply:?}")
            };
            let reason = format!("this broker can not be registered: {reason}");
            Message::Process(Order::Halt(reason))
        }
    })
}
