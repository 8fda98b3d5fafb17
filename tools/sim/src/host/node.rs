//! One life of a broker: its machines, and what goes on between them.

use std::sync::Arc;

use chronik_memory::Memory;
use chronik_model::{Mono, Now, TimeRange};
use chronik_node::{
    ClusterView, Directory, DirectoryInput, DirectoryWrite, FetchSessions, FrameLimits, Frontend,
    FrontendConfig, FrontendId, FrontendInput, Identity, Message, Peers, PeersInput, Quorum,
    QuorumInput, Remote, RemoteInput, Shard, ShardInput, ShardRequest, StagingInput, Started,
};

use super::journal::Journal;
use super::levels::Marks;
use super::links::Links;
use super::load::LoadWatch;
use super::mail::{Class, Delays, Mail};
use super::memory::{MemoryNews, Standstill};
use super::pool::Pool;
use super::process::Ending;
use super::sockets::ClientSockets;
use super::staging::HostedStaging;
use super::tunnels::Tunnels;
use super::volume::Volume;
use super::{HostEvent, Machine};
use crate::actor::BrokerId;
use crate::clock::Clocks;
use crate::run::{Hardware, Setup};
use crate::world::{Event, Stage};

/// Who sends messages, as a place among the senders to one machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum From {
    Frontend(u16),
    Shard(u16),
    Quorum,
    Journal,
    Disk,
    Directory,
    Process,
    /// There is none in a broker that is alone.
    Peers,
    /// The machines of tiered storage and of staging. There is none without a bucket.
    Remote,
}

impl From {
    /// Senders that are neither frontends nor shards.
    const OTHERS: u16 = 5;
}

/// What one step of a life needs to know.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) broker: BrokerId,
    pub(super) life: u32,
    pub(super) clocks: Clocks,
    pub(super) now: Now,
}

/// A deadline for which there is an event.
#[derive(Debug, Clone, Copy)]
struct Armed {
    local: Mono,
    at: Mono,
}

/// One process of a broker: its machines, and the messages between them.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) quorum: Quorum,
    pub(super) directory: Directory,
    pub(super) peers: Peers,
    pub(super) remote: Option<Remote>,
    pub(super) staging: Option<HostedStaging>,
    pub(super) links: Links,
    pub(super) tunnels: Tunnels,
    pub(super) shards: Vec<Shard>,
    pub(super) frontends: Vec<Frontend>,
    pub(super) memory: Arc<Memory>,
    pub(super) memory_news: MemoryNews,
    pub(super) standstill: Option<Standstill>,
    /// What [`Peers`] has last said of the cluster's time.
    pub(super) time: Option<TimeRange>,
    pub(super) journal: Journal,
    pub(super) pool: Pool,
    pub(super) load: LoadWatch,
    pub(super) volume: Option<Volume>,
    pub(super) sockets: ClientSockets,
    pub(super) delays: Delays,
    pub(super) ending: Ending,
    /// The checkpoint that is on its way to the disk.
    pub(super) writing: Option<DirectoryWrite>,
    pub(super) marks: Marks,
    pub(super) to_shard: Mail<ShardInput>,
    pub(super) to_frontend: Mail<FrontendInput>,
    to_quorum: Mail<QuorumInput>,
    to_directory: Mail<DirectoryInput>,
    to_peers: Mail<PeersInput>,
    pub(super) to_remote: Mail<RemoteInput>,
    /// By frontend: shards that it asked since its last end of turn, as bits.
    pub(super) turns: Vec<u64>,
    pub(super) view: Option<Arc<ClusterView>>,
    /// Shards first, then frontends, the controller, the directory, the peers, the remote machine and staging.
    armed: Vec<Option<Armed>>,
    pub(super) registered: bool,
    /// The process is to end.
    pub(super) halted: bool,
    /// Whether somebody may remove the broker from its cluster.
    pub(super) may_be_removed: bool,
    pub(super) frontend_count: u16,
    max_pipelined: usize,
}

impl Node {
    pub(super) fn new(
        mut started: Started,
        setup: &Setup,
        (broker, hardware): (BrokerId, Hardware),
        delays: Delays,
    ) -> (Self, Vec<Message>) {
        if let Some(transactions) = setup.transactions {
            for shard in &mut started.shards {
                shard.start_epochs_at(transactions.first_epoch);
            }
        }
        let (shards, frontends) = (hardware.threads.shards, hardware.threads.frontends);
        let memory_news = MemoryNews::default();
        started.memory.set_host(Box::new(memory_news.clone()));
        let scale = setup.pace.throughput.map_or(1, |it| it.scale);
        started.memory.shrink_windows(scale);
        let limits = FrameLimits {
            max_frame_bytes: setup.max_frame_bytes,
        };
        let optional = match setup.tiering.is_some() || setup.staging.is_some() {
            true => 2,
            false => u16::from(setup.brokers > 1),
        };
        let senders = frontends + shards + From::OTHERS + optional;
        let node = Self {
            quorum: started.quorum,
            directory: started.directory,
            peers: started.peers,
            remote: None,
            staging: None,
            links: Links::default(),
            tunnels: Tunnels::default(),
            shards: started.shards,
            frontends: Vec::new(),
            memory: started.memory,
            memory_news,
            standstill: None,
            time: None,
            journal: Journal::new(started.ring, setup.brokers > 1),
            pool: Pool::default(),
            load: LoadWatch::new(setup.brokers > 3),
            volume: setup.pace.throughput.map(|it| Volume::new(it, broker)),
            sockets: ClientSockets::new(frontends, limits),
            delays,
            ending: Ending::No,
            writing: None,
            marks: Marks {
                initial: setup.initial_level,
                ..Marks::default()
            },
            to_shard: Mail::new(shards, senders),
            to_frontend: Mail::new(frontends, senders),
            to_quorum: Mail::new(1, senders),
            to_directory: Mail::new(1, senders),
            to_peers: Mail::new(1, senders),
            to_remote: Mail::new(1, senders),
            turns: vec![0; usize::from(frontends)],
            view: None,
            armed: vec![None; usize::from(shards + frontends) + 5],
            registered: false,
            halted: false,
            may_be_removed: setup.joining.is_some(),
            frontend_count: frontends,
            max_pipelined: setup.max_pipelined,
        };
        (node, started.messages)
    }

    /// Opens the listeners, once registered.
    pub(super) fn open_frontends(&mut self, identity: Identity) {
        let Some(view) = self.view.clone() else {
            panic!("registration publishes a view");
        };
        let identity = Arc::new(identity);
        let sessions = Arc::new(FetchSessions::default());
        let frontend = |id| {
            let config = FrontendConfig {
                id: FrontendId(id),
                shard_count: self.shard_count(),
                identity: Arc::clone(&identity),
                max_pipelined: self.max_pipelined,
                // Registration has moved it.
                seed: view.image.offset().0.unsigned_abs(),
                loggers: Arc::default(),
                memory: Arc::clone(&self.memory),
                sessions: Arc::clone(&sessions),
            };
            Frontend::new(config, Arc::clone(&view))
        };
        self.frontends = (0..self.frontend_count).map(frontend).collect();
    }

    pub(super) fn shard_count(&self) -> u16 {
        u16::try_from(self.shards.len()).unwrap_or(u16::MAX)
    }

    pub(super) fn place(&self, from: From) -> u16 {
        let (frontends, shards) = (self.frontend_count, self.shard_count());
        match from {
            From::Frontend(index) => index,
            From::Shard(index) => frontends + index,
            From::Quorum => frontends + shards,
            From::Journal => frontends + shards + 1,
            From::Disk => frontends + shards + 2,
            From::Directory => frontends + shards + 3,
            From::Process => frontends + shards + 4,
            From::Peers => frontends + shards + 5,
            From::Remote => frontends + shards + 6,
        }
    }

    pub(super) fn tell_shard(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        shard: u16,
        input: ShardInput,
    ) {
        let class = match from {
            From::Frontend(_) | From::Shard(_) => Class::Request,
            From::Disk => Class::DiskDone,
            From::Journal => Class::Committed,
            From::Quorum => Class::View,
            From::Directory | From::Process | From::Peers | From::Remote => Class::Main,
        };
        let at = self.delays.message(stage.now, class);
        let (line, at) = self.to_shard.put(shard, self.place(from), input, at);
        moment.at(stage, at, HostEvent::Shard(line));
    }

    /// Hands over a request, together with those that have not got there yet: an event loop asks once for all that it
    /// has read.
    pub(super) fn ask_shard(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        (shard, request): (u16, ShardRequest),
    ) {
        let place = self.place(from);
        if let Some(ShardInput::Requests(waiting)) = self.to_shard.newest(shard, place) {
            waiting.push(request);
            return;
        }
        let input = ShardInput::Requests(vec![request]);
        self.tell_shard(stage, moment, from, shard, input);
    }

    /// Tells every shard the same.
    pub(super) fn tell_shards(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        input: impl Fn() -> ShardInput,
    ) {
        for shard in 0..self.shard_count() {
            self.tell_shard(stage, moment, from, shard, input());
        }
    }

    pub(super) fn tell_frontend(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        to: (From, u16),
        input: FrontendInput,
    ) {
        let (from, frontend) = to;
        if usize::from(frontend) >= self.frontends.len() {
            return;
        }
        let at = self.delays.message(stage.now, Class::Reply);
        let (line, at) = self.to_frontend.put(frontend, self.place(from), input, at);
        moment.at(stage, at, HostEvent::Frontend(line));
    }

    pub(super) fn tell_quorum(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        input: QuorumInput,
    ) {
        let at = self.delays.message(stage.now, Class::Controller);
        let (line, at) = self.to_quorum.put(0, self.place(from), input, at);
        moment.at(stage, at, HostEvent::Quorum(line));
    }

    /// Tells the directory, behind everything that the sender has told shards: in the server, where telling is stepping,
    /// they have acted on that by now.
    pub(super) fn tell_directory(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        input: DirectoryInput,
    ) {
        let sender = self.place(from);
        let at = self.delays.message(stage.now, Class::Main);
        let at = at.max(self.to_shard.last_arrival(sender));
        let (line, at) = self.to_directory.put(0, sender, input, at);
        moment.at(stage, at, HostEvent::Directory(line));
    }

    pub(super) fn tell_peers(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        input: PeersInput,
    ) {
        let at = self.delays.message(stage.now, Class::Main);
        let (line, at) = self.to_peers.put(0, self.place(from), input, at);
        moment.at(stage, at, HostEvent::Peers(line));
    }

    /// When the shards have all that a sender has told them.
    pub(super) fn shards_have_all_of(&self, from: From) -> Mono {
        self.to_shard.last_arrival(self.place(from))
    }

    /// Whether no message is on its way to a machine that could ask for something.
    pub(super) fn is_quiet(&self) -> bool {
        self.to_shard.is_empty() && self.to_quorum.is_empty()
    }

    /// Whether every frontend has taken the newest view.
    pub(super) fn is_view_taken(&self) -> bool {
        !self
            .to_frontend
            .holds(|input| matches!(input, FrontendInput::View(_)))
    }

    /// Tells the watch how far the metadata of the frontends goes, once they agree.
    pub(super) fn tell_of_view(&self, stage: &mut Stage, moment: &Moment) {
        if let Some(view) = self.view.as_ref().filter(|_| self.is_view_taken()) {
            let offset = view.image.offset().0;
            stage.watch.obeys(stage.now, moment.broker, offset);
        }
    }

    /// Whether a line is about to deliver a trim ahead of a frame that the trim drops. A stall or a pause can hold that
    /// frame back. In the server, the journal has stepped the shard with it before it asks for the trim.
    pub(super) fn is_trim_early(&self, line: u16) -> bool {
        let Some(ShardInput::Trim(sequence)) = self.to_shard.first(line) else {
            return false;
        };
        let mut waiting = self.to_shard.to_receiver_of(line);
        waiting.any(|it| matches!(it, ShardInput::Committed(frame) if frame.sequence < *sequence))
    }

    pub(super) fn take_for_shard(&mut self, line: u16) -> Option<(u16, ShardInput)> {
        self.to_shard.take(line)
    }

    pub(super) fn take_for_frontend(&mut self, line: u16) -> Option<(u16, FrontendInput)> {
        self.to_frontend.take(line)
    }

    pub(super) fn take_for_quorum(&mut self, line: u16) -> Option<QuorumInput> {
        self.to_quorum.take(line).map(|(_, input)| input)
    }

    pub(super) fn take_for_directory(&mut self, line: u16) -> Option<DirectoryInput> {
        self.to_directory.take(line).map(|(_, input)| input)
    }

    pub(super) fn take_for_peers(&mut self, line: u16) -> Option<PeersInput> {
        self.to_peers.take(line).map(|(_, input)| input)
    }

    /// Ticks a machine whose deadline has passed, if it still has one.
    pub(super) fn tick(&mut self, stage: &mut Stage, moment: &Moment, machine: Machine) {
        let place = self.place_of(machine);
        // After a pause it comes late.
        if self.armed[place].is_none_or(|armed| armed.at > stage.now) {
            return;
        }
        self.armed[place] = None;
        // Event loops keep the time of all others.
        if self.ending >= Ending::FrontendsGone && machine != Machine::Directory {
            return;
        }
        let deadline = self.deadline(machine);
        if deadline.is_none_or(|due| due > moment.now.mono) {
            return self.arm(stage, moment, machine, deadline);
        }
        match machine {
            Machine::Shard(shard) => self.step_shard(stage, moment, shard, ShardInput::Tick),
            Machine::Frontend(frontend) => {
                self.step_frontend(stage, moment, frontend, FrontendInput::Tick);
            }
            Machine::Quorum => self.step_quorum(stage, moment, QuorumInput::Tick),
            Machine::Directory => self.step_directory(stage, moment, DirectoryInput::Tick),
            Machine::Peers => self.step_peers(stage, moment, PeersInput::Tick),
            Machine::Remote => self.step_remote(stage, moment, RemoteInput::Tick),
            Machine::Staging => self.step_staging(stage, moment, StagingInput::Tick),
        }
    }

    fn deadline(&self, machine: Machine) -> Option<Mono> {
        match machine {
            Machine::Shard(shard) => self.shards[usize::from(shard)].deadline(),
            Machine::Frontend(index) => {
                let frontend = self.frontends.get(usize::from(index));
                frontend.and_then(Frontend::deadline)
            }
            Machine::Quorum => self.quorum.deadline(),
            Machine::Directory => self.directory.deadline(),
            Machine::Peers => self.peers.deadline(),
            Machine::Remote => self.remote.as_ref().and_then(Remote::deadline),
            Machine::Staging => self.staging.as_ref().and_then(HostedStaging::deadline),
        }
    }

    /// Sees to it that there is an event for a machine's deadline.
    pub(super) fn arm(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        machine: Machine,
        deadline: Option<Mono>,
    ) {
        let Some(local) = deadline else { return };
        let place = self.place_of(machine);
        if self.armed[place].is_some_and(|armed| armed.local <= local) {
            return;
        }
        let at = moment.clocks.when(local).max(stage.now);
        self.armed[place] = Some(Armed { local, at });
        moment.at(stage, at, HostEvent::Tick(machine));
    }

    fn place_of(&self, machine: Machine) -> usize {
        match machine {
            Machine::Shard(shard) => usize::from(shard),
            Machine::Frontend(frontend) => self.shards.len() + usize::from(frontend),
            Machine::Quorum => self.shards.len() + usize::from(self.frontend_count),
            Machine::Directory => self.shards.len() + usize::from(self.frontend_count) + 1,
            Machine::Peers => self.shards.len() + usize::from(self.frontend_count) + 2,
            Machine::Remote => self.shards.len() + usize::from(self.frontend_count) + 3,
            Machine::Staging => self.shards.len() + usize::from(self.frontend_count) + 4,
        }
    }
}

impl Moment {
    /// Has something happen in this life.
    pub(super) fn at(&self, stage: &mut Stage, at: Mono, event: HostEvent) {
        let event = Event::Host(self.broker, self.life, event);
        stage.schedule.push(at, event);
    }
}
