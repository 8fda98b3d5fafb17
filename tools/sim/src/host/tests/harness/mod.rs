//! One broker on the simulator's host, stepped by a test. The test is the only client and the only source of faults.

pub(crate) mod client;
pub(crate) mod ledger;

use std::rc::Rc;
use std::sync::Arc;

use chronik_model::config::Allowances;
use chronik_model::rng::Rng;
use chronik_model::{LogId, Mono, Now};
use chronik_node::{
    Asker, ClusterView, ControllerRequest, Frontend, MetadataDelta, QuorumInput, RegisterBroker,
    Shard, ShardInput, ShardOutputs, SnapshotPolicy, StartError, Started,
};
use chronik_sim_disk::{Action, Failure, Fault, SimDisk};
use chronik_storage::disk::DiskErrorKind;
use chronik_storage::request::DiskOp;
use chronik_storage::store::{FreeSpace, StoreLimits};

use crate::actor::BrokerId;
use crate::host::node::{From, Moment, Node};
use crate::host::{Host, HostEvent, pool, start};
use crate::network::NetworkEvent;
use crate::random::Seed;
use crate::run::{Hardware, Pace, Setup};
use crate::world::{Event, Note, Stage, Trace, Unwatched, World};
use client::Connection;
use ledger::Ledger;

const BROKER: BrokerId = BrokerId(0);
/// More steps than any test needs without time passing.
const MOST_STEPS: u64 = 200_000;
/// The longest time that a message takes, unless its class is slow.
const MESSAGE_NS: u64 = 20_000;

const HARDWARE: Hardware = Hardware::roomy(3, 2);

/// The seeds of a test. `SIM_FACTOR`, where it is set at compile time, makes them more.
pub(crate) fn seeds(count: u64) -> std::ops::Range<u64> {
    let factor = option_env!("SIM_FACTOR").and_then(|factor| factor.parse().ok());
    0..count * factor.unwrap_or(1)
}

/// Whether all that is in the segments below `directory` survives a power cut.
pub(crate) fn is_synced(disk: &SimDisk, directory: &str) -> bool {
    let paths = segments(disk, directory);
    paths.iter().all(|path| disk.is_durable(path))
}

/// Recovers a directory without serving it.
pub(crate) fn recover(options: &Options, disk: &mut SimDisk) -> Result<Started, StartError> {
    let start = start::prepare(
        disk,
        (&options.setup(0), HARDWARE),
        BROKER,
        &mut Rng::new(0),
    );
    start.unwrap().run(disk, Now::default())
}

/// What a test chooses of its broker.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) max_pipelined: usize,
    pub(crate) journal_file_bytes: u64,
    pub(crate) tail_bytes: usize,
    pub(crate) write_back_bytes: u64,
    pub(crate) broker: &'static [(&'static str, &'static str)],
    pub(crate) snapshots: SnapshotPolicy,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            max_pipelined: 6,
            journal_file_bytes: 128 << 10,
            tail_bytes: 64 << 10,
            write_back_bytes: 1 << 10,
            broker: &[],
            snapshots: SnapshotPolicy {
                entries: u64::MAX,
                bytes: u64::MAX,
                interval_ms: None,
            },
        }
    }
}

impl Options {
    /// In half of the seeds, one class of messages, the journal or the segments are slow.
    fn setup(&self, seed: u64) -> Setup {
        let (limits, slow) = (StoreLimits::default(), Rng::new(!seed).below(20));
        let settings = self.broker.iter();
        let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Setup {
            hardware: Some(HARDWARE),
            max_pipelined: self.max_pipelined,
            journal_files: 4,
            journal_file_bytes: self.journal_file_bytes,
            tail_bytes: self.tail_bytes,
            write_back_bytes: self.write_back_bytes,
            bulk_bytes: limits.bulk_bytes,
            journaled_batch_bytes: usize::try_from(self.journal_file_bytes / 2).unwrap(),
            lent_batch_bytes: limits.lent_batch_bytes,
            settings: settings.collect(),
            snapshots: Some(self.snapshots),
            pace: Pace {
                message_ns: MESSAGE_NS,
                slow_class: u8::try_from(slow).ok(),
                // The ledger judges a reply by what is safe when it leaves.
                network_ns: 0,
                jitter_ns: 1,
                cut_percent: 0,
                journal_ns: MESSAGE_NS * if slow == 8 { 100 } else { 40 },
                disk_ns: MESSAGE_NS * if slow == 9 { 40 } else { 8 },
                checkpoint_ns: 0,
                throughput: None,
                skew_ppm: 0,
            },
            ..Setup::draw(Seed(seed), 0)
        }
    }
}

/// A world of one broker, and the connections of a test to it.
#[derive(Debug)]
pub(crate) struct Sim {
    /// For the test.
    pub(crate) rng: Rng,
    pub(crate) ledger: Ledger,
    pub(crate) connections: Vec<Connection>,
    /// No write of the journal begins. A crash ends this.
    pub(crate) journal_held: bool,
    /// No disk operation of running machines comes back.
    pub(crate) disk_held: bool,
    /// Of recovery and the shards, in this life.
    pub(crate) warnings: Vec<String>,
    world: World,
    held: Vec<Event>,
    /// Decides how late requests are.
    delays: Rng,
    /// Events that the host has taken.
    steps: u64,
    wall_skew_ms: i64,
    snapshots_of_earlier_lives: u64,
}

impl Sim {
    pub(crate) fn new(seed: u64) -> Self {
        Self::with(seed, Options::default())
    }

    pub(crate) fn with(seed: u64, options: Options) -> Self {
        let (mut rng, setup) = (Rng::new(seed), Rc::new(options.setup(seed)));
        let mut sim = Self {
            delays: Rng::new(rng.next_u64()),
            rng,
            ledger: Ledger::default(),
            connections: Vec::new(),
            journal_held: false,
            disk_held: false,
            warnings: Vec::new(),
            world: World::new(Seed(seed), &setup, Trace::default(), Box::new(Unwatched)),
            held: Vec::new(),
            steps: 0,
            wall_skew_ms: 0,
            snapshots_of_earlier_lives: 0,
        };
        sim.finish_start();
        sim
    }

    pub(crate) fn now(&self) -> Now {
        self.world.hosts[0].moment(&self.world.stage).now
    }

    /// The hash of all that has happened, and the number of events.
    pub(crate) const fn trace(&self) -> (u64, u64) {
        (self.world.trace().hash(), self.world.steps())
    }

    pub(crate) fn disk(&mut self) -> &mut SimDisk {
        &mut self.host().disk
    }

    pub(crate) fn shards(&self) -> &[Shard] {
        &self.node().shards
    }

    pub(crate) fn frontends(&self) -> &[Frontend] {
        &self.node().frontends
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.world.hosts[0].is_offline()
    }

    /// How often the journal was trimmed in this life.
    pub(crate) fn trims(&self) -> u64 {
        self.node().journal.trims
    }

    /// Snapshots of the metadata that became durable in this life.
    pub(crate) fn snapshots(&self) -> u64 {
        let counts = self.world.stage.counters.clone().into_map();
        counts.get("metadata-snapshots").unwrap_or(&0) - self.snapshots_of_earlier_lives
    }

    /// The first deadline of any machine.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let (node, frontends) = (self.node(), self.frontends().iter());
        let others = [node.quorum.deadline(), node.directory.deadline()];
        let all = frontends.map(Frontend::deadline).chain(others);
        all.chain([self.shard_deadline()]).flatten().min()
    }

    pub(crate) fn shard_deadline(&self) -> Option<Mono> {
        self.shards().iter().filter_map(Shard::deadline).min()
    }

    pub(crate) fn directory_deadline(&self) -> Option<Mono> {
        self.node().directory.deadline()
    }

    /// Sets the wall clock so far off the true time.
    pub(crate) fn skew_wall_clock(&mut self, ms: i64) {
        let before = std::mem::replace(&mut self.wall_skew_ms, ms);
        self.host().clocks.leap(ms - before);
    }

    /// The next write of the journal fails.
    pub(crate) fn fail_journal(&mut self) {
        let failure = Failure::Nothing(DiskErrorKind::Failed);
        self.disk().faults().once.push(Fault {
            prefix: "journal/",
            suffix: "",
            ..Fault::on_segment(Action::WriteThrough, failure)
        });
    }

    /// Tells the shards whether the disk is so full that coordinators get no space either.
    pub(crate) fn set_full(&mut self, full: bool) {
        let free = match full {
            true => FreeSpace::Low {
                allowed_bytes: 0,
                compaction_bytes: 0,
            },
            false => FreeSpace::Enough,
        };
        self.world.hosts[0].tell_of_space(&mut self.world.stage, free);
        self.settle();
    }

    /// Ends this life, and starts the next from what is on disk.
    pub(crate) fn crash(&mut self, power: bool) {
        for index in 0..self.connections.len() {
            self.lose(index);
        }
        if power {
            self.ledger.forget_lazy();
        }
        self.snapshots_of_earlier_lives += self.snapshots();
        self.journal_held = false;
        self.warnings.clear();
        let (host, stage) = (&mut self.world.hosts[0], &mut self.world.stage);
        host.die(stage, power, 0, &mut self.rng);
        host.start(stage);
        // Recovery may keep what was on its way and promised to nobody: now it is safe.
        for path in segments(&host.disk, "") {
            let durable = host.disk.durable_content(&path).unwrap();
            self.ledger.committed(&durable);
        }
        self.finish_start();
    }

    /// The broker registers anew, with `rack`: a new leader epoch begins in all that it leads.
    pub(crate) fn begin_epochs(&mut self, rack: &str) {
        let identity = start::identity(BROKER, &self.world.hosts[0].setup);
        let image = &self.node().view.as_ref().unwrap().image;
        let request = ControllerRequest::RegisterBroker(RegisterBroker {
            node_id: identity.node_id,
            cluster_id: identity.cluster_id,
            incarnation: image.broker(identity.node_id).unwrap().incarnation,
            endpoints: identity.listeners,
            rack: Some(rack.to_owned()),
            directory: None,
            stopped_epoch: None,
        });
        let asker = Asker::Quorum;
        let input = QuorumInput::Request { asker, request };
        self.on_node(|node, stage, moment| node.tell_quorum(stage, moment, From::Quorum, input));
    }

    /// Shards hear that another process has registered in the place of this one. Nobody else learns it.
    pub(crate) fn depose(&mut self) {
        let own = self.node().view.as_ref().unwrap();
        let view = Arc::new(ClusterView {
            successors: Arc::default(),
            image: Arc::clone(&own.image),
            broker: own.broker.clone(),
            static_broker: Arc::clone(&own.static_broker),
            topics: own.topics.clone(),
            staged: own.staged.clone(),
            mirror_versions: own.mirror_versions.clone(),
            voters: Arc::clone(&own.voters),
            is_current: false,
            authorizer: own.authorizer.clone(),
            ..**own
        });
        let everything = Arc::new(MetadataDelta {
            reset: true,
            ..MetadataDelta::default()
        });
        self.on_node(|node, stage, moment| {
            for shard in 0..node.shard_count() {
                let input = ShardInput::View(Arc::clone(&view), Arc::clone(&everything));
                let mut out = ShardOutputs::default();
                node.shards[usize::from(shard)].step(moment.now, input, &mut out);
                out.messages.clear();
                node.shard_outputs(stage, moment, shard, out);
            }
        });
    }

    /// Shards write everything back as in a stop, while clients are still served.
    pub(crate) fn flush_shards(&mut self) {
        self.on_node(|node, stage, moment| {
            for shard in 0..node.shard_count() {
                node.step_shard(stage, moment, shard, ShardInput::Flush);
            }
        });
    }

    /// Shards hear what teams may add, as after a count of the server.
    pub(crate) fn allow(&mut self, allowances: &Allowances) {
        self.on_node(|node, stage, moment| {
            for shard in 0..node.shard_count() {
                if node.shards[usize::from(shard)].set_allowances(allowances, true) {
                    node.step_shard(stage, moment, shard, ShardInput::Requests(Vec::new()));
                    node.step_shard(stage, moment, shard, ShardInput::EndTurn);
                }
            }
        });
    }

    /// Lets things happen until nothing is left but deadlines.
    pub(crate) fn settle(&mut self) {
        self.run_steps(MOST_STEPS);
        assert!(!self.step(None), "the node does not come to rest");
    }

    /// Lets `count` things happen, or as many as there are.
    pub(crate) fn run_steps(&mut self, count: u64) {
        let end = self.steps + count;
        while self.steps < end && self.step(None) {}
    }

    /// Lets things happen until `done`, time passing where nothing else is left. False when nothing
    /// will ever happen again.
    pub(crate) fn run_until(&mut self, mut done: impl FnMut(&mut Self) -> bool) -> bool {
        for _ in 0..MOST_STEPS {
            if done(self) {
                return true;
            }
            if !self.step(Some(Mono::MAX)) {
                return false;
            }
        }
        panic!("the node goes round in circles");
    }

    /// Lets `ms` pass, with everything that falls due in them.
    pub(crate) fn run_for(&mut self, ms: i64) {
        let end = self.world.now().plus_ms(ms);
        while self.step(Some(end)) {
            self.settle();
        }
        self.world.stage.now = end.max(self.world.now());
    }

    /// One thing happens; false when there is none. It waits for a deadline only up to `patience`.
    fn step(&mut self, patience: Option<Mono>) -> bool {
        let now = self.world.now();
        for event in std::mem::take(&mut self.held) {
            if self.is_held(event) {
                self.held.push(event);
            } else {
                self.world.stage.schedule.push(now, event);
            }
        }
        let until = patience.unwrap_or(now).max(now);
        let is_next = |(at, event): (Mono, &Event)| at <= until || !is_deadline(*event);
        if !self.world.stage.schedule.iter().any(is_next) {
            return false;
        }
        let event = self.world.next_event().unwrap();
        self.happen(event);
        true
    }

    fn is_held(&self, event: Event) -> bool {
        (self.journal_held
            && matches!(
                event,
                Event::Host(.., HostEvent::CommitBegin | HostEvent::LoopCommit)
            ))
            || (self.disk_held && matches!(event, Event::Host(.., HostEvent::Disk(..))))
    }

    fn happen(&mut self, event: Event) {
        let mut underway = Vec::new();
        match event {
            _ if self.is_held(event) => return self.held.push(event),
            // Only the test starts a process.
            Event::Start(..) | Event::Replace(..) => return,
            Event::Network(NetworkEvent::Down(wire)) => return self.hear(wire),
            Event::Network(NetworkEvent::Up(_)) if self.delays.below(3) > 0 => {
                let at = Mono(self.world.now().0 + self.delays.below(MESSAGE_NS / 2));
                self.world.stage.schedule.push(at, event);
                return;
            }
            Event::Host(_, life, what) if life == self.host().life => underway = self.observe(what),
            _ => {}
        }
        self.steps += 1;
        self.world.happen(event);
        self.read_notes(&underway);
    }

    /// Tells the ledger of a durable commit that a shard is about to hear of. Returns the operations on segments of which
    /// one is carried out now.
    fn observe(&mut self, event: HostEvent) -> Vec<DiskOp> {
        let node = self.world.hosts[0].node().unwrap();
        if let HostEvent::Shard(line) = event
            && let Some(ShardInput::Committed(frame)) = node.to_shard.first(line)
        {
            let entries = frame.entries.iter();
            for entry in entries.filter(|entry| entry.log_id != LogId::METADATA) {
                self.ledger.committed(&frame.bytes[entry.range.clone()]);
            }
        }
        let HostEvent::Disk(shard, log) = event else {
            return Vec::new();
        };
        let queue = node.pool.queues.get(&(shard, log));
        let underway = queue.into_iter().flat_map(|it| it.underway());
        let ops = underway.map(|request| request.op.clone());
        ops.filter(|_| log != LogId::METADATA).collect()
    }

    fn read_notes(&mut self, underway: &[DiskOp]) {
        assert_eq!(self.world.violation(), None);
        for note in self.world.stage.trace.take_notes() {
            let is_done = |name| matches!(&note, Note::Disk(_, done, _, true) if *done == name);
            let done = underway.iter().find(|op| is_done(pool::name(op)));
            match (note, done) {
                (_, Some(DiskOp::Write { file, buffers, .. })) => {
                    self.ledger.written(file, &buffers.concat())
                }
                (_, Some(DiskOp::Sync { file })) => self.ledger.synced(file),
                (Note::Warns(_, line), _) => self.warnings.push(line.into()),
                (Note::Closes(_, id, reason), _) => {
                    let mut all = self.connections.iter_mut();
                    if let Some(connection) = all.find(|it| it.id == id && it.is_open()) {
                        connection.closed = Some(reason);
                    }
                }
                _ => {}
            }
        }
    }

    fn finish_start(&mut self) {
        self.read_notes(&[]);
        self.settle();
        assert!(self.host().serves(), "the broker was not registered");
    }

    fn host(&mut self) -> &mut Host {
        &mut self.world.hosts[0]
    }

    fn node(&self) -> &Node {
        self.world.hosts[0].node().unwrap()
    }

    fn on_node<T>(&mut self, act: impl FnOnce(&mut Node, &mut Stage, &Moment) -> T) -> T {
        let (host, stage) = (&mut self.world.hosts[0], &mut self.world.stage);
        host.on_node(stage, act).unwrap()
    }
}

const fn is_deadline(event: Event) -> bool {
    matches!(
        event,
        Event::Host(.., HostEvent::Tick(_)) | Event::Replace(..)
    )
}

/// Paths of the segments below a directory, which may end in the middle of a name.
fn segments(disk: &SimDisk, directory: &str) -> Vec<String> {
    let mut paths = disk.paths();
    paths.retain(|path| path.starts_with(directory) && path.ends_with(".log"));
    paths
}
