//! How many machines of each kind a node runs on its cores.

/// Each event loop makes the batches of the others smaller. This many carry more than a network card does.
const MOST_FRONTENDS: usize = 8;
/// A shard only divides a lock, and each one has its own rounds of replication with every leader.
const MOST_SHARDS: usize = 4;

/// The numbers of a node's frontends and shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Threads {
    /// Each has an event loop.
    pub frontends: u16,
    /// The loops and the other threads share them.
    pub shards: u16,
}

impl Threads {
    /// For `chronik.cores`. A node of a cluster leaves one core to its fetchers and its journal.
    #[must_use]
    pub fn of(cores: usize, is_in_cluster: bool) -> Self {
        let cores = cores.saturating_sub(usize::from(is_in_cluster)).max(1);
        let count = |most: usize| u16::try_from(cores.min(most)).expect("the limits are small");
        Self {
            frontends: count(MOST_FRONTENDS),
            shards: count(MOST_SHARDS),
        }
    }
}
