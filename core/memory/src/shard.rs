//! What a shard tells the budget after each step, and the sizes that follow for the tail and for the answers of leaders.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chronik_model::Mono;

use super::cache::NO_STAMP;
use super::flow::MAX_NODE_WINDOW_BYTES;
use super::{Cache, Kind, Line, Memory, Waiter, to_usize};

/// The tail keeps so much however old it is, if the budget allows it.
const IDLE_TAIL_BYTES: u64 = 8 << 20;
/// Beyond that it keeps the batches of about this time. Older ones are as well read from the page cache.
const TAIL_PERIOD: Duration = Duration::from_millis(500);
/// But it keeps no more than the node's largest window, in which followers in sync find their batches.
const MAX_TAIL_BYTES: u64 = MAX_NODE_WINDOW_BYTES;

/// One shard's access to the budget of its node.
#[derive(Debug, Clone)]
pub struct ShardMemory {
    pub(super) node: Arc<Memory>,
    index: u16,
    /// The size of the node's tail, as of the last [`ShardMemory::review`].
    tail_bytes: u64,
}

/// What a shard holds.
#[derive(Debug, Clone, Copy, Default)]
pub struct ShardUsage {
    /// Bytes appended and not taken by the journal yet.
    pub open: u64,
    /// Bytes in the tail.
    pub resident: u64,
    /// Bytes appended and not written to the segments yet.
    pub unwritten: u64,
    /// The disk takes none of it: nothing is added, and nobody has to wait for it.
    pub is_stuck: bool,
    /// The stamp of its oldest entry of [`Cache::Tail`].
    pub oldest_batch: Option<u64>,
    /// The same of [`Cache::Indexes`].
    pub oldest_index: Option<u64>,
}

/// [`ShardUsage`] where all threads can read it. It has its cache line to itself, as each step writes it.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct ShardGauge {
    pub(super) open: AtomicU64,
    pub(super) resident: AtomicU64,
    pub(super) unwritten: AtomicU64,
    pub(super) is_stuck: AtomicBool,
    pub(super) oldest: [AtomicU64; Cache::ALL.len()],
    /// Its fetchers and streams, each of which brings records from a leader.
    sources: AtomicU64,
    /// It keeps what it has read for later requests.
    caches_reads: AtomicBool,
}

impl Default for ShardGauge {
    fn default() -> Self {
        Self {
            open: AtomicU64::new(0),
            resident: AtomicU64::new(0),
            unwritten: AtomicU64::new(0),
            is_stuck: AtomicBool::new(false),
            oldest: Cache::ALL.map(|_| AtomicU64::new(NO_STAMP)),
            sources: AtomicU64::new(0),
            caches_reads: AtomicBool::new(false),
        }
    }
}

/// How much has lately entered the tail.
#[derive(Debug, Default)]
pub(super) struct TailSize {
    /// When the present period ends, as a [`Mono`].
    period_end: AtomicU64,
    /// The tail's count of bytes when that period began.
    entered_before: AtomicU64,
    last_period_bytes: AtomicU64,
}

impl ShardMemory {
    /// The access of the shard with this index.
    #[must_use]
    pub fn new(node: Arc<Memory>, index: u16) -> Self {
        assert!(usize::from(index) < node.shards.len(), "no shard {index}");
        let tail_bytes = node.most_tail_bytes();
        Self {
            node,
            index,
            tail_bytes,
        }
    }

    /// The budget of the whole node.
    #[must_use]
    pub const fn node(&self) -> &Arc<Memory> {
        &self.node
    }

    /// This shard, as one that waits.
    #[must_use]
    pub const fn waiter(&self) -> Waiter {
        Waiter::Shard(self.index)
    }

    /// Bytes that the tails of all shards may keep together.
    #[must_use]
    pub const fn tail_bytes(&self) -> u64 {
        self.tail_bytes
    }

    /// Fits the tail to the load and to the free memory. A step begins with this.
    #[inline]
    pub fn review(&mut self, now: Mono) {
        let (node, size) = (&*self.node, &self.node.tail_size);
        let entered = node.entered[Cache::Tail as usize].load(Ordering::Relaxed);
        let end = size.period_end.load(Ordering::Relaxed);
        if end <= now.0 && (size.period_end).swap((now + TAIL_PERIOD).0, Ordering::Relaxed) == end {
            let before = size.entered_before.swap(entered, Ordering::Relaxed);
            let bytes = entered.saturating_sub(before);
            size.last_period_bytes.store(bytes, Ordering::Relaxed);
        }
        let present = entered.saturating_sub(size.entered_before.load(Ordering::Relaxed));
        let recent = present.max(size.last_period_bytes.load(Ordering::Relaxed));
        self.tail_bytes = recent.max(IDLE_TAIL_BYTES).min(node.most_tail_bytes());
    }

    /// When to review again if nothing happens, so that a node gets small once its load has ended.
    #[must_use]
    #[inline]
    pub fn deadline(&self) -> Option<Mono> {
        let end = || Mono(self.node.tail_size.period_end.load(Ordering::Relaxed));
        (self.tail_bytes > IDLE_TAIL_BYTES).then(end)
    }

    /// Notes what the shard holds, and lets in those for whom that makes room. A step ends with this.
    #[inline]
    pub fn note(&self, usage: ShardUsage) {
        let gauge = self.gauge();
        gauge.open.store(usage.open, Ordering::Relaxed);
        gauge.resident.store(usage.resident, Ordering::Relaxed);
        gauge.unwritten.store(usage.unwritten, Ordering::Relaxed);
        gauge.is_stuck.store(usage.is_stuck, Ordering::Relaxed);
        self.note_oldest(Cache::Tail, usage.oldest_batch);
        self.note_oldest(Cache::Indexes, usage.oldest_index);
        self.node.settle();
    }

    /// Notes how many fetchers and streams bring the shard records from leaders.
    #[inline]
    pub fn note_sources(&self, sources: usize) {
        (self.gauge().sources).store(sources as u64, Ordering::Relaxed);
    }

    /// Whether the shard may keep what it has read for later requests. If so, it is woken when it may no longer.
    #[must_use]
    pub fn may_cache_reads(&self) -> bool {
        self.gauge().caches_reads.store(true, Ordering::SeqCst);
        !self.node.is_waited_in(Line::Reads)
    }

    /// Most bytes that a Fetch may ask a leader for. All sources of the node may bring records at once, and those are copied
    /// when they are appended. So together they ask for half of the share of producers.
    #[must_use]
    pub fn answer_bytes(&self) -> usize {
        let sources = self.node.sum(|shard| &shard.sources).max(1);
        to_usize(self.node.produce_share() / 2 / sources).max(1)
    }

    #[inline]
    pub(super) fn gauge(&self) -> &ShardGauge {
        &self.node.shards[usize::from(self.index)]
    }
}

impl Memory {
    /// Fetches have begun to wait. See [`ShardMemory::may_cache_reads`].
    pub(super) fn wake_shards_that_cache_reads(&self) {
        for (index, gauge) in (0..).zip(&self.shards) {
            if gauge.caches_reads.swap(false, Ordering::SeqCst) {
                self.wake(Waiter::Shard(index));
            }
        }
    }

    /// The tail yields to everything else.
    #[inline]
    fn most_tail_bytes(&self) -> u64 {
        let appended = self.open() + self.held(Kind::Journal);
        let services = self.held(Kind::Searches) + self.held(Kind::HttpBodies);
        // However far replies overshoot their share, followers find the newest batches in memory.
        let replying = self.replying().min(self.reply_share());
        let others = self.requests() + appended + replying + services + self.staging();
        let free = (self.data() / 8 * 7).saturating_sub(others);
        free.min(self.tail_share()).min(MAX_TAIL_BYTES)
    }
}
