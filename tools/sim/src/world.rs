//! Brokers, the network between them and the actors, the plan of what goes wrong, and one schedule for
//! all of it.

mod bucket;
mod counters;
mod event;
mod faults;
mod raise;
mod stage;
mod staging;
mod switch;
mod trace;

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use chronik_model::{LeaderEpoch, Mono};
use chronik_node::{Ballot, ClusterView, Shard};

use crate::actor::{Actor, ActorId, ActorInput, ActorOutputs, BrokerId, Link, LinkOp};
use crate::bucket::{Bucket, StagingBucket};
use crate::checker::{Excuses, Rule, Violation};
use crate::history::{Entry, Happening};
use crate::host::Host;
use crate::network::{Caller, Network, NetworkEvent, Piece, Port, WireId};
use crate::plan::{Fault, Plan};
use crate::random::{Purpose, Seed};
use crate::run::{Setup, TierSetup};

pub use counters::Counters;
pub use event::Event;
pub use stage::Stage;
pub(crate) use stage::StoreRequest;
pub use trace::{Note, Trace, Tracer};

/// An actor that does not do what it wanted to wake for is not asked again at once.
const MIN_WAIT_NS: u64 = 1_000;

/// A shard that has just taken a step.
#[derive(Debug)]
pub struct ShardStep<'a> {
    /// Its broker.
    pub broker: BrokerId,
    /// The broker's processes until now, this one included.
    pub life: u32,
    /// Its place in the broker.
    pub shard: u16,
    /// The machine itself.
    pub machine: &'a Shard,
    /// World time.
    pub now: Mono,
    /// The time on its monotonic clock.
    pub mono: Mono,
    /// The time on the clock that it goes by, in ms since 1970.
    pub wall_ms: i64,
    /// The metadata that it has got in this step.
    pub new_view: Option<&'a ClusterView>,
}

/// A broker's quorum that has just taken a step.
#[derive(Debug, Clone, Copy)]
pub struct QuorumStep {
    /// Its broker.
    pub broker: BrokerId,
    /// Raft's term there.
    pub term: u64,
    /// Raft's leader, if the broker knows one.
    pub leader: Option<BrokerId>,
    /// The index of the last entry in its metadata log.
    pub last_entry: u64,
    /// What another voter told it in this step.
    pub heard: Option<Ballot>,
    /// What it asks of the other voters in this step.
    pub asked: Option<Ballot>,
    /// World time.
    pub now: Mono,
}

/// What a broker has lost. Each includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// Its process.
    Process,
    /// Writes that were not synced.
    Cache,
    /// Writes that were synced.
    Disk,
    /// Its data directory: it comes back with a new one.
    Directory,
}

/// Who watches a world, and says when a promise was broken.
pub trait Watch: fmt::Debug {
    /// A shard took a step.
    ///
    /// # Errors
    /// An invariant of it does not hold.
    fn after_shard_step(&mut self, _step: &ShardStep<'_>) -> Result<(), Violation> {
        Ok(())
    }

    /// A quorum took a step.
    ///
    /// # Errors
    /// It has won an election that it should have lost.
    fn after_quorum_step(&mut self, _step: &QuorumStep) -> Result<(), Violation> {
        Ok(())
    }

    /// Whether something has happened after which nothing is promised. The run ends there.
    fn has_given_up(&self) -> bool {
        false
    }

    /// A broker hands metadata to its shards.
    ///
    /// # Errors
    /// Others know something else.
    fn published(
        &mut self,
        _at: Mono,
        _broker: BrokerId,
        _view: &Arc<ClusterView>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// A broker decides for all in this term.
    ///
    /// # Errors
    /// Another one does so, too.
    fn decides(&mut self, _at: Mono, _broker: BrokerId, _term: u64) -> Result<(), Violation> {
        Ok(())
    }

    /// A broker has lost its process, and maybe more.
    ///
    /// # Errors
    /// As of [`Watch::fact`].
    fn lost(&mut self, _at: Mono, _broker: BrokerId, _loss: Loss) -> Result<(), Violation> {
        Ok(())
    }

    /// A broker is paused, or cut off from all others, until a time.
    fn out_of_touch(&mut self, _at: Mono, _broker: BrokerId, _until: Mono) {}

    /// The disk of a broker hangs until a time.
    fn hangs(&mut self, _at: Mono, _broker: BrokerId, _until: Mono) {}

    /// Bytes of a broker reach an actor. The facts that follow come from them.
    fn answers(&mut self, _at: Mono, _broker: BrokerId, _actor: ActorId) {}

    /// The answer of a broker reaches the broker that forwards for an actor.
    fn answers_in_tunnel(&mut self, _at: Mono, _broker: BrokerId, _actor: ActorId) {}

    /// All frontends of a broker have the metadata up to this offset.
    fn obeys(&mut self, _at: Mono, _broker: BrokerId, _offset: i64) {}

    /// Adds what it has counted. Returns the gaps in acknowledgements after kills, in ms.
    fn report(&self, _counters: &mut Counters, _excuses: &Excuses) -> Vec<u64> {
        Vec::new()
    }

    /// The history goes on.
    ///
    /// # Errors
    /// It can not be that of a log that keeps its promises.
    fn fact(&mut self, _entry: &Entry) -> Result<(), Violation> {
        Ok(())
    }

    /// The history is over.
    ///
    /// # Errors
    /// Something is missing from it.
    fn finish(&mut self) -> Result<(), Violation> {
        Ok(())
    }
}

/// Nobody watches.
#[derive(Debug, Clone, Copy, Default)]
pub struct Unwatched;

impl Watch for Unwatched {}

/// The brokers, actors and planned faults of one run, under one schedule.
#[derive(Debug)]
pub struct World {
    pub(crate) stage: Stage,
    pub(crate) hosts: Vec<Host>,
    actors: Vec<Player>,
    plan: Plan,
    /// Rollbacks that wait for an entry which some voters lack, by number in the plan, and until when.
    aims: BTreeMap<u32, Mono>,
    /// Set while the operator switches the tiering of topics.
    switching: Option<TierSetup>,
    steps: u64,
}

/// An actor, and the deadline for which there is an event.
#[derive(Debug)]
struct Player {
    actor: Box<dyn Actor>,
    armed: Option<Mono>,
}

impl World {
    /// A world in which every broker is about to start and every actor about to be woken.
    #[must_use]
    pub fn new(seed: Seed, setup: &Rc<Setup>, trace: Trace, watch: Box<dyn Watch>) -> Self {
        let mut world = Self::unstarted(seed, setup, trace, watch);
        if setup.has_sickness {
            world.expect_sickness(setup);
        }
        for host in &mut world.hosts {
            host.start(&mut world.stage);
        }
        world
    }

    /// A world whose brokers have empty disks and no processes.
    pub(crate) fn unstarted(
        seed: Seed,
        setup: &Rc<Setup>,
        trace: Trace,
        watch: Box<dyn Watch>,
    ) -> Self {
        let rng = seed.stream(Purpose::Network, 0);
        let network = Network::new(setup.pace.clone(), rng, setup.brokers);
        let host = |id| Host::new(BrokerId(id), Rc::clone(setup), seed);
        let mut stage = Stage::new(seed, network, trace, watch);
        let bucket = |tiering| Bucket::new(seed, tiering, &mut stage.counters);
        stage.bucket = setup.tiering.as_ref().map(bucket);
        let bucket = |staging| StagingBucket::new(seed, staging, &mut stage.counters);
        stage.staging = setup.staging.as_ref().map(bucket);
        Self {
            stage,
            hosts: (0..setup.brokers).map(host).collect(),
            actors: Vec::new(),
            plan: Plan::default(),
            aims: BTreeMap::new(),
            switching: None,
            steps: 0,
        }
    }

    /// Has these faults happen.
    pub fn suffer(&mut self, plan: Plan) {
        for (number, fault) in (0..).zip(&plan.faults) {
            let at = fault.at.max(self.stage.now);
            self.stage.schedule.push(at, Event::Fault(number));
        }
        self.plan = plan;
    }

    /// Brings an actor in, and wakes it.
    pub fn enter(&mut self, actor: Box<dyn Actor>) -> ActorId {
        let id = ActorId(u16::try_from(self.actors.len()).unwrap_or(u16::MAX));
        let armed = None;
        self.actors.push(Player { actor, armed });
        self.tell(id, ActorInput::Tick);
        id
    }

    /// The actors, in the order in which they came.
    pub fn actors(&self) -> impl Iterator<Item = &dyn Actor> {
        self.actors.iter().map(|player| &*player.actor)
    }

    /// The time.
    #[must_use]
    pub const fn now(&self) -> Mono {
        self.stage.now
    }

    /// Events so far.
    #[must_use]
    pub const fn steps(&self) -> u64 {
        self.steps
    }

    /// What was counted.
    pub const fn counters(&mut self) -> &mut Counters {
        &mut self.stage.counters
    }

    /// See [`Watch::report`].
    pub fn report(&mut self) -> Vec<u64> {
        let stage = &mut self.stage;
        stage.watch.report(&mut stage.counters, &stage.excuses)
    }

    /// The excuses that were used. Those of the watch are among them after [`World::report`].
    #[must_use]
    pub const fn excuses(&self) -> &Excuses {
        &self.stage.excuses
    }

    /// What happened.
    #[must_use]
    pub const fn trace(&self) -> &Trace {
        &self.stage.trace
    }

    /// The brokers.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// The first promise that was broken, if one was.
    #[must_use]
    pub const fn violation(&self) -> Option<&Violation> {
        self.stage.violation.as_ref()
    }

    /// Somebody else has found a promise broken.
    pub fn accuse(&mut self, violation: Violation) {
        self.stage.judge(Err(violation));
    }

    /// The history is over: has the watch say what is missing.
    pub fn finish(&mut self) {
        let verdict = self.stage.watch.finish();
        self.stage.judge(verdict);
    }

    /// Whether the history lacks the scan of a partition, if it ends now.
    pub fn has_unseen(&mut self) -> bool {
        let verdict = self.stage.watch.finish();
        verdict.is_err_and(|violation| violation.rule == Rule::Unseen)
    }

    /// The leader epochs of all partitions, as the first broker knows them.
    #[must_use]
    pub fn leader_epochs(&self) -> Vec<LeaderEpoch> {
        let view = self.hosts.first().and_then(Host::view);
        let topics = view.into_iter().flat_map(|view| view.image.topics());
        let partitions = topics.flat_map(|topic| &topic.partitions);
        partitions.map(|it| it.leader_epoch).collect()
    }

    /// Tells every actor something.
    pub fn tell_all(&mut self, input: &ActorInput) {
        for number in 0..self.actors.len() {
            let id = ActorId(u16::try_from(number).unwrap_or(u16::MAX));
            self.tell(id, input.clone());
        }
    }

    /// Ends all faults, those that were yet to come included, and starts what is down.
    pub fn heal(&mut self) {
        self.plan.faults.clear();
        self.switching = None;
        self.stage.bucket.iter_mut().for_each(Bucket::heal);
        self.stage.staging.iter_mut().for_each(StagingBucket::heal);
        for host in &mut self.hosts {
            host.heal(&mut self.stage);
        }
        self.stage.happened(Happening::Healed);
    }

    /// Something goes wrong now.
    pub fn inflict(&mut self, fault: Fault) {
        let number = u32::MAX;
        self.begin_fault(fault, number);
    }

    /// One thing happens, time passing until it does. False when nothing will ever happen again, a
    /// promise was broken, or the watch has given up.
    pub fn step(&mut self) -> bool {
        if self.stage.violation.is_some() || self.stage.watch.has_given_up() {
            return false;
        }
        let Some(event) = self.next_event() else {
            return false;
        };
        self.happen(event);
        while let Some(question) = self.stage.status_questions.pop() {
            question.answer(&mut self.hosts, &mut self.stage);
        }
        while let Some((actor, link, bytes)) = self.stage.network.take_drained() {
            self.tell(actor, ActorInput::Drained(link, bytes));
        }
        true
    }

    /// Takes the next event from the schedule, and lets time pass until it is due.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        let (at, event) = self.stage.schedule.pop()?;
        self.stage.now = at.max(self.stage.now);
        self.steps += 1;
        self.stage.trace.number(self.stage.now.0);
        self.stage.trace.number(event.code());
        Some(event)
    }

    /// Lets things happen until a time. False when a promise was broken.
    pub fn run_until(&mut self, end: Mono, mut done: impl FnMut(&Self) -> bool) -> bool {
        /// `done` is asked every so many steps.
        const EVERY: u64 = 64;
        loop {
            if self.steps.is_multiple_of(EVERY) && done(self) {
                return true;
            }
            if self.stage.schedule.next_at().is_none_or(|next| next > end) {
                if done(self) {
                    return true;
                }
                self.stage.now = end.max(self.stage.now);
                return self.stage.violation.is_none();
            }
            if !self.step() {
                return false;
            }
        }
    }

    /// Whether a broker still has a connection of an actor, which may have closed its own end.
    pub(crate) fn has_clients(&self) -> bool {
        self.stage.network.has_clients()
    }

    /// The sockets that brokers have open.
    pub(crate) fn sockets(&self) -> usize {
        self.stage.network.sockets()
    }

    /// See [`Network::sweep`].
    pub(crate) fn sweep(&mut self) {
        self.stage.on_network(Network::sweep);
    }

    pub(crate) fn happen(&mut self, event: Event) {
        match event {
            Event::Host(broker, life, what) => {
                let Some(host) = self.hosts.get_mut(usize::from(broker.0)) else {
                    return;
                };
                let until = host.paused_until(self.stage.now, what.is_of_event_loop());
                if until > self.stage.now && host.life() == life {
                    self.stage.schedule.push(until, event);
                    return;
                }
                self.stage.note(Note::Event(event));
                host.happen(&mut self.stage, life, what);
            }
            Event::Network(what) => self.arrive(what),
            Event::Actor(actor) => self.wake(actor),
            Event::Fault(number) => {
                let fault = self.plan.faults.get(number as usize).copied();
                if let Some(fault) = fault {
                    self.begin_fault(fault, number);
                }
            }
            Event::FaultEnds(broker, number) => {
                let fault = self.plan.faults.get(number as usize);
                let host = self.hosts.get_mut(usize::from(broker.0));
                if let (Some(fault), Some(host)) = (fault, host) {
                    host.relieve(&mut self.stage, fault.kind);
                }
            }
            Event::Raise => self.raise(),
            Event::Switch(number) => self.switch(number),
            Event::Bucket => self.step_bucket(),
            Event::StagingSwitch(number) => self.switch_staging(number),
            Event::StagingBucket => self.step_staging_bucket(),
            Event::Start(broker, life) => {
                let host = self.hosts.get_mut(usize::from(broker.0));
                if let Some(host) = host.filter(|host| host.life() == life) {
                    host.start(&mut self.stage);
                }
            }
            Event::Replace(broker, life) => {
                let host = self.hosts.get_mut(usize::from(broker.0));
                if let Some(host) = host.filter(|host| host.life() == life) {
                    host.replace(&mut self.stage);
                }
            }
        }
    }

    fn arrive(&mut self, event: NetworkEvent) {
        let network = &self.stage.network;
        match event {
            NetworkEvent::Up(wire) => {
                if let Some((broker, _)) = network.called(wire) {
                    self.arrive_at(broker, event, |host, stage, piece| {
                        host.receive(stage, wire, piece);
                    });
                }
            }
            NetworkEvent::Down(wire) => match network.caller(wire) {
                Some(Caller::Actor(actor, link)) => self.hear(wire, (actor, link)),
                Some(Caller::Broker(broker, life, number)) => {
                    self.arrive_at(broker, event, |host, stage, piece| {
                        host.hear(stage, (life, number), wire, piece);
                    });
                }
                Some(Caller::Tunnel(broker, life, key)) => {
                    self.arrive_at(broker, event, |host, stage, piece| {
                        host.hear_tunnel(stage, life, key, piece);
                    });
                }
                None => {}
            },
        }
    }

    /// Something comes to a broker, unless that stands still.
    fn arrive_at(
        &mut self,
        broker: BrokerId,
        event: NetworkEvent,
        act: impl FnOnce(&mut Host, &mut Stage, Piece),
    ) {
        let stage = &mut self.stage;
        let Some(host) = self.hosts.get_mut(usize::from(broker.0)) else {
            return;
        };
        let is_for_frontend = match event {
            NetworkEvent::Up(wire) => {
                matches!(stage.network.called(wire), Some((_, Port::Clients(_))))
            }
            NetworkEvent::Down(wire) => {
                matches!(stage.network.caller(wire), Some(Caller::Tunnel(..)))
            }
        };
        let until = host.paused_until(stage.now, is_for_frontend);
        if until > stage.now {
            return stage.on_network(|network, times| network.hold(times, event, until));
        }
        let arrived = stage.on_network(|network, times| network.arrive(times, event));
        if let Some(piece) = arrived {
            stage.note(Note::Event(Event::Network(event)));
            act(host, stage, piece);
        }
    }

    fn hear(&mut self, wire: WireId, (actor, link): (ActorId, Link)) {
        let event = NetworkEvent::Down(wire);
        let arrived = self
            .stage
            .on_network(|network, times| network.arrive(times, event));
        let input = match arrived {
            Some(Piece::Open) => ActorInput::Opened(link),
            Some(Piece::Bytes(bytes)) => ActorInput::Received(link, bytes),
            Some(Piece::End) => ActorInput::Lost(link),
            None => return,
        };
        self.stage.note(Note::Event(Event::Network(event)));
        if let Some((broker, _)) = self.stage.network.called(wire) {
            self.stage.watch.answers(self.stage.now, broker, actor);
        }
        self.tell(actor, input);
    }

    fn wake(&mut self, id: ActorId) {
        let Some(player) = self.actors.get_mut(usize::from(id.0)) else {
            return;
        };
        if player.armed.is_none_or(|armed| armed != self.stage.now) {
            return;
        }
        player.armed = None;
        let due = player.actor.deadline();
        if due.is_some_and(|due| due <= self.stage.now) {
            self.stage.note(Note::Event(Event::Actor(id)));
            self.tell(id, ActorInput::Tick);
        } else {
            self.arm(id);
        }
    }

    fn arm(&mut self, id: ActorId) {
        let Some(player) = self.actors.get_mut(usize::from(id.0)) else {
            return;
        };
        let Some(due) = player.actor.deadline() else {
            return;
        };
        let at = due.max(Mono(self.stage.now.0 + MIN_WAIT_NS));
        if player.armed.is_none_or(|armed| armed > at) {
            player.armed = Some(at);
            self.stage.schedule.push(at, Event::Actor(id));
        }
    }

    fn tell(&mut self, id: ActorId, input: ActorInput) {
        let Some(player) = self.actors.get_mut(usize::from(id.0)) else {
            return;
        };
        let mut out = ActorOutputs::default();
        player.actor.step(self.stage.now, input, &mut out);
        for fact in out.facts {
            self.stage.fact(id, fact);
        }
        for operation in out.links {
            self.operate(id, operation);
        }
        self.arm(id);
    }

    fn operate(&mut self, actor: ActorId, operation: LinkOp) {
        let stage = &mut self.stage;
        match operation {
            LinkOp::Open(link, broker, listener) => {
                stage.note(Note::Opens(actor, link, broker));
                let caller = Caller::Actor(actor, link);
                let called = (broker, Port::Clients(listener));
                stage.on_network(|network, times| network.open(times, caller, called));
            }
            LinkOp::Send(link, bytes) => {
                stage.note(Note::Up(actor, link, bytes.len()));
                stage.trace.bytes(&bytes);
                stage.counters.add("bytes-received", bytes.len() as u64);
                let caller = Caller::Actor(actor, link);
                stage.on_network(|network, times| network.send_up(times, caller, bytes));
            }
            LinkOp::Close(link) => {
                let caller = Caller::Actor(actor, link);
                stage.on_network(|network, times| network.close_up(times, caller));
            }
        }
    }
}
