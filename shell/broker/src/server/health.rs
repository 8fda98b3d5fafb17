//! What metrics and health say of a running broker.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use chronik_disk::filesystem::{free_bytes, total_bytes};
use chronik_http::Service;
use chronik_memory::{Kind, Memory};
use chronik_metrics::{
    ClusterSample, IndexSample, PartitionSample, PartitionStats, QuorumSample, Replicas,
    StoreSample,
};
use chronik_model::PartitionIndex;
use chronik_node::{QuorumInput, ShardGauges, TransactionGauges};
use chronik_runtime::freeze;
use chronik_runtime::sync::lock;
use chronik_settings::ServerConfig;
use chronik_storage::compaction::CompactionStats;
use chronik_storage::meta_properties::MetaProperties;

use crate::hub::Hub;

/// Partitions of all shards.
#[derive(Debug)]
pub(super) struct Partitions(pub(super) Arc<Hub>);

impl PartitionStats for Partitions {
    fn partitions(&self) -> Vec<PartitionSample> {
        let view = self.0.view();
        let mut samples = Vec::new();
        for index in 0..self.0.shard_count() {
            let status = self
                .0
                .shard(index)
                .map(|shard| shard.status())
                .unwrap_or_default();
            samples.extend(status.into_iter().map(|status| PartitionSample {
                led: view.as_ref().and_then(|view| {
                    Replicas::of(view, &status.topic, PartitionIndex(status.partition))
                }),
                topic: status.topic,
                partition: PartitionIndex(status.partition),
                log_start: status.log_start,
                log_end: status.log_end,
                high_watermark: status.high_watermark,
                bytes: status.bytes,
                segments: status.segments as u64,
                failed: status.failed,
            }));
        }
        samples.sort_by(|one, other| {
            (&one.topic, one.partition).cmp(&(&other.topic, other.partition))
        });
        samples
    }
}

/// Asks the stores of all shards.
pub(super) fn store_sampler(
    hub: &Arc<Hub>,
    config: &ServerConfig,
    meta: &MetaProperties,
) -> Arc<dyn Fn() -> StoreSample + Send + Sync> {
    let hub = Arc::clone(hub);
    let data_dir = config.data_dir.clone();
    let address = config.listeners.first();
    let address = address.map_or_else(String::new, |listener| listener.advertised.to_string());
    let file_bytes = meta.journal_file_bytes;
    let journal_limit_bytes = meta.journal_files as u64 * file_bytes;
    Arc::new(move || {
        let memory = &hub.memory;
        let shards = || (0..hub.shard_count()).filter_map(|index| hub.shard(index));
        let compactions = shards().map(|shard| shard.store().compaction_stats());
        let dirt = shards().map(|shard| shard.store().max_dirty_percent());
        let view = hub.view();
        let fetcher = hub.links().map(|links| &links.fetcher);
        let mut gauges = ShardGauges::default();
        shards().for_each(|shard| shard.add_gauges(hub.clock.mono(), &mut gauges));
        let mut transactions = TransactionGauges::default();
        shards().for_each(|shard| shard.add_transaction_gauges(hub.clock.now(), &mut transactions));
        let raft = lock(&hub.cluster.raft).sample();
        let state = lock(&hub.state).clone();
        let mut sample = StoreSample {
            mirrored: Vec::new(),
            mirrors: Vec::new(),
            tables: Vec::new(),
            remote: hub.remote_status(view.as_deref()),
            staging: hub.staging_health(view.as_deref()),
            registry: chronik_metrics::RegistrySample::default(),
            rest: chronik_metrics::RestSample::default(),
            validated: Vec::new(),
            memory_used_bytes: memory.used(),
            memory_limit_bytes: memory.limit(),
            produce_window: memory.window(),
            memory_by_kind: by_kind(memory),
            state,
            search: IndexSample::default(),
            refused_connections: hub.connections.refusals(),
            throttled: hub.connections.quotas().throttled(hub.clock.mono()),
            clients: hub.clients.sample(hub.clock.mono()),
            users: hub
                .view()
                .map_or_else(Vec::new, |it| hub.clients.users(it.image.teams())),
            tls: hub.tls.sample(),
            journal_used_bytes: hub.journal.used_files() * file_bytes,
            journal_limit_bytes,
            disk_free_bytes: free_bytes(&data_dir).unwrap_or(0),
            disk_size_bytes: total_bytes(&data_dir).unwrap_or(0),
            shards: gauges,
            transactions,
            raft,
            compaction: compactions.fold(CompactionStats::default(), CompactionStats::merge),
            max_dirty_percent: dirt.max().unwrap_or(0),
            offline: shards().any(|shard| shard.offline().is_some()),
            node_id: view.as_ref().map_or(-1, |view| view.node_id.0),
            address: address.clone(),
            // Entries count from 1: the end is one behind the last one.
            metadata_end: view.as_ref().map_or(0, |view| view.image.offset().0 + 1),
            quorum: quorum(&hub),
            cluster: view.as_deref().map(ClusterSample::of).unwrap_or_default(),
            changes: *lock(&hub.cluster.changes),
            control: hub
                .links()
                .map(|links| links.control.counters.sample())
                .unwrap_or_default(),
            replica_bytes_in: fetcher.map_or(0, |it| it.counters.sample().bytes_in),
        };
        hub.services
            .all()
            .for_each(|it| it.add_metrics(&mut sample));
        sample
    })
}

fn by_kind(memory: &Memory) -> Vec<(&'static str, u64)> {
    let mut memory_by_kind = vec![
        ("appended", memory.open()),
        ("tail", memory.resident()),
        ("unwritten", memory.unwritten()),
    ];
    memory_by_kind.extend(Kind::ALL.map(|kind| (kind.name(), memory.held(kind))));
    memory_by_kind
}

/// A single server leads its quorum of one.
fn quorum(hub: &Hub) -> QuorumSample {
    match hub.view().filter(|_| hub.links().is_none()) {
        Some(view) => QuorumSample {
            leader: Some(view.node_id),
            term: view.image.term(),
        },
        None => *lock(&hub.cluster.quorum),
    }
}

/// A node of a cluster tells its quorum, and never lets the detector sleep. Each look is told to `activity`.
pub(super) fn detect_freezes(hub: &Hub, activity: &SyncSender<()>) -> ! {
    let on_change = |is_frozen| {
        if hub.links().is_some() {
            hub.step_quorum(QuorumInput::Frozen(is_frozen));
        }
    };
    freeze::detect(on_change, || {
        hub.services.all().for_each(Service::on_look);
        for (stillness, wait) in lock(&hub.memory_waits).iter_mut().zip(hub.memory.waits()) {
            stillness.look(wait);
        }
        let _told_already = activity.try_send(());
        hub.links().inspect(|_| hub.probe_loops()).is_none() && !hub.memory.is_wanted()
    })
}
