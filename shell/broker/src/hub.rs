//! Where the machines meet: any thread may step a shard under its lock, and what comes out is carried
//! to where it belongs.
//!
//! A shard's lock is held for one step, or for the requests of one read, and is hardly ever contended;
//! `docs/internals/decisions.md` says why requests are not handed to an owning thread.
//! Locks nest in one order only: the journal's, the controller's, then one shard's. Only a single server has its
//! controller here; in a cluster the control thread owns it.
//!
//! Invariants:
//! - A thread that steps a shard takes none of these locks (`hub/lock_order.rs`).
//! - A shard's [`Wishes`] are written under its lock, so they are never older than its last step.
//! - The metadata of a published view is never older than that of the view before.
//! - Loops, links and disk pool are set once, at the start.

mod lock_order;
mod quorum;
mod shards;
mod wishes;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use chronik_disk::pool::DiskPool;
use chronik_http::Service;
use chronik_memory::{Host, Memory, Waiter};
use chronik_metrics::ClusterCounters;
use chronik_model::usage::StateUsage;
use chronik_node::{
    Client, ClusterView, DirectoryInput, FetchSessions, FrontendId, FrontendInput, Message, Order,
    Quorum, QuorumInput, RemoteInput, Shard, ShardOutputs, ShardReply, StagingInput,
};
use chronik_ports::tls::TlsStore;
use chronik_runtime::clock::Clock;
use chronik_runtime::log;
use chronik_runtime::repeats::RepeatLimit;
use chronik_runtime::sync::{lock, try_lock};
use chronik_status::{RaftReport, Stillness};
use chronik_storage::journal::JournalStart;

use crate::connection_limits::{Accepted, OpenConnections};
use crate::inbox::Inbox;
use crate::journal::JournalHandle;
use crate::links::{Callers, LinkThreads};
use crate::logins::LoginHandle;
use crate::remote::RemoteHandle;
use crate::services::Services;
use crate::staging::StagingHandle;
pub(crate) use lock_order::assert_no_shard_is_held;
pub(crate) use shards::OwnWrites;

/// The same trouble of connections is logged once in this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// What other threads hand to an event loop.
#[derive(Debug)]
pub(crate) enum LoopMessage {
    /// For its frontend.
    Frontend(FrontendInput),
    /// A connection that another loop accepted.
    Accepted(Accepted),
    /// A connection of a service for one of its callers.
    Inside(mio::net::TcpStream, Client),
    /// The host of a tunnel has been looked up.
    Found(String, std::io::Result<Vec<std::net::IpAddr>>),
    /// The memory budget wakes this shard, whose home the loop is.
    WakeShard(usize),
    /// The loop is to take a turn, and to look whether a commit is due.
    Commit,
    /// Somebody waits for memory: close what holds some and does not move.
    CloseStalled,
    /// Metadata was published.
    NewView,
    /// Levels of the log have changed.
    NewLevels,
    /// Read no more requests.
    Drain,
    /// Close everything and end.
    Stop,
}

/// The side of an event loop that other threads see.
pub(crate) type LoopHandle = Inbox<LoopMessage>;

/// What a shard wanted when it was last stepped, for those who only want to know that and need no lock for it.
#[derive(Debug)]
struct Wishes {
    /// When it wants a tick, for the loop that is its home; `u64::MAX` for never.
    deadline: AtomicU64,
    /// It has something for the journal.
    commit: AtomicBool,
    /// It has something to do once the requests of a turn are all in.
    end_turn: AtomicBool,
    /// It leads partitions that have followers.
    followers: AtomicBool,
}

/// What all threads of a broker share: the shards, the view, and the handles of the threads.
pub(crate) struct Hub {
    pub(crate) clock: Clock,
    pub(crate) journal: JournalHandle,
    shards: Vec<Mutex<Shard>>,
    wishes: Vec<Wishes>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) sessions: Arc<FetchSessions>,
    /// For how long each of [`Memory::waits`] has stood still. The freeze detector looks.
    pub(crate) memory_waits: Mutex<[Stillness; 3]>,
    /// What clients keep in memory, as of the last count. No other lock is taken under it.
    pub(crate) state: Mutex<StateUsage>,
    /// Set on a node of a cluster that has an authorizer.
    pub(crate) callers: OnceLock<Callers>,
    pub(crate) connections: Arc<OpenConnections>,
    /// The metrics that clients have pushed.
    pub(crate) clients: Arc<crate::clients::Clients>,
    pub(crate) cluster: ClusterCounters,
    /// What the control thread saw in its last turn.
    pub(crate) raft: Mutex<Option<RaftReport>>,
    pub(crate) services: Services,
    pub(crate) tls: Arc<TlsStore>,
    pub(crate) logins: LoginHandle,
    /// The machine of tiered storage; a node without a bucket has none.
    pub(crate) remote: OnceLock<Arc<RemoteHandle>>,
    /// The machine of staging; a node without a bucket for that has none.
    pub(crate) staging: OnceLock<Arc<StagingHandle>>,
    quorum: Mutex<Option<Quorum>>,
    /// For the controller. Whoever steps it takes what others bring meanwhile.
    for_quorum: Mutex<VecDeque<QuorumInput>>,
    /// Deadline of the controller, for who ticks it; `u64::MAX` for none.
    quorum_deadline: AtomicU64,
    loops: OnceLock<Vec<Arc<LoopHandle>>>,
    /// Connections to other nodes; a single server has none, and its first loop ticks the controller.
    links: OnceLock<LinkThreads>,
    pool: OnceLock<DiskPool>,
    view: Mutex<Option<Arc<ClusterView>>>,
    /// How many views there were. A loop compares this before each read, which is cheaper than the lock of `view`.
    views: AtomicU64,
    /// The largest request in bytes that any of them allowed.
    largest_request: AtomicU64,
    /// The controller has accepted this process, so clients may come.
    registered: AtomicBool,
    /// What to tell the operator, once this node was removed from its cluster and stays up.
    pub(crate) removal: OnceLock<String>,
    /// Of the connections of all event loops. No other lock is taken under it.
    troubles: Mutex<RepeatLimit<String>>,
    events: Sender<HubEvent>,
}

/// What the main thread hears of. The queue has no limit of its own, as that thread sends into it as well; what can be
/// under way at a time limits it.
#[derive(Debug)]
pub(crate) enum HubEvent {
    /// For the machine of the data directory, which that thread steps.
    Directory(DirectoryInput),
    /// Something that only that thread can do.
    Order(Order),
    /// Somebody asked for a stop.
    Stop,
    /// An event loop has ended.
    LoopEnded,
    /// The control thread has closed its links in a stop. Those of the shards have ended with the event loops.
    LinksEnded,
    /// The journal has ended: where the next life begins to write, unless a write has failed.
    JournalEnded(Option<JournalStart>),
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hub")
            .field("shards", &self.shards.len())
            .finish_non_exhaustive()
    }
}

impl Hub {
    pub(crate) fn new(
        clock: Clock,
        shards: Vec<Shard>,
        journal: JournalHandle,
        memory: Arc<Memory>,
        sessions: FetchSessions,
        events: Sender<HubEvent>,
    ) -> Self {
        let never = || AtomicU64::new(u64::MAX);
        let no_wishes = || Wishes {
            deadline: never(),
            // Recovery may have left something.
            commit: AtomicBool::new(true),
            end_turn: AtomicBool::new(false),
            followers: AtomicBool::new(false),
        };
        Self {
            clock,
            journal,
            wishes: shards.iter().map(|_| no_wishes()).collect(),
            shards: shards.into_iter().map(Mutex::new).collect(),
            memory,
            sessions: Arc::new(sessions),
            memory_waits: Mutex::default(),
            state: Mutex::default(),
            callers: OnceLock::new(),
            connections: Arc::default(),
            clients: Arc::default(),
            cluster: ClusterCounters::default(),
            raft: Mutex::default(),
            services: Services::default(),
            tls: Arc::default(),
            logins: LoginHandle::default(),
            remote: OnceLock::new(),
            staging: OnceLock::new(),
            quorum: Mutex::new(None),
            for_quorum: Mutex::default(),
            quorum_deadline: never(),
            loops: OnceLock::new(),
            links: OnceLock::new(),
            pool: OnceLock::new(),
            view: Mutex::new(None),
            views: AtomicU64::new(0),
            largest_request: AtomicU64::new(0),
            registered: AtomicBool::new(false),
            removal: OnceLock::new(),
            troubles: Mutex::new(RepeatLimit::new(REPEAT_INTERVAL)),
            events,
        }
    }

    pub(crate) fn set_pool(&self, pool: DiskPool) {
        assert!(self.pool.set(pool).is_ok(), "a second disk pool");
    }

    /// See [`DiskPool::release_reserved_space`].
    pub(crate) fn release_reserved_space(&self) {
        self.pool.get().inspect(|it| it.release_reserved_space());
    }

    pub(crate) fn set_loops(&self, loops: Vec<Arc<LoopHandle>>) {
        assert!(self.loops.set(loops.clone()).is_ok(), "loops start twice");
        self.journal.set_loops(loops.clone());
        let shards = self.shards.len();
        self.memory.set_host(Box::new(MemoryHost { loops, shards }));
    }

    pub(crate) fn loops(&self) -> &[Arc<LoopHandle>] {
        self.loops.get().map_or(&[], Vec::as_slice)
    }

    /// The replicas of this node, as they were last counted.
    pub(crate) fn replica_count(&self) -> u64 {
        let kind = chronik_model::usage::StateKind::Partitions;
        lock(&self.state).of(kind).count as u64
    }

    /// Gives every event loop work. Otherwise one that never returns from its wait for sockets would look idle.
    pub(crate) fn probe_loops(&self) {
        for handle in self.loops() {
            handle.liveness.call();
            handle.wake();
        }
    }

    pub(crate) fn set_links(&self, links: LinkThreads) {
        assert!(self.links.set(links).is_ok(), "links start twice");
    }

    /// The threads that talk to other nodes, if there are any.
    pub(crate) fn links(&self) -> Option<&LinkThreads> {
        self.links.get()
    }

    pub(crate) const fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Numbers of all shards.
    pub(crate) fn shard_numbers(&self) -> std::ops::Range<u16> {
        0..u16::try_from(self.shards.len()).unwrap_or(u16::MAX)
    }

    pub(crate) fn shard(&self, index: usize) -> Option<MutexGuard<'_, Shard>> {
        assert_no_shard_is_held("a shard");
        self.shards.get(index).map(lock)
    }

    pub(crate) fn shard_if_free(&self, index: usize) -> Option<MutexGuard<'_, Shard>> {
        self.shards.get(index).and_then(try_lock)
    }

    pub(crate) fn view(&self) -> Option<Arc<ClusterView>> {
        lock(&self.view).clone()
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.registered.load(Ordering::Acquire)
    }

    /// Clients may come.
    pub(crate) fn set_registered(&self) {
        self.registered.store(true, Ordering::Release);
    }

    /// Whether a line about this kind of trouble of a connection is due, with the number of those that were held back.
    pub(crate) fn admit_trouble(&self, kind: String) -> Option<u64> {
        lock(&self.troubles).admit(kind, Instant::now())
    }

    pub(crate) fn tell_directory(&self, input: DirectoryInput) {
        self.event(HubEvent::Directory(input));
    }

    pub(crate) fn event(&self, event: HubEvent) {
        // The receiver is gone only when the process is ending.
        drop(self.events.send(event));
    }

    /// Does what a step wants beside its replies and its disk operations.
    fn pass_on(&self, outputs: ShardOutputs) {
        for line in outputs.warnings {
            log!(WARN, "{line}");
        }
        for line in outputs.notes {
            log!(DEBUG, "{line}");
        }
        self.carry(outputs.messages);
    }

    /// Carries messages to where they belong. Shards act on them before this returns.
    pub(crate) fn carry(&self, messages: impl IntoIterator<Item = Message>) {
        for message in messages {
            match message {
                Message::Shard(shard, input) => self.step_shard(usize::from(shard.0), input),
                Message::Frontend(frontend, input) => self.to_frontend(frontend, input),
                Message::Suspect(node_id) => {
                    for handle in self.loops() {
                        handle.send([LoopMessage::Frontend(FrontendInput::Suspect(node_id))]);
                    }
                }
                Message::Status(from, note) => {
                    self.services.all().for_each(|it| it.hear(from, &note))
                }
                Message::Published(view) => self.publish(&view),
                Message::Quorum(input) => self.step_quorum(input),
                Message::Directory(input) => self.tell_directory(input),
                Message::Peers(input) => {
                    if let Some(links) = self.links() {
                        links.send(input);
                    }
                }
                Message::Tier(news) => self.to_remote(|| RemoteInput::News(news)),
                Message::Remote(input) => self.to_remote(|| *input),
                Message::Staging(input) => self.to_staging(|| *input),
                Message::Process(order) => self.event(HubEvent::Order(order)),
            }
        }
    }

    /// Hands replies to their loops, each of which is woken at most once.
    pub(crate) fn deliver(&self, replies: &mut Vec<ShardReply>) {
        let mut frontends = replies.iter().map(|it| it.ticket().frontend);
        let Some(first) = frontends.next() else {
            return;
        };
        // A small commit mostly answers one loop, and needs no sorting.
        if frontends.all(|it| it == first) {
            return self.to_frontend(first, FrontendInput::Shard(replies.split_off(0)));
        }
        for (frontend, replies) in ShardReply::by_frontend(replies) {
            self.to_frontend(frontend, FrontendInput::Shard(replies));
        }
    }

    /// Tells every loop that there is new metadata. A loop that reads a request first looks itself, by
    /// [`Hub::views`]: the client may know from another loop what has changed.
    fn publish(&self, view: &Arc<ClusterView>) {
        self.memory.set_limit(view.broker.memory_bytes);
        let most = view.broker.network.socket_request_max_bytes as u64;
        self.largest_request.fetch_max(most, Ordering::Relaxed);
        self.tls.on_view(view);
        self.to_staging(|| StagingInput::View(Arc::clone(view)));
        let older = lock(&self.view).replace(Arc::clone(view));
        assert!(
            (older.as_ref()).is_none_or(|it| it.image.offset() <= view.image.offset()),
            "the metadata goes back"
        );
        // While a node catches up, its views have settings that are long gone.
        if view.is_current {
            for caution in view.cautions_since(older.as_deref().filter(|it| it.is_current)) {
                log!(WARN, "{caution}");
            }
        }
        // After the view: a loop that sees the new count must find the new view.
        self.views.fetch_add(1, Ordering::Release);
        self.services.all().for_each(Service::on_view);
        self.to_remote(|| RemoteInput::View(Arc::clone(view)));
        for handle in self.loops() {
            handle.send([LoopMessage::NewView]);
        }
    }

    /// The largest `socket.request.max.bytes` since the start: a leader may have a batch of that size.
    pub(crate) fn largest_request(&self) -> u32 {
        u32::try_from(self.largest_request.load(Ordering::Relaxed)).unwrap_or(u32::MAX)
    }

    /// How many views were published: [`Hub::view`] is at least as new as the last of them.
    pub(crate) fn views(&self) -> u64 {
        self.views.load(Ordering::Acquire)
    }

    fn to_remote(&self, input: impl FnOnce() -> RemoteInput) {
        if let Some(remote) = self.remote.get() {
            remote.send(input());
        }
    }

    pub(crate) fn to_staging(&self, input: impl FnOnce() -> StagingInput) {
        if let Some(staging) = self.staging.get() {
            staging.send(input());
        }
    }

    pub(crate) fn to_frontend(&self, frontend: FrontendId, message: FrontendInput) {
        if let Some(handle) = self.loops().get(usize::from(frontend.0)) {
            handle.send([LoopMessage::Frontend(message)]);
        }
    }
}

/// Takes the news of the memory budget to the loops. It steps nothing itself: the caller may hold a shard's lock.
#[derive(Debug)]
struct MemoryHost {
    loops: Vec<Arc<LoopHandle>>,
    shards: usize,
}

impl MemoryHost {
    fn send(&self, index: usize, message: LoopMessage) {
        self.loops[index % self.loops.len()].send([message]);
    }
}

impl Host for MemoryHost {
    fn wake(&self, waiter: Waiter) {
        match waiter {
            Waiter::Frontend(index) => {
                self.send(index.into(), LoopMessage::Frontend(FrontendInput::Memory));
            }
            Waiter::Shard(index) => self.send(index.into(), LoopMessage::WakeShard(index.into())),
        }
    }

    fn reclaim(&self) {
        (0..self.shards).for_each(|index| self.send(index, LoopMessage::WakeShard(index)));
        (0..self.loops.len()).for_each(|index| self.send(index, LoopMessage::CloseStalled));
    }
}
