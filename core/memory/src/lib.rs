//! The memory budget of a node (`chronik.memory.bytes`): one accountant, from which the requests, replies and caches of
//! all frontends and shards draw. State that outlives a request has a limit of its own, in `chronik_model::usage`.
//!
//! Whoever holds memory has a [`Reservation`] for it, which ends with the last user of the bytes. So a batch that a slow consumer
//! still waits for stays accounted after the tail has dropped it.
//!
//! The process itself, the cached indexes and the table of compaction have fixed parts. The rest is for data. Producers and
//! consumers have a share each, so that neither can starve the other, and the tail takes what both leave free:
//!
//! ```text
//! |<------------------------ data ------------------------>|
//! |<-- produce: 1/2 -->|<-- replies: 3/8 -->|<- slack 1/8 ->|
//! |  requests coming   |  cold reads, sent  |
//! |  in, not yet in    |  replies, batches  |
//! |  the segments      |  the tail dropped  |
//! |<------------ tail (at most 1/4), evicted first -------->|
//! ```
//!
//! Large requests and reads from disk wait for their share in a [`Line`]. The first request gets in alone however large it
//! is. Until it is handled, up to twice its size comes on top of the budget: the request, and the copy of its batches.
//!
//! The share of producers bounds their queue in bytes. [`Flow`] bounds it in time.
//!
//! **Invariants:**
//! - Nothing waits in a line while it holds memory of that line. So what is held comes back, or belongs to a connection that
//!   does not move, which is then closed.
//! - A follower's Fetch waits in no line.
//! - No part of the budget is divided by the number of shards.
//!
//! This is the only state that the machines of a node share. It is made of counters and the table of [`Loaded`] records, and
//! keeps no time of its own, so a host with one thread replays it like any machine.

mod cache;
mod flow;
mod line;
mod loaded;
mod reservation;
mod shard;

use std::sync::atomic::{AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};

use chronik_model::mutant;

pub use cache::Cache;
use flow::NodeFlow;
pub use flow::{Flow, InFlight};
use line::Lines;
pub use line::{Line, Place, Room};
pub use loaded::Loaded;
pub use reservation::{Kind, Reservation};
use shard::{ShardGauge, TailSize};
pub use shard::{ShardMemory, ShardUsage};

/// What the process needs whatever clients do: code, stacks and tables (25 MiB), and what the allocator keeps for later.
const PROCESS_BYTES: u64 = 52 << 20;
/// The cached indexes, and the table of compaction, each take up to one part in so many of the budget.
const TABLE_SHARE: u64 = 16;
/// A reply is not kept shorter than this while a third of its share is more. One batch comes whole in any case.
const MIN_REPLY_BYTES: u64 = 64 << 10;
/// A reply is never longer than this, whatever the client and `fetch.max.bytes` allow.
const MAX_REPLY_BYTES: u64 = 4 << 20;
/// The default of `message.max.bytes`, roughly. However little a Fetch asks for, it may get a batch of this size.
const BATCH_BYTES: u64 = 1 << 20;

/// A state machine that can wait for memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Waiter {
    /// The frontend with this index.
    Frontend(u16),
    /// The shard with this index.
    Shard(u16),
}

impl Waiter {
    /// Frontends that a node can have, and shards too.
    pub const MOST: u16 = 32;

    fn bit(self) -> u64 {
        let (Self::Frontend(index) | Self::Shard(index)) = self;
        assert!(index < Self::MOST, "{self:?} has no bit");
        match self {
            Self::Frontend(_) => 1 << index,
            Self::Shard(_) => 1 << (Self::MOST + index),
        }
    }

    fn all_in(bits: u64) -> impl Iterator<Item = Self> {
        let all = (0..Self::MOST).flat_map(|index| [Self::Frontend(index), Self::Shard(index)]);
        all.filter(move |waiter| bits & waiter.bit() != 0)
    }
}

/// How the budget reaches the machines. It calls from any thread, also within a step, so the host must only queue the news.
pub trait Host: std::fmt::Debug + Send + Sync {
    /// Have this machine look at its memory again: it may have what it waited for, or hold too much.
    fn wake(&self, waiter: Waiter);
    /// Somebody has waited for a while. Have each frontend's stalled connections closed, and wake each shard.
    fn reclaim(&self);
}

/// The accountant of a node's memory budget.
#[derive(Debug)]
pub struct Memory {
    limit: AtomicU64,
    /// By [`Kind`].
    held: [AtomicU64; Kind::Turns as usize + 1],
    shards: Vec<ShardGauge>,
    tail_size: TailSize,
    /// By [`Cache`]: the bytes that have ever entered it.
    entered: [AtomicU64; Cache::ALL.len()],
    lines: Lines,
    flow: NodeFlow,
    loaded: Loaded,
    /// The bits of the waiters that take in no records until there is room.
    starving: AtomicU64,
    /// How often those were woken.
    feedings: AtomicU64,
    host: OnceLock<Box<dyn Host>>,
}

impl Memory {
    /// A budget of `limit_bytes` for a node with so many shards.
    #[must_use]
    pub fn new(limit_bytes: u64, shards: u16) -> Arc<Self> {
        Arc::new(Self {
            limit: AtomicU64::new(limit_bytes),
            held: Default::default(),
            shards: (0..shards).map(|_| ShardGauge::default()).collect(),
            tail_size: TailSize::default(),
            entered: Default::default(),
            lines: Lines::default(),
            flow: NodeFlow::default(),
            loaded: Loaded::default(),
            starving: AtomicU64::new(0),
            feedings: AtomicU64::new(0),
            host: OnceLock::new(),
        })
    }

    /// A budget that is never short, for one shard. It is for tools and tests that have no node.
    #[must_use]
    pub fn unlimited() -> Arc<Self> {
        Self::new(1 << 60, 1)
    }

    /// Says who carries the news. Shards may have waited before, so all are woken.
    ///
    /// # Panics
    /// There is a host already.
    pub fn set_host(&self, host: Box<dyn Host>) {
        self.host.set(host).expect("a node has one host");
        for (index, _) in (0..).zip(&self.shards) {
            self.wake(Waiter::Shard(index));
        }
    }

    /// The whole budget in bytes.
    #[must_use]
    #[inline]
    pub fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    /// Changes the budget. Reservations above a smaller one run out by themselves.
    pub fn set_limit(&self, limit_bytes: u64) {
        if self.limit.swap(limit_bytes, Ordering::Relaxed) != limit_bytes {
            self.settle();
        }
    }

    /// Bytes that the cached indexes may take. The table of compaction may take as many.
    #[must_use]
    pub fn table_share(&self) -> u64 {
        self.limit() / TABLE_SHARE
    }

    #[inline]
    fn data(&self) -> u64 {
        let limit = self.limit();
        let fixed = PROCESS_BYTES + 2 * (limit / TABLE_SHARE);
        limit.saturating_sub(fixed).max(limit / 4)
    }

    #[inline]
    fn produce_share(&self) -> u64 {
        self.data() / 2
    }

    #[inline]
    fn tail_share(&self) -> u64 {
        self.data() / 4
    }

    fn reply_share(&self) -> u64 {
        self.data() / 8 * 3
    }

    /// Bytes that handshakes of TLS may hold, and so may the unsent requests of forwarding listeners.
    #[must_use]
    pub fn slack(&self) -> u64 {
        self.data() / 8
    }

    /// Bytes that staging may have of [`Kind::Held`], and as many of [`Kind::Loaded`].
    #[must_use]
    pub fn staging_share(&self) -> u64 {
        self.data() / 8
    }

    /// The records that staging has brought to this node.
    #[must_use]
    pub const fn loaded(&self) -> &Loaded {
        &self.loaded
    }

    /// Bytes that staging has now.
    #[must_use]
    #[inline]
    pub fn staging(&self) -> u64 {
        self.held(Kind::Held) + self.held(Kind::Loaded)
    }

    /// Bytes of one kind.
    #[must_use]
    #[inline]
    pub fn held(&self, kind: Kind) -> u64 {
        self.held[kind as usize].load(Ordering::Relaxed)
    }

    /// Bytes appended and not taken by the journal yet.
    #[must_use]
    pub fn open(&self) -> u64 {
        self.sum(|shard| &shard.open)
    }

    /// Bytes in the tails.
    #[must_use]
    pub fn resident(&self) -> u64 {
        self.sum(|shard| &shard.resident)
    }

    /// Bytes appended and not written to the segments yet.
    #[must_use]
    pub fn unwritten(&self) -> u64 {
        self.sum(|shard| &shard.unwritten)
    }

    /// All bytes that are accounted.
    #[must_use]
    pub fn used(&self) -> u64 {
        let reserved: u64 = Kind::ALL.into_iter().map(|kind| self.held(kind)).sum();
        reserved + self.open() + self.resident().saturating_sub(self.held(Kind::Batches))
    }

    #[inline]
    fn requests(&self) -> u64 {
        self.held(Kind::Requests) + self.held(Kind::LargeRequests)
    }

    /// Requests on their way in, and what they have appended until it is in the segments. What a broken, full or hanging disk
    /// does not take is left out. Otherwise nothing would be read any more, and nobody would be told what is wrong.
    ///
    /// The tail is evicted in order, so a few batches that are slow to be written keep all later ones. They count too.
    #[inline]
    fn producing(&self) -> u64 {
        let (mut open, mut unwritten, mut resident) = (0, 0, 0);
        let mut journal = self.held(Kind::Journal);
        for shard in &self.shards {
            if shard.is_stuck.load(Ordering::Relaxed) {
                journal = 0;
            } else {
                open += shard.open.load(Ordering::Relaxed);
                unwritten += shard.unwritten.load(Ordering::Relaxed);
                resident += shard.resident.load(Ordering::Relaxed);
            }
        }
        let overdue = resident.saturating_sub(self.tail_share());
        self.requests() + unwritten.max(open + journal).max(overdue)
    }

    /// What only unsent replies keep, apart from what was read from disk for them.
    fn kept_from_memory(&self) -> u64 {
        let dropped = self.held(Kind::Batches).saturating_sub(self.resident());
        dropped + self.held(Kind::Replies)
    }

    /// What only unsent replies keep.
    fn replying(&self) -> u64 {
        self.kept_from_memory() + self.held(Kind::ColdReads) + self.held(Kind::ReplicaReads)
    }

    /// Whether no more records should be taken in. Large requests have a line of their own: while one is on its way in,
    /// which is up to its sender, small ones go on.
    #[must_use]
    #[inline]
    pub fn is_short(&self) -> bool {
        let large = self.held(Kind::LargeRequests);
        self.producing().saturating_sub(large) >= self.produce_share()
    }

    /// Memory for a large request whose bytes are all in its socket. It is handled at once, so like a small one it need not
    /// wait for those that are still on their way in.
    #[must_use]
    pub fn take_for_arrived(self: &Arc<Self>, request_bytes: usize) -> Option<Reservation> {
        let others = (self.producing()).saturating_sub(self.held(Kind::LargeRequests));
        let fits = others + request_bytes as u64 <= self.produce_share() / 4 * 3;
        (fits && !mutant!(SlowSendersTakeAll)).then(|| self.take(Kind::Requests, request_bytes))
    }

    /// Whether more records may be taken in, from producers or from leaders. If not, the waiter is woken when they may.
    #[inline]
    pub fn has_room_for_appends(&self, waiter: Waiter) -> bool {
        if !self.is_short() {
            return true;
        }
        self.starving.fetch_or(waiter.bit(), Ordering::SeqCst);
        fence(Ordering::SeqCst);
        // Memory that came back just before has woken nobody.
        !self.is_short()
    }

    /// Whether clients of forwarding listeners may be read. Nobody is woken when they may.
    #[must_use]
    pub fn has_room_to_forward(&self) -> bool {
        self.held(Kind::Forwarded) < self.slack() && self.replying() < self.reply_share()
    }

    /// Most bytes of the next reply to a consumer. The more unsent replies keep, the less one may add, so that many slow
    /// consumers get a little each.
    fn reply_bytes(&self) -> u64 {
        let share = self.reply_share();
        reply_size(share.saturating_sub(self.replying()) / 4, share)
    }

    /// Most bytes of a reply to a consumer that is cut from the tail. Such a reply takes no memory unless it is slow to leave,
    /// so it does not wait for those who read from disk. `None` if it has to wait in [`Line::Reads`] all the same.
    #[must_use]
    pub fn tail_reply_bytes(&self) -> Option<usize> {
        let (share, kept) = (self.reply_share(), self.kept_from_memory());
        let has_room = kept < self.slack() || self.replying() < share;
        has_room.then(|| to_usize(reply_size(share.saturating_sub(kept) / 4, share)))
    }

    /// Most bytes of the next reply to a follower. Followers are few, so they never wait, and consumers yield to them.
    #[must_use]
    pub fn replica_reply_bytes(&self) -> usize {
        let share = self.reply_share();
        let free = share.saturating_sub(self.held(Kind::ReplicaReads));
        to_usize(reply_size(free / 2, share))
    }

    /// Whether a large request waits before it is read.
    #[must_use]
    #[inline]
    pub fn holds_requests_back(&self) -> bool {
        let lines = [Line::Turns, Line::Requests, Line::SlowRequests];
        lines.into_iter().any(|line| self.is_waited_in(line))
    }

    /// Whether somebody waits for memory that connections may hold.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        let is_starving = self.starving.load(Ordering::Relaxed) != 0 && self.is_short();
        let lines = [Line::Requests, Line::SlowRequests, Line::Reads];
        is_starving || lines.into_iter().any(|line| self.is_waited_in(line))
    }

    /// For each way to wait for memory: a number that changes whenever a waiter gets some, or `None` if nobody waits.
    #[must_use]
    pub fn waits(&self) -> [Option<u64>; 3] {
        let is_starving = self.starving.load(Ordering::Relaxed) != 0 && self.is_short();
        let starving = is_starving.then(|| self.feedings.load(Ordering::Relaxed));
        [
            starving,
            self.grants(Line::Requests),
            self.grants(Line::Reads),
        ]
    }

    /// Has the host take memory back from those who do not use it. See [`Host::reclaim`].
    pub fn reclaim(&self) {
        self.host.get().inspect(|host| host.reclaim());
    }

    /// Takes memory without asking: for what is there already.
    #[must_use]
    #[inline]
    pub fn take(self: &Arc<Self>, kind: Kind, bytes: usize) -> Reservation {
        self.add(kind, bytes as u64);
        Reservation::of_held(Arc::clone(self), kind, bytes as u64)
    }

    /// Lets those in who wait, as far as there is room. Called whenever there may be more of it.
    #[inline]
    fn settle(&self) {
        // Who gave memory back looks for those who wait, and who waits has looked for memory: one must see the other.
        fence(Ordering::SeqCst);
        if self.lines.has_waiters() {
            self.admit();
        }
        if self.starving.load(Ordering::SeqCst) != 0 && !self.is_short() {
            self.feedings.fetch_add(1, Ordering::Relaxed);
            self.wake_all(self.starving.swap(0, Ordering::SeqCst));
        }
    }

    fn wake(&self, waiter: Waiter) {
        self.host.get().inspect(|host| host.wake(waiter));
    }

    fn wake_all(&self, bits: u64) {
        Waiter::all_in(bits).for_each(|waiter| self.wake(waiter));
    }

    #[inline]
    fn add(&self, kind: Kind, bytes: u64) {
        self.held[kind as usize].fetch_add(bytes, Ordering::Relaxed);
    }

    #[inline]
    fn give_back(&self, kind: Kind, bytes: u64) {
        let before = self.held[kind as usize].fetch_sub(bytes, Ordering::Relaxed);
        assert!(before >= bytes, "{kind:?} are given back twice");
        self.settle();
    }

    #[inline]
    fn sum(&self, of: fn(&ShardGauge) -> &AtomicU64) -> u64 {
        let bytes = self.shards.iter().map(of);
        bytes.map(|gauge| gauge.load(Ordering::Relaxed)).sum()
    }
}

/// A power of two, so that the allocator has buffers of few sizes, which it can use again.
fn reply_size(free_bytes: u64, share_bytes: u64) -> u64 {
    let least = MIN_REPLY_BYTES.min(share_bytes / 3).max(1);
    (1 << free_bytes.max(1).ilog2()).clamp(least, MAX_REPLY_BYTES)
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
