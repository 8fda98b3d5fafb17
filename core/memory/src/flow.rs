//! Flow control: a node takes in only the batches that it can finish soon (rule J31).
//!
//! Batches are *in flight* from their request until all replicas in sync have them. Two windows bound them. Each is a
//! small allowance plus what was finished lately, so it doubles with each round trip until batches take that long:
//!
//! | Window of | Lately is | Who waits when it is full |
//! |---|---|---|
//! | a connection | 250 ms | That connection is not read. So a slow partition or follower delays its own producers only. |
//! | the node | 500 ms | Large requests, in [`Line::Turns`](crate::Line::Turns). So many connections add up to no longer a queue. |
//!
//! A batch that took longer than that counts in proportion. A disk ends all batches of a commit at once, so a long commit
//! would otherwise be followed by a longer one.
//!
//! Nobody has to know how fast a disk or a link is, or what a batch costs there.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use chronik_model::{Mono, mutant};

use super::line::Lock;
use super::{Kind, Memory, Waiter};

/// Less is not counted by itself, so that a small request costs nothing.
const COUNTED_BYTES: u64 = 32 << 10;
/// A connection's allowance is its part of the node's window, but no more than this.
const CONNECTION_ALLOWANCE_BYTES: u64 = 256 << 10;
const CONNECTION_PERIOD: Duration = Duration::from_millis(250);
/// Two requests of the size that clients allow by default: one is written while the next is read.
const NODE_ALLOWANCE_BYTES: u64 = 2 << 20;
const NODE_PERIOD: Duration = Duration::from_millis(500);
/// A larger window of the node makes no disk faster.
pub(super) const MAX_NODE_WINDOW_BYTES: u64 = 16 << 20;
/// Batches count for the node's window during so many periods. Those that a silent follower holds up then stop only their
/// own connections.
const COUNTED_PERIODS: usize = 4;

/// The window of one connection.
#[derive(Debug)]
pub struct Flow {
    counts: Arc<FlowCounts>,
    recent: Recent,
}

/// Bytes of a connection that are in flight. To drop them takes them out of the windows, and makes no window larger.
#[derive(Debug)]
pub struct InFlight {
    counts: Arc<FlowCounts>,
    bytes: u64,
    /// The number of the node's period in which they came; `None` if they are forwarded.
    period: Option<u64>,
    came: Mono,
    /// `None` unless they are finished.
    took: Option<Duration>,
}

/// They change under the lock of the [`NodeFlow`].
#[derive(Debug)]
struct FlowCounts {
    memory: Arc<Memory>,
    waiter: Waiter,
    in_flight_bytes: AtomicU64,
    finished_bytes: AtomicU64,
    /// The window was full, and nothing has left it since.
    is_waiting: AtomicBool,
}

/// The window of a node.
#[derive(Debug, Default)]
pub(super) struct NodeFlow {
    counts: Lock<NodeCounts>,
    /// The sizes above are halved so many times.
    halvings: AtomicU32,
}

#[derive(Debug, Default)]
struct NodeCounts {
    /// By the period in which they came, the present one first.
    in_flight_bytes: [u64; COUNTED_PERIODS],
    period: u64,
    finished_bytes: u64,
    recent: Recent,
    /// Connections that have bytes in flight.
    connections: u64,
}

/// By how much a count has risen within a period.
#[derive(Debug, Default)]
struct Recent {
    since: Mono,
    count_then: u64,
    in_last_period: u64,
}

impl Flow {
    /// Of a connection of this frontend, which is woken when a full window may have room.
    #[must_use]
    pub fn new(memory: Arc<Memory>, waiter: Waiter) -> Self {
        let counts = FlowCounts {
            memory,
            waiter,
            in_flight_bytes: AtomicU64::new(0),
            finished_bytes: AtomicU64::new(0),
            is_waiting: AtomicBool::new(false),
        };
        Self {
            counts: Arc::new(counts),
            recent: Recent::default(),
        }
    }

    /// Counts batches that have come. Those that are forwarded count for the node where their tunnel ends: two nodes that
    /// forward to each other would otherwise fill both windows, and take nothing from their tunnels.
    #[must_use]
    pub fn take(&self, now: Mono, bytes: u64, is_forwarded: bool) -> InFlight {
        assert!(bytes > 0, "a connection would count twice");
        let mut node = self.counts.memory.flow.lock();
        node.pass_time(now);
        node.in_flight_bytes[0] += if is_forwarded { 0 } else { bytes };
        node.connections += u64::from(self.counts.in_flight_bytes.fetch_add(bytes, Relaxed) == 0);
        InFlight {
            counts: Arc::clone(&self.counts),
            bytes,
            period: (!is_forwarded).then_some(node.period),
            came: now,
            took: None,
        }
    }

    /// Whether the connection may send more. If not, its frontend is woken when that may have changed.
    pub fn has_room(&mut self, now: Mono) -> bool {
        let FlowCounts {
            memory, is_waiting, ..
        } = &*self.counts;
        if is_waiting.load(Relaxed) {
            return false;
        }
        let node = memory.flow.lock();
        let finished_bytes = self.counts.finished_bytes.load(Relaxed);
        (self.recent).pass_time(now, finished_bytes, CONNECTION_PERIOD);
        let mut window_bytes = node.connection_allowance(memory) + self.recent.rise(finished_bytes);
        if node.in_flight() > node.window(memory) {
            // Each connection may have had the whole disk for a while.
            window_bytes = window_bytes.min(node.part_of_each(memory));
        }
        let is_full =
            self.counts.in_flight_bytes.load(Relaxed) > window_bytes && !mutant!(QueueHasNoTime);
        is_waiting.store(is_full, Relaxed);
        !is_full
    }
}

impl InFlight {
    /// All replicas in sync have the batches.
    pub fn finish(mut self, now: Mono) {
        self.took = Some(now.since(self.came));
    }

    /// How many of the bytes count as finished within such a period.
    fn finished_in(&self, period: Duration) -> u64 {
        (self.took).map_or(0, |took| part_in(period, self.bytes, took.max(period)))
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let (counts, bytes) = (&*self.counts, self.bytes);
        let mut node = counts.memory.flow.lock();
        if let Some(period) = self.period {
            let age = usize::try_from(node.period - period).unwrap_or(usize::MAX);
            if let Some(counted) = node.in_flight_bytes.get_mut(age) {
                *counted -= bytes;
            }
            node.finished_bytes += self.finished_in(NODE_PERIOD);
        }
        node.connections -= u64::from(counts.in_flight_bytes.fetch_sub(bytes, Relaxed) == bytes);
        (counts.finished_bytes).fetch_add(self.finished_in(CONNECTION_PERIOD), Relaxed);
        let was_waiting = counts.is_waiting.swap(false, Relaxed);
        drop(node);
        if was_waiting {
            counts.memory.wake(counts.waiter);
        }
        counts.memory.settle();
    }
}

impl Memory {
    /// Divides the fixed sizes of the windows by a power of two. That is for a simulator, in which a byte stands for several.
    pub fn shrink_windows(&self, divisor: u64) {
        self.flow.halvings.store(divisor.ilog2(), Relaxed);
    }

    /// Batches are counted once a connection has sent so many bytes.
    #[must_use]
    #[inline]
    pub fn counted_bytes(&self) -> u64 {
        self.flow.size(COUNTED_BYTES)
    }

    /// Whether a Produce request of this size has to stand in [`Line::Turns`](crate::Line::Turns).
    #[must_use]
    pub fn needs_turn(&self, request_bytes: usize) -> bool {
        let bytes = request_bytes as u64;
        bytes > self.counted_bytes()
            && bytes > self.flow.lock().connection_allowance(self)
            && !mutant!(QueueHasNoTime)
    }

    /// Lets time pass for the node's window. Who waits for a turn calls this now and then.
    pub fn review_window(&self, now: Mono) {
        self.flow.lock().pass_time(now);
        self.settle();
    }

    /// The most that the node's window grows to. Half of the share of producers is for what leaders send, and some has to be
    /// left for those who send little.
    #[must_use]
    #[inline]
    pub fn largest_window(&self) -> u64 {
        (self.produce_share() / 3).clamp(1, self.flow.size(MAX_NODE_WINDOW_BYTES))
    }

    /// The bytes in the node's window, and its size.
    #[must_use]
    pub fn window(&self) -> (u64, u64) {
        let node = self.flow.lock();
        (node.in_flight() + self.held(Kind::Turns), node.window(self))
    }
}

impl NodeFlow {
    #[inline]
    fn size(&self, bytes: u64) -> u64 {
        bytes >> self.halvings.load(Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, NodeCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NodeCounts {
    fn window(&self, memory: &Memory) -> u64 {
        let bytes = memory.flow.size(NODE_ALLOWANCE_BYTES) + self.recent.rise(self.finished_bytes);
        bytes.min(memory.largest_window())
    }

    fn in_flight(&self) -> u64 {
        self.in_flight_bytes.iter().sum()
    }

    /// An equal part of the window for each connection that uses it.
    fn part_of_each(&self, memory: &Memory) -> u64 {
        (self.window(memory) / self.connections.max(1)).max(memory.counted_bytes())
    }

    fn connection_allowance(&self, memory: &Memory) -> u64 {
        self.part_of_each(memory)
            .min(memory.flow.size(CONNECTION_ALLOWANCE_BYTES))
    }

    fn pass_time(&mut self, now: Mono) {
        if self.recent.pass_time(now, self.finished_bytes, NODE_PERIOD) {
            self.period += 1;
            self.in_flight_bytes.rotate_right(1);
            self.in_flight_bytes[0] = 0;
        }
    }
}

impl Recent {
    /// Returns whether a new period has begun. One that has lasted longer counts with its average.
    fn pass_time(&mut self, now: Mono, count: u64, period: Duration) -> bool {
        let lasted = now.since(self.since);
        if lasted < period {
            return false;
        }
        self.in_last_period = part_in(period, count - self.count_then, lasted);
        (self.since, self.count_then) = (now, count);
        true
    }

    fn rise(&self, count: u64) -> u64 {
        self.in_last_period.max(count - self.count_then)
    }
}

/// The bytes that fall into one period, if they are spread evenly over a longer time.
fn part_in(period: Duration, bytes: u64, longer: Duration) -> u64 {
    let part = u128::from(bytes) * period.as_nanos() / longer.as_nanos();
    u64::try_from(part).expect("a part is at most the whole")
}

#[cfg(test)]
mod tests;
