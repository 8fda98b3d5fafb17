//! What logs a broker has, for whoever compares brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::batch::{HEADER_BYTES, batches};
use chronik_model::{LeaderEpoch, LogId, Offset};
use chronik_node::{ClusterView, Shard};
use chronik_storage::log::PartitionLog;

use super::process::Ending;
use super::{Host, State};
use crate::actor::BrokerId;
use crate::history::Place;

/// From where to where a log goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// First offset that there is.
    pub log_start: i64,
    /// First offset on this disk.
    pub local_start: i64,
    /// Behind the last.
    pub log_end: i64,
    /// Whether it is compacted, which each replica does on its own.
    pub is_compacted: bool,
}

impl Host {
    /// Which broker it is.
    #[must_use]
    pub const fn id(&self) -> BrokerId {
        self.id
    }

    /// Every log, and whether nothing of it is on its way to the disk or to followers.
    #[must_use]
    pub fn logs(&self) -> BTreeMap<Place, (Span, bool)> {
        let State::Up(node) = &self.state else {
            return BTreeMap::new();
        };
        let logs = node.shards.iter().flat_map(|shard| {
            let slots = shard.store().slots();
            slots.filter_map(|slot| Some((shard.store().log(slot)?, shard.high_watermark(slot))))
        });
        let logs = logs.filter(|(log, _)| log.log_id != LogId::METADATA && log.failed.is_none());
        logs.map(|(log, high_watermark)| (log.partition.into(), state(log, high_watermark)))
            .collect()
    }

    /// The metadata that its frontends have; `None` unless it serves and means to go on.
    #[must_use]
    pub fn view(&self) -> Option<&ClusterView> {
        self.shared_view().map(Arc::as_ref)
    }

    /// The same, for a service of the broker.
    pub(crate) fn shared_view(&self) -> Option<&Arc<ClusterView>> {
        let State::Up(node) = &self.state else {
            return None;
        };
        let is_well = self.serves && node.ending == Ending::No && !self.is_offline();
        node.view
            .as_ref()
            .filter(|_| is_well && node.is_view_taken())
    }

    /// The index of the last entry in its metadata log, committed or not; 0 without a process.
    pub(crate) fn last_entry(&self) -> u64 {
        match &self.state {
            State::Up(node) => node.quorum.last_entry(),
            State::Dark | State::Idle => 0,
        }
    }

    /// Raft's leader, if it knows one.
    pub(crate) fn raft_leader(&self) -> Option<BrokerId> {
        match &self.state {
            State::Up(node) => node.raft_leader(),
            State::Dark | State::Idle => None,
        }
    }

    /// The directory of a partition's open log. A crash may have left others, of logs that were never durable.
    #[must_use]
    pub fn directory(&self, place: Place) -> Option<String> {
        let mut logs = self.open_logs();
        let log = logs.find(|log| Place::from(log.partition) == place && log.failed.is_none())?;
        Some(format!("{}/", log.directory))
    }

    /// About the bytes of heap that the leader epochs of its compacted logs take, in vectors that grow by doubling.
    pub(crate) fn compacted_epoch_bytes(&self) -> usize {
        let compacted = self.open_logs().filter(|log| log.config.compact.is_some());
        let capacities = compacted.map(|log| log.epochs.pairs().len().next_power_of_two());
        capacities.sum::<usize>() * size_of::<(LeaderEpoch, Offset)>()
    }

    /// About the files that those epochs fill. Each leaves a batch header, a log grows to twice its clean part before it
    /// is compacted, and a segment has two files.
    pub(crate) fn compacted_epoch_files(&self) -> u64 {
        let compacted = self.open_logs().filter(|log| log.config.compact.is_some());
        let segments = compacted.map(|log| {
            let bytes = 2 * HEADER_BYTES * log.epochs.pairs().len();
            bytes as u64 / log.config.segment_bytes
        });
        2 * segments.sum::<u64>()
    }

    fn open_logs(&self) -> impl Iterator<Item = &PartitionLog> {
        let shards = match &self.state {
            State::Up(node) => &node.shards[..],
            State::Dark | State::Idle => &[],
        };
        let stores = shards.iter().map(Shard::store);
        stores.flat_map(|store| store.slots().filter_map(|slot| store.log(slot)))
    }

    /// The batches that were written to a log's directory, from an offset on.
    #[must_use]
    pub fn stored(&self, directory: &str, from: i64) -> Vec<u8> {
        let mut paths = self.disk.paths();
        paths.retain(|path| path.ends_with(".log") && path.starts_with(directory));
        let mut stored = Vec::new();
        for path in paths {
            let content = self.written(&self.disk, &path);
            for batch in batches(&content).map_while(Result::ok) {
                if batch.header().last_offset().0 >= from {
                    stored.extend_from_slice(batch.bytes());
                }
            }
        }
        stored
    }
}

fn state(log: &PartitionLog, high_watermark: Option<Offset>) -> (Span, bool) {
    let span = Span {
        log_start: log.log_start.0,
        local_start: log.local_start.max(log.log_start).0,
        log_end: log.log_end.0,
        is_compacted: log.config.compact.is_some(),
    };
    let shown = high_watermark.unwrap_or(log.log_end);
    (
        span,
        log.stable_end() == log.log_end && shown == log.log_end,
    )
}
