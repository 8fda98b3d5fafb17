//! Metrics: plain counters that each have one writer, gathered when somebody scrapes.

mod averages;
mod cluster;
mod counters;
mod family;
mod groups;
mod histogram;
#[cfg(test)]
mod page;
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
use chronik_security::quotas::{Account, Throttled};
use chronik_status::ClusterStatus;
use chronik_storage::compaction::CompactionStats;

use crate::config::MetricsView;
use crate::hub::lock;
use averages::Averages;
pub(crate) use cluster::{
    ClusterCounters, ClusterSample, LinkCounters, LinkSample, PartitionChanges, QuorumSample,
    Replicas,
};
pub(crate) use counters::{AcksLabel, JournalCounters, LoopCounters};
pub(crate) use groups::{GroupLag, GroupOffset, GroupSample, GroupStats};
pub(crate) use raft::RaftSample;
use scrape::Scrape;
pub(crate) use status::{is_locked_up, vitals};
use table::TABLE;
pub(crate) use text::Form;
use text::Page;

/// One partition at the moment of a scrape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionSample {
    /// Its topic.
    pub(crate) topic: TopicName,
    /// Its index.
    pub(crate) partition: PartitionIndex,
    /// First offset that can be read.
    pub(crate) log_start: Offset,
    /// Offset behind the last record.
    pub(crate) log_end: Offset,
    /// Offset behind the last record that consumers see.
    pub(crate) high_watermark: Offset,
    /// Bytes on disk.
    pub(crate) bytes: u64,
    /// Segments on disk.
    pub(crate) segments: u64,
    /// Whether it can not be read or written any more.
    pub(crate) failed: bool,
    /// Set if this node leads it.
    pub(crate) led: Option<Replicas>,
}

/// The store at the moment of a scrape.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StoreSample {
    /// Bytes of the memory budget in use.
    pub(crate) memory_used_bytes: u64,
    /// The search index.
    pub(crate) search: crate::search::index::IndexSample,
    /// The accounts of quotas that were throttled lately.
    pub(crate) throttled: Vec<(Account, Throttled)>,
    /// The ports with TLS.
    pub(crate) tls: Vec<crate::tls::TlsSample>,
    /// The memory budget.
    pub(crate) memory_limit_bytes: u64,
    /// What memory is held for. Some of it under two names: batches are in the tail and in replies.
    pub(crate) memory_by_kind: Vec<(&'static str, u64)>,
    /// Bytes of the journal that can not be trimmed yet.
    pub(crate) journal_used_bytes: u64,
    /// Size of the journal ring.
    pub(crate) journal_limit_bytes: u64,
    /// Bytes that the disk of the data directory still has.
    pub(crate) disk_free_bytes: u64,
    /// Size of that disk.
    pub(crate) disk_size_bytes: u64,
    pub(crate) shards: ShardGauges,
    pub(crate) transactions: TransactionGauges,
    pub(crate) raft: RaftSample,
    /// What compactions have done.
    pub(crate) compaction: CompactionStats,
    /// Largest share of a log that could be compacted and was not yet.
    pub(crate) max_dirty_percent: u64,
    /// Whether the data directory is offline.
    pub(crate) offline: bool,
    /// This node.
    pub(crate) node_id: i32,
    /// Where clients reach it.
    pub(crate) address: String,
    /// Offset behind the last record of the metadata log.
    pub(crate) metadata_end: i64,
    pub(crate) quorum: QuorumSample,
    pub(crate) cluster: ClusterSample,
    pub(crate) changes: PartitionChanges,
    /// Traffic of the control thread.
    pub(crate) control: LinkSample,
    /// Bytes of the answers of leaders.
    pub(crate) replica_bytes_in: u64,
}

/// Where partitions are counted. Asked by the HTTP thread, once per scrape; it may take locks that
/// the event loops hold only briefly, and must not make them wait.
pub(crate) trait PartitionStats: Send + Sync + 'static {
    /// All partitions that this node has a replica of, grouped by topic and in order.
    fn partitions(&self) -> Vec<PartitionSample>;
}

/// The clock of the event loops.
pub(crate) type Clock = Arc<dyn Fn() -> Mono + Send + Sync>;

/// What is measured, and by whom.
pub(crate) struct Sources {
    /// One per event loop.
    pub(crate) loops: Vec<Arc<LoopCounters>>,
    /// Names of the listeners that they count connections of.
    pub(crate) listeners: Vec<String>,
    /// Of the journal thread.
    pub(crate) journal: Arc<JournalCounters>,
    /// All partitions.
    pub(crate) partitions: Arc<dyn PartitionStats>,
    /// All groups.
    pub(crate) groups: Arc<dyn GroupStats>,
    /// Asks the store.
    pub(crate) store: Arc<dyn Fn() -> StoreSample + Send + Sync>,
    /// The clock that the loops use.
    pub(crate) clock: Clock,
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
pub(crate) struct Metrics(Arc<Shown>);

#[derive(Debug)]
struct Shown {
    sources: Sources,
    view: MetricsView,
    averages: Mutex<Averages>,
}

impl Metrics {
    /// Metrics of `sources`, as far as `view` shows them.
    pub(crate) fn new(sources: Sources, view: MetricsView) -> Self {
        let averages = Mutex::default();
        Self(Arc::new(Shown {
            sources,
            view,
            averages,
        }))
    }

    /// Only the values of the status, which take no lock.
    pub(crate) fn status_page(form: Form, status: &ClusterStatus) -> String {
        let mut page = Page::new(form);
        for family in status::STATUS {
            family.write_status(&mut page, status);
        }
        page.finish()
    }

    /// All values of this moment.
    pub(crate) fn page(&self, form: Form, status: &ClusterStatus) -> String {
        let Shown {
            sources,
            view,
            averages,
        } = &*self.0;
        let scrape = Scrape::take(sources, &mut lock(averages));
        let mut page = Page::new(form);
        for section in TABLE {
            page.comment(section.question);
            for family in section.families {
                family.write(&mut page, &scrape, *view);
                family.write_status(&mut page, status);
            }
        }
        page.finish()
    }
}

#[cfg(test)]
mod tests;
