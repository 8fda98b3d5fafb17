//! How much state clients may add to a shard between two counts.
//!
//! A count can be seconds away, and a client can add hundreds of MiB in that time. So each count gives the shards what is left
//! up to the nearest limit, and they deduct an estimate for each new id, group, member and producer.

use chronik_model::usage::{StateKind, StateUsage};

use crate::Shard;

/// The shards of a node get at least one part in so many of its limit. A kind can exceed its own limit by that.
const LEAST_SHARE: usize = 32;
/// A shard gets at least so much, however small the limit is.
const LEAST_BYTES: usize = 64 << 10;
/// What an idle producer takes at most.
const PRODUCER_BYTES: usize = 100;

/// Estimated bytes that no count has seen.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    /// Since the beginning of the last count that has ended.
    uncounted_bytes: usize,
    /// Since the beginning of the newest count.
    newest_bytes: usize,
    /// `None` if the host does not count.
    allowed_bytes: Option<usize>,
}

impl Growth {
    /// Whether a request may add so many bytes. They are noted if so.
    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        let is_used_up = (self.allowed_bytes).is_some_and(|most| self.uncounted_bytes >= most);
        if bytes > 0 && is_used_up {
            return false;
        }
        self.add(bytes);
        true
    }

    /// A new producer is too small to be refused between counts, but many bring the next count nearer.
    pub(crate) const fn add_producer(&mut self) {
        self.add(PRODUCER_BYTES);
    }

    const fn add(&mut self, bytes: usize) {
        self.uncounted_bytes = self.uncounted_bytes.saturating_add(bytes);
        self.newest_bytes = self.newest_bytes.saturating_add(bytes);
    }
}

impl Shard {
    /// The host begins to count this shard. The count may miss what is added from now on.
    pub const fn begin_count(&mut self) {
        self.replicas.growth.newest_bytes = 0;
    }

    /// The host has found this `usage` in all shards, which share `limit_bytes`.
    pub fn end_count(&mut self, usage: &StateUsage, limit_bytes: usize) {
        let of_node = left_bytes(usage).max(limit_bytes / LEAST_SHARE);
        let growth = &mut self.replicas.growth;
        growth.uncounted_bytes = growth.newest_bytes;
        growth.allowed_bytes = Some((of_node / usize::from(self.config.count)).max(LEAST_BYTES));
    }

    /// Whether clients have added so much that they would soon have to wait for the next count.
    #[must_use]
    pub fn wants_count(&self) -> bool {
        let growth = &self.replicas.growth;
        (growth.allowed_bytes).is_some_and(|most| growth.uncounted_bytes > most / 2)
    }
}

/// What can be added before one more kind is at its limit.
fn left_bytes(usage: &StateUsage) -> usize {
    use StateKind::{Groups, Members, Offsets, Producers, TransactionalIds};
    let left = |kinds: &[StateKind]| -> usize {
        let own = usage.iter().filter(|(kind, _)| kinds.contains(kind));
        own.filter_map(|(_, it)| it.limit_bytes?.checked_sub(it.bytes))
            .sum()
    };
    let all = [
        left(&[Producers]),
        left(&[TransactionalIds]),
        left(&[Members]),
        left(&[Groups, Offsets]),
    ];
    all.into_iter()
        .filter(|bytes| *bytes > 0)
        .min()
        .unwrap_or(0)
}
