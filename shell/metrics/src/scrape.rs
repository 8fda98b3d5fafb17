//! Everything that the metrics of one scrape are read from.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::Mono;
use chronik_node::Traffic;

use super::averages::{Average, Averages, Counted};
use super::counters::{AcksLabel, JournalCounters, LoopCounters};
use super::family::labels;
use super::groups::{Groups, Reach};
use super::histogram::{Counter, Histogram, HistogramSnapshot, LATENCY_NANOS};
use super::process::ProcessSample;
use super::requests::{OTHER, api_name};
use super::text::Series;
use super::{PartitionSample, Replicas, Sources, StoreSample};

/// The counters and samples of one scrape.
#[derive(Debug)]
pub(super) struct Scrape {
    pub(super) now: Mono,
    pub(super) loops: Vec<Arc<LoopCounters>>,
    /// Names, in the order in which loops count by them.
    pub(super) listeners: Vec<String>,
    pub(super) journal: Arc<JournalCounters>,
    /// Grouped by topic and in order.
    pub(super) partitions: Vec<PartitionSample>,
    pub(super) groups: Groups,
    pub(super) store: StoreSample,
    pub(super) process: ProcessSample,
    /// By API key and version.
    pub(super) requests: BTreeMap<(usize, usize), u64>,
    pub(super) average: Average,
    /// Nanoseconds that the produces of the same window took.
    pub(super) recent_produces: HistogramSnapshot,
}

impl Scrape {
    pub(super) fn take(sources: &Sources, averages: &mut Averages) -> Self {
        let mut requests: BTreeMap<(usize, usize), u64> = BTreeMap::new();
        for (key, count) in sources.loops.iter().flat_map(|one| one.requests.seen()) {
            *requests.entry(key).or_default() += count;
        }
        let (now, store) = ((sources.clock)(), (sources.store)());
        let commits = &store.raft.propose_nanos;
        let produces = sources.loops.iter().flat_map(|one| one.produce_latency());
        let none = Histogram::new(LATENCY_NANOS).snapshot();
        let recent_produces = averages.recent(
            now,
            produces.fold(none, |sum, one| sum.merge(&one.snapshot())),
        );
        let counted = Counted {
            at: now,
            busy: sources.loops.iter().map(|one| one.busy()).sum(),
            commits: commits.count(),
            commit_nanos: commits.sum(1.0),
            metadata: u64::try_from(store.metadata_end).unwrap_or(0),
        };
        Self {
            now,
            // Before the samples, which take memory only during the scrape.
            process: ProcessSample::take(),
            loops: sources.loops.clone(),
            listeners: sources.listeners.clone(),
            journal: Arc::clone(&sources.journal),
            partitions: sources.partitions.partitions(),
            groups: Groups::new(sources.groups.groups(Reach::Cluster)),
            average: averages.take(counted, sources.loops.len()),
            store,
            requests,
            recent_produces,
        }
    }

    /// A counter of all loops.
    pub(super) fn sum(&self, of: fn(&LoopCounters) -> &Counter) -> u64 {
        let counts = self.loops.iter().map(|one| of(one).get());
        counts.fold(0, u64::wrapping_add)
    }

    /// Loops by number.
    pub(super) fn numbered(&self) -> impl Iterator<Item = (i32, &LoopCounters)> {
        (0..).zip(self.loops.iter().map(Arc::as_ref))
    }

    /// Requests to one API in all versions.
    pub(super) fn requests_to(&self, api_key: usize) -> u64 {
        let versions = self.requests.range((api_key, 0)..(api_key + 1, 0));
        versions.map(|(_, count)| count).sum()
    }

    /// Requests by the name of their API.
    pub(super) fn requests_by_api(&self) -> BTreeMap<&'static str, u64> {
        let mut by_api: BTreeMap<&str, u64> = BTreeMap::new();
        for ((api_key, _version), count) in &self.requests {
            *by_api.entry(api_name(*api_key)).or_default() += count;
        }
        let other: u64 = self.loops.iter().map(|one| one.requests.other()).sum();
        if other > 0 {
            *by_api.entry(OTHER).or_default() += other;
        }
        by_api
    }

    /// How long produces took, by what they waited for.
    pub(super) fn produce_latencies(
        &self,
    ) -> impl Iterator<Item = (&'static str, HistogramSnapshot)> {
        AcksLabel::ALL
            .into_iter()
            .zip(0..)
            .filter_map(|(acks, index)| {
                let of_loops = self.loops.iter();
                let snapshots = of_loops.filter_map(|one| {
                    one.produce_latency()
                        .get::<usize>(index)
                        .map(Histogram::snapshot)
                });
                let merged = snapshots.reduce(|sum, next| sum.merge(&next))?;
                Some((acks.text(), merged))
            })
    }

    /// Topics with their partitions.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, &[PartitionSample])> {
        let topics = self
            .partitions
            .chunk_by(|one, other| one.topic == other.topic);
        topics.filter_map(|partitions| Some((partitions.first()?.topic.as_str(), partitions)))
    }

    /// What went in and out of each topic that was used since the start.
    pub(super) fn traffic(&self) -> impl Iterator<Item = (&str, Traffic)> {
        let topics = self.store.shards.traffic.iter();
        let sums = topics.map(|(topic, traffic)| (topic.as_str(), *traffic));
        sums.filter(|(_, traffic)| *traffic != Traffic::default())
    }

    /// Puts a series for each partition that this node leads.
    pub(super) fn put_led(&self, out: &mut Series<'_>, value: impl Fn(&PartitionSample) -> i64) {
        for one in self.partitions.iter().filter(|one| one.led.is_some()) {
            out.put(&labels(one), value(one));
        }
    }

    /// Replicas on this node that can not be read or written.
    pub(super) fn offline_replicas(&self) -> impl Iterator<Item = &PartitionSample> {
        self.partitions
            .iter()
            .filter(|one| one.failed || self.store.offline)
    }

    /// Partitions without a leader, and those whose only replica has failed here.
    pub(super) fn offline_partitions(&self) -> u64 {
        let led = self.offline_replicas().filter_map(|one| one.led);
        self.store.cluster.leaderless + led.filter(|replicas| replicas.all == 1).count() as u64
    }

    /// How many of the partitions that this node leads and serves meet a condition.
    pub(super) fn led(&self, condition: fn(Replicas) -> bool) -> u64 {
        let online = self
            .partitions
            .iter()
            .filter(|one| !one.failed && !self.store.offline);
        online.filter(|one| one.led.is_some_and(condition)).count() as u64
    }

    pub(super) fn leads_quorum(&self) -> bool {
        self.store
            .quorum
            .leader
            .is_some_and(|leader| leader.0 == self.store.node_id)
    }
}
