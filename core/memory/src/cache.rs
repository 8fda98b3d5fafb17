//! Caches whose entries lie in all shards, and which the node evicts oldest first.
//!
//! The node counts the bytes that have ever entered a cache. An entry is stamped with that count, and is evicted when the
//! count has moved on by more than the size of the cache. So a shard that works alone gets all of it, and no shard has to look
//! into another.
//!
//! ```text
//!  shard 0   [a]      [c][d]   [f]
//!  shard 1      [ b  ]      [e]   [ g ]
//!  count     -----------|-------------|
//!             evicted   |<-- size --->| now
//! ```

use std::sync::atomic::Ordering;

use super::{ShardMemory, Waiter};

/// A shard is woken to evict when its oldest entry is overdue by one part in so many of the size. A busy shard evicts
/// sooner by itself.
const OVERDUE_SHARE: u64 = 4;
/// The stamp of a shard that need not be woken.
pub(super) const NO_STAMP: u64 = u64::MAX;

/// A cache of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cache {
    /// The newest batches.
    Tail,
    /// Indexes of closed segments.
    Indexes,
}

impl Cache {
    pub(super) const ALL: [Self; 2] = [Self::Tail, Self::Indexes];
}

impl ShardMemory {
    /// An entry of so many bytes enters a cache. Returns its stamp.
    #[must_use]
    #[inline]
    pub fn enter(&self, cache: Cache, bytes: usize) -> u64 {
        self.node.entered[cache as usize].fetch_add(bytes as u64, Ordering::Relaxed)
    }

    /// Whether the entry with this stamp has to go.
    #[must_use]
    #[inline]
    pub fn is_evicted(&self, cache: Cache, stamp: u64) -> bool {
        self.age(cache, stamp) > self.size(cache)
    }

    /// Tells the node of this shard's oldest entry, and wakes the other shards that have long overdue ones.
    #[inline]
    pub(super) fn note_oldest(&self, cache: Cache, oldest: Option<u64>) {
        if self.node.shards.len() == 1 {
            return;
        }
        // What is still here although it is due waits for the disk, which will step the shard.
        let oldest = oldest.filter(|stamp| !self.is_evicted(cache, *stamp));
        self.gauge().oldest[cache as usize].store(oldest.unwrap_or(NO_STAMP), Ordering::Relaxed);
        let size = self.size(cache);
        for (index, shard) in (0..).zip(&self.node.shards) {
            let stamp = &shard.oldest[cache as usize];
            if self.age(cache, stamp.load(Ordering::Relaxed)) > size + size / OVERDUE_SHARE
                && stamp.swap(NO_STAMP, Ordering::Relaxed) != NO_STAMP
            {
                self.node.wake(Waiter::Shard(index));
            }
        }
    }

    /// The bytes of an entry and of all later ones.
    #[inline]
    fn age(&self, cache: Cache, stamp: u64) -> u64 {
        let entered = self.node.entered[cache as usize].load(Ordering::Relaxed);
        entered.saturating_sub(stamp)
    }

    #[inline]
    fn size(&self, cache: Cache) -> u64 {
        match cache {
            Cache::Tail => self.tail_bytes(),
            Cache::Indexes => self.node.table_share(),
        }
    }
}
