//! How many machines of each kind a node runs on its cores. `docs/operate/sizing.md` has what these numbers can carry.

/// Each event loop makes the batches of the others smaller, and so adds CPU for each request.
const MOST_CORES: usize = 8;
/// A shard only divides a lock, and each one fills blocks of its own in a commit of the journal.
const MOST_SHARDS: usize = 2;
/// A node of a cluster with fewer cores has one event loop. With more, it leaves one to the journal.
const FEWEST_CORES_FOR_LOOPS: usize = 4;

/// The numbers of a node's frontends and shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Threads {
    /// Each has an event loop.
    pub frontends: u16,
    /// The loops and the other threads share them.
    pub shards: u16,
}

impl Threads {
    /// For `chronik.cores`. A node of a cluster has one shard: a second would double its rounds of replication.
    #[must_use]
    pub fn of(cores: usize, is_in_cluster: bool) -> Self {
        let cores = cores.min(MOST_CORES);
        let (frontends, shards) = match is_in_cluster {
            true if cores < FEWEST_CORES_FOR_LOOPS => (1, 1),
            true => (cores - 1, 1),
            false => (cores, cores.min(MOST_SHARDS)),
        };
        let count = |it: usize| u16::try_from(it.max(1)).expect("the limits are small");
        Self {
            frontends: count(frontends),
            shards: count(shards),
        }
    }
}
