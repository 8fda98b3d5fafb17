//! The controller as the node sees it: requests of frontends in, entries for the metadata log, views
//! and answers out.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_controller::{
    ConsensusSnapshot, Controller, ControllerConfig, ControllerInput, ControllerOutput,
    ControllerReply, ControllerRequest, DirectoryId, MetadataDelta, OpenError, PeerMessage,
    RegisterBroker,
};
use chronik_model::{Mono, NodeId, Now, Offset, mutant};

use crate::directory::DirectoryInput;
use crate::frontend::FrontendInput;
use crate::messages::{Asker, ShardId};
use crate::metadata_log::{Loaded, MetadataWrite};
use crate::metadata_snapshot::{MetadataTrim, SnapshotId, Snapshots};
use crate::peers::{PeerTicket, PeersInput};
use crate::shard::ShardInput;
use crate::view::{ClusterView, ViewBuilder};
use crate::wiring::{Message, Order};

/// What the node tells the controller.
#[derive(Debug)]
pub enum QuorumInput {
    /// The controller is asked.
    Request {
        /// Where the answer goes.
        asker: Asker,
        /// The request.
        request: ControllerRequest,
    },
    /// Entries up to this persist sequence are durable.
    Persisted(u64),
    /// A snapshot is durable, or could not be written.
    Snapshot(SnapshotWritten),
    /// A shard has acted on the next of the views that it was told.
    ViewTaken(ShardId),
    /// Another voter has a message.
    Peer {
        /// The voter.
        from: NodeId,
        /// Where it has its data.
        directory: DirectoryId,
        /// What it says.
        message: PeerMessage,
    },
    /// Another node asks the controller, which it takes this one for.
    Asked(PeerTicket, ControllerRequest),
    /// The controller on another node answers the question with this number; or its answer is lost, and nobody knows what
    /// came of the request.
    Answered(u64, Option<(ControllerReply, Offset)>),
    /// [`Quorum::deadline`] passed.
    Tick,
    /// Nothing can be decided any more: the directory with the metadata log is offline, or the process stops.
    /// [`DirectoryInput::ControllerEnded`] follows.
    Offline,
}

/// What came of a snapshot that was to be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotWritten {
    /// The snapshot.
    pub id: SnapshotId,
    /// Whether it is durable.
    pub durable: bool,
}

/// Raft's clock: a leader is heard of every other tick, and replaced after 10 to 20 without a word.
const TICK_MS: i64 = 100;

/// See the module.
#[derive(Debug)]
pub struct Quorum {
    node_id: NodeId,
    controller: Controller,
    views: ViewBuilder,
    snapshots: Snapshots,
    /// The snapshot that is on its way to disk.
    writing: Option<SnapshotId>,
    asked: BTreeMap<u64, Asker>,
    next_ticket: u64,
    /// What this broker registers with, until it is registered.
    registration: Option<RegisterBroker>,
    /// When Raft is told that time has passed; `None` for a lone voter.
    next_tick: Option<Mono>,
    outputs: Vec<ControllerOutput>,
    publications: Publications,
    /// Every shard has acted on the view of this offset.
    published: Option<Offset>,
    /// The broker is registered in views from this offset on. Clients come once such a view is published.
    registered: Option<Offset>,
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
        loaded: Loaded,
        registration: RegisterBroker,
        (views, shard_count): (ViewBuilder, u16),
        now: Now,
        out: &mut Vec<Message>,
    ) -> Result<Self, OpenError> {
        let node_id = config.node_id;
        let mut outputs = Vec::new();
        let controller = Controller::open(config, loaded.recovered, &mut outputs)?;
        let mut quorum = Self {
            node_id,
            controller,
            views,
            snapshots: loaded.snapshots,
            writing: None,
            asked: BTreeMap::new(),
            next_ticket: 0,
            registration: Some(registration),
            next_tick: None,
            outputs,
            publications: Publications::new(shard_count),
            published: None,
            registered: None,
            offline: false,
        };
        let needs_ticks = quorum.controller.needs_ticks();
        quorum.next_tick = needs_ticks.then(|| now.mono.plus_ms(TICK_MS));
        quorum.register(now, out);
        quorum.emit(out);
        Ok(quorum)
    }

    /// When [`QuorumInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let snapshot = self.controller.snapshot_deadline().into_iter();
        let deadline = snapshot.chain(self.next_tick).min();
        deadline.filter(|_| !self.offline)
    }

    /// The term in which this node decides for the cluster, if it does.
    #[must_use]
    pub fn deciding_term(&self) -> Option<u64> {
        self.controller.deciding_term()
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: QuorumInput, out: &mut Vec<Message>) {
        if let QuorumInput::ViewTaken(shard) = input {
            return self.view_taken(shard, out);
        }
        if self.offline {
            return refuse(input, out);
        }
        match input {
            QuorumInput::Offline => {
                self.offline = true;
                let asked = std::mem::take(&mut self.asked).into_values();
                // Nobody misses the registration of a broker that ends.
                let others = asked.filter(|asker| !matches!(asker, Asker::Quorum));
                out.extend(others.map(refusal));
                out.push(Message::Directory(DirectoryInput::ControllerEnded));
                return;
            }
            QuorumInput::ViewTaken(_) => {}
            QuorumInput::Request { asker, request } => self.ask(now, asker, request, out),
            QuorumInput::Peer {
                from,
                directory,
                message,
            } => {
                if self.may_vote(from, directory) {
                    self.tell(now, ControllerInput::Peer(message));
                }
            }
            // Were it passed on once more, two nodes that take each other for the controller would do so for ever.
            QuorumInput::Asked(ticket, request) => self.ask_here(now, Asker::Node(ticket), request),
            QuorumInput::Answered(number, answered) => {
                let lost = (
                    ControllerReply::NotController { leader: None },
                    Offset::ZERO,
                );
                let (reply, offset) = answered.unwrap_or(lost);
                self.reply(number, reply, offset, out);
            }
            QuorumInput::Persisted(sequence) => {
                self.tell(now, ControllerInput::Persisted { sequence });
            }
            QuorumInput::Snapshot(SnapshotWritten { id, durable }) => {
                let index = id.index;
                let written = if durable {
                    ControllerInput::SnapshotPersisted { index }
                } else {
                    ControllerInput::SnapshotFailed { index }
                };
                self.tell(now, written);
            }
            QuorumInput::Tick => self.tick(now, out),
        }
        self.emit(out);
    }

    /// Frontends get a view once every shard has acted on it: a topic that a client reads of is one that it can write to.
    fn view_taken(&mut self, shard: ShardId, out: &mut Vec<Message>) {
        for view in self.publications.taken(shard) {
            self.published = Some(view.image.offset());
            out.push(Message::Published(view));
        }
        self.serve(out);
    }

    /// Lets clients come, once.
    fn serve(&mut self, out: &mut Vec<Message>) {
        let published = self.published;
        let registered = self.registered.take_if(|from| Some(*from) <= published);
        if registered.is_some() {
            out.push(Message::Process(Order::Serve));
        }
    }

    /// Others count on what a voter has confirmed. What is in another directory, which somebody started by mistake, must not
    /// count in its place: the right one could never come back.
    fn may_vote(&self, node_id: NodeId, directory: DirectoryId) -> bool {
        let broker = self.controller.image().broker(node_id);
        let known = broker.and_then(|broker| broker.directory);
        known.is_none_or(|known| known == directory)
    }

    fn tick(&mut self, now: Now, out: &mut Vec<Message>) {
        self.tell(now, ControllerInput::SnapshotDue);
        if self.next_tick.is_some_and(|due| due <= now.mono) {
            self.next_tick = Some(now.mono.plus_ms(TICK_MS));
            self.tell(now, ControllerInput::Tick);
            self.register(now, out);
        }
    }

    /// Registers this broker, unless it is or that is under way. Until there is a controller, every tick tries again.
    fn register(&mut self, now: Now, out: &mut Vec<Message>) {
        let asks = self
            .asked
            .values()
            .any(|asker| matches!(asker, Asker::Quorum));
        if let Some(registration) = self.registration.clone().filter(|_| !asks) {
            let request = ControllerRequest::RegisterBroker(registration);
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
        self.asked.insert(number, asker);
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
        match (asker, &reply) {
            (Asker::Quorum, ControllerReply::RegisterBroker(Ok(_))) => {
                self.registration = None;
                self.registered = Some(offset);
                self.serve(out);
            }
            // There is none yet, or another one by now.
            (Asker::Quorum, ControllerReply::NotController { .. }) if self.next_tick.is_some() => {}
            _ => out.push(answer(asker, reply, offset)),
        }
    }

    fn tell(&mut self, now: Now, input: ControllerInput) {
        self.controller.step(now, input, &mut self.outputs);
    }

    fn emit(&mut self, out: &mut Vec<Message>) {
        let metadata_log = |input| Message::Shard(ShardId::METADATA, input);
        for output in std::mem::take(&mut self.outputs) {
            match output {
                ControllerOutput::Persist {
                    sequence,
                    hard_state,
                    reset,
                    entries,
                } => {
                    let install = reset.map(|snapshot| self.snapshots.install(snapshot));
                    out.push(metadata_log(ShardInput::Persist(MetadataWrite {
                        sequence,
                        hard_state,
                        install,
                        entries,
                    })));
                }
                ControllerOutput::Publish { image, delta } => {
                    let view = self.views.build(image, &delta);
                    self.publications.begin(&view, &delta, out);
                }
                ControllerOutput::Reply {
                    ticket,
                    reply,
                    offset,
                } => self.reply(ticket, reply, offset, out),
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

/// Views that shards have been told, until all have acted on them.
#[derive(Debug)]
struct Publications {
    /// The oldest first.
    views: VecDeque<Arc<ClusterView>>,
    /// By shard: how many of `views` it has acted on.
    taken: Vec<usize>,
}

impl Publications {
    fn new(shard_count: u16) -> Self {
        Self {
            views: VecDeque::new(),
            taken: vec![0; usize::from(shard_count)],
        }
    }

    fn begin(
        &mut self,
        view: &Arc<ClusterView>,
        delta: &Arc<MetadataDelta>,
        out: &mut Vec<Message>,
    ) {
        self.views.push_back(Arc::clone(view));
        for shard in (0..).map(ShardId).take(self.taken.len()) {
            let input = ShardInput::View(Arc::clone(view), Arc::clone(delta));
            out.push(Message::Shard(shard, input));
        }
    }

    /// A shard has acted on one more view. Returns those that all shards have acted on now.
    fn taken(&mut self, shard: ShardId) -> Vec<Arc<ClusterView>> {
        let taken = self.taken.get_mut(usize::from(shard.0));
        let taken = taken.expect("only shards that there are take views");
        *taken += 1;
        assert!(*taken <= self.views.len(), "{shard:?} took an unknown view");
        let done = self.taken.iter().min().copied().unwrap_or(0);
        for taken in &mut self.taken {
            *taken -= done;
        }
        self.views.drain(..done).collect()
    }
}

/// Answers what is asked of a controller that can not write.
fn refuse(input: QuorumInput, out: &mut Vec<Message>) {
    let asker = match input {
        QuorumInput::Request { asker, .. } => asker,
        QuorumInput::Asked(ticket, _) => Asker::Node(ticket),
        QuorumInput::Peer { .. }
        | QuorumInput::Answered(..)
        | QuorumInput::Persisted(_)
        | QuorumInput::Snapshot(_)
        | QuorumInput::ViewTaken(_)
        | QuorumInput::Tick
        | QuorumInput::Offline => return,
    };
    out.push(refusal(asker));
}

/// Clients take it as a reason to look for another controller, and to try again.
fn refusal(asker: Asker) -> Message {
    let refused = ControllerReply::NotController { leader: None };
    answer(asker, refused, Offset::ZERO)
}

fn answer(asker: Asker, reply: ControllerReply, offset: Offset) -> Message {
    match (asker, reply) {
        (Asker::Request(ticket), reply) => {
            let input = FrontendInput::Controller(ticket, reply, offset);
            Message::Frontend(ticket.frontend, input)
        }
        (Asker::Frontend(frontend), reply) => {
            let ids = if let ControllerReply::AllocateProducerIds(Ok(block)) = reply {
                block.first.0..block.first.0 + i64::from(block.count)
            } else {
                // There are none to be had now.
                0..0
            };
            Message::Frontend(frontend, FrontendInput::ProducerIds(ids))
        }
        (Asker::Node(ticket), reply) => Message::Peers(PeersInput::Answer(ticket, reply, offset)),
        (Asker::Quorum, reply) => {
            let reason = if let ControllerReply::RegisterBroker(Err(error)) = reply {
                error.message
            } else {
                format!("{reply:?}")
            };
            let reason = format!("this broker can not be registered: {reason}");
            Message::Process(Order::Halt(reason))
        }
    }
}
