//! Metrics: plain counters that each have one writer, gathered when somebody scrapes.

mod averages;
mod cluster;
mod counters;
mod family;
mod groups;
mod histogram;
mod page;
mod parts;
mod process;
mod raft;
mod requests;
mod scrape;
mod status;
mod table;
mod text;

use std::fmt;
use std::sync::{Arc, Mutex};

use chronik_model::{Mono, Offset, PartitionIndex, TopicName};
use chronik_node::{ShardGauges, TransactionGauges};
use chronik_runtime::sync::lock;
use chronik_security::quotas::{Account, Throttled};
use chronik_status::ClusterStatus;
use chronik_storage::compaction::CompactionStats;

use averages::Averages;
pub use cluster::{
    ClusterCounters, ClusterSample, LinkCounters, LinkSample, PartitionChanges, QuorumSample,
    Replicas,
};
pub use counters::{AcksLabel, JournalCounters, LoopCounters};
pub use groups::{GroupLag, GroupOffset, GroupSample, GroupStats, Reach};
pub use page::manual_page;
pub use parts::PageParts;
pub use process::resident_bytes;
pub use raft::RaftSample;
use scrape::Scrape;
pub use status::{is_locked_up, vitals};
use text::Page;
pub use text::TextFormat;

/// What schema validation has found in one topic since the start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidatedSample {
    /// The topic.
    pub topic: TopicName,
    /// Bad records for which a batch was refused.
    pub refused_records: u64,
    /// Bad records that were stored under `audit`.
    pub audited_records: u64,
    /// Batches for which the registry has not answered.
    pub unchecked_batches: u64,
}

impl ValidatedSample {
    /// Nothing yet.
    #[must_use]
    pub const fn of(topic: TopicName) -> Self {
        Self {
            topic,
            refused_records: 0,
            audited_records: 0,
            unchecked_batches: 0,
        }
    }
}

/// One partition at the moment of a scrape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSample {
    /// Its topic.
    pub topic: TopicName,
    /// Its index.
    pub partition: PartitionIndex,
    /// First offset that can be read.
    pub log_start: Offset,
    /// Offset behind the last record.
    pub log_end: Offset,
    /// Offset behind the last record that consumers see.
    pub high_watermark: Offset,
    /// Bytes on disk.
    pub bytes: u64,
    /// Segments on disk.
    pub segments: u64,
    /// Whether it can not be read or written any more.
    pub failed: bool,
    /// Set if this node leads it.
    pub led: Option<Replicas>,
}

/// The REST port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestSample {
    /// Requests that its guard has let through.
    pub requests: u64,
    /// Records that were reported as failed, each on its own.
    pub failed_records: u64,
    /// The consumer instances that this node has now.
    pub consumers: u64,
}

/// The store at the moment of a scrape.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StoreSample {
    /// Bytes of the memory budget in use.
    pub memory_used_bytes: u64,
    /// The search index.
    pub search: IndexSample,
    /// The REST port.
    pub rest: RestSample,
    /// The mirrored topics of which this node leads a partition.
    pub mirrored: Vec<MirroredSample>,
    /// The mirrors of the cluster.
    pub mirrors: Vec<MirrorSample>,
    /// The tables that this node writes, each with the time that it is behind.
    pub tables: Vec<(chronik_status::TableStatus, std::time::Duration)>,
    /// Tiered storage; `None` if neither the node nor its cluster has a bucket.
    pub remote: Option<chronik_status::RemoteStatus>,
    /// Staging; `None` if the node has no bucket for that, and no topic is staged.
    pub staging: Option<chronik_status::StagingHealth>,
    /// The topics whose batches this node has checked against schemas.
    pub validated: Vec<ValidatedSample>,
    /// The schema registry.
    pub registry: RegistrySample,
    /// How many connections were refused, by the limit and the user that has the most of it.
    pub refused_connections: std::collections::BTreeMap<(&'static str, String), u64>,
    /// The accounts of quotas that were throttled lately.
    pub throttled: Vec<(Account, Throttled)>,
    /// The clients with the metrics that they have pushed, and the sums of their store.
    pub clients: (Vec<chronik_telemetry::Instance>, chronik_telemetry::Counts),
    /// The connections and bytes of each user.
    pub users: Vec<chronik_telemetry::UserSample>,
    /// The ports with TLS.
    pub tls: Vec<TlsSample>,
    /// The memory budget.
    pub memory_limit_bytes: u64,
    /// The bytes of producers in the node's window, and its size.
    pub produce_window: (u64, u64),
    /// What memory is held for. Some of it under two names: batches are in the tail and in replies.
    pub memory_by_kind: Vec<(&'static str, u64)>,
    /// What clients keep in memory, as of the last count.
    pub state: chronik_model::usage::StateUsage,
    /// Bytes of the journal that can not be trimmed yet.
    pub journal_used_bytes: u64,
    /// Size of the journal ring.
    pub journal_limit_bytes: u64,
    /// Bytes that the disk of the data directory still has.
    pub disk_free_bytes: u64,
    /// Size of that disk.
    pub disk_size_bytes: u64,
    /// The sums of all shards.
    pub shards: ShardGauges,
    /// The transactions that this node coordinates or holds open.
    pub transactions: TransactionGauges,
    /// The metadata log.
    pub raft: RaftSample,
    /// What compactions have done.
    pub compaction: CompactionStats,
    /// Largest share of a log that could be compacted and was not yet.
    pub max_dirty_percent: u64,
    /// Whether the data directory is offline.
    pub offline: bool,
    /// This node.
    pub node_id: i32,
    /// Where clients reach it.
    pub address: String,
    /// Offset behind the last record of the metadata log.
    pub metadata_end: i64,
    /// Who leads the quorum.
    pub quorum: QuorumSample,
    /// Brokers, topics and partitions of the newest view.
    pub cluster: ClusterSample,
    /// ISR changes and unclean elections.
    pub changes: PartitionChanges,
    /// Traffic of the control thread.
    pub control: LinkSample,
    /// Bytes of the answers of leaders.
    pub replica_bytes_in: u64,
}

/// One port at the moment of a scrape.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsSample {
    /// Its listener name.
    pub listener: String,
    /// Store, subject and the end of validity in seconds since 1970. Of the trust store only the one that ends first.
    pub certificates: Vec<(&'static str, String, i64)>,
    /// How often new stores were taken.
    pub renewals: u64,
    /// How often new stores were refused.
    pub failed_renewals: u64,
    /// The last renewal has failed, so older stores are in use.
    pub is_stale: bool,
    /// Handshakes that failed since the start.
    pub failed_handshakes: u64,
}

/// The schema registry of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistrySample {
    /// Successes, refusals and failures since the start.
    pub answers: [u64; 3],
    /// No leader answers it.
    pub is_stale: bool,
    /// Versions in memory.
    pub versions: u64,
    /// What they take.
    pub bytes: u64,
    /// What they may take.
    pub limit_bytes: u64,
    /// Records of its topic that do not count.
    pub skipped_records: u64,
    /// Requests that an outside registry has answered.
    pub outside_answers: u64,
    /// Those that have failed.
    pub outside_failures: u64,
}

/// One mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorSample {
    /// Its name.
    pub mirror: String,
    /// Records that reached its source after a promotion.
    pub late_records: u64,
    /// Its topics that the source has deleted or created again.
    pub orphaned_topics: u64,
    /// Of the oldest offsets of a group that this node coordinates and that lives at the source; zero without one.
    pub offsets_age: std::time::Duration,
}

/// Those partitions of a mirrored topic that a node leads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirroredSample {
    /// The mirror.
    pub mirror: String,
    /// The topic.
    pub topic: String,
    /// How many are in each state.
    pub partitions: Vec<(&'static str, u64)>,
    /// Offsets that the source has beyond their ends.
    pub lag_offsets: i64,
    /// Since the slowest had all that the source had.
    pub lag: std::time::Duration,
    /// How many lag by more than half of the retention.
    pub at_risk: i64,
    /// Bytes that were copied.
    pub copied_bytes: i64,
    /// Offsets that the source deleted before they were copied.
    pub missed_offsets: i64,
    /// Records that were quarantined for a cut.
    pub aside_records: i64,
}

/// The index of a node, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IndexSample {
    /// Committed bytes of indexed topics that no slice covers.
    pub unindexed_bytes: u64,
    /// Bytes of all slices.
    pub file_bytes: u64,
}

/// Which metrics are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricsView {
    /// Under the names of Kafka's exporters as well, `metrics.kafka.names.enable`.
    pub kafka_names: bool,
    /// One series for each partition, `metrics.partition.level`.
    pub partitions: bool,
}

/// Where partitions are counted. Asked by the HTTP thread, once per scrape; it may take locks that
/// the event loops hold only briefly, and must not make them wait.
pub trait PartitionStats: Send + Sync + 'static {
    /// All partitions that this node has a replica of, grouped by topic and in order.
    fn partitions(&self) -> Vec<PartitionSample>;
}

/// The clock of the event loops.
pub type Clock = Arc<dyn Fn() -> Mono + Send + Sync>;

/// What is measured, and by whom.
#[derive(Clone)]
pub struct Sources {
    /// One per event loop.
    pub loops: Vec<Arc<LoopCounters>>,
    /// Names of the listeners that they count connections of.
    pub listeners: Vec<String>,
    /// Of the journal thread.
    pub journal: Arc<JournalCounters>,
    /// All partitions.
    pub partitions: Arc<dyn PartitionStats>,
    /// All groups.
    pub groups: Arc<dyn GroupStats>,
    /// Asks the store.
    pub store: Arc<dyn Fn() -> StoreSample + Send + Sync>,
    /// The clock that the loops use.
    pub clock: Clock,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources")
            .field("loops", &self.loops.len())
            .finish_non_exhaustive()
    }
}

/// Everything that is measured, ready to be written out. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Metrics(Arc<Shown>);

#[derive(Debug)]
struct Shown {
    sources: Sources,
    view: MetricsView,
    averages: Mutex<Averages>,
}

impl Metrics {
    /// Metrics of `sources`, as far as `view` shows them.
    pub fn new(sources: Sources, view: MetricsView) -> Self {
        let averages = Mutex::default();
        Self(Arc::new(Shown {
            sources,
            view,
            averages,
        }))
    }

    /// Only the values of the status, which take no lock.
    pub fn status_page(format: TextFormat, status: &ClusterStatus) -> String {
        let mut page = Page::new(format);
        for family in status::STATUS {
            family.write_status(&mut page, status);
        }
        page.finish()
    }

    /// All values of this moment.
    pub fn page(&self, format: TextFormat, status: Arc<ClusterStatus>) -> PageParts {
        let Shown {
            sources,
            view,
            averages,
        } = &*self.0;
        let scrape = Scrape::take(sources, &mut lock(averages));
        PageParts::new(format, *view, scrape, status)
    }
}

#[cfg(test)]
mod tests;
