//! One life of the broker: its machines, and the queues between them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_controller::{IncarnationId, RegisterBroker};
use chronik_model::{LogId, Mono, NodeId, Now};
use chronik_node::{
    ClusterView, ConnectionId, Directory, DirectoryInput, Endpoint, Frontend, FrontendConfig,
    FrontendId, FrontendInput, Identity, Message, Order, Quorum, QuorumInput, Shard, ShardInput,
    SnapshotPolicy, Start, StartError, Started,
};
use chronik_sim_disk::{DiskQueue, SimDisk};
use chronik_storage::meta_properties::MetaProperties;
use chronik_storage::store::StoreLimits;

use super::journal::Journal;

pub(crate) const NODE_ID: NodeId = NodeId(1);
const DIRECTORY_ID: [u8; 16] = [7; 16];
/// How a run is set up.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) frontends: u16,
    pub(crate) shards: u16,
    pub(crate) max_pipelined: usize,
    pub(crate) journal_files: usize,
    pub(crate) journal_file_bytes: u64,
    pub(crate) limits: StoreLimits,
    pub(crate) broker: &'static [(&'static str, &'static str)],
    pub(crate) snapshots: SnapshotPolicy,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            frontends: 2,
            shards: 3,
            max_pipelined: 6,
            journal_files: 4,
            journal_file_bytes: 128 << 10,
            limits: StoreLimits {
                tail_bytes: 64 << 10,
                write_back_bytes: 1 << 10,
                ..StoreLimits::default()
            },
            broker: &[],
            snapshots: SnapshotPolicy {
                entries: u64::MAX,
                bytes: u64::MAX,
                interval_ms: None,
            },
        }
    }
}

/// Who puts messages into a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum From {
    Frontend(u16),
    Shard(u16),
    Quorum,
    Journal,
    Disk,
}

type Queues<T> = BTreeMap<(From, u16), VecDeque<T>>;

/// See the module.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) quorum: Quorum,
    pub(crate) directory: Directory,
    pub(crate) shards: Vec<Shard>,
    pub(crate) frontends: Vec<Frontend>,
    pub(crate) journal: Journal,
    pub(crate) to_shard: Queues<ShardInput>,
    pub(crate) to_frontend: Queues<FrontendInput>,
    pub(crate) to_quorum: Queues<QuorumInput>,
    /// Disk operations in order per shard and log.
    pub(crate) to_disk: BTreeMap<(u16, LogId), DiskQueue>,
    /// Shards that a frontend asked since its last end of turn.
    pub(crate) turns: BTreeMap<u16, Vec<u16>>,
    /// Views handed to each frontend, and those it has taken.
    pub(crate) views_sent: u64,
    pub(crate) views_taken: Vec<u64>,
    view: Option<Arc<ClusterView>>,
    pub(crate) registered: bool,
    pub(crate) offline: bool,
    pub(crate) warnings: Vec<String>,
    /// Snapshots of the metadata that became durable.
    pub(crate) snapshots: u64,
}

impl Node {
    /// Recovers what the disk has and registers with the controller.
    pub(crate) fn start(options: &Options, disk: &mut SimDisk, life: u8, now: Now) -> Self {
        let started = start(options, life).run(disk, now).unwrap();
        let mut node = Self {
            quorum: started.quorum,
            directory: started.directory,
            shards: started.shards,
            frontends: Vec::new(),
            journal: Journal::new(started.ring),
            to_shard: BTreeMap::new(),
            to_frontend: BTreeMap::new(),
            to_quorum: BTreeMap::new(),
            to_disk: BTreeMap::new(),
            turns: BTreeMap::new(),
            views_sent: 0,
            views_taken: Vec::new(),
            view: None,
            registered: false,
            offline: false,
            warnings: started.report.warnings,
            snapshots: 0,
        };
        node.deliver(From::Quorum, started.messages, now, disk);
        node
    }

    /// Opens the doors, once registered.
    pub(crate) fn open_frontends(&mut self, options: &Options) {
        let view = self.view.clone().expect("registration publishes a view");
        let identity = Arc::new(identity());
        let frontend = |id| {
            let config = FrontendConfig {
                id: FrontendId(id),
                shard_count: options.shards,
                identity: Arc::clone(&identity),
                max_pipelined: options.max_pipelined,
                // Registration has moved it.
                seed: view.image.offset().0.unsigned_abs(),
                loggers: Arc::default(),
            };
            Frontend::new(config, Arc::clone(&view))
        };
        self.frontends = (0..options.frontends).map(frontend).collect();
        self.views_sent = 0;
        self.views_taken = vec![0; self.frontends.len()];
    }

    pub(crate) fn push_to_shard(&mut self, from: From, shard: u16, input: ShardInput) {
        self.to_shard
            .entry((from, shard))
            .or_default()
            .push_back(input);
    }

    pub(crate) fn push_to_frontend(&mut self, from: From, frontend: u16, input: FrontendInput) {
        self.to_frontend
            .entry((from, frontend))
            .or_default()
            .push_back(input);
    }

    pub(crate) fn push_to_quorum(&mut self, from: From, input: QuorumInput) {
        self.to_quorum
            .entry((from, 0))
            .or_default()
            .push_back(input);
    }

    /// Puts messages into their queues. The directory acts at once.
    pub(crate) fn deliver(
        &mut self,
        from: From,
        messages: Vec<Message>,
        now: Now,
        disk: &mut SimDisk,
    ) {
        for message in messages {
            match message {
                Message::Shard(shard, input) => self.push_to_shard(from, shard.0, input),
                Message::Frontend(frontend, input) => {
                    self.push_to_frontend(from, frontend.0, input);
                }
                Message::Status(..) => {}
                Message::Suspect(node_id) => {
                    for frontend in 0..u16::try_from(self.frontends.len()).unwrap() {
                        self.push_to_frontend(from, frontend, FrontendInput::Suspect(node_id));
                    }
                }
                Message::Published(view) => {
                    for frontend in 0..u16::try_from(self.frontends.len()).unwrap() {
                        let input = FrontendInput::View(Arc::clone(&view));
                        self.push_to_frontend(from, frontend, input);
                    }
                    self.views_sent += 1;
                    self.view = Some(view);
                }
                Message::Quorum(input) => {
                    if let QuorumInput::Snapshot(written) = &input {
                        self.snapshots += u64::from(written.durable);
                    }
                    self.push_to_quorum(from, input);
                }
                Message::Directory(input) => self.step_directory(input, now, disk),
                Message::Peers(input) => panic!("a broker without peers has {input:?}"),
                Message::Process(order) => self.obey(order, now, disk),
            }
        }
    }

    pub(crate) fn step_directory(&mut self, input: DirectoryInput, now: Now, disk: &mut SimDisk) {
        let mut out = Vec::new();
        self.directory.step(now, input, &mut out);
        // Behind the frames that the journal has told shards of.
        self.deliver(From::Journal, out, now, disk);
    }

    fn obey(&mut self, order: Order, now: Now, disk: &mut SimDisk) {
        match order {
            Order::Serve => self.registered = true,
            Order::Tell(..) => {}
            Order::Halt(reason) | Order::Retire(reason) => panic!("{reason}"),
            Order::Write(write) => {
                write.carry_out(disk).unwrap();
                self.step_directory(DirectoryInput::Written(Ok(())), now, disk);
            }
            // This directory has no `meta.properties`.
            Order::Mark(_) => self.push_to_quorum(From::Journal, QuorumInput::Marked(Ok(()))),
            Order::TrimJournal(start) => self.journal.trim(start),
            Order::AbandonJournal(_) => self.offline = true,
            Order::Drain | Order::EndFrontends | Order::EndJournal | Order::End { .. } => {
                unreachable!("nobody asks for a stop")
            }
        }
    }

    /// The last view, as if another process had registered in the place of this one.
    pub(crate) fn view_of_another(&self) -> ClusterView {
        let view = self.view.as_ref().expect("registration publishes a view");
        ClusterView {
            heirs: Arc::default(),
            image: Arc::clone(&view.image),
            broker: view.broker.clone(),
            static_broker: Arc::clone(&view.static_broker),
            topics: view.topics.clone(),
            node_id: NODE_ID,
            topics_version: view.topics_version,
            voters: Arc::clone(&view.voters),
            controller: view.controller,
            is_current: false,
            authorizer: view.authorizer.clone(),
        }
    }

    pub(crate) fn shard_count(&self) -> u16 {
        u16::try_from(self.shards.len()).unwrap()
    }

    /// What falls due by itself.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let frontends = self.frontends.iter().filter_map(Frontend::deadline);
        let others = self.quorum.deadline().into_iter();
        let others = others.chain(self.directory.deadline());
        frontends.chain(others).chain(self.shard_deadline()).min()
    }

    pub(crate) fn shard_deadline(&self) -> Option<Mono> {
        self.shards.iter().filter_map(Shard::deadline).min()
    }

    /// Whether the connection may hand in another request.
    pub(crate) fn accepts(&mut self, frontend: u16, id: ConnectionId) -> bool {
        self.frontends[usize::from(frontend)].accepts(id)
    }
}

/// What a life of the broker is started with.
fn start(options: &Options, life: u8) -> Start {
    let settings = options.broker.iter();
    let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let identity = identity();
    Start {
        meta: MetaProperties {
            cluster_id: identity.cluster_id.clone(),
            node_id: NODE_ID.0,
            directory_id: DIRECTORY_ID,
            journal_files: options.journal_files,
            journal_file_bytes: options.journal_file_bytes,
            level: chronik_model::Level::ZERO,
        },
        identity,
        settings: settings.collect(),
        incarnation: [life; 16],
        shard_count: options.shards,
        limits: StoreLimits {
            journaled_batch_bytes: usize::try_from(options.journal_file_bytes / 2).unwrap(),
            ..options.limits
        },
        max_request_bytes: usize::MAX,
        snapshots: Some(options.snapshots),
        cluster: None,
    }
}

/// Recovers a directory without serving it.
pub(crate) fn recover(options: &Options, disk: &mut SimDisk) -> Result<Started, StartError> {
    start(options, 0).run(disk, Now::default())
}

/// What a life of the broker registers.
pub(crate) fn registration(life: u8, rack: &str) -> RegisterBroker {
    let identity = identity();
    RegisterBroker {
        node_id: NODE_ID,
        cluster_id: identity.cluster_id,
        incarnation: IncarnationId([life; 16]),
        endpoints: identity.listeners,
        rack: Some(rack.to_owned()),
        directory: None,
        stopped_epoch: None,
    }
}

fn identity() -> Identity {
    Identity {
        node_id: NODE_ID,
        cluster_id: "sim".to_owned(),
        listeners: vec![Endpoint {
            listener: "PLAINTEXT".to_owned(),
            host: "broker.sim".to_owned(),
            port: 9092,
        }],
        rack: None,
        nodes: 1,
    }
}
