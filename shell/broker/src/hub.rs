//! Where the machines meet: any thread may step a shard under its lock, and what comes out is carried
//! to where it belongs.
//!
//! A shard's lock is held for one step, or for the requests of one read, and is hardly ever contended;
//! `docs/decisions.md` says why requests are not handed to an owning thread.
//! Locks nest in one order only: the journal's, the controller's, then one shard's. Only a single server has its
//! controller here; in a cluster the control thread owns it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, TryLockError};

use chronik_model::{Mono, Now};
use chronik_node::{
    Client, ClusterView, ConnectionId, DirectoryInput, FrontendId, FrontendInput, Message, Order,
    Quorum, QuorumInput, Shard, ShardInput, ShardOutputs, ShardReply,
};
use chronik_storage::journal::frame::CommittedFrame;
use chronik_storage::journal::{JournalStart, SealedFrame};
use chronik_storage::request::{DiskDone, DiskOp, DiskRequest};

use crate::clock::Clock;
use crate::connection_limits::{OpenConnections, Pass};
use crate::disk::pool::DiskPool;
use crate::inbox::Inbox;
use crate::journal::JournalHandle;
use crate::links::{LinkThreads, LinksHandle, LinksMessage};
use crate::logins::LoginHandle;
use crate::memory::{ColdReads, Doors, Lease, Memory, ShardBytes};
use crate::metrics::ClusterCounters;
use crate::search::index::IndexHandle;
use crate::status::StatusHandle;
use crate::tls::TlsStore;

/// What other threads hand to an event loop.
#[derive(Debug)]
pub(crate) enum LoopMessage {
    /// For its frontend.
    Frontend(FrontendInput),
    /// A connection that another loop accepted.
    Accepted(mio::net::TcpStream, Client, Pass),
    /// A connection of the search port or the console for one of its callers.
    Inside(mio::net::TcpStream, Client),
    /// The host of a tunnel has been looked up.
    Found(String, std::io::Result<Vec<std::net::IpAddr>>),
    /// A large request may be read now.
    Granted(ConnectionId, Lease),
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

/// See the module.
pub(crate) struct Hub {
    pub(crate) clock: Clock,
    pub(crate) journal: JournalHandle,
    shards: Vec<Mutex<Shard>>,
    /// What each shard wants.
    wishes: Vec<Wishes>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) connections: Arc<OpenConnections>,
    pub(crate) cluster: ClusterCounters,
    pub(crate) status: StatusHandle,
    pub(crate) search: IndexHandle,
    pub(crate) tls: TlsStore,
    pub(crate) logins: LoginHandle,
    cold_reads: ColdReads,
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
    /// How many views there were.
    views: AtomicU64,
    /// The largest request in bytes that any of them allowed.
    largest_request: AtomicU64,
    registered: AtomicBool,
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
    /// A thread has closed its links in a stop.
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

/// Locks unless somebody else has.
fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(guard)) => Some(guard.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// Locks without regard to poisoning: a panic ends the process (see the panic hook of `main`).
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Hub {
    pub(crate) fn new(
        clock: Clock,
        shards: Vec<Shard>,
        journal: JournalHandle,
        memory: Arc<Memory>,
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
            shards: shards
                .into_iter()
                .map(|mut shard| {
                    shard.account_with(memory.batch_keeper());
                    Mutex::new(shard)
                })
                .collect(),
            memory,
            connections: Arc::default(),
            cluster: ClusterCounters::default(),
            status: StatusHandle::default(),
            search: IndexHandle::default(),
            tls: TlsStore::default(),
            logins: LoginHandle::default(),
            cold_reads: ColdReads::default(),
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
            events,
        }
    }

    pub(crate) fn set_pool(&self, pool: DiskPool) {
        drop(self.pool.set(pool));
    }

    pub(crate) fn set_loops(&self, loops: Vec<Arc<LoopHandle>>) {
        let fetchers = self.links().map(|links| links.fetchers.clone());
        self.memory.set_doors(Box::new(LoopDoors {
            loops: loops.clone(),
            fetchers: fetchers.unwrap_or_default(),
        }));
        drop(self.loops.set(loops));
        // A fetcher may have waited for memory before there were doors.
        for fetcher in self.links().iter().flat_map(|links| &links.fetchers) {
            fetcher.inbox.wake();
        }
    }

    pub(crate) fn loops(&self) -> &[Arc<LoopHandle>] {
        self.loops.get().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn set_links(&self, links: LinkThreads) {
        drop(self.links.set(links));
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

    pub(crate) fn tell_directory(&self, input: DirectoryInput) {
        self.event(HubEvent::Directory(input));
    }

    pub(crate) fn event(&self, event: HubEvent) {
        // The receiver is gone only when the process is ending.
        drop(self.events.send(event));
    }

    /// When the shards of a home loop want a tick, or the controller of a single server does.
    pub(crate) fn deadline(&self, home: usize, loop_count: usize) -> Option<Mono> {
        let homes = self.wishes.iter().skip(home).step_by(loop_count.max(1));
        let homes = homes.filter_map(|wishes| known_deadline(&wishes.deadline));
        let quorum = self.quorum_deadline();
        let quorum = quorum.filter(|_| home == 0);
        homes.chain(quorum).min()
    }

    /// When the controller wants a tick.
    fn quorum_deadline(&self) -> Option<Mono> {
        known_deadline(&self.quorum_deadline)
    }

    /// Steps the controller if its deadline has passed.
    fn tick_quorum(&self, now: Now) {
        if self.quorum_deadline().is_some_and(|due| due <= now.mono) {
            self.step_quorum(QuorumInput::Tick);
        }
    }

    /// Steps the shards of a home loop whose deadline has passed.
    pub(crate) fn tick(&self, now: Now, home: usize, loop_count: usize) {
        if home == 0 {
            self.tick_quorum(now);
        }
        for index in (home..self.shards.len()).step_by(loop_count.max(1)) {
            let due = self
                .wishes
                .get(index)
                .is_some_and(|wishes| wishes.deadline.load(Ordering::Relaxed) <= now.mono.0);
            if due && self.take_turn(index, ShardInput::Tick) {
                self.journal.mark();
            }
        }
    }

    /// A whole turn of a shard that no frontend has begun. Returns whether the caller has to see to a commit.
    pub(crate) fn take_turn(&self, index: usize, input: ShardInput) -> bool {
        self.step_shard(index, input);
        if self.wants_end_turn(index) {
            self.step_shard(index, ShardInput::EndTurn);
        }
        self.wants_commit(index)
    }

    /// Steps a shard and hands every reply to the loop it belongs to.
    pub(crate) fn step_shard(&self, index: usize, input: ShardInput) {
        let mut replies = Vec::new();
        self.step_shard_locally(self.clock.now(), index, input, &mut replies);
        self.deliver(&mut replies);
    }

    /// Steps a shard and adds the replies to those given: the caller may take its own without a
    /// detour.
    pub(crate) fn step_shard_locally(
        &self,
        now: Now,
        index: usize,
        input: ShardInput,
        replies: &mut Vec<ShardReply>,
    ) {
        let immediate = self.step_once(now, index, input, replies);
        self.execute(index, immediate, replies);
    }

    /// Does what needs no queue, and whatever follows from it.
    fn execute(&self, index: usize, mut immediate: Vec<Immediate>, replies: &mut Vec<ShardReply>) {
        while !immediate.is_empty() {
            let mut follow = Vec::new();
            for operation in immediate {
                if let Some(done) = self.execute_now(index, operation) {
                    // The disk took its time.
                    let (now, input) = (self.clock.now(), ShardInput::Disk(done));
                    follow.extend(self.step_once(now, index, input, replies));
                }
            }
            immediate = follow;
        }
    }

    fn execute_now(&self, index: usize, operation: Immediate) -> Option<DiskDone> {
        match operation {
            Immediate::Done(done) => Some(done),
            Immediate::Urgent(request) => self.pool.get()?.execute_inline(index, request),
        }
    }

    /// Tells a shard that a frame of its is durable, adds the replies to those given, and returns what the shard has
    /// for the journal next: its lock, which others want as well, is taken once for both.
    pub(crate) fn committed(
        &self,
        now: Now,
        index: usize,
        frame: CommittedFrame,
        replies: &mut Vec<ShardReply>,
    ) -> Vec<SealedFrame> {
        let mut next = Vec::new();
        let input = ShardInput::Committed(frame);
        let seal = |shard: &mut Shard| next = shard.seal();
        let immediate = self.step_and(now, index, input, replies, seal);
        self.execute(index, immediate, replies);
        next
    }

    fn step_once(
        &self,
        now: Now,
        index: usize,
        input: ShardInput,
        replies: &mut Vec<ShardReply>,
    ) -> Vec<Immediate> {
        self.step_and(now, index, input, replies, |_shard| ())
    }

    /// Steps a shard under its lock, then does something else there, and passes on what the shard wants. Disk
    /// operations are queued before the lock is released, so that those of one log stay in order; what needs no queue is
    /// returned.
    fn step_and(
        &self,
        now: Now,
        index: usize,
        input: ShardInput,
        replies: &mut Vec<ShardReply>,
        then: impl FnOnce(&mut Shard),
    ) -> Vec<Immediate> {
        let Some(mut shard) = self.shard(index) else {
            return Vec::new();
        };
        // Whoever asks or ends a turn looks at `wants_commit` when the turn ends.
        let is_of_a_turn = matches!(
            input,
            ShardInput::Requests(_) | ShardInput::Fetched { .. } | ShardInput::EndTurn
        );
        let mut outputs = ShardOutputs {
            replies: std::mem::take(replies),
            ..ShardOutputs::default()
        };
        shard.set_tail_bytes(self.memory.tail_bytes());
        shard.step(now, input, &mut outputs);
        let immediate = self.submit(index, std::mem::take(&mut outputs.disk));
        self.memory.note_shard(index, shard_bytes(&shard));
        then(&mut shard);
        // Before anybody else steps the shard: older wishes must not take the place of newer ones.
        let wants_commit = self.note_wishes(index, &shard);
        if !outputs.messages.is_empty() && self.links().is_some() {
            // Nor must older reports. The control thread only gets them queued, so no lock nests here.
            let is_for_quorum = |message: &mut Message| matches!(message, Message::Quorum(_));
            self.carry(outputs.messages.extract_if(.., is_for_quorum));
        }
        drop(shard);
        self.search.note_step();
        *replies = std::mem::take(&mut outputs.replies);
        if outputs.are_more_than_replies() {
            self.pass_on(outputs);
        }
        self.memory.settle();
        if wants_commit && !is_of_a_turn {
            self.journal.mark();
        }
        immediate
    }

    /// Does what a step wants beside its replies and its disk operations.
    fn pass_on(&self, outputs: ShardOutputs) {
        for line in outputs.warnings {
            tracing::warn!("{line}");
        }
        for line in outputs.notes {
            tracing::debug!("{line}");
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
                Message::Status(from, note) => self.status.hear(from, &note),
                Message::Published(view) => self.publish(&view),
                Message::Quorum(input) => self.step_quorum(input),
                Message::Directory(input) => self.tell_directory(input),
                Message::Peers(input) => {
                    if let Some(links) = self.links() {
                        links.send(input);
                    }
                }
                Message::Process(order) => self.event(HubEvent::Order(order)),
            }
        }
    }

    /// Queues operations, but for those that need no queue.
    fn submit(&self, index: usize, requests: Vec<DiskRequest>) -> Vec<Immediate> {
        let mut immediate = Vec::new();
        let Some(pool) = self.pool.get().filter(|_| !requests.is_empty()) else {
            return immediate;
        };
        let mut queued = Vec::with_capacity(requests.len());
        let written_bytes = written_bytes(&requests);
        self.journal.segments_grow(written_bytes);
        self.search.note_writes(written_bytes);
        for request in requests {
            if matches!(request.op, DiskOp::Write { urgent: true, .. }) {
                immediate.push(Immediate::Urgent(request));
            } else if let Some(done) = pool.pin(&request) {
                immediate.push(Immediate::Done(done));
            } else {
                queued.push(request);
            }
        }
        if !queued.is_empty() {
            self.cold_reads.begin(&self.memory, index, &queued);
            pool.submit(index, queued);
        }
        immediate
    }

    /// Takes what a shard has for the journal.
    pub(crate) fn seal(&self, index: usize) -> Vec<SealedFrame> {
        if !self.wants_commit(index) {
            return Vec::new();
        }
        let Some(mut shard) = self.shard(index) else {
            return Vec::new();
        };
        let sealed = shard.seal();
        self.note_wishes(index, &shard);
        sealed
    }

    /// Whether a shard has something for the journal.
    pub(crate) fn wants_commit(&self, index: usize) -> bool {
        let wishes = self.wishes.get(index);
        wishes.is_some_and(|wishes| wishes.commit.load(Ordering::Acquire))
    }

    /// Whether a shard wants to see its frames before they are written.
    pub(crate) fn has_followers(&self, index: usize) -> bool {
        let wishes = self.wishes.get(index);
        wishes.is_some_and(|wishes| wishes.followers.load(Ordering::Relaxed))
    }

    /// Whether followers may wait for the next commit's frames. An event loop does not make such a commit itself: it has
    /// to send the frames during the write.
    pub(crate) fn commit_has_followers(&self) -> bool {
        (0..self.shards.len()).any(|index| self.has_followers(index) && self.wants_commit(index))
    }

    /// Whether a shard has something to do at the end of a turn.
    pub(crate) fn wants_end_turn(&self, index: usize) -> bool {
        let wishes = self.wishes.get(index);
        wishes.is_some_and(|wishes| wishes.end_turn.load(Ordering::Acquire))
    }

    /// Notes what a shard wants, which is locked; returns whether it has something for the journal.
    fn note_wishes(&self, index: usize, shard: &Shard) -> bool {
        let wants_commit = shard.wants_commit();
        if let Some(wishes) = self.wishes.get(index) {
            wishes.commit.store(wants_commit, Ordering::Release);
            let wants_end_turn = shard.wants_end_turn();
            wishes.end_turn.store(wants_end_turn, Ordering::Release);
            wishes
                .followers
                .store(shard.has_followers(), Ordering::Relaxed);
            let deadline = shard.deadline().map_or(u64::MAX, |deadline| deadline.0);
            self.set_deadline(&wishes.deadline, index, deadline);
        }
        wants_commit
    }

    fn note_deadline_of(&self, quorum: &Quorum) {
        let deadline = quorum.deadline().map_or(u64::MAX, |deadline| deadline.0);
        self.set_deadline(&self.quorum_deadline, 0, deadline);
    }

    fn set_deadline(&self, known: &AtomicU64, index: usize, deadline: u64) {
        let loops = self.loops();
        if is_sooner(known, deadline) && !loops.is_empty() {
            // Its home loop may sleep for longer.
            loops
                .iter()
                .skip(index % loops.len())
                .take(1)
                .for_each(|home| home.wake());
        }
    }

    /// Hands replies to their loops, each of which is woken at most once.
    pub(crate) fn deliver(&self, replies: &mut Vec<ShardReply>) {
        for (frontend, replies) in ShardReply::by_frontend(replies) {
            self.to_frontend(frontend, FrontendInput::Shard(replies));
        }
    }

    /// A disk operation of a shard is done.
    pub(crate) fn disk_done(&self, shard: usize, mut done: DiskDone) {
        self.cold_reads.end(shard, &mut done);
        self.step_shard(shard, ShardInput::Disk(done));
    }

    /// Puts the controller of a single server in place and does what it wants first.
    pub(crate) fn start_quorum(&self, quorum: Quorum, messages: Vec<Message>) {
        let mut place = lock(&self.quorum);
        self.note_deadline_of(&quorum);
        self.cluster.stepped(self.clock.mono(), &quorum, &messages);
        *place = Some(quorum);
        self.carry(messages);
        drop(place);
        self.serve_quorum();
    }

    /// Tells the controller. That of a single server has acted when this returns, unless it is being stepped already: by
    /// another thread, or by this one further up.
    pub(crate) fn step_quorum(&self, input: QuorumInput) {
        if let Some(links) = self.links() {
            return links.control.inbox.send([LinksMessage::Quorum(input)]);
        }
        lock(&self.for_quorum).push_back(input);
        self.serve_quorum();
    }

    /// Steps the controller while something waits for it. Its lock is held until everything that it wants is done, so
    /// that entries reach the metadata log, and views the shards, in the order of the steps.
    fn serve_quorum(&self) {
        while !lock(&self.for_quorum).is_empty() {
            // Whoever has it looks again once it has let go.
            let Some(mut place) = try_lock(&self.quorum) else {
                return;
            };
            let Some(quorum) = place.as_mut() else {
                return;
            };
            let next = || lock(&self.for_quorum).pop_front();
            while let Some(input) = next() {
                let mut messages = Vec::new();
                let now = self.clock.now();
                quorum.step(now, input, &mut messages);
                self.cluster.stepped(now.mono, quorum, &messages);
                self.note_deadline_of(quorum);
                self.carry(messages);
            }
        }
    }

    /// Tells every loop that there is new metadata. A loop that reads a request first looks itself, by
    /// [`Hub::views`]: the client may know from another loop what has changed.
    fn publish(&self, view: &Arc<ClusterView>) {
        self.memory.set_limit(view.broker.memory_bytes);
        let most = view.broker.network.socket_request_max_bytes as u64;
        self.largest_request.fetch_max(most, Ordering::Relaxed);
        *lock(&self.view) = Some(Arc::clone(view));
        self.views.fetch_add(1, Ordering::Release);
        self.search.wake();
        self.tls.wake();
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

    pub(crate) fn to_frontend(&self, frontend: FrontendId, message: FrontendInput) {
        if let Some(handle) = self.loops().get(usize::from(frontend.0)) {
            handle.send([LoopMessage::Frontend(message)]);
        }
    }
}

fn known_deadline(known: &AtomicU64) -> Option<Mono> {
    let deadline = known.load(Ordering::Relaxed);
    (deadline != u64::MAX).then_some(Mono(deadline))
}

/// Notes a deadline, and says whether it is before the one that was known.
fn is_sooner(known: &AtomicU64, deadline: u64) -> bool {
    known.load(Ordering::Relaxed) != deadline && deadline < known.swap(deadline, Ordering::Relaxed)
}

/// A disk operation that needs no queue.
#[derive(Debug)]
enum Immediate {
    /// A write that an acknowledgement waits for.
    Urgent(DiskRequest),
    /// A read of what the page cache has.
    Done(DiskDone),
}

/// Loops and fetchers, as the memory budget sees them.
#[derive(Debug)]
struct LoopDoors {
    loops: Vec<Arc<LoopHandle>>,
    fetchers: Vec<Arc<LinksHandle>>,
}

impl Doors for LoopDoors {
    fn granted(&self, event_loop: usize, id: ConnectionId, lease: Lease) {
        if let Some(handle) = self.loops.get(event_loop) {
            handle.send([LoopMessage::Granted(id, lease)]);
        }
    }

    fn room(&self) {
        for fetcher in &self.fetchers {
            fetcher.inbox.wake();
        }
        for handle in &self.loops {
            handle.wake();
        }
    }
}

fn shard_bytes(shard: &Shard) -> ShardBytes {
    let store = shard.store();
    ShardBytes {
        open: store.open_bytes() as u64,
        resident: store.resident_bytes() as u64,
        unwritten: store.unwritten_bytes(),
        is_stuck: store.offline().is_some() || store.is_out_of_space(),
    }
}

/// What of the requests goes to segments.
fn written_bytes(requests: &[DiskRequest]) -> u64 {
    let written = requests.iter().filter_map(|request| {
        if let DiskOp::Write { buffers, .. } = &request.op {
            Some(buffers)
        } else {
            None
        }
    });
    written.flatten().map(|buffer| buffer.len() as u64).sum()
}
