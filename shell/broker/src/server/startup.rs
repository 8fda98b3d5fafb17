//! Recovers the directory, puts the machines together and lets them serve.

use std::net::TcpListener as StdListener;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use chronik_disk::file_io::disk_error;
use chronik_disk::filesystem::FilesystemKind;
use chronik_disk::journal_files::JournalFiles;
use chronik_disk::pool::{self, DiskPool, PoolSize};
use chronik_disk::spare::Spare;
use chronik_memory::Memory;
use chronik_metrics::LoopCounters;
use chronik_model::config::{BrokerConfig, Layers};
use chronik_node::{
    Endpoint, FetchSessions, Frontend, FrontendConfig, FrontendId, Identity, Shard, ShardInput,
    Start, Started, Threads, seed,
};
use chronik_ports::tls::Loaded;
use chronik_ports::tls::renewal::{self, Renewal};
use chronik_runtime::clock::Clock;
use chronik_runtime::log;
use chronik_settings::{Listener, ServerConfig};
use chronik_storage::journal::ring::RING_DIRECTORY;
use chronik_storage::store::StoreLimits;

use super::directory::{DataDirectory, adopt_cluster_id};
use super::inodes::InodeWatch;
use super::listeners::{self, Sockets};
use super::open_files::OpenFiles;
use super::ports::own_files;
use super::process::{Process, spawn};
use super::retirement::Retirement;
use super::state::StateCounter;
use super::{
    Failure, Program, Running, cluster, disk_failure, expiry_time, health, logins, obstacles,
    overruled, ports,
};
use crate::event_loop::{EventLoop, LoopConfig};
use crate::hub::{Hub, HubEvent, LoopHandle};
use crate::journal::{Journal, JournalHandle};
use crate::links::fetcher::Fetcher;
use crate::logging;
use crate::remote::Bucket;
use crate::staging::StagingBucket;

/// Requests of one connection that may wait for their replies.
const MAX_PIPELINED: usize = 256;
/// Fetch sessions may take one part in so many of `chronik.memory.state.bytes`, and so may the Fetches that wait.
const SESSIONS_SHARE: usize = 8;
/// Registration is a few journal writes; a disk that takes longer is broken.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

/// What a broker is started with.
pub(super) struct Startup<'a> {
    pub(super) config: &'a ServerConfig,
    pub(super) program: &'a Program,
    pub(super) sockets: Sockets,
    pub(super) stores: Loaded,
    pub(super) logins: logins::Listeners,
    pub(super) buckets: (Option<Bucket>, Option<StagingBucket>),
    pub(super) clock: Clock,
    pub(super) events_in: Sender<HubEvent>,
    pub(super) events: Receiver<HubEvent>,
}

impl Startup<'_> {
    /// Recovers the directory, puts the machines together and lets them serve. `None` when a stop came first.
    pub(super) fn run(self, mut data: DataDirectory) -> Result<Option<Running>, Failure> {
        let (config, program, clock) = (self.config, self.program, self.clock);
        let threads = Threads::of(config.limits.cores, config.cluster.is_some());
        let open_files = OpenFiles::claim(own_files(config, &data.meta), threads.frontends.into())?;
        let identity = identity(config, &data);
        let start = start(config, &data, identity.clone(), threads.shards);
        let (started, journal_files, spare) = recover(config, &mut data, start, clock)?;
        let machines = (started.shards, started.memory);
        let hub = new_hub(clock, config, machines, self.events_in);
        start_tls(&hub, self.stores)?;
        let pool = start_pool(&hub, config, open_files.segments);
        hub.set_pool(pool.map_err(|error| disk_failure(&error))?);
        let seed = seed(data.incarnation);
        let metrics = ports::metrics(&hub, config, &data.meta, threads.frontends, seed);
        let counters = metrics.sources.loops.clone();
        let journal = Journal::new(
            Arc::clone(&hub),
            started.ring,
            journal_files,
            Arc::clone(&metrics.sources.journal),
            config.data_dir.clone(),
            spare,
        );
        start_buckets(&hub, self.buckets, config, &identity, seed)?;
        let (disk, lock) = data.into_parts();
        let directory = (started.directory, disk);
        let (events, timeout) = (self.events, config.shutdown_timeout);
        let mut process = Process::start(Arc::clone(&hub), directory, journal, events, timeout)?;
        process.set_retirement(Retirement::of(config, identity.node_id.0, &self.sockets));
        let all = ports::register_services(&hub, config, program, metrics, identity.node_id, seed);
        let (early, late) = all.into_iter().partition(|it| it.is_early);
        start_monitors(Arc::clone(&hub), config)?;
        let mut bound = ports::open(&hub, early, &identity)?;
        let (fetcher, has_joined) = if config.cluster.is_some() {
            let quorum = (started.quorum, started.messages);
            let sockets = (self.sockets.quorum, self.sockets.listeners.as_slice());
            let fetcher = cluster::start(&hub, config, quorum, started.peers, sockets)?;
            (Some(fetcher), process.join_cluster())
        } else {
            hub.start_quorum(started.quorum, started.messages);
            (None, process.register(REGISTRATION_TIMEOUT).map(|()| true)?)
        };
        if !has_joined || !logins::settle(&hub, config, program, &mut process) {
            process.run()?;
            drop(lock);
            return Ok(None);
        }
        InodeWatch::new(config.data_dir.clone()).look(&hub);
        expiry_time::keep(&hub, config)?;
        // No client meets the stores of the start where live settings name others.
        renewal::renew(&hub.tls);
        listeners::open(config, self.sockets.listeners.iter().map(|it| &it.1))?;
        let identity = Arc::new(joined(identity, &hub, config)?);
        bound.extend(ports::open(&hub, late, &identity)?);
        let parts = LoopParts {
            listeners: self.sockets.listeners,
            logins: self.logins.clone(),
            fetcher,
            connections: open_files.connections,
            seed,
        };
        process.set_loops(start_loops(&hub, config, &identity, parts, &counters)?);
        logins::refresh_keys(&hub, config, &self.logins)?;
        warn_of_unclaimed(&hub);
        overruled::warn(&hub, config);
        Ok(Some(Running {
            process,
            identity,
            bound,
            _lock: lock,
        }))
    }
}

/// `seed` comes from the operating system.
fn start_buckets(
    hub: &Arc<Hub>,
    (bucket, staging): (Option<Bucket>, Option<StagingBucket>),
    config: &ServerConfig,
    identity: &Identity,
    seed: u64,
) -> Result<(), Failure> {
    if let Some(bucket) = bucket {
        let (cluster_id, data_dir) = (identity.cluster_id.clone(), config.data_dir.clone());
        spawn("remote", bucket.attach(hub, seed, cluster_id, data_dir))?;
    }
    if let Some(staging) = staging {
        spawn("staging", staging.attach(hub, seed))?;
    }
    Ok(())
}

fn start_monitors(hub: Arc<Hub>, config: &ServerConfig) -> Result<(), Failure> {
    let counter = StateCounter::new(Arc::clone(&hub), config.limits.state_bytes);
    let (looks, activity) = std::sync::mpsc::sync_channel(1);
    let inodes = InodeWatch::new(config.data_dir.clone());
    let load = crate::load::LoadWatch::new(config.data_dir.clone());
    spawn("memory", move || counter.run(&activity, inodes, load))?;
    spawn("freeze", move || health::detect_freezes(&hub, &looks)).map(drop)
}

fn start(config: &ServerConfig, data: &DataDirectory, identity: Identity, shards: u16) -> Start {
    Start {
        meta: data.meta.clone(),
        identity,
        settings: config.static_broker.clone(),
        incarnation: data.incarnation,
        shard_count: shards,
        memory_bytes: config.limits.memory_bytes,
        limits: StoreLimits {
            journaled_batch_bytes: journaled_batch_bytes(data.meta.journal_file_bytes),
            ..StoreLimits::default()
        },
        max_request_bytes: config.limits.max_request_bytes,
        snapshots: None,
        producer_ids_jump_at: chronik_model::Level::OLDEST,
        cluster: config
            .cluster
            .as_ref()
            .map(|it| it.start(&config.listeners, config.cluster_id.is_some())),
    }
}

/// All that a start writes before the journal takes over. It may use the spare space.
fn recover(
    config: &ServerConfig,
    data: &mut DataDirectory,
    start: Start,
    clock: Clock,
) -> Result<(Started, JournalFiles, Spare), Failure> {
    let mut spare = data.release_spare(&config.data_dir);
    let recovered = data.start(start, clock.now()).and_then(|started| {
        // A segment that stays open here would keep its space when it is removed.
        data.close_files()?;
        let files = open_journal(config, data, started.journal_start.file)?;
        Ok((started, files))
    });
    spare.take_back();
    let (mut started, files) =
        recovered.map_err(|it| obstacles::name_inodes(it, &config.data_dir))?;
    expiry_time::resume(&config.data_dir, &mut started.shards, clock.mono());
    Ok((started, files, spare))
}

fn start_tls(hub: &Arc<Hub>, stores: Loaded) -> Result<(), Failure> {
    hub.tls.set(stores);
    let unwatched = |error| {
        Failure::new(
            Failure::RUNTIME,
            format!("certificates can not be watched: {error}"),
        )
    };
    if let Some(renewal) = Renewal::new(&hub.tls).map_err(unwatched)? {
        spawn("renewal", move || renewal.run())?;
    }
    Ok(())
}

fn open_journal(
    config: &ServerConfig,
    data: &DataDirectory,
    first_file: usize,
) -> Result<JournalFiles, Failure> {
    let (count, bytes) = (data.meta.journal_files, data.meta.journal_file_bytes);
    let files = JournalFiles::open(&config.data_dir, count, bytes, first_file);
    let files = files.map_err(|error| obstacles::of_disk(&disk_error(RING_DIRECTORY, &error)))?;
    match files.filesystem() {
        FilesystemKind::Direct => {}
        FilesystemKind::Buffered(reason) => {
            log!(INFO, %reason, "journal writes are buffered and synced");
        }
        FilesystemKind::NotDurable(_) if config.is_ephemeral => {}
        FilesystemKind::NotDurable(reason) => {
            log!(WARN, %reason, "this data directory does not survive a power cut");
        }
    }
    Ok(files)
}

/// Logs that no topic claims are kept, not served; people are told.
fn warn_of_unclaimed(hub: &Hub) {
    for index in 0..hub.shard_count() {
        let lines = hub.shard(index).map(|shard| shard.quarantine_lines());
        for line in lines.unwrap_or_default() {
            log!(WARN, "{line}");
        }
    }
}

/// Largest batch that the journal gets. A larger one would keep all other partitions waiting, and waste the end of a file.
fn journaled_batch_bytes(journal_file_bytes: u64) -> usize {
    usize::try_from(journal_file_bytes / 4).unwrap_or(usize::MAX)
}

fn new_hub(
    clock: Clock,
    config: &ServerConfig,
    (shards, memory): (Vec<Shard>, Arc<Memory>),
    events: Sender<HubEvent>,
) -> Arc<Hub> {
    let sessions = FetchSessions::new(config.limits.state_bytes / SESSIONS_SHARE);
    let journal = JournalHandle::new(config.cluster.is_some());
    Arc::new(Hub::new(clock, shards, journal, memory, sessions, events))
}

fn start_pool(
    hub: &Arc<Hub>,
    config: &ServerConfig,
    open_segments: usize,
) -> std::io::Result<DiskPool> {
    let weak = Arc::downgrade(hub);
    let complete: pool::Complete = Box::new(move |shard, done| {
        if let Some(hub) = weak.upgrade() {
            hub.step_shard(shard, ShardInput::Disk(done));
        }
    });
    let size = PoolSize {
        threads: config.limits.disk_threads,
        cores: config.limits.cores,
    };
    DiskPool::start(size, config.data_dir.clone(), complete, open_segments)
}

fn identity(config: &ServerConfig, directory: &DataDirectory) -> Identity {
    let broker = BrokerConfig::resolve(&Layers::of_static(&config.static_broker));
    let endpoint = |listener: &Listener| Endpoint {
        listener: listener.name.clone(),
        host: listener.advertised.host.clone(),
        port: listener.advertised.port,
    };
    Identity {
        node_id: chronik_model::NodeId(directory.meta.node_id),
        cluster_id: config
            .first_cluster_id()
            .unwrap_or_else(|| directory.meta.cluster_id.clone()),
        listeners: config.listeners.iter().map(endpoint).collect(),
        rack: broker.rack,
        nodes: config.cluster.as_ref().map_or(1, |it| it.list.len().max(2)),
    }
}

/// Who the node is, now that it knows its cluster.
fn joined(mut identity: Identity, hub: &Hub, config: &ServerConfig) -> Result<Identity, Failure> {
    let view = hub.view().filter(|_| config.cluster.is_some());
    if let Some(cluster_id) = view.as_ref().and_then(|view| view.image.cluster_id()) {
        adopt_cluster_id(&config.data_dir, cluster_id)?;
        cluster_id.clone_into(&mut identity.cluster_id);
    }
    Ok(identity)
}

/// What event loops need beside the hub.
struct LoopParts {
    listeners: Vec<(usize, StdListener)>,
    logins: logins::Listeners,
    fetcher: Option<Fetcher>,
    /// Most connections of one loop that there are files for.
    connections: usize,
    /// Another number with every start.
    seed: u64,
}

fn start_loops(
    hub: &Arc<Hub>,
    server: &ServerConfig,
    identity: &Arc<Identity>,
    parts: LoopParts,
    counters: &[Arc<LoopCounters>],
) -> Result<Vec<JoinHandle<()>>, Failure> {
    let broken =
        |error: std::io::Error| Failure::new(Failure::RUNTIME, format!("event loop: {error}"));
    let view = hub
        .view()
        .ok_or_else(|| Failure::new(Failure::BUG, "no metadata was published"))?;
    let network = view.broker.network;
    let mut loops = Vec::new();
    for (index, own) in counters.iter().enumerate() {
        let poll = mio::Poll::new().map_err(broken)?;
        let handle = Arc::new(LoopHandle::new(EventLoop::waker(&poll).map_err(broken)?));
        let frontend = FrontendConfig {
            id: FrontendId(u16::try_from(index).unwrap_or(u16::MAX)),
            shard_count: u16::try_from(hub.shard_count()).unwrap_or(u16::MAX),
            identity: Arc::clone(identity),
            max_pipelined: MAX_PIPELINED,
            seed: parts.seed,
            loggers: logging::loggers(),
            memory: Arc::clone(&hub.memory),
            sessions: Arc::clone(&hub.sessions),
        };
        let config = LoopConfig {
            index,
            loop_count: counters.len(),
            broker_listener: server.broker_listener(),
            max_frame_bytes: u32::try_from(view.max_request_bytes()).unwrap_or(u32::MAX),
            max_connections: parts.connections.saturating_mul(counters.len()),
            room: server.limits.room,
            data_dir: server.data_dir.clone(),
            idle: network
                .connections_max_idle_ms
                .and_then(|ms| u64::try_from(ms).ok())
                .map(Duration::from_millis),
        };
        let mut frontend = Frontend::new(frontend, Arc::clone(&view))
            .with_logins(parts.logins.clone(), crate::logins::seed());
        frontend.share_ledger(hub.connections.quotas());
        frontend.share_clients(Arc::clone(&hub.clients) as _);
        loops.push(EventLoop::new(
            config,
            poll,
            handle,
            Arc::clone(hub),
            frontend,
            Arc::clone(own),
        ));
    }
    hub.set_loops(loops.iter().map(EventLoop::handle).collect());
    let listeners = parts.listeners;
    let listeners = listeners
        .into_iter()
        .map(|(index, socket)| (index, mio::net::TcpListener::from_std(socket)))
        .collect();
    if let Some(first) = loops.first_mut() {
        first.listen(listeners).map_err(broken)?;
        if let Some(fetcher) = parts.fetcher {
            first.fetch_with(fetcher).map_err(broken)?;
        }
    }
    let run = |event_loop: EventLoop| {
        let hub = Arc::clone(hub);
        spawn("loop", move || {
            event_loop.run();
            hub.event(HubEvent::LoopEnded);
        })
    };
    loops.into_iter().map(run).collect()
}
